//! Every subcommand in a shell: with closed input, odd paths, `head`, `jq`, and the wrong TLS.

use super::{Row, Stage, To, assert_sane, each, errors, run, run_by};
use crate::certs::Certs;
use crate::harness::{Cluster, Printed, beside, binary};
use std::process::Command;

/// Runs a script in which `"$@"` is the program with these words.
fn within(script: &str, stage: &Stage, words: &[String]) -> Printed {
    let mut shell = Command::new("bash");
    shell.args(["-o", "pipefail", "-c", script, "bash", binary()]);
    run_by(shell, stage, words, &To::File, &To::File)
}

#[test]
fn commands_work_in_pipelines_with_closed_input() {
    let (_turn, stage) = (beside(), Stage::new());
    let has_jq = Command::new("jq").arg("--version").output().is_ok();
    if !has_jq {
        copycat_testkit::skip("jq is not installed");
    }
    for row in Row::all().iter().filter(|row| !matches!(row.kind, "server" | "inner")) {
        let has_json = row.prints() && !row.kind.starts_with("text");
        for (script, applies, codes) in [
            (r#"http_proxy=http://127.0.0.1:1 no_proxy= NO_PROXY= exec "$@" <&-"#, true, &[0][..]),
            (r#""$@" | head -n 1"#, row.prints(), &[0, 141]),
            (r#""$@" --output json | jq -e keys"#, has_json && has_jq, &[0]),
            // The names of new files are not UTF-8.
            (r#""${@//new-/$'\xff'}" --output json"#, has_json && row.rest.contains("{new}"), &[0]),
        ] {
            if applies {
                let said = within(script, &stage, &stage.words(row, &stage.endpoint(row)));
                assert_sane(row, script, &said);
                let is_right = codes.contains(&said.status.code().unwrap());
                assert!(
                    is_right && errors(&said).is_empty(),
                    "{}, {script}: {}",
                    row.name,
                    said.err
                );
            }
        }
    }
    for line in ["put a", "txn -", "import -"] {
        let said =
            within(r#""$@" <&-"#, &stage, &line.split(' ').map(Into::into).collect::<Vec<_>>());
        assert!(said.status.code() == Some(2) && said.err.contains("closed"), "{}", said.err);
    }
    let odd = within(r#""$@" $'\xff'"#, &stage, &["check".into()]);
    assert_eq!(odd.status.code(), Some(1), "{}", odd.err);
}

#[test]
fn mismatch_of_tls_is_named_and_leaves_no_doubt() {
    let (_turn, stage, certs, other) = (beside(), Stage::new(), Certs::new(), Certs::new());
    let flags = ["--tls", &certs.path("")];
    let cluster = Cluster::start_for(Some(&certs.anonymous()), binary(), 1, &flags, |_, _, _| {});
    let (secured, ca) = (cluster.servers[0].http, other.path("ca.crt"));
    let rows: Vec<_> = Row::all().into_iter().filter(Row::asks).collect();
    for (endpoint, why) in [
        (format!("https://{} --ca {ca}", stage.http), "does not speak TLS"),
        (format!("https://{secured} --ca {ca}"), "certificate"),
        (format!("http://{secured}"), "https"),
    ] {
        each(&rows, |row| {
            let said = run(&stage, &stage.words(row, &endpoint), &To::File, &To::File);
            assert_sane(row, &endpoint, &said);
            let is_named = matches!(errors(&said)[..], [error] if error.contains(why));
            let code = said.status.code().unwrap();
            assert!(is_named && [1, 69].contains(&code), "{}: {code} {}", row.name, said.err);
        });
    }
}
