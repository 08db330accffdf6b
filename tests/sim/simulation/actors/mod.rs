//! Clients with sessions: numbered commands that are repeated until they are answered, keep-alives,
//! polls for events, locks and guarded writes. Some clients die and are never heard of again.

mod answers;
mod waits;

use crate::simulation::model::{EPHEMERAL, LOCKS, Model, OWN, SEMAPHORE};
use crate::simulation::server::SimInput;
use crate::simulation::tallies::{Counted, tally};
use copycat_engine::machine::{Ask, CompactionMode, StateMachine, encode_operation};
use copycat_engine::sessions::{KeepAlive, Submit};
use copycat_engine::{Consistency, Input, Query, RequestId, SessionId};
use copycat_store::{Command, Condition, LockMode, LockValue, Permits, Store, Target};
use copycat_testkit::Rng;
use std::collections::{BTreeMap, BTreeSet};

/// The lowest request id of an actor.
pub(crate) const FIRST: RequestId = 1 << 40;
/// Maximum timeout of a session in milliseconds.
pub(crate) const LONGEST_TIMEOUT: u64 = 6000;
/// Maximum number of numbered commands on their way at once.
const PIPELINE: u64 = 4;
/// Number of permits of the semaphore.
const PERMITS: u64 = 4;
/// Maximum lock delay of a session in milliseconds.
const LONGEST_DELAY: u64 = 3000;
/// Number of requests with idempotency keys that a client remembers, to repeat them.
const KEYED: usize = 4;
/// Prefix of the workload's keys.
const WATCHED: &str = "key-";

#[derive(Clone, Debug)]
enum What {
    Register {
        timeout_ms: u64,
        key: String,
        lock_delay_ms: u64,
    },
    /// A command with a sequence number or an idempotency key. With neither, it may be repeated
    /// without harm.
    Command {
        sequence: u64,
        key: Option<String>,
        command: Command,
    },
    Hosted(Command),
    KeepAlive {
        item: KeepAlive,
    },
    Poll {
        after: u64,
    },
    Close,
}

#[derive(Clone, Debug)]
struct Intent {
    session: SessionId,
    what: What,
    /// The time of the first attempt.
    since: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Actor {
    session: SessionId,
    timeout_ms: u64,
    next: u64,
    /// The sequence numbers that were answered.
    answered: BTreeSet<u64>,
    /// Those that it used twice, and for which one command was refused.
    twice: BTreeSet<u64>,
    /// All numbers up to this one were answered.
    contiguous: u64,
    acknowledged: u64,
    /// The client has all events up to this index.
    seen: u64,
    /// The index at which its watch was created, or 0 if it has none.
    watching: u64,
    /// True if changes were left out, and no resync has followed yet.
    has_gap: bool,
    tokens: BTreeMap<usize, u64>,
    /// Unanswered requests, by the id of their latest attempt.
    open: BTreeMap<RequestId, Intent>,
    kept_at: u64,
    dead: bool,
    /// Earlier requests with an idempotency key.
    keyed: Vec<Intent>,
    /// The command that is to end its last wait early.
    withdrawal: Option<Command>,
}

#[derive(Debug, Default)]
pub(crate) struct Actors {
    pub(crate) all: Vec<Actor>,
    next_request: RequestId,
    next_value: u64,
    counted: Counted,
    pub(crate) counts: BTreeMap<&'static str, u64>,
    /// True if event queues are so small that they overflow. Such runs also have downgrades, and
    /// requests that refuse deadlocks.
    pub(crate) limited: bool,
    /// True once feature level 5 is known to be in use.
    is_extended: bool,
    stopped: bool,
    /// The server that was last reported as the leader.
    pub(crate) leader: Option<u64>,
}

/// The next step for a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Next {
    Done,
    /// Repeat it later, as a new request.
    Again(RequestId),
}

impl Actors {
    pub(crate) fn new(count: u64, limited: bool) -> Self {
        Self { all: (0..count).map(|_| Actor::default()).collect(), limited, ..Self::default() }
    }

    pub(crate) fn of(&self, request: RequestId) -> usize {
        (request - FIRST) as usize % self.all.len()
    }

