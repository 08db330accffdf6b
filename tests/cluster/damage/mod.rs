//! Damaged, old and foreign data directories, in one, two and three servers of three, and in a
//! single one. The outcomes are a table in `docs/file-format.md`.
//!
//! The plain run tries some of them and compares them with the table. `COPYCAT_TEST_LONG=1` tries
//! all, and `COPYCAT_UPDATE=1` then writes the table.

mod harm;
mod table;

use crate::disks::{Files, files, put, put_many};
use crate::harness::{
    Cluster, Directory, Process, Server, alone, ask, free_ports, is_ready, json, local, long, peek,
    server_arguments, wait_for,
};
use crate::load::read_all;
use crate::recover::copy;
use harm::{Damage, How, Part, harm};
use rustix::process::Signal;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant, SystemTime};
use table::{COLUMNS, Cell};

/// Outcomes for a cluster with damaged directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// All servers serve everything, and had nothing to repair.
    Served,
    /// All servers serve everything, after they have brought back what was missing.
    Repaired,
    /// The damaged ones do not serve. When their files are put back, they do.
    Refused,
    /// They serve what the older copy has.
    Older,
    /// The copy is a cluster of its own.
    Apart,
}

impl Outcome {
    fn label(self) -> &'static str {
        match self {
            Self::Served => "served",
            Self::Repaired => "repaired",
            Self::Refused => "refused",
            Self::Older => "older state",
            Self::Apart => "two clusters",
        }
    }
}

/// The warning about a copy, which votes only if every voter takes part.
const COPIED: &str = "was copied or put back";

/// Parts of the messages that report damage. `docs/troubleshooting.md` explains each.
const SAYINGS: [&str; 17] = [
    "is damaged at offset",
    "is missing (the log file",
    "the log is missing",
    "which is not in the log",
    "was missing or damaged",
    "it is rebuilt from the log",
    "meta-0 and meta-1 are both lost",
    "meta-0 is of server",
    "meta-0 and meta-1 are of cluster",
    "has format version",
    "does not belong in a data directory",
    "belongs to server",
    "it is an older copy",
    COPIED,
    "was committed, and the leader has another one",
    "holds nothing but LOCK",
    "two servers run as server",
];

/// The damages that the plain run tries, each with its column: together, they have all outcomes.
const CHOSEN: [(Damage, usize); 20] = [
    ((Part::OneMeta, How::Flipped), 2),
    ((Part::OneMeta, How::Foreign), 0),
    ((Part::BothMetas, How::Missing), 0),
    ((Part::BothMetas, How::Foreign), 3),
    ((Part::Configuration, How::Empty), 2),
    ((Part::Configuration, How::Foreign), 3),
    ((Part::FirstLog, How::Cut), 0),
    ((Part::FirstLog, How::Flipped), 3),
    ((Part::LastLog, How::Missing), 2),
    ((Part::LastLog, How::Older), 1),
    ((Part::AllLogs, How::Missing), 0),
    ((Part::Snapshot, How::Doubled), 1),
    ((Part::Snapshot, How::Later), 0),
    ((Part::Directory, How::Missing), 0),
    ((Part::Directory, How::Missing), 1),
    ((Part::Directory, How::Ago(1)), 1),
    ((Part::Directory, How::Ago(3)), 3),
    ((Part::Directory, How::Stray), 2),
    ((Part::Directory, How::Cloned), 0),
    ((Part::Directory, How::Cloned), 3),
];

/// Starts of a cluster before its directories are damaged. A copy of them is kept after each.
const STARTS: usize = 4;
/// Small log files, and snapshots only on request.
const SMALL: [&str; 6] =
    ["--segment-size", "2097152", "--largest-entry", "1048576", "--snapshot-bytes", "1000000000"];
/// The time after which a server without its log counts as helpless.
const REPAIR: Duration = Duration::from_secs(10);
/// Time limit for servers to serve or to give up.
const LIMIT: Duration = Duration::from_secs(120);

/// All keys, with values and versions.
type State = BTreeMap<String, (String, u64)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Coming,
    Ready,
    /// It runs, and no member has what it lacks.
    Helpless,
    Ended,
}

