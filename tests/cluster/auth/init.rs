//! `copycat init`

use crate::harness::{Directory, Printed, Process, binary, copycat, free_ports, turn, wait_for};
use crate::program::{Program, text};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

fn init(dir: &Path, flags: &str) -> Printed {
    let line = ["init", dir.to_str().unwrap()].into_iter().chain(flags.split_whitespace());
    copycat(&line.collect::<Vec<_>>())
}

#[test]
fn moved_folders_form_a_secure_cluster() {
    let (_turn, directory, port) = (turn(), Directory::new(), free_ports(6));
    let dir = directory.join("it's a $cluster");
    let said = init(&dir, &format!("--http-port {port} --peer-port {}", port + 3));
    let token = text(&dir.join("admin.token"));
    assert!(said.status.success() && !said.out.contains(token.trim()), "{}", said.err);
    for name in
        ". ca.key admin.token servers/2 servers/2/server.key servers/2/admin.token".split(' ')
    {
        assert_eq!(dir.join(name).metadata().unwrap().mode() & 0o077, 0, "{name}");
    }
    assert!(init(&dir, "").err.contains("not empty"));
    assert_eq!(text(&dir.join("admin.token")), token);
    assert!(copycat(&["cert", "renew", dir.to_str().unwrap()]).out.contains("certificates: 3"));

    let servers = ["1", "2", "3"].map(|id| {
        fs::rename(dir.join("servers").join(id), directory.join(id)).unwrap();
        // The systemd unit finds the file through such a link.
        let link = directory.join(&format!("{id}.toml"));
        symlink(format!("{id}/copycat.toml"), &link).unwrap();
        let line = ["server".into(), format!("--config={}", link.display())];
        Process::start(directory.join(&format!("{id}.log")), &line)
    });
    let source = said.out.lines().find(|line| line.starts_with("  . ")).unwrap();
    let shell = |line| Program::start("sh", &["-c", &format!("{source}; {line}"), binary()], &[]);
    wait_for("all servers", || shell("\"$0\" status").said().out.contains("3 of 3").then_some(()));
    let anonymous = shell("COPYCAT_TOKEN= \"$0\" put k v").said();
    assert!(anonymous.err.contains("401"), "{}", anonymous.err);
    assert!(directory.join("3/data").is_dir());
    assert!(servers.iter().all(|server| !server.output().contains("ct_")));

    // The machine boots without its disk.
    drop(servers);
    assert!(!directory.join("3/data/first-start").exists());
    fs::rename(directory.join("3/data"), directory.join("disk")).unwrap();
    fs::create_dir(directory.join("3/data")).unwrap();
    let said = copycat(&["server", &format!("--config={}", directory.join("3.toml").display())]);
    assert!(said.status.code() == Some(2) && said.err.contains("--new-cluster"), "{}", said.err);
    assert_eq!(fs::read_dir(directory.join("3/data")).unwrap().count(), 0);
}

