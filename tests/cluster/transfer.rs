//! `copycat export` and `copycat import`, and the shell with their commands.

use crate::harness::{Directory, Process, ask, beside, binary, copycat, free_ports, get, is_ready};
use crate::harness::{local, server_arguments, wait_for};
use copycat_testkit::relay::relay;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Stdio};

fn server(directory: &Directory) -> (Process, SocketAddr) {
    let port = free_ports(2);
    let (http, peer) = (local(port), local(port + 1));
    let arguments = server_arguments(1, &directory.join("data"), http, peer, &format!("1={peer}"));
    let process = Process::start(directory.join("log"), &arguments);
    wait_for("a server", || is_ready(http).then_some(()));
    (process, http)
}

#[test]
fn exported_keys_are_imported_with_type_and_ttl() {
    let _turn = beside();
    let directory = Directory::new();
    let (_server, http) = server(&directory);
    let endpoint = http.to_string();
    let put = |key: &str, headers: &[(&str, &str)], value: &[u8]| {
        let answer = ask(http, "PUT", &format!("/v1/kv?key={key}"), headers, value);
        assert_eq!(answer.status, 201, "{}", answer.text());
    };
    put("x/json&ttl=1h", &[("Content-Type", "application/json")], b"{}");
    put("x/%FF", &[], &[0, 0xff]);
    for n in 0..5 {
        put(&format!("x/{n}"), &[], format!("value {n}").as_bytes());
    }
    put("y", &[], b"of another prefix");
    let file = directory.join("keys.ndjson").display().to_string();
    let export = |more: &[&str]| {
        copycat(&[&["export", &file, "--prefix", "x/", "--endpoint", &endpoint], more].concat())
    };
    let said = export(&[]);
    assert!(
        said.status.success() && said.out.contains("exported keys: 7"),
        "{}{}",
        said.out,
        said.err
    );
    let all = fs::read_to_string(&file).unwrap();
    assert_eq!(all.lines().count(), 7, "{all}");
    assert!(!export(&[]).status.success(), "the file is there");
    // An interrupted export has a part of the file, and perhaps of a line.
    let part = all.find("value 3").unwrap();
    fs::write(format!("{file}.part"), &all[..part]).unwrap();
    let said = export(&["--resume", "--force"]);
    assert!(said.status.success(), "{}", said.err);
    assert_eq!(fs::read_to_string(&file).unwrap(), all);

    let import = |more: &[&str]| {
        let said = copycat(&[&["import", &file, "--endpoint", &endpoint], more].concat());
        assert!(said.status.success(), "{}", said.err);
        said.out
    };
    assert_eq!(ask(http, "DELETE", "/v1/kv?prefix=x/", &[], b"").status, 200);
    put("x/1", &[], b"new");
    assert!(import(&["--create"]).contains("imported keys: 6; left as they were: 1"));
    assert_eq!(get(http, "/v1/kv/x/1").text(), "new");
    import(&[]);
    assert_eq!(get(http, "/v1/kv/x/1").text(), "value 1");
    assert_eq!(get(http, "/v1/kv?key=x/%FF").body, [0, 0xff]);
    let json = get(http, "/v1/kv/x/json?meta").text();
    assert!(json.contains("application/json") && json.contains("\"ttl_ms\":3600000"), "{json}");

    fs::write(
        &file,
        "{\"key\":\"a\",\"value\":\"b\"}\n{\"key\":\"a\",\"value\":\"b\",\"ttl\":\"x\"}\n",
    )
    .unwrap();
    let wrong = copycat(&["import", &file, "--endpoint", &endpoint]);
    assert!(!wrong.status.success() && wrong.err.contains("line 2: "), "{}", wrong.err);
}

#[test]
fn awkward_values_survive_export_and_import() {
    let _turn = beside();
    let directory = Directory::new();
    let (_server, http) = server(&directory);
    let all = [("/v1/kv/utf-8", b"utf-8".to_vec()), ("/v1/kv/zeros", vec![0; 1 << 20])];
    assert!(all.iter().all(|(path, value)| ask(http, "PUT", path, &[], value).status == 201));
    let file = directory.join("keys").display().to_string();
    for [command, what] in [["export", &file], ["delete", "--all"], ["import", &file]] {
        let said = copycat(&[command, what, "--endpoint", &http.to_string()]);
        assert!(said.status.success(), "{}", said.err);
    }
    assert!(all.iter().all(|(path, value)| get(http, path).body == *value));
}

