//! Single rules of consensus, each in the one situation in which it decides. Most of these need a
//! message that is late, or a flush that ends at a certain moment.

mod deadlines;
mod disks;
mod failover;
mod feeds;
mod leading;
mod loads;
mod logs;
mod majorities;
mod members;
mod people;
mod reads;
mod rights;
mod snapshots;
mod votes;

use super::rounds::settle;
use super::{Lab, command};
use copycat_engine::{Input, Kind, Message, Role, WireEntry};
use copycat_storage::Meta;
use std::time::Duration;

/// Returns three servers. Server 3 leads term 1, and all logs end with the committed entry 2.
fn three() -> Lab {
    started("cluster 1 2 3 leader=3")
}

fn started(orders: &str) -> Lab {
    let mut lab = Lab::default();
    lab.run(orders);
    lab
}

#[track_caller]
fn assert_has(trace: &str, text: &str) {
    assert!(trace.contains(text), "no `{text}` in:\n{trace}");
}

#[track_caller]
fn assert_lacks(trace: &str, text: &str) {
    assert!(!trace.contains(text), "`{text}` in:\n{trace}");
}

/// Returns an entry that gives the key `a` a value.
fn entry(index: u64, term: u64, value: &str) -> WireEntry {
    let (kind, (data, mode)) = (Kind::Command as u8, command("a", value));
    WireEntry { index, term, time: 2000, session: 0, sequence: 0, kind, mode, data: data.into() }
}

/// Returns an append. `previous` is an index and its term.
fn append(term: u64, previous: (u64, u64), entries: &[WireEntry], commit: u64) -> Message {
    Message::Append {
        term,
        previous_index: previous.0,
        previous_term: previous.1,
        entries: entries.to_vec(),
        commit,
        round: 9,
        recover_to: None,
        digest: (0, 0),
        global: 0,
    }
}

/// Adds to an append that its receiver has lost entries, and needs the log through `index`.
fn with_loss(mut append: Message, index: u64) -> Message {
    let Message::Append { recover_to, .. } = &mut append else { panic!("{append:?}") };
    *recover_to = Some(index);
    append
}

impl Lab {
    /// Carries out orders that are separated by semicolons, and returns their trace. There are two
    /// more than in scripts: `settle` delivers and flushes, and `beat` waits for a heartbeat first.
    fn run(&mut self, orders: &str) -> String {
        let before = self.trace.len();
        for order in orders.split("; ") {
            match order {
                "settle" => settle(self),
                "beat" => drop(self.run("wait 100ms; settle")),
                _ => self.order(order),
            }
        }
        self.trace[before..].to_owned()
    }

    /// Passes an input to a server, and returns the trace. Nothing is flushed.
    fn input(&mut self, to: u64, input: Input) -> String {
        let before = self.trace.len();
        self.step(to, Some(input));
        self.trace[before..].to_owned()
    }

    /// Passes a message to a server, and returns the trace. Nothing is flushed.
    fn send(&mut self, from: u64, to: u64, message: Message) -> String {
        let cluster = self.cluster(to);
        self.input(to, Input::Message { from, identity: from * 11, cluster, message })
    }

    /// Works like [`send`](Self::send), and then flushes, so that the trace has the reply.
    fn call(&mut self, from: u64, to: u64, message: Message) -> String {
        self.send(from, to, message) + &self.run(&format!("flush {to}"))
    }

    /// Takes the first message of a link off the wire.
    fn intercept(&mut self, from: u64, to: u64) -> Message {
        let at = self.wire.iter().position(|it| (it.0, it.1) == (from, to));
        self.wire.remove(at.expect("a message is on its way")).2
    }

    /// Lets time pass without polling any server.
    fn sleep(&mut self, ms: u64) {
        self.time += Duration::from_millis(ms);
    }

    fn leads(&mut self, id: u64) -> bool {
        self.running(id).role() == Role::Leader
    }

    /// Restarts a server with changed metadata.
    fn restart_with(&mut self, id: u64, change: impl FnOnce(&mut Meta)) {
        let now = self.now();
        let mut meta = self.running(id).storage().meta().clone();
        change(&mut meta);
        self.running(id).storage_mut().set_meta(meta);
        self.node(id).flush_now(now).expect("it goes on");
        self.run(&format!("crash {id}; start {id}; flush {id}"));
    }

    /// Lets server 2 elect server 1, unnoticed by server 3. The first append is then on its way.
    fn elect_successor(&mut self) {
        self.wire.clear();
        self.sleep(1000);
        self.run("poll 1; deliver 1 2; deliver 2 1; flush 1; deliver 1 2; flush 2; deliver 2 1");
        self.run("drop 1 3; drop 2 3");
        assert!(self.leads(1), "{}", self.trace);
    }

    /// Lets a server take a snapshot.
    fn take_snapshot(&mut self, id: u64) {
        for order in ["snapshot", "work", "done", "flush"] {
            self.order(&format!("{order} {id}"));
        }
    }
}
