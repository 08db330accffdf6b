//! The gRPC methods and the subjects of etcd operations, for the audit log.

use copycat_protocol::audit::Subjects;
use copycat_protocol::store::etcd::{Command, Operation, Query};

fn method(operation: &Operation) -> &'static str {
    match operation {
        Operation::Range(_) => "Range",
        Operation::Put(_) => "Put",
        Operation::Delete { .. } => "DeleteRange",
        Operation::Txn { .. } => "Txn",
    }
}

/// Adds the subjects of a command, and returns its method.
pub(super) fn describe_command(command: &Command, subjects: &mut Subjects) -> &'static str {
    command.add_subjects(subjects);
    match command {
        Command::Kv(operation) => method(operation),
        Command::Compact(_) => "Compact",
        Command::Grant { .. } => "LeaseGrant",
        Command::Revoke(_) => "LeaseRevoke",
        Command::KeepAlive(_) | Command::KeepAlives(_) => "LeaseKeepAlive",
        Command::Alarm { .. } => "Alarm",
    }
}

/// Adds the subjects of a query, and returns its method.
pub(super) fn describe_query(query: &Query, subjects: &mut Subjects) -> &'static str {
    query.add_subjects(subjects);
    match query {
        Query::Kv(operation) => method(operation),
        Query::Events { .. } => "Watch",
        Query::TimeToLive { .. } => "LeaseTimeToLive",
        Query::Leases => "LeaseLeases",
        Query::Status => "Status",
    }
}
