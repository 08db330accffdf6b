//! Shared code of the tests with power cuts: lives that end at any moment, and counters of the
//! events in them.

use copycat_storage::MemDisk;

use crate::common::Rng;

/// Defines counters by name. They are summed over all lives.
macro_rules! stats {
    ($($field:ident)*) => {
        /// Number of times that each event has happened. A run in which an event never happens does
        /// not test it.
        #[derive(Clone, Copy, Debug, Default)]
        pub(crate) struct Stats { $(pub(crate) $field: u64,)* }

        impl $crate::common::lives::Count for Stats {
            fn images(&self) -> u64 {
                self.images
            }

            fn add(&mut self, other: Stats) {
                $(self.$field += other.$field;)*
            }

            fn all(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($field), self.$field)),*]
            }
        }
    };
}
pub(crate) use stats;

pub trait Count: Clone + Copy + std::fmt::Debug + Default + Send {
    fn images(&self) -> u64;
    fn add(&mut self, other: Self);
    fn all(&self) -> Vec<(&'static str, u64)>;
}

/// Cuts the power now.
pub fn power_cut(disk: &MemDisk, rng: &mut Rng) {
    disk.crash(&mut || rng.next());
}

/// Raises the floors of the branches after a reported flush. The flush was taken when the first
/// branch had `len` entries. Each later branch must still have as many of them as it shares with
/// the branch before. Each branch is given as its cut and its floor.
pub fn raise_floors<'a>(branches: impl Iterator<Item = (usize, &'a mut usize)>, len: usize) {
    let mut known = len;
    for (i, (cut, floor)) in branches.enumerate() {
        if i > 0 {
            known = known.min(cut);
        }
        *floor = known.max(*floor);
    }
}

/// Runs lives with different seeds on two threads until there are `images` crash images. Each kind
/// of event must have happened at least 100 times.
pub fn live<S: Count>(images: u64, life: impl Fn(u64) -> S + Sync + std::panic::RefUnwindSafe) {
    let lives = |parity: u64| {
        let (mut stats, mut seed) = (S::default(), parity);
        while stats.images() < images / 2 {
            match std::panic::catch_unwind(|| life(seed)) {
                Ok(more) => stats.add(more),
                Err(_) => panic!("seed {seed}"),
            }
            seed += 2;
        }
        stats
    };
    let stats = std::thread::scope(|scope| {
        let other = scope.spawn(|| lives(1));
        let mut stats = lives(0);
        stats.add(other.join().unwrap());
        stats
    });
    println!("{stats:#?}");
    for (name, count) in stats.all() {
        assert!(count >= 100, "{name}: only {count}");
    }
}

/// Returns the size of the write buffer in the life with this seed.
pub(crate) fn buffer_size(seed: u64) -> usize {
    [0, 1024, 65_536][(seed % 3) as usize]
}
