//! Damage on several members at once, while they write, compact, install and replay.
//!
//! `COPYCAT_DAMAGE_SEEDS`, `COPYCAT_SIM_FIRST` and `COPYCAT_SIM_SEED` choose the runs.

#![allow(clippy::unwrap_used, clippy::cast_possible_truncation)]

mod cases;
mod harm;

use crate::history::{extended, value};
use crate::lab::{Lab, Number, SECOND, command, node};
use crate::seeds::{Report, caught, run_seeds, setting, totals};
use copycat_engine::machine::values::LOGGED;
use copycat_engine::machine::{Ask, Outcome, decode_query_output, encode_operation};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_engine::{Consistency, Fatal, Index, Options, Refusal, Reply, Status};
use copycat_protocol::store::{history, import::Import};
use copycat_sim::{News, Node};
use copycat_storage::Disk;
use copycat_store::{Answer, Command, Condition, KeyRange, Operation, Predicate, Query, Store};
use copycat_testkit::Rng;
use std::collections::{BTreeMap, BTreeSet};

const KEYS: u64 = 12;
/// The number of attempts, of up to a second each, after which a request has failed.
const PATIENCE: u64 = 90;
/// The number of turns in a second from which a server spins.
const STORM: u64 = 20_000;

/// The damage of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    /// Any bytes and files, on all members but the first.
    Files,
    /// Values, each on all members but one. No member is whole.
    Values,
    /// Large values on all members.
    Losses,
}

