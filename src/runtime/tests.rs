use crate::fairness::transfer;
use crate::*;
use futures_lite::future::{poll_fn, poll_once};
use futures_lite::{AsyncReadExt, AsyncWriteExt, FutureExt};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::panic::AssertUnwindSafe;
use std::sync::{Mutex, mpsc};
use std::task::Poll;
use std::thread;
use std::time::Duration;

/// Runs a task, alone on an executor with one thread, where the order of tasks is predictable.
pub(crate) fn run(task: impl Future<Output = ()> + Send + 'static) {
    static ALONE: Mutex<()> = Mutex::new(());
    let _alone = ALONE.lock();
    let config = async_global_executor::GlobalExecutorConfig::default().with_min_threads(1);
    async_global_executor::init_with_config(config);
    // async-std's `block_on` would run tasks too, as a second thread.
    let ended = timeout(Duration::from_secs(60), spawn(task));
    futures_lite::future::block_on(ended).expect("a wake-up");
}

async fn pair() -> (TcpStream, Socket) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client, Listener::new(listener.into()).unwrap().accept().await.unwrap().0)
}

/// A child process has copies of all descriptors between its `fork` and its `exec`.
#[test]
fn address_is_free_although_a_copy_of_its_listener_is_open() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, _copy) = (listener.local_addr().unwrap(), listener.try_clone().unwrap());
        drop(Listener::new(listener.into()).unwrap());
        TcpListener::bind(address).unwrap();
    });
}

#[test]
fn closed_socket_ends_the_stream_and_still_reads() {
    run(async {
        let (mut client, mut server) = pair().await;
        server.close().await.unwrap();
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
        client.write_all(b"last").unwrap();
        assert_eq!(server.peek().await.unwrap(), b'l');
    });
}

#[test]
fn connection_that_is_always_ready_lets_other_tasks_run() {
    run(async {
        let (mut client, mut server) = pair().await;
        client.write_all(&[0; 1000]).unwrap();
        server.peek().await.unwrap();
        let other = spawn(async {});
        for _ in 0..1000 {
            server.read_exact(&mut [0]).await.unwrap();
        }
        assert!(poll_once(other).await.is_some());
    });
}

async fn pretend_to_move(bytes: usize) {
    poll_fn(|cx| transfer(cx, |_| Poll::Ready(Ok(bytes)))).await.unwrap();
}

#[test]
fn small_connection_does_not_wait_for_all_large_ones() {
    run(async {
        let (to, runs) = mpsc::channel();
        let large = || async {
            for _ in 0..5 {
                pretend_to_move(1 << 20).await;
            }
        };
        let all: Vec<_> = (0..100).map(|_| spawn(in_line(large()))).collect();
        let small = spawn(in_line(async move {
            loop {
                pretend_to_move(100).await;
                to.send(()).unwrap();
                yield_now().await;
            }
        }));
        for one in all {
            one.await;
        }
        small.cancel().await;
        // Without turns, it would run five times, too.
        let runs = runs.try_iter().count();
        assert!(runs >= 50, "{runs}");
    });
}

#[test]
fn future_runs_while_its_sockets_wait_for_a_turn() {
    run(async {
        let mut polls = 0;
        let mut connection = in_line(poll_fn(|cx| {
            polls += 1;
            assert_eq!(transfer(cx, |_| Poll::Ready(Ok(1 << 20))).is_ready(), polls == 1);
            Poll::<()>::Pending
        }));
        for _ in 0..3 {
            assert!(poll_once(&mut connection).await.is_none());
        }
        drop(connection);
        assert_eq!(polls, 3);
    });
}

#[test]
fn computations_take_turns_even_if_they_are_abandoned_or_panic() {
    run(async {
        let (release, released) = mpsc::channel::<()>();
        assert!(poll_once(compute(move || released.recv())).await.is_none());
        let second = timeout(Duration::from_millis(100), compute(|| ())).await;
        assert!(second.is_err(), "the first one still runs");
        drop(release);
        assert!(AssertUnwindSafe(compute(|| panic!("on purpose"))).catch_unwind().await.is_err());
        assert_ne!(compute(|| thread::current().id()).await, thread::current().id());
    });
}

#[test]
fn burst_of_connections_waits_for_a_busy_listener() {
    run(async {
        let most = std::fs::read_to_string("/proc/sys/net/core/somaxconn");
        let count = most.map_or(128, |most| most.trim().parse().unwrap()).min(300);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _listener = Listener::new(listener.into()).unwrap();
        for _ in 0..count {
            TcpStream::connect_timeout(&address, Duration::from_secs(10)).expect("a long backlog");
        }
    });
}
