use super::*;
use crate::engine::{Configuration, Message};
use crate::inbox::InboxReceiver;
use crate::peer::frame::{self};
use crate::peer::greeting::{self, Greeting, Me};
use crate::peer::writing::WRITE_BYTES;
use copycat_protocol::CompactionMode;
use copycat_protocol::{Refusal, Request, Submit};
use copycat_transport::LocalNetwork;
use std::pin::Pin;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Poll, ready};
use std::time::Instant;

/// A writer that passes everything to `write`, which returns how much it takes.
struct Writer<W>(W);

impl<W> io::Write for Writer<W>
where
    W: FnMut(&mut Context<'_>, &[u8]) -> Poll<io::Result<usize>> + Unpin,
{
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        (self.0)(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Returns server 1's link to server 2, which is at the address "b", and its queue.
fn link(network: &LocalNetwork, silence: Duration) -> (QueueSender, Link, Inbox, InboxReceiver) {
    let configuration = Configuration::bootstrap([(1, "a".into()), (2, "b".into())]);
    let (http, peer) = (String::new(), "a".to_string());
    let given = crate::engine::NamedSettings::default();
    let me = Me { id: 1, identity: 10, digest: configuration.digest(), http, peer, given };
    let (inbox, arriving) = Inbox::new();
    let (waiting, frames) = queue();
    let link = Link {
        id: 2,
        context: PeerContext::new(me, 7, configuration),
        inbox: inbox.clone(),
        transport: Arc::new(network.host("a")),
        silence,
        frames,
        connected: Arc::default(),
    };
    (waiting, link, inbox, arriving)
}

/// Lets a link write to this writer, to a peer that has answered the last ping.
fn write(link: &Link, writer: &mut (impl io::Write + Unpin)) -> io::Result<()> {
    let (generation, version) = (link.context.generation(), greeting::WIRE_VERSION);
    let validated = Validated { generation, cluster: 7, identity: 20, version, certificates: 0 };
    runtime::block_on(link.write(writer, &Pings::default(), "b", validated))
}

#[test]
fn lasting_dial_failure_is_logged_once_per_reason() {
    let (mut failure, at) = (DialFailure::default(), |ms| Duration::from_millis(ms));
    assert!(!failure.is_log_due("refused", at(5000)), "it may be about to start");
    assert!(!failure.is_log_due("refused", at(5999)));
    assert!(failure.is_log_due("refused", at(6000)));
    assert!(!failure.is_log_due("refused", at(60_000)), "once");
    assert!(
        !failure.is_log_due("no route", at(61_000)) && failure.is_log_due("no route", at(62_000))
    );
}

#[test]
fn peer_refuses_only_if_it_does_at_all_addresses() {
    let refused = |all: &[Option<Rejection>]| {
        let route = |rejection: &Option<Rejection>| Route {
            refused: rejection.map(Refused::ByPeer),
            ..Route::new("a".into())
        };
        verdict(&all.iter().map(route).collect::<Vec<_>>())
    };
    let (other, removed) = (Rejection::WrongServer(3), Rejection::Removed);
    assert_eq!(refused(&[]), None);
    assert_eq!(refused(&[Some(other), None]), None, "it may be at the other address");
    assert_eq!(refused(&[Some(other), Some(other)]), Some(Refused::ByPeer(other)));
    assert_eq!(refused(&[Some(removed), None]), Some(Refused::ByPeer(removed)));
}

#[test]
fn silent_peer_is_detected_while_sending() {
    let (waiting, link, ..) = link(&LocalNetwork::new(), Duration::from_millis(20));
    waiting.push(Frame::Ping);
    let begun = Instant::now();
    // It accepts everything, and another frame is queued with each write.
    let mut busy = Writer(move |_: &mut Context<'_>, bytes: &[u8]| {
        if begun.elapsed() > Duration::from_secs(20) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        waiting.push(Frame::Ping);
        Poll::Ready(Ok(bytes.len()))
    });
    assert_eq!(write(&link, &mut busy).unwrap_err().kind(), io::ErrorKind::TimedOut);
}

#[test]
fn link_full_of_appends_carries_replies() {
    let (waiting, link, ..) = link(&LocalNetwork::new(), Duration::from_secs(60));
    waiting.push(Frame::Reply { id: 7, result: Err(Refusal::NoLeader) });
    let long = Message::Chunk {
        snapshot: crate::engine::SnapshotId { index: 1, term: 1, checksum: 1 },
        offset: 0,
        bytes: vec![0; WRITE_BYTES],
    };
    for _ in 0..3 {
        waiting.push(Frame::Consensus(long.clone()));
    }
    let mut first = Vec::new();
    let mut once = Writer(|_: &mut Context<'_>, bytes: &[u8]| {
        if first.is_empty() {
            first.extend_from_slice(bytes);
            return Poll::Ready(Ok(bytes.len()));
        }
        Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
    });
    assert_eq!(write(&link, &mut once).unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    let (mut reply, mut message) = (Vec::new(), Vec::new());
    frame::put(&mut reply, Frame::Reply { id: 7, result: Err(Refusal::NoLeader) });
    frame::put(&mut message, Frame::Consensus(long));
    assert!(first == [message, reply].concat(), "one message, and then the reply");
}

#[test]
fn long_frame_takes_the_time_that_a_slow_link_needs() {
    let (waiting, link, ..) = link(&LocalNetwork::new(), Duration::from_secs(1));
    let submit = Submit::command(vec![0; 256 << 10], CompactionMode::Default);
    let request = Request::Submit(submit);
    waiting.push(Frame::Request { id: 1, request, timeout_ms: 1 });
    drop(waiting);
    let taken = AtomicUsize::new(0);
    // The frame takes 2.6 s, which is more than the time limit of 2 s for a write.
    let pause = || Box::pin(runtime::sleep(Duration::from_millis(40)));
    let mut next = pause();
    let mut slow = Writer(|cx: &mut Context<'_>, bytes: &[u8]| {
        ready!(next.as_mut().poll(cx));
        next = pause();
        let some = bytes.len().min(4 << 10);
        taken.fetch_add(some, Ordering::Relaxed);
        Poll::Ready(Ok(some))
    });
    write(&link, &mut slow).expect("it goes on as long as bytes are taken");
    assert!(taken.load(Ordering::Relaxed) > 256 << 10);
}

/// The driver is busy for longer than dialing may take.
#[test]
fn full_inbox_delays_a_new_connection_and_does_not_end_it() {
    let network = LocalNetwork::new();
    let (_waiting, link, inbox, _arriving) = link(&network, Duration::from_secs(60));
    while inbox.offer(Event::Applied) {}
    runtime::block_on(async {
        let listener = network.host("b").listen("b").await.expect("it is free");
        runtime::spawn(link.run());
        let accept = async {
            let mut stream = listener.accept().await.expect("a connection");
            let greeting = greeting::read_greeting(&mut stream.reader).await.expect("a greeting");
            assert!(matches!(greeting, Greeting::Peer(_)));
            let http = String::new();
            let welcome = Welcome::Accepted { cluster: 7, identity: 20, http };
            greeting::write(&mut stream.writer, &welcome).await.expect("it is read");
            stream
        };
        let _first = accept.await;
        let timeout = DIAL_TIMEOUT + Duration::from_millis(500);
        let again = runtime::io_timeout(timeout, listener.accept()).await;
        assert!(again.is_err(), "it has a connection");
    });
}

#[test]
fn removed_member_is_not_reported_as_unreachable() {
    let (_waiting, link, ..) = link(&LocalNetwork::new(), Duration::from_secs(1));
    let mut with = Configuration::bootstrap([(1, "a".into()), (2, "b".into())]);
    with.members.get_mut(&2).expect("a member").identity = Some(20);
    let without = Configuration::bootstrap([(1, "a".into())]);
    for (configuration, lines) in [(&with, 1), (&without, 0), (&with, 1)] {
        link.context.update(7, configuration, configuration);
        link.failed(&mut Route::new("b".into()), "refused");
        assert_eq!(link.context.unreached.lines().len(), lines);
    }
}
