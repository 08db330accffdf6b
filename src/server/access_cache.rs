//! The copy of roles and tokens by which a server recognises its callers, and its limits for each
//! token.
//!
//! The copy may lag behind the leader's. That delays no revocation of a command or a query: the
//! engine checks these again, by the state that serves them.

use crate::clock;
use async_channel::{Receiver, Sender};
use copycat_protocol::Index;
use copycat_protocol::access::{Access, AccessError, Token, TokenId};
use copycat_protocol::limits::{Limit, Usage};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The default number of connections that one token may have to a server.
pub(super) const CONNECTIONS: usize = Limit::TokenConnections.row().default;
/// The interval at which a server without a current state asks the leader for the table, unless a
/// request needs it sooner.
pub(super) const ASK_EVERY: Duration = Duration::from_secs(1);
const SECOND: Duration = Duration::from_secs(1);

/// The last one to check the rights of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checker {
    /// This cache, for monitoring and for all that it refuses.
    AccessCache,
    /// The engine, for commands and queries.
    Engine,
}

/// Roles and tokens as a server knows them. Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct AccessCache(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    access: Arc<Access>,
    /// A channel that is closed and replaced when the table changes.
    change: (Sender<()>, Receiver<()>),
    /// False while the table is that of the log at the start, which may be old or not committed.
    confirmed: bool,
    /// True if this server applies the log, and has caught up since it began to.
    follows: bool,
    ask_at: Duration,
    /// True if the last question to the leader was answered.
    was_answered: bool,
    /// Log time minus monotonic time in milliseconds, at least.
    offset: i128,
    /// The latest log time that the leader has named.
    leader_time: u64,
    /// True if nobody is let in until tokens are on.
    awaits_tokens: bool,
    connections: usize,
    uses: HashMap<TokenId, Use>,
}

#[derive(Debug, Default)]
struct Use {
    connections: usize,
    /// The Unix time in milliseconds at which its last connection ended.
    last_ms: u64,
    /// The time at which the token's requests so far would be over, at its rate.
    paid_at: Duration,
    /// The last even and the last odd second with requests, each with their number.
    seconds: [(u64, u64); 2],
}

impl State {
    fn learn(&mut self, access: &Arc<Access>, confirmed: bool) {
        if access.index() > self.access.index() || confirmed && !self.confirmed {
            if self.confirmed && self.access.is_enabled() && !access.is_enabled() {
                tracing::warn!(
                    "tokens were turned off, so every client has all rights: copycat auth enable"
                );
            }
            self.access = access.clone();
            self.change = async_channel::bounded(1);
            self.uses.retain(|&id, _| access.token(id).is_some());
        }
        self.confirmed |= confirmed;
        self.awaits_tokens &= !(self.confirmed && self.access.is_enabled());
    }
}

fn offset((time, at): (u64, Duration)) -> i128 {
    i128::from(time) - at.as_millis().cast_signed()
}

