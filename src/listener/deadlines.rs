//! All connections and their deadlines. A single ticker checks them, so that a request costs no
//! timer: setting a deadline stores a number, and the next tick finds those that have passed, at
//! most `LONGEST_TICK` late.

use super::pending_reply::PendingReply;
use super::wait_permit::{STALLED, WaitPermit};
use crate::config::HttpConfig;
use atomic_waker::AtomicWaker;
use copycat_runtime::budget::STALL;
use copycat_runtime::connection_memory::{Charge, ConnectionMemory};
use copycat_runtime::meter::Source;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

const LONGEST_TICK: Duration = Duration::from_millis(500);
const SHORTEST_TICK: Duration = Duration::from_millis(10);

/// Time for which a connection is still read after a request that was not read to its end. If it
/// were closed at once, the system would discard the response together with the bytes that still
/// arrive.
const LINGER: Duration = Duration::from_secs(1);

/// Average number of bytes per second that a client must accept of a response. Otherwise it could
/// keep the response in memory for ever by accepting a byte now and then.
const SLOWEST: usize = 64 * 1024;

/// A number of discarded bytes, and the milliseconds in which the next as many must arrive.
const SENDING: (usize, u64) = (SLOWEST, 3000);

/// Milliseconds since the server's start.
#[derive(Debug)]
struct Clock {
    start: Instant,
    /// The time of the last tick. No deadline is counted from it, because a tick may be late.
    ticked: AtomicU64,
}

impl Clock {
    fn now(&self) -> u64 {
        let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX / 2);
        now.max(self.ticked.load(Ordering::Relaxed))
    }
}

/// The connections of a server.
pub(crate) struct Connections {
    clock: Arc<Clock>,
    limits: Limits,
    tick: Duration,
    per_address: usize,
    all: Mutex<All>,
    /// Wakes the ticker, which rests while there is no connection.
    ticker: AtomicWaker,
}

#[derive(Default)]
struct All {
    next: u64,
    open: BTreeMap<u64, Arc<Deadlines>>,
    /// Number of open connections per address. Has at most as many items as there are connections.
    by_address: BTreeMap<IpAddr, usize>,
}

/// Limits in milliseconds. Each is one more than configured, because the clock rounds down.
#[derive(Clone, Copy, Debug)]
struct Limits {
    head: u64,
    body: u64,
    write: u64,
    idle: u64,
    linger: u64,
}

impl Connections {
    pub(crate) fn new(config: &HttpConfig) -> Self {
        let tick = (config.header_timeout / 4).clamp(SHORTEST_TICK, LONGEST_TICK);
        let ms = |limit: Duration| u64::try_from(limit.as_millis() + 1).unwrap_or(u64::MAX / 2);
        let limits = Limits {
            head: ms(config.header_timeout),
            body: ms(config.body_timeout),
            write: ms(config.write_timeout),
            idle: ms(config.idle_timeout),
            linger: ms(LINGER),
        };
        let clock = Arc::new(Clock { start: Instant::now(), ticked: AtomicU64::new(0) });
        let per_address = config.connections_per_address;
        Self { clock, limits, tick, per_address, all: Mutex::default(), ticker: AtomicWaker::new() }
    }

    pub(crate) fn tick(&self) -> Duration {
        self.tick
    }

