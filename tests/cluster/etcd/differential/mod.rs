//! Sends the same random requests to Copycat and to a real etcd, and compares the replies and the
//! watch streams. `COPYCAT_ETCD` names another program than the `etcd` on the path.

mod requests;

use super::client::{Grpc, Stream};
use super::real::Etcd;
use crate::harness::{long, turn, wait_for};
use copycat_etcd::messages::*;
use prost::Message;
use requests::Requests;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::SocketAddr;

/// One server's run.
struct Run {
    client: Grpc,
    requests: Requests,
    compacted: i64,
    /// Each request with its response, in a form that is the same for both servers.
    transcript: Vec<[String; 2]>,
}

impl Run {
    fn of(address: SocketAddr, seed: u64, rounds: u64) -> Vec<[String; 2]> {
        let client = wait_for("the etcd port", || {
            let client = Grpc::connect(address).ok()?;
            let probe = RangeRequest { key: vec![0], ..RangeRequest::default() };
            client.call::<RangeResponse>("KV/Range", &probe).ok().map(|_| client)
        });
        let requests = Requests::new(seed);
        let mut run = Self { client, requests, compacted: 0, transcript: Vec::new() };
        (0..rounds).for_each(|_| run.round());
        run.transcript
    }

    /// Records an exchange. Revisions become their ranks, and of a server's ids and its term only
    /// their presence remains.
    fn record(&mut self, request: &impl Debug, response: &impl Debug) {
        let (text, revisions) = (format!("{response:?}"), &mut self.requests.revisions);
        let (mut words, mut field) = (Vec::new(), "");
        for word in text.split(' ') {
            words.push(match field {
                "cluster_id:" | "member_id:" | "raft_term:" => (!word.starts_with('0')).to_string(),
                _ if field.ends_with("revision:") && !word.starts_with('0') => {
                    let revision: i64 = word.trim_end_matches(',').parse().unwrap();
                    if Some(&revision) > revisions.last() {
                        revisions.push(revision);
                    }
                    format!("{:?}", revisions.binary_search(&revision).map(|at| at + 1))
                }
                _ => word.into(),
            });
            field = word;
        }
        self.transcript.push([format!("{request:?}"), words.join(" ")]);
    }

    /// Makes a call, and returns whether it succeeded. `tidy` removes what may differ.
    fn call<A: Message + Default + Debug>(
        &mut self,
        method: &str,
        request: &(impl Message + Debug),
        tidy: fn(&mut A),
    ) -> bool {
        let mut response = self.client.call(method, request);
        response.iter_mut().for_each(tidy);
        self.record(&(method, request), &response);
        response.is_ok()
    }

    fn key_request(&mut self) -> bool {
        match self.requests.rng.below(16) {
            0..4 => {
                let request = self.requests.put();
                self.call::<PutResponse>("KV/Put", &request, |_| {})
            }
            4 => {
                let request = self.requests.delete();
                self.call::<DeleteRangeResponse>("KV/DeleteRange", &request, |_| {})
            }
            5..10 => {
                let request = self.requests.range();
                self.call::<RangeResponse>("KV/Range", &request, |_| {})
            }
            _ => {
                let request = self.requests.txn(0);
                self.call::<TxnResponse>("KV/Txn", &request, |_| {})
            }
        }
    }

