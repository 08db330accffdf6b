//! An operation needs a right to each key and lock that it reads or writes.
//!
//! The tests know nothing of the rights that operations declare. Their user may write everything
//! but the keys, or the locks, with one prefix. If one of these changes, it was written. If two
//! states that differ only in them give different results, one was read.

use super::entries::{registration, user_role, user_token};
use super::*;
use crate::{Command, Condition, Item, KeyRange};
use copycat_engine::machine::decode_operation;
use copycat_protocol::access::{ClusterRight, Right, Rule, Space};
use copycat_protocol::store::Query::{Etcd, History};
use copycat_protocol::store::{etcd, history};
use copycat_testkit::cases;
use std::fmt::Debug;

// The ids that `populated` creates.
pub(super) const USER: u64 = 3;
const ADMIN_SESSION: SessionId = 4;
const SESSIONS: [SessionId; 2] = [5, 6];
const LEASE: i64 = 1;

/// The names that the user has no full right to.
#[derive(Clone, Copy, Debug)]
struct Protected {
    space: Space,
    prefix: &'static str,
}

impl Protected {
    /// Returns each choice so many times, with different seeds.
    fn cases(times: usize) -> impl Iterator<Item = (u64, Self)> {
        let of = |space| ["a", "b", "b/", "c"].map(|prefix| Self { space, prefix });
        (0..).zip([Space::Keys, Space::Keys, Space::Locks].map(of).concat().repeat(times))
    }

    fn limit_to(self, right: Right) -> Entry {
        let [keys, locks] =
            [Space::Keys, Space::Locks].map(|it| (it == self.space).then_some(right));
        Entry::access(&user_role(Some(Rule { prefix: self.prefix.into(), keys, locks })))
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        NAMES.into_iter().filter(move |name| name.starts_with(self.prefix))
    }

    fn name(self, dice: &mut Dice) -> Vec<u8> {
        dice.pick(&Vec::from_iter(self.names())).into()
    }

    /// Writes a protected name. A key changes exactly once, because the number and the indexes of
    /// all changes are no secret: cursors and etcd's revision show them.
    fn write(self, world: &mut World, dice: &mut Dice, session: SessionId) {
        let (key, value, condition) = (self.name(dice), dice.value(), Condition::Always);
        let command = if self.space == Space::Locks {
            encode_operation(&dice.lock_command(key, session))
        } else if item(world, &key).is_some() && dice.flip() {
            encode_operation(&Command::Delete { key, condition })
        } else if has_lease(world) && dice.one_in(3) {
            let put = etcd::Put { key, value, lease: LEASE, ..etcd::Put::default() };
            etcd_command(etcd::Command::Kv(etcd::Operation::Put(put)))
        } else {
            let (content_type, ttl_ms, ephemeral) = (String::new(), dice.duration(), dice.flip());
            encode_operation(&Command::Put {
                key,
                value,
                content_type,
                ttl_ms,
                ephemeral,
                keep: false,
                condition,
            })
        };
        world.apply(&Entry::command(session, command));
    }

    /// Returns the protected locks, or the protected keys with their history and their lifetimes.
    fn state(self, world: &World) -> impl PartialEq + Debug + use<> {
        let (mut locks, mut keys, mut past) = (Vec::new(), Vec::new(), Vec::new());
        if self.space == Space::Locks {
            locks = world.locks();
            locks.retain(|it| it.lock.starts_with(self.prefix.as_bytes()));
            // A deadlock also depends on other locks.
            locks.iter_mut().for_each(|it| it.deadlock.clear());
        } else {
            for item in self.names().filter_map(|key| item(world, key.as_bytes())) {
                let timer = world.executor.machine().timer_of(&item.key, item.version);
                let renewed = world.executor.sessions().info(item.session).map(|it| it.kept_by);
                keys.push((item, timer, renewed));
            }
            let (range, values, only_deleted) =
                (KeyRange::of_prefix(self.prefix.into()), false, false);
            let all = history::Versions { range, cursor: None, limit: 99, values, only_deleted };
            past = world.ask(encode_operation(&History(history::Query::Versions(all))));
        }
        (locks, keys, past)
    }
}

fn item(world: &World, key: &[u8]) -> Option<Item> {
    let Answer::Value { item, .. } = world.query(&Query::Get { key: key.into() }) else { panic!() };
    item
}

pub(super) fn etcd_command(command: etcd::Command) -> Vec<u8> {
    encode_operation(&Command::Etcd(command))
}

fn has_lease(world: &World) -> bool {
    let answer = decode_operation(&world.ask(encode_operation(&Etcd(etcd::Query::Leases))));
    let Some(Answer::Etcd(reply)) = answer else { panic!() };
    matches!(reply.result, Ok(etcd::Response::Leases(ids)) if ids.contains(&LEASE))
}

/// Returns a world with a lease and three sessions. The user has written the protected names, and
/// now has only this right to them.
fn populated(protected: Protected, right: Right, dice: &mut Dice) -> World {
    let mut world = World::new(LEVEL);
    for change in [AccessChange::Enable([1; 32]), user_role(None), user_token(2, 0)] {
        world.apply(&Entry::access(&change));
    }
    for sequence in [MEMBER, USER, USER] {
        let data = registration(999, 0).encode();
        world.apply(&Entry { sequence, ..Entry::new(Kind::Register, data) });
    }
    world.apply(&Entry::command(0, etcd_command(etcd::Command::Grant { id: LEASE, ttl: 5 })));
    dice.look_at(&world);
    for _ in 0..6 {
        let session = dice.session();
        protected.write(&mut world, dice, session);
    }
    world.apply(&protected.limit_to(right));
    world
}

