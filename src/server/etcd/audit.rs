//! The audit records of etcd calls. Their operations have the names of the gRPC methods.

use super::EtcdBackend;
use copycat_etcd::listener::Server;
use copycat_protocol::audit::{Record, Subjects};
use copycat_protocol::store::etcd;
use copycat_protocol::{Refusal, Reply};

/// A record that is written when it is dropped, so a client does not escape the log by hanging up.
pub(super) struct Pending<'a> {
    backend: &'a EtcdBackend,
    record: Record,
    is_recorded: bool,
}

impl EtcdBackend {
    /// Begins a record, if there is an audit log. Unless the call `mutates`, only a denial of
    /// access is written.
    pub(super) fn audit(
        &self,
        mutates: bool,
        describe: impl FnOnce(&mut Subjects) -> &'static str,
    ) -> Option<Pending<'_>> {
        self.port.audit.as_ref()?;
        let (token, address) = (self.token.clone(), self.address.to_string());
        let mut record = Record { token, address, outcome: "unknown", ..Record::default() };
        record.operation = format!("etcd {}", describe(&mut record.subjects));
        Some(Pending { backend: self, record, is_recorded: mutates })
    }
}

impl Pending<'_> {
    /// Ends the record with the index of a reply, or a refusal.
    pub(super) fn end(mut self, result: Result<u64, &Refusal>) {
        self.record.outcome = result.map_or_else(|it| it.outcome().name(), |_| "applied");
        (self.record.index, self.record.code) =
            (result.ok(), result.err().map(copycat_protocol::Refusal::code));
        self.is_recorded |= matches!(result, Err(Refusal::Access(_)));
    }

    /// Ends the record of a command.
    pub(super) fn end_command(mut self, result: &Result<Reply<etcd::Reply>, Refusal>) {
        match result.as_ref().map(|reply| (reply.index, &reply.output.result)) {
            Err(refusal) => self.end(Err(refusal)),
            Ok((_, Err(error))) => {
                self.record.outcome = "not_applied";
                self.record.subjects.add("error", format!("{error:?}").as_bytes());
            }
            Ok((index, Ok(response))) => {
                // The store may have chosen the id.
                if let etcd::Response::Lease { id, ttl } = *response {
                    etcd::Command::Grant { id, ttl }.add_subjects(&mut self.record.subjects);
                }
                self.end(Ok(index));
            }
        }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self.is_recorded {
            self.backend.server.audit(std::mem::take(&mut self.record));
        }
    }
}
