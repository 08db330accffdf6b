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
//!   (for example from a voter's answer to a pre-vote), and in which no leader is known, it follows
//!   the sender only if that is a member, or if no voter has led or stood for election for
//!   [`QUIET`] election timeouts. It also follows it if no voter was heard at all for [`SILENT`]
//!   election timeouts, or none has led or followed it for [`NO_LEADER_TIMEOUTS`]. A server that
//!   leads, or that hears its leader, trusts none of them.
//! - A term far above the own one is never adopted. For nonvoting senders, the limit is [`LEAP`].
//!
//! This is not authentication: anyone who uses a voter's server id and identity passes. Only TLS
//! prevents that.

use super::{Configuration, Raft};
use crate::events::Event;
use crate::log::Position;
use crate::message::{Message, WireEntry};
use copycat_protocol::{Identity, Index, Kind, MEMBERS, Now, ServerId, Term, decode};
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
const REPORTED: usize = 128;
/// The reason for refusing a sender whose log differs from the committed part of this one.
pub(crate) const CONTRADICTS: &str = "it would replace entries that are committed here";

/// The sender of a message, as it proved itself in its handshake.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender {
    pub(crate) id: ServerId,
    pub(crate) identity: Identity,
}

impl Sender {
    /// Returns whether it votes in any configuration that this server holds.
    pub(crate) fn is_voter(self, raft: &Raft) -> bool {
        raft.configurations.have_voter(self.id, self.identity)
    }
}

/// The times at which voters were heard, which decide whether other senders are trusted.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Validator {
    /// The time at which a voter last led or asked for votes.
    active_at: Duration,
    /// The time at which a voter last sent anything but a feed or a snapshot.
    heard_at: Duration,
    /// The time at which a voter last led or followed this server.
    led_at: Duration,
    /// The latest term in which a rejected message of each sender was reported.
    reported: BTreeMap<ServerId, Term>,
}

impl Validator {
    pub(crate) fn new(now: Duration) -> Self {
        Self { active_at: now, heard_at: now, led_at: now, reported: BTreeMap::new() }
    }

    /// Checks whether a message may be acted on. Returns the reason if not.
    pub(crate) fn validate(
        &self,
        raft: &Raft,
        now: Now,
        sender: Sender,
        message: &Message,
    ) -> Result<(), &'static str> {
        let is_voter = sender.is_voter(raft);
        let term = highest_term(message);
        let leap = if is_voter { VOTERS_LEAP } else { LEAP };
        if term > HIGHEST || term.saturating_sub(raft.term()) > leap {
            return Err("its term is too far ahead");
        }
        validate_content(raft, message)?;
        match message {
            Message::Append { term, .. } | Message::Configure { term, .. }
                if *term >= raft.term() =>
            {
                self.validate_leader(raft, now, sender, *term)
            }
            _ if carries_committed_data(message)
                && !is_voter
                && raft.leader != Some(sender.id)
                && !self.has_lost_all_voters(raft, now) =>
            {
                Err(
                    "it sends entries or a snapshot, but is not a voter in any configuration known \
                     here",
                )
            }
            _ => Ok(()),
        }
    }

    fn validate_leader(
        &self,
        raft: &Raft,
        now: Now,
        sender: Sender,
        term: Term,
    ) -> Result<(), &'static str> {
        let is_current = term == raft.term();
        if is_current && raft.is_leader() {
            return Err("it leads the term that this server leads");
        }
        if is_current && let Some(leader) = raft.leader {
            return match leader == sender.id {
                true => Ok(()),
                false => Err("it claims to lead a term that another server leads"),
            };
        }
        // A sender that got this server's vote has asked for it by the rules, whatever was known
        // about it.
        let has_vote = is_current && raft.log.meta().vote == sender.id;
        if has_vote || sender.is_voter(raft) || self.has_lost_all_voters(raft, now) {
            return Ok(());
        }
        let is_quiet = now.monotonic >= self.active_at + raft.election_timeout() * QUIET;
        let is_member = raft.configurations.have_member(sender.id, sender.identity);
        if is_current && !raft.hears_leader(now) && (is_member || is_quiet) {
            return Ok(());
        }
        Err("it claims to lead, but is not a voter in any configuration known here")
    }

    /// Returns whether this server knows no voter, or has heard none for so long that all may have
    /// been replaced.
    fn has_lost_all_voters(&self, raft: &Raft, now: Now) -> bool {
        let timeout = raft.election_timeout();
        let is_silent = now.monotonic >= self.heard_at + timeout * SILENT
            || now.monotonic >= self.led_at + timeout * NO_LEADER_TIMEOUTS;
        !raft.configurations.have_voters() || is_silent && !raft.hears_leader(now)
    }

    /// Records an accepted message if a voter sent it.
    pub(crate) fn accept(&mut self, raft: &Raft, now: Now, sender: Sender, message: &Message) {
        use Message::{Append, AppendReply, Configure, PreVote, Vote};
        if !sender.is_voter(raft) {
            return;
        }
        // A feed says nothing about who leads. It may also go on forever to a server that cannot
        // trust its leader yet.
        if !carries_committed_data(message) {
            self.heard_at = now.monotonic;
        }
        if matches!(message, Append { .. } | Configure { .. } | AppendReply { .. }) {
            self.led_at = now.monotonic;
        }
        if matches!(message, Append { .. } | Configure { .. } | PreVote { .. } | Vote { .. }) {
            self.active_at = now.monotonic;
        }
    }

    /// Reports a rejected message, once per sender and term.
    pub(crate) fn reject(&mut self, raft: &mut Raft, sender: Sender, why: &'static str) {
        if why == CONTRADICTS && sender.is_voter(raft) {
            raft.disputed = Some(raft.commit);
        }
        let term = raft.term();
        if self.reported.len() >= REPORTED && !self.reported.contains_key(&sender.id) {
            self.reported.retain(|_, reported| *reported == term);
        }
        if self.reported.len() < REPORTED && self.reported.insert(sender.id, term) != Some(term) {
            raft.outbox.report(Event::NotTaken { peer: sender.id, why });
        }
    }
}