/// Returns a command of the user, with or without a session.
fn user_command(protected: Protected, dice: &mut Dice) -> Entry {
    let (session, sequence) = dice.pick(&[(0, USER), (SESSIONS[0], 0), (SESSIONS[1], 0)]);
    let (name, then, otherwise) = (protected.name(dice), Vec::new(), Vec::new());
    // Few commands of the general mix depend on a single condition, or hit a given lock or index.
    let data = match dice.below(8) {
        0 => {
            let condition = dice.predicate();
            encode_operation(&Command::Transaction { condition, then, otherwise, max_bytes: 0 })
        }
        1..6 if protected.space == Space::Locks => {
            encode_operation(&dice.lock_command(name, session))
        }
        1 => encode_operation(&Command::History(history::Command::Undo(dice.undo()))),
        _ => dice.client_command(session, LEVEL),
    };
    Entry { kind: Kind::Command, session, sequence, data }
}

pub(super) fn text<T: serde::de::DeserializeOwned + std::fmt::Debug>(bytes: &[u8]) -> String {
    format!("{:?}", decode_operation::<T>(bytes))
}

pub(super) fn outcome(world: &mut World, entry: &Entry) -> Outcome {
    world.apply(entry).answers.remove(0).outcome
}

pub(super) fn is_denied(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Denied(_))
}

#[test]
fn nothing_is_written_without_the_right_to_write_it() {
    let mut allowed = 0;
    for (seed, protected) in Protected::cases(cases(20)) {
        let dice = &mut Dice::new(seed);
        let mut world = populated(protected, Right::Read, dice);
        let mut before = protected.state(&world);
        for _ in 0..40 {
            if dice.one_in(6) {
                let session = dice.session();
                world.apply(&protected.limit_to(Right::Write));
                protected.write(&mut world, dice, session);
                world.apply(&protected.limit_to(Right::Read));
                before = protected.state(&world);
            }
            dice.look_at(&world);
            let entry = user_command(protected, dice);
            allowed += u32::from(!is_denied(&outcome(&mut world, &entry)));
            let what = || text::<Command>(&entry.data);
            assert_eq!(protected.state(&world), before, "seed {seed}, {protected:?}: {}", what());
        }
    }
    assert!(allowed > 3000, "only {allowed} commands were allowed");
}

/// Returns whether an operation was denied in only one world, as it may be: the keys that a lease
/// or an undo needs a right to depend on the state.
fn is_denied_once(operation: &[u8], [one, other]: &[Outcome; 2]) -> bool {
    operation[0] == copycat_protocol::format::tags::EXTENDED && is_denied(one) != is_denied(other)
}

/// Returns the keys that the user may read, and the user's events after an index.
fn view(world: &World, after: u64) -> impl PartialEq + Debug {
    let keys = NAMES.map(|key| Ask::Machine(encode_operation(&Query::Get { key: key.into() })));
    let events = SESSIONS.map(|session| {
        let page = world.executor.sessions().events(session, Some(after), usize::MAX, after);
        page.unwrap().batches.into_iter().flat_map(|it| it.events).collect::<Vec<_>>()
    });
    (keys.map(|ask| world.executor.ask(&ask.by(USER))), events)
}

#[test]
fn nothing_is_read_without_the_right_to_read_it() {
    let mut allowed = 0;
    'cases: for (seed, protected) in Protected::cases(cases(20)) {
        let (dice, at) = (&mut Dice::new(seed), format!("seed {seed}, {protected:?}"));
        let mut worlds = [(); 2].map(|()| populated(protected, Right::None, dice));
        let began = worlds[0].executor.applied();
        for _ in 0..40 {
            if protected.space == Space::Keys && dice.one_in(5) {
                worlds.iter_mut().for_each(|world| protected.write(world, dice, ADMIN_SESSION));
            }
            dice.look_at(&worlds[0]);
            let query = match dice.flip() {
                true => encode_operation(&dice.query()),
                false => encode_operation(&dice.extended_query()),
            };
            let ask = Ask::Machine(query.clone()).by(USER);
            let answers = worlds.each_ref().map(|world| world.executor.ask(&ask).unwrap());
            if !is_denied_once(&query, &answers) {
                assert_eq!(answers[0], answers[1], "{at}: {}", text::<Query>(&query));
            }
            let entry = user_command(protected, dice);
            let outcomes = worlds.each_mut().map(|world| outcome(world, &entry));
            if is_denied_once(&entry.data, &outcomes) {
                continue 'cases;
            }
            let what = || text::<Command>(&entry.data);
            assert_eq!(outcomes[0], outcomes[1], "{at}: {}", what());
            allowed += u32::from(!is_denied(&outcomes[0]));
        }
        assert_eq!(view(&worlds[0], began), view(&worlds[1], began), "{at}");
    }
    assert!(allowed > 3000, "only {allowed} commands were allowed");
}

#[test]
fn only_an_administrator_changes_what_all_callers_share() {
    let dice = &mut Dice::new(0);
    let mut world = populated(Protected { space: Space::Keys, prefix: "b" }, Right::Read, dice);
    let mut role = world.executor.access().role("user").unwrap().clone();
    role.cluster = ClusterRight::Read;
    world.apply(&Entry::access(&AccessChange::PutRole("user".into(), role)));
    for _ in 0..100 {
        let command = dice.admin_command();
        let denied = [SESSIONS[0], ADMIN_SESSION].map(|session| {
            is_denied(&outcome(&mut world, &Entry::command(session, encode_operation(&command))))
        });
        assert_eq!(denied, [true, false], "{command:?}");
    }
}