#[test]
fn import_applies_a_batch_once_although_its_answer_is_lost() {
    let (_turn, directory) = (beside(), Directory::new());
    let (_server, http) = server(&directory);
    let losing = relay(move |request| {
        if request.method != "PUT" {
            return request.forward(http);
        }
        if get(http, "/v1/kv/a").status == 404 {
            assert_eq!(request.forward(http)?.status, 200);
            assert_eq!(get(http, "/v1/kv/a").text(), "imported");
            ask(http, "PUT", "/v1/kv/a", &[], b"newer");
        }
        None
    });
    let endpoints = format!("{losing},{http}");
    let file = directory.join("keys").display().to_string();
    fs::write(&file, r#"{"key":"a","value":"imported"}"#).unwrap();
    let said = copycat(&["import", &file, "--endpoint", &endpoints]);
    assert!(said.out.contains("imported keys: 1"), "{}", said.err);
    assert_eq!(get(http, "/v1/kv/a").text(), "newer");
}

/// Returns the endpoint of a server that gives one answer, and then ends.
fn answering_once(body: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let (mut stream, _) = { listener }.accept().unwrap();
        BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty);
        let head =
            "HTTP/1.1 200 OK\r\nCopycat-Served-By: 1\r\nCopycat-Index: 1\r\nConnection: close";
        write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    });
    endpoint
}

#[test]
fn export_is_not_resumed_with_a_wider_prefix() {
    let (_turn, directory) = (beside(), Directory::new());
    let file = directory.join("keys").display().to_string();
    let endpoint = answering_once(concat!(
        r#"{"key":"ab","value":"","content_type":"text/plain","version":1,"created_index":1}"#,
        "\n"
    ));
    let words = ["export", &file, "--prefix", "ab", "--endpoint", &endpoint].map(String::from);
    let first = Process::start(directory.join("log"), &words);
    wait_for("an answer", || fs::read(format!("{file}.part.state")).ok()?.pop());
    drop(first);
    let (_server, http) = server(&directory);
    assert!(copycat(&["put", "ab", "", "--endpoint", &http.to_string()]).status.success());
    let resume = |prefix| {
        copycat(&["export", &file, "--resume", "--prefix", prefix, "--endpoint", &http.to_string()])
    };
    assert!(resume("a").err.contains("another --prefix"));
    assert!(resume("ab").status.success() && !directory.join("keys.part.prefix").exists());
}

#[test]
fn keys_that_were_taken_are_printed_after_a_failure() {
    let endpoint = answering_once(concat!(
        r#"{"deleted":1,"more":true,"index":2,"items":[{"key":"q","value":"precious","#,
        r#""content_type":"text/plain","version":1,"created_index":1}]}"#
    ));
    let said = copycat(&["delete", "--prefix", "q", "--return", "--endpoint", &endpoint]);
    assert!(said.out.contains("precious") && said.status.code() == Some(5), "{}", said.err);
}