struct Run {
    lab: Lab,
    rng: Rng,
    harm: Harm,
    members: Vec<u64>,
    /// The number of each key's value.
    keys: BTreeMap<Vec<u8>, usize>,
    /// All values, each with the index at which it was acknowledged.
    values: Vec<(Vec<u8>, Index)>,
    /// The entries that were damaged, and the values of which no good copy was left.
    harmed: BTreeSet<Index>,
    doomed: BTreeSet<usize>,
    calls: u64,
    index: Index,
    counts: BTreeMap<&'static str, u64>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let harm = [Harm::Files, Harm::Values, Harm::Losses][seed as usize % 3];
        let least = if harm == Harm::Losses { 1 } else { 2 };
        let size = [least, 2, 3, 3, 3, 5][rng.below(6) as usize];
        Self::of_size(seed, rng, harm, size)
    }

    fn of_size(seed: u64, mut rng: Rng, harm: Harm, size: u64) -> Self {
        let members = Vec::from_iter(1..=size);
        let snapshot_bytes = [3_000, 12_000, 1 << 20][rng.below(3) as usize];
        let chunk_bytes = [512, 1 << 18][rng.below(2) as usize];
        let options = Options { snapshot_bytes, chunk_bytes, ..Options::default() };
        let segment_size = [8192, 16384, 1 << 16][rng.below(3) as usize];
        let repairing =
            |&id: &u64| Node { options: options.clone(), segment_size, repairs: true, ..node(id) };
        let mut lab = Lab::new(seed, members.iter().map(repairing).collect());
        lab.talkative = setting("COPYCAT_SIM_SEED").is_some();
        lab.work_times.extend(members.iter().map(|&id| (id, rng.below(3) * 50_000)));
        let (keys, values, harmed, doomed, counts) = Default::default();
        Self { lab, rng, harm, members, keys, values, harmed, doomed, calls: 0, index: 0, counts }
    }

    #[allow(clippy::print_stdout)] // only on request
    fn count(&mut self, what: &'static str, detail: impl std::fmt::Debug) {
        *self.counts.entry(what).or_default() += 1;
        if self.lab.talkative {
            println!("{} {what}: {detail:?}", self.lab.time);
        }
    }

    fn any_member(&mut self) -> u64 {
        self.rng.range(0, 1000) % self.members.len() as u64 + 1
    }

    /// Lets time pass, at most until the current call is answered. A server that stops at damage
    /// sets that file aside, and is started again.
    fn pass(&mut self, time: u64) -> Option<Result<Reply, Refusal>> {
        let end = self.lab.time + time;
        let mut turns = 0;
        while let Some(news) = self.lab.next(end) {
            turns += 1;
            assert!(turns < STORM, "STORM: {}", self.describe());
            match news {
                News::Answer(Number(call), result) if call == self.calls => return Some(result),
                News::Failed(id, Fatal::Corrupt(damage)) if self.members.len() > 1 => {
                    let (disk, name) = (&self.lab.node(id).disk, &damage.file);
                    let _ = disk.rename(name, &format!("{name}.damaged"));
                    self.count("stopped at damage", (id, damage));
                    self.lab.start(id);
                }
                News::Failed(id, fatal) => panic!("STOPPED: server {id}: {fatal}"),
                _ => {}
            }
        }
        None
    }

    fn start_all(&mut self) {
        self.members.clone().into_iter().for_each(|id| self.lab.start(id));
    }

    fn describe(&self) -> String {
        let one = |id| {
            let Status { role, term, commit, applied, last_index, .. } =
                self.lab.engine(id).status();
            let damage = self.lab.engine(id).damage();
            format!(
                "
{id}: {role:?} in {term}, {applied}/{commit}/{last_index}, {damage:?}"
            )
        };
        format!("{:?}{}", self.harm, String::from_iter(self.lab.running().map(one)))
    }

    /// Repeats a request at one member or at any. Returns its output, or the key of a lost value.
    fn insist(&mut self, at: Option<u64>, request: &Request) -> Result<Vec<u8>, Vec<u8>> {
        let mut last = None;
        for attempt in 0..PATIENCE {
            if attempt == 2 {
                self.start_all();
            }
            let at = at.unwrap_or_else(|| self.any_member());
            self.calls += 1;
            if self.lab.node(at).is_up() {
                self.lab.ask(at, Number(self.calls), request.clone(), SECOND / 2);
            }
            last = self.pass(SECOND);
            match last.take() {
                Some(Ok(Reply { output, index, .. })) => {
                    self.index = self.index.max(index);
                    match output {
                        Outcome::Output(bytes) => return Ok(bytes),
                        Outcome::ValueLost { key, .. } => return Err(key),
                        other => panic!("ANSWER: {other:?}"),
                    }
                }
                Some(Err(Refusal::ValueLost { key, maybe_applied: false })) => {
                    return Err(key.into());
                }
                other => last = other,
            }
            self.calls += 1;
            self.pass(SECOND / 4);
        }
        let request = format!("{request:?}");
        panic!("STUCK: {last:?} for {request:.100} at {at:?}: {}", self.describe());
    }

    /// Applies a command once. Returns false if a lost value kept it from an answer.
    fn submit(&mut self, mut submit: Submit) -> bool {
        if let Submit::Command { key, .. } = &mut submit {
            *key = Some(format!("call {}", self.calls));
        }
        let result = self.insist(None, &Request::Submit(submit));
        result.map_err(|key| self.assert_doomed(&key)).is_ok()
    }

    fn assert_doomed(&mut self, key: &[u8]) {
        let is_doomed = self.keys.get(key).is_some_and(|it| self.doomed.contains(it));
        assert!(is_doomed, "LOST: {} has a good copy: {}", key.escape_ascii(), self.describe());
        self.count("answers without a lost value", key);
    }

    fn read(&mut self, at: u64, key: &[u8]) -> Result<Option<Vec<u8>>, Vec<u8>> {
        let ask = Ask::Machine(encode_operation(&Query::Get { key: key.into() }));
        let request =
            Request::Query { consistency: Consistency::Sequential, index: self.index, ask };
        match decode_query_output::<Store>(&self.insist(Some(at), &request)?) {
            Some(Answer::Value { item, .. }) => Ok(item.map(|it| it.value)),
            other => panic!("ANSWER: {other:?}"),
        }
    }

    fn check(&mut self, at: u64, key: &[u8]) {
        let expected = self.keys.get(key).map(|&number| self.values[number].0.clone());
        match self.read(at, key) {
            Ok(found) => {
                let index_of = |value: &Vec<u8>| self.values.iter().find(|it| it.0 == *value);
                let [has, had] =
                    [&found, &expected].map(|it| it.as_ref().map(|it| index_of(it).map(|it| it.1)));
                assert!(found == expected, "WRONG VALUE at {at}: that of {has:?}, not {had:?}");
            }
            Err(key) => self.assert_doomed(&key),
        }
    }

    /// Returns a key, and the number of a new value for it.
    fn draw(&mut self) -> (Vec<u8>, usize) {
        let padding = [10, LOGGED, LOGGED + 300][self.rng.below(3) as usize];
        self.values.push((value(self.values.len() as u64, padding), 0));
        (format!("k{}", self.rng.below(KEYS)).into(), self.values.len() - 1)
    }

    fn put(&self, (key, number): &(Vec<u8>, usize)) -> Command {
        let (key, value, content_type) =
            (key.clone(), self.values[*number].0.clone(), String::new());
        let condition = Condition::Always;
        Command::Put {
            key,
            value,
            content_type,
            ttl_ms: 0,
            ephemeral: false,
            keep: false,
            condition,
        }
    }

    fn write(&mut self) {
        let mut puts = vec![self.draw()];
        let (key, plain) = (puts[0].0.clone(), self.put(&puts[0]));
        let written = match self.rng.below(10) {
            0 => {
                self.submit(command(&Command::Delete {
                    key: key.clone(),
                    condition: Condition::Always,
                }));
                self.keys.remove(&key);
                return;
            }
            1 if self.rng.chance(1, 3) => {
                self.submit(extended(history::Command::Compact(self.index)));
                return;
            }
            2 | 3 => {
                puts.extend([self.draw(), self.draw()]);
                Command::Batch(puts.iter().map(|it| self.put(it)).collect())
            }
            4 => Command::Returning { command: plain.clone().into(), max_bytes: 1 << 20 },
            5 if self.keys.contains_key(&key) => {
                let old = self.values[self.keys[&key]].0.clone();
                let Command::Put { value, content_type, .. } = plain.clone() else {
                    unreachable!()
                };
                let then =
                    vec![Operation::Put { key: key.clone(), value, content_type, ttl_ms: 0 }];
                let condition = Predicate::Value { key, value: old };
                Command::Transaction { condition, then, otherwise: Vec::new(), max_bytes: 1 << 20 }
            }
            6 => {
                // It compares the others, and finds them unchanged.
                let others =
                    self.keys.iter().filter(|it| *it.0 > key && !self.doomed.contains(it.1));
                let others = others.take(2).map(|(key, &number)| self.put(&(key.clone(), number)));
                let puts = [plain.clone()].into_iter().chain(others).collect();
                let range = KeyRange::default();
                Command::Import(Import { range, puts, prune: false, unchanged_since: None })
            }
            _ => plain.clone(),
        };
        if !self.submit(command(&written)) {
            assert!(self.submit(command(&plain)), "a lost value cannot be overwritten");
        }
        for (key, number) in puts {
            self.values[number].1 = self.index;
            self.keys.insert(key, number);
        }
    }

    fn step(&mut self) {
        let at = self.any_member();
        match self.rng.below(20) {
            0..4 => self.damage(),
            4 => {
                self.count("kills", at);
                self.lab.kill(at);
            }
            5 => {
                self.count("restarts of all", ());
                self.members.clone().into_iter().for_each(|id| self.lab.kill(id));
                (0..self.rng.below(4)).for_each(|_| self.damage());
                self.start_all();
            }
            6 if self.lab.node(at).is_up() => {
                _ = self.lab.node_mut(at).engine_mut().request_snapshot();
            }
            7 if self.lab.node(at).is_up() => {
                self.lab.node_mut(at).engine_mut().request_compaction(true);
            }
            8 => self.lab.start(at),
            9 if self.lab.node(at).is_up() => {
                let key = self.draw().0;
                self.check(at, &key);
            }
            10 => {
                let time = self.rng.below(SECOND);
                self.calls += 1;
                self.pass(time);
            }
            _ => self.write(),
        }
    }

    /// Waits until all members have come to the same state, and have no damage left.
    fn settle(&mut self, what: &str, holds: impl Fn(&Self, u64) -> bool) {
        self.calls += 1;
        let is_settled = |it: &Self| {
            let state =
                |id| (it.lab.engine(id).status().applied, it.lab.engine(id).status().digest);
            let is_whole = |id| it.lab.engine(id).damage().is_empty() && holds(it, id);
            it.members.iter().all(|&id| is_whole(id) && state(id) == state(1))
        };
        for _ in 0..PATIENCE * 4 {
            if is_settled(self) {
                return;
            }
            self.pass(SECOND / 4);
        }
        panic!("NOT {what}: {}", self.describe());
    }

    fn play(&mut self) {
        (0..10).for_each(|_| self.write());
        (0..120).for_each(|_| self.step());
        self.start_all();
        self.write();
        for at in self.members.clone() {
            (0..KEYS).for_each(|key| self.check(at, format!("k{key}").as_bytes()));
        }
        self.settle("REPAIRED", |_, _| true);
        // An erasure takes snapshots and rewrites all files, with the lost keys still there.
        let index = self.index;
        self.submit(extended(history::Command::Compact(index)));
        self.settle("ERASED", |it, id| {
            it.lab.engine(id).report().is_some_and(|it| it.erased >= Some(index))
        });
        self.members.clone().into_iter().for_each(|id| self.lab.kill(id));
        self.start_all();
        for at in self.members.clone() {
            (0..KEYS).for_each(|key| self.check(at, format!("k{key}").as_bytes()));
        }
    }
}

#[test]
#[allow(clippy::print_stdout)] // the totals
fn damage_costs_only_the_values_without_a_good_copy() {
    let one = setting("COPYCAT_SIM_SEED");
    let first = one.or_else(|| setting("COPYCAT_SIM_FIRST")).unwrap_or(0);
    let count = if one.is_some() { 1 } else { setting("COPYCAT_DAMAGE_SEEDS").unwrap_or(300) };
    let reports = run_seeds(first..first + count, |seed| {
        let mut run = Run::new(seed);
        let violation = caught(|| {
            run.play();
            Ok(())
        });
        Report { counts: run.counts, violation, trace: 0 }
    });
    let totals = totals(&reports);
    println!("{totals:#?}");
    for (seed, report) in &reports {
        assert_eq!(report.violation, None, "COPYCAT_SIM_SEED={seed}");
    }
    for kind in harm::KINDS.iter().filter(|_| count >= 300) {
        assert!(totals.contains_key(kind), "no run had: {kind}");
    }
}
