//! Locks: guards with a fencing token, which are notified when the lock is lost.

use super::events::{Events, Notification};
use super::keys::{CONTENT_TYPE, Delete, Put};
use super::task::Submission;
use super::{Client, Error, Inner, Keys, Outcome};
use crate::engine::{Index, SessionId};
use crate::reply::TIMEOUT;
use crate::store::{self, Command, LockMode, LockValue, Output, Permits, Store};
use async_lock::MutexGuardArc;
use async_std::future;
use async_std::task::{self, JoinHandle};
use copycat_runtime::clock;
use futures_lite::future::or;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The longest name of a lock, in bytes.
const NAME: usize = 255;
/// The pause before a release that has failed is repeated.
const RELEASE_AGAIN: Duration = Duration::from_secs(1);
/// The longest time for which a try waits for the release of a guard that this client has dropped.
const OWN_RELEASE: Duration = Duration::from_secs(5);
/// The longest time that a wait takes to leave the queue. It then does so in the background.
const WITHDRAWAL: Duration = Duration::from_secs(1);

impl Keys {
    /// Waits for a lock and takes it. The returned request can be refined, and takes effect when it
    /// is awaited.
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Lock<'_> {
        Lock::new(self, name.as_ref().to_vec())
    }

    /// Waits for a permit of a semaphore and takes it. A semaphore is a lock that several clients
    /// have at once, as long as they have at most `limit` permits together (1 to 1,000,000). All of
    /// them must name the same limit: the others get [`Error::LimitMismatch`].
    pub fn semaphore(&self, name: impl AsRef<[u8]>, limit: u64) -> Lock<'_> {
        let permits = Some(Permits { limit, count: 1 });
        Lock { permits, ..Lock::new(self, name.as_ref().to_vec()) }
    }
}

pub(super) fn checked(name: &[u8]) -> Result<(), Error> {
    if name.is_empty() || name.len() > NAME { Err(Error::BadName) } else { Ok(()) }
}

impl Put<'_> {
    /// Sets the key only if the guard's lock is still held with its token.
    pub fn guarded_by(mut self, guard: &LockGuard) -> Self {
        self.guard = Some((guard.name().to_vec(), guard.token()));
        self
    }
}

impl Delete<'_> {
    /// Deletes the key only if the guard's lock is still held with its token.
    pub fn guarded_by(mut self, guard: &LockGuard) -> Self {
        self.guard = Some((guard.name().to_vec(), guard.token()));
        self
    }
}

/// A request to take a lock.
#[derive(Debug)]
#[must_use = "nothing is done before this is awaited"]
pub struct Lock<'a> {
    keys: &'a Keys,
    name: Vec<u8>,
    mode: LockMode,
    wait: Option<Duration>,
    permits: Option<Permits>,
    value: Option<LockValue>,
    refuse_deadlock: bool,
}

impl<'a> Lock<'a> {
    fn new(keys: &'a Keys, name: Vec<u8>) -> Self {
        Self {
            keys,
            name,
            mode: LockMode::Exclusive,
            wait: None,
            permits: None,
            value: None,
            refuse_deadlock: false,
        }
    }

    /// Takes this many permits of a [`semaphore`](Keys::semaphore), together: 1 by default. Has no
    /// effect on another lock.
    pub fn permits(mut self, count: u64) -> Self {
        self.permits = self.permits.map(|permits| Permits { count, ..permits });
        self
    }

    /// Sets the value of the lock while this client holds it, at most 4 KiB. It tells
    /// [observers](Keys::observe) who leads, and where. Its media type is
    /// `application/octet-stream`, unless [`content_type`](Self::content_type) sets another one.
    pub fn value(mut self, value: impl Into<Vec<u8>>) -> Self {
        let content_type = self.value.map_or(CONTENT_TYPE.into(), |value| value.content_type);
        self.value = Some(LockValue { bytes: value.into(), content_type });
        self
    }

    /// Sets the media type of the value.
    pub fn content_type(mut self, content_type: impl Into<String>) -> Self {
        let bytes = self.value.map_or_else(Vec::new, |value| value.bytes);
        self.value = Some(LockValue { bytes, content_type: content_type.into() });
        self
    }

    /// Shares the lock with other clients that take it in this mode. Within one client, only one
    /// guard at a time can have a lock, shared or not.
    pub fn shared(mut self) -> Self {
        self.mode = LockMode::Shared;
        self
    }

