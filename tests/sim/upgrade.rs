//! Data of version 0.1.0 can be opened. Its cluster then gets the settings of its first leader,
//! once.

#![allow(clippy::unwrap_used, missing_docs)]

use copycat_engine::machine::{Ask, MachineType, encode_operation};
use copycat_engine::{
    Configuration, Consistency, Input, Kind, Now, Options, Output, Query, Role, Setting, Settings,
    Worked, decode, encode,
};
use copycat_sim::Node;
use copycat_storage::{Entry, MemDisk, Meta, Seed, Snapshot, Storage, WorkError};
use copycat_store::{Query as StoreQuery, Store};
use std::sync::Arc;
use std::time::Duration;

/// Encodes a configuration as version 0.1.0 did. This lacks the mark and the format at the
/// beginning, and the settings at the end, of which there are none here.
fn old_form(configuration: &Configuration) -> Vec<u8> {
    let bytes = encode(&Configuration { settings: None, ..configuration.clone() });
    assert_eq!((bytes[0], bytes[1], bytes.last()), (0xff, 1, Some(&0)));
    bytes[2..bytes.len() - 1].to_vec()
}

/// Encodes the same after the index of its entry, as in the configuration's file and in snapshots.
fn with_index(index: u64, configuration: &Configuration) -> Vec<u8> {
    [encode(&index), old_form(configuration)].concat()
}

fn open(disk: &MemDisk) -> Storage {
    let options = copycat_storage::Options { segment_size: 16384 };
    Storage::open(Arc::new(disk.clone()), options, Seed { identity: 11, salt: 1, now_ms: 1000 })
        .unwrap()
}

/// Creates the data of a single server that has led a term and whose cluster has an id. Returns its
/// configuration.
fn of_0_1_0(disk: &MemDisk) -> Configuration {
    let mut configuration = Configuration::bootstrap([(1, "s1:1".to_string())]);
    configuration.cluster = 7;
    configuration.members.get_mut(&1).unwrap().identity = Some(11);
    let mut storage = open(disk);
    let entry = |index, kind: Kind, data| {
        let (term, time, session, sequence, mode) = (1, 1000, 0, 0, 1);
        Entry { index, term, time, session, sequence, kind: kind as u8, mode, data }
    };
    storage.set_meta(Meta {
        term: 1,
        vote: 1,
        cluster: 7,
        server: 1,
        starts: 1,
        ..storage.meta().clone()
    });
    storage.append(&entry(1, Kind::Initialize, Vec::new())).unwrap();
    storage.append(&entry(2, Kind::Configuration, old_form(&configuration))).unwrap();
    storage.set_configuration(with_index(2, &configuration));
    storage.flush_now().unwrap();
    configuration
}

struct Server {
    node: Node,
    now: Duration,
    answers: Vec<Option<Consistency>>,
}

impl Server {
    fn start(disk: &MemDisk, election_timeout: Duration) -> Self {
        let (now, options) = (Duration::ZERO, Options::with_election_timeout(election_timeout));
        let mut node = Node::new(1, disk.clone(), options, MachineType::new(Store::default));
        node.start(Now { monotonic: now, wall: 1000 }, 1, &Configuration::default());
        Self { node, now, answers: Vec::new() }
    }

    /// Runs the engine. Nothing becomes durable.
    fn poll(&mut self) {
        let now = Now { monotonic: self.now, wall: 1000 };
        for output in self.node.poll(now).unwrap() {
            if let Output::Reply { result, .. } = output {
                self.answers.push(result.unwrap().consistency);
            }
        }
    }

    fn flush(&mut self) {
        let now = Now { monotonic: self.now, wall: 1000 };
        self.node.flush_now(now).unwrap();
        self.poll();
    }

    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / 20 {
            self.now += Duration::from_millis(20);
            self.poll();
            self.flush();
        }
    }

    fn lease_read(&mut self) -> Option<Consistency> {
        let ask = Ask::Machine(encode_operation(&StoreQuery::Get { key: b"a".to_vec() }));
        let query = Query { consistency: Consistency::Lease, index: 0, ask };
        self.node
            .step(Now { monotonic: self.now, wall: 1000 }, Input::Query { id: 1, query })
            .unwrap();
        self.poll();
        self.answers.pop().flatten()
    }
}

