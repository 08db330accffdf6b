//! The token that may only take backups. matrix.txt covers its HTTP routes.

use super::{closed, native};
use crate::harness::{Directory, beside, copycat, free_ports, json, local, wait_for};
use copycat::access::AccessError;
use serde_json::{Value, json};

/// The methods of the etcd port that need a token.
const ETCD: &str = "kv/range kv/put kv/deleterange kv/txn kv/compaction watch lease/grant \
    lease/revoke lease/keepalive lease/timetolive lease/leases lock/lock lock/unlock \
    election/campaign election/proclaim election/leader election/observe election/resign \
    cluster/member/list maintenance/status maintenance/alarm maintenance/transfer-leadership \
    maintenance/defragment";

#[test]
fn backup_token_saves_a_snapshot_and_is_refused_on_the_other_ports() {
    let (_turn, directory, etcd) = (beside(), Directory::new(), local(free_ports(1)));
    let (mut cluster, admin) = closed(1, &["--etcd", &etcd.to_string()]);
    let nightly = admin.grant("nightly", &json!({ "cluster": "backup" }));
    admin.done("PUT /v1/kv/k v");
    let (at, file) = (admin.at.to_string(), directory.join("backup").display().to_string());
    let save = ["snapshot", "save", &file, "--endpoint", &at, "--token", &nightly.secret];
    let saved = wait_for("a backup", || Some(copycat(&save)).filter(|it| it.status.success()));
    assert!(saved.out.contains("1 key,"), "{}", saved.out);

    let refused = native::connect(&cluster, &nightly).err();
    assert_eq!(refused, Some(copycat::Error::Access(AccessError::Sessions)));
    let status = |method: &str| nightly.at(etcd).send(&format!("POST /v3/{method} {{}}")).status;
    ETCD.split(' ').for_each(|method| assert_eq!(status(method), 403, "{method}"));

    cluster.servers[0].kill();
    cluster.servers[0].start();
    cluster.wait_until_ready();
    let own = nightly.done("GET /v1/auth/self");
    let role = json!({ "name": "nightly", "rules": [], "sessions": false, "cluster": "backup" });
    let found = json!([own["backup"], own["cluster"], own["rights"]]);
    assert_eq!(found, json!([true, "none", [role]]));

    // The right takes none of a role's 64 rules, and ends when the role is replaced.
    let rules: Value =
        (0..64).map(|n| json!({ "prefix": n.to_string(), "keys": "read" })).collect();
    for (right, expected) in [("backup", 200), ("read", 403)] {
        let role = json!({ "rules": rules, "cluster": right });
        assert_eq!(admin.done(&format!("PUT /v1/auth/roles/nightly {role}"))["rules"], rules);
        assert_eq!(nightly.send("GET /v1/snapshots/latest").status, expected);
        assert_eq!(status("maintenance/status"), 200);
    }
}

#[test]
fn no_rule_gives_the_backup_right() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let code = |role| json(&admin.send(&format!("PUT /v1/auth/roles/b {role}")))["code"].take();
    assert_eq!(code(r#"{"rules":[{"prefix":"cluster:backup"}]}"#), "bad_request");
    let alike = json!({ "rules": [{ "prefix": "cluster:backup", "keys": "none" }] });
    assert_eq!(admin.grant("backup", &alike).send("POST /v1/snapshots").status, 403);
}
