//! The changes between two backups, and restores to the newest state and to a moment.

use super::bucket::Bucket;
use super::kit::output;
use super::site::{ADMIN, Site};
use crate::harness::{beside, turn, wait_for};
use serde_json::Value;
use std::fs;
use std::time::Duration;

pub fn new_token(site: &Site, name: &str) -> (u64, String) {
    let made = site.json(&format!("auth token create {name} --role admin"));
    (made["id"].as_u64().unwrap(), made["token"].as_str().unwrap().into())
}

#[test]
fn lost_site_returns_with_its_last_keys_tokens_and_quotas() {
    let (_turn, bucket, mut site) = (turn(), Bucket::start(), Site::new(3));
    if let Some(bucket) = &bucket {
        site.target = "s3://vault/site".into();
        site.variables.extend(bucket.variables().iter().map(|it| (it.0.into(), it.1.into())));
    }
    let mut site = site.started();
    let [(leaked, old), (rotated, first)] = ["leaked", "rotated"].map(|it| new_token(&site, it));
    site.must("put gone 1");
    site.must("put brief 1 --ttl 1h");
    site.save("large", &"x".repeat(5000), "");
    site.must(&format!("auth token revoke {leaked}"));
    let second = site.json(&format!("auth token rotate {rotated} --grace 0s"))["token"].take();
    for line in ["delete gone", "touch brief --ttl 2h", "quota set --prefix q/ --bytes 1MiB"] {
        site.must(line);
    }
    let piece = site.save("last", "1", "");
    let state = |site: &Site| {
        let meta = site.json("get brief");
        let meta = ["version", "ttl_ms", "changed_at_ms", "author"].map(|it| meta[it].clone());
        (site.must("export -"), site.must("quota list"), meta)
    };
    let (before, target) = (state(&site), site.target.clone());

    let said = site.restore(&target);
    assert_eq!(state(&site), before);
    assert_eq!(
        [&old, &first, second.as_str().unwrap()].map(|it| site.accepts(it)),
        [false, false, true]
    );
    assert!(said[0].contains(&format!("the state of {}", Site::time_of(&piece))), "{said:?}");
    assert!(said[0].contains(&format!("rotated ({rotated})")) && !said[0].contains("leaked"));
}

#[test]
fn retry_of_a_restored_write_does_not_apply_again() {
    let (_turn, mut site) = (beside(), Site::new(1).started());
    let send = |site: &Site, request, key| site.ask(request, &[("idempotency-key", key)]);
    let (add, lock) = ("POST /v1/kv/count?add=1", "PUT /v1/locks/job?ttl=1h");
    let keys = ["plain", "a;copycat-seq=1", "a;copycat-seq=2"];
    let [plain, _, numbered] = keys.map(|key| send(&site, add, key));
    assert_eq!(send(&site, lock, "lock").0, 200);
    site.save("last", "1", "");

    site.restore(&site.target.clone());
    let retries = keys.map(|key| send(&site, add, key));
    assert_eq!((&retries[0], retries[1].0, &retries[2]), (&plain, 409, &numbered));
    assert_eq!(site.must("get count").trim(), "3");
    assert_eq!(send(&site, lock, "lock").0, 409, "the lock has ended with its session");
}

#[test]
fn moment_has_its_own_keys_and_the_newest_tokens() {
    let (_turn, mut site) = (beside(), Site::new(1).started());
    let ((leaked, old), target) = (new_token(&site, "leaked"), site.target.clone());
    let at = Site::time_of(&site.save("app/a", "1", ""));
    site.must("delete --prefix app/");
    site.must(&format!("auth token revoke {leaked}"));
    let (_, new) = new_token(&site, "replacement");
    site.save("later", "1", "");

    let export = |at: &str| site.run(&format!("export --from-backup {target} {at}"));
    let has = |at: &str| ["app/a", "later"].map(|key| export(at).out.contains(key));
    assert_eq!([has(""), has(&format!("--at {at}"))], [[false, true], [true, false]]);
    assert!(export("--at 2025-01-01T00:00:00Z").err.contains("has no state that old"));
    site.restore(&format!("{target} --at {at}"));
    assert_eq!(site.must("list").trim(), "app/a");
    assert_eq!([&old, &new].map(|it| site.accepts(it)), [false, true]);
}

