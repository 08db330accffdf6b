//! Refusals of connections over the limits, a few at a time.

use super::socket::speaks_tls;
use crate::middleware::Api;
use crate::problem::Problem;
use crate::routes::sse;
use copycat_runtime as runtime;
use copycat_tls::Tls;
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Maximum number of concurrent refusals. Beyond that, connections are closed without a response.
pub(super) const REFUSALS: usize = 64;
/// Time limit for a client to receive a refusal.
const PATIENCE: Duration = Duration::from_secs(1);
/// The part of that time for which a refusal waits for the request.
const GLANCE: Duration = Duration::from_millis(250);

/// The limit that was exceeded.
#[derive(Clone, Copy)]
pub(super) enum Refusal {
    /// That of the server.
    Server,
    /// That of the client's address.
    Address,
}

impl Refusal {
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Server => "too many connections",
            Self::Address => "too many connections from this address",
        }
    }
}

pub(super) struct Refusals {
    api: Arc<Api>,
    tls: Option<Tls>,
    running: Arc<AtomicUsize>,
}

impl Refusals {
    pub(super) fn new(api: Arc<Api>, tls: Option<Tls>) -> Self {
        Self { api, tls, running: Arc::default() }
    }

    /// Sends a refusal and closes the connection.
    pub(super) fn refuse(&self, stream: runtime::Socket, why: Refusal) {
        let running = self.running.clone();
        if running.fetch_add(1, Ordering::Relaxed) >= REFUSALS {
            running.fetch_sub(1, Ordering::Relaxed);
            return;
        }
        let answer = self.api.whole(match why {
            Refusal::Server => Problem::overloaded(why.text()),
            Refusal::Address => Problem::too_many_requests(why.text()),
        });
        let tls = self.tls.clone();
        runtime::spawn(async move {
            let said = async {
                match tls {
                    Some(tls) if speaks_tls(&stream).await? => {
                        let mut secured = tls.accept(stream.clone()).await?;
                        let answer = fitting(&mut secured, &answer).await;
                        secured.write_all(answer).await?;
                        secured.close().await?;
                        say(stream, &[]).await
                    }
                    _ => {
                        let answer = fitting(&mut stream.clone(), &answer).await;
                        say(stream, answer).await
                    }
                }
            };
            let _ = runtime::timeout(PATIENCE, said).await;
            running.fetch_sub(1, Ordering::Relaxed);
        });
    }
}

/// Returns the refusal, or nothing if the request is for an event stream: an `EventSource` retries
/// a closed connection, and gives up on an error status.
async fn fitting<'a>(stream: &mut (impl AsyncRead + Unpin), answer: &'a [u8]) -> &'a [u8] {
    let mut head = vec![0; 8192];
    let length = runtime::io_timeout(GLANCE, stream.read(&mut head)).await.unwrap_or(0);
    let head = String::from_utf8_lossy(&head[..length]).to_ascii_lowercase();
    let asks = |line: &str| line.starts_with("accept:") && line.contains(sse::KIND);
    if head.starts_with("get ") && head.lines().any(asks) { &[] } else { answer }
}

/// Sends a refusal. The request is read and discarded: if the connection were closed with unread
/// bytes, the client would lose the response.
pub(super) async fn say(mut stream: runtime::Socket, answer: &[u8]) -> io::Result<()> {
    stream.write_all(answer).await?;
    stream.close().await?;
    let mut piece = [0; 4096];
    while stream.read(&mut piece).await? > 0 {}
    Ok(())
}