impl AccessCache {
    /// Creates a cache with the table at the end of the log, and a limit of connections per token.
    pub(crate) fn new(logged: Access, awaits_tokens: bool, connections: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            access: Arc::new(logged),
            change: async_channel::bounded(1),
            confirmed: false,
            follows: false,
            ask_at: Duration::ZERO,
            was_answered: false,
            offset: offset((0, clock::monotonic())),
            leader_time: 0,
            awaits_tokens,
            connections,
            uses: HashMap::new(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the applied table, and a log time with its monotonic time. `ready` says that the
    /// server has caught up.
    pub(crate) fn follow(&self, applied: &Arc<Access>, ready: bool, clock: (u64, Duration)) {
        let mut state = self.lock();
        state.learn(applied, ready);
        state.follows |= ready;
        state.offset = if state.follows { offset(clock) } else { state.offset.max(offset(clock)) };
    }

    /// Records that this server applies no entries.
    pub(crate) fn lose_state(&self) {
        self.lock().follows = false;
    }

    /// Records the leader's log time, and its table if that is another one.
    pub(crate) fn learn(&self, access: Option<Access>, time: u64) {
        let mut state = self.lock();
        let least = offset((time, clock::monotonic()));
        // Log time may have stood still while the others were down.
        let is_news = time > state.leader_time && !state.follows;
        state.offset = if is_news { least } else { state.offset.max(least) };
        state.leader_time = state.leader_time.max(time);
        if let Some(access) = access {
            state.learn(&Arc::new(access), true);
        }
    }

    /// Returns the table, and the estimated log time.
    pub(crate) fn table(&self) -> (Arc<Access>, u64) {
        let state = self.lock();
        let time = state.offset + clock::monotonic().as_millis().cast_signed();
        (state.access.clone(), u64::try_from(time).unwrap_or(0))
    }

    /// Returns a channel that closes at the next change of the table.
    pub(crate) fn next_change(&self) -> Receiver<()> {
        self.lock().change.1.clone()
    }

    /// Returns the index of the table, if it is known to be committed.
    pub(crate) fn confirmed(&self) -> Option<Index> {
        let state = self.lock();
        state.confirmed.then(|| state.access.index())
    }

    /// Returns whether this server knows that callers need no token.
    pub(crate) fn is_open(&self) -> bool {
        let state = self.lock();
        state.follows && !state.awaits_tokens && !state.access.is_enabled()
    }

    /// Returns whether nobody is let in, since tokens are about to be turned on.
    pub(crate) fn awaits_tokens(&self) -> bool {
        let state = self.lock();
        state.awaits_tokens && !state.access.is_enabled()
    }

    /// Returns whether the leader must be asked before the table is used. That stays so while
    /// somebody asks, since the table may be of any age.
    pub(crate) fn is_due(&self, checker: Checker, now: impl FnOnce() -> Duration) -> bool {
        let state = self.lock();
        !state.follows
            && (checker == Checker::AccessCache && state.was_answered || now() >= state.ask_at)
    }

    /// Records the end of a question to the leader. One that does not answer must not hold up every
    /// request.
    pub(crate) fn note_asked(&self, was_answered: bool, now: Duration) {
        let mut state = self.lock();
        if state.confirmed {
            state.was_answered = was_answered;
            state.ask_at = now + ASK_EVERY;
        }
    }

    /// Counts a request against its token's rate. The requests of one second may come at once (the
    /// generic cell rate algorithm, ITU-T I.371).
    pub(crate) fn count(&self, token: &Token, now: Duration) -> Result<(), AccessError> {
        let Some(cost) = SECOND.checked_div(token.requests_per_second) else { return Ok(()) };
        let mut state = self.lock();
        let used = state.uses.entry(token.id).or_default();
        let paid_at = used.paid_at.max(now) + cost;
        if paid_at > now + SECOND {
            return Err(AccessError::TooFast);
        }
        used.paid_at = paid_at;
        let (second, count) = &mut used.seconds[usize::from(now.as_secs() % 2 == 1)];
        *count = if *second == now.as_secs() { *count + 1 } else { 1 };
        *second = now.as_secs();
        Ok(())
    }

    /// Returns the last use of each token at this server. One with a connection is in use now.
    pub(crate) fn uses(&self, wall_ms: u64) -> Vec<(TokenId, u64)> {
        let last = |used: &Use| if used.connections > 0 { wall_ms } else { used.last_ms };
        self.lock().uses.iter().map(|(&id, used)| (id, last(used))).filter(|it| it.1 > 0).collect()
    }

    /// Returns the usage of the limits on roles and tokens, and of those of each token.
    pub(crate) fn limits(&self, now: Duration) -> Vec<Usage> {
        let State { access, connections, uses, .. } = &*self.lock();
        let tokens = access.tokens().len();
        let roles = access.roles().len();
        let mut all = vec![Limit::Tokens.fixed(tokens), Limit::Roles.fixed(roles)];
        for (&id, used) in uses {
            let recent = used.seconds.iter().filter(|(second, _)| second + 1 >= now.as_secs());
            let rate = recent.map(|&(_, count)| count).max().unwrap_or(0);
            all.extend(
                access.token(id).map(|it| Limit::TokenRate.at(rate, it.requests_per_second)),
            );
            all.push(Limit::TokenConnections.at(used.connections, *connections));
        }
        all
    }

    /// Counts a connection for each of a caller's tokens, until the result is dropped. Only the
    /// oldest one limits it, so that a further binding locks nobody out.
    pub(crate) fn connect(&self, tokens: &[TokenId]) -> Result<Connected, AccessError> {
        let mut state = self.lock();
        let most = state.connections;
        let oldest = tokens.first().and_then(|token| state.uses.get(token));
        if oldest.map_or(0, |used| used.connections) >= most {
            return Err(AccessError::TooManyConnections);
        }
        for &token in tokens {
            state.uses.entry(token).or_default().connections += 1;
        }
        Ok(Connected(self.clone(), tokens.into()))
    }
}

/// One of the connections of a token.
#[derive(Debug)]
pub(crate) struct Connected(AccessCache, Box<[TokenId]>);

impl Drop for Connected {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        for token in &self.1 {
            if let Some(used) = state.uses.get_mut(token) {
                used.connections = used.connections.saturating_sub(1);
                used.last_ms = clock::wall_ms();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_protocol::access::{AccessChange, NewToken};

    fn enabled(index: Index) -> Access {
        Access::default().changed(AccessChange::Enable([1; 32]), 0, (index, 0)).unwrap()
    }

    #[test]
    fn rate_allows_one_second_at_once_and_saves_up_no_more() {
        let new = NewToken { requests_per_second: 10, ..NewToken::admin([2; 32]) };
        let access = enabled(1).changed(AccessChange::CreateToken(new), 1, (2, 0)).unwrap();
        let access_cache = AccessCache::new(access.clone(), false, 1);
        let passed = |id, ms| {
            let one =
                || access_cache.count(access.token(id).unwrap(), Duration::from_millis(ms)).is_ok();
            (0..100).filter(|_| one()).count()
        };
        assert_eq!([0, 99, 300, 9000].map(|ms| passed(2, ms)), [10, 0, 3, 10]);
        assert_eq!(passed(1, 9000), 100);
        for (second, rate) in [(10, 10), (11, 0)] {
            assert!(access_cache.limits(SECOND * second).contains(&Limit::TokenRate.at(rate, 10)));
        }
    }

    #[test]
    fn last_checker_asks_each_time_unless_the_leader_has_just_failed() {
        let access_cache = AccessCache::new(enabled(9), false, 1);
        let due = |ms| {
            [Checker::AccessCache, Checker::Engine]
                .map(|by| access_cache.is_due(by, || Duration::from_millis(ms)))
        };
        access_cache.note_asked(false, SECOND);
        assert_eq!(due(1999), [true, true], "the table may not be committed");
        access_cache.learn(Some(enabled(9)), 0);
        for was_answered in [false, true] {
            access_cache.note_asked(was_answered, SECOND);
            assert_eq!([1999, 2000].map(due), [[was_answered, false], [true, true]]);
        }
        access_cache.follow(&Arc::default(), true, (0, Duration::ZERO));
        assert_eq!(due(2000), [false, false]);
    }

    #[test]
    fn estimate_of_the_time_goes_back_only_for_a_new_entry() {
        const DAY: u32 = 86_400_000;
        let access_cache = AccessCache::new(enabled(9), false, 1);
        access_cache.learn(None, 5);
        access_cache.lock().offset += i128::from(DAY);
        let days = [5, 6].map(|time| {
            access_cache.learn(None, time);
            access_cache.table().1 / u64::from(DAY)
        });
        assert_eq!(days, [1, 0]);
    }

    #[test]
    fn server_that_loads_a_snapshot_asks_the_leader_until_it_has_caught_up() {
        let (access_cache, clock) =
            (AccessCache::new(Access::default(), false, 1), (0, Duration::ZERO));
        access_cache.follow(&Arc::default(), true, clock);
        access_cache.lose_state();
        for ready in [false, true] {
            assert!(
                !access_cache.is_open() && access_cache.is_due(Checker::AccessCache, || SECOND)
            );
            access_cache.follow(&Arc::default(), ready, clock);
        }
        assert!(access_cache.is_open());
    }

    #[test]
    fn logged_table_holds_until_the_server_has_caught_up() {
        let (access_cache, clock) = (AccessCache::new(enabled(9), false, 1), (0, Duration::ZERO));
        access_cache.follow(&Arc::default(), false, clock);
        assert!(access_cache.table().0.is_enabled() && access_cache.confirmed().is_none());
        access_cache.follow(&Arc::default(), true, clock);
        assert!(access_cache.is_open(), "entry 9 was replaced");
        access_cache.learn(Some(enabled(12)), 0);
        access_cache.follow(&Arc::default(), true, clock);
        assert!(!access_cache.is_open(), "the leader's table is newer than the applied one");
    }
}
