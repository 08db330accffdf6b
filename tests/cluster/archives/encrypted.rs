//! Backups and pieces that only the holder of an age identity can read.

use super::kit::output;
use super::site::Site;
use crate::harness::{Process, beside, free_ports, is_ready, local, wait_for};
use crate::program::Program;
use std::fs;

const VALUE: &str = "a-value-that-must-stay-secret";

/// Writes an identity with Debian's `age-keygen`, and returns its public key.
fn generate(site: &Site, file: &str) -> Option<String> {
    if std::process::Command::new("age-keygen").arg("--version").output().is_err() {
        copycat_testkit::skip("encrypted backups need age");
        return None;
    }
    let run =
        |flag: &str| output(Program::start("age-keygen", &[flag, &site.path(file)], &[]).said());
    run("-o");
    Some(run("-y").trim().into())
}

#[test]
fn target_shows_nothing_without_an_identity() {
    let (_turn, mut site) = (beside(), Site::new(1));
    let [Some(one), Some(two), Some(_)] = ["one", "two", "wrong"].map(|it| generate(&site, it))
    else {
        return;
    };
    site.flags.extend([&one, &two].map(|it| format!("--backup-recipient={it}")));
    let (mut site, flag) =
        (site.started(), |site: &Site, it| format!("--identity={}", site.path(it)));
    site.save("k", VALUE, &flag(&site, "one"));
    site.must(&format!("snapshot save {} --recipient={one}", site.path("saved")));

    let decrypt = |file: &str| {
        let line = ["-d", "-i", &site.path("one"), "-o", &site.path("plain"), file];
        output(Program::start("age", &line, &[]).said());
    };
    for file in site.listing().iter().map(|it| format!("{}/{it}", site.target)) {
        let bytes = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
        assert!(bytes.starts_with("age-encryption.org/v1") && !bytes.contains(VALUE), "{file}");
        decrypt(&file);
    }
    decrypt(&site.path("saved"));
    assert!(site.must(&format!("export --from-backup {}", site.path("plain"))).contains(VALUE));

    let list = |flag: &str| site.must(&format!("snapshot list {} {flag}", site.target));
    assert!(list("").contains("unverified") && !list(&flag(&site, "one")).contains("unverified"));
    for source in [site.target.clone(), site.path("saved")] {
        for command in ["snapshot verify", "export --from-backup"] {
            let said = |flag: &str| site.run(&format!("{command} {source} {flag}"));
            assert!(said("").err.contains("give its key with --identity"), "{}", said("").err);
            assert!(said(&flag(&site, "wrong")).err.contains("the key is wrong"));
            output(said(&flag(&site, "one")));
        }
    }
    site.restore(&format!("{} {}", site.target, flag(&site, "two")));
    assert_eq!(site.must("get k").trim(), VALUE);
}

#[test]
fn secret_key_in_the_place_of_a_public_one_is_not_repeated() {
    let site = Site::new(1);
    let secret = "AGE-SECRET-KEY-1NOTREPEATED";
    for line in ["snapshot save x --recipient", "snapshot verify x --identity"] {
        let said = site.run(&format!("{line} {secret}"));
        assert!(said.status.code() == Some(2) && !said.err.contains(secret), "{}", said.err);
    }
}

#[test]
fn empty_variable_does_not_turn_encryption_off() {
    let mut site = Site::new(1);
    site.variables.push(("COPYCAT_BACKUP_RECIPIENT".into(), String::new()));
    site.spawn();
    site.servers[0].wait_for_output("COPYCAT_BACKUP_RECIPIENT is empty");
}

#[test]
fn server_whose_recipient_was_forgotten_writes_no_clear_text() {
    let (_turn, mut site) = (beside(), Site::new(1));
    let Some(key) = generate(&site, "key") else { return };
    site.flags.extend(["--backup-every=2s".into(), format!("--backup-recipient={key}")]);
    let mut site = site.started();
    site.servers.drain(..).for_each(Process::kill);
    site.flags.pop();
    let site = site.started();
    site.must(&format!("put k {VALUE}"));
    let has_leaked = || {
        let read = |file| fs::read(format!("{}/{file}", site.target)).unwrap_or_default();
        site.listing().into_iter().map(read).any(|it| String::from_utf8_lossy(&it).contains(VALUE))
    };
    wait_for("both refusals", || {
        let status = site.backups();
        assert!(!has_leaked());
        let errors = [&status["failure"]["error"], &status["shipping_failures"][0]["error"]];
        errors.iter().all(|it| it.to_string().contains("--backup-recipient")).then_some(())
    });
    let doctor = site.run("doctor");
    assert!(
        !doctor.status.success() && doctor.out.contains("same --backup-recipient"),
        "{}",
        doctor.out
    );
}

#[test]
fn damaged_encrypted_backup_is_replaced_by_a_server_that_cannot_read_it() {
    let (_turn, mut site) = (beside(), Site::new(1));
    let Some(key) = generate(&site, "key") else { return };
    site.flags.push(format!("--backup-recipient={key}"));
    let mut site = site.started();
    site.save("k", VALUE, &format!("--identity={}", site.path("key")));
    let first = site.backups()["last"]["location"].take();
    site.servers.drain(..).for_each(Process::kill);
    let mut bytes = fs::read(first.as_str().unwrap()).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(first.as_str().unwrap(), bytes).unwrap();
    assert_ne!(site.started().backups()["last"]["location"], first);
}

#[test]
fn pod_restores_a_moment_with_an_identity_that_it_then_does_without() {
    let (_turn, mut site, port) = (beside(), Site::new(1), free_ports(2));
    let Some(key) = generate(&site, "key") else { return };
    site.flags.push(format!("--backup-recipient={key}"));
    let mut site = site.started();
    let identity = format!("--identity={}", site.path("key"));
    let [good, _] = ["good", "mistake"].map(|value| site.save("k", value, &identity));
    site.lose();
    let line = format!(
        "server --replicas=1 --http={} --peer={} --advertise-peer=kv-0.localhost:{} --data={} \
         --backup-to={target} --restore-from={target} --restore-at={} --restore-identity={}",
        local(port),
        local(port + 1),
        port + 1,
        site.path("pod"),
        Site::time_of(&good),
        site.path("key"),
        target = site.target,
    );
    let line = Vec::from_iter(line.split(' ').map(String::from));
    for _ in 0..2 {
        let mut pod = Process::start(site.files.join("pod.log"), &line);
        wait_for("the pod", || {
            pod.assert_running();
            is_ready(local(port)).then_some(())
        });
        let token = format!("Bearer {}", super::site::ADMIN);
        let headers = [("authorization", &*token)];
        assert_eq!(
            crate::harness::ask(local(port), "GET", "/v1/kv/k", &headers, &[]).text(),
            "good"
        );
        pod.kill();
        let _ = fs::remove_file(site.path("key"));
    }
}
