//! The way of a peer's message: it is checked, and then goes to the part that it is for.

use super::Engine;
use crate::fatal::Fatal;
use crate::message::Message;
use crate::output::Output;
use crate::raft::{CONTRADICTS, Sender};
use copycat_protocol::{Now, ServerId};

impl Engine {
    /// Handles a message from a server that named this `cluster` in its handshake.
    pub(super) fn on_message(
        &mut self,
        now: Now,
        sender: Sender,
        cluster: u128,
        message: Message,
    ) -> Result<(), Fatal> {
        let Sender { id: peer, identity } = sender;
        let removed = self.raft.committed_configuration().has_removed(identity);
        // The id in its log may have been committed while this server was away.
        let own_cluster = match self.raft.cluster() {
            0 => self.raft.configuration().cluster,
            known => known,
        };
        let may_be_unknown = cluster != 0 && cluster == own_cluster && message.is_for_followers();
        if removed || !(may_be_unknown || self.raft.configuration().admits(peer, identity)) {
            self.raft.outbox.push(Output::Refused { peer, identity, removed });
            return Ok(());
        }
        let verdict = self.validator.validate(&self.raft, now, sender, &message);
        if (may_be_unknown || sender.is_voter(&self.raft))
            && self.yield_to_earlier_restore(now, cluster, verdict == Err(CONTRADICTS))?
        {
            return Ok(());
        }
        if let Err(why) = verdict {
            self.validator.reject(&mut self.raft, sender, why);
            return Ok(());
        }
        self.validator.accept(&self.raft, now, sender, &message);
        self.route(now, sender, message)
    }

    fn route(&mut self, now: Now, sender: Sender, message: Message) -> Result<(), Fatal> {
        let from = sender.id;
        let Self { raft, snapshots, receiver, damage, .. } = self;
        match message {
            Message::Offer { snapshot } => receiver.on_offer(raft, now, from, snapshot),
            Message::Fetch { snapshot, want } => {
                snapshots.on_fetch(raft, damage, now, from, snapshot, want);
            }
            Message::Chunk { snapshot, offset, bytes } => {
                receiver.on_bytes(raft, now, from, snapshot, offset, &bytes);
            }
            Message::ChunkEntries { snapshot, entries } => {
                receiver.on_entries(raft, now, from, snapshot, &entries);
            }
            Message::Seek { incarnation, wanted } => {
                self.repairer(now).on_seek(from, incarnation, &wanted);
            }
            Message::Found { incarnation, entries, lacking, holdings } => {
                if incarnation == raft.incarnation() {
                    self.repairs.search.on_found(now.monotonic, from, entries, lacking, *holdings);
                }
            }
            Message::Forfeit { configuration, commands } => {
                self.repairer(now).on_forfeit(configuration, commands)?;
            }
            _ => {
                if let Message::Append { term, commit, .. } = message
                    && term >= raft.term()
                {
                    receiver.note_leader_commit(raft, now, term, commit);
                }
                let needs_empty_log = receiver.needs_empty_log(raft);
                raft.log.keep_space_for_snapshot(needs_empty_log);
                self.raft.await_commit(self.awaited_index());
                self.raft.step(now, sender, message)?;
            }
        }
        Ok(())
    }

    /// Reports that a new connection to a member was refused or reset: a hint that its process is
    /// gone.
    pub fn connection_refused(&mut self, id: ServerId) {
        self.raft.on_connection_refused(id);
    }

    /// Handles a peer that refuses this server because it knows another directory in its place, or
    /// has backups. Returns true if this server must flush and stop.
    pub fn meet_earlier_cluster(&mut self) -> bool {
        crate::autopilot::meet_earlier_cluster(&mut self.raft)
    }

    /// Handles a server that dials this one as a member of another cluster. Returns true if this
    /// server must flush and stop.
    ///
    /// That is so if this cluster was founded without that server, and has not had another
    /// directory in its place since. Otherwise, that server is the outdated one.
    pub fn meet_other_cluster(&mut self, peer: ServerId, cluster: u128) -> bool {
        crate::autopilot::meet_other_cluster(&mut self.raft, peer, cluster)
    }
}
