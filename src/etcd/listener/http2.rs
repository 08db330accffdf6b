//! hyper's HTTP/2 on async-std.
//!
//! The streams of a connection run in its task. They thus end with it, and responses that are ready
//! together share a write.

use super::exchange::ClientConnection;
use super::{backlog, body, layers, lock};
use copycat_listener::Accepted;
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hyper::Request;
use hyper::body::Incoming;
use hyper::rt::{self, Read, Write};
use hyper::server::conn::http2::{Builder, Connection};
use hyper::service::service_fn;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// The limit of streams that clients are told. They queue further calls silently, so it lies above
/// the one at which long calls are refused.
const ANNOUNCED: usize = 2 * Limit::ConnectionStreams.row().default;
/// The bytes of requests that may be on their way to a connection, and to one of its streams. They
/// never pile up in h2: see [`backlog`]. h2 counts each small frame as 256 bytes, and ends the
/// connection at half of its window, which must thus cover all that one turn can read.
const WINDOWS: [u32; 2] = [32 * 1024 * 1024, 2 * 1024 * 1024];
/// The unsent bytes from which a stream is not asked for further messages.
const SEND_BUFFER: usize = 64 * 1024;
/// The number of streams that may finish before other tasks run.
const TURN: usize = 128;

/// The part of a connection that has ended.
enum Ended {
    Stream,
    Connection,
}

/// The streams that hyper has just accepted.
#[derive(Clone, Default)]
struct Executor(Arc<Mutex<Vec<BoxFuture<'static, Ended>>>>);

impl<F: Future<Output = ()> + Send + 'static> rt::Executor<F> for Executor {
    fn execute(&self, stream: F) {
        lock(&self.0).push(stream.map(|()| Ended::Stream).boxed());
    }
}

/// The timer of the pings that find dead clients.
struct Timer;

/// The mutex makes it `Sync`, which hyper demands.
struct Sleep(Mutex<BoxFuture<'static, ()>>);

impl rt::Timer for Timer {
    fn sleep(&self, time: Duration) -> Pin<Box<dyn rt::Sleep>> {
        Box::pin(Sleep(runtime::sleep(time).boxed().into()))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn rt::Sleep>> {
        self.sleep(deadline.saturating_duration_since(Instant::now()))
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        lock(&self.0).poll_unpin(cx)
    }
}

impl rt::Sleep for Sleep {}

/// Serves a connection. It may be idle for ever, as long as its client answers pings.
pub(super) fn serve<'a>(
    accepted: &'a Accepted,
    client: &'a Arc<ClientConnection>,
    stream: impl Read + Write + Send + Unpin + 'static,
) -> impl Future<Output = ()> + Send {
    let config = &client.port.config;
    let executor = Executor::default();
    let service_client = client.clone();
    let drainers = executor.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let request = request.map(|body| {
            let (body, drainer) = backlog::drain(body, &service_client.port);
            lock(&drainers.0)
                .extend(drainer.map(|drainer| drainer.map(|()| Ended::Stream).boxed()));
            body
        });
        layers::respond(service_client.clone(), request)
    });
    let connection = Builder::new(executor.clone())
        .timer(Timer)
        .keep_alive_interval(config.idle_timeout / 2)
        .keep_alive_timeout(config.write_timeout)
        .max_concurrent_streams(u32::try_from(ANNOUNCED).ok())
        // A client may cancel all of its calls at once.
        .max_pending_accept_reset_streams(ANNOUNCED)
        .max_header_list_size(u32::try_from(config.header_bytes).unwrap_or(u32::MAX))
        .initial_connection_window_size(WINDOWS[0])
        .initial_stream_window_size(WINDOWS[1])
        .max_send_buf_size(SEND_BUFFER)
        .auto_date_header(false)
        .serve_connection(stream, service);
    let served = runtime::in_line(accepted.drive_http2(connection, Connection::graceful_shutdown));
    let mut parts = FuturesUnordered::<BoxFuture<'a, Ended>>::new();
    parts.push(served.map(|()| Ended::Connection).boxed());
    parts.push(body::stalled(client).map(|()| Ended::Connection).boxed());
    poll_fn(move |cx| {
        for _ in 0..TURN {
            let polled = parts.poll_next_unpin(cx);
            let mut new = lock(&executor.0);
            match polled {
                Poll::Ready(Some(Ended::Connection) | None) => {
                    // They refer to the executor, and would keep each other alive.
                    new.clear();
                    return Poll::Ready(());
                }
                Poll::Pending if new.is_empty() => return Poll::Pending,
                _ => new.drain(..).for_each(|stream| parts.push(stream)),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}