    fn lease_request(&mut self) -> bool {
        let id = self.requests.lease();
        let lease = LeaseStatus { id };
        match self.requests.rng.below(8) {
            0..3 => {
                let ttl = self.requests.pick(&[5000, 9000, 9_000_000_000, 9_000_000_001]);
                let request = LeaseGrantRequest { id, ttl };
                self.call::<LeaseGrantResponse>("Lease/LeaseGrant", &request, |_| {})
            }
            3 => self.call::<LeaseRevokeResponse>("Lease/LeaseRevoke", &lease, |_| {}),
            4 => self.call::<LeaseKeepAliveResponse>("Lease/LeaseKeepAlive", &lease, |_| {}),
            5 => self.call::<LeaseLeasesResponse>("Lease/LeaseLeases", &Empty {}, |it| {
                it.leases.sort_by_key(|lease| lease.id);
            }),
            _ => {
                let request = LeaseTimeToLiveRequest { id, keys: self.requests.one_in(2) };
                self.call::<LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", &request, |it| {
                    it.keys.sort();
                    it.ttl = if it.ttl > 0 { (it.granted_ttl - it.ttl) / 1000 } else { it.ttl };
                })
            }
        }
    }

    fn open_watch(&mut self) -> Option<(WatchCreateRequest, Stream)> {
        let (request, mut stream) = (self.requests.watch(), self.client.stream("Watch/Watch"));
        stream.send(&WatchRequest { create_request: Some(request.clone()), ..Default::default() });
        let created: WatchResponse = stream.recv().unwrap();
        self.record(&request, &created);
        (!created.canceled).then_some((request, stream))
    }

    /// Puts and deletes a watched key, and records all events up to the first of those two.
    fn drain_watch(&mut self, request: &WatchCreateRequest, mut stream: Stream) {
        let (before, key) = (self.requests.latest(), request.key.clone());
        let put = PutRequest { key: key.clone(), ..Default::default() };
        assert!(self.call::<PutResponse>("KV/Put", &put, |_| {}));
        let delete = DeleteRangeRequest { key, ..Default::default() };
        assert!(self.call::<DeleteRangeResponse>("KV/DeleteRange", &delete, |_| {}));
        let mut last = 0;
        loop {
            let response: WatchResponse = stream.recv().unwrap();
            if response.canceled {
                return self.record(request, &WatchResponse { header: None, ..response });
            }
            let earlier = last;
            for event in &response.events {
                last = event.kv.as_ref().unwrap().mod_revision;
                assert!(last > earlier, "a revision is split or repeated: {response:?}");
                // Before 3.5.16, a compaction loses the deletes of its own revision.
                if last != self.compacted || event.r#type == 0 {
                    self.record(request, &(response.watch_id, event));
                }
                if last > before {
                    return;
                }
            }
        }
    }

    /// A compaction would race with open watches, so it comes after them.
    fn round(&mut self) {
        let watches: Vec<_> = (0..4).filter_map(|_| self.open_watch()).collect();
        for _ in 0..100 {
            match self.requests.one_in(7) {
                true => self.lease_request(),
                false => self.key_request(),
            };
        }
        watches.into_iter().for_each(|(request, stream)| self.drain_watch(&request, stream));
        for _ in 0..self.requests.rng.below(3) {
            let request = CompactionRequest { revision: self.requests.revision(), physical: true };
            if self.call::<CompactionResponse>("KV/Compact", &request, |_| {}) {
                self.compacted = request.revision;
            }
        }
    }
}

#[test]
fn random_requests_get_the_replies_and_events_of_etcd() {
    let program = std::env::var("COPYCAT_ETCD").unwrap_or_else(|_| "etcd".into());
    if !super::is_installed(&program) {
        return;
    }
    let _turn = turn();
    let (seeds, rounds) = if long() { (4, 60) } else { (1, 40) };
    for seed in 0..seeds {
        let (etcd, cluster) = (Etcd::start(&program, |_| {}), super::start(1, &[]));
        let [mut expected, found] = std::thread::scope(|scope| {
            let start = |address| scope.spawn(move || Run::of(address, seed, rounds));
            [etcd.address, cluster.servers[0].etcd()].map(start).map(|run| run.join().unwrap())
        });
        // etcd starts a watch before it notes its `prev_kv`, so on a busy machine its first events
        // can lack that. Only etcd gets a second run.
        if expected.iter().map(|it| &it[1]).ne(found.iter().map(|it| &it[1])) {
            let again = Etcd::start(&program, |_| {});
            expected = Run::of(again.address, seed, rounds);
        }
        let pairs = expected.iter().zip(&found).enumerate();
        let differing = pairs.filter(|(_, (a, b))| a[1] != b[1]).take(5);
        let report = differing.map(|(at, ([request, etcd], [_, own]))| {
            format!("seed {seed}, step {at}: {request}\n   etcd: {etcd}\nCopycat: {own}")
        });
        let report = report.collect::<Vec<_>>().join("\n");
        assert!(report.is_empty() && expected.len() == found.len(), "{report}");
        let errors = found.iter().map(|[_, it]| it).filter(|it| it.starts_with("Err"));
        let errors: BTreeSet<_> = errors.collect();
        assert!(errors.len() >= 11, "the requests cause too few kinds of errors: {errors:#?}");
    }
}
