//! The replay checker. It tests whether a state machine is restored correctly from a compacted log.
//!
//! A [`Trial`] generates a random history from a seed: operations with and without sessions,
//! sequence numbers and idempotency keys, repeats of them, sessions that start, stay alive and end,
//! and the passing of time. It applies the history twice. The first run applies all of it. The
//! second run simulates a server that takes snapshots, compacts its log and restarts at random,
//! each time from its snapshot and the remaining log. State, answers, events, timers, held entries
//! and digests must be equal at every index. The first difference is reduced to the entries that
//! cause it, and reported.
//!
//! ```
//! use copycat_engine::machine::replay::{Random, Subject, Trial};
//! use copycat_store::{Command, Condition, Store};
//!
//! struct Keys;
//!
//! impl Subject for Keys {
//!     type Machine = Store;
//!     type State = Store;
//!
//!     fn machine(&self) -> Store {
//!         Store::default()
//!     }
//!
//!     fn command(&self, random: &mut Random) -> Command {
//!         let key = vec![b'a' + random.below(3) as u8];
//!         Command::Delete { key, condition: Condition::Always }
//!     }
//!
//!     fn state(&self, machine: &Store) -> Store {
//!         machine.clone()
//!     }
//! }
//!
//! for seed in 0..10 {
//!     Trial::new(seed).run(&Keys).unwrap_or_else(|difference| panic!("{difference}"));
//! }
//! ```

mod history;
mod run;

use super::StateMachine;
use copycat_protocol::Index;
use copycat_storage::Entry;
use run::Run;
use std::fmt::{self, Debug};

/// A seeded random number generator: Vigna's SplitMix64. Equal seeds give equal numbers.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator from a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number below `bound`.
    ///
    /// # Panics
    /// If `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    /// Returns true with a probability of one in `times`.
    ///
    /// # Panics
    /// If `times` is 0.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }
}

/// A state machine to check.
pub trait Subject {
    /// The type of the machine.
    type Machine: StateMachine<Command: Debug>;
    /// All observable state of the machine.
    type State: PartialEq + Debug;

    /// Creates a machine in its initial state.
    fn machine(&self) -> Self::Machine;

    /// Returns a random command. The result must depend only on `random`. Use few keys and few
    /// values, so that commands often affect each other.
    fn command(&self, random: &mut Random) -> <Self::Machine as StateMachine>::Command;

    /// Returns the current state.
    fn state(&self, machine: &Self::Machine) -> Self::State;
}

/// The rules by which the log is compacted and a server restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rule {
    /// Compaction drops entries covered by a snapshot unless they are held. A restart installs the
    /// snapshot.
    #[default]
    Snapshot,
    /// The rule of Copycat 1.x: compaction drops entries once they are released, and a restart
    /// applies the remaining ones. This is unsound, since the state in between never existed.
    Holes,
    /// Like `Holes`, but the state is compared only after the last entry. This is also unsound if
    /// the effect of an entry depends on a released one.
    HolesUnseen,
}

/// A check with one random history.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    /// The seed that determines the whole trial.
    pub seed: u64,
    /// The number of entries.
    pub entries: usize,
    /// The compaction rule.
    pub rule: Rule,
    /// A bug to plant in the compacted run.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<crate::Bug>,
}

/// Statistics of a trial. A trial that dropped no entries and never restarted proves nothing, so
/// add up the statistics and check them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Number of snapshots that became durable.
    pub snapshots: u64,
    /// Number of entries dropped from the log.
    pub dropped: u64,
    /// Number of restarts.
    pub starts: u64,
    /// Number of snapshots installed over an older state.
    pub installs: u64,
    /// Number of entries referenced by snapshots, summed over all restarts.
    pub referred: u64,
    /// Number of unacknowledged events in snapshots, summed over all restarts.
    pub events: u64,
    /// Number of repeated commands that got their original answer.
    pub repeats: u64,
    /// Number of entries after which a timer had fired.
    pub fired: u64,
}

impl std::ops::AddAssign for Coverage {
    fn add_assign(&mut self, other: Self) {
        self.snapshots += other.snapshots;
        self.dropped += other.dropped;
        self.starts += other.starts;
        self.installs += other.installs;
        self.referred += other.referred;
        self.events += other.events;
        self.repeats += other.repeats;
        self.fired += other.fired;
    }
}

/// A difference between the whole run and the compacted run.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The seed of the trial.
    pub seed: u64,
    /// The index at which the runs differ.
    pub index: Index,
    /// The aspect in which they differ.
    pub what: &'static str,
    /// Its value in the whole run.
    pub whole: String,
    /// Its value in the compacted run.
    pub compacted: String,
    /// The entries that are needed to reproduce the difference.
    pub entries: Vec<String>,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, index, what, whole, compacted, entries } = self;
        writeln!(
            f,
            "seed {seed}: {what} at index {index}\n  whole:     {whole}\n  compacted: \
             {compacted}\n  after:"
        )?;
        entries.iter().try_for_each(|entry| writeln!(f, "    {entry}"))
    }
}

impl std::error::Error for Difference {}

impl Trial {
    /// Creates a trial of 60 entries with the sound rule, [`Rule::Snapshot`].
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            entries: 60,
            rule: Rule::Snapshot,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    /// Runs the trial.
    ///
    /// # Errors
    /// Returns the first difference, reduced to the entries that cause it.
    pub fn run<S: Subject>(self, subject: &S) -> Result<Coverage, Box<Difference>> {
        let entries = history::generate(subject, self.seed, self.entries);
        match self.apply(subject, &entries) {
            Ok(coverage) => Ok(coverage),
            Err(first) => Err(self.cut_down(subject, entries, first)),
        }
    }

    fn apply<S: Subject>(
        self,
        subject: &S,
        entries: &[Entry],
    ) -> Result<Coverage, Box<Difference>> {
        Run::new(self, subject, entries).go()
    }

    /// Removes one entry after the other, or at least its session, as long as a difference remains.
    /// Repeats this until nothing more can be removed. Removed entries are replaced by ticks, so
    /// that time still advances.
    fn cut_down<S: Subject>(
        self,
        subject: &S,
        mut all: Vec<Entry>,
        first: Box<Difference>,
    ) -> Box<Difference> {
        let mut difference = first;
        let mut smaller = true;
        while smaller {
            smaller = false;
            for at in (0..all.len()).rev() {
                all.truncate(usize::try_from(difference.index).unwrap_or(usize::MAX));
                let Some(entry) = all.get(at).cloned() else { continue };
                for less in history::less(&entry) {
                    all[at] = less;
                    if let Err(still) = self.apply(subject, &all) {
                        difference = still;
                        smaller = true;
                        break;
                    }
                    all[at].clone_from(&entry);
                }
            }
        }
        difference.entries =
            all.iter().filter(|e| !history::is_tick(e)).map(history::describe::<S>).collect();
        difference
    }
}
