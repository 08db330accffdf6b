//! The invariants that must hold after every step, checked from outside the engine.

mod log;

use crate::simulation::changes::History;
use crate::simulation::model::{DRIFT, Model};
use crate::simulation::oracles::Oracles;
use crate::simulation::server::Server;
use crate::simulation::workload::BRIEF;
use copycat_engine::machine::values::{self, Unread};
use copycat_engine::machine::{
    Executor, Outcome, decode_operation, decode_query_output, encode_operation,
};
use copycat_engine::{
    AppendOutcome, Configuration, Index, Kind, MemberType, Message, Options, Role, Status, Term,
    decode,
};
use copycat_storage::{Entry, EntryRef, Lookup, Storage};
use copycat_store::{Answer, Command, Listed, Listing, Query, Store};
use copycat_testkit::Rng;
use std::collections::BTreeMap;

type Voters = Vec<(u64, Option<u64>)>;

fn voters(configuration: &Configuration) -> Voters {
    configuration.voters().map(|id| (id, configuration.members[&id].identity)).collect()
}

/// The observations of one server in its present life, and its promises from earlier ones.
#[derive(Debug, Default, Clone)]
struct Seen {
    life: u64,
    term: Term,
    vote: u64,
    commit: Index,
    applied: Index,
    /// The last index of its log when this was last compared with the others.
    compared: Index,
    /// The term of this leader, and the index up to which its log was searched for all committed
    /// entries.
    complete: (Term, Index),
    /// The configuration that it last claimed to know.
    told: Index,
    /// The last write after which its log was examined.
    written: u64,
}

pub(crate) struct Invariants {
    pub oracles: Oracles,
    seen: Vec<Seen>,
    leaders: BTreeMap<Term, u64>,
    /// The voters of the initial configuration, with their identities. `configurations` has those
    /// of the configurations in logs, by index and term.
    initial: Voters,
    configurations: BTreeMap<(Index, Term), Voters>,
    /// Those configurations in full.
    logged: BTreeMap<(Index, Term), Configuration>,
    /// The latest committed configuration.
    shape: Configuration,
    /// The votes that were sent: the candidate, by the voter's identity and the term.
    votes: BTreeMap<(u64, Term), u64>,
    pub broken: Option<String>,
    /// A checksum of each entry and the term of the entry before it, by index and term.
    entries: BTreeMap<(Index, Term), (u32, Term)>,
    /// The time at which each entry was first seen in a log, by index and term, in simulated
    /// microseconds.
    appended: BTreeMap<(Index, Term), u64>,
    /// The entries that are not committed yet, as they were first seen. A file may rot before then.
    proposed: BTreeMap<(Index, Term), Entry>,
    /// The log time of the last committed entry, and its time in `appended`.
    last_times: Option<(u64, u64)>,
    /// The least lead of log time over the fastest clock at any committed entry, in microseconds.
    least_lead: i64,
    pub model: Model,
    history: History,
    /// The term of each committed entry, from index 1.
    committed: Vec<Term>,
    /// The digest and the log time of the reference state, after each committed index.
    digests: BTreeMap<Index, (u32, u64)>,
    reference: Executor<Store>,
    /// The log time at which each key with a TTL must expire.
    brief: BTreeMap<Vec<u8>, u64>,
    keys: Vec<Vec<u8>>,
    /// The versions of each key, with the index from which on it had them.
    versions: BTreeMap<Vec<u8>, Vec<(Index, Option<u64>)>>,
    pub commands: u64,
    checks: u64,
}

impl Invariants {
    pub(crate) fn new(
        oracles: Oracles,
        initial: &Configuration,
        keys: Vec<Vec<u8>>,
        options: &Options,
    ) -> Self {
        #[allow(unused_mut)] // only a planted bug changes it
        let mut reference = Executor::of_log(Store::default());
        // Bugs that affect all servers alike must be found, too.
        #[cfg(feature = "planted-bugs")]
        reference.plant(options.bug);
        let _ = options;
        Self {
            seen: vec![Seen::default(); oracles.servers()],
            oracles,
            leaders: BTreeMap::new(),
            initial: voters(initial),
            configurations: BTreeMap::new(),
            logged: BTreeMap::new(),
            shape: initial.clone(),
            votes: BTreeMap::new(),
            broken: None,
            entries: BTreeMap::new(),
            appended: BTreeMap::new(),
            proposed: BTreeMap::new(),
            last_times: None,
            least_lead: i64::MAX,
            model: Model::default(),
            history: History::default(),
            committed: Vec::new(),
            digests: BTreeMap::new(),
            reference,
            brief: BTreeMap::new(),
            keys,
            versions: BTreeMap::new(),
            commands: 0,
            checks: 0,
        }
    }