#[test]
fn missing_or_damaged_piece_is_named_and_nothing_is_restored() {
    let (_turn, mut site) = (beside(), Site::new(1).started());
    let [first, second, _] = ["1", "2", "3"].map(|value| site.save("k", value, ""));
    site.lose();
    let mut bytes = fs::read(&second).unwrap();
    let last = bytes.len() - 12;
    bytes[last] ^= 1;
    for (content, why) in
        [(Some(&bytes[..]), "damaged"), (Some(&bytes[..20]), "damaged"), (None, "missing")]
    {
        content.map_or_else(|| fs::remove_file(&second), |it| fs::write(&second, it)).unwrap();
        let (verify, export) = ("snapshot verify", "export --from-backup");
        let others = [verify, export].map(|it| site.run(&format!("{it} {}", site.target)));
        for said in others.into_iter().chain([site.restore_one(1, &site.target)]) {
            let is_named = [&second, why, &first].iter().all(|it| said.err.contains(it));
            assert!(!said.status.success() && said.out.is_empty() && is_named, "{}", said.err);
        }
        assert!(!site.files.join("data/1").exists());
    }
    site.restore(&first);
    assert_eq!(site.must("get k").trim(), "1");
}

#[test]
fn servers_restored_to_different_moments_form_no_cluster() {
    let (_turn, mut site) = (turn(), Site::new(2).started());
    let pieces = ["1", "2"].map(|value| site.save("k", value, ""));
    site.lose();
    for (id, piece) in (1..).zip(&pieces) {
        output(site.restore_one(id, piece));
    }
    site.spawn();
    site.servers[0].wait_for_output("is not restored from the");
    assert!(!site.run("get k --timeout 3s").status.success());
}

#[test]
fn idle_cluster_writes_nothing_and_a_lost_target_fails_no_write() {
    let (_turn, site) = (beside(), Site::new(1).started());
    site.save("k", "1", "");
    let files = site.listing();
    for _ in 0..5 {
        site.must("get k");
        std::thread::sleep(Duration::from_secs(1));
    }
    assert_eq!((site.listing(), site.backups()["unsaved_ms"].as_u64()), (files, Some(0)));

    fs::rename(&site.target, site.path("away")).unwrap();
    fs::write(&site.target, "").unwrap();
    site.must("put k 2");
    wait_for("a report of the unsaved change", || {
        let status = site.backups();
        let is_told = status["shipping_failures"][0]["server"] == 1;
        (is_told && status["unsaved_ms"].as_u64() > Some(5000)).then_some(())
    });
    assert!(site.run("status").out.contains("would lose the last"), "{}", site.run("status").out);
    assert!(site.run("doctor").out.contains("would lose the last"), "{}", site.run("doctor").out);

    fs::remove_file(&site.target).unwrap();
    fs::rename(site.path("away"), &site.target).unwrap();
    wait_for("the change", || (site.backups()["unsaved_ms"] == 0).then_some(()));
    assert!(site.must(&format!("export --from-backup {}", site.target)).contains(r#""2""#));
}

#[test]
fn pieces_stay_for_as_long_as_their_backups() {
    let (_turn, mut site) = (beside(), Site::new(1));
    site.flags.extend(["--backup-every=6s", "--backup-keep=2"].map(String::from));
    let site = site.started();
    let (backup, piece) = (site.backups()["last"]["location"].take(), site.save("k", "1", ""));
    let exists = |file: &str| fs::exists(file).unwrap();
    wait_for("the end of the first piece", || {
        site.must("add n 1");
        (!exists(&piece)).then_some(())
    });
    assert!(piece.ends_with(".piece") && !exists(backup.as_str().unwrap()));
}

#[test]
fn copy_with_new_tokens_accepts_only_those() {
    let _turn = turn();
    for count in [1, 3] {
        let mut site = Site::new(count).started();
        site.must("auth issuer put ci --url https://127.0.0.1:1 --audience copycat");
        site.must("auth token create job --role admin --issuer ci --claim sub=job");
        site.save("k", "1", "");
        for said in site.restore(&format!("{} --new-tokens --output=json", site.target)) {
            let token = serde_json::from_str::<Value>(&said).unwrap()["token"].take();
            let run = |line| site.run_as(token.as_str().unwrap(), line);
            wait_for("the new token", || (run("get k").out.trim() == "1").then_some(()));
            assert!(!run("auth issuer list").out.contains("127.0.0.1"));
            assert!(!run("auth token list").out.contains("job"));
        }
        assert!(!site.accepts(ADMIN));
    }
}

#[test]
fn fencing_tokens_of_a_rebuilt_cluster_exceed_the_old_ones() {
    let (_turn, mut site) = (beside(), Site::new(1).started());
    let token = |site: &Site| -> u64 {
        site.must("lock job -- printenv COPYCAT_LOCK_TOKEN").trim().parse().unwrap()
    };
    let old = [(); 3].map(|()| token(&site));
    site.lose();
    site.target += "+";
    let site = site.started();
    assert!(token(&site) > old[2]);
    assert!(site.json("put k 1")["version"].as_u64() < Some(100));
}