    /// Waits at most this long for other holders, and then fails with [`Error::LockHeld`]. A
    /// cluster that does not answer has the client's timeout.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Fails with [`Error::WouldDeadlock`] instead of waiting, if clients would then wait for each
    /// other in a circle.
    pub fn refuse_deadlock(mut self) -> Self {
        self.refuse_deadlock = true;
        self
    }

    /// Does not wait: fails with [`Error::LockHeld`] if the lock is held. Only the release of a
    /// guard that this client has dropped is awaited, for up to 5 s.
    pub fn try_once(self) -> Self {
        self.wait(Duration::ZERO)
    }

    async fn take(self) -> Result<LockGuard, Error> {
        let Self { keys, name, mode, wait, permits, value, refuse_deadlock } = self;
        checked(&name)?;
        let begun = clock::monotonic();
        let left =
            || wait.map(|wait| begun.saturating_add(wait).saturating_sub(clock::monotonic()));
        let mutex = keys.client.inner.locks.of(&name);
        let local_guard = match left() {
            Some(Duration::ZERO) => {
                let release = keys.client.inner.releases.of(&name);
                drop(future::timeout(OWN_RELEASE, release.lock_arc()).await);
                mutex.try_lock_arc().ok_or(Error::LockHeld)?
            }
            Some(left) => {
                future::timeout(left, mutex.lock_arc()).await.map_err(|_| Error::LockHeld)?
            }
            None => mutex.lock_arc().await,
        };
        // Listen before the request is sent, so that no event is missed.
        let mut events = keys.client.events();
        let queue = wait.is_none_or(|wait| !wait.is_zero());
        let mut ticket = Ticket {
            keys: keys.clone(),
            name: name.clone(),
            token: None,
            local_guard: Some(local_guard),
        };
        let lock = name.clone();
        let wait_ms = 0;
        let command = match permits.is_some() || value.is_some() || refuse_deadlock {
            true => Command::Claim { lock, mode, wait_ms, queue, permits, value, refuse_deadlock },
            false => Command::Acquire { lock, mode, wait_ms, queue },
        };
        let answer = keys.command(command).await.inspect_err(|error| {
            if error.outcome() == Outcome::NotApplied {
                ticket.local_guard = None;
            }
        })?;
        let session = answer.session;
        let token = match answer.output {
            Output::Granted { token, .. } => token,
            Output::Queued { .. } => {
                let granted = async {
                    match granted(&mut events, &name, session, answer.index).await? {
                        Some(token) => Ok(token),
                        None => Err(ticket.dismissed().await),
                    }
                };
                let in_time = match left() {
                    Some(left) => future::timeout(left, granted).await.ok(),
                    None => Some(granted.await),
                };
                let Some(token) = in_time else {
                    // A program may exit on this error, and its session would get the lock later.
                    drop(future::timeout(WITHDRAWAL, ticket.give_up()).await);
                    return Err(Error::LockHeld);
                };
                token?
            }
            output => {
                ticket.local_guard = None;
                return Err(match output {
                    Output::Held { .. } => Error::LockHeld,
                    Output::WouldDeadlock { .. } => Error::WouldDeadlock,
                    Output::LimitMismatch { .. } => Error::LimitMismatch,
                    _ => Error::Unexpected,
                });
            }
        };
        ticket.token = Some(token);
        Ok(LockGuard::new(ticket, session, token, events))
    }
}

impl<'a> IntoFuture for Lock<'a> {
    type Output = Result<LockGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send + 'a>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.take())
    }
}

/// Waits for the lock that was queued for at index `queued`. Returns its token, or `None` if the
/// session was removed from the queue.
async fn granted(
    events: &mut Events<Store>,
    name: &[u8],
    session: SessionId,
    queued: Index,
) -> Result<Option<u64>, Error> {
    loop {
        match events.receive().await.ok_or(Error::Closed)? {
            Notification::Event(event) if event.index > queued => match event.event {
                store::Event::LockAcquired { lock, token, .. } if lock == name => {
                    return Ok(Some(token));
                }
                store::Event::LockLost { lock, .. } if lock == name => return Ok(None),
                _ => {}
            },
            Notification::Lost(lost, how) if lost == session => {
                return Err(Error::SessionLost(how));
            }
            Notification::Event(_) | Notification::Lost(..) | Notification::Open(_) => {}
        }
    }
}

