//! The protocol between two servers, in the frames of [`copycat_client::wire`].
//!
//! A connection carries frames in one direction only, from the server that dialed it. The other
//! direction carries the welcome and then one byte for each ping, so that a dead connection is
//! noticed, and others while frames arrive slowly.

use crate::engine::{Index, Message, RequestId};
use crate::monitor::timeline::Stages;
use async_std::io;
use bincode::{Decode, Encode};
use copycat_client::wire;
use copycat_protocol::{Payload, Request};
use copycat_runtime::budget::Share;
use copycat_transport::framing;

/// The maximum length of a frame in bytes, well above one append of the largest entries.
pub(super) const FRAME_LIMIT: u32 = 32 * 1024 * 1024;

/// A frame on an accepted connection.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Frame {
    /// A message for the engine.
    Consensus(Message),
    /// A request that is to be answered within `timeout_ms` milliseconds.
    Request { id: RequestId, request: Request, timeout_ms: u64 },
    /// The reply to a request.
    Reply { id: RequestId, result: wire::Answer },
    /// A ping, which is answered with a byte.
    Ping,
    /// A question about the server that gets it.
    Question { id: RequestId, question: Question },
    /// The answer to a question: text or an encoded value, or nothing if there is no answer.
    Answer { id: RequestId, answer: Vec<u8> },
    /// The stages of a command, after the reply to it, unless that is long.
    Stages { index: Index, stages: Stages },
    /// The last frame of a connection that is renewed with other certificates.
    Last,
    /// The next bytes of a payload of `total` bytes. From here on, the frames are only for servers
    /// that have asked for [chunks](super::chunks).
    Chunk { number: u64, total: usize, bytes: Payload },
    /// An encoded frame whose payloads lack the bytes that came in chunks.
    Spliced { splices: Vec<Splice>, frame: Payload },
    /// The chunks of a payload are not needed.
    Forget { number: u64 },
    /// The sender's memory limit in bytes.
    Memory(u64),
    /// The URL of the sender's etcd port, if it has one.
    EtcdUrl(Option<String>),
    /// The sender's encoded note about automatic backups.
    BackupNote(Vec<u8>),
    /// The name of a limit for which the next reply is a refusal.
    Reached(String),
    /// The fields of the sender's [`Report`](copycat_protocol::report::Report).
    Report(Vec<(u32, Vec<u8>)>),
    /// An answer of `length` bytes that is [packed](super::compression).
    PackedAnswer { id: RequestId, length: usize, bytes: Vec<u8> },
}

/// The position in a frame of the chunks with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Splice {
    pub(crate) number: u64,
    /// The size of the chunks in bytes.
    pub(crate) length: usize,
    /// The position of the entry in its append; 0 in a request or a reply.
    pub(crate) position: usize,
    /// The number of the payload's bytes before the chunks.
    pub(crate) offset: usize,
}

/// A question about one server, which answers it from what it knows. Unlike a request, it goes to
/// that server only, and needs no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Question {
    /// Requests the server's state and its view of the cluster, as JSON. A server passes that on as
    /// it is, so it also shows fields of other releases.
    Report,
    /// Requests the times of an entry at each follower.
    Followers(Index),
    /// Requests a line in the log for a request that the server has served at this index: at the
    /// level INFO if its client has asked for that, else at DEBUG. There is no answer.
    Traced { trace: u128, index: Index, is_asked: bool },
    /// Requests the server's recent [`Traffic`](copycat_protocol::traffic::Traffic).
    Traffic,
    /// No server sends this. It keeps the number of the next variant.
    Retired,
    /// Requests the last use of each token at the server.
    TokenUses,
}

/// Appends a frame to the write buffer. Returns whether it did. A frame that is too long is lost,
/// as on a broken connection. A reply that is too long is replaced with an error.
pub(crate) fn put(buffer: &mut Vec<u8>, frame: Frame) -> bool {
    match frame {
        Frame::Reply { id, result } => {
            wire::put_answer(buffer, result, FRAME_LIMIT, |result| Frame::Reply { id, result });
            true
        }
        frame => framing::put(buffer, &frame, FRAME_LIMIT),
    }
}

