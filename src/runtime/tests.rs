use crate::event_loop::{Loop, lock};
use crate::task::spawn_on;
use crate::*;
use futures_lite::future::{pending, poll_once, zip};
use futures_lite::{AsyncReadExt, AsyncWriteExt, FutureExt};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::panic::AssertUnwindSafe;
use std::sync::mpsc;
use std::time::{Duration, Instant};

const MOMENT: Duration = Duration::from_millis(5);

fn wait<T>(future: impl Future<Output = T>) -> T {
    block_on(timeout(Duration::from_secs(60), future)).expect("a wake-up")
}

/// Runs a task on a new loop, and checks that it leaves nothing behind there.
fn run(task: impl Future<Output = ()> + Send + 'static) {
    let on = Loop::start().unwrap();
    wait(spawn_on(on, task));
    assert!(lock(&on.timers).is_empty() && lock(&on.sockets).is_empty());
}

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client, Listener::new(listener).unwrap().accept().await.unwrap().0)
}

#[test]
fn timer_is_never_early_and_loses_to_a_ready_future() {
    let check = async || {
        let begun = Instant::now();
        assert_eq!(timeout(MOMENT, pending::<()>()).await, Err(TimedOut));
        assert!(begun.elapsed() >= MOMENT);
        assert_eq!(timeout(Duration::ZERO, async { 7 }).await, Ok(7));
        for long in [Duration::from_secs(3600), Duration::MAX] {
            assert_eq!(timeout(long, sleep(MOMENT)).await, Ok(()));
        }
    };
    run(check());
    wait(check());
}

#[test]
fn timer_wakes_the_task_that_polled_it_last() {
    run(async {
        let mut timer = Box::pin(sleep(MOMENT * 20));
        assert!(poll_once(&mut timer).await.is_none());
        spawn(timer).await;
    });
}

#[test]
fn timeout_of_a_caller_fires_while_the_loop_is_held_up() {
    let (release, held) = mpsc::channel();
    let mut task = spawn(async move { held.recv_timeout(Duration::from_secs(60)) });
    assert_eq!(wait(timeout(MOMENT, &mut task)), Err(TimedOut));
    release.send(()).unwrap();
    assert_eq!(wait(task), Ok(()));
}

#[test]
fn loop_outlives_a_panic_and_a_task_that_never_waits() {
    run(async {
        assert!(AssertUnwindSafe(spawn(async { panic!("planted") })).catch_unwind().await.is_err());
        let busy = spawn(async {
            loop {
                yield_now().await;
            }
        });
        zip(sleep(MOMENT), pair()).await;
        busy.cancel().await;
    });
}

#[test]
fn end_that_came_with_the_last_bytes_is_read() {
    run(async {
        let (mut client, server) = pair().await;
        client.write_all(b"last").unwrap();
        drop(client);
        let (mut server, mut read) = (Socket::new(server).unwrap(), Vec::new());
        assert_eq!(server.peek().await.unwrap(), b'l');
        server.read_to_end(&mut read).await.unwrap();
        assert_eq!(read, b"last");
    });
}

#[test]
fn connection_that_is_always_ready_lets_other_tasks_run() {
    run(async {
        let (mut client, server) = pair().await;
        client.write_all(&[0; 1000]).unwrap();
        let mut server = Socket::new(server).unwrap();
        server.peek().await.unwrap();
        let other = spawn(async {});
        for _ in 0..1000 {
            server.read_exact(&mut [0]).await.unwrap();
        }
        assert!(poll_once(other).await.is_some());
    });
}

#[test]
fn no_edge_is_lost_between_threads() {
    run(async {
        let (client, server) = pair().await;
        let (mut client, server) = (Socket::new(client).unwrap(), Socket::new(server).unwrap());
        let echo = spawn_on(Loop::start().unwrap(), futures_lite::io::copy(server.clone(), server));
        // The last one is more than the kernel buffers.
        for length in (1..2000).chain([16 << 20]) {
            let sent: Vec<u8> = (0..=250).cycle().take(length).collect();
            let (mut reader, mut read) = (client.clone(), vec![0; length]);
            let (wrote, got) = zip(client.write_all(&sent), reader.read_exact(&mut read)).await;
            assert!(wrote.and(got).is_ok() && read == sent);
        }
        client.close().await.unwrap();
        echo.await.unwrap();
    });
}
