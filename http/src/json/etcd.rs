//! The writes of the etcd API as the log shows them. Lease ids are hexadecimal, as in etcdctl.

use copycat_api::text;
use copycat_protocol::store::etcd::{Command, Compare, Keys, Operation, Relation, Target};
use serde_json::{Value, json};

fn with_bytes(mut fields: Value, name: &str, bytes: &[u8]) -> Value {
    let (text, encoding) = text::owned(bytes);
    fields[name] = text.into();
    if let Some(encoding) = encoding {
        fields[format!("{name}_encoding")] = json!(encoding);
    }
    fields
}

fn lease(id: i64) -> Value {
    json!((id != 0).then(|| format!("{id:016x}")))
}

fn keys(Keys { key, range_end }: &Keys) -> Value {
    let fields = with_bytes(json!({}), "key", key);
    if range_end.is_empty() { fields } else { with_bytes(fields, "range_end", range_end) }
}

fn comparison(compare: &Compare) -> Value {
    let mut fields = keys(&compare.keys);
    fields["result"] = json!(match compare.result {
        Relation::Equal => "=",
        Relation::Greater => ">",
        Relation::Less => "<",
        Relation::NotEqual => "!=",
    });
    match &compare.target {
        Target::Version(version) => fields["version"] = json!(version),
        Target::Create(revision) => fields["create_revision"] = json!(revision),
        Target::Mod(revision) => fields["mod_revision"] = json!(revision),
        Target::Lease(id) => fields["lease"] = lease(*id),
        Target::Value(value) => return with_bytes(fields, "value", value),
    }
    fields
}

fn branch(operations: &[Operation]) -> Value {
    let named = operations.iter().map(operation);
    named.map(|(name, all)| Value::from_iter([("name", name.into()), ("arguments", all)])).collect()
}

/// Returns the name and the arguments of an operation.
fn operation(operation: &Operation) -> (&'static str, Value) {
    match operation {
        Operation::Range(range) => ("etcd_range", keys(&range.keys)),
        Operation::Delete { keys: deleted, .. } => ("etcd_delete", keys(deleted)),
        Operation::Put(put) => {
            let mut fields = with_bytes(json!({}), "key", &put.key);
            if put.ignore_value {
                fields["ignore_value"] = true.into();
            } else {
                fields = with_bytes(fields, "value", &put.value);
            }
            if put.ignore_lease {
                fields["ignore_lease"] = true.into();
            } else if put.lease != 0 {
                fields["lease"] = lease(put.lease);
            }
            ("etcd_put", fields)
        }
        Operation::Txn { compare, success, failure } => {
            let parts =
                [compare.iter().map(comparison).collect(), branch(success), branch(failure)];
            ("etcd_txn", ["compare", "success", "failure"].into_iter().zip(parts).collect())
        }
    }
}

/// Returns an object with one field: the command's name, and its arguments.
pub(super) fn command(command: &Command) -> Value {
    Value::from_iter([match *command {
        Command::Kv(ref kv) => operation(kv),
        Command::Compact(revision) => ("etcd_compact", json!({ "revision": revision })),
        Command::Grant { id: 0, ttl } => ("etcd_lease_grant", json!({ "ttl": ttl })),
        Command::Grant { id, ttl } => ("etcd_lease_grant", json!({"lease": lease(id), "ttl": ttl})),
        Command::Revoke(id) => ("etcd_lease_revoke", json!({ "lease": lease(id) })),
        Command::KeepAlive(id) => ("etcd_lease_keep_alive", json!({ "lease": lease(id) })),
        Command::KeepAlives(ref ids) => {
            let leases: Vec<_> = ids.iter().copied().map(lease).collect();
            ("etcd_lease_keep_alives", json!({ "leases": leases }))
        }
        Command::Alarm { alarm, is_raised } => {
            let name = if is_raised { "etcd_alarm_raise" } else { "etcd_alarm_disarm" };
            (name, json!({"alarm": alarm.kind.name(), "member": format!("{:x}", alarm.member)}))
        }
    }])
}
