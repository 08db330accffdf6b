//! Values that a state machine leaves in the log, and reads from there.
//!
//! The methods of a machine can neither fail nor wait. So their caller makes an [`attempt`], which
//! collects the reads that did not succeed. The machine gets other bytes for those, and the caller
//! discards its result: it fetches the values and tries again, or stops the server.
//!
//! A logged command must be applied even if nobody has a value any more. Most commands only *show*
//! it in their output, so their effect is the same without it. The other bytes have the value's
//! size and checksum, so the digest is the same, too. Only the output is withheld.

use copycat_protocol::Index;
pub use copycat_storage::Unread;
use copycat_storage::{LogReader, ReadAhead, stand_in};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

/// The size in bytes from which a value may stay only in the log. It decides outcomes, so a change
/// needs a new feature level. Simulated values are small.
pub const LOGGED: usize = if cfg!(feature = "planted-bugs") { 100 } else { 1024 };
/// The bytes that [`ValueReader::touch`] reads from the cache in one attempt, and those that it
/// considers at all.
const TOUCHED: (usize, usize) = (256 << 10, 64 << 20);
/// The number of fetches after which an attempt waits for the disk itself. What it still lacks was
/// written meanwhile, and so is in the cache even if the file system cannot tell.
const FETCHES: u32 = 3;

/// The place of a value in the log. It is the same on all servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Location {
    /// The index of the entry.
    pub index: Index,
    /// The offset of the command in the entry's data.
    pub start: u32,
    /// The offset of the value in the command.
    pub offset: u32,
    /// The size of the value in bytes.
    pub length: u32,
    /// Its CRC32C.
    pub checksum: u32,
}

impl Location {
    /// Returns the bytes that a machine gets for a value that it cannot read.
    #[must_use]
    pub fn stand_in(&self) -> Vec<u8> {
        stand_in(self.length as usize, self.checksum)
    }

    /// Returns the range of the value in the entry's data.
    #[must_use]
    pub fn range(&self) -> std::ops::Range<usize> {
        let first = self.start as usize + self.offset as usize;
        first..first + self.length as usize
    }
}

/// The subject of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Value(Location),
    /// The command of an entry.
    Command(Index),
}

type Lookup = dyn Fn(&Location) -> Result<Vec<u8>, Unread> + Send + Sync;

#[derive(Clone)]
enum Source {
    Log(LogReader),
    Other(Arc<AssertUnwindSafe<Box<Lookup>>>),
}

/// The source of a machine's values.
#[derive(Clone)]
pub struct ValueReader(Source);

impl std::fmt::Debug for ValueReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ValueReader").finish_non_exhaustive()
    }
}

impl From<LogReader> for ValueReader {
    fn from(log: LogReader) -> Self {
        Self(Source::Log(log))
    }
}

impl ValueReader {
    /// Creates a reader of something else than a log. `lookup` verifies what it returns.
    pub fn of(
        lookup: impl Fn(&Location) -> Result<Vec<u8>, Unread> + Send + Sync + 'static,
    ) -> Self {
        Self(Source::Other(Arc::new(AssertUnwindSafe(Box::new(lookup)))))
    }

    /// Returns a reader for a copy of the state. For a while, it also finds the values that the
    /// log drops from now on.
    #[must_use]
    pub fn pinned(&self) -> Self {
        match &self.0 {
            Source::Log(log) => log.pinned().into(),
            Source::Other(_) => self.clone(),
        }
    }

    /// Returns whether both readers find the same values.
    #[must_use]
    pub fn pins_like(&self, other: &Self) -> bool {
        matches!((&self.0, &other.0), (Source::Log(a), Source::Log(b)) if a.pins_like(b))
    }

    fn load(&self, item: Item, waits: bool, ahead: &mut ReadAhead) -> Result<Vec<u8>, Unread> {
        match (&self.0, item) {
            (Source::Log(log), Item::Value(at)) => {
                log.part(at.index, at.range(), at.checksum, waits, ahead)
            }
            (Source::Log(log), Item::Command(index)) => {
                super::operation(&log.entry(index, waits)?.borrow()).ok_or(Unread::Gone(index))
            }
            (Source::Other(lookup), Item::Value(at)) => (lookup.0)(&at),
            (Source::Other(_), Item::Command(index)) => Err(Unread::Gone(index)),
        }
    }

    /// Returns whether the log has the entry of a value, as far as that is known without a wait.
    #[must_use]
    pub fn has(&self, at: &Location) -> bool {
        match &self.0 {
            Source::Log(log) => log.has(at.index),
            Source::Other(_) => true,
        }
    }