    fn lock(&self) -> MutexGuard<'_, All> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn len(&self) -> usize {
        self.lock().open.len()
    }

    /// Returns the number of connections from this address.
    pub(crate) fn from(&self, address: IpAddr) -> usize {
        self.lock().by_address.get(&address.to_canonical()).copied().unwrap_or(0)
    }

    /// Adds a connection. It is removed when the returned value is dropped.
    pub(crate) fn begin(self: &Arc<Self>, address: IpAddr, charge: Charge) -> Registration {
        let address = address.to_canonical();
        let deadlines = Arc::new(Deadlines {
            clock: self.clock.clone(),
            limits: self.limits,
            waker: AtomicWaker::new(),
            order: AtomicU8::new(Order::Serve as u8),
            idle: AtomicBool::new(false),
            fresh: AtomicBool::new(true),
            unread: AtomicBool::new(false),
            reading: AtomicBool::new(false),
            waiting: AtomicBool::new(false),
            pending_reply: PendingReply::default(),
            permit: WaitPermit::new(charge).into(),
            head: Deadline::default(),
            body: Deadline::default(),
            write: Deadline::default(),
            linger: Deadline::default(),
            cut: Deadline::default(),
        });
        let mut all = self.lock();
        if all.open.is_empty() {
            self.ticker.wake();
        }
        let id = all.next;
        all.next += 1;
        all.open.insert(id, deadlines.clone());
        *all.by_address.entry(address).or_default() += 1;
        Registration { id, address, connections: self.clone(), deadlines }
    }

    /// Waits until there is a connection.
    pub(crate) async fn any(&self) {
        std::future::poll_fn(|cx| {
            self.ticker.register(cx.waker());
            if self.len() > 0 { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Advances the clock, and wakes the connections with a deadline that has passed.
    pub(crate) fn check_deadlines(&self) {
        let now = self.clock.now();
        self.clock.ticked.store(now, Ordering::Relaxed);
        for deadlines in self.lock().open.values() {
            if deadlines.cut.passed(now) {
                deadlines.order(Order::Cut);
            }
            if [&deadlines.head, &deadlines.body, &deadlines.write, &deadlines.linger]
                .iter()
                .any(|d| d.passed(now))
            {
                deadlines.waker.wake();
            }
        }
    }

    /// Closes the connections that are [`STALL`] behind the slowest rate of accepting a response.
    pub(crate) fn shed(&self) {
        let due = (self.clock.now() + self.limits.write).saturating_sub(STALL.as_secs() * 1000);
        for deadlines in self.lock().open.values().filter(|deadlines| deadlines.write.passed(due)) {
            deadlines.order(Order::Cut);
        }
    }

    /// Sheds connections while they take too much memory. Each gets a moment to finish
    /// its request. Among equals the newest go, which frees whole pages. Returns whether any did.
    pub(crate) fn evict(&self, connection_memory: &ConnectionMemory) -> bool {
        let all = self.lock();
        let mut staying = 0;
        let mut leaving = 0;
        for deadlines in all.open.values() {
            *(if deadlines.is_leaving() { &mut leaving } else { &mut staying }) +=
                deadlines.permit.charge.bytes();
        }
        let mut left = connection_memory.excess(staying + leaving).saturating_sub(leaving);
        if left == 0 {
            return false;
        }
        let mut ranked = Vec::from_iter(all.open.values().filter(|it| !it.is_leaving()));
        ranked.sort_by_cached_key(|deadlines| deadlines.permit.rank());
        // A port with a few small connections is not the cause.
        while let Some(deadlines) = ranked.pop().filter(|_| left >= STALLED) {
            left = left.saturating_sub(deadlines.permit.charge.bytes());
            deadlines.permit.evict();
            // A client that does not read would only keep the memory for longer.
            let grace = if deadlines.write.is_set() { 0 } else { self.limits.linger };
            deadlines.cut.set(self.clock.now() + grace);
            deadlines.order(Order::Finish);
        }
        true
    }

    /// Gives every connection an order.
    pub(crate) fn order(&self, order: Order) {
        self.lock().open.values().for_each(|deadlines| deadlines.order(order));
    }
}

impl Source for Connections {
    fn usage(&self) -> (usize, usize) {
        (self.lock().by_address.values().copied().max().unwrap_or(0), self.per_address)
    }
}

/// The registration of a connection. Dropping it removes the connection.
pub struct Registration {
    id: u64,
    address: IpAddr,
    connections: Arc<Connections>,
    /// The state of the connection.
    pub deadlines: Arc<Deadlines>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut all = self.connections.lock();
        all.open.remove(&self.id);
        if let Entry::Occupied(mut count) = all.by_address.entry(self.address) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

/// The order that a connection has to follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Order {
    /// Go on.
    Serve = 0,
    /// Tell the client to move: in the next response, or with HTTP/2's GOAWAY.
    Leave = 1,
    /// Finish the running request, if any, and close.
    Finish = 2,
    /// Close at once.
    Cut = 3,
}

/// The time by which something must have happened, or 0 if nothing is awaited.
#[derive(Debug, Default)]
pub struct Deadline(AtomicU64);

impl Deadline {
    fn set(&self, at: u64) {
        self.0.store(at, Ordering::Relaxed);
    }

    /// Clears the deadline: nothing is awaited any longer.
    pub fn clear(&self) {
        self.set(0);
    }

    fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed) != 0
    }

    fn passed(&self, now: u64) -> bool {
        let at = self.0.load(Ordering::Relaxed);
        at != 0 && at <= now
    }
}

/// The deadlines of a connection. Only its own task sets them; the ticker reads them.
pub struct Deadlines {
    clock: Arc<Clock>,
    limits: Limits,
    pub(crate) waker: AtomicWaker,
    order: AtomicU8,
    /// True until the first byte of the next request arrives.
    idle: AtomicBool,
    /// True until the first header block is awaited.
    fresh: AtomicBool,
    /// True if the last request was not read to its end.
    pub unread: AtomicBool,
    /// True while the handler of a request runs that neither changes anything nor waits.
    pub reading: AtomicBool,
    /// True while the handler of a request runs that may wait.
    pub waiting: AtomicBool,
    /// Tracks whether a handler's reply is outstanding.
    pub pending_reply: PendingReply,
    /// The memory that it counts as.
    pub permit: Arc<WaitPermit>,
    pub(crate) head: Deadline,
    /// The time by which the body of its request must have arrived.
    pub body: Deadline,
    pub(crate) write: Deadline,
    pub(crate) linger: Deadline,
    /// The end of a connection that was shed.
    cut: Deadline,
}

impl Deadlines {
    fn now(&self) -> u64 {
        self.clock.now()
    }

    fn order(&self, order: Order) {
        self.order.fetch_max(order as u8, Ordering::Release);
        self.waker.wake();
    }

    fn is_leaving(&self) -> bool {
        self.permit.is_evicted() || self.permit.is_passing() && !self.idle.load(Ordering::Relaxed)
    }

    pub(crate) fn ordered(&self) -> Order {
        match self.order.load(Ordering::Acquire) {
            0 => Order::Serve,
            1 => Order::Leave,
            2 => Order::Finish,
            _ => Order::Cut,
        }
    }

    /// Returns whether one of its deadlines has passed.
    pub fn passed(&self, deadline: &Deadline) -> bool {
        deadline.passed(self.clock.ticked.load(Ordering::Relaxed))
    }

    /// Starts the deadline of a header block. The first one has its own time limit, because the
    /// client connected in order to send it. A further one has the idle time until its first byte
    /// arrives.
    pub(crate) fn await_head(&self) {
        self.permit.begin_request();
        let fresh = self.fresh.swap(false, Ordering::Relaxed);
        self.idle.store(!fresh, Ordering::Relaxed);
        self.head.set(self.now() + if fresh { self.limits.head } else { self.limits.idle });
    }

    /// Records that bytes have arrived.
    pub(crate) fn received(&self) {
        if self.idle.load(Ordering::Relaxed) && self.head.is_set() {
            self.idle.store(false, Ordering::Relaxed);
            self.head.set(self.now() + self.limits.head);
        }
    }

    /// Starts the deadline of a body, unless it is already running.
    pub fn await_body(&self) {
        if !self.body.is_set() {
            self.body.set(self.now() + self.limits.body);
        }
    }

    /// Starts the deadline of a client that accepts no bytes, unless it is already running.
    pub(crate) fn await_write(&self) -> std::io::Result<()> {
        if self.write.is_set() {
            return Ok(());
        }
        self.write.set(self.now() + self.limits.write);
        self.permit.grow(STALLED)
    }

    /// Records that the client has accepted all bytes.
    pub(crate) fn end_write(&self) {
        if self.write.is_set() {
            self.write.clear();
            self.permit.charge.remove(STALLED);
        }
    }

    /// Records that the client has accepted bytes, which extends its deadline.
    pub(crate) fn wrote(&self, bytes: usize) {
        if let at @ 1.. = self.write.0.load(Ordering::Relaxed) {
            let earned = u64::try_from(bytes.saturating_mul(1000) / SLOWEST).unwrap_or(u64::MAX);
            self.write.set(at.saturating_add(earned).min(self.now() + self.limits.write));
        }
    }

    /// Gives a closing connection more time while its client still sends at a fair rate.
    pub(crate) fn discarded(&self, before: usize, bytes: usize) {
        if before % SENDING.0 + bytes >= SENDING.0 {
            self.linger.set(self.now() + SENDING.1);
        }
    }

    /// Starts the deadline of a connection that is about to close, unless it is already running.
    pub(crate) fn await_end(&self) {
        if !self.linger.is_set() {
            self.linger.set(self.now() + self.limits.linger);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[test]
    fn client_must_accept_a_response_at_a_minimum_rate() {
        // Of the true time, so that only the ticks count.
        const AHEAD: u64 = 3_600_000;
        let config = HttpConfig { write_timeout: Duration::from_secs(30), ..HttpConfig::default() };
        let connections = Arc::new(Connections::new(&config));
        // Returns the second in which a client that accepts so much per second is cut off.
        let cut_off = |bytes: usize| {
            let registration = connections
                .begin(Ipv4Addr::LOCALHOST.into(), Arc::new(ConnectionMemory::default()).charge(0));
            connections.clock.ticked.store(AHEAD + 1000, Ordering::Relaxed);
            registration.deadlines.await_write().expect("there is memory");
            (2..200).find(|second| {
                connections.clock.ticked.store(AHEAD + second * 1000, Ordering::Relaxed);
                registration.deadlines.wrote(bytes);
                registration.deadlines.passed(&registration.deadlines.write)
            })
        };
        assert_eq!(cut_off(0), Some(32), "30 s and a tick");
        assert_eq!(cut_off(1), Some(32), "a byte now and then changes nothing");
        assert_eq!(cut_off(SLOWEST / 2), Some(62));
        assert_eq!(cut_off(SLOWEST), None);
        let registration = connections
            .begin(Ipv4Addr::LOCALHOST.into(), Arc::new(ConnectionMemory::default()).charge(0));
        registration.deadlines.await_write().expect("there is memory");
        let now = connections.clock.ticked.load(Ordering::Relaxed);
        registration.deadlines.wrote(1000 * SLOWEST);
        connections.clock.ticked.store(now + 31_000, Ordering::Relaxed);
        assert!(
            registration.deadlines.passed(&registration.deadlines.write),
            "nothing is saved up"
        );
        registration.deadlines.write.clear();
        assert!(!registration.deadlines.passed(&registration.deadlines.write));
    }
}
