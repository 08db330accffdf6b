//! The handling of each event of the driver's inbox.

use super::{Driver, Stopped, reports};
use crate::clock;
use crate::engine::Input;
use crate::engine::requests::Origin;
use crate::inbox::Event;
use crate::monitor::votes::Ballot;
use crate::requests::Reply;
use std::panic::resume_unwind;
use std::time::Duration;
use tracing::info;

/// The maximum number of reads that wait for a lent state. Further ones do without it.
const INSPECTORS: usize = 1024;

impl Driver {
    pub(super) fn handle(&mut self, event: Event) -> Result<(), Stopped> {
        // Not the time of the batch, which may take long. A leader's lease counts from the time at
        // which it sent a message, and this server's promise to that leader from the time at which
        // it handles the message.
        let now = clock::now();
        let input = match event {
            Event::Message { from, identity, cluster, message, share } => {
                drop(share);
                if let Some(ballot) = Ballot::of(&message, from, self.id) {
                    self.feeds.ballot(ballot);
                }
                self.record_reply(now.monotonic, from, &message);
                Input::Message { from, identity, cluster, message }
            }
            Event::Persisted(result) => Input::Persisted(result.map_err(Stopped::Disk)?),
            Event::Worked(Ok(worked)) => {
                self.record_worked(now.monotonic, &worked);
                Input::Worked(worked)
            }
            Event::Worked(Err(panic)) | Event::Read(Err(panic)) => resume_unwind(panic),
            Event::Read(Ok(done)) => {
                self.engine.has_read(now, done);
                return Ok(());
            }
            Event::Applied => {
                if let Some(job) = self.machine.done() {
                    self.engine.take_back(job)?;
                    self.inspectors.drain(..).for_each(|inspector| (inspector.0)(&self.engine));
                }
                return Ok(());
            }
            Event::Prepared(result) => {
                self.engine.storage_mut().prepared(result);
                return Ok(());
            }
            Event::Met { id, identity, cluster, http, level } => {
                self.state.refused.remove(&id);
                if !self.engine.configuration().admits(id, identity) {
                    return Ok(());
                }
                self.state.memory_at = Duration::ZERO;
                self.state.reported = reports::Reported::default();
                Input::Peer { id, identity, cluster, http, level }
            }
            Event::Memory { from, bytes } => {
                self.engine.set_memory(from, bytes);
                return Ok(());
            }
            Event::Report { from, report } => {
                self.context.monitor.reports().insert(from, report.clone());
                self.engine.set_report(from, report);
                return Ok(());
            }
            Event::Stranger { id, peer } => {
                self.links.find(now.monotonic, id, peer, self.engine.configuration());
                return Ok(());
            }
            Event::Found { id, peer } => {
                self.links.add_address(id, peer);
                self.links.follow(
                    now.monotonic,
                    self.engine.configuration(),
                    self.engine.committed_configuration(),
                );
                return Ok(());
            }
            Event::Request { request, timeout, reply } => {
                return Ok(self.request_table.admit(
                    &mut self.engine,
                    now,
                    Origin::Local(reply),
                    request,
                    timeout,
                )?);
            }
            Event::Forwarded { from, id, request, timeout, share } => {
                drop(share);
                let origin = Origin::Remote { server: from, id };
                return Ok(self.request_table.admit(
                    &mut self.engine,
                    now,
                    origin,
                    request,
                    timeout,
                )?);
            }
            Event::ForwardReply { from, id, result } => {
                let result = result.map(|reply| Reply { served_by: from, ..reply });
                self.request_table.returned(&self.engine, now, from, id, result);
                return Ok(());
            }
            Event::Question { from, id, question } => {
                self.answer(from, id, question);
                return Ok(());
            }
            Event::BackupNote(note) => {
                self.send_backup_note(&note);
                return Ok(());
            }
            Event::Ask { member, question, reply } => {
                self.ask(member, question, reply);
                return Ok(());
            }
            Event::Answered { from, id, answer } => {
                self.on_answer(from, id, answer);
                return Ok(());
            }
            Event::Disconnected { id } => {
                self.forget_questions(id);
                self.request_table.disconnected(&self.engine, now, id);
                Input::Disconnected(id)
            }
            Event::ConnectionRefused(id) => {
                self.request_table.connection_refused(&mut self.engine, now, id);
                return Ok(());
            }
            Event::Traffic(peer, traffic) => Input::Traffic(peer, traffic),
            Event::Preloaded { to, id, is_ready } => {
                self.request_table.preloaded(now, to, id, is_ready);
                return Ok(());
            }
            Event::RepliesLost { id } => {
                self.request_table.disconnected(&self.engine, now, id);
                return Ok(());
            }
            Event::Entries { from, limit, bytes, reply } => {
                self.send_entries(from, limit, bytes, reply);
                return Ok(());
            }
            Event::InspectState(inspector)
                if self.engine.sessions().is_none() && self.inspectors.len() < INSPECTORS =>
            {
                self.inspectors.push(inspector);
                return Ok(());
            }
            Event::Inspect(inspector) | Event::InspectState(inspector) => {
                (inspector.0)(&self.engine);
                return Ok(());
            }
            Event::RecallCommit => {
                self.engine.recall_commit();
                return Ok(());
            }
            Event::Segments { reply } => {
                let _ = reply.try_send(self.segments());
                return Ok(());
            }
            Event::Compact { major, reply } => {
                self.maintenance.compact(&mut self.engine, major, reply);
                return Ok(());
            }
            Event::TakeSnapshot { reply } => {
                self.maintenance.take_snapshot(&mut self.engine, reply);
                return Ok(());
            }
            Event::Backup { reply } => {
                let log = self.engine.committed_entries();
                let _ = reply.try_send(self.engine.storage_mut().stream().zip(log));
                return Ok(());
            }
            Event::Refused { peer, refused } => return self.refused(now, peer, refused),
            Event::Claimed { peer, cluster } => return self.claimed(peer, cluster),
            Event::HandOver => {
                info!("server {}: shutting down", self.id);
                self.request_table.hurry();
                Input::Transfer { target: None, reply: None }
            }
            Event::Shutdown => {
                self.request_table.close();
                let deadline = now.monotonic + self.engine.election_timeout();
                self.state.shutting_down.get_or_insert(deadline);
                self.state.owes_handover = true;
                return Ok(());
            }
        };
        Ok(self.engine.step(now, input)?)
    }
}
