//! The schedules of five members under seeded elections, crashes, partitions and wrong clocks,
//! and the retention of weeks of backups.

use super::note::{Attempt, Millis, Note, Saved};
use super::schedule::{ABSENCE, Raft, SILENCE, STALL, Schedule};
use copycat_backup::archive::{Name, Retention};
use copycat_testkit::Rng;
use std::collections::VecDeque;

const MEMBERS: usize = 5;
const TICK: Millis = 250;
const EVERY: Millis = 30_000;
/// The maximum duration of a backup, and of the delays around it.
const SLACK: Millis = 12_000;

#[derive(Clone, Copy, Default, PartialEq)]
enum Target {
    #[default]
    Good,
    Failing,
    Hanging,
    Missing,
}

#[derive(Default)]
struct Member {
    /// `None` while the member is down.
    schedule: Option<Schedule>,
    target: Target,
    /// The offsets of its monotonic clock and its wall clock.
    offset: Millis,
    skew: Millis,
    term: u64,
    is_cut_off: bool,
    has_listed: bool,
    inbox: VecDeque<(Millis, u64, Note)>,
    /// The running attempt, its start and its end.
    job: Option<(Attempt, Millis, Millis)>,
    /// The backups in its own directory.
    directory: Vec<(u64, Saved)>,
}

struct World {
    empty_backup: Option<u64>,
    seed: u64,
    rng: Rng,
    now: Millis,
    members: [Member; MEMBERS],
    /// The leader of each term.
    leaders: Vec<usize>,
    /// All attempts, and the start and the member of each good one.
    attempts: Vec<Attempt>,
    good: Vec<(Millis, usize)>,
    overlaps: usize,
    every: Millis,
    has_keys: bool,
}

impl World {
    fn new(seed: u64, targets: [Target; MEMBERS]) -> Self {
        let mut world = Self {
            seed,
            rng: Rng::new(seed),
            now: 1 << 40,
            members: targets.map(|target| Member { target, ..Member::default() }),
            leaders: vec![MEMBERS, 0],
            attempts: Vec::new(),
            good: Vec::new(),
            overlaps: 0,
            every: EVERY,
            has_keys: true,
            empty_backup: None,
        };
        world.restart_all();
        world
    }

    /// Returns a cluster that has just taken the first of its hourly backups.
    fn hourly(seed: u64, has_keys: bool) -> Self {
        let mut world =
            Self { every: 3_600_000, has_keys, ..Self::new(seed, [Target::Good; MEMBERS]) };
        world.restart_all();
        world.await_backup(SILENCE + SLACK);
        world.run_until(SILENCE, World::agrees);
        world
    }

    fn below(&mut self, time: Millis) -> Millis {
        self.rng.below(time.cast_unsigned()).cast_signed()
    }

    fn any(&mut self) -> usize {
        self.rng.below(MEMBERS as u64).try_into().unwrap()
    }

    fn crash(&mut self, at: usize) {
        (self.members[at].schedule, self.members[at].job) = (None, None);
        // A leader does not come back in its term.
        self.leaders.iter_mut().filter(|leader| **leader == at).for_each(|it| *it = MEMBERS);
    }

    fn restart(&mut self, at: usize) {
        self.crash(at);
        let clock = self.below(1 << 30);
        let member = &mut self.members[at];
        let every = (member.target != Target::Missing).then_some(self.every);
        member.schedule = Some(Schedule::new(at as u64, every, clock));
        (member.offset, member.has_listed) = (clock - self.now, every.is_none());
    }

    fn restart_all(&mut self) {
        for at in 0..MEMBERS {
            self.restart(at);
            self.members[at].inbox.clear();
        }
        self.leaders.push(0);
    }

    fn elect(&mut self) {
        let leader = self.any();
        self.leaders.push(leader);
    }

