//! The audit records of etcd calls. Their operations have the names of the gRPC methods.

use super::Caller;
use copycat_protocol::audit::{Record, Subjects};
use copycat_protocol::store::etcd;
use copycat_protocol::{CommandOutcome, Refusal, Reply};
use copycat_server::audit::PendingRecord;

impl Caller {
    /// Begins a record, if there is an audit log. Unless the call `mutates`, only a denial of
    /// access is written.
    pub(super) fn audit(
        &self,
        mutates: bool,
        describe: impl FnOnce(&mut Subjects) -> &'static str,
    ) -> Option<PendingRecord<'_>> {
        self.all.audit(mutates, || {
            let token = self.token.clone();
            let address = self.address.to_string();
            let mut record = Record { token, address, ..Record::default() };
            record.operation = format!("etcd {}", describe(&mut record.subjects));
            record
        })
    }
}

/// Ends the record of a command.
pub(super) fn end_command(
    mut pending: PendingRecord<'_>,
    result: &Result<Reply<etcd::Reply>, Refusal>,
) {
    let subjects = &mut pending.record.subjects;
    match result.as_ref().map(|reply| (reply.index, &reply.output.result)) {
        Err(refusal) => pending.end(Err(refusal)),
        Ok((_, Err(error))) => {
            subjects.add("error", format!("{error:?}").as_bytes());
            pending.record.outcome = CommandOutcome::NotApplied.name();
        }
        Ok((index, Ok(response))) => {
            // The store may have chosen the id.
            if let etcd::Response::Lease { id, ttl } = *response {
                etcd::Command::Grant { id, ttl }.add_subjects(subjects);
            }
            pending.end(Ok(index));
        }
    }
}
