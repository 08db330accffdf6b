//! A cluster of stores whose requests carry numbers.

use copycat_engine::machine::decode_operation;
use copycat_engine::machine::{
    Ask, CompactionMode, Executor, MachineType, Outcome, encode_operation,
};
use copycat_engine::requests::{Caller, Request};
use copycat_engine::sessions::Submit;
use copycat_engine::{Change, Input, MemberType};
use copycat_engine::{Options, Refusal, Reply};
use copycat_protocol::store::history;
use copycat_sim::{Cluster, News, Node};
use copycat_storage::MemDisk;
use copycat_store::{Answer, Query};
use copycat_store::{Command, Condition, KeyRange, Scan, Store};

pub(crate) type Lab = Cluster<MemDisk, Number, ()>;

pub(crate) const SECOND: u64 = 1_000_000;

#[derive(Debug)]
pub(crate) struct Number(pub(crate) u64);

impl Caller for Number {
    fn has_left(&self) -> bool {
        false
    }
}

pub(crate) fn node(id: u64) -> Node<MemDisk, Number> {
    let node = Node::new(id, MemDisk::new(), Options::default(), MachineType::new(Store::default));
    Node { segment_size: 1 << 16, ..node }
}

/// Starts a cluster of server 1.
pub(crate) fn alone() -> Lab {
    let mut lab = Lab::new(1, vec![node(1)]);
    pass(&mut lab, SECOND);
    lab
}

/// Adds a member to a cluster that server 1 leads.
pub(crate) fn join(lab: &mut Lab, id: u64, member_type: MemberType) {
    join_with(lab, node(id), member_type);
}

pub(crate) fn join_with(lab: &mut Lab, node: Node<MemDisk, Number>, member_type: MemberType) {
    let id = node.id;
    let (peer, http, identity) = (format!("s{id}:1"), format!("s{id}:2"), node.identity);
    let (now, level) = (lab.now(), copycat_engine::LEVEL);
    let met = Input::Peer { id, identity, cluster: 0, http: http.clone(), level };
    lab.node_mut(1).step(now, met).expect("no failure");
    let change = Change::Join { id, identity, peer, http, member_type };
    lab.node_mut(1).step(now, Input::Change { id: 1, change }).expect("no failure");
    pass(lab, SECOND / 5);
    let known = lab.engine(1).configuration().clone();
    lab.add(Node { joined: Some((known.index, known)), ..node });
    pass(lab, 2 * SECOND);
}

/// Lets microseconds pass, and returns the answers. Panics if a server fails.
pub(crate) fn pass(lab: &mut Lab, time: u64) -> Vec<(u64, Result<Reply, Refusal>)> {
    let (end, mut answers) = (lab.time + time, Vec::new());
    while let Some(news) = lab.next(end) {
        match news {
            News::Failed(id, fatal) => panic!("server {id}: {fatal}"),
            News::Answer(Number(number), result) => answers.push((number, result)),
            _ => {}
        }
    }
    answers
}

/// Returns the answer of server 1.
pub(crate) fn call(lab: &mut Lab, submit: Submit) -> Result<Reply, Refusal> {
    lab.ask(1, Number(0), Request::Submit(submit), SECOND);
    (0..200).find_map(|_| pass(lab, SECOND / 100).pop()).expect("an answer").1
}

pub(crate) fn command(command: &Command) -> Submit {
    Submit::command(encode_operation(command), CompactionMode::Default)
}

pub(crate) fn put(key: u64) -> Submit {
    let (key, value, content_type) = (key.to_be_bytes().to_vec(), vec![1], String::new());
    let (ephemeral, condition) = (false, Condition::Always);
    command(&Command::Put {
        key,
        value,
        content_type,
        ttl_ms: 0,
        ephemeral,
        keep: false,
        condition,
    })
}

/// Opens a session that outlasts a test.
pub(crate) fn session(lab: &mut Lab) -> u64 {
    let register =
        Submit::Register { timeout_ms: 300_000, name: String::new(), key: None, lock_delay_ms: 0 };
    call(lab, register).expect("a session").index
}

/// Answers a query of a store's history.
pub(crate) fn ask_history(
    state: &Executor<Store>,
    query: history::Query,
) -> Result<history::Answer, history::Error> {
    let query = encode_operation(&Query::History(query));
    let Some(Outcome::Output(bytes)) = state.ask(&Ask::Machine(query)) else { panic!("no output") };
    match decode_operation(&bytes) {
        Some(Answer::History(answer)) => answer,
        other => panic!("{other:?}"),
    }
}

/// Returns a scan of all keys with their values.
pub(crate) fn scan_all() -> Scan {
    let (range, limit, max_bytes) = (KeyRange::default(), u64::MAX, u64::MAX);
    Scan { range, from: None, descending: false, limit, max_bytes, separator: None, values: true }
}