    fn get(&self, item: Item, shown: Option<&[u8]>) -> Option<Vec<u8>> {
        ATTEMPT.with_borrow_mut(|attempt| match attempt {
            Some(attempt) => attempt.get(self, item, shown),
            None => {
                let read = self.load(item, true, &mut ReadAhead::default());
                Some(read.unwrap_or_else(|e| panic!("a value is lost: {e}")))
            }
        })
    }

    /// Returns a value on which an effect depends, or `None` if the [`attempt`] fails.
    ///
    /// # Panics
    /// Outside of an attempt, if the value cannot be read.
    #[must_use]
    pub fn read(&self, at: &Location) -> Option<Vec<u8>> {
        self.get(Item::Value(*at), None)
    }

    /// Works like [`read`](Self::read) for the value of a key that only an output needs.
    #[must_use]
    pub fn show(&self, at: &Location, key: &[u8]) -> Option<Vec<u8>> {
        self.get(Item::Value(*at), Some(key))
    }

    /// Works like [`read`](Self::read) for the command of a held entry.
    pub(crate) fn command(&self, index: Index) -> Option<Vec<u8>> {
        self.get(Item::Command(index), None)
    }

    /// Tells the [`attempt`] that a value will be read. Returns whether it takes further ones.
    pub fn touch(&self, at: &Location) -> bool {
        ATTEMPT.with_borrow_mut(|attempt| {
            let Some(attempt) = attempt else { return false };
            attempt.touched += at.length as usize;
            if attempt.touched > TOUCHED.0 && !attempt.waits {
                attempt.miss(self, Item::Value(*at));
            } else {
                attempt.get(self, Item::Value(*at), None);
            }
            attempt.touched < TOUCHED.1
        })
    }
}

/// The values that earlier attempts at the same work have lacked.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    items: BTreeMap<Item, Result<Vec<u8>, Unread>>,
    fetches: u32,
}

/// The values that an attempt has lacked, because it would have had to wait for them.
#[derive(Clone, Debug)]
pub struct Wanted {
    reader: ValueReader,
    items: Vec<Item>,
}

impl Wanted {
    /// Returns whether they take the disk many reads.
    #[must_use]
    pub fn is_bulk(&self) -> bool {
        self.items.len() > 4
    }

    /// Reads them in the order of the log. Blocks.
    fn load(mut self) -> impl Iterator<Item = (Item, Result<Vec<u8>, Unread>)> {
        self.items.sort_unstable();
        self.items.dedup();
        let mut ahead = ReadAhead::default();
        self.items.into_iter().map(move |item| (item, self.reader.load(item, true, &mut ahead)))
    }

    /// Reads them for the next attempt. Blocks.
    pub fn fetch(self, to: &mut Fetched) {
        // Another log may bring such an entry back. The next attempt looks for itself.
        to.items.extend(self.load().filter(|(_, read)| !matches!(read, Err(Unread::Gone(_)))));
        to.fetches += 1;
    }

    /// Reads them into the system's cache. Blocks. Returns the index of a damaged one.
    #[must_use]
    pub fn warm(self) -> Option<Index> {
        self.load().find_map(|(_, read)| match read {
            Err(Unread::Damaged(damage)) => Some(damage.index),
            _ => None,
        })
    }
}

/// The reason why the result of an [`attempt`] is void.
#[derive(Clone, Debug)]
pub enum Lack {
    /// Values have to be fetched.
    Cold(Wanted),
    /// A value cannot be read.
    Failed(Unread),
}

/// The way in which an [`attempt`] reads.
#[derive(Debug)]
pub enum Reading<'a> {
    /// It waits for the disk.
    Waiting,
    /// It takes only what is in the system's cache, or was fetched.
    Cached(Option<&'a mut Fetched>),
}

#[derive(Default)]
struct Attempt {
    waits: bool,
    fetched: Fetched,
    touched: usize,
    ahead: ReadAhead,
    wanted: Option<Wanted>,
    failed: Option<Unread>,
    /// The key of the first value that has failed, as long as no effect depends on any of them.
    shown: Option<Vec<u8>>,
    /// True if an output with a damaged value may be withheld.
    withholds: bool,
}

impl Attempt {
    fn miss(&mut self, reader: &ValueReader, item: Item) {
        let none = || Wanted { reader: reader.pinned(), items: Vec::new() };
        self.wanted.get_or_insert_with(none).items.push(item);
    }