    /// Checks that a key with a TTL exists until log time reaches its end, and not after that.
    fn check_brief(&mut self, entry: EntryRef<'_>) -> Result<(), String> {
        let command = decode_operation(entry.data).filter(|_| entry.kind == Kind::Command as u8);
        match command {
            Some(Command::Put { key, ttl_ms: ttl @ 1.., .. }) => {
                self.brief.insert(key, self.reference.time() + ttl);
            }
            Some(Command::Touch { key, ttl_ms: ttl, .. }) => {
                if let Some(due) = self.brief.get_mut(&key) {
                    *due = self.reference.time() + ttl;
                }
            }
            _ => {}
        }
        let time = self.reference.time();
        self.brief.retain(|_, due| *due > time);
        let there = brief_keys(&self.reference);
        if !there.iter().eq(self.brief.keys()) {
            return Err(format!(
                "TTL: at {} and {time} there are {there:?}, not {:?}",
                entry.index, self.brief
            ));
        }
        Ok(())
    }

    /// Checks that log time neither goes back nor jumps from one entry to the next.
    fn check_time(&mut self, entry: EntryRef<'_>, appended: u64) -> Result<(), String> {
        let Some((time, at)) = self.last_times.replace((entry.time, appended)) else {
            return Ok(());
        };
        let real = appended.saturating_sub(at) / 1000;
        // Both times are rounded, and a correction may be due.
        let most = if self.model.jumps { u64::MAX } else { time + real * (100 + DRIFT) / 100 + 3 };
        if !(time..=most).contains(&entry.time) {
            let EntryRef { index, time: next, .. } = entry;
            return Err(format!("TIME JUMPS: from {time} to {next} in {real} ms, at {index}"));
        }
        Ok(())
    }

    /// Checks that no duration ends early: since any earlier entry, no more log time has passed
    /// than on the fastest clock. Sessions, TTLs, lock delays and waits begin and end at entries,
    /// and their own checks are in log time.
    fn check_durations(
        &mut self,
        servers: &[Server],
        entry: EntryRef<'_>,
        appended: u64,
    ) -> Result<(), String> {
        let drift = servers.iter().map(|server| server.drift).max().unwrap_or(0);
        let lead = entry.time as i64 * 1000 - appended as i64 * (1_000_000 + drift) / 1_000_000;
        self.least_lead = self.least_lead.min(lead);
        // Log time is rounded to milliseconds, and clocks to microseconds.
        let early = lead - self.least_lead;
        if early > 1100 && !self.model.jumps {
            return Err(format!("DURATION ENDS EARLY: by {early} µs at {}", entry.index));
        }
        Ok(())
    }

    /// Returns true if this server led this term, or a later one.
    pub(crate) fn has_led(&self, id: u64, term: Term) -> bool {
        self.leaders.range(term..).any(|(_, &leader)| leader == id)
    }

    pub(crate) fn committed(&self) -> Index {
        self.committed.len() as Index
    }

    /// Forgets a server whose disk was wiped: from now on it counts as another one.
    pub(crate) fn forget(&mut self, at: usize) {
        self.seen[at] = Seen::default();
        self.oracles.forget(at);
    }

    /// Records a vote that leaves a server. It must be the only one of its term.
    fn voted(&mut self, voter: u64, term: Term, candidate: u64) {
        let first = *self.votes.entry((voter, term)).or_insert(candidate);
        if first != candidate {
            self.broken =
                Some(format!("TWO VOTES: {voter} in term {term}: for {first} and {candidate}"));
        }
    }

    /// Checks the promises of a message. With `closely`, also checks what the worst power cut would
    /// leave of them. Returns true if the message promises anything.
    pub(crate) fn promises(
        &mut self,
        server: &Server,
        to: u64,
        message: &Message,
        closely: bool,
    ) -> bool {
        self.oracles.sends(server, message);
        let at = server.id as usize - 1;
        match *message {
            Message::VoteReply { term, granted: true } => {
                self.voted(server.identity, term, to);
                self.promised(server, term, Some(to), None, 0);
            }
            Message::AppendReply {
                term,
                outcome: AppendOutcome::Matched(index),
                configuration,
                ..
            } => {
                // A configuration that it has not claimed before is always checked.
                let news =
                    configuration > std::mem::replace(&mut self.seen[at].told, configuration);
                if closely || news {
                    self.promised(server, term, None, Some(index), configuration);
                }
            }
            Message::AppendReply { .. } | Message::FeedReply { .. } => {}
            _ => return false,
        }
        true
    }

