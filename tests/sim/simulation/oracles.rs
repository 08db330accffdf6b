//! Promises about time, checked from outside: leases that overlap, votes and candidacies that come
//! too early, rounds that justify the end of a session, requests that are never answered, and
//! answers that go back in time.
//!
//! A stale answer is rare, but the broken promise behind it is not. Therefore each promise is
//! checked after every step.

use crate::simulation::server::{Server, SimInput};
use copycat_engine::{
    Consistency, Index, Input, MemberType, Message, Reply, RequestId, Role, ServerId, SessionId,
    Status, Term,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum age in microseconds of a request that a live server still has when everything is quiet.
const PATIENCE: u64 = 5_000_000;
/// The same in runs that change the election timeout. A command that came too early is held for two
/// of these timeouts, of up to 2.5 s each.
const LONG_PATIENCE: u64 = 10_000_000;

/// The part of an input that permits or forbids what its step does.
pub(crate) struct Cue {
    /// The sender and the term of a leader's append or configuration.
    leads: Option<(ServerId, Term)>,
    /// True if the leader asked for this election.
    transfer: bool,
    /// The sender, term and round of a reply to a heartbeat.
    reply: Option<(ServerId, Term, u64)>,
    /// The voters at the arrival of the input. The step may change them.
    voters: Vec<ServerId>,
    /// The index through which the leader says that this server must get its log back.
    recover_to: Option<Index>,
    /// True if it has that log already, and votes.
    is_recovered: bool,
}

impl Cue {
    pub(crate) fn of(server: &Server, input: Option<&SimInput>) -> Self {
        let mut cue = Self {
            leads: None,
            transfer: false,
            reply: None,
            voters: Vec::new(),
            recover_to: None,
            is_recovered: false,
        };
        let Some(Input::Message { from, message, .. }) = input else { return cue };
        let own = server.engine.as_ref().map_or(0, |e| e.storage().meta().term);
        if let Message::Append { term, recover_to, .. } = *message {
            cue.recover_to = recover_to;
            cue.is_recovered =
                server.engine.as_ref().zip(recover_to).is_some_and(|(engine, to)| {
                    let log = engine.storage();
                    !log.meta().lost && log.durable_index() >= to && log.term(to) == Some(term)
                });
        }
        match *message {
            Message::Append { term, .. } | Message::Configure { term, .. } if term >= own => {
                cue.leads = Some((*from, term));
            }
            Message::TimeoutNow { .. } | Message::Vote { transfer: true, .. } => {
                cue.transfer = true;
            }
            Message::AppendReply { term, round, .. } => {
                cue.reply = Some((*from, term, round));
                cue.voters =
                    server.engine.iter().flat_map(|e| e.configuration().voters()).collect();
            }
            _ => {}
        }
        cue
    }
}

/// The state of a server after its last step. Times are those of its own clock.
#[derive(Debug, Default, Clone)]
struct Watched {
    term: Term,
    vote: ServerId,
    role: Option<Role>,
    /// The time at which it last accepted something from a leader, in any life.
    heard: Option<Duration>,
    /// True if that leader has refused a connection since.
    was_refused: bool,
    started: Duration,
    /// True if it had promised nothing when it was started.
    fresh: bool,
    /// The election timeout of the last configuration that it knows to be committed.
    t: Duration,
    /// The index of its last sequential answer, since its disk was last in doubt.
    answered: Index,
}

/// A leader's rounds of heartbeats.
#[derive(Debug, Default)]
struct Rounds {
    last: u64,
    /// The sessions that were overdue when each round began.
    overdue: BTreeMap<u64, BTreeSet<SessionId>>,
    replies: BTreeMap<ServerId, u64>,
    /// The rounds that a majority had answered, with the simulated time at which this happened.
    confirmed: Vec<(u64, u64)>,
    /// The times at which the leader was the only voter, so that it needed no replies.
    alone: BTreeSet<u64>,
    /// The index of the last decided change, and the voters after it.
    voters: Option<(Index, Vec<ServerId>)>,
}

#[derive(Debug)]
pub(crate) struct Oracles {
    t: Duration,
    /// True if clocks jump, so that no promise that relies on them holds.
    jumps: bool,
    watched: Vec<Watched>,
    /// The requests that servers have not answered, with the time of their arrival.
    asked: BTreeMap<(usize, RequestId), u64>,
    /// The changes of the configuration. They are decided in order, and each may wait for voters,
    /// so one counts as arriving when the one before it is answered.
    changes: BTreeSet<(usize, RequestId)>,
    /// The time of the current step.
    time: u64,
    /// The last round at the first arrival of each query at a term's leader. It may be doubled.
    queries: BTreeMap<(usize, Term, RequestId), u64>,
    /// Those terms and rounds for the linearizable answers of the current step.
    reads: Vec<(Term, u64)>,
    rounds: BTreeMap<Term, Rounds>,
    /// The terms of the log of each term's leader when it was elected, by index.
    logs: BTreeMap<Term, Vec<Term>>,
    /// The configurations on which a change was requested by force.
    pub forced: BTreeSet<Index>,
}

impl Oracles {
    /// Returns the number of servers.
    pub(crate) fn servers(&self) -> usize {
        self.watched.len()
    }

    pub(crate) fn new(servers: usize, t: Duration, jumps: bool) -> Self {
        let watched = vec![Watched::default(); servers];
        Self {
            t,
            jumps,
            watched,
            asked: BTreeMap::new(),
            changes: BTreeSet::new(),
            time: 0,
            queries: BTreeMap::new(),
            reads: Vec::new(),
            rounds: BTreeMap::new(),
            logs: BTreeMap::new(),
            forced: BTreeSet::new(),
        }
    }

    pub(crate) fn started(&mut self, server: &Server, time: u64) {
        let (now, status) = (server.now(time).monotonic, server.engine().status());
        let w = &mut self.watched[server.id as usize - 1];
        (w.term, w.vote, w.role) = (status.term, status.vote, Some(status.role));
        (w.started, w.fresh) = (now, status.term == 0 && !status.lost_log);
        w.was_refused = false;
        // An empty directory knows of no leader, and nobody counts its vote.
        w.heard.take_if(|_| w.fresh);
    }

    /// Handles the end of a server's process, or a power cut.
    pub(crate) fn down(&mut self, at: usize, power: bool) {
        self.asked.retain(|&(asked, _), _| asked != at);
        self.reads.clear();
        if power {
            self.watched[at].answered = 0;
        }
    }

    pub(crate) fn refused_by_leader(&mut self, at: usize) {
        self.watched[at].was_refused = true;
    }

    /// Handles a disk that was replaced, or a log that is lost.
    pub(crate) fn forget(&mut self, at: usize) {
        self.watched[at] = Watched { heard: self.watched[at].heard, ..Watched::default() };
    }

    pub(crate) fn asked(&mut self, at: usize, input: Option<&SimInput>, time: u64) {
        self.time = time;
        if let Some(&Input::Change { id, .. }) = input {
            self.changes.insert((at, id));
        }
        if let Some(&Input::Query { id, .. }) = input
            && let Watched { term, role: Some(Role::Leader), .. } = self.watched[at]
        {
            self.queries.entry((at, term, id)).or_insert(self.rounds.entry(term).or_default().last);
        }
        match input {
            Some(
                &Input::Submit { id, .. }
                | &Input::Query { id, .. }
                | &Input::Change { id, .. }
                | &Input::Transfer { reply: Some(id), .. },
            ) => drop(self.asked.insert((at, id), time)),
            Some(Input::Cancel(id)) => drop(self.asked.remove(&(at, *id))),
            _ => {}
        }
    }

    /// Returns the requests that running servers have not answered.
    pub(crate) fn unanswered(&self) -> impl Iterator<Item = RequestId> {
        self.asked.keys().map(|&(_, request)| request)
    }

    /// Checks that a sequential answer is never from an earlier state than a previous answer of
    /// this server.
    pub(crate) fn answered(
        &mut self,
        server: &Server,
        id: RequestId,
        response: Option<&Reply>,
    ) -> Result<(), String> {
        let at = server.id as usize - 1;
        self.asked.remove(&(at, id));
        if self.changes.remove(&(at, id)) {
            for &later in self.changes.range((at, id)..(at + 1, 0)) {
                self.asked.entry(later).and_modify(|since| *since = self.time);
            }
        }
        let by_round = response.is_some_and(|r| r.consistency == Some(Consistency::Linearizable));
        let term = self.watched[at].term;
        let last = self.queries.get(&(at, term, id)).filter(|_| by_round);
        self.reads.extend(last.map(|&last| (term, last)));
        let Some(response) = response.filter(|r| r.consistency == Some(Consistency::Sequential))
        else {
            return Ok(());
        };
        let w = &mut self.watched[at];
        let votes = server
            .engine
            .as_ref()
            .is_some_and(|e| e.status().member_type == Some(MemberType::Active));
        if votes && response.index < w.answered {
            let (now, before) = (response.index, w.answered);
            return Err(format!(
                "WENT BACK: server {} answers from {now} after {before}",
                server.id
            ));
        }
        w.answered = if votes { response.index } else { 0 };
        Ok(())
    }

    /// Checks the server that has just stepped, and its leases against those of the others.
    pub(crate) fn stepped(
        &mut self,
        servers: &[Server],
        at: usize,
        status: &Status,
        cue: &Cue,
        time: u64,
    ) -> Result<(), String> {
        let (engine, now) = (servers[at].engine(), servers[at].now(time).monotonic);
        let alone = engine.committed_configuration().voters().eq([status.id]);
        // A leader that loses its vote has no lease that others must wait for.
        let led = cue.leads.filter(|&(leader, _)| engine.configuration().is_voter(leader));
        let settings = engine.committed_configuration().settings.as_ref();
        let t = settings.map(|s| s.election_timeout);
        // The step in which a leader steps down counts, too.
        let was_leader = self
            .watched
            .get(at)
            .is_some_and(|w| w.role == Some(Role::Leader) && w.term == status.term);
        self.abstains(at, cue, status)?;
        self.early(at, led, cue.transfer, status, (alone, t), now)?;
        if status.role == Role::Leader || was_leader {
            self.leads(&servers[at], time, cue);
            self.keeps_quorum(&servers[at], status.term)?;
        }
        self.confirms_reads()?;
        let term_of_last = engine.storage().last_term();
        if term_of_last > status.term {
            return Err(format!(
                "TERM BEHIND: server {} is in term {}, its log in {term_of_last}",
                at + 1,
                status.term
            ));
        }
        self.leases(servers, time)
    }

    /// Checks that a majority has answered a round that began after each read arrived.
    fn confirms_reads(&mut self) -> Result<(), String> {
        for (term, last) in self.reads.drain(..) {
            let rounds = self.rounds.entry(term).or_default();
            if rounds.alone.is_empty() && rounds.confirmed.last().is_none_or(|it| it.0 <= last) {
                return Err(format!("READ WITHOUT A ROUND: none after {last} in term {term}"));
            }
        }
        Ok(())
    }

    /// Checks that a server which lacks entries that it acknowledged knows so once its leader has
    /// said it, and that it does not vote meanwhile. One that has them back keeps its vote.
    fn abstains(&self, at: usize, cue: &Cue, status: &Status) -> Result<(), String> {
        let (w, id) = (&self.watched[at], status.id);
        if status.lost_log && status.vote != 0 && (status.term, status.vote) != (w.term, w.vote) {
            return Err(format!("VOTED WITHOUT ITS LOG: server {id} in term {}", status.term));
        }
        // A new reserve member gives up its log in any step, whatever the input is.
        let needs_log = status.member_type != Some(MemberType::Reserve);
        if cue.is_recovered && status.lost_log && needs_log {
            return Err(format!("LOSS WITHOUT CAUSE: server {id} has {:?}", cue.recover_to));
        }
        let follows = cue.leads == status.leader.map(|leader| (leader, status.term));
        let owed = cue.recover_to.filter(|_| follows && cue.leads.is_some());
        let votes = status.member_type == Some(MemberType::Active) && !status.lost_log;
        if votes && owed > Some(status.last_index) {
            return Err(format!("LOSS IGNORED: server {id} was told {owed:?}: {status:?}"));
        }
        Ok(())
    }

    /// Checks that a leader changes the voters only if a majority of the new ones has answered it
    /// in its term, unless it is forced to.
    fn keeps_quorum(&mut self, server: &Server, term: Term) -> Result<(), String> {
        let (current, rounds) =
            (server.engine().configuration(), self.rounds.entry(term).or_default());
        if rounds.voters.as_ref().is_some_and(|(index, _)| *index == current.index) {
            return Ok(());
        }
        let voters: Vec<ServerId> = current.voters().collect();
        let Some((index, before)) = rounds.voters.replace((current.index, voters.clone())) else {
            return Ok(());
        };
        let there = voters.iter().filter(|&v| *v == server.id || rounds.replies.contains_key(v));
        if before == voters || self.forced.contains(&index) || there.count() > voters.len() / 2 {
            return Ok(());
        }
        Err(format!("QUORUM GIVEN UP: {before:?} became {voters:?}, heard {:?}", rounds.replies))
    }

    /// Checks that a server casts no vote, not even for itself, and does not stand within T of a
    /// leader's last append or of its own start. After a refused connection, that is T/4.
    fn early(
        &mut self,
        at: usize,
        leads: Option<(ServerId, Term)>,
        transfer: bool,
        status: &Status,
        (alone, t): (bool, Option<Duration>),
        now: Duration,
    ) -> Result<(), String> {
        let (w, t) = (&mut self.watched[at], t.unwrap_or(self.t));
        // If the timeout has just changed, only the shorter one is binding.
        let t = std::mem::replace(&mut w.t, t).min(t);
        if let Some((leader, term)) = leads
            && status.term == term
            && status.leader == Some(leader)
        {
            (w.heard, w.was_refused) = (Some(now), false);
        }
        if status.role == Role::Leader {
            // Earlier leaders have no lease any more.
            w.heard = None;
        }
        let stood = status.role == Role::Candidate && w.role == Some(Role::Follower);
        let voted = status.vote != 0 && (status.term, status.vote) != (w.term, w.vote);
        // A single voter does not wait after a start, except for a leader that it has heard.
        let waits_from = if w.fresh || alone { None } else { Some(w.started) };
        let after = w.heard.max(waits_from);
        let early = after.is_some_and(|after| now < after + if w.was_refused { t / 4 } else { t });
        // A leader that votes for another server gives up its lease by that.
        let broken = (stood || voted && w.role != Some(Role::Leader)) && early && !transfer;
        let report = broken.then(|| {
            let what = if voted { "VOTED EARLY" } else { "STOOD EARLY" };
            format!(
                "{what}: server {} for {} in term {}: {w:?}, now {now:?}",
                at + 1,
                status.vote,
                status.term
            )
        });
        (w.term, w.vote, w.role) = (status.term, status.vote, Some(status.role));
        report.map_or(Ok(()), Err)
    }

    /// Checks that no server leads a higher term while another one still has a lease by its own
    /// clock.
    fn leases(&self, servers: &[Server], time: u64) -> Result<(), String> {
        if self.jumps {
            return Ok(());
        }
        let leaders = || {
            servers.iter().filter(|s| s.engine.as_ref().is_some_and(|e| e.role() == Role::Leader))
        };
        if leaders().nth(1).is_none() {
            return Ok(());
        }
        let newest = leaders().max_by_key(|s| s.engine().status().term).expect("two of them");
        for old in leaders().filter(|s| s.engine().status().term < newest.engine().status().term) {
            let now = old.now(time).monotonic;
            if let Some(end) = old.engine().lease_until().filter(|&end| now < end) {
                let (a, b) = (old.engine().status(), newest.engine().status());
                return Err(format!(
                    "LEASE OVERLAPS: server {} leads term {} with a lease for {:?} more, server {} \
                     leads term {}",
                    a.id,
                    a.term,
                    end - now,
                    b.id,
                    b.term
                ));
            }
        }
        Ok(())
    }

    /// Records a leader's rounds and its log.
    fn leads(&mut self, server: &Server, time: u64, cue: &Cue) {
        let engine = server.engine();
        let storage = engine.storage();
        let term = storage.meta().term;
        self.logs.entry(term).or_insert_with(|| {
            (1..=storage.last_index()).map(|index| storage.term(index).unwrap_or(0)).collect()
        });
        let rounds = self.rounds.entry(term).or_default();
        if engine.configuration().voters().eq([server.id]) {
            rounds.alone.insert(time);
        }
        let Some((from, _, round)) = cue.reply.filter(|&(_, of, _)| of == term) else { return };
        let seen = rounds.replies.entry(from).or_default();
        *seen = round.max(*seen);
        let mut answered: Vec<u64> = cue
            .voters
            .iter()
            .map(|v| {
                if *v == server.id {
                    rounds.last
                } else {
                    rounds.replies.get(v).copied().unwrap_or(0)
                }
            })
            .collect();
        answered.sort_unstable();
        // At most half of the voters, rounded down, may be behind the round that a majority has
        // answered.
        let majority = answered[(answered.len() - 1) / 2];
        if rounds.confirmed.last().is_none_or(|&(last, _)| last < majority) {
            rounds.confirmed.push((majority, time));
        }
    }

    /// Records a heartbeat that leaves a leader. Its round has begun in this very step.
    pub(crate) fn sends(&mut self, server: &Server, message: &Message) {
        let &Message::Append { term, round, .. } = message else { return };
        let rounds = self.rounds.entry(term).or_default();
        if round <= rounds.last {
            return;
        }
        rounds.last = round;
        // If the state is lent out, nothing is known, and every session counts as overdue.
        let Some(executor) = server.executor() else {
            rounds.overdue.insert(round, BTreeSet::from([SessionId::MAX]));
            return;
        };
        let (clock, _) = server.engine().status().clock;
        let sessions = executor.sessions().list(0, usize::MAX);
        let overdue: BTreeSet<SessionId> = sessions
            .iter()
            .filter(|s| s.kept_at + s.timeout_ms <= clock)
            .map(|s| s.session)
            .collect();
        if !overdue.is_empty() {
            rounds.overdue.insert(round, overdue);
        }
    }

    /// Checks an entry that ended a session because it was overdue. A majority must have answered a
    /// round that began when the session was already overdue. `appended` is the time of the entry's
    /// append.
    pub(crate) fn ended(
        &self,
        session: SessionId,
        term: Term,
        appended: u64,
    ) -> Result<(), String> {
        let Some(rounds) = self.rounds.get(&term) else { return Ok(()) };
        if rounds.alone.contains(&appended) {
            return Ok(());
        }
        let confirmed = rounds
            .confirmed
            .iter()
            .rev()
            .find(|&&(_, at)| at <= appended)
            .map_or(0, |&(round, _)| round);
        let due =
            |set: &BTreeSet<SessionId>| set.contains(&session) || set.contains(&SessionId::MAX);
        if rounds.overdue.range(..=confirmed).any(|(_, set)| due(set)) {
            return Ok(());
        }
        Err(format!(
            "ENDED WITHOUT A ROUND: session {session} in term {term}, confirmed through round \
             {confirmed}, overdue {:?}",
            rounds.overdue
        ))
    }

    /// Checks that "matched through i" is true: up to there, the log equals that of the term's
    /// leader.
    pub(crate) fn matches(
        &self,
        server: &Server,
        term: Term,
        through: Index,
    ) -> Result<(), String> {
        let Some(log) = self.logs.get(&term) else { return Ok(()) };
        let storage = server.engine().storage();
        // If logs match, one equal entry implies that all before it are equal. A bounded number of
        // them is checked nevertheless.
        for index in through.saturating_sub(20).max(1)..=through {
            let leaders = log.get(index as usize - 1).copied().unwrap_or(term);
            let own = storage.term(index);
            if own != Some(leaders) {
                let id = server.id;
                return Err(format!(
                    "NOT MATCHED: server {id} acknowledges {through} in term {term}, but has \
                     {own:?} at {index}, not {leaders}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that these servers, which are up, have answered all requests.
    pub(crate) fn check_end(
        &self,
        members: &BTreeSet<usize>,
        retimed: bool,
        time: u64,
    ) -> Result<(), String> {
        let patience = if retimed { LONG_PATIENCE } else { PATIENCE };
        let old = self
            .asked
            .iter()
            .find(|&(&(at, _), &since)| members.contains(&at) && since + patience < time);
        match old {
            Some((&(at, request), since)) => Err(format!(
                "NEVER ANSWERED: request {request} at server {} since {since} µs",
                at + 1
            )),
            None => Ok(()),
        }
    }
}