#[test]
fn a_directory_of_version_0_1_0_serves_and_gets_its_leaders_settings_once() {
    let disk = MemDisk::new();
    let before = of_0_1_0(&disk);
    let mut server = Server::start(&disk, Duration::from_millis(700));
    assert_eq!(server.node.engine().configuration(), &before);
    assert_eq!(
        server.node.engine().election_timeout(),
        Duration::from_millis(700),
        "its own, as long as there are none"
    );
    while !(server.node.engine().role() == Role::Leader
        && server.node.engine().configuration().settings.is_some())
    {
        server.now += Duration::from_millis(20);
        server.poll();
        if server.node.engine().role() != Role::Leader || server.node.engine().status().commit < 3 {
            server.flush();
        }
        assert!(server.now < Duration::from_secs(10), "{:?}", server.node.engine().status());
    }
    // The migration and the settings are in the log but not committed, so nobody is served.
    assert_eq!(server.node.engine().committed_configuration().settings, None);
    assert_eq!(server.lease_read(), None);
    server.wait(1000);
    assert_eq!(server.lease_read(), Some(Consistency::Lease));
    let after = server.node.engine().committed_configuration().clone();
    let own = Settings {
        election_timeout: Duration::from_millis(700),
        largest_entry: 16_200,
        ..Settings::default()
    };
    assert_eq!(
        (after.settings, after.index),
        (Some(own), before.index),
        "what was decided on before is not stale"
    );
    assert_eq!((after.cluster, &after.members), (before.cluster, &before.members));
    let last = server.node.engine().status().last_index;
    server.wait(1000);
    assert_eq!(server.node.engine().status().last_index, last, "once");
    drop(server);
    // A different flag does not change them.
    let server = Server::start(&disk, Duration::from_millis(100));
    assert_eq!(server.node.engine().settings(), &own);
}

#[test]
fn a_snapshot_of_version_0_1_0_is_read() {
    let disk = MemDisk::new();
    let before = of_0_1_0(&disk);
    let mut server = Server::start(&disk, Duration::from_millis(500));
    server.wait(2000);
    assert!(server.node.engine_mut().request_snapshot());
    let work = server.node.engine_mut().work().unwrap().run(usize::MAX, || true).unwrap();
    assert!(matches!(work, Worked::Snapshot(Ok(_))), "{work:?}");
    // Take the contents from its file, and let another snapshot replace it.
    let file = disk.get("snapshot.tmp").unwrap();
    let field = |at: usize| u64::from_le_bytes(*file[at..].first_chunk().unwrap());
    let mut contents = Snapshot { index: field(16), time: field(32), ..Snapshot::default() };
    let payload = &file[file.len() - usize::try_from(field(40)).unwrap()..];
    server.node.engine_mut().storage_mut().snapshotted(Err(WorkError::Missing(0))).unwrap_err();
    let (length, rest) = payload.split_first_chunk::<4>().unwrap();
    let (configuration, state) = rest.split_at(u32::from_le_bytes(*length) as usize);
    let (index, now): (u64, Configuration) = decode(configuration).unwrap();
    assert!(now.settings.is_some());
    let old = with_index(index, &before);
    contents.payload =
        [&u32::try_from(old.len()).unwrap().to_le_bytes(), old.as_slice(), state].concat();
    let at = Now { monotonic: server.now, wall: 1000 };
    server.node.step(at, Input::Worked(Worked::Written(contents))).unwrap();
    let work = server.node.engine_mut().work().unwrap().run(usize::MAX, || true).unwrap();
    server.node.step(at, Input::Worked(work)).unwrap();
    server.wait(100);
    let snapshot = server.node.engine().storage().snapshot().expect("it is durable");
    assert!(snapshot.index >= index);
    // Without the file, which is newer, the snapshot provides the configuration.
    server.node.engine_mut().storage_mut().set_configuration(Vec::new());
    server.wait(100);
    drop(server);
    let mut server = Server::start(&disk, Duration::from_millis(900));
    assert_eq!(server.node.engine().configuration(), &before);
    server.wait(5000);
    let settings = server.node.engine().committed_configuration().settings.expect("said anew");
    assert_eq!(settings.get(Setting::ElectionTimeout), 900);
}
