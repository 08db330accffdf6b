//! The predicted growth of a command equals the real one.
//!
//! A copy of the world shows the real growth. With one unit less than that left in a quota, the
//! command must be declined. With exactly that much, it must not be.

use super::rights::{etcd_command, outcome, text};
use super::*;
use crate::quotas::Weight;
use crate::{Command, Operation, Output};
use copycat_engine::machine::decode_operation;
use copycat_protocol::store::quotas::Quota;
use copycat_protocol::store::{etcd, history};
use copycat_testkit::cases;

#[derive(Clone, Debug)]
enum Measure {
    Bytes,
    Memory,
    PrefixBytes(Vec<u8>),
    PrefixKeys(Vec<u8>),
}

impl Measure {
    /// Counts anew, without the store's own sums.
    fn of(&self, world: &World) -> u64 {
        let each = world.executor.machine().keys.iter().map(|it| match self {
            Self::PrefixBytes(prefix) | Self::PrefixKeys(prefix)
                if !it.key().starts_with(prefix) =>
            {
                0
            }
            Self::Bytes | Self::PrefixBytes(_) => (it.key().len() + it.value_len()) as u64,
            Self::Memory => Weight::of(it).memory(true),
            Self::PrefixKeys(_) => 1,
        });
        each.sum()
    }

    /// Applies an entry to a copy whose quota has this much left. Returns the growth, too.
    fn attempt(&self, world: &World, left: u64, entry: &Entry) -> (Outcome, u64) {
        use copycat_protocol::store::Command::{SetMemory, SetQuota};
        let (used, mut copy) = (self.of(world), World::new(LEVEL));
        let (most, locks) = (Some(used + left), world.executor.machine().coordination_bytes());
        let limit = match self.clone() {
            Self::Bytes => SetQuota(Quota::Bytes(most)),
            Self::Memory => SetMemory { bytes: 4 * (used + left + locks) },
            Self::PrefixBytes(prefix) => {
                SetQuota(Quota::Prefix { prefix, bytes: most, keys: None })
            }
            Self::PrefixKeys(prefix) => SetQuota(Quota::Prefix { prefix, bytes: None, keys: most }),
        };
        copy.load(world);
        copy.apply(&Entry::command(0, encode_operation(&limit)));
        (outcome(&mut copy, entry), self.of(&copy).saturating_sub(used))
    }
}

fn is_declined(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Output(bytes) if exceeded(bytes).is_some())
}

/// Returns whether a part depends on an earlier one, so that its heaviest outcome counts.
fn is_estimated(command: &Command) -> bool {
    let depends =
        |it: &Operation| matches!(it, Operation::Add { .. } | Operation::DeleteRange { .. });
    match command {
        Command::Batch(parts) => !parts.is_empty(),
        Command::Guarded { command, .. } => is_estimated(command),
        Command::Transaction { then, otherwise, .. } => {
            [then, otherwise].iter().any(|branch| branch.len() > 1 && branch.iter().any(depends))
        }
        _ => false,
    }
}

#[test]
fn quota_declines_exactly_the_commands_that_would_exceed_it() {
    let mut grown = [0; 3];
    for seed in 0..cases(40) {
        let (dice, mut world) = (&mut Dice::new(seed), World::new(LEVEL));
        world.apply(&Entry::new(Kind::Register, entries::registration(999, 0).encode()));
        // The history yields to a tight quota, but keeps a share of it.
        let large = etcd::Put { key: "z".into(), value: vec![0; 50_000], ..etcd::Put::default() };
        world.apply(&Entry::command(
            0,
            etcd_command(etcd::Command::Kv(etcd::Operation::Put(large))),
        ));
        for _ in 0..30 {
            dice.look_at(&world);
            let (session, kind, prefix) = (dice.session(), dice.pick(&[0, 1, 2, 2]), dice.prefix());
            let data = match kind {
                0 => encode_operation(&dice.command(session)),
                1 => encode_operation(&dice.extended_command(session)),
                _ => encode_operation(&Command::History(history::Command::Undo(dice.undo()))),
            };
            let entry = Entry::command(session, data);
            let of_prefix = dice.pick(&[Measure::PrefixBytes, Measure::PrefixKeys])(prefix);
            let measure = dice.pick(&[Measure::Bytes, Measure::Memory, of_prefix]);
            let what = format!("seed {seed}, {measure:?}: {}", text::<Command>(&entry.data));
            let (unlimited, growth) = measure.attempt(&world, 1 << 30, &entry);
            if let Some(less) = growth.checked_sub(1) {
                let (outcome, growth) = measure.attempt(&world, less, &entry);
                assert_eq!(growth, 0, "{what}");
                grown[kind] += u32::from(is_declined(&outcome));
            }
            // Locks and watches have a share of the memory, which the tests of quotas cover.
            let claims = [
                "Lock {",
                "Acquire {",
                "Claim {",
                "SetLockValue {",
                "Watch {",
                "Subscribe {",
                "Wait {",
            ];
            let claims =
                matches!(measure, Measure::Memory) && claims.iter().any(|it| what.contains(it));
            // A put that fails for the size of its result counts as if it succeeded.
            let fails = unlimited == Outcome::Output(encode_operation(&Output::ResultTooLarge));
            if !claims
                && !fails
                && !decode_operation(&entry.data).is_some_and(|it| is_estimated(&it))
            {
                assert!(!is_declined(&measure.attempt(&world, growth, &entry).0), "{what}");
            }
            world.apply(&entry);
            world.apply(&Entry::command(session, encode_operation(&dice.key_command(8))));
        }
    }
    assert!(grown.iter().all(|&count| count > 10), "{grown:?}");
}
