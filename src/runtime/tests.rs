use crate::event_loop::{Loop, SHARE_LEFT, lock};
use crate::task::spawn_on;
use crate::time::TICK;
use crate::*;
use futures_lite::future::{pending, poll_fn, poll_once, zip};
use futures_lite::{AsyncReadExt, AsyncWriteExt, FutureExt};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::panic::AssertUnwindSafe;
use std::sync::mpsc;
use std::task::Poll;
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

/// A child process has copies of all descriptors between its `fork` and its `exec`.
#[test]
fn address_is_free_although_a_copy_of_its_listener_is_open() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, _copy) = (listener.local_addr().unwrap(), listener.try_clone().unwrap());
        drop(Listener::new(listener).unwrap());
        TcpListener::bind(address).unwrap();
    });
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
fn long_timers_outside_of_a_loop_outlive_the_one_that_began_their_tick() {
    for _ in 0..2 {
        let (mut first, mut second) = (Box::pin(sleep(TICK * 3)), Box::pin(sleep(TICK * 3)));
        assert!(block_on(poll_once(&mut first)).is_none());
        let begun = Instant::now();
        assert!(block_on(poll_once(&mut second)).is_none());
        drop(first);
        // Polled first, because `second` is ready by then, even if it was never woken.
        let guard = async {
            async_std::task::sleep(TICK * 600).await;
            panic!("no wake-up");
        };
        block_on(guard.or(second));
        assert!(begun.elapsed() >= TICK * 3);
    }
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

/// Writes a byte that takes all of the task's share.
async fn write_much(socket: &mut Socket) {
    socket.write_all(&[0]).await.unwrap();
    SHARE_LEFT.set(0);
}

/// Returns the runs of connections that move many bytes in each of five, and of a small task that
/// waits for the next round of the loop between its runs. These are `None`.
fn turns(connections: usize) -> Vec<Option<usize>> {
    let (to, runs) = mpsc::channel();
    run(async move {
        let (_client, server) = pair().await;
        let server = Socket::new(server).unwrap();
        write_much(&mut server.clone()).await;
        let large = async |number, mut socket, to: mpsc::Sender<_>| {
            for _ in 0..5 {
                write_much(&mut socket).await;
                to.send(Some(number)).unwrap();
            }
        };
        let start = |n| spawn(in_line(large(n, server.clone(), to.clone())));
        let all: Vec<_> = (0..connections).map(start).collect();
        let small = spawn(in_line(async move {
            loop {
                sleep(Duration::from_nanos(1)).await;
                to.send(None).unwrap();
            }
        }));
        for one in all {
            one.await;
        }
        small.cancel().await;
    });
    runs.try_iter().collect()
}

#[test]
fn connections_that_move_many_bytes_take_turns_between_the_others() {
    for (connections, together) in [(8, 1..=1), (200, 7..=20)] {
        let runs = turns(connections);
        assert!(runs.iter().flatten().copied().eq((0..connections).cycle().take(5 * connections)));
        // Nobody knows of a first run that it will be long.
        let most = runs.split(Option::is_none).skip(1).map(<[_]>::len).max().unwrap();
        assert!(together.contains(&most), "{most} of {connections}");
    }
}

#[test]
fn task_runs_while_its_socket_waits_and_line_moves_past_one_that_has_left() {
    run(async {
        let (_client, server) = pair().await;
        let (mut socket, (to, runs)) = (Socket::new(server).unwrap(), mpsc::channel());
        socket.write_all(&[0]).await.unwrap();
        let twice = async |mut socket| {
            write_much(&mut socket).await;
            write_much(&mut socket).await;
        };
        let count = poll_fn(move |_| to.send(()).map_or(Poll::Ready(()), |()| Poll::Pending));
        let mut left = Box::pin(in_line(twice(socket.clone()).or(count)));
        for _ in 0..3 {
            assert!(poll_once(&mut left).await.is_none(), "no turn is given within a run");
            SHARE_LEFT.set(1 << 20);
        }
        assert_eq!(runs.try_iter().count(), 3);
        drop(left);
        spawn(in_line(twice(socket))).await;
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

#[test]
fn computations_take_turns_even_if_they_are_abandoned_or_panic() {
    run(async {
        let (release, released) = mpsc::channel::<()>();
        assert!(poll_once(compute(move || released.recv())).await.is_none());
        assert!(timeout(MOMENT * 20, compute(|| ())).await.is_err(), "the first one still runs");
        drop(release);
        assert!(AssertUnwindSafe(compute(|| panic!("on purpose"))).catch_unwind().await.is_err());
        assert!(!compute(is_on_loop).await);
    });
}

#[test]
fn burst_of_connections_waits_for_a_busy_listener() {
    let most = std::fs::read_to_string("/proc/sys/net/core/somaxconn");
    let count = most.map_or(128, |most| most.trim().parse().unwrap()).min(300);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, _listener) = (listener.local_addr().unwrap(), Listener::new(listener).unwrap());
    for _ in 0..count {
        TcpStream::connect_timeout(&address, Duration::from_secs(10)).expect("room in the backlog");
    }
}
