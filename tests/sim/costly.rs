//! Commands and queries that take long, and the requests that overtake them.

#![allow(clippy::unwrap_used)]

use copycat_engine::machine::{
    Ask, Bincode, Commit, Context, GREAT_EFFORT, MachineType, Persistence, StateMachine, Task,
    decode_operation, encode_operation,
};
use copycat_engine::machine::{Hooks, Notice};
use copycat_engine::requests::{Caller, Refusal, Request};
use copycat_engine::sessions::{KeepAlive, Submit};
use copycat_engine::{Consistency, Input, Options, Output, Query};
use copycat_protocol::access::{AccessChange, Rights};
use copycat_sim::{Cluster, News, Node};
use copycat_storage::MemDisk;
use std::iter::repeat_n;
use std::time::Duration;

/// A machine whose commands and queries name their own effort. With tokens, a query takes
/// twice as much.
#[derive(Default)]
struct Busy {
    has_tokens: bool,
}

impl StateMachine for Busy {
    type Codec = Bincode;
    type Command = u64;
    type Query = u64;
    type Output = ();
    type Answer = ();
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, _: Commit<u64>, _: &mut Context<()>) {}

    fn query(&self, _: u64) {}

    fn effort(&self, task: Task<'_>) -> u64 {
        let (Task::Command(bytes) | Task::Query(bytes)) = task else { return 0 };
        decode_operation(bytes).unwrap()
    }

    fn hooks() -> &'static dyn Hooks<Self> {
        &Self { has_tokens: false }
    }
}

impl Hooks<Self> for Busy {
    fn query_effort(&self, machine: &Self, query: &[u8], _: Rights<'_>) -> u64 {
        machine.effort(Task::Query(query)) << u8::from(machine.has_tokens)
    }

    fn notify(&self, machine: &mut Self, notice: Notice<'_>, _: &mut Context<()>) {
        machine.has_tokens |= matches!(notice, Notice::Access(_));
    }
}

struct Numbered(usize);

impl Caller for Numbered {
    fn has_left(&self) -> bool {
        false
    }
}

type Lab = Cluster<MemDisk, Numbered, ()>;

/// Two commands of this effort fill the log.
const HUGE: u64 = 100_000;
/// One of this effort does.
const LENT: u64 = 2 * HUGE;

fn start() -> Lab {
    start_with(Options::default())
}

fn start_with(options: Options) -> Lab {
    let node = Node::new(1, MemDisk::new(), options, MachineType::new(Busy::default));
    let mut lab = Lab::new(1, vec![node]);
    while lab.next(2_000_000).is_some() {}
    lab
}

/// Sends requests within one turn. Returns the indexes of their entries, counted from now.
fn log(
    lab: &mut Lab,
    all: impl IntoIterator<Item = Submit>,
    timeout: u64,
) -> Vec<Result<u64, Refusal>> {
    let (now, end, before) = (lab.now(), lab.time + 500_000, lab.engine(1).commit_index());
    let (timeout, mut results) = (Duration::from_secs(timeout), Vec::new());
    for (number, submit) in all.into_iter().enumerate() {
        lab.node_mut(1).ask(now, Numbered(number), Request::Submit(submit), timeout).unwrap();
        results.push(Err(Refusal::Internal));
    }
    while let Some(news) = lab.next(end) {
        if let News::Answer(Numbered(number), result) = news {
            results[number] = result.map(|reply| reply.index - before);
        }
    }
    results
}

fn command(effort: u64, session: u64, sequence: u64) -> Submit {
    let operation = encode_operation(&effort).into();
    Submit::Command { operation, mode: 0, session, sequence, key: None }
}

#[test]
fn keep_alives_and_light_commands_overtake_costly_ones() {
    let lab = &mut start();
    log(
        lab,
        repeat_n(
            Submit::Register { timeout_ms: 9000, name: String::new(), key: None, lock_delay_ms: 0 },
            2,
        ),
        9,
    );
    let (session, other) = (lab.engine(1).commit_index(), lab.engine(1).commit_index() - 1);
    let item =
        KeepAlive { session, sequence: 0, event_index: 0, alive: true, server: 1, poll: false };
    // The second time, the two sessions change their parts.
    for (session, other, first, light) in [(session, other, 1, 1), (other, session, 2, 3)] {
        let waiting =
            [command(32, session, first), command(HUGE, 0, 0), command(1, session, first + 1)];
        let passing = [command(31, 0, 0), command(1, other, light), Submit::KeepAlive(item)];
        let all = repeat_n(command(HUGE, 0, 0), 2).chain(waiting).chain(passing);
        let indexes: Vec<_> = log(lab, all, 9).into_iter().map(Result::unwrap).collect();
        assert!([0, 1, 5, 6, 7, 2, 3, 4].map(|at| indexes[at]).is_sorted(), "{indexes:?}");
    }
}

