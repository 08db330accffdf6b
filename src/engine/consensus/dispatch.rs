//! Incoming messages. Each one is checked by its sender and its term before it has any effect.

use super::{Engine, Fatal, Output, RoleState};
use crate::message::Message;
use copycat_protocol::{Identity, Now, ServerId};

/// A member's data, as received in a handshake.
#[derive(Clone, Debug)]
pub(super) struct Met {
    pub(super) identity: Identity,
    pub(super) cluster: u128,
    pub(super) http: String,
    pub(super) level: u32,
}

impl Engine {
    pub(super) fn message(
        &mut self,
        now: Now,
        from: ServerId,
        identity: Identity,
        cluster: u128,
        message: Message,
    ) -> Result<(), Fatal> {
        let removed = self.configurations.committed().1.has_removed(identity);
        // The id in its log may have been committed while this server was away.
        let known = Some(self.cluster()).filter(|&id| id != 0);
        let is_same = cluster != 0 && cluster == known.unwrap_or(self.configuration().cluster);
        let own = is_same && message.is_for_followers();
        if removed || !(own || self.configuration().admits(from, identity)) {
            self.outputs.push(Output::Refused { peer: from, identity, removed });
            return Ok(());
        }
        let verdict = self.judge(now, from, identity, &message);
        let contradicts = verdict == Err(super::judging::CONTRADICTS);
        if (own || self.configurations.have_voter(from, identity))
            && self.yield_to_earlier_restore(now, cluster, contradicts)?
        {
            return Ok(());
        }
        if let Err(why) = verdict {
            self.refuse(from, identity, why);
            return Ok(());
        }
        self.note_voter(now, from, identity, &message);
        match message {
            Message::Feed { previous_index, previous_term, entries, commit } => {
                self.on_feed(now, from, (previous_index, previous_term), entries, commit)?;
            }
            Message::FeedReply { start, outcome, wants } => {
                self.on_feed_reply(now, from, start, outcome, wants);
            }
            Message::FeedRequest { start, index } => self.on_feed_request(now, from, start, index),
            Message::Offer { snapshot } => self.on_offer(now, from, snapshot),
            Message::Fetch { snapshot, want } => self.on_fetch(now, from, snapshot, want),
            Message::Piece { snapshot, offset, bytes } => {
                self.on_piece(now, from, snapshot, offset, &bytes);
            }
            Message::Pieces { snapshot, entries } => self.on_pieces(now, from, snapshot, &entries),
            Message::Seek { start, wanted } => self.on_seek(from, start, &wanted),
            Message::Found { start, entries, lacking, holdings } if start == self.start => {
                self.repairs.search.take(now.monotonic, from, entries, lacking, *holdings);
            }
            Message::Found { .. } => {}
            Message::Forfeit { configuration, commands } => {
                self.on_forfeit(now, configuration, commands)?;
            }
            // These two do not change the term by themselves: a poll only asks, and a vote is
            // refused while a leader is heard.
            Message::Poll { term, last_index, last_term } => {
                self.on_poll(now, from, term, last_index, last_term);
            }
            Message::Vote { term, last_index, last_term, transfer } => {
                // A nonvoting server cannot depose a leader that is still heard.
                let transfer = transfer && self.configurations.have_voter(from, identity);
                self.on_vote(now, from, term, last_index, last_term, transfer);
            }
            Message::PollReply { granted: true, term } => self.on_poll_granted(now, from, term),
            _ if message.term() > self.term() => {
                self.adopt_term(now, message.term());
                self.current(now, from, message)?;
            }
            // An outdated leader gets a reply. Otherwise, a server with a higher term would be
            // stranded (etcd #5451).
            Message::Append { previous_index, .. } if message.term() < self.term() => {
                self.reject_append(from, previous_index, 0, self.storage.last_index() + 1);
            }
            _ if message.term() < self.term() => {}
            _ => self.current(now, from, message)?,
        }
        Ok(())
    }

    /// Handles a message of the current term.
    fn current(&mut self, now: Now, from: ServerId, message: Message) -> Result<(), Fatal> {
        match message {
            Message::Append {
                previous_index,
                previous_term,
                entries,
                commit,
                round,
                recover_to,
                digest,
                global,
                ..
            } => {
                self.agreed = self.agreed.max(digest);
                self.global = self.global.max(global);
                self.on_append(
                    now,
                    from,
                    (previous_index, previous_term),
                    entries,
                    commit,
                    round,
                    recover_to,
                )?;
            }
            Message::AppendReply {
                start,
                round,
                outcome,
                wants,
                lost,
                digest,
                configuration,
                is_full,
                ..
            } => {
                let (said, state) = ((round, outcome, wants), (lost, is_full));
                self.on_append_reply(now, from, start, said, state, configuration, digest);
            }
            Message::Configure { index, configuration, .. } => {
                self.on_configure(now, from, index, *configuration);
            }
            // These messages carry no term.
            Message::Feed { .. }
            | Message::FeedReply { .. }
            | Message::FeedRequest { .. }
            | Message::Offer { .. }
            | Message::Fetch { .. }
            | Message::Piece { .. }
            | Message::Pieces { .. }
            | Message::Seek { .. }
            | Message::Found { .. }
            | Message::Forfeit { .. } => {}
            Message::VoteReply { granted: true, .. } => self.on_vote_granted(now, from),
            Message::TimeoutNow { .. } => self.on_timeout_now(now, from),
            Message::VoteReply { .. }
            | Message::PollReply { .. }
            | Message::Poll { .. }
            | Message::Vote { .. } => {}
        }
        Ok(())
    }

    /// Returns the id of this server's cluster, or 0 if it is not known yet.
    ///
    /// An initial member that was away until a later member leads cannot learn the id from the log,
    /// since it would refuse that leader. It takes the id of the voters that have let it in, if the
    /// rest of them are too few to begin another cluster.
    pub fn cluster(&self) -> u128 {
        let stored = self.storage.meta().cluster;
        if stored != 0 {
            return stored;
        }
        let of = |voter| self.met.get(&voter).map_or(0, |met| met.cluster);
        let all = || self.configuration().voters().map(of);
        let is_certain = |id| all().filter(|&other| other != id).count() < self.quorum();
        all().find(|&id| id != 0 && is_certain(id)).unwrap_or(0)
    }

    pub(super) fn peer(&mut self, id: ServerId, met: Met) {
        self.met.insert(id, met);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.met(id);
        }
    }
}
