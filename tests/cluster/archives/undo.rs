//! `copycat undo --from-backup`

use super::site::Site;
use crate::harness::{Process, beside, wait_for};
use serde_json::json;
use std::fs;

#[test]
fn prefix_goes_back_in_one_write_and_spares_what_is_not_permanent() {
    let (_turn, site) = (beside(), Site::new(1).started());
    let session = site.must("session create --timeout 1h");
    let many: String = (0..300).map(|n| format!("{n}: 1\n")).collect();
    fs::write(site.path("many.yaml"), many).unwrap();
    site.must(&format!("import {} --prefix app/many", site.path("many.yaml")));
    for key in ["apple", "app/same", "app/own/k", "app/gets-ttl", "app/brief --ttl 1h", "other"] {
        site.must(&format!("put {key} old"));
    }
    let at = Site::time_of(&site.save("app/changed", "old", ""));
    let ephemeral = format!("app/member --ephemeral --session {session}");
    for key in ["apple", "app/changed", "app/new", "app/own/k", "other", "app/brief", &ephemeral] {
        site.must(&format!("put {key} new"));
    }
    for line in
        ["touch app/gets-ttl --ttl 1h", "put app/beat 1 --ttl 1h", "delete --prefix app/many/"]
    {
        site.must(line);
    }
    let undo =
        format!("undo --prefix app --exclude app/own/ --to {at} --from-backup {}", site.target);
    let (before, dry) = (site.must("export -"), site.json(&format!("{undo} --dry-run")));
    assert_eq!(
        dry["left_alone"],
        json!({ "excluded": 1, "lost": 0, "ephemeral": 1, "with_ttl": 2 })
    );
    assert_eq!((&dry["time"], site.must("export -")), (&json!(at), before.clone()));

    let reviewed = format!("{undo} --unchanged-since {}", dry["index"]);
    let deleted = site.json("delete app/same")["index"].take();
    assert_eq!(site.run(&reviewed).status.code(), Some(4));
    site.must(&format!("undo {deleted}"));
    site.must("put app/beat 1 --ttl 1h");
    let done = site.json(&reviewed);
    assert_eq!(json!([done["restored"], done["deleted"]]), json!([303, 1]));
    let value = |key| site.must(&format!("get {key}")).trim().to_owned();
    assert_eq!(["apple", "app/changed", "app/gets-ttl"].map(value), ["old"; 3]);
    assert_eq!(["app/own/k", "other", "app/brief", "app/member"].map(value), ["new"; 4]);
    assert!(site.json("get app/gets-ttl")["ttl_ms"].is_null());
    assert_eq!(site.json(&undo)["indexes"], json!([]));
    site.must(&format!("undo {}", done["index"]));
    assert_eq!(site.must("export -"), before);

    for wrong in ["--exclude own/", "--exclude=", "--exclude app"] {
        assert_eq!(site.run(&format!("{undo} {wrong}")).status.code(), Some(2), "{wrong}");
    }
}

#[test]
fn target_must_be_of_the_line_and_large_changes_need_steps() {
    let (_turn, mut site) = (beside(), Site::new(1).started());
    fs::create_dir(site.path("files")).unwrap();
    (0..6).for_each(|n| fs::write(site.path(&format!("files/{n}")), vec![b'x'; 900_000]).unwrap());
    site.must(&format!("import {} --prefix app/ --in-steps", site.path("files")));
    let at = Site::time_of(&site.save("k", "1", ""));
    let undo = format!("undo --prefix app/ --to {at} --from-backup {}", site.target);

    site.restore(&site.target.clone());
    site.must("delete --prefix app/");
    wait_for("a backup", || site.backups()["last"].as_object().map(drop));
    assert!(site.run(&undo).err.contains("--in-steps") && site.must("list app/").is_empty());
    assert_eq!(site.json(&format!("{undo} --in-steps"))["restored"], 6);

    site.servers.drain(..).for_each(Process::kill);
    let other = Site::new(1).started();
    assert!(other.run(&undo).err.contains("another line"), "{}", other.run(&undo).err);
}