#[test]
fn files_for_separate_hosts_are_valid() {
    let directory = Directory::new();
    let flags = format!(
        "--host 192.0.2.1,B.test,2001:db8::3 --etcd-port 2379 --allow-host kv.test --backup-to {} \
         --backup-every 2h --backup-keep 5",
        directory.join("backups").display()
    );
    let said = init(&directory.join(""), &flags);
    assert!(said.out.contains("systemctl") && said.out.contains("ReadWritePaths"), "{}", said.err);
    for (id, own) in [
        (1, r#"http = "192.0.2.1:8700""#),
        (2, r#"advertise-peer = "b.test:9700""#),
        (3, r#"etcd = "[2001:db8::3]:2379""#),
    ] {
        let file = directory.join(&format!("servers/{id}/copycat.toml"));
        for line in [own, r#"data = "/var/lib/copycat""#, r#"backup-every = "2h""#] {
            assert!(text(&file).lines().any(|found| found == line), "{id}: {line}");
        }
        let checked = copycat(&["config", "check", file.to_str().unwrap()]);
        assert!(checked.status.success(), "{}", checked.err);
    }
}

#[test]
fn wrong_options_write_nothing() {
    let directory = Directory::new();
    for (flags, hint) in [
        ("--host a.test:8700", "without a port"),
        ("--host 0.0.0.0", "can dial"),
        ("--host localhost,a.test", "loopback"),
        ("--http-port 65535", "no port for server 2"),
        ("--http-port 1,2", "one for each host"),
        ("--peer-port 8702", "used twice"),
        ("--data /data", "inside their folders"),
        ("--host a.test --backup-to /var/lib/copycat/b", "outside the data"),
        ("--host a.test --backup-to /var/x/../lib/copycat/b", "outside the data"),
        ("--data .", "other files"),
        ("--backup-keep 3", "--backup-to"),
        ("--backup-to s3://", "--backup-to"),
        ("--backup-to b --backup-every 5", "unit"),
    ] {
        let said = init(&directory.join("new"), flags);
        assert!(said.status.code() == Some(2) && said.err.contains(hint), "{flags}: {}", said.err);
        assert!(!directory.join("new").exists());
    }
}

#[test]
fn cluster_grows_replaces_its_first_servers_and_is_restored() {
    let (_turn, directory, port) = (turn(), Directory::new(), free_ports(10));
    let (dir, target) = (directory.join("cluster"), directory.join("backups"));
    let ports = format!("--http-port {port} --peer-port {}", port + 5);
    let more = format!(
        "--audit audit.log --audit-reads s/ --allow-origin https://a.test --backup-to {}",
        target.display()
    );
    assert!(init(&dir, &format!("{ports} {more}")).status.success());
    let config = |id: u64| format!("--config={}/servers/{id}/copycat.toml", dir.display());
    let start =
        |id| Process::start(directory.join(&format!("{id}.log")), &["server".into(), config(id)]);
    let admin = |line: &str| {
        let script = format!(". {}/admin.env; \"$0\" {line}", dir.display());
        Program::start("sh", &["-c", &script, binary()], &[]).said()
    };
    let await_all = |all: &str| wait_for(all, || admin("status").out.contains(all).then_some(()));
    let mut servers = BTreeMap::from_iter((1..=3).map(|id| (id, start(id))));
    await_all("3 of 3");

    let said = init(&dir, "--add 127.0.0.1,127.0.0.1");
    assert!(said.out.contains("servers/5/copycat.toml &"), "{}", said.err);
    let added = text(&dir.join("servers/5/copycat.toml"));
    assert!(added.contains("https://a.test") && added.contains("audit-reads"), "{added}");
    assert!(!dir.join("servers/5/admin.token").exists());
    servers.extend((4..=5).map(|id| (id, start(id))));
    await_all("5 of 5");
    for id in 1..=3 {
        servers.remove(&id);
        let said = init(&dir, &format!("--replace {id}=127.0.0.1"));
        assert!(said.out.contains(&format!("cluster remove {id}")), "{}", said.err);
        let remove = || admin(&format!("cluster remove {id}")).status.success();
        wait_for("the removal", || remove().then_some(()));
        servers.insert(id, start(id));
        await_all("5 of 5");
    }
    assert!(admin("put k saved").status.success());
    let export = || copycat(&["export", "--from-backup", target.to_str().unwrap()]);
    wait_for("the key in the backups", || export().out.contains("saved").then_some(()));

    servers.clear();
    for id in 1..=5 {
        let data = dir.join(format!("servers/{id}/{}", if id > 3 { "data" } else { "data-2" }));
        assert!(copycat(&["snapshot", "restore", &config(id)]).err.contains("not empty"));
        fs::remove_dir_all(data).unwrap();
        let said = copycat(&["snapshot", "restore", &config(id)]);
        assert!(said.status.success(), "{}", said.err);
    }
    servers.extend((1..=5).map(|id| (id, start(id))));
    await_all("5 of 5");
    assert_eq!(admin("get k").out.trim(), "saved");
}

#[test]
fn new_server_gets_the_edited_settings_of_the_others() {
    let directory = Directory::new();
    let dir = directory.join("cluster");
    let flags = "--host 192.0.2.1,192.0.2.2,192.0.2.3 --zone a,b,c --allow-host kv.test";
    assert!(init(&dir, flags).out.contains("--new-cluster"));
    let file = |id: u64| dir.join(format!("servers/{id}/copycat.toml"));
    fs::write(file(1), text(&file(1)) + "allow-origin = [\n  'https://a.test',\n]\n").unwrap();
    for (flags, hint) in [
        ("--add d.test", "--zone"),
        ("--add 127.0.0.1 --zone d", "loopback"),
        ("--add 192.0.2.1 --zone d --http-port 8700", "used twice"),
        ("--add d.test --backup-to b", "cannot be used with"),
        ("--replace 7=d.test", "no servers/7"),
        ("--replace d.test", "id and its new host"),
    ] {
        let said = init(&dir, flags);
        assert!(said.status.code() == Some(2) && said.err.contains(hint), "{flags}: {}", said.err);
    }
    assert!(init(&directory.join("typo"), "--add d.test").err.contains("typo"));

    assert!(!init(&dir, "--add d.test --zone d").out.contains("--new-cluster"));
    assert!(init(&dir, "--replace 2=e.test").status.success());
    for (id, part) in [
        (4, "https://a.test"),
        (4, r#"advertise-http = "d.test:8700""#),
        (2, r#"zone = "b""#),
        (2, r#"join = ["192.0.2.1:9700","192.0.2.3:9700","d.test:9700"]"#),
        (3, r#"bootstrap = ["1=192.0.2.1:9700","3=192.0.2.3:9700"]"#),
    ] {
        assert!(text(&file(id)).contains(part), "{id}: {part}");
        let checked = copycat(&["config", "check", file(id).to_str().unwrap()]);
        assert!(checked.status.success(), "{}", checked.err);
    }
    assert!(text(&dir.join("admin.env")).contains("https://e.test:8700"));
}
