//! The bytes of a mapping, which show damage as soon as it is done.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// All damage to one disk: each file's id, an offset and the flipped bits.
#[derive(Debug, Default)]
pub(super) struct Flips {
    all: Mutex<Vec<(u64, usize, u8)>>,
    count: AtomicUsize,
}

impl Flips {
    pub(super) fn add(&self, file: u64, offset: usize, mask: u8) {
        self.all.lock().unwrap_or_else(PoisonError::into_inner).push((file, offset, mask));
        self.count.fetch_add(1, Relaxed);
    }
}

/// A slice of the bytes may be borrowed, so damage makes a further copy of them.
#[derive(Debug)]
pub(super) struct View {
    file: u64,
    flips: Arc<Flips>,
    /// The number of flips that it knows.
    known: AtomicUsize,
    bytes: Vec<u8>,
    later: OnceLock<Box<View>>,
}

impl View {
    pub(super) fn new(file: u64, flips: &Arc<Flips>, bytes: Vec<u8>) -> Self {
        let known = flips.count.load(Relaxed).into();
        Self { file, flips: flips.clone(), known, bytes, later: OnceLock::new() }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        let known = self.known.load(Relaxed);
        if self.later.get().is_none() && known < self.flips.count.load(Relaxed) {
            let all = self.flips.all.lock().unwrap_or_else(PoisonError::into_inner);
            let mut own = all[known..].iter().filter(|it| it.0 == self.file).peekable();
            if own.peek().is_some() {
                let mut bytes = self.bytes.clone();
                own.for_each(|&(_, offset, mask)| bytes[offset] ^= mask);
                self.later.get_or_init(|| Self::new(self.file, &self.flips, bytes).into());
            }
            self.known.store(all.len(), Relaxed);
        }
        self.later.get().map_or(&self.bytes, |later| later.bytes())
    }

    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        self.bytes();
        while let Some(later) = self.later.take() {
            *self = *later;
        }
        &mut self.bytes
    }
}
