//! Refusals of connections over the limits, a few at a time.

use crate::listener::Accepted;
use crate::listener::socket::speaks_tls;
use crate::middleware::Api;
use crate::problem::Problem;
use crate::routes::sse;
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use std::io;
use std::time::Duration;

/// Time limit for a client to receive a refusal.
const PATIENCE: Duration = Duration::from_secs(1);
/// The part of that time for which a refusal waits for the request.
const GLANCE: Duration = Duration::from_millis(250);

/// Sends a refusal and closes the connection.
pub(super) fn refuse(stream: runtime::Socket, api: &Api, limit: Limit, accepted: Accepted) {
    let (answer, tls) = (api.whole(Problem::of_limit(limit)), api.app.config.tls.clone());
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
        drop(accepted);
    });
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
