//! Checks of incoming messages: which senders are trusted, and with what. Every message is checked
//! before it has any effect.
//!
//! Without TLS, anyone who knows the cluster's id can claim to be any server. No message may
//! therefore trigger an assertion, and a sender that no configuration here names as a voter is
//! trusted little:
//!
//! - *Voters* of the committed configuration, or of a later one in the log, may lead, feed and
//!   offer snapshots.
//! - Other senders may be voters that this server does not know yet, because it was away. It
//!   follows such a sender in a term in which it voted for it. In a term that it learned otherwise
//!   (for example from a voter's answer to a poll), and in which no leader is known, it follows the
//!   sender only if that is a member, or if no voter has led or stood for election for [`QUIET`]
//!   election timeouts. It also follows it if no voter was heard at all for [`SILENT`] election
//!   timeouts, or none has led or followed it for [`NO_LEADER_TIMEOUTS`]. A server that leads, or
//!   that hears its leader, trusts none of them.
//! - A term far above the own one is never adopted. For nonvoting senders, the limit is [`LEAP`].
//!
//! This is not authentication: anyone who uses a voter's server id and identity passes. Only TLS
//! prevents that.

use super::{Configuration, Engine, Event, Kind, MEMBERS, Output, RoleState, decode};
use crate::message::{Message, WireEntry};
use copycat_protocol::{Identity, Index, Now, ServerId, Term};
use std::collections::BTreeMap;
use std::time::Duration;

/// Upper limit of every term and index, so that additions to them never overflow.
const HIGHEST: u64 = u64::MAX / 2;
/// Maximum number of terms by which a nonvoting sender may be ahead.
const LEAP: Term = 1_000_000;
/// Maximum number of terms by which a voter may be ahead. It may be ahead repeatedly, but each step
/// is so small that the highest term stays out of reach.
const VOTERS_LEAP: Term = 1 << 40;
/// Number of election timeouts after which a voter that led or stood for election no longer counts
/// as active.
const QUIET: u32 = 2;
/// Number of election timeouts after which the voters that were heard count as gone.
const SILENT: u32 = 4;
/// The same for voters that only ask for votes. They may be as outdated as this server.
const NO_LEADER_TIMEOUTS: u32 = 10;
/// Maximum number of senders for which reported rejections are remembered.
const TOLD: usize = 128;
/// The reason for refusing a sender whose log differs from the committed part of this one.
pub(super) const CONTRADICTS: &str = "it would replace entries that are committed here";

/// Times at which voters were heard, and the senders whose messages were reported as rejected.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct Voters {
    /// Time at which a voter last led or asked for votes.
    active: Duration,
    /// Time at which a voter last sent anything but a feed or a snapshot.
    heard: Duration,
    /// Time at which a voter last led or followed this server.
    led: Duration,
    /// The latest term in which a rejected message of this sender was reported.
    told: BTreeMap<ServerId, Term>,
    /// The commit index at which a voter's log contradicted this one, unless one has matched since.
    pub(super) disputed: Option<Index>,
}

impl Voters {
    pub(super) fn new(now: Duration) -> Self {
        Self { active: now, heard: now, led: now, told: BTreeMap::new(), disputed: None }
    }
}