/// A lock, or a place in its queue, that is given up when this is dropped.
#[derive(Debug)]
struct Ticket {
    keys: Keys,
    name: Vec<u8>,
    /// The lock's token. With `None`, whatever the session has of the lock is given up.
    token: Option<u64>,
    /// Keeps other callers of this client from taking the lock. `None` if there is nothing to give
    /// up.
    local_guard: Option<MutexGuardArc<()>>,
}

impl Ticket {
    fn release(&self) -> Command {
        Command::Unlock { lock: self.name.clone(), token: self.token }
    }

    async fn give_up(&mut self) -> Result<bool, Error> {
        let answer = self.keys.command(self.release()).await?;
        self.local_guard = None;
        Ok(matches!(answer.output, Output::Unlocked { held: true }))
    }

    /// Returns the reason why this place was removed from its queue. The event does not tell it,
    /// but a release needs the same right as a grant.
    async fn dismissed(&mut self) -> Error {
        let _here = self.local_guard.take();
        match self.give_up().await {
            Err(refused @ Error::Access(_)) => refused,
            _ => Error::LockHeld,
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if let Some(local_guard) = self.local_guard.take() {
            let client = self.keys.client.inner.clone();
            let release = self.release();
            let releasing = client.releases.of(&self.name).try_lock_arc();
            task::spawn(async move {
                until_released(client, release).await;
                drop((local_guard, releasing));
            });
        }
    }
}

/// Repeats a release until it is applied, or its session or its client has ended. Otherwise, the
/// session would keep a lock that no guard has.
async fn until_released(client: Arc<Inner>, release: Command) {
    let submissions = client.submissions.clone();
    let shared = client.shared.clone();
    let repeat = async {
        let mut refused_in = None;
        loop {
            let (reply, answer) = async_channel::bounded(1);
            // If the client has ended, the reply is dropped.
            let _ = submissions
                .send(Submission::Operate(Client::<Store>::operation(&release), reply))
                .await;
            let Ok(Err(error @ (Error::Access(_) | Error::StorageFull | Error::Quota(_)))) =
                answer.recv().await
            else {
                return;
            };
            match refused_in.replace(shared.session()) {
                None => tracing::warn!("cannot release a lock, and will try again: {error}"),
                before if before != refused_in => return,
                Some(_) => {}
            }
            task::sleep(RELEASE_AGAIN).await;
        }
    };
    // A client that the program has dropped lives on for its releases, but not for ever.
    let keep = async {
        task::sleep(TIMEOUT).await;
        drop(client);
        std::future::pending::<()>().await;
    };
    or(repeat, keep).await;
}

/// The state that a guard shares with its watcher.
#[derive(Debug)]
struct GuardState {
    lost: AtomicBool,
    /// The `local_guard` of its ticket. Once the loss is certain, other callers need not wait for
    /// the guard.
    local_guard: Mutex<Option<MutexGuardArc<()>>>,
}

impl GuardState {
    fn take_local_guard(&self) -> Option<MutexGuardArc<()>> {
        self.local_guard.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// A held lock. Dropping the guard releases the lock in the background; [`unlock`](Self::unlock)
/// waits for the release.
///
/// A guard is no proof that the lock is still held: a program that was paused for long learns late
/// that another client has it. Protect critical operations with the [`token`](Self::token), which
/// rises with each grant: use [`Put::guarded_by`](super::Put::guarded_by), or have the token
/// checked by the service that executes them.
#[derive(Debug)]
pub struct LockGuard {
    ticket: Ticket,
    session: SessionId,
    token: u64,
    state: Arc<GuardState>,
    gone: async_channel::Receiver<()>,
    watcher: Option<JoinHandle<()>>,
}

impl LockGuard {
    fn new(mut ticket: Ticket, session: SessionId, token: u64, events: Events<Store>) -> Self {
        let state = Arc::new(GuardState {
            lost: false.into(),
            local_guard: ticket.local_guard.take().into(),
        });
        let (going, gone) = async_channel::bounded(1);
        let keys = ticket.keys.clone();
        let name = ticket.name.clone();
        let watcher_state = state.clone();
        let watcher = task::spawn(async move {
            let report = || {
                watcher_state.lost.store(true, Ordering::Release);
                going.close();
            };
            let doubt = async {
                // Keep-alives may succeed in the meantime.
                while let Some(left) = outlived(&keys, session) {
                    task::sleep(left).await;
                }
                report();
                std::future::pending().await
            };
            let is_certain = or(until_lost(&name, session, token, events), doubt).await;
            report();
            if is_certain {
                drop(watcher_state.take_local_guard());
            }
        });
        Self { ticket, session, token, state, gone, watcher: Some(watcher) }
    }

    /// Returns the lock's name.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.ticket.name
    }

    /// Returns the fencing token. It is higher than that of every earlier grant of any lock.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Returns whether the lock is lost or may be lost: it was revoked, its session is lost, or no
    /// server has confirmed the session for its whole timeout. Once true, it stays true.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        if outlived(&self.ticket.keys, self.session).is_none() {
            self.state.lost.store(true, Ordering::Release);
        }
        self.state.lost.load(Ordering::Acquire)
    }

