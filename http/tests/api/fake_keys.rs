//! The keys of the in-memory backend.

use crate::fake::{Fake, STEP, Waiting};
use crate::state::State;
use async_std::task;
use async_trait::async_trait;
use copycat_http::{
    Answer, Caller, Changes, Command, Follow, Item, KeyRange, Keys, Listed, LockOutput,
    LockRequest, Operation, OperationOutput, Output, Predicate, Query, Read, Refusal, Reply, Scan,
    Watched, WatchedLock,
};
use copycat_protocol::store::limits::WHOLE_KEYS;
use copycat_protocol::store::{history, import::Imported};
use copycat_protocol::{locks::NewSession, store::Locked};
use std::time::{Duration, Instant};

#[async_trait]
impl Keys for Fake {
    fn reply_bytes(&self, _command: &Command) -> Option<u64> {
        None
    }

    async fn further_changes(
        &self,
        follow: Follow,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Changes>, Refusal> {
        self.changes(follow, wait, read).await
    }

    async fn watch_version(
        &self,
        key: Vec<u8>,
        version: u64,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal> {
        self.watch(key, Some(version), wait, read).await
    }

    async fn outage(&self) {
        std::future::pending::<()>().await;
    }

    async fn view(
        &self,
        _range: KeyRange,
        _at: Option<u64>,
        _read: Read,
    ) -> Option<Box<dyn copycat_http::KeyView>> {
        None
    }

    async fn command(
        &self,
        command: Command,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Output>, Refusal> {
        if let Some(exceeded) = self.state().exceeded.clone() {
            return Err(Refusal::Quota(exceeded.into()));
        }
        self.note_command(("command", &command, &caller, &timeout))?;
        if let Command::Put { key, .. } = &command {
            assert_ne!(key, b"panic", "as asked");
        }
        let mut state = self.state();
        state.timeouts.push(timeout);
        state.failing().map_or(Ok(()), Err)?;
        match &command {
            Command::SetQuota(quota) => {
                state.quotas.push(quota.clone());
                state.log(&command);
                Ok(state.answer(Output::Done))
            }
            _ if !command.is_composable() || command.is_rewrite() => Err(Refusal::Malformed),
            _ => state.command(command, &caller),
        }
    }

    async fn lock_in_new_session(
        &self,
        request: (LockRequest, NewSession),
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Locked<LockOutput>>, Refusal> {
        self.note_command(("lock_in_new_session", &request, &caller, &timeout))?;
        Err(Refusal::Malformed)
    }

    async fn lock(
        &self,
        request: LockRequest,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<LockOutput>, Refusal> {
        self.note_command(("lock", &request, &caller, &timeout))?;
        self.state().timeouts.push(timeout);
        self.state().failing().map_or(Ok(()), Err)?;
        let begun = self.state().ask_for_lock(&request, &caller)?;
        let (Some(wait), LockOutput::Queued { .. }) = (request.wait, &begun.output) else {
            return Ok(begun);
        };
        let _waiting = Waiting::new(self);
        let start = Instant::now();
        loop {
            {
                let mut state = self.state();
                let over = start.elapsed() >= wait;
                if let Some(answer) = state.look_for_lock(&request, &caller, over)? {
                    return Ok(answer);
                }
            }
            task::sleep(STEP).await;
        }
    }

    async fn query(&self, query: Query, read: Read) -> Result<Reply<Answer>, Refusal> {
        self.note(("query", &query, &read));
        if matches!(&query, Query::Get { key } if key == b"hang") {
            let _waiting = Waiting::new(self);
            task::sleep(read.timeout).await;
            return Err(Refusal::Timeout { maybe_applied: false });
        }
        if let Query::Get { key } = &query {
            assert_ne!(key, b"panic", "as asked");
        }
        let mut state = self.state();
        // The past is like the present, unless a test has prepared an answer.
        let (query, is_past) = match query {
            Query::History(history::Query::Past(_, query)) if state.past_answers.is_empty() => {
                (*query, true)
            }
            Query::History(history::Query::Reversal(_)) if state.past_answers.is_empty() => {
                return Ok(state.answer(Answer::History(Ok(history::Answer::Reversal(None)))));
            }
            Query::History(query) => {
                state.past_queries.push((query, read));
                let answer = state.past_answers.pop_front().ok_or(Refusal::NoLeader)?;
                return Ok(state.answer(answer));
            }
            query => (query, false),
        };
        if query == Query::Quotas {
            state.failing().map_or(Ok(()), Err)?;
            return Ok(state.answer(Answer::Quotas(state.usage.clone())));
        }
        state.reads.push(read);
        if let Some(failure) = state.failing() {
            return Err(failure);
        }
        let output = match state.ask(query) {
            answer if is_past => Answer::History(Ok(history::Answer::Past(answer.into()))),
            answer => answer,
        };
        Ok(Reply { consistency: Some(read.consistency), ..state.answer(output) })
    }

    async fn watch(
        &self,
        key: Vec<u8>,
        after: Option<u64>,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal> {
        self.note(("watch", &key, &after, &wait, &read));
        self.state().waits.push((after, wait));
        self.state().looks.push(read);
        let _waiting = Waiting::new(self);
        let start = Instant::now();
        loop {
            {
                let mut state = self.state();
                if let Some(failure) = state.failing() {
                    return Err(failure);
                }
                let item = state.item(&key);
                let changed = match after {
                    Some(after) => state.changed.get(&key).is_some_and(|index| *index > after),
                    None => item.is_some(),
                };
                if changed || start.elapsed() >= wait {
                    let output = Watched { item, changed };
                    return Ok(Reply {
                        consistency: Some(read.consistency),
                        ..state.answer(output)
                    });
                }
            }
            task::sleep(STEP).await;
        }
    }

    async fn changes(
        &self,
        follow: Follow,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Changes>, Refusal> {
        self.note(("changes", &follow, &wait, &read));
        let mut state = self.state();
        state.failing().map_or(Ok(()), Err)?;
        // A window that keeps nothing. Tests with real servers cover the rest.
        let oldest = state.changed.values().copied().max().unwrap_or(0);
        let output = match follow.after {
            Some(after) if after < oldest => Changes::Trimmed { oldest },
            _ => Changes::Page { changes: Vec::new(), through: None },
        };
        Ok(Reply { consistency: Some(read.consistency), ..state.answer(output) })
    }

    async fn watch_lock(
        &self,
        lock: Vec<u8>,
        after: Option<u64>,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<WatchedLock>, Refusal> {
        self.note(("watch_lock", &lock, &after, &wait, &read));
        self.state().waits.push((after, wait));
        let _waiting = Waiting::new(self);
        let start = Instant::now();
        loop {
            {
                let mut state = self.state();
                state.failing().map_or(Ok(()), Err)?;
                let (found, version) = state.lock_state(&lock);
                let changed = after.map_or(found.is_some(), |after| version > after);
                if changed || start.elapsed() >= wait {
                    let output = WatchedLock { lock: found, version, changed };
                    let consistency = Some(read.consistency);
                    return Ok(Reply { consistency, ..state.answer(output) });
                }
            }
            task::sleep(STEP).await;
        }
    }
}

fn contains(range: &KeyRange, key: &[u8]) -> bool {
    key.starts_with(&range.prefix)
        && key >= range.start.as_slice()
        && range.end.as_ref().is_none_or(|end| key < end.as_slice())
}

fn number(item: Option<Item>) -> Option<i64> {
    item.map_or(Some(0), |item| std::str::from_utf8(&item.value).ok()?.parse().ok())
}

fn is_between<T: PartialOrd>(value: &T, above: Option<&T>, below: Option<&T>) -> bool {
    above.is_none_or(|above| value > above) && below.is_none_or(|below| value < below)
}

impl State {
    fn within(&self, range: &KeyRange) -> Vec<Vec<u8>> {
        self.all_keys().filter(|key| contains(range, key)).cloned().collect()
    }

    fn delete_range(&mut self, range: &KeyRange, limit: u64) -> (u64, bool) {
        let matching = self.within(range);
        let some = matching.iter().take(usize::try_from(limit).expect("a small number"));
        let deleted = some.filter(|key| self.delete(key).is_some()).count() as u64;
        (deleted, matching.len() as u64 > deleted)
    }

    fn returning(&mut self, command: Command, max_bytes: u64, session: Option<u64>) -> Output {
        let (keys, limit) = match &command {
            Command::Put { key, .. } | Command::Delete { key, .. } => (vec![key.clone()], 1),
            Command::DeletePrefix { prefix, limit } => {
                (self.within(&KeyRange::of_prefix(prefix.clone())), *limit)
            }
            Command::DeleteRange { range, limit } => (self.within(range), *limit),
            Command::DeleteAll { range } => (self.within(range), WHOLE_KEYS),
            other => panic!("{other:?} returns nothing"),
        };
        let before = keys.iter().filter_map(|key| self.item(key));
        let items: Vec<_> = before.take(usize::try_from(limit).expect("a small number")).collect();
        if items.iter().map(|item| item.value.len() as u64).sum::<u64>() > max_bytes {
            return Output::ResultTooLarge;
        }
        match self.apply(command, session) {
            failed @ Output::ConditionFailed { .. } => failed,
            output => Output::Returned { output: Box::new(output), items },
        }
    }

    /// Carries out a command that is not a plain one.
    pub(crate) fn special(&mut self, command: Command, session: Option<u64>) -> Output {
        match command {
            Command::DeleteRange { range, limit } => {
                let (deleted, more) = self.delete_range(&range, limit);
                Output::DeletedMany { deleted, more }
            }
            Command::DeleteAll { range } => {
                self.special(Command::DeleteRange { range, limit: WHOLE_KEYS }, session)
            }
            Command::Returning { command, max_bytes } => {
                self.returning(*command, max_bytes, session)
            }
            Command::Add { key, by, ttl_ms, .. } => {
                let there = self.item(&key);
                let Some(number) = number(there.clone()) else { return Output::NotANumber };
                let Some(value) = number.checked_add(by) else { return Output::OutOfRange };
                let ttl_ms = there.map_or(ttl_ms, |there| there.ttl_ms);
                let text = value.to_string().into_bytes();
                self.put(key, text, "text/plain; charset=utf-8".into(), ttl_ms, None);
                Output::Added { value }
            }
            Command::Create { prefix, value, content_type, ttl_ms, ephemeral } => {
                let key = [prefix, format!("{:020}", self.index).into_bytes()].concat();
                let session = session.filter(|_| ephemeral);
                self.put(key.clone(), value, content_type, ttl_ms, session);
                Output::Created { key }
            }
            Command::Touch { key, ttl_ms, .. } => match self.item_mut(&key) {
                Some(item) => {
                    item.ttl_ms = ttl_ms;
                    Output::Touched { version: item.version }
                }
                None => Output::KeyNotFound,
            },
            Command::Import(_) => Output::Imported(Ok(Imported::default())),
            other => panic!("{other:?} is a plain one"),
        }
    }

    /// Names the sessions of ephemeral keys, which must be open.
    pub(crate) fn bound(
        &self,
        mut operations: Vec<Operation>,
        own: Option<u64>,
    ) -> Result<Vec<Operation>, Output> {
        for operation in &mut operations {
            if let Operation::PutEphemeral { session, .. } = operation {
                *session = if *session == 0 { own.expect("a session") } else { *session };
                if !self.sessions.contains_key(session) {
                    return Err(Output::SessionNotOpen { session: *session });
                }
            }
        }
        Ok(operations)
    }

    /// Carries out an operation that is not a plain one.
    pub(crate) fn special_operation(&mut self, operation: Operation) -> OperationOutput {
        match operation {
            Operation::PutEphemeral { key, value, content_type, ttl_ms, session } => {
                let created = self.put(key, value, content_type, ttl_ms, Some(session));
                OperationOutput::Put { created }
            }
            Operation::Add { key, by } => {
                let condition = copycat_http::Condition::Always;
                match self.special(Command::Add { key, by, ttl_ms: 0, condition }, None) {
                    Output::Added { value } => OperationOutput::Added { value },
                    other => panic!("{other:?} is for the store's own tests"),
                }
            }
            Operation::DeleteRange { range, limit } => {
                let (deleted, more) = self.delete_range(&range, limit);
                OperationOutput::DeletedMany { deleted, more }
            }
            Operation::DeleteAll { range } => {
                self.special_operation(Operation::DeleteRange { range, limit: WHOLE_KEYS })
            }
            Operation::List(scan) | Operation::ListAll(scan) => {
                let Answer::Page { items, next } = self.scan(&scan) else { panic!("it is a page") };
                OperationOutput::Page { items, next }
            }
            other => panic!("{other:?} is a plain one"),
        }
    }

    pub(crate) fn special_predicate(&self, predicate: &Predicate) -> bool {
        match predicate {
            Predicate::VersionBetween { key, above, below } => {
                let version = self.item(key).map_or(0, |item| item.version);
                is_between(&version, above.as_ref(), below.as_ref())
            }
            Predicate::ValueBetween { key, above, below } => self
                .item(key)
                .is_some_and(|item| is_between(&item.value, above.as_ref(), below.as_ref())),
            Predicate::NumberBetween { key, above, below } => {
                let number = self.item(key).and_then(|item| number(Some(item)));
                number.is_some_and(|number| is_between(&number, above.as_ref(), below.as_ref()))
            }
            Predicate::Empty { range, empty } => self.within(range).is_empty() == *empty,
            other => panic!("{other:?} is a plain one"),
        }
    }

    pub(crate) fn count(&self, query: &Query) -> Answer {
        let Query::Count { range, from } = query else { panic!("{query:?} counts nothing") };
        // As if a server counted two at a time.
        let rest = self.within(range).into_iter().filter(|key| Some(key) >= from.as_ref());
        let rest: Vec<_> = rest.collect();
        Answer::Count { count: rest.len().min(2) as u64, next: rest.get(2).cloned() }
    }

    pub(crate) fn scan(&self, scan: &Scan) -> Answer {
        let mut keys = self.within(&scan.range);
        if scan.descending {
            keys.reverse();
            keys.retain(|key| scan.from.as_ref().is_none_or(|from| key <= from));
        } else {
            keys.retain(|key| scan.from.as_ref().is_none_or(|from| key >= from));
        }
        let limit = usize::try_from(scan.limit).expect("a small number");
        let next = keys.get(limit).cloned();
        let listed = |key: &Vec<u8>| Listed::Key(self.item(key).expect("it exists"));
        Answer::Page { items: keys.iter().take(limit).map(listed).collect(), next }
    }
}