    /// Checks that an acknowledgement is true when it leaves a server.
    pub(crate) fn acknowledges(&mut self, server: &Server, message: &Message) {
        let storage = server.engine().storage();
        let wrong = match *message {
            Message::AppendReply { term, outcome: AppendOutcome::Matched(index), .. } => {
                self.oracles.matches(server, term, index).err()
            }
            Message::FeedReply { outcome: AppendOutcome::Matched(index), .. } => {
                let known = self.committed.get((index as usize).wrapping_sub(1)).copied();
                let own = storage.term(index);
                let wrong = index > 0 && known.is_some() && own != known;
                wrong.then(|| {
                    format!(
                        "NOT MATCHED: server {} was fed {own:?} at {index}, not {known:?}",
                        server.id
                    )
                })
            }
            _ => None,
        };
        self.broken = self.broken.take().or(wrong);
    }

    /// Checks that a promise would outlive the worst power cut at the moment when it leaves.
    fn promised(
        &mut self,
        server: &Server,
        term: Term,
        vote: Option<u64>,
        index: Option<Index>,
        configuration: Index,
    ) {
        let Some(survivor) = server.after_worst_power_cut() else { return };
        let (kept, id) = (survivor.meta().term.max(survivor.last_term()), server.id);
        if kept < term || vote.is_some_and(|vote| survivor.meta().vote != vote) {
            let meta = survivor.meta();
            self.broken = Some(format!(
                "PROMISE NOT DURABLE: server {id} in term {term}: {vote:?}, kept {meta:?}"
            ));
        }
        let storage = server.engine().storage();
        if let Some(index) = index.filter(|&i| survivor.term(i) != storage.term(i)) {
            self.broken = Some(format!("PROMISE NOT DURABLE: server {id} acknowledged {index}"));
        }
        let known = latest_configuration(&survivor);
        if known < configuration {
            self.broken = Some(format!(
                "PROMISE NOT DURABLE: server {id} knows configuration {configuration}, kept {known}"
            ));
        }
    }

    /// Checks the server that has just stepped.
    pub(crate) fn check(
        &mut self,
        servers: &[Server],
        at: usize,
        status: &Status,
        time: u64,
    ) -> Result<(), String> {
        if let Some(violation) = self.broken.take() {
            return Err(violation);
        }
        let server = &servers[at];
        let Some(engine) = &server.engine else { return Ok(()) };
        let id = server.id;
        let seen = &mut self.seen[at];
        let keeps = matches!(status.member_type, Some(MemberType::Active | MemberType::Passive));
        if (!keeps || status.lost_log && !status.ready)
            && status.commit == 0
            && status.last_index == 0
        {
            // A reserve member has discarded its state, perhaps only after it was removed. Or a
            // member has given its log up for a snapshot, and serves no reads meanwhile.
            (seen.commit, seen.applied, seen.compared) = (0, 0, 0);
        }
        if seen.life != server.life {
            // Term and vote are promises, so they outlive the process. The commit and applied
            // indexes are learned again.
            *seen = Seen { life: server.life, term: seen.term, vote: seen.vote, ..Seen::default() };
        }
        if status.term < seen.term {
            return Err(format!("TERM REGRESSION: server {id} {} -> {}", seen.term, status.term));
        }
        if status.commit < seen.commit
            || status.applied < seen.applied
            || status.applied > status.commit
        {
            return Err(format!("INDEX REGRESSION: server {id} {seen:?} -> {status:?}"));
        }
        let before = std::mem::replace(&mut seen.commit, status.commit);
        seen.applied = status.applied;
        // A vote becomes a promise once it is durable.
        if engine.storage().durable_sequence() >= engine.storage().write_sequence() {
            if status.term == seen.term && seen.vote != 0 && status.vote != seen.vote {
                return Err(format!(
                    "VOTE CHANGED: server {id} in term {}: {} -> {}",
                    status.term, seen.vote, status.vote
                ));
            }
            (seen.term, seen.vote) = (status.term, status.vote);
        }
        let written = engine.storage().write_sequence();
        self.checks += 1;
        // Compactions and installs are no writes, so the log is also examined from time to time.
        let closely = written != std::mem::replace(&mut self.seen[at].written, written)
            || self.checks.is_multiple_of(16);
        if status.role == Role::Leader {
            self.check_leader(servers, at, status.term, closely)?;
        }
        if closely {
            self.check_log(servers, at, time, before)?;
        }
        self.check_commit(
            servers,
            at,
            status.commit,
            if closely { before.saturating_sub(50) } else { before },
        )?;
        self.check_state(server)?;
        match server.executor().filter(|_| self.checks.is_multiple_of(8)) {
            Some(state) => {
                let snapshot = engine.storage().snapshot().map_or(0, |snapshot| snapshot.index);
                let check = || self.history.check(state, snapshot, &mut Rng::new(self.checks));
                match values::waiting(check) {
                    Ok(checked) => checked,
                    Err(Unread::Damaged(_)) if server.flipped => Ok(()),
                    // A rebuilt snapshot keeps the place of an entry that no member had.
                    Err(Unread::Damaged(it)) if server.had_damage && it.index <= snapshot => Ok(()),
                    Err(why @ Unread::Gone(_)) => {
                        Err(format!("VALUE OUTLIVES ITS SEGMENT: server {id}: {why}"))
                    }
                    Err(why) => Err(format!("UNREADABLE: server {id}: {why}")),
                }
            }
            None => Ok(()),
        }
    }

