//! `copycat watch` with `--template` and `--exec`.

use crate::harness::{Cluster, Directory, beside, binary, wait_for};
use crate::program::{Program, text};
use crate::retrying_client::RetryingClient;
use rustix::process::{Pid, Signal, test_kill_process};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};

fn cluster() -> Cluster {
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    client.ok("PUT /v1/kv/w/port", "80");
    client.ok("PUT /v1/kv/w/items", "[1,2]");
    cluster
}

/// Starts a watch in a directory that renders a template to `out`.
fn watch(cluster: &Cluster, files: &Directory, template: &str, more: &[&str]) -> Program {
    fs::write(files.join("in"), template).unwrap();
    let program = binary();
    let script = format!(
        r#"cd {}; exec {program} watch --prefix w/ --template in --to out --endpoint {} "$@""#,
        files.join("").display(),
        cluster.servers[0].http
    );
    Program::start("sh", &[&["-c", &script, "sh"], more].concat(), &[])
}

#[test]
fn template_renders_or_names_its_fault() {
    let _turn = beside();
    let (cluster, files) = (cluster(), Directory::new());
    for (template, key) in [
        ("{{ keys.port }}{{ keys.host }}", "w/host"),
        ("{{ {'a': [keys['a/b']]}|tojson }}", "w/a/b"),
        ("{{ keys.host.upper() }}", "w/host"),
        ("{{ keys.host|fromjson }}", "w/host"),
        ("{{ keys.host|urlencode }}", "w/host"),
        ("{{ [keys.port, keys.host]|join(':') }}", "w/host"),
        ("{{ ([keys.port] + [keys.host])|join }}", "w/host"),
        ("{{ ':'.join([keys.port, keys.host]) }}", "w/host"),
        ("{{ '%s'|format(keys.host) }}", "w/host"),
        ("{{ '{}'.format(keys.host) }}", "w/host"),
        ("{{ [keys.host] }}", "w/host"),
        ("{% for k, v in keys.items() %}{{ v|int }}{% endfor %}", "w/items"),
    ] {
        let watch = watch(&cluster, &files, template, &[]);
        wait_for(template, || watch.err().contains("stays as it is").then_some(()));
        assert!(watch.err().contains(key), "{template}");
    }
    for (template, why) in [
        ("{{ keys.port|nothing }}", "nothing"),
        ("{{ keys.port.nothing() }}", "nothing"),
        ("{{ keys.port }}{{ port }}", "keys.port"),
        ("{% macro m() %}{{ m() }}{% endmacro %}{{ m() }}", "recursion"),
    ] {
        let said = watch(&cluster, &files, template, &[]).said();
        assert!(said.status.code() == Some(2) && said.err.contains(why), "{}", said.err);
    }
    symlink("new/file", files.join("out")).unwrap();
    for (template, expected) in [
        ("\u{feff}{{ keys.port|tojson }} {{ keys.get('host', 'any') }}", "\"80\" any"),
        ("{% for k, v in keys.items() %}{{ k.upper() }};{% endfor %}", "ITEMS;PORT;"),
        ("{{ keys['items']|fromjson|sum }}", "3"),
        ("{{ [keys.port, 's' if false]|join }}{{ 's' if false }}", "80"),
        (&format!("{{{{ 0{} }}}}", "+1".repeat(50_000)), "50000"),
    ] {
        let said = watch(&cluster, &files, template, &["--once"]).said();
        assert!(said.status.success(), "{}", said.err);
        assert_eq!(text(&files.join("new/file")), expected);
    }
}

#[test]
fn file_keeps_its_owner_and_no_reload_is_lost() {
    let _turn = beside();
    let (cluster, files) = (cluster(), Directory::new());
    let out = files.join("out");
    fs::write(&out, "").unwrap();
    fs::set_permissions(&out, Permissions::from_mode(0o640)).unwrap();
    // Only root may do this.
    let _ = chown(&out, Some(33), Some(34));
    let rights = || fs::metadata(&out).map(|it| (it.uid(), it.gid(), it.mode())).unwrap();
    let before = rights();
    let failing = watch(&cluster, &files, "a", &["--exec", "echo ran; false"]);
    wait_for("the command", || failing.out().contains("ran").then_some(()));
    assert_eq!(rights(), before);
    wait_for("a retry", || failing.out().contains("ran\nran").then_some(()));
    failing.kill();
    let once = |more: &[&str]| {
        let said = watch(&cluster, &files, "a", &[&["--once", "--exec"], more].concat()).said();
        (said.status.code(), said.out)
    };
    assert_eq!(once(&["sleep 600", "--exec-timeout", "100ms"]), (Some(1), String::new()));
    assert_eq!(once(&["cat out"]), (Some(0), "a".into()));
    assert_eq!(once(&["cat out"]), (Some(0), String::new()));
    assert_eq!(fs::read_dir(files.join("")).unwrap().count(), 2);
}

