//! A target through clean stops, damage and several restores.

use super::continuous::new_token;
use super::site::Site;
use crate::harness::{Process, beside, wait_for};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;

fn kinds(listed: &Value, cluster: usize) -> Vec<&str> {
    let spans = listed["clusters"][cluster]["spans"].as_array().unwrap();
    spans.iter().map(|span| span["kind"].as_str().unwrap()).collect()
}

#[test]
fn second_restore_continues_the_first_and_revives_no_token() {
    let (_turn, mut site) = (beside(), Site::new(1).started());
    let ((leaked, secret), target) = (new_token(&site, "leaked"), site.target.clone());
    let [good, doubtful] = ["good", "doubtful"].map(|it| Site::time_of(&site.save("k", it, "")));
    site.restore_in_place(&target);
    let past = site.run(&format!("undo --prefix k --to {doubtful}"));
    assert!(
        past.err.contains("--from-backup"),
        "the history begins with the restore: {}",
        past.err
    );
    site.must(&format!("auth token revoke {leaked}"));
    site.save("k", "later", "");
    site.restore_in_place(&format!("{target} --at {good}"));
    assert!(site.must("get k").trim() == "good" && !site.accepts(&secret));

    site.save("other", "1", "");
    let listed = site.json(&format!("snapshot list {target}"));
    let [first, second, third] = &listed["clusters"].as_array().unwrap()[..] else {
        panic!("{listed}")
    };
    assert_eq!(
        [&second["continues"], &third["continues"]],
        [&first["cluster"], &second["cluster"]]
    );
    assert_eq!((&third["restored"]["cluster"], &listed["lines"]), (&first["cluster"], &1.into()));
    site.restore_in_place(&format!("{target} --new-tokens"));
    wait_for("the copy's own line", || {
        site.run(&format!("snapshot verify {target}")).err.contains("of 2 clusters").then_some(())
    });
}

#[test]
fn clean_stop_saves_the_last_writes_and_lock_delays() {
    let (_turn, mut site) = (beside(), Site::new(1).started());
    site.save("k", "1", "");
    let lock = |name| format!("PUT /v1/locks/{name}?ttl=1h&lock_delay=1m");
    let [(status, _), (_, released)] = ["held", "released"].map(|it| site.ask(&lock(it), &[]));
    assert_eq!(status, 200);
    site.save("k", "2", "");
    site.ask(&format!("DELETE /v1/locks/released?session={}", released["session"]), &[]);
    site.must("put k 3");
    assert!(site.servers.remove(0).stop(Signal::TERM).success());
    site.restore(&site.target.clone());
    assert_eq!(site.must("get k").trim(), "3");
    assert_eq!(["held", "released"].map(|it| site.ask(&lock(it), &[]).0), [409, 200]);
}

#[test]
fn damaged_piece_is_listed_and_bridged() {
    let (_turn, mut site) = (beside(), Site::new(1).started());
    let [damaged, _] = ["1", "2"].map(|value| site.save("k", value, ""));
    site.servers.drain(..).for_each(Process::kill);
    fs::write(&damaged, "").unwrap();
    let list = |site: &Site| {
        let said = site.run(&format!("snapshot list {} --output json", site.target));
        assert_eq!(said.status.code(), Some(1));
        serde_json::from_str::<Value>(&said.out).unwrap()
    };
    assert_eq!(kinds(&list(&site), 0), ["states", "damage", "gap"]);
    site.start();
    wait_for("a claim", || (site.backups()["unsaved_ms"] == 0).then_some(()));
    assert!(site.must(&format!("export --from-backup {}", site.target)).contains(r#""2""#));
    assert_eq!(kinds(&list(&site), 0).last(), Some(&"states"));
}
