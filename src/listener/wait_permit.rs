//! The memory of one connection, and its permit to wait: see
//! [`copycat_runtime::connection_memory`].

use copycat_protocol::limits::Limit;
use copycat_runtime::connection_memory::Charge;
use std::error::Error;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The bytes of a connection with a waiting request, over half of which are hyper's buffers, and
/// those that TLS adds.
pub(super) const PLAIN: usize = 28 * 1024;
pub(super) const TLS: usize = 8 * 1024;
/// The bytes that the kernel, TLS and a short response take while a client does not read.
pub(super) const STALLED: usize = 128 * 1024;
/// The sizes of a request between which its connection's buffers grow with it. They never shrink.
const GROWING: (usize, usize) = (2 * 1024, super::socket::READ_BUFFER);

/// Returns the limit at which the read of a body has failed, if any.
pub fn limit_in(error: &(dyn Error + 'static)) -> Option<Limit> {
    std::iter::successors(Some(error), |&e| e.source()).find_map(|e| {
        // The source of an I/O error is not the error that it wraps.
        let wrapped = e.downcast_ref::<io::Error>().and_then(|e| e.get_ref()?.downcast_ref());
        wrapped.or(e.downcast_ref()).copied()
    })
}

/// A connection's share of the memory for all connections, and its permit to wait or to stream.
#[derive(Debug)]
pub struct WaitPermit {
    /// Its bytes.
    pub charge: Charge,
    /// The bytes of the current request, and the most that were counted for one.
    received: AtomicUsize,
    longest: AtomicUsize,
    denied: OnceLock<Limit>,
    /// False while it is in the reserve, where it may not wait.
    may_wait: AtomicBool,
    is_evicted: AtomicBool,
    has_session: AtomicBool,
}

impl WaitPermit {
    pub(super) fn new(charge: Charge) -> Self {
        let longest = GROWING.0.into();
        let may_wait = charge.memory().admits_wait(0).into();
        Self {
            charge,
            received: Default::default(),
            longest,
            denied: Default::default(),
            may_wait,
            is_evicted: Default::default(),
            has_session: Default::default(),
        }
    }

    /// Makes the current request the connection's last, because of a limit.
    pub fn deny(&self, limit: Limit) {
        self.denied.get_or_init(|| limit);
    }

    /// Obtains the permit for a request that waits, or returns the limit that forbids it.
    pub fn take(&self) -> Result<(), Limit> {
        if self.may_wait.load(Relaxed) || self.charge.memory().admits_wait(0) {
            self.may_wait.store(true, Relaxed);
        } else {
            self.deny(Limit::ConnectionBytes);
        }
        self.denied.get().map_or(Ok(()), |&limit| Err(limit))
    }

    /// Returns whether the connection ends with the current response.
    pub(super) fn must_close(&self) -> bool {
        self.denied.get().is_some()
            || !self.may_wait.load(Relaxed) && self.charge.memory().is_tight()
    }

    pub(super) fn evict(&self) {
        self.deny(Limit::ConnectionBytes);
        self.is_evicted.store(true, Relaxed);
    }

    /// Returns whether its wait has to end, to free memory for others.
    pub fn is_evicted(&self) -> bool {
        self.is_evicted.load(Relaxed)
    }

    /// Returns whether it is only passing through the reserve, unless it is idle.
    pub(super) fn is_passing(&self) -> bool {
        !self.may_wait.load(Relaxed) && self.charge.bytes() <= PLAIN + TLS
    }

    /// Records that the connection keeps a session or a lease alive.
    pub fn note_session(&self) {
        self.has_session.store(true, Relaxed);
    }

    /// Returns a rank by which connections are shed, the highest first.
    pub(super) fn rank(&self) -> (bool, usize) {
        (!self.has_session.load(Relaxed), self.charge.bytes())
    }

    pub(super) fn grow(&self, bytes: usize) -> io::Result<()> {
        self.charge.add(bytes).then_some(()).ok_or_else(|| io::Error::other(Limit::ConnectionBytes))
    }

    pub(super) fn begin_request(&self) {
        self.received.store(0, Relaxed);
    }

    /// Counts bytes of a request twice: in hyper's buffer, and in the handler's copy.
    pub(super) fn receive(&self, bytes: usize) -> io::Result<()> {
        let all = (self.received.load(Relaxed) + bytes).min(GROWING.1);
        self.received.store(all, Relaxed);
        match all.saturating_sub(self.longest.fetch_max(all, Relaxed)) {
            0 => Ok(()),
            more => self.grow(2 * more),
        }
    }
}