/// Reads the next frame, as [`framing::read_bytes`] does. A large payload stays where it arrived.
pub(crate) async fn read(
    stream: &mut (impl io::Read + Unpin),
    share: &mut Share,
) -> io::Result<Frame> {
    let bytes = framing::read_bytes(stream, FRAME_LIMIT, share).await?;
    Payload::from(bytes).decoded().map_err(framing::invalid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::greeting::read_greeting;
    use copycat_protocol::{Consistency, Outcome, Refusal, Reply, Submit};
    use copycat_runtime::budget::Budget;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    #[test]
    fn frames_survive_the_wire() {
        let frames = [
            Frame::Consensus(Message::TimeoutNow { term: 7 }),
            Frame::Request {
                id: 9,
                request: Request::Submit(Submit::Unregister { session: 7 }),
                timeout_ms: 4,
            },
            Frame::Reply { id: 9, result: Err(Refusal::Timeout { maybe_applied: true }) },
            Frame::Ping,
            Frame::Question { id: 9, question: Question::Followers(7) },
            Frame::Answer { id: 9, answer: b"{}".to_vec() },
            Frame::Stages {
                index: 7,
                stages: Stages { since: 5, append: 1, flush: None, replicate: 3, apply: 1 },
            },
        ];
        let mut bytes = Vec::new();
        for frame in &frames {
            assert!(put(&mut bytes, frame.clone()));
        }
        async_std::task::block_on(async {
            let (mut stream, mut share) = (bytes.as_slice(), Budget::new(0).share());
            for frame in &frames {
                assert_eq!(&read(&mut stream, &mut share).await.expect("a frame"), frame);
            }
            let end = read(&mut stream, &mut share).await.expect_err("the end");
            assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
        });
    }

    /// Notes the address that it was last read to.
    struct Noting<'a>(&'a [u8], usize);

    impl io::Read for Noting<'_> {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            to: &mut [u8],
        ) -> Poll<io::Result<usize>> {
            self.1 = to.as_ptr().addr();
            Pin::new(&mut self.0).poll_read(cx, to)
        }
    }

    #[test]
    fn large_payload_stays_where_it_arrived() {
        let request = Request::Submit(Submit::command(vec![7; 100_000], Default::default()));
        let mut bytes = Vec::new();
        assert!(put(&mut bytes, Frame::Request { id: 1, request, timeout_ms: 1 }));
        let (mut stream, mut share) = (Noting(&bytes, 0), Budget::new(64 << 20).share());
        let frame = async_std::task::block_on(read(&mut stream, &mut share));
        let Ok(Frame::Request { request: Request::Submit(submit), .. }) = frame else {
            panic!("another frame")
        };
        let Submit::Command { operation, .. } = submit else { panic!("no command") };
        assert!(stream.1.wrapping_sub(operation.as_ptr().addr()) < operation.len());
    }

    #[test]
    fn oversized_request_is_dropped_and_oversized_reply_loses_its_output() {
        let (mut bytes, long) = (Vec::new(), vec![0; FRAME_LIMIT as usize]);
        let submit = Submit::Command {
            operation: long.clone().into(),
            mode: 0,
            session: 0,
            sequence: 0,
            key: None,
        };
        let request = Frame::Request { id: 1, request: Request::Submit(submit), timeout_ms: 1 };
        assert!(!put(&mut bytes, request) && bytes.is_empty());
        for consistency in [Some(Consistency::Linearizable), None] {
            let reply = |bytes| {
                let output = Outcome::Output(bytes);
                Ok(Reply {
                    index: 1,
                    term: 1,
                    event_index: None,
                    output,
                    consistency,
                    served_by: 0,
                })
            };
            assert!(put(&mut bytes, Frame::Reply { id: 7, result: reply(long.clone()) }));
            let result = consistency.map_or(reply(vec![0xff]), |_| Err(Refusal::TooLarge));
            let sent = framing::parse::<Frame>(&bytes[framing::LENGTH..]);
            assert_eq!(sent.expect("a frame"), Frame::Reply { id: 7, result });
            bytes.clear();
        }
    }

    #[test]
    fn wrong_frame_length_is_refused_without_allocation() {
        async_std::task::block_on(async {
            let mut share = Budget::new(0).share();
            let mut stream: &[u8] = b"\xff\xff\xff\xff rest";
            assert_eq!(
                read(&mut stream, &mut share).await.expect_err("too long").kind(),
                io::ErrorKind::InvalidData
            );
            let mut stream: &[u8] = b"\0\0\0\x01 and four thousand bytes less than it says";
            assert_eq!(
                read(&mut stream, &mut share).await.expect_err("cut").kind(),
                io::ErrorKind::UnexpectedEof
            );
            let mut stream: &[u8] = b"GET / HTTP/1.1\r\n\r\n";
            assert_eq!(
                read_greeting(&mut stream).await.expect_err("not ours").kind(),
                io::ErrorKind::InvalidData
            );
        });
    }
}