impl Engine {
    /// Checks whether a message may be acted on. Returns the reason if not.
    pub(super) fn judge(
        &self,
        now: Now,
        from: ServerId,
        identity: Identity,
        message: &Message,
    ) -> Result<(), &'static str> {
        let votes = self.configurations.have_voter(from, identity);
        self.judge_term(votes, highest_term(message))?;
        self.judge_content(message)?;
        match message {
            Message::Append { term, .. } | Message::Configure { term, .. }
                if *term >= self.term() =>
            {
                self.judge_leader(now, from, identity, *term)
            }
            Message::Feed { .. }
            | Message::Offer { .. }
            | Message::Piece { .. }
            | Message::Pieces { .. }
                if !votes && self.leader != Some(from) && !self.has_lost_all_voters(now) =>
            {
                Err(
                    "it sends entries or a snapshot, but is not a voter in any configuration known \
                     here",
                )
            }
            _ => Ok(()),
        }
    }

    fn judge_term(&self, votes: bool, term: Term) -> Result<(), &'static str> {
        let most = if votes { VOTERS_LEAP } else { LEAP };
        if term > HIGHEST || term.saturating_sub(self.term()) > most {
            return Err("its term is too far ahead");
        }
        Ok(())
    }

    fn judge_leader(
        &self,
        now: Now,
        from: ServerId,
        identity: Identity,
        term: Term,
    ) -> Result<(), &'static str> {
        let own = term == self.term();
        if own && matches!(self.role, RoleState::Leader(_)) {
            return Err("it leads the term that this server leads");
        }
        if own && let Some(leader) = self.leader {
            return if leader == from {
                Ok(())
            } else {
                Err("it claims to lead a term that another server leads")
            };
        }
        // A sender that got this server's vote has asked for it by the rules, whatever was known
        // about it.
        let elected = own && self.storage.meta().vote == from;
        if elected
            || self.configurations.have_voter(from, identity)
            || self.has_lost_all_voters(now)
        {
            return Ok(());
        }
        let quiet = now.monotonic >= self.voters.active + self.election_timeout() * QUIET;
        let member = self.configurations.have_member(from, identity);
        if own && !self.hears_leader(now) && (member || quiet) {
            return Ok(());
        }
        Err("it claims to lead, but is not a voter in any configuration known here")
    }

    /// Returns whether this server knows no voter, or has heard none for so long that all may have
    /// been replaced.
    fn has_lost_all_voters(&self, now: Now) -> bool {
        let t = self.election_timeout();
        let silent = now.monotonic
            >= (self.voters.heard + t * SILENT).min(self.voters.led + t * NO_LEADER_TIMEOUTS);
        !self.configurations.have_voters() || silent && !self.hears_leader(now)
    }

    fn judge_content(&self, message: &Message) -> Result<(), &'static str> {
        match message {
            // An earlier leader only gets a reply.
            Message::Append { term, previous_index, previous_term, entries, .. }
                if *term >= self.term() =>
            {
                self.judge_run((*previous_index, *previous_term), entries, *term)
            }
            Message::Feed { previous_index, previous_term, entries, .. } => {
                self.judge_run((*previous_index, *previous_term), entries, HIGHEST)
            }
            Message::Offer { snapshot } if snapshot.index == 0 || snapshot.index > HIGHEST => {
                Err("its snapshot has an invalid index")
            }
            Message::Offer { snapshot } if self.contradicts(snapshot.index, snapshot.term) => {
                Err(CONTRADICTS)
            }
            Message::Configure { index, configuration, .. }
                if *index > HIGHEST || !is_sound(configuration) =>
            {
                Err("its configuration is invalid")
            }
            _ => Ok(()),
        }
    }

    fn contradicts(&self, index: Index, term: Term) -> bool {
        (1..=self.commit).contains(&index) && self.storage.term(index).is_some_and(|it| it != term)
    }

    /// Checks that entries are a contiguous run, that their terms never decrease and are at most
    /// `most`, and that they leave committed entries alone.
    pub(super) fn judge_run(
        &self,
        (previous_index, previous_term): (Index, Term),
        entries: &[WireEntry],
        most: Term,
    ) -> Result<(), &'static str> {
        if previous_index > HIGHEST || entries.len() as u64 > HIGHEST {
            return Err("its entries have invalid indexes");
        }
        let known = self.storage.term(previous_index).unwrap_or(0);
        if self.contradicts(previous_index, previous_term) {
            return Err(CONTRADICTS);
        }
        let mut least = if previous_index <= self.commit { known } else { previous_term };
        for (entry, index) in entries.iter().zip(previous_index + 1..) {
            if entry.index != index {
                return Err("its entries are not contiguous");
            }
            if entry.term < least.max(1) || entry.term > most {
                return Err("its entries have invalid terms");
            }
            if self.contradicts(index, entry.term) {
                return Err(CONTRADICTS);
            }
            let read = match Kind::from_byte(entry.kind) {
                None => false,
                Some(Kind::Configuration) => decode(&entry.data).is_ok_and(|c| is_sound(&c)),
                Some(_) => true,
            };
            if !read {
                return Err("its entries cannot be read");
            }
            least = entry.term;
        }
        Ok(())
    }

    /// Records an accepted message if a voter sent it.
    pub(super) fn note_voter(
        &mut self,
        now: Now,
        from: ServerId,
        identity: Identity,
        message: &Message,
    ) {
        if !self.configurations.have_voter(from, identity) {
            return;
        }
        // A feed says nothing about who leads. It may also go on forever to a server that cannot
        // trust its leader yet.
        let feeds = matches!(
            message,
            Message::Feed { .. }
                | Message::Offer { .. }
                | Message::Piece { .. }
                | Message::Pieces { .. }
        );
        if !feeds {
            self.voters.heard = now.monotonic;
        }
        let leads = matches!(
            message,
            Message::Append { .. } | Message::Configure { .. } | Message::AppendReply { .. }
        );
        if leads {
            self.voters.led = now.monotonic;
        }
        if let Message::Append { .. }
        | Message::Configure { .. }
        | Message::Poll { .. }
        | Message::Vote { .. } = message
        {
            self.voters.active = now.monotonic;
        }
    }

    /// Returns whether the state may contain writes that the cluster has lost. It is then not read.
    /// The server does not stop, since the message that says so may be forged.
    pub(super) fn is_disputed(&self) -> bool {
        self.voters.disputed == Some(self.commit) && !matches!(self.role, RoleState::Leader(_))
    }

    /// Reports a rejected message, once per sender and term.
    pub(super) fn refuse(&mut self, from: ServerId, identity: Identity, why: &'static str) {
        if why == CONTRADICTS && self.configurations.have_voter(from, identity) {
            self.voters.disputed = Some(self.commit);
        }
        let term = self.term();
        let full = self.voters.told.len() >= TOLD && !self.voters.told.contains_key(&from);
        if full {
            self.voters.told.retain(|_, told| *told == term);
        }
        if self.voters.told.len() < TOLD && self.voters.told.insert(from, term) != Some(term) {
            self.outputs.push(Output::Event(Event::NotTaken { peer: from, why }));
        }
    }
}

/// Returns the highest term that a message would make this server adopt.
fn highest_term(message: &Message) -> Term {
    match message {
        Message::Feed { entries, .. } => entries.iter().map(|e| e.term).max().unwrap_or(0),
        Message::Offer { snapshot } => snapshot.term,
        Message::Found { entries, holdings, .. } => entries
            .iter()
            .map(|e| e.term)
            .chain(holdings.snapshot.map(|it| it.term))
            .max()
            .unwrap_or(0),
        _ => message.term(),
    }
}

/// Returns whether such a configuration is possible.
fn is_sound(configuration: &Configuration) -> bool {
    configuration.voters().next().is_some() && configuration.members.len() <= MEMBERS
}
