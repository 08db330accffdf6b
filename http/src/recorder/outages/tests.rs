//! A model of a cluster whose servers are killed and started, and of what its clients see.

use super::*;
use copycat_testkit::{Rng, cases};

/// The step of the model, its start, and the error that an outage may have, in milliseconds.
const TICK: u64 = 100;
const EPOCH: u64 = 1_000_000;
const TOLERANCE: u64 = 2000;

#[derive(Default)]
struct Server {
    started_ms: Option<u64>,
    outages: Outages,
    /// The tenures in its sample, and its election if that is not yet in one.
    sample: Vec<Tenure>,
    election: Option<Tenure>,
}

#[derive(Default)]
struct Cluster {
    now: u64,
    timeout_ms: u64,
    servers: Vec<Server>,
    term: u64,
    leader: Option<usize>,
    /// The last times at which a write succeeded, and at which no majority ran.
    written_ms: u64,
    minority_ms: u64,
    /// The start and the end of each time in which writes failed.
    failures: Vec<(u64, u64)>,
}

impl Cluster {
    fn start(size: usize, timeout_ms: u64) -> Self {
        let servers = (0..size).map(|_| Server::default()).collect();
        let mut cluster = Self { now: EPOCH, timeout_ms, servers, ..Self::default() };
        cluster.toggle(&Vec::from_iter(0..size), 5000);
        cluster.failures.clear();
        cluster
    }

    fn running(&self) -> Vec<usize> {
        (0..self.servers.len()).filter(|&id| self.servers[id].started_ms.is_some()).collect()
    }

    /// Kills those of the servers that run, starts the others, and lets time pass.
    fn toggle(&mut self, ids: &[usize], wait_ms: u64) {
        for &id in ids {
            let old = std::mem::take(&mut self.servers[id]);
            self.servers[id].started_ms = old.started_ms.is_none().then_some(self.now);
            self.servers[id].outages = Outages::resume(old.outages.tenures);
            self.leader.take_if(|leader| *leader == id);
        }
        for _ in 0..wait_ms / TICK {
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.now += TICK;
        let running = self.running();
        let is_minority = running.len() <= self.servers.len() / 2;
        if is_minority {
            self.minority_ms = self.now;
            if self.now > self.written_ms + 2 * self.timeout_ms {
                self.leader = None;
            }
        } else if self.leader.is_none()
            && self.now > self.written_ms.max(self.minority_ms) + self.timeout_ms
        {
            self.term += 1;
            self.leader = Some(running[0]);
            self.servers[running[0]].election = Some(Tenure::at(self.term, self.now));
        }
        if self.leader.is_some() && !is_minority {
            if self.now > self.written_ms + TICK {
                self.failures.push((self.written_ms, self.now));
            }
            self.written_ms = self.now;
        }
        if self.now.is_multiple_of(1000) {
            self.record(is_minority);
        }
    }

    fn record(&mut self, is_minority: bool) {
        let now = self.now;
        let is_recording =
            |server: &&mut Server| server.started_ms.is_some_and(|at| at + 900 < now);
        let mut tenures =
            Vec::from_iter(self.leader.map(|_| Tenure::at(self.term, self.written_ms)));
        for server in self.servers.iter_mut().filter(is_recording) {
            server.sample.clone_from(&server.outages.tenures);
            tenures.extend(server.sample.iter().copied().chain(server.election.take()));
        }
        let has_leader = self.leader.is_some();
        let observation = Observation { time_ms: now, tenures, has_leader, is_minority };
        for server in self.servers.iter_mut().filter(is_recording) {
            server.outages.observe(observation.clone());
        }
    }

    /// Checks that each server lists the long failures, and nothing else.
    fn check(&self, case: &str) {
        let is_near = |outage: &Outage, &(from_ms, until_ms): &(u64, u64)| {
            outage.from_ms.abs_diff(from_ms) <= TOLERANCE
                && outage.until_ms.is_some_and(|end| end.abs_diff(until_ms) <= TOLERANCE)
        };
        for (id, server) in self.servers.iter().enumerate() {
            let listed = server.outages.list();
            let context = format!("{case}, server {id}: {listed:?} for {:?}", self.failures);
            for outage in &listed {
                assert!(self.failures.iter().any(|failure| is_near(outage, failure)), "{context}");
            }
            for failure in self.failures.iter().filter(|(from, until)| until - from > TOLERANCE) {
                assert!(listed.iter().any(|outage| is_near(outage, failure)), "{context}");
            }
        }
    }
}

#[test]
fn an_outage_ends_although_its_only_witness_is_down() {
    let mut cluster = Cluster::start(3, 500);
    cluster.toggle(&[0, 2], 4000);
    cluster.toggle(&[1], 3000);
    cluster.toggle(&[0, 2], 40_000);
    cluster.toggle(&[1], 5000);
    assert_eq!(cluster.failures.len(), 1);
    cluster.check("a late witness");
}

#[test]
fn every_server_lists_the_failures_of_any_order_of_kills_and_starts() {
    for seed in 0..cases(500) {
        let mut rng = Rng::new(seed);
        let size = [1, 3, 3, 5][usize::try_from(rng.below(4)).expect("it is small")];
        let mut cluster = Cluster::start(size, rng.range(3, 25) * TICK);
        for _ in 0..12 {
            let ids = Vec::from_iter((0..size).filter(|_| rng.chance(2, 5)));
            // A server that runs for less than two seconds may record nothing.
            let wait_ms = cluster.timeout_ms + rng.range(22, 120) * TICK;
            cluster.toggle(&ids, wait_ms);
        }
        let running = cluster.running();
        cluster.toggle(&Vec::from_iter((0..size).filter(|id| !running.contains(id))), 8000);
        cluster.check(&format!("seed {seed}"));
    }
}

#[test]
fn an_outage_within_one_term_is_listed() {
    let mut cluster = Cluster::start(3, 4000);
    cluster.toggle(&[1, 2], 5000);
    cluster.toggle(&[1, 2], 5000);
    assert_eq!((cluster.term, cluster.failures.len()), (1, 1));
    cluster.check("a patient leader");
}

#[test]
fn a_lone_server_claims_no_outage_for_the_time_that_it_missed() {
    let mut cluster = Cluster::start(3, 500);
    cluster.toggle(&[2], 60_000);
    cluster.toggle(&[0, 1], 5000);
    let started_ms = cluster.now;
    cluster.toggle(&[2], 5000);
    let lasting = Outage { from_ms: started_ms + 1000, until_ms: None };
    assert_eq!(cluster.servers[2].outages.list(), [lasting]);
}

#[test]
fn a_clock_that_is_far_ahead_hides_no_outage() {
    let mut outages = Outages::default();
    for (term, time_ms) in [(1, EPOCH), (2, EPOCH + 9000)] {
        let tenures = vec![Tenure::at(term, time_ms), Tenure::at(term, time_ms + HOUR)];
        outages.observe(Observation { time_ms, tenures, has_leader: true, is_minority: false });
    }
    assert_eq!(outages.list(), [Outage { from_ms: EPOCH + 500, until_ms: Some(EPOCH + 9000) }]);
}