    /// Waits until the lock is lost or may be lost. Drop the guard before you ask for the lock
    /// again: if its session has survived, it still has the lock.
    pub async fn lost(&self) {
        if !self.is_lost() {
            // Nothing is ever sent. The channel closes when the lock is lost.
            let _ = self.gone.recv().await;
        }
    }

    /// Changes the value of the lock.
    ///
    /// # Errors
    /// Returns [`Error::TokenStale`] if the lock is no longer held. See also
    /// [`Client::submit`].
    pub async fn set_value(
        &self,
        value: impl Into<Vec<u8>>,
        content_type: impl Into<String>,
    ) -> Result<(), Error> {
        let value = LockValue { bytes: value.into(), content_type: content_type.into() };
        let lock = self.name().to_vec();
        let token = Some(self.token);
        let command = Command::SetLockValue { lock, token, value };
        match self.ticket.keys.command(command).await?.output {
            Output::Granted { .. } => Ok(()),
            Output::TokenStale { .. } => Err(Error::TokenStale),
            _ => Err(Error::Unexpected),
        }
    }

    /// Shares the lock from now on, without releasing it. The returned guard has a new token.
    ///
    /// # Errors
    /// Returns [`Error::TokenStale`] if the lock is no longer held. See also
    /// [`Client::submit`]. After an error, the lock is released.
    pub async fn downgrade(self) -> Result<Self, Error> {
        let local_guard = Some(self.state.take_local_guard().ok_or(Error::TokenStale)?);
        let keys = self.ticket.keys.clone();
        let name = self.name().to_vec();
        let events = keys.client.events();
        let command = Command::Downgrade { lock: name.clone(), token: Some(self.token) };
        // If this future is dropped, the lock is released with either token.
        let mut ticket = Ticket { keys, name, token: None, local_guard };
        match ticket.keys.command(command).await?.output {
            Output::Granted { token, .. } => {
                ticket.token = Some(token);
                Ok(Self::new(ticket, self.session, token, events))
            }
            Output::TokenStale { .. } => Err(Error::TokenStale),
            _ => Err(Error::Unexpected),
        }
    }

    /// Releases the lock. Returns whether it was still held.
    ///
    /// # Errors
    /// See [`Client::submit`]. After an error, or if this future is dropped, the release is
    /// repeated in the background until it succeeds or the session ends.
    pub async fn unlock(mut self) -> Result<bool, Error> {
        self.ticket.local_guard = self.state.take_local_guard();
        if self.ticket.local_guard.is_none() {
            return Ok(false);
        }
        self.ticket.give_up().await
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.ticket.local_guard =
            self.ticket.local_guard.take().or_else(|| self.state.take_local_guard());
        if let Some(watcher) = self.watcher.take() {
            task::spawn(watcher.cancel());
        }
    }
}

/// Returns how much longer this session is certain to live, or `None` if it may have ended.
fn outlived(keys: &Keys, session: SessionId) -> Option<Duration> {
    let shared = &keys.client.inner.shared;
    let left = shared.valid_until(session)?.checked_sub(clock::monotonic())?;
    Some(left).filter(|left| !left.is_zero())
}

/// Waits until a lock is revoked or its session is lost. Returns false if the events end first.
async fn until_lost(
    name: &[u8],
    session: SessionId,
    token: u64,
    mut events: Events<Store>,
) -> bool {
    while let Some(heard) = events.receive().await {
        let is_lost = match heard {
            Notification::Event(event) => matches!(event.event,
                store::Event::LockLost { lock, token: lost } if lock == name && lost == token),
            Notification::Lost(lost, _) => lost == session,
            Notification::Open(_) => false,
        };
        if is_lost {
            return true;
        }
    }
    false
}