    /// Returns true if only a leader can carry out the request.
    pub(crate) fn wants_leader(&self, request: RequestId) -> bool {
        let intent = self.all[self.of(request)].open.get(&request);
        intent.is_some_and(|intent| !matches!(intent.what, What::Poll { .. }))
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn request(&mut self, actor: usize, intent: Intent) -> RequestId {
        self.next_request += 1;
        let request = FIRST + self.next_request * self.all.len() as u64 + actor as u64;
        self.all[actor].open.insert(request, intent);
        request
    }

    pub(crate) fn is_open(&self, request: RequestId) -> bool {
        self.all[self.of(request)].open.contains_key(&request)
    }

    /// Checks the counter and the queue against what the actors were told.
    pub(crate) fn check_end(&self, model: &Model) -> Result<(), String> {
        self.counted.check_end(&model.tallies)
    }

    /// Abandons all sessions from now on.
    pub(crate) fn stop(&mut self) {
        self.stopped = true;
        for actor in &mut self.all {
            actor.dead = true;
            actor.open.clear();
        }
    }

    /// Runs an actor's turn. Returns the requests that it begins.
    pub(crate) fn turn(&mut self, at: usize, time: u64, rng: &mut Rng) -> Vec<RequestId> {
        let actor = &mut self.all[at];
        if self.stopped {
            return Vec::new();
        }
        if actor.dead {
            // Another client takes its place.
            if rng.chance(1, 50) {
                *actor = Actor::default();
            }
            return Vec::new();
        }
        let session = actor.session;
        if session == 0 {
            if !actor.open.is_empty() {
                return Vec::new();
            }
            self.next_value += 1;
            let key = format!("register-{at}-{}", self.next_value);
            let timeout_ms = rng.range(1000, LONGEST_TIMEOUT);
            let delays = rng.chance(1, 3);
            let lock_delay_ms = if delays { rng.range(1, LONGEST_DELAY) } else { 0 };
            let what = What::Register { timeout_ms, key, lock_delay_ms };
            return vec![self.request(at, Intent { session: 0, what, since: time })];
        }
        let mut begun = Vec::new();
        if time >= actor.kept_at + actor.timeout_ms * 1000 / 3 {
            actor.kept_at = time;
            let (sequence, event_index) = (actor.contiguous, actor.seen);
            let item =
                KeepAlive { session, sequence, event_index, alive: true, ..KeepAlive::default() };
            actor.acknowledged = actor.acknowledged.max(sequence);
            begun.push(What::KeepAlive { item });
        }
        let room = actor.next - actor.contiguous < PIPELINE;
        match rng.below(40) {
            0 if rng.chance(1, 4) => {
                actor.dead = true;
                actor.open.clear();
                self.count("actors that die");
                return Vec::new();
            }
            1 if rng.chance(1, 4) => begun.push(What::Close),
            2..6 if actor.watching == 0 => {
                let (target, values, limit) = (Target::Prefix(WATCHED.into()), true, 10);
                // The second client is of the release before: a full queue ends its session.
                let command = match self.limited && at != 1 {
                    true => Command::Subscribe { target, values, limit },
                    false => Command::Watch { target, values, limit },
                };
                begun.push(What::Command { sequence: 0, key: None, command });
            }
            6..16 => {
                let polls = actor.open.values().any(|i| matches!(i.what, What::Poll { .. }));
                if actor.watching != 0 && !polls {
                    begun.push(What::Poll { after: actor.seen });
                }
            }
            18..32 if room => {
                if rng.chance(1, 8) {
                    self.next_value += 1;
                    let key = Some(format!("put-{}", self.next_value));
                    let command = self.put(format!("{OWN}{at}-keyed"), false);
                    let session = if rng.chance(1, 2) { session } else { 0 };
                    let what = What::Command { sequence: 0, key, command };
                    let intent = Intent { session, what, since: time };
                    let keyed = &mut self.all[at].keyed;
                    keyed.push(intent.clone());
                    if keyed.len() > KEYED {
                        keyed.remove(0);
                    }
                    return vec![self.request(at, intent)];
                }
                actor.next += 1;
                let sequence = actor.next;
                let mut commands = vec![self.command(at, rng)];
                // This client loses count, and sends another command with the same number.
                if rng.chance(1, 12) {
                    commands.push(self.command(at, rng));
                }
                begun.extend(commands.into_iter().map(|command| What::Command {
                    sequence,
                    key: None,
                    command,
                }));
            }
            // Repeat an idempotency key, perhaps long after. The reply is the first one, or the
            // command is carried out again.
            16..18 => {
                let keyed = &self.all[at].keyed;
                let old = keyed.get(rng.below(keyed.len().max(1) as u64) as usize);
                if let Some(old) =
                    old.filter(|old| old.session == 0 || old.session == session).cloned()
                {
                    return vec![self.request(at, Intent { since: time, ..old })];
                }
            }
            32..38 => {
                let command = self.lock(at, rng);
                begun.extend(self.around(at, command, rng));
            }
            _ => {}
        }
        begun
            .into_iter()
            .map(|what| self.request(at, Intent { session, what, since: time }))
            .collect()
    }

    fn put(&mut self, key: String, ephemeral: bool) -> Command {
        self.next_value += 1;
        let value = format!("v{}", self.next_value).into_bytes();
        let (content_type, condition) = (String::new(), Condition::Always);
        Command::Put {
            key: key.into_bytes(),
            value,
            content_type,
            ttl_ms: 0,
            ephemeral,
            keep: false,
            condition,
        }
    }

    fn command(&mut self, at: usize, rng: &mut Rng) -> Command {
        match rng.below(12) {
            8.. => {
                self.next_value += 1;
                let command = tally(self.next_value, rng);
                self.counted.asked(&command);
                command
            }
            0 => self.put(format!("{EPHEMERAL}{at}"), true),
            1 | 2 => {
                let which = rng.below(LOCKS.len() as u64) as usize;
                let lock = LOCKS[which];
                // The last token that it had, whether it is still valid or not.
                let token = self.all[at].tokens.get(&which).copied().unwrap_or(1);
                let command = Box::new(self.put(lock.to_string(), false));
                Command::Guarded { lock: lock.into(), token, command }
            }
            _ => self.put(format!("{OWN}{at}-{}", rng.below(3)), false),
        }
    }

    fn lock(&mut self, at: usize, rng: &mut Rng) -> Command {
        let which = rng.below(LOCKS.len() as u64) as usize;
        let lock: Vec<u8> = LOCKS[which].into();
        let held = self.all[at].tokens.get(&which).copied();
        if held.is_some() && rng.chance(1, 2) {
            Command::Unlock { lock, token: held }
        } else if self.limited && held.is_some() && rng.chance(1, 3) {
            Command::Downgrade { lock, token: held }
        } else {
            let mode = if rng.chance(1, 3) { LockMode::Shared } else { LockMode::Exclusive };
            let wait_ms = if rng.chance(1, 2) { rng.range(50, 2000) } else { 0 };
            let queue = rng.chance(1, 3);
            if which == SEMAPHORE {
                self.permits(at, (wait_ms, queue), rng)
            } else if self.limited && rng.chance(1, 2) {
                let (permits, value, refuse_deadlock) = (None, None, true);
                Command::Claim { lock, mode, wait_ms, queue, permits, value, refuse_deadlock }
            } else {
                Command::Acquire { lock, mode, wait_ms, queue }
            }
        }
    }

    /// Returns a request for permits, or a new value for the semaphore.
    fn permits(&mut self, at: usize, (wait_ms, queue): (u64, bool), rng: &mut Rng) -> Command {
        let lock: Vec<u8> = LOCKS[SEMAPHORE].into();
        self.next_value += 1;
        let bytes = format!("v{}", self.next_value).into_bytes();
        let value = LockValue { bytes, content_type: String::new() };
        if let Some(&token) = self.all[at].tokens.get(&SEMAPHORE)
            && rng.chance(1, 2)
        {
            return Command::SetLockValue { lock, token: rng.chance(2, 3).then_some(token), value };
        }
        // Each client usually wants the same number. Some are mistaken about the limit.
        let count = if rng.chance(1, 8) { rng.range(1, PERMITS) } else { 1 + at as u64 % 3 };
        let limit = if rng.chance(1, 8) { PERMITS + 1 } else { PERMITS };
        let (permits, value) = (Some(Permits { limit, count }), rng.chance(1, 2).then_some(value));
        Command::Claim {
            lock,
            mode: LockMode::Exclusive,
            wait_ms,
            queue,
            permits,
            value,
            refuse_deadlock: false,
        }
    }

    /// Returns the input that carries this request, or `None` if nobody needs it any more.
    pub(crate) fn input(&self, request: RequestId) -> Option<SimInput> {
        let intent = self.all[self.of(request)].open.get(&request)?;
        let session = intent.session;
        let submit = match &intent.what {
            &What::Register { timeout_ms, ref key, lock_delay_ms } => {
                let (name, key) = ("actor".into(), Some(key.clone()));
                Submit::Register { timeout_ms, name, key, lock_delay_ms }
            }
            What::Command { sequence, key, command } => Submit::Command {
                operation: encode_operation(command).into(),
                mode: Store::mode(command) as u8,
                session,
                sequence: *sequence,
                key: key.clone(),
            },
            What::Hosted(command) => Submit::Command {
                operation: encode_operation(command).into(),
                mode: CompactionMode::Snapshot as u8,
                session: match command {
                    Command::Wait { .. } => session,
                    _ => 0,
                },
                sequence: 0,
                key: None,
            },
            What::KeepAlive { item } => Submit::KeepAlive(*item),
            What::Close => Submit::Unregister { session },
            What::Poll { after } => {
                let ask = Ask::Events { session, after: Some(*after), bytes: 200 };
                // These reads bypass the request table, whose timeouts would hide one that a leader
                // forgets.
                let consistency = match request % 4 {
                    0 => Consistency::Linearizable,
                    _ => Consistency::Sequential,
                };
                let query = Query { consistency, index: session.max(*after), ask };
                return Some(Input::Query { id: request, query });
            }
        };
        Some(Input::Submit { id: request, submit })
    }

    /// Repeats a request that was not answered, or that reached a server that could not serve it.
    pub(crate) fn again(&mut self, request: RequestId) -> Next {
        let at = self.of(request);
        let Some(intent) = self.all[at].open.remove(&request) else { return Next::Done };
        // Keep-alives and polls are made anew, with what is known then.
        if matches!(intent.what, What::KeepAlive { .. } | What::Poll { .. }) {
            self.all[at].kept_at = 0;
            return Next::Done;
        }
        if let What::Command { sequence, .. } = intent.what
            && sequence != 0
            && (self.all[at].answered.contains(&sequence) || sequence <= self.all[at].contiguous)
        {
            return Next::Done;
        }
        self.count("actors repeat");
        Next::Again(self.request(at, intent))
    }
}
