//! The listener below the HTTP API and the etcd API: it accepts connections within their limits,
//! keeps their deadlines, and checks the origin of requests. It knows neither API.
//!
//! It uses sockets, TLS and the meter, and never calls a server.

mod accepted;
pub mod config;
pub mod deadlines;
pub mod guard;
mod pending_reply;
mod public_url;
pub mod scrape;
pub mod socket;
pub mod stream;
mod timer;
mod wait_permit;

pub use accepted::{Accepted, Opened};
pub use config::HttpConfig;
pub use guard::{Guard, Rejection};
pub use public_url::PublicUrl;
pub use wait_permit::{WaitPermit, limit_in};

use async_channel::Receiver;
use copycat_protocol::limits::Limit;
use copycat_runtime::budget::Budget;
use copycat_runtime::meter::Meter;
use copycat_runtime::{self as runtime, Socket};
use deadlines::{Connections, Order};
use futures_lite::FutureExt;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{debug, warn};

/// Maximum number of concurrent refusals. Further connections wait to be accepted, since they may
/// bring keep-alives. Those above the limit of their address are closed without a response.
const REFUSALS: usize = 128;
/// Longest and shortest wait before the next attempt to accept a connection, after the system could
/// not provide one (no more file descriptors).
const BACK_OFF: [Duration; 2] = [Duration::from_secs(1), Duration::from_millis(10)];
/// The least number of reserved file descriptors that may be used for refusals, and the fraction of
/// the clients' descriptors up to which that grows.
const REFUSED_ABOVE: (u64, u64) = (8, 64);
/// Interval at which a stopping server checks whether its connections have ended.
const LOOK: Duration = Duration::from_millis(5);
/// Time for which a stopping server keeps idle connections. A request may be on its way, and its
/// client could not tell whether it was applied.
const NOTICE: Duration = Duration::from_millis(500);
/// The number of looks at the memory in each tick, while connections take over half of theirs. The
/// state can grow by many megabytes in a tick.
const TIGHT_CHECKS: u32 = 10;
/// Time for connections that are cut off to end.
const LAST_LOOK: Duration = Duration::from_millis(100);

/// Passes each new connection to `serve` until `stop` is closed, and then drains them. They count
/// against `limit`. While the budget of `replies` is contended, stalled ones are closed.
pub async fn accept(
    listener: runtime::Listener,
    config: &HttpConfig,
    meter: &Meter,
    limit: Limit,
    replies: Budget,
    stop: &Receiver<()>,
    serve: impl Fn(Socket, Accepted),
) {
    let [connections, refused] = [(); 2].map(|()| Arc::new(Connections::new(config)));
    let slots = meter.slots(limit, config.connections);
    meter.add(Limit::AddressConnections, &connections);
    let HttpConfig { drain, descriptors, .. } = *config;
    let ticking = {
        let connections = connections.clone();
        let meter = meter.clone();
        runtime::spawn(async move {
            loop {
                connections.any().await;
                let turns = if meter.connection_memory.fits(meter.connection_memory.usage().0) {
                    1
                } else {
                    TIGHT_CHECKS
                };
                for _ in 0..turns {
                    runtime::sleep(connections.tick() / turns).await;
                    if meter.connection_memory.is_tight()
                        && connections.evict(&meter.connection_memory)
                    {
                        meter.hit(Limit::ConnectionBytes);
                    }
                }
                connections.check_deadlines();
                if replies.is_contended() {
                    connections.shed();
                }
            }
        })
    };
    let spare = REFUSED_ABOVE.0.max(descriptors / REFUSED_ABOVE.1);
    let bytes = wait_permit::PLAIN + if config.tls.is_some() { wait_permit::TLS } else { 0 };
    let (listens, listening) = async_channel::bounded::<()>(1);
    // Returns true if the limit of this connection would refuse any other.
    let admit = |stream: Socket, address: IpAddr| {
        let above =
            u64::try_from(stream.as_fd().as_raw_fd()).unwrap_or(u64::MAX).checked_sub(descriptors);
        if above.is_some_and(|above| above >= spare) {
            meter.hit(Limit::Descriptors);
            return true;
        }
        let slot = match slots.take() {
            Ok(_) if above.is_some() => Err(meter.hit(Limit::Descriptors)),
            Ok(_) if connections.from(address) >= config.connections_per_address => {
                Err(meter.hit(Limit::AddressConnections))
            }
            Ok(_) if !meter.connection_memory.fits(bytes) => Err(meter.hit(Limit::ConnectionBytes)),
            slot => slot,
        };
        let refusal = slot.as_ref().err().copied();
        let registration = match refusal {
            None => connections.begin(address, meter.connection_memory.charge(bytes)),
            Some(_) if refused.len() >= REFUSALS => return false,
            Some(_) => refused.begin(address, meter.connection_memory.charge(0)),
        };
        refusal.inspect(|&limit| registration.deadlines.permit.deny(limit));
        let stop = stop.clone();
        let listening = listening.clone();
        let address = address.to_canonical();
        serve(stream.read_when_ready(), Accepted { slot, registration, stop, listening, address });
        refusal.is_some_and(|limit| limit != Limit::AddressConnections)
    };
    while let Some((stream, address)) = next(&listener, stop).await {
        let is_full = admit(stream, address);
        while is_full && refused.len() as u64 >= spare.min(REFUSALS as u64) && !stop.is_closed() {
            runtime::sleep(LOOK).await;
        }
    }
    for (stream, address) in listener.close().await {
        admit(stream, address.ip());
    }
    drop(listens);
    let notice = NOTICE.min(drain / 2);
    connections.order(Order::Leave);
    all_gone(&connections, notice).await;
    connections.order(Order::Finish);
    all_gone(&connections, drain - notice).await;
    connections.order(Order::Cut);
    all_gone(&connections, LAST_LOOK).await;
    ticking.cancel().await;
}

/// Returns the next connection, or `None` once the server must stop.
async fn next(listener: &runtime::Listener, stop: &Receiver<()>) -> Option<(Socket, IpAddr)> {
    let [longest, mut wait] = BACK_OFF;
    let mut is_logged = false;
    // A flood of connections must not keep other tasks from running.
    runtime::yield_now().await;
    loop {
        match unless(stop, listener.accept()).await? {
            Ok((stream, address)) => return Some((stream, address.ip())),
            Err(e) if is_the_clients(&e) => debug!("a client gave up before it was accepted: {e}"),
            Err(e) => {
                if !is_logged {
                    warn!("cannot accept connections: {e}; trying again: check ulimit -n");
                    is_logged = true;
                }
                unless(stop, runtime::sleep(wait)).await?;
                wait = (wait * 2).min(longest);
            }
        }
    }
}

/// Returns the output of a future, or `None` if the server must stop first.
async fn unless<T>(stop: &Receiver<()>, future: impl Future<Output = T>) -> Option<T> {
    let stopped = async {
        let _ = stop.recv().await;
        None
    };
    stopped.or(async { Some(future.await) }).await
}

fn is_the_clients(e: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(e.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted)
}

async fn all_gone(connections: &Connections, timeout: Duration) {
    let deadline = Instant::now() + timeout;
    while connections.len() > 0 && Instant::now() < deadline {
        runtime::sleep(LOOK).await;
    }
}