/// The two ways in which a server keeps writes that a leader on an older copy lacks: it ends, or it
/// refuses the leader's entries. That depends on the message in which it meets them.
const KEPT: [&str; 2] =
    ["was committed, and the leader has another one", "would replace entries that are committed"];

/// Returns whether a server has ended. One that refuses its leader is stopped, as the manual says.
fn has_ended(server: &mut Server) -> bool {
    if !server.has_ended() && server.process().output().contains(KEPT[1]) {
        server.process().signal(Signal::KILL);
        wait_for("its end", || server.has_ended().then_some(()));
    }
    server.has_ended()
}

/// `has_time` is true while a server that has lost its log may still be building a new one.
fn standing(server: &mut Server, has_time: bool) -> Standing {
    if has_ended(server) {
        return Standing::Ended;
    }
    if is_ready(server.http) {
        return Standing::Ready;
    }
    let lost = || peek(server.http, "/v1/server").is_some_and(|view| view["log_lost"] == true);
    if !has_time && lost() { Standing::Helpless } else { Standing::Coming }
}

/// Returns whether a server has examined its directory.
fn has_opened(server: &mut Server) -> bool {
    server.has_ended() || server.process().output().contains("peers at")
}

/// Returns the number of servers that may vote.
fn able(found: &[Standing]) -> usize {
    found.iter().filter(|s| matches!(s, Standing::Coming | Standing::Ready)).count()
}