/// Returns whether a message is a feed or a part of a snapshot, which needs no leader.
fn carries_committed_data(message: &Message) -> bool {
    matches!(
        message,
        Message::Feed { .. }
            | Message::Offer { .. }
            | Message::Chunk { .. }
            | Message::ChunkEntries { .. }
    )
}

fn validate_content(raft: &Raft, message: &Message) -> Result<(), &'static str> {
    match message {
        // An earlier leader only gets a reply.
        Message::Append { term, previous_index, previous_term, entries, .. }
            if *term >= raft.term() =>
        {
            let previous = Position { term: *previous_term, index: *previous_index };
            validate_entries(raft, previous, entries, *term)
        }
        Message::Feed { previous_index, previous_term, entries, .. } => {
            let previous = Position { term: *previous_term, index: *previous_index };
            validate_entries(raft, previous, entries, HIGHEST)
        }
        Message::Offer { snapshot } if snapshot.index == 0 || snapshot.index > HIGHEST => {
            Err("its snapshot has an invalid index")
        }
        Message::Offer { snapshot } if contradicts(raft, snapshot.index, snapshot.term) => {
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

/// Checks that entries are a contiguous run after `previous`, that their terms never decrease and
/// are at most `highest`, and that they leave committed entries alone.
pub(crate) fn validate_entries(
    raft: &Raft,
    previous: Position,
    entries: &[WireEntry],
    highest: Term,
) -> Result<(), &'static str> {
    if previous.index > HIGHEST || entries.len() as u64 > HIGHEST {
        return Err("its entries have invalid indexes");
    }
    if contradicts(raft, previous.index, previous.term) {
        return Err(CONTRADICTS);
    }
    let mut least = match previous.index <= raft.commit {
        true => raft.log.term(previous.index).unwrap_or(0),
        false => previous.term,
    };
    for (entry, index) in entries.iter().zip(previous.index + 1..) {
        if entry.index != index {
            return Err("its entries are not contiguous");
        }
        if entry.term < least.max(1) || entry.term > highest {
            return Err("its entries have invalid terms");
        }
        if contradicts(raft, index, entry.term) {
            return Err(CONTRADICTS);
        }
        let is_readable = match Kind::from_byte(entry.kind) {
            None => false,
            Some(Kind::Configuration) => decode(&entry.data).is_ok_and(|next| is_sound(&next)),
            Some(_) => true,
        };
        if !is_readable {
            return Err("its entries cannot be read");
        }
        least = entry.term;
    }
    Ok(())
}

/// Returns whether the entry at an index is committed, and has another term.
fn contradicts(raft: &Raft, index: Index, term: Term) -> bool {
    (1..=raft.commit).contains(&index) && raft.log.term(index).is_some_and(|own| own != term)
}

/// Returns the highest term that a message would make this server adopt.
fn highest_term(message: &Message) -> Term {
    let of_entries = |entries: &[WireEntry]| entries.iter().map(|entry| entry.term).max();
    match message {
        Message::Feed { entries, .. } => of_entries(entries).unwrap_or(0),
        Message::Offer { snapshot } => snapshot.term,
        Message::Found { entries, holdings, .. } => {
            of_entries(entries).max(holdings.snapshot.map(|snapshot| snapshot.term)).unwrap_or(0)
        }
        _ => message.term(),
    }
}

/// Returns whether such a configuration is possible.
fn is_sound(configuration: &Configuration) -> bool {
    configuration.voters().next().is_some() && configuration.members.len() <= MEMBERS
}