    fn step(&mut self, at: usize) {
        let end = self.now + self.below(SLACK / 2);
        let member = &mut self.members[at];
        let Some(schedule) = &mut member.schedule else { return member.inbox.clear() };
        let now = self.now + member.offset;
        let wall = |time: Millis| (time + member.skew).cast_unsigned();
        if !member.is_cut_off && self.rng.chance(1, 2) {
            member.term = self.leaders.len() as u64 - 1;
        }
        let raft = Raft {
            term: member.term,
            leads: self.leaders[usize::try_from(member.term).unwrap()] == at,
            is_able: !member.is_cut_off,
            has_keys: Some(self.has_keys),
            empty_backup: self.empty_backup,
            members: (0..MEMBERS as u64).collect(),
        };
        let in_care = schedule.in_care(now, &raft).filter(|_| member.target == Target::Good);
        let inspects = !member.has_listed || in_care.is_some();
        if inspects && member.target != Target::Hanging && self.rng.chance(1, 2) {
            member.has_listed = true;
            schedule.inspected(now, wall(self.now), in_care, member.directory.last().cloned());
        }
        while let Some((_, from, note)) = member.inbox.pop_front_if(|it| it.0 <= self.now) {
            schedule.receive(now, from, note);
        }
        let hangs = member.target == Target::Hanging;
        if let Some((attempt, began, _)) = member.job.take_if(|job| !hangs && job.2 <= self.now) {
            if member.target == Target::Good {
                let saved = Saved { index: self.good.len() as u64 + 1, ..Saved::default() };
                member.directory.push((wall(began), saved.clone()));
                self.good.push((began, at));
                if !self.has_keys {
                    self.empty_backup = Some(saved.index);
                }
                schedule.verified(now, attempt, saved);
            }
            schedule.finished(now, attempt, (member.target != Target::Good).then_some("full"));
        }
        let actions = schedule.step(now, &raft);
        member.job.take_if(|_| actions.abandon);
        if let Some(attempt) = actions.begin {
            let is_free = member.job.is_none() && member.target != Target::Missing;
            assert!(is_free && !self.attempts.contains(&attempt), "seed {}", self.seed);
            member.job = Some((attempt, self.now, end));
            self.attempts.push(attempt);
            self.overlaps += self.members.iter().filter(|it| it.job.is_some()).count() - 1;
        }
        let Some(note) = actions.send.filter(|_| raft.is_able) else { return };
        for to in (0..MEMBERS).filter(|&to| to != at) {
            let arrival = self.now + self.below(2 * TICK);
            if !self.members[to].is_cut_off && !self.rng.chance(1, 50) {
                self.members[to].inbox.push_back((arrival, at as u64, note.clone()));
            }
        }
    }

    fn run(&mut self, time: Millis) {
        for _ in 0..time / TICK {
            self.now += TICK;
            (0..MEMBERS).for_each(|at| self.step(at));
        }
    }

    fn run_until(&mut self, limit: Millis, done: impl Fn(&Self) -> bool) {
        let end = self.now + limit;
        while !done(self) {
            assert!(self.now < end, "seed {}", self.seed);
            self.run(TICK);
        }
    }

    fn await_backup(&mut self, limit: Millis) {
        let count = self.good.len();
        self.run_until(limit, |world| world.good.len() > count);
    }

    fn all(&self, holds: impl Fn(&Schedule, Millis) -> bool) -> bool {
        let mut members = self.members.iter();
        members.all(|it| it.schedule.iter().all(|own| holds(own, self.now + it.offset)))
    }

    /// Returns whether all members show the true age of the last good backup.
    fn agrees(&self) -> bool {
        let age = self.now - self.good.last().unwrap().0;
        self.all(|it, now| it.last().is_some_and(|last| (now - last.at - age).abs() <= 2000))
    }