/// Waits until the servers' standings are as wanted, and returns them. A repair takes up to `time`.
fn settle(
    servers: &mut [Server],
    time: Duration,
    done: impl Fn(&[Standing]) -> bool,
) -> Vec<Standing> {
    let begin = Instant::now();
    loop {
        let found: Vec<Standing> =
            servers.iter_mut().map(|it| standing(it, begin.elapsed() < time)).collect();
        if done(&found) {
            return found;
        }
        assert!(begin.elapsed() < LIMIT, "{found:?} after {LIMIT:?}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// Changes a directory as two lists of its files differ.
fn replace(directory: &Path, old: &Files, new: &Files) {
    for name in old.keys().filter(|name| !new.contains_key(*name)) {
        std::fs::remove_file(directory.join(name)).unwrap();
    }
    for (name, bytes) in new.iter().filter(|(name, bytes)| old.get(*name) != Some(bytes)) {
        std::fs::write(directory.join(name), bytes).unwrap();
    }
}

/// A cluster that is damaged again and again, always from the same stopped directories.
struct Lane {
    cluster: Cluster,
    copies: Directory,
    /// The state after each start.
    states: Vec<State>,
    /// A link to each server's `LOCK`, and the time at which it was last written.
    locks: Vec<(PathBuf, SystemTime)>,
    /// A server of another cluster, with another history.
    stranger: Option<Box<Self>>,
}

impl Lane {
    /// Starts a cluster of `count` servers several times, and writes `keys` small keys and a large
    /// one each time.
    fn prepare(count: u16, keys: u32) -> Self {
        let cluster = Cluster::start_some(count, &SMALL, |_, _, _| {});
        let copies = Directory::new();
        let mut lane =
            Self { cluster, copies, states: Vec::new(), locks: Vec::new(), stranger: None };
        for start in 0..STARTS {
            if start > 0 {
                lane.cluster.servers.iter_mut().for_each(Server::start);
                lane.cluster.wait_until_ready();
            }
            let (http, first) =
                (lane.cluster.servers[0].http, u32::try_from(start).unwrap() * keys);
            // A start reads this entry, and not that of a large value.
            put(http, &format!("held/{start}"), &[b'7'; 500]);
            put(http, &format!("large/{start}"), &[b'7'; 900_000]);
            put_many(http, first..first + keys);
            if start == 1 || start == 2 {
                lane.cluster.servers.iter().for_each(|server| compact(server.http));
            }
            let state = lane.state();
            lane.states.push(state);
            for at in 0..lane.cluster.servers.len() {
                assert!(lane.cluster.servers[at].stop().success());
                copy(&lane.cluster.servers[at].data, &lane.copy_of(start, at));
            }
        }
        for server in &lane.cluster.servers {
            let link = lane.copies.join(&format!("lock-{}", server.id));
            std::fs::hard_link(server.data.join("LOCK"), &link).unwrap();
            let modified = link.metadata().unwrap().modified().unwrap();
            lane.locks.push((link, modified));
        }
        lane
    }

    fn copy_of(&self, start: usize, at: usize) -> PathBuf {
        self.copies.join(&format!("{start}-{at}"))
    }

    /// Returns the files of another server: of another member, or of another cluster if there is
    /// none, or if members have the same files.
    fn foreign(&self, part: Part, at: usize) -> Files {
        let other = (at + 1) % self.cluster.servers.len();
        let own = matches!(part, Part::OneMeta | Part::BothMetas | Part::Configuration);
        match &self.stranger {
            Some(stranger) if other == at || !own => files(&stranger.copy_of(STARTS - 1, 0)),
            _ => files(&self.copy_of(STARTS - 1, other)),
        }
    }

    /// Returns the files of a stopped server, and what a damage makes of them.
    fn harmed(&self, (part, how): Damage, at: usize) -> (Files, Files) {
        let whole = files(&self.copy_of(STARTS - 1, at));
        let ago = |starts: usize| files(&self.copy_of(STARTS - 1 - starts, at));
        let with = |source: &Files| harm((part, how), &whole, source);
        let harmed = match how {
            How::Foreign => with(&self.foreign(part, at)),
            How::Ago(starts) => with(&ago(starts)),
            // The latest that differs from the present files.
            How::Older => (1..STARTS)
                .map(|starts| with(&ago(starts)))
                .find(|older| *older != whole)
                .unwrap_or_else(|| whole.clone()),
            _ => with(&Files::new()),
        };
        (whole, harmed)
    }

    /// Writes a key, and returns all others when every running server has applied it. All servers
    /// must agree.
    fn state(&mut self) -> State {
        let servers = &mut self.cluster.servers;
        let index = wait_for("a write", || {
            let mut running = servers.iter_mut().filter_map(|s| (!s.has_ended()).then_some(s.http));
            let http = running.next()?;
            let answer = ask(http, "PUT", "/v1/kv/written", &[], b"1");
            matches!(answer.status, 200 | 201).then(|| json(&answer)["index"].as_u64().unwrap())
        });
        let mut found = Vec::new();
        for server in servers {
            let applied = wait_for("the write to be applied", || {
                if has_ended(server) {
                    return Some(false);
                }
                let applied = peek(server.http, "/v1/server")?["applied_index"].as_u64()?;
                (applied >= index).then_some(true)
            });
            if applied {
                found.push(read_all(server.http, ""));
            }
        }
        assert!(found.windows(2).all(|two| two[0] == two[1]), "the servers differ");
        let mut state = found.pop().unwrap();
        state.remove("written");
        state
    }

    /// Returns the messages of all servers that are known to report damage.
    fn says(&self) -> Vec<&'static str> {
        let said: String = self.cluster.servers.iter().map(|s| s.process().output()).collect();
        let said = said.replace(KEPT[1], KEPT[0]);
        SAYINGS.into_iter().filter(|text| said.contains(text)).collect()
    }

    /// Puts the stopped directories back, whole.
    fn restore(&mut self) {
        for at in 0..self.cluster.servers.len() {
            let (whole, data) = (self.copy_of(STARTS - 1, at), &self.cluster.servers[at].data);
            copy(&whole, data);
            // The original `LOCK` as it was, so that the directory is not taken for a copy.
            let ((original, modified), lock) = (&self.locks[at], data.join("LOCK"));
            std::fs::remove_file(&lock).unwrap();
            std::fs::hard_link(original, &lock).unwrap();
            std::fs::copy(whole.join("LOCK"), &lock).unwrap();
            std::fs::File::open(lock).unwrap().set_modified(*modified).unwrap();
            self.cluster.servers[at].clear_output();
        }
    }

    /// Damages the first `count` directories and starts the servers.
    fn try_out(&mut self, damage: Damage, count: usize) -> Cell {
        self.restore();
        if damage.1 == How::Cloned {
            return self.try_clones(count);
        }
        let harmed: Vec<(Files, Files)> = (0..count).map(|at| self.harmed(damage, at)).collect();
        for (server, (whole, harmed)) in self.cluster.servers.iter().zip(&harmed) {
            replace(&server.data, whole, harmed);
        }
        let majority = self.cluster.servers.len() / 2 + 1;
        let (damaged, others) = self.cluster.servers.split_at_mut(count);
        damaged.iter_mut().for_each(Server::start);
        if count >= majority {
            // The worst case: they find each other before they find the rest.
            wait_for("their start", || damaged.iter_mut().all(has_opened).then_some(()));
            if damaged.iter().any(|server| server.process().output().contains(COPIED)) {
                // They would elect a leader in this time, if they did not wait for the rest.
                thread::sleep(Duration::from_secs(2));
            } else {
                settle(damaged, Duration::from_secs(2), |all| {
                    !all.contains(&Standing::Coming) || able(all) < majority
                });
            }
        }
        others.iter_mut().for_each(Server::start);
        let found = settle(&mut self.cluster.servers, REPAIR, |found| {
            let settled = found.iter().all(|s| matches!(s, Standing::Ready | Standing::Ended));
            settled || able(found) < majority
        });
        let state = (able(&found) >= majority).then(|| self.state());
        let mut says = self.says();
        // The counter in a foreign meta file is lower or higher by chance.
        says.retain(|&text| text != COPIED || damage.1 != How::Foreign);
        let refused =
            found[..count].iter().any(|s| matches!(s, Standing::Helpless | Standing::Ended));
        let whole = &self.states[STARTS - 1];
        let outcome = match &state {
            _ if refused => Outcome::Refused,
            Some(state) if state == whole && says.iter().all(|&text| text == COPIED) => {
                Outcome::Served
            }
            Some(state) if state == whole => Outcome::Repaired,
            Some(state) if self.states.contains(state) => Outcome::Older,
            _ => panic!("{damage:?} of {count}: acknowledged writes are lost: {state:?}"),
        };
        assert!(
            count >= majority || state.as_ref() == Some(whole),
            "{damage:?}: acknowledged writes are lost although a majority was whole"
        );
        let is_harmless = outcome == Outcome::Served && damage.0 != Part::Directory;
        let is_silent = says.is_empty() && !is_harmless;
        assert!(!is_silent, "{damage:?} of {count}: {outcome:?}, and nobody says why");
        self.cluster.servers.iter_mut().for_each(Server::kill);
        if state.as_ref() != Some(whole) || refused {
            self.put_back(damage, &harmed);
        }
        Cell { outcome, says }
    }

    /// Puts the damaged files back. Everything must be there again.
    fn put_back(&mut self, damage: Damage, harmed: &[(Files, Files)]) {
        for (at, (whole, harmed)) in harmed.iter().enumerate() {
            let data = &self.cluster.servers[at].data;
            if damage.0 == Part::Directory {
                copy(&self.copy_of(STARTS - 1, at), data);
                continue;
            }
            // A start may have deleted some of them, and made others anew.
            for name in harmed.keys().filter(|name| !whole.contains_key(*name)) {
                let _ = std::fs::remove_file(data.join(name));
            }
            for (name, bytes) in whole.iter().filter(|(name, b)| harmed.get(*name) != Some(b)) {
                std::fs::write(data.join(name), bytes).unwrap();
            }
        }
        let servers = &mut self.cluster.servers;
        servers.iter().for_each(Server::clear_output);
        servers.iter_mut().for_each(Server::start);
        let found = settle(servers, LIMIT, |found| {
            found.iter().all(|s| *s == Standing::Ready) || found.contains(&Standing::Ended)
        });
        assert!(!found.contains(&Standing::Ended), "{damage:?}: a start has made it worse");
        assert!(self.state() == self.states[STARTS - 1], "{damage:?}: a start has lost data");
        self.cluster.servers.iter_mut().for_each(Server::kill);
    }

    /// Starts a second server on a copy of each of the first `count` directories.
    fn try_clones(&mut self, count: usize) -> Cell {
        self.cluster.servers.iter_mut().for_each(Server::start);
        self.cluster.wait_until_ready();
        let alone = self.cluster.servers.len() == 1;
        let clones: Vec<(SocketAddr, Process)> = (0..count)
            .map(|at| {
                let (data, first) = (self.copies.join(&format!("clone-{at}")), free_ports(2));
                copy(&self.copy_of(STARTS - 1, at), &data);
                let server = &self.cluster.servers[at];
                let list = server.arguments().windows(2).find(|two| two[0] == "--bootstrap");
                let (http, peer) = (local(first), local(first + 1));
                let mut arguments =
                    server_arguments(server.id, &data, http, peer, &list.unwrap()[1]);
                arguments.extend(SMALL.map(String::from));
                (http, Process::start(self.copies.join(&format!("clone-{at}.log")), &arguments))
            })
            .collect();
        if alone {
            wait_for("the copy to serve", || is_ready(clones[0].0).then_some(()));
        } else {
            wait_for("the copies to be reported", || (!self.says().is_empty()).then_some(()));
            let knows = |(_, clone): &(_, Process)| clone.output().contains("stop the copy");
            wait_for("a copy to report it", || clones.iter().any(knows).then_some(()));
        }
        let warns = |(_, clone): &(_, Process)| clone.output().contains(COPIED);
        wait_for("each copy to warn", || clones.iter().all(warns).then_some(()));
        let says = [vec![COPIED], self.says()].concat();
        drop(clones);
        self.cluster.wait_until_ready();
        assert!(self.state() == self.states[STARTS - 1], "a copy has changed the data");
        self.cluster.servers.iter_mut().for_each(Server::kill);
        Cell { outcome: if alone { Outcome::Apart } else { Outcome::Served }, says }
    }
}

/// Takes a snapshot and compacts the log that it covers.
fn compact(server: SocketAddr) {
    for (path, body) in [("/v1/snapshots", ""), ("/v1/log/compactions", r#"{"kind":"major"}"#)] {
        wait_for(path, || {
            let answer = ask(server, "POST", path, &[], body.as_bytes());
            matches!(answer.status, 200 | 201).then_some(())
        });
    }
}

type Results = BTreeMap<(Damage, usize), Cell>;

/// Tries the given damages on a cluster of `count` servers, until none is left.
fn work(count: u16, jobs: &Mutex<VecDeque<(Damage, usize)>>, results: &Mutex<Results>) {
    let mut lane = Lane::prepare(count, 10);
    lane.stranger = Some(Box::new(Lane::prepare(1, 20)));
    loop {
        let Some((damage, column)) = jobs.lock().unwrap().pop_front() else { return };
        let cell = lane.try_out(damage, if count == 1 { 1 } else { column + 1 });
        println!("{damage:?}, column {column}: {cell:?}");
        results.lock().unwrap().insert((damage, column), cell);
    }
}

#[test]
fn damaged_directories_are_served_repaired_or_refused() {
    let _turn = alone();
    let every =
        || harm::all().into_iter().flat_map(|damage| (0..COLUMNS).map(move |c| (damage, c)));
    let jobs: Vec<(Damage, usize)> = if long() { every().collect() } else { CHOSEN.to_vec() };
    let (alone, members): (VecDeque<_>, VecDeque<_>) =
        jobs.into_iter().partition(|(_, column)| *column == COLUMNS - 1);
    let (alone, members, results) = (Mutex::new(alone), Mutex::new(members), Mutex::default());
    thread::scope(|scope| {
        // Those of the long run mostly wait.
        for _ in 0..if long() { 8 } else { 4 } {
            scope.spawn(|| work(3, &members, &results));
        }
        scope.spawn(|| work(1, &alone, &results));
    });
    let results = results.into_inner().unwrap();
    if long() {
        let row = |damage: Damage| (0..COLUMNS).map(|c| results[&(damage, c)].clone()).collect();
        table::compare_all(&harm::all().into_iter().map(|d| (d, row(d))).collect::<Vec<_>>());
        return;
    }
    let table = table::written();
    let differences: Vec<String> = results
        .iter()
        .filter_map(|(&(damage, column), cell)| table::difference(&table, damage, column, cell))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