#[test]
fn shell_carries_out_the_lines_of_its_input() {
    let _turn = beside();
    let directory = Directory::new();
    let (_server, http) = server(&directory);
    let mut shell = Command::new(binary())
        .args(["shell", "--endpoint", &http.to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = b"put 'a b' \"c d\"\n\nput 'a b'\ncopycat get 'a b'\nget none\nexit\nput e f\n";
    shell.stdin.take().unwrap().write_all(lines).unwrap();
    let said = shell.wait_with_output().unwrap();
    let (out, err) = (String::from_utf8_lossy(&said.stdout), String::from_utf8_lossy(&said.stderr));
    assert!(out.ends_with("c d") && err.contains("key_not_found"), "{out}{err}");
    assert_eq!(said.status.code(), Some(3), "that of the last command: {err}");
    assert_eq!(get(http, "/v1/kv/e").status, 404, "the shell had ended");
}

#[test]
fn incomplete_lists_and_special_files_are_refused() {
    let _turn = beside();
    let directory = Directory::new();
    let (_server, http) = server(&directory);
    let path = |name: &str| directory.join(name).display().to_string();
    let (file, pipe, endpoint) = (path("keys"), path("pipe"), http.to_string());
    fs::write(&file, "{\"key\":\"a\",\"value\":\"b\",\"version\":3}\n").unwrap();
    fs::copy(&file, path("keys.part")).unwrap();
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let cases: [(&[&str], &str); 5] = [
        (&["import", &file], "the list is incomplete"),
        (&["import", &file, "--skip", "2"], "there are 1 lines"),
        (&["export", &file, "--force", "--resume", "--prefix", "z"], "another --prefix"),
        (&["export", &pipe, "--force"], "not a regular file"),
        (&["snapshot", "save", &pipe, "--force"], "not a regular file"),
    ];
    for (words, why) in cases {
        let said = copycat(&[words, &["--endpoint", &endpoint]].concat());
        assert!(!said.status.success() && said.err.contains(why), "{words:?}: {}", said.err);
    }
}

/// The files are the output of `etcdctl` 3.4 and `consul` 1.7.
#[test]
fn exports_of_etcd_and_consul_are_imported() {
    let (_turn, directory) = (beside(), Directory::new());
    let (_server, http) = server(&directory);
    for (system, other, note) in [("etcd", "consul", "leases: 1"), ("consul", "etcd", "flags: 1")] {
        let file = format!("tests/cluster/exports/{system}.json");
        let import = |from| {
            copycat(&["import", &format!("--from-{from}"), &file, "--endpoint", &http.to_string()])
        };
        assert!(import(other).err.contains("this is not the output of"));
        let said = import(system);
        let all = said.out + &said.err;
        assert!(said.status.success() && all.contains("keys: 3") && all.contains(note), "{all}");
        for (key, value) in [("text", "grüß".as_bytes()), ("bytes", &[0xff, 0]), ("empty", b"")] {
            assert_eq!(get(http, &format!("/v1/kv/{system}/{key}")).body, value, "{system}");
        }
    }
}

#[test]
fn bash_completes_keys_and_members() {
    let (_turn, directory) = (beside(), Directory::new());
    let (_server, http) = server(&directory);
    for key in ["app/deep/er", "app/$(id)", "other"] {
        assert_eq!(ask(http, "PUT", &format!("/v1/kv/{key}"), &[], b"").status, 201);
    }
    let script = r#"eval "$("$0" completions bash)"; COMP_LINE=$1 COMP_POINT=${#1}
        _copycat_names "$0" "${1##* }"; printf %s "${COMPREPLY[*]}""#;
    for (line, offered) in [
        (format!("copycat get --endpoint {http} app/"), r"app/\$\(id\) app/deep/"),
        (format!("copycat cluster remove --endpoint={http} "), "1"),
    ] {
        // A completion gives the server only a second.
        wait_for(offered, || {
            let said = Command::new("bash").args(["-c", script, binary(), &line]).output();
            (said.unwrap().stdout == offered.as_bytes()).then_some(())
        });
    }
}

#[test]
fn keys_of_native_clients_are_imported() {
    let (_turn, directory) = (beside(), Directory::new());
    let cluster = crate::harness::Cluster::start_some(1, &[], |_, _, _| {});
    let (http, native) = (cluster.servers[0].http, crate::frames::port(&cluster.servers[0]));
    async_std::task::block_on(async {
        let keys = copycat::Keys::connect([native.to_string()]).await.unwrap();
        keys.put("a", "").ttl(std::time::Duration::MAX).content_type("text/ä;\tb").await.unwrap();
        keys.put("b", "").content_type("a\r\nInjected: 1").await.unwrap();
        keys.put([0xff; 4096], vec![1; 1 << 20]).await.unwrap();
        let client = copycat::Client::<copycat::store::Store>::builder([native.to_string()])
            .connect()
            .await
            .unwrap();
        for (key, value) in
            [("etcd's largest", vec![b'x'; 3 << 19]), ("long line", vec![0; 7 << 19])]
        {
            let (key, content_type, ephemeral) = (key.into(), "a/b".into(), false);
            let condition = copycat::store::Condition::Always;
            let put = copycat::store::Command::Put {
                key,
                value,
                content_type,
                ttl_ms: 0,
                ephemeral,
                keep: false,
                condition,
            };
            client.submit(put).await.unwrap();
        }
    });
    let run = |command, file| {
        let said = copycat(&[command, file, "--endpoint", &http.to_string()]);
        assert!(said.status.success(), "{}", said.err);
        said.out
    };
    let file = directory.join("keys").display().to_string();
    run("export", &file);
    assert_eq!(ask(http, "DELETE", "/v1/kv?prefix=&all=true", &[], b"").status, 200);
    run("import", &file);
    assert!(run("export", "-") == fs::read_to_string(&file).unwrap());
    assert_eq!(get(http, "/v1/kv/b").header("content-type"), Some("application/octet-stream"));
}
