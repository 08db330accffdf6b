//! Keys from a profile's program and from a container's agent, and the lifecycle of a bucket.

use super::faults::{download, play_with};
use super::kit::{assert_fails, backup, name, open};
use crate::harness::{Directory, PATIENCE};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

const NO_KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")];

fn keys(id: &str, token_field: &str, year: u32) -> String {
    format!(
        r#"{{"Version":1,"AccessKeyId":"{id}","SecretAccessKey":"s3cret","{token_field}":"t-{id}",
        "Expiration":"{year}-01-01T00:00:00+00:00"}}"#
    )
}

#[test]
fn program_of_a_profile_runs_again_only_when_its_keys_end() {
    let files = Directory::new();
    let (config, printed) = (files.join("config"), files.join("the keys"));
    let profile = format!("[profile ci]\r\ncredential_process = cat \"{}\"\r\n", printed.display());
    fs::write(&config, profile).unwrap();
    let own = [("AWS_PROFILE", "ci"), ("AWS_CONFIG_FILE", config.to_str().unwrap())];
    let variables = [NO_KEYS, own].concat();
    let new = ("GET Credential=new Security-Token=t-new", 200, "x");
    play_with(&variables, &[("GET Credential=old", 200, "x"), new], |archive| {
        assert_fails(download(&archive), "credential_process cat: it has failed");
        fs::write(&printed, "s3cret").unwrap();
        assert_fails(download(&archive), "must print JSON");
        for (id, year) in [("old", 2001), ("new", 2999)] {
            fs::write(&printed, keys(id, "SessionToken", year)).unwrap();
            assert_eq!(download(&archive).unwrap(), "x");
        }
    });
    fs::remove_file(&printed).unwrap();
    assert_eq!(play_with(&variables, &[new], |reopened| download(&reopened)).unwrap(), "x");
}

#[test]
fn agent_of_a_container_gets_the_current_token() {
    let (files, agent) = (Directory::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (token, url) = (files.join("token"), format!("http://{}/v1", agent.local_addr().unwrap()));
    let own = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.to_str().unwrap()),
    ];
    // It issues keys that have the name of the token.
    std::thread::spawn(move || {
        for (socket, year) in agent.incoming().zip([2001, 2999]) {
            let lines = BufReader::new(socket.as_ref().unwrap()).lines().map(Result::unwrap);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let sent = head.iter().find_map(|line| line.strip_prefix("authorization: "));
            let body = keys(sent.unwrap(), "Token", year);
            write!(socket.unwrap(), "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}").unwrap();
        }
    });
    let second = ("GET Credential=second Security-Token=t-second", 200, "x");
    let steps = [("GET Credential=first", 200, "x"), second, second];
    play_with(&[NO_KEYS, own].concat(), &steps, |archive| {
        assert_fails(download(&archive), "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
        for text in ["first\n", "second", "unused"] {
            fs::write(&token, text).unwrap();
            assert_eq!(download(&archive).unwrap(), "x");
        }
    });
}

#[test]
fn without_a_setting_no_address_is_asked_for_keys() {
    let variables = [("AWS_ENDPOINT_URL", "http://127.0.0.1:1")];
    assert_fails(open("s3://vault", &variables, PATIENCE), "no credentials");
}

#[test]
fn versioned_bucket_keeps_deleted_files_unless_a_rule_ends_them() {
    let rule = |prefix: &str| {
        format!(
            "<LifecycleConfiguration><Rule><Filter><Prefix>{prefix}</Prefix></Filter>\
             <Status>Enabled</Status><NoncurrentVersionExpiration>\
             <NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>\
             </LifecycleConfiguration>"
        )
    };
    let (own, other) = (rule(""), rule("other/"));
    for (status, lifecycle, keeps) in [(200, &*own, false), (200, &other, true), (404, "", true)] {
        let steps = [
            ("PUT", 200, "x-amz-version-id: 1^"),
            ("GET", 200, "other bytes"),
            ("DELETE", 204, ""),
            ("GET lifecycle", status, lifecycle),
        ];
        play_with(&[], &steps, |archive| {
            assert!(!archive.keeps_deleted_files());
            assert_fails(archive.save(name(1, 1, 1), &mut &*backup(1, 10)), "verification");
            assert_eq!(archive.keeps_deleted_files(), keeps);
        });
    }
}
