//! The memory of one connection, and its right to stay: see [`copycat_runtime::crowd`].

use copycat_protocol::limits::Limit;
use copycat_runtime::crowd::Weight;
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

/// The place of a connection in the memory for all connections.
#[derive(Debug)]
pub struct Seat {
    /// Its bytes.
    pub weight: Weight,
    /// The bytes of the current request, and the most that were counted for one.
    received: AtomicUsize,
    longest: AtomicUsize,
    denied: OnceLock<Limit>,
    /// False while it is in the reserve, where it may not wait.
    is_seated: AtomicBool,
    is_evicted: AtomicBool,
    has_session: AtomicBool,
}

impl Seat {
    pub(super) fn new(weight: Weight) -> Self {
        let (received, denied, is_evicted, has_session) = Default::default();
        let (longest, is_seated) = (GROWING.0.into(), weight.crowd().has_seat(0).into());
        Self { weight, received, longest, denied, is_seated, is_evicted, has_session }
    }

    /// Makes the current request the connection's last, because of a limit.
    pub fn deny(&self, limit: Limit) {
        self.denied.get_or_init(|| limit);
    }

    /// Takes a seat for a request that waits, or returns the limit that forbids it.
    pub fn take(&self) -> Result<(), Limit> {
        if self.is_seated.load(Relaxed) || self.weight.crowd().has_seat(0) {
            self.is_seated.store(true, Relaxed);
        } else {
            self.deny(Limit::ConnectionBytes);
        }
        self.denied.get().map_or(Ok(()), |&limit| Err(limit))
    }

    /// Returns whether the connection ends with the current response.
    pub(super) fn must_close(&self) -> bool {
        self.denied.get().is_some()
            || !self.is_seated.load(Relaxed) && self.weight.crowd().is_tight()
    }

    pub(super) fn evict(&self) {
        self.deny(Limit::ConnectionBytes);
        self.is_evicted.store(true, Relaxed);
    }

    /// Returns whether its wait has to end, to make room for others.
    pub fn is_evicted(&self) -> bool {
        self.is_evicted.load(Relaxed)
    }

    /// Returns whether it is only passing through the reserve, unless it is idle.
    pub(super) fn is_passing(&self) -> bool {
        !self.is_seated.load(Relaxed) && self.weight.bytes() <= PLAIN + TLS
    }

    /// Records that the connection keeps a session or a lease alive.
    pub fn note_session(&self) {
        self.has_session.store(true, Relaxed);
    }

    /// Returns a rank by which connections are shed, the highest first.
    pub(super) fn rank(&self) -> (bool, usize) {
        (!self.has_session.load(Relaxed), self.weight.bytes())
    }

    pub(super) fn grow(&self, bytes: usize) -> io::Result<()> {
        self.weight.add(bytes).then_some(()).ok_or_else(|| io::Error::other(Limit::ConnectionBytes))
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