#[test]
fn running_command_ends_with_the_watch_but_a_daemon_stays() {
    let _turn = beside();
    let (cluster, files) = (cluster(), Directory::new());
    for (template, signal) in [("a", Signal::TERM), ("b", Signal::KILL)] {
        let watch = watch(&cluster, &files, template, &["--exec", "sleep 600 & echo $!; wait"]);
        let child = wait_for("a child", || Pid::from_raw(watch.out().trim().parse().ok()?));
        watch.signal(signal);
        wait_for("the child to end", || test_kill_process(child).err());
        assert_eq!(watch.said().status.success(), signal == Signal::TERM);
    }
    let daemon = "(while [ -e in ]; do sleep 0.1; done; touch alive) &";
    assert!(watch(&cluster, &files, "c", &["--once", "--exec", daemon]).said().status.success());
    fs::remove_file(files.join("in")).unwrap();
    wait_for("the daemon", || files.join("alive").exists().then_some(()));
}

#[test]
fn nginx_keeps_a_valid_file_and_reloads_seldom() {
    let _turn = beside();
    if std::process::Command::new("nginx").arg("-v").output().is_err() {
        return copycat_testkit::skip("nginx is not installed");
    }
    let (cluster, files) = (cluster(), Directory::new());
    let template = "pid pid; error_log stderr; events {} \
        http { access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; \
         uwsgi_temp_path t; scgi_temp_path t; upstream web { server 127.0.0.1:{{ keys.port }};\n\
         {% for name, value in keys.items() if name.startswith('web/') %}server {{ value }};\n\
         {% endfor %} } }";
    let check = r#"nginx -q -t -e stderr -p "$PWD" -c "$COPYCAT_DRAFT""#;
    let flags = ["--check", check, "--exec", "echo >>reloads", "--settle", "2s"];
    let watching = watch(&cluster, &files, template, &flags);
    let reloads = || text(&files.join("reloads")).lines().count();
    wait_for("the first file", || (reloads() == 1).then_some(()));
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    (1..=50)
        .for_each(|n| _ = client.ok(&format!("PUT /v1/kv/w/web/{n}"), &format!("127.0.0.1:{n}")));
    let servers = || text(&files.join("out")).matches("server 127").count();
    wait_for("all servers", || (servers() == 51 && reloads() > 1).then_some(()));
    assert!(reloads() <= 10, "{}", reloads());

    client.ok("PUT /v1/kv/w/web/1", "127.0.0.1:1 nonsense");
    wait_for("the check", || watching.err().contains("--check failed").then_some(()));
    let once = watch(&cluster, &files, template, &["--check", check, "--once"]).said();
    assert_eq!(once.status.code(), Some(1), "{}", once.err);
    assert!(servers() == 51 && !text(&files.join("out")).contains("nonsense"));
    client.ok("DELETE /v1/kv/w/web/1", "");
    wait_for("the repair", || (servers() == 50).then_some(()));
}

#[test]
fn draft_has_the_extension_of_its_file_and_folders_are_no_keys() {
    let _turn = beside();
    let (cluster, files) = (cluster(), Directory::new());
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    for (key, value) in [("app/", ""), ("app/db/", ""), ("app/db/host", "a")] {
        client.ok(&format!("PUT /v1/kv/{key}"), value);
    }
    let [template, file] = ["in", "app.conf.yaml"].map(|it| files.join(it).display().to_string());
    fs::write(&template, "{{ keys|list|join(',') }}").unwrap();
    let check = r#"case $COPYCAT_DRAFT in *.conf.yaml) ;; *) false ;; esac"#;
    let endpoint = cluster.servers[0].http.to_string();
    let words = ["watch", "--prefix", "app/", "--template", &template, "--to", &file];
    let more = ["--check", check, "--endpoint", &endpoint];
    let _watching = Program::start(binary(), &[&words[..], &more].concat(), &[]);
    assert_eq!(wait_for("the file", || fs::read_to_string(&file).ok()), "db/host");
}
