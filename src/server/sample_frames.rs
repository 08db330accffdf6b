//! Sample frames of peers, for the mutation tests.

use super::peer::frame::{Frame, Splice};
use super::peer::greeting::{Hello, Me, Purpose, Rejection, Welcome};
use crate::engine::machine::Ask;
use crate::engine::sessions::Submit;
use crate::engine::{
    Change, Configuration, Consistency, MemberType, Message, NamedSettings, decode, encode,
};
use copycat_client::wire::{self, Answer};
use copycat_protocol::Request;

pub(crate) fn frames(
    messages: Vec<Message>,
    submits: Vec<Submit>,
    asks: Vec<Ask>,
    changes: Vec<Change>,
    answers: [Answer; 2],
) -> Vec<Vec<u8>> {
    let request = |request| Frame::Request { id: 300, request, timeout_ms: 10_000 };
    let query = |ask| Request::Query { consistency: Consistency::Lease, index: 300, ask };
    let splices = vec![Splice { number: 1, length: 300, position: 0, offset: 2 }];
    let frames = (messages.into_iter().map(Frame::Consensus))
        .chain(submits.into_iter().map(|submit| request(Request::Submit(submit))))
        .chain(asks.into_iter().map(|ask| request(query(ask))))
        .chain(changes.into_iter().map(|change| request(Request::Change(change))))
        .chain(answers.map(|result| Frame::Reply { id: u64::MAX, result }))
        .chain([Frame::Chunk { number: 1, total: 70_000, bytes: vec![7; 9].into() }])
        .chain([Frame::Spliced { splices, frame: vec![3].into() }, Frame::Forget { number: 1 }])
        .chain([request(Request::Transfer(2)), Frame::Ping]);
    frames.map(|frame| encode(&frame)).collect()
}

pub(crate) fn is_frame(bytes: &[u8]) -> bool {
    decode::<Frame>(bytes).is_ok()
}

pub(crate) fn greetings() -> Vec<Vec<u8>> {
    let me = Me {
        id: 2,
        identity: 1 << 60,
        digest: 1 << 31,
        http: "b:2".into(),
        peer: "b:1".into(),
        given: NamedSettings::default(),
    };
    let purposes = [
        Purpose::Peer { to: 1 },
        Purpose::Look,
        Purpose::Join { member_type: MemberType::Active },
        Purpose::Members,
        Purpose::Survey,
        Purpose::Replace(7),
    ];
    let hello = purposes.map(|purpose| encode(&Hello::new(&me, 1 << 100, None, purpose)));
    hello.into_iter().chain([encode(&wire::Hello::new())]).collect()
}

pub(crate) fn is_greeting(bytes: &[u8]) -> bool {
    if wire::is_client(bytes) {
        decode::<wire::Hello>(bytes).is_ok()
    } else {
        decode::<Hello>(bytes).is_ok()
    }
}

pub(crate) fn welcomes() -> Vec<Vec<u8>> {
    let configuration = Configuration::bootstrap([(1, "a:1".into()), (2, "b:1".into())]);
    let all = [
        Welcome::Accepted { cluster: 1 << 100, identity: 9, http: "a:2".into() },
        Welcome::Joined { index: 300, configuration: Box::new(configuration) },
        Welcome::Leader { leader: Some(2) },
        Welcome::Rejected(Rejection::WrongServer(3)),
    ];
    all.iter().map(encode).collect()
}

pub(crate) fn is_welcome(bytes: &[u8]) -> bool {
    decode::<Welcome>(bytes).is_ok()
}