    fn check_leader(
        &mut self,
        servers: &[Server],
        at: usize,
        term: Term,
        closely: bool,
    ) -> Result<(), String> {
        let engine = servers[at].engine();
        let id = servers[at].id;
        let leader = *self.leaders.entry(term).or_insert(id);
        if leader != id {
            return Err(format!("TWO LEADERS: {leader} and {id} in term {term}"));
        }
        if !closely && self.seen[at].complete == (term, self.committed.len() as Index) {
            return Ok(());
        }
        self.check_changes(&servers[at])?;
        if self.leaders.range(term + 1..).next().is_none() {
            let (of, through) = self.seen[at].complete;
            // From time to time, check everything, or entries that vanish later would go unnoticed.
            let from = if of == term && !self.committed.len().is_multiple_of(64) {
                through.saturating_sub(20)
            } else {
                0
            };
            for (i, &committed) in self.committed.iter().enumerate().skip(from as usize) {
                let index = i as Index + 1;
                if engine.storage().term(index) != Some(committed) {
                    return Err(format!(
                        "LEADER INCOMPLETE: {id} leads term {term} without committed entry {index}"
                    ));
                }
            }
            self.seen[at].complete = (term, self.committed.len() as Index);
        }
        Ok(())
    }

    /// Checks that changes come one at a time: a leader appends a configuration only if the one
    /// before it is committed.
    fn check_changes(&self, server: &Server) -> Result<(), String> {
        let engine = server.engine();
        let (commit, term) = (engine.status().commit, engine.status().term);
        let own = |index: Index| engine.storage().term(index) == Some(term);
        let open = self
            .configurations
            .keys()
            .filter(|&&(at, of)| at > commit && engine.storage().term(at) == Some(of));
        let open: Vec<Index> = open.map(|&(at, _)| at).collect();
        if open.len() > 1 && open.iter().any(|&at| own(at)) {
            return Err(format!(
                "CHANGES AT ONCE: server {} leads term {term} with {open:?} uncommitted",
                server.id
            ));
        }
        Ok(())
    }

    /// Checks the index that changes are based on. If types, addresses, priorities or settings
    /// change, it moves to the index of the new entry. Otherwise it stays.
    fn check_shape(&mut self, entry: EntryRef<'_>) -> Result<(), String> {
        if entry.kind != Kind::Configuration as u8 {
            return Ok(());
        }
        let next: Configuration = decode(entry.data).map_err(|e| e.to_string())?;
        let shape = |c: &Configuration| -> Vec<_> {
            c.members
                .iter()
                .map(|(&id, m)| (id, m.member_type, m.peer.clone(), m.becoming, c.priority_of(id)))
                .collect()
        };
        // The first leader's settings do not count as a change.
        let retimed = self.shape.settings.is_some() && self.shape.settings != next.settings;
        // An operator may also confirm the type that automatic replacement has given a member.
        let is_confirmed = next.index == entry.index && next.reason.ends_with("by request");
        let expected = if shape(&self.shape) == shape(&next) && !retimed && !is_confirmed {
            self.shape.index
        } else {
            entry.index
        };
        if next.index != expected {
            let (from, to) = (&self.shape, &next);
            return Err(format!("CONFIGURATION INDEX: {from:?} became {to:?} at {}", entry.index));
        }
        self.shape = next;
        Ok(())
    }