    fn assert_one_per_interval(&self, from: usize) {
        let is_spaced = self.good[from..].windows(2).all(|two| two[1].0 - two[0].0 >= EVERY);
        assert!(is_spaced && self.overlaps == 0, "seed {}: {:?}", self.seed, self.good);
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..if copycat_testkit::long() { 1000 } else { 10 }
}

#[test]
fn elections_neither_repeat_nor_skip_a_backup() {
    for seed in seeds() {
        let mut world = World::new(seed, [Target::Good; MEMBERS]);
        let end = world.now + 10 * (EVERY + SLACK);
        while world.now < end {
            let time = world.below(6000);
            world.run(time);
            world.elect();
        }
        world.assert_one_per_interval(0);
        assert!(world.good.len() >= 10, "seed {seed}");
    }
}

#[test]
fn backups_resume_after_any_faults() {
    use Target::{Failing, Good, Hanging, Missing};
    for seed in seeds() {
        let mut world = World::new(seed, [Missing, Good, Good, Missing, Good]);
        for _ in 0..80 {
            let (at, other, time) = (world.any(), world.any(), world.below(SILENCE));
            match world.below(20) {
                0 => world.restart_all(),
                1..3 => world.crash(at),
                3..7 => world.restart(at),
                7..10 => world.members[at].is_cut_off = other < 2,
                10..12 => world.members[at].skew = world.below(1 << 36) - (1 << 35),
                12..15 if world.members[at].target != Missing => {
                    world.members[at].target = [Good, Good, Failing, Failing, Hanging][other];
                }
                _ => world.elect(),
            }
            world.run(time);
        }
        // One member with a good target is enough.
        (world.members[4].target, world.members[4].skew) = (Good, 0);
        world.members.iter_mut().for_each(|member| member.is_cut_off = false);
        world.restart(4);
        world.restart(0);
        world.leaders.push(0);
        for _ in 0..3 {
            world.await_backup(3 * (STALL + EVERY + SLACK));
        }
        // Members that still failed would delay a backup at each of their turns.
        (world.members[1].target, world.members[2].target) = (Good, Good);
        world.run(SLACK);
        world.overlaps = 0;
        let from = world.good.len() - 1;
        for _ in 0..3 {
            world.await_backup(EVERY + SILENCE + SLACK);
            world.run_until(SILENCE, World::agrees);
        }
        world.assert_one_per_interval(from);
        assert!(world.all(|it, now| !it.is_overdue(now) && it.failure().is_none()), "seed {seed}");
    }
}

#[test]
fn another_follower_replaces_one_that_dies_fails_or_hangs() {
    for (seed, limit) in seeds().zip([SILENCE, SLACK, STALL + SLACK].into_iter().cycle()) {
        let mut world = World::new(seed, [Target::Good; MEMBERS]);
        world.run_until(SILENCE + SLACK, |world| !world.attempts.is_empty());
        let first = world.members.iter().position(|it| it.job.is_some()).unwrap();
        match limit {
            SILENCE => world.crash(first),
            SLACK => world.members[first].target = Target::Failing,
            _ => world.members[first].target = Target::Hanging,
        }
        world.await_backup(limit + SLACK);
        world.await_backup(EVERY + SLACK);
        assert!(world.good.iter().all(|&(_, at)| at != 0), "seed {seed}");
        assert_eq!((world.attempts.len(), world.overlaps), (3, 0), "seed {seed}");
    }
}

#[test]
fn age_survives_an_outage_of_all_members() {
    for seed in seeds() {
        let mut world = World::new(seed, [Target::Good; MEMBERS]);
        world.await_backup(SILENCE + SLACK);
        world.restart_all();
        world.run_until(SILENCE, World::agrees);
        world.await_backup(EVERY + SLACK);
        world.assert_one_per_interval(0);
        world.now += 1000 * EVERY;
        world.restart_all();
        world.leaders.push(MEMBERS);
        world.run_until(SILENCE, World::agrees);
        assert!(world.all(Schedule::is_overdue), "seed {seed}");
    }
}

#[test]
fn backup_from_the_future_does_not_count() {
    let mut world = World::new(0, [Target::Good; MEMBERS]);
    world.members[1].directory.push((1 << 41, Saved { index: 1, ..Saved::default() }));
    world.await_backup(SLACK);
}

#[test]
fn alarm_lasts_until_no_member_has_a_target() {
    let mut targets = [Target::Missing; MEMBERS];
    targets[1] = Target::Failing;
    let mut world = World::new(0, targets);
    world.run(10 * EVERY);
    assert!((8..=13).contains(&world.attempts.len()), "retries slow down");
    world.crash(1);
    world.restart(2);
    world.run(EVERY);
    assert!(world.all(|it, now| it.is_overdue(now) && it.last().is_none()));
    world.members[1].target = Target::Missing;
    world.restart(1);
    world.run(EVERY);
    assert!(world.all(|it, now| it.every(now).is_none()));
    assert!(world.members.iter().all(|member| member.inbox.is_empty()));
}

#[test]
fn no_member_takes_two_in_a_row_and_a_failed_one_returns() {
    use Target::{Failing, Good, Missing};
    for seed in seeds() {
        let mut world = World::new(seed, [Good, Good, Failing, Missing, Missing]);
        (0..5).for_each(|_| world.await_backup(EVERY + 2 * SLACK));
        world.members[2].target = Good;
        world.run_until(5 * (EVERY + SLACK), |world| world.good.last().unwrap().1 == 2);
        assert!(world.good.windows(2).all(|two| two[0].1 != two[1].1), "seed {seed}");
    }
}

#[test]
fn member_that_hangs_does_not_delay_every_round() {
    use Target::{Good, Hanging, Missing};
    let mut world = World::new(0, [Good, Hanging, Good, Missing, Missing]);
    world.await_backup(STALL + SILENCE + 2 * SLACK);
    (0..20).for_each(|_| world.await_backup(EVERY + SLACK));
}

#[test]
fn lost_backup_is_forgotten_by_all_and_replaced_once() {
    for seed in seeds() {
        let mut world = World::hourly(seed, true);
        for count in 1..=2 {
            let holder = world.good[count - 1].1;
            let lost = world.members[holder].directory.pop().unwrap().1;
            match seed % 3 {
                0 => world.restart(holder),
                1 => world.crash(holder),
                _ => {}
            }
            let is_forgotten = |it: &Schedule, _| it.last().is_none_or(|last| last.result != lost);
            world.run_until(ABSENCE + SILENCE, |world| world.all(is_forgotten));
            world.run(2 * SLACK);
            assert!(world.good.len() == count + 1 && world.agrees(), "seed {seed}");
        }
    }
}

#[test]
fn replacements_slow_down_if_all_are_lost() {
    let mut world = World::hourly(0, true);
    for _ in 0..1000 {
        world.members.iter_mut().for_each(|member| member.directory.clear());
        world.run(1000);
    }
    assert!((6..=10).contains(&world.good.len()), "{:?}", world.good);
}

#[test]
fn only_the_first_keys_get_an_extra_backup() {
    let mut world = World::hourly(0, false);
    for (has_keys, count) in [(false, 1), (true, 2), (false, 2), (true, 2)] {
        world.has_keys = has_keys;
        world.elect();
        world.run(60_000 + SLACK);
        assert_eq!(world.good.len(), count);
    }
}

#[test]
fn restart_does_not_cancel_the_backup_of_the_first_keys() {
    let mut world = World::hourly(0, false);
    for (has_keys, count) in [(false, 1), (true, 2), (true, 2)] {
        world.has_keys = has_keys;
        (0..MEMBERS).for_each(|at| world.restart(at));
        world.elect();
        world.run(60_000 + SLACK);
        assert_eq!(world.good.len(), count);
    }
}

const HOUR: u64 = 3_600_000;
const WEEK: Retention = Retention { newest: 24, days: 7 };

fn of_hour(hour: u64) -> Name {
    Name { cluster: 1, index: hour, time_ms: hour * HOUR }
}

#[test]
fn good_backups_of_a_week_outlive_damage_and_outages() {
    for (seed, days) in seeds().zip([7, 0].into_iter().cycle()) {
        let (mut rng, keep) = (Rng::new(seed), Retention { days, ..WEEK });
        let (mut files, mut good, mut hour) = (Vec::new(), Vec::new(), 1000);
        for _ in 0..400 {
            hour += if rng.chance(1, 100) { 60 } else { 1 };
            files.push(of_hour(hour));
            if rng.chance(1, 4) {
                continue;
            }
            good.push(of_hour(hour));
            let is_good = |name| Ok::<_, ()>(good.binary_search(&name).is_ok());
            let obsolete = keep.obsolete(files.clone(), of_hour(hour), is_good).unwrap();
            files.retain(|name| !obsolete.contains(name));
            let daily = (1..=days)
                .filter_map(|ago| good.iter().rfind(|it| it.index / 24 == hour / 24 - ago));
            let mut promised = good.iter().rev().take(24).chain(daily);
            assert!(promised.all(|name| files.contains(name)), "seed {seed}");
            let kept = files.iter().filter(|&&name| is_good(name) == Ok(true)).count() as u64;
            assert!(kept <= 24 + days && files.len() < 80, "seed {seed}");
        }
    }
}

#[test]
fn clock_that_is_a_year_ahead_spares_the_daily_backups() {
    let files = (24..8 * 24).map(of_hour).collect();
    let obsolete = WEEK.obsolete(files, of_hour(365 * 24), |_| Ok::<_, ()>(true)).unwrap();
    assert!(obsolete.len() == 6 * 23 + 1 && obsolete.iter().all(|name| name.index % 24 != 23));
}
