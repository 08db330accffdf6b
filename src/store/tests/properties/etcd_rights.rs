//! Each etcd call is allowed to exactly the roles that have its rights.

use super::entries::user_token;
use super::rights::{USER, etcd_command, is_denied, outcome};
use super::*;
use copycat_protocol::access::{ClusterRight, Right, Role, Rule};
use copycat_protocol::store::etcd::{
    Alarm, AlarmKind, Command, Compare, Keys, Operation, Put, Query, Range, Relation, Target,
};

/// `read` and `write` have that right to the prefixes `a` and `c`, and `all` may write every key.
const ROLES: [&str; 7] = ["none", "read", "write", "all", "sessions", "monitor", "admin"];
/// A lease with the keys `a` and `c`, one with `a` and `b`, one whose key is gone, and none.
const LEASES: [i64; 4] = [1, 2, 3, 4];

fn role(name: &str) -> Role {
    let rule = |prefix: &str, right| Rule { prefix: prefix.into(), keys: Some(right), locks: None };
    let mut role = Role { sessions: name == "sessions", ..Role::default() };
    match name {
        "read" => role.rules = vec![rule("a", Right::Read), rule("c", Right::Read)],
        "write" => role.rules = vec![rule("a", Right::Write), rule("c", Right::Write)],
        "all" => role.rules = vec![rule("", Right::Write)],
        "monitor" => role.cluster = ClusterRight::Read,
        "admin" => role.cluster = ClusterRight::Admin,
        _ => {}
    }
    role
}

fn put(key: &str, lease: i64, prev_kv: bool) -> Operation {
    Operation::Put(Put { key: key.into(), lease, prev_kv, ..Put::default() })
}

fn keys(key: &str, end: &str) -> Keys {
    Keys { key: key.into(), range_end: end.into() }
}

/// Returns the roles to which a call is allowed.
fn allowed(call: impl Fn(&mut World) -> Outcome) -> String {
    let is_allowed = |name: &&str| {
        let mut world = World::new(LEVEL);
        let role = AccessChange::PutRole("user".into(), role(name));
        for change in [AccessChange::Enable([1; 32]), role, user_token(2, 0)] {
            world.apply(&Entry::access(&change));
        }
        let grants = [1, 2, 3].map(|id| Command::Grant { id, ttl: 5 });
        let puts = [("a1", 3), ("a1", 1), ("c", 1), ("a2", 2), ("b", 2)];
        let puts = puts.map(|(key, lease)| Command::Kv(put(key, lease, false)));
        for command in grants.into_iter().chain(puts) {
            world.apply(&Entry::command(0, etcd_command(command)));
        }
        !is_denied(&call(&mut world))
    };
    Vec::from_iter(ROLES.into_iter().filter(is_allowed)).join(" ")
}

fn may_run(command: Command) -> String {
    let entry = Entry { sequence: USER, ..Entry::command(0, etcd_command(command)) };
    allowed(|world| outcome(world, &entry))
}

fn may_ask(query: Query) -> String {
    let ask = Ask::Machine(encode_operation(&crate::Query::Etcd(query)));
    allowed(|world| world.executor.ask(&ask.clone().by(USER)).unwrap())
}

#[test]
fn range_needs_the_right_to_all_of_its_keys() {
    for (end, is_covered) in [("", true), ("a5", true), ("b", true), ("b\0", false), ("\0", false)]
    {
        let [readers, writers] =
            if is_covered { ["read write all", "write all"] } else { ["all"; 2] };
        let keys = || keys("a", end);
        let range = || Operation::Range(Range { keys: keys(), ..Range::default() });
        let delete = || Operation::Delete { keys: keys(), prev_kv: false };
        let compare = Compare { keys: keys(), result: Relation::Equal, target: Target::Version(0) };
        let txn = |compare, failure| Operation::Txn { compare, success: Vec::new(), failure };
        for read in [range(), txn(vec![compare], vec![]), txn(vec![], vec![range()])] {
            assert_eq!(may_ask(Query::Kv(read.clone())), readers, "{read:?}");
            assert_eq!(may_run(Command::Kv(read)), readers, "{end}");
        }
        let events = Query::Events { keys: keys(), start: 1, prev_kv: false, bytes: 99 };
        assert_eq!(may_ask(events), readers, "{end}");
        for write in [delete(), txn(vec![], vec![txn(vec![], vec![delete()]), range()])] {
            assert_eq!(may_run(Command::Kv(write)), writers, "{end}");
        }
    }
}

#[test]
fn lease_belongs_to_whoever_may_write_its_keys() {
    let owners = ["write all", "all", "sessions", "sessions"];
    for call in [Command::Revoke, Command::KeepAlive, |id| Command::KeepAlives(vec![id])] {
        assert_eq!(LEASES.map(call).map(may_run), owners);
    }
    assert_eq!(may_run(Command::KeepAlives(vec![1, 2, 1])), "all");
    for prev_kv in [false, true] {
        let attach = |id| may_run(Command::Kv(put("a", id, prev_kv)));
        assert_eq!(LEASES.map(attach), ["write all", "all", "write all", "write all"]);
    }
    let anybody = "read write all sessions monitor admin";
    let ask = |keys| LEASES.map(|id| may_ask(Query::TimeToLive { id, keys }));
    assert_eq!(ask(false), [anybody; 4]);
    assert_eq!(ask(true), ["read write all", "all", anybody, anybody]);
}

#[test]
fn calls_without_keys_need_their_own_rights() {
    let alarm = Alarm { kind: AlarmKind::NoSpace, member: 1 };
    assert_eq!(may_run(Command::Alarm { alarm, is_raised: true }), "admin");
    assert_eq!(may_run(Command::Compact(1)), "all admin");
    assert_eq!(may_run(Command::Grant { id: 9, ttl: 5 }), "sessions");
    assert_eq!(may_ask(Query::Leases), "sessions monitor admin");
    assert_eq!(may_ask(Query::Status), ROLES.join(" "));
}