    /// Checks that servers that have applied the same entries have the same state.
    fn check_state(&self, server: &Server) -> Result<(), String> {
        let Some(executor) = server.executor() else { return Ok(()) };
        let (applied, state) = (executor.applied(), (executor.digest(), executor.time()));
        match self.digests.get(&applied) {
            Some(&known) if known != state => {
                let ((own, time), (digest, at)) = (state, known);
                let id = server.id;
                Err(format!(
                    "STATE DIVERGED: server {id} at {applied}: {own:08x} at {time}, not \
                     {digest:08x} at {at}"
                ))
            }
            _ => Ok(()),
        }
    }

    /// Checks that an answer is the state at the index that it names.
    pub(crate) fn check_answer(
        &self,
        key: &[u8],
        index: Index,
        version: Option<u64>,
    ) -> Result<(), String> {
        let empty = [(0, None)];
        let history = self.versions.get(key).map_or(empty.as_slice(), Vec::as_slice);
        let expected = history.iter().rev().find(|&&(from, _)| from <= index).and_then(|&(_, v)| v);
        if expected == version {
            return Ok(());
        }
        Err(format!(
            "WRONG STATE: key {key:?} at index {index} is version {version:?}, not {expected:?}"
        ))
    }

    /// Checks that all servers have the same complete state at the end.
    pub(crate) fn check_end(&self, servers: &[&Server]) -> Result<(), String> {
        let first = servers[0].executor().ok_or("a state machine is still lent out at the end")?;
        for server in &servers[1..] {
            let executor =
                server.executor().ok_or("a state machine is still lent out at the end")?;
            if executor.applied() != first.applied() || executor.machine() != first.machine() {
                return Err(format!("STATE DIVERGED AT THE END: server {}", server.id));
            }
        }
        Ok(())
    }
}

/// Returns the index of the latest configuration in this storage.
fn latest_configuration(storage: &Storage) -> Index {
    let told =
        decode::<(Index, Configuration)>(storage.configuration()).map_or(0, |(index, _)| index);
    let is_one = |index: &Index| match storage.lookup(*index) {
        Ok(Lookup::Entry(entry)) => entry.kind == Kind::Configuration as u8,
        _ => false,
    };
    let settled = storage.snapshot().map_or(0, |s| s.index);
    // A snapshot contains the configuration of its time.
    let logged = (told.max(settled) + 1..=storage.last_index()).rev().find(is_one);
    logged.unwrap_or(told.max(settled))
}

/// Returns the keys with a TTL that exist.
pub(crate) fn brief_keys(executor: &Executor<Store>) -> Vec<Vec<u8>> {
    let (prefix, limit) = (BRIEF.as_bytes().to_vec(), u64::MAX);
    let listing =
        Listing { prefix, start: None, limit, max_bytes: u64::MAX, separator: None, values: false };
    let answer = executor.query(&encode_operation(&Query::List(listing))).unwrap_or_default();
    let Some(Answer::Page { items, .. }) = decode_query_output::<Store>(&answer) else {
        return Vec::new();
    };
    let key = |listed| if let Listed::Key(item) = listed { Some(item.key) } else { None };
    items.into_iter().filter_map(key).collect()
}

fn version_of(executor: &Executor<Store>, key: &[u8]) -> Option<u64> {
    let answer = executor.query(&encode_operation(&Query::Get { key: key.to_vec() }))?;
    match decode_query_output::<Store>(&answer) {
        Some(Answer::Value { item, .. }) => item.map(|i| i.version),
        _ => None,
    }
}

/// Decodes the answer to a `Get` into version and value.
pub(crate) fn decode_get(output: &Outcome) -> Option<(u64, Vec<u8>)> {
    let Outcome::Output(bytes) = output else { panic!("malformed") };
    match decode_query_output::<Store>(bytes) {
        Some(Answer::Value { item, .. }) => item.map(|i| (i.version, i.value)),
        other => panic!("not the answer to a get: {other:?}"),
    }
}