    fn fail(&mut self, why: Unread, shown: Option<&[u8]>) {
        let shown = shown.filter(|_| !matches!(why, Unread::Gone(_)));
        if self.failed.is_none() || self.shown.is_some() && shown.is_none() {
            self.failed = Some(why);
            self.shown = shown.map(Vec::from);
        }
    }

    fn get(&mut self, reader: &ValueReader, item: Item, shown: Option<&[u8]>) -> Option<Vec<u8>> {
        let read = match self.fetched.items.get(&item) {
            Some(read) => read.clone(),
            // The work is repeated, so a value that is read now would be read twice.
            None if self.wanted.is_some() => Err(Unread::Cold),
            None => reader.load(item, self.waits, &mut self.ahead),
        };
        match read {
            Ok(bytes) => return Some(bytes),
            Err(Unread::Cold) => self.miss(reader, item),
            Err(why) => self.fail(why, shown),
        }
        None
    }
}

thread_local! {
    /// The attempt that this thread makes. The signatures of a machine do not pass it.
    static ATTEMPT: RefCell<Option<Attempt>> = const { RefCell::new(None) };
}

/// Puts the attempt around the current one back, even after a panic.
struct Outer(Option<Attempt>);

impl Drop for Outer {
    fn drop(&mut self) {
        ATTEMPT.set(self.0.take());
    }
}

/// Runs `work`, and returns its result with the reason why that is void, if it is.
pub fn attempt<T>(reading: Reading<'_>, work: impl FnOnce() -> T) -> (T, Option<Lack>) {
    let (waits, mut earlier) = match reading {
        Reading::Waiting => (true, None),
        Reading::Cached(fetched) => {
            (fetched.as_ref().is_some_and(|values| values.fetches >= FETCHES), fetched)
        }
    };
    let fetched = earlier.as_deref_mut().map(std::mem::take).unwrap_or_default();
    let own = Attempt { waits, fetched, ..Attempt::default() };
    let _outer = Outer(ATTEMPT.replace(Some(own)));
    let result = work();
    let Attempt { fetched, wanted, failed, .. } = ATTEMPT.take().expect("it was set above");
    if let Some(earlier) = earlier {
        *earlier = fetched;
    }
    // Other bytes may have led the work to values that it does not need.
    (result, wanted.map(Lack::Cold).or(failed.map(Lack::Failed)))
}

/// Returns the result of `work`, if all its values are in the system's cache.
pub fn if_cached<T>(work: impl FnOnce() -> T) -> Option<T> {
    let (result, lack) = attempt(Reading::Cached(None), work);
    lack.is_none().then_some(result)
}

/// Returns the result of `work`, which may wait for the disk.
///
/// # Errors
/// If it needs a value that cannot be read.
pub fn waiting<T>(work: impl FnOnce() -> T) -> Result<T, Unread> {
    match attempt(Reading::Waiting, work) {
        (result, None) => Ok(result),
        (_, Some(Lack::Failed(why))) => Err(why),
        (_, Some(Lack::Cold(_))) => Err(Unread::Cold),
    }
}

/// Works like [`waiting`] for the application of an entry, where an output with a damaged value is
/// no error.
///
/// # Errors
/// If an effect depends on a value that cannot be read.
pub fn applying<T>(work: impl FnOnce() -> T) -> Result<T, Unread> {
    waiting(|| {
        ATTEMPT
            .with_borrow_mut(|slot| slot.iter_mut().for_each(|attempt| attempt.withholds = true));
        work()
    })
}

/// Tells the [`attempt`] that the machine has met the lost value of a key. All members have lost
/// it at the same entry, so they agree on whatever follows from its [stand-in](Location::stand_in).
///
/// # Panics
/// Outside of an attempt, where nothing would keep that from a client.
pub fn lost(key: &[u8]) {
    ATTEMPT.with_borrow_mut(|attempt| {
        let attempt = attempt.as_mut().expect("a lost value is read only in an attempt");
        attempt.fail(Unread::Lost(key.into()), Some(key));
    });
}

/// Takes the failure of a command whose effect is right, and whose output is not. Returns the key
/// of the value that this lacks.
pub(super) fn withhold() -> Option<Vec<u8>> {
    ATTEMPT.with_borrow_mut(|attempt| {
        let attempt = attempt.as_mut().filter(|attempt| attempt.shown.is_some())?;
        attempt.failed.take_if(|why| attempt.withholds || matches!(why, Unread::Lost(_)))?;
        attempt.shown.take()
    })
}