#[test]
fn end_of_a_session_waits_for_its_commands() {
    let lab = &mut start();
    log(
        lab,
        [Submit::Register { timeout_ms: 9000, name: String::new(), key: None, lock_delay_ms: 0 }],
        9,
    );
    let session = lab.engine(1).commit_index();
    let all = repeat_n(command(HUGE, session, 0), 3).chain([Submit::Unregister { session }]);
    assert!(log(lab, all, 9).into_iter().map(Result::unwrap).is_sorted());
}

#[test]
fn light_command_that_arrives_while_the_state_is_lent_overtakes_at_its_return() {
    let mut lab = start_with(Options { lent_effort: GREAT_EFFORT, ..Options::default() });
    let (now, node) = (lab.now(), lab.node_mut(1));
    let ask = |node: &mut Node<_, _>, effort| {
        node.ask(now, Numbered(0), Request::Submit(command(effort, 0, 0)), Duration::MAX).unwrap();
    };
    (0..3).for_each(|_| ask(node, LENT));
    node.flush_now(now).unwrap();
    node.engine_mut().poll(now).unwrap();
    let job = node.engine_mut().lend().unwrap().unwrap();
    let before = node.engine().status().last_index;
    [LENT, 1].into_iter().for_each(|effort| ask(node, effort));
    node.engine_mut().take_back(job.run()).unwrap();
    ask(node, 2);
    node.serve(now).unwrap();
    let entries = (before + 1..).map_while(|index| node.engine().storage().get(index).unwrap());
    let efforts: Vec<u64> = entries.filter_map(|entry| decode_operation(entry.data)).collect();
    assert_eq!(efforts, [LENT, 1, 2]);
}

#[test]
fn command_whose_time_ends_in_the_queue_is_not_applied() {
    let lab = &mut start();
    let before = lab.engine(1).commit_index();
    let ended = [true, true, false].map(|maybe_applied| Err(Refusal::Timeout { maybe_applied }));
    assert_eq!(log(lab, repeat_n(command(HUGE, 0, 0), 3), 0), ended);
    assert_eq!(lab.engine(1).commit_index(), before + 2);
}

#[test]
fn few_repeats_are_answered_in_one_turn() {
    let lab = &mut start();
    let (operation, key) = (encode_operation(&GREAT_EFFORT).into(), Some("k".into()));
    let keyed = Submit::Command { operation, mode: 0, session: 0, sequence: 0, key };
    log(lab, [keyed.clone()], 9);
    assert_eq!(log(lab, repeat_n(keyed.clone(), 60), 9), [const { Ok(0) }; 60]);
    let (now, node) = (lab.now(), lab.node_mut(1));
    for submit in repeat_n(keyed, 60) {
        node.ask(now, Numbered(0), Request::Submit(submit), Duration::MAX).unwrap();
    }
    assert_eq!(node.engine_mut().take_outputs().len(), 5);
}

#[test]
fn costly_queries_take_several_polls_and_light_ones_go_first() {
    let mut lab = start();
    let (now, engine) = (lab.now(), lab.node_mut(1).engine_mut());
    let ask = |effort: u64| Ask::Machine(encode_operation(&effort));
    assert_eq!([31, 32].map(|it| engine.query_now(0, &ask(it)).is_some()), [true, false]);
    assert!(engine.answer_now::<Busy>(0, &[0], &encode_operation(&32_u64)).is_none());
    for (id, effort) in (0..).zip([u64::MAX, GREAT_EFFORT / 2, GREAT_EFFORT / 2, 32, 31]) {
        let query = Query { consistency: Consistency::Sequential, index: 0, ask: ask(effort) };
        engine.step(now, Input::Query { id, query }).unwrap();
    }
    for expected in [(true, vec![4, 0]), (true, vec![1, 2]), (false, vec![3])] {
        let id = |output| if let Output::Reply { id, .. } = output { Some(id) } else { None };
        let more = engine.poll(now).unwrap();
        assert_eq!((more, engine.take_outputs().into_iter().filter_map(id).collect()), expected);
    }
}

#[test]
fn long_list_of_sessions_is_costly() {
    let lab = &mut start();
    let is_light = |lab: &Lab| {
        [31, 32]
            .map(|limit| lab.engine(1).query_now(0, &Ask::Sessions { after: 0, limit }).is_some())
    };
    assert_eq!(is_light(lab), [true, true]);
    let register =
        Submit::Register { timeout_ms: 9000, name: String::new(), key: None, lock_delay_ms: 0 };
    log(lab, repeat_n(register, 32), 9);
    assert_eq!(is_light(lab), [true, false]);
}

#[test]
fn query_with_a_token_is_rated_with_its_rights() {
    let lab = &mut start();
    log(lab, [Submit::Access(Box::new(AccessChange::Enable([1; 32])))], 9);
    let engine = lab.engine(1);
    let token = engine.access().unwrap().index();
    for (effort, is_light) in [(15_u64, true), (16, false)] {
        let query = encode_operation(&effort);
        assert_eq!(engine.answer_now::<Busy>(0, &[token], &query).is_some(), is_light);
        assert_eq!(engine.query_now(0, &Ask::Machine(query).by(token)).is_some(), is_light);
    }
}
