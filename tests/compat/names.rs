//! The deprecated names, used as a program for version 0.1.0 uses them.
#![allow(deprecated)]

use copycat::client::blocking::{self, wait};
use copycat::client::{self, Fate};
use copycat::engine::machine::{Executor, encode_operation};
use copycat::engine::{self, ConfigurationError, Options, consensus};
use copycat::store::{Command, Condition, Output, Store};
use copycat::{
    Answer, Client, LocalNetwork, MemberType, Refusal, Server, StateMachine, Storage, server,
};
use std::any::TypeId;
use std::time::Duration;

fn delete() -> Command {
    Command::Delete { key: b"key".to_vec(), condition: Condition::Always }
}

#[test]
fn calls_return_answers_refusals_and_fates() {
    let network = LocalNetwork::new();
    let builder = Server::<Store>::builder(1).storage(Storage::Memory);
    let server = builder.transport(network.host("one")).bootstrap([(1, "one")]).unwrap();
    let builder = Client::<Store>::builder(["one"]).transport(network.host("client"));
    let client = blocking::connect(builder).unwrap();

    let first: client::Answer<Output> = client.submit(delete()).unwrap();
    assert!(first.session > 0 && first.consistency.is_none());
    let second: Result<server::Answer<Output>, server::Refusal> = wait(server.submit(delete()));
    let Answer { output, index, .. } = second.unwrap();
    assert!(output == first.output && index > first.index);

    let member = server.cluster().member(1).unwrap();
    let demote = || wait(member.turn_into(MemberType::Passive)).unwrap_err();
    // The configuration is stale if the leader has raised the feature level meanwhile.
    use ConfigurationError::{LastVoter, Stale};
    assert!(matches!(demote(), Refusal::Configuration(LastVoter | Stale { .. })));

    server.shutdown().unwrap();
    assert!(matches!(demote(), Refusal::ShuttingDown));
    assert_eq!(Refusal::from(engine::Refusal::LeaderLost), Refusal::LeaderLost);
    let late = client.timeout(Duration::from_millis(10)).submit(delete()).unwrap_err();
    assert!(matches!(late, client::Error::Timeout { .. }), "{late}");
    assert_eq!(late.outcome(), Fate::Unknown);
}

#[test]
fn engine_has_its_old_names() {
    let options = Options::with_election_timeout(Duration::from_secs(1));
    assert_eq!(options.flush_stall(), Duration::from_secs(4));
    assert_eq!(options.lease(), options.settings.lease());
    assert_eq!(Executor::<Store>::mode(&encode_operation(&delete())), Some(Store::mode(&delete())));
    assert_eq!(Executor::<Store>::mode(&[]), None);
    assert_eq!(
        TypeId::of::<(engine::Response, consensus::Response, consensus::Refusal)>(),
        TypeId::of::<(engine::Reply, engine::Reply, engine::Refusal)>()
    );
}

#[cfg(feature = "http")]
#[test]
fn http_backend_has_its_old_names() {
    use copycat::store::{Answer, Target};
    use copycat_http::{
        CommandOutput, Conflict, Ended, EventBatch, Failure, Logged, MemberChange, MemberKind,
        QueryOutput, SessionEvent, Told, WatchTarget,
    };

    assert_eq!(CommandOutput::Put { created: true }, Output::Put { created: true });
    assert!(matches!(QueryOutput::Lock(None), Answer::Lock(None)));
    assert_eq!(Conflict::Busy, ConfigurationError::Busy);
    assert_eq!(Failure::NoLeader, engine::Refusal::NoLeader);
    assert_eq!(Ended::TimedOut.name(), "timeout");
    assert_eq!(Logged::Keys(delete()), Told::Keys(delete()));
    assert_eq!(MemberChange::Remove { id: 1, configuration: 1, force: false }.level(), 1);
    assert_eq!(MemberKind::Passive, MemberType::Passive);
    assert_eq!(WatchTarget::Key(vec![1]), Target::Key(vec![1]));
    let events = vec![Told::Keys(SessionEvent::LockLost { lock: vec![1], token: 2 })];
    assert!(matches!(EventBatch { index: 3, previous: 0, events }, copycat_http::Batch { .. }));
}
