//! The schedules of five members under seeded elections, crashes, partitions and wrong clocks.

use super::note::{Attempt, Millis, Note, Saved};
use super::schedule::{Raft, SILENCE, STALL, Schedule};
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
        };
        world.restart_all();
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
        let every = (member.target != Target::Missing).then_some(EVERY);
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
        if !member.has_listed && member.target != Target::Hanging && self.rng.chance(1, 2) {
            member.has_listed = true;
            schedule.listed(now, wall(self.now), member.directory.clone());
        }
        while let Some((_, from, note)) = member.inbox.pop_front_if(|it| it.0 <= self.now) {
            schedule.receive(now, from, note);
        }
        let hangs = member.target == Target::Hanging;
        if let Some((attempt, began, _)) = member.job.take_if(|job| !hangs && job.2 <= self.now) {
            if member.target == Target::Good {
                let saved = Saved { index: self.good.len() as u64, ..Saved::default() };
                member.directory.push((wall(began), saved.clone()));
                self.good.push((began, at));
                schedule.verified(now, attempt, saved);
            }
            schedule.finished(now, attempt, (member.target != Target::Good).then_some("full"));
        }
        let leads = self.leaders[usize::try_from(member.term).unwrap()] == at;
        let (term, is_able) = (member.term, !member.is_cut_off);
        let members = (0..MEMBERS as u64).collect();
        let actions = schedule.step(now, &Raft { term, leads, is_able, members });
        member.job.take_if(|_| actions.abandon);
        if let Some(attempt) = actions.begin {
            let is_free = member.job.is_none() && member.target != Target::Missing;
            assert!(is_free && !self.attempts.contains(&attempt), "seed {}", self.seed);
            member.job = Some((attempt, self.now, end));
            self.attempts.push(attempt);
            self.overlaps += self.members.iter().filter(|it| it.job.is_some()).count() - 1;
        }
        let Some(note) = actions.send.filter(|_| is_able) else { return };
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
    let is_long = std::env::var_os("COPYCAT_TEST_LONG").is_some_and(|v| !v.is_empty() && v != "0");
    0..if is_long { 1000 } else { 30 }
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
    world.members[1].directory.push((1 << 41, Saved::default()));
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
