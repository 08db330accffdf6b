//! Refusals of connections over the limits, a few at a time.

use super::connection;
use crate::middleware::Api;
use crate::middleware::connection_limit::renewed_session;
use crate::problem::Problem;
use crate::routes::sse;
use copycat_listener::Accepted;
use copycat_listener::socket::Duplex;
use copycat_listener::socket::{say, speaks_tls};
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use futures_lite::{AsyncReadExt, AsyncWriteExt};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Time limit for a client to receive a refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The part of that time for which a refusal waits for the request.
const GLANCE: Duration = Duration::from_millis(250);

/// Time limit for a request that is served all the same.
const RENEWAL: Duration = Duration::from_secs(5);

/// Sends a refusal and closes the connection. A request that keeps a session alive is served, and
/// so is the release of a lock, for which the other connections may be waiting.
pub(super) async fn refuse(
    socket: runtime::Socket,
    api: Arc<Api>,
    limit: Limit,
    accepted: Accepted,
) -> io::Result<()> {
    let opened = async {
        Ok(match &api.app.config.tls {
            Some(tls) if speaks_tls(&socket).await? => {
                (Box::new(tls.accept(socket.clone()).await?) as Box<dyn Duplex>, true)
            }
            tls => (Box::new(socket.clone()) as Box<dyn Duplex>, tls.is_none()),
        })
    };
    let (mut stream, may_serve) = runtime::io_timeout(REFUSAL_TIMEOUT, opened).await?;
    let mut head = vec![0; 8192];
    let length = runtime::io_timeout(GLANCE, stream.read(&mut head)).await.unwrap_or(0);
    head.truncate(length);
    let text = String::from_utf8_lossy(&head).to_ascii_lowercase();
    // A proxy may put a path of its own in front.
    let path = text.split([' ', '?']).nth(1).and_then(|it| it.get(it.find("/v1/")?..));
    let releases = |path: &str| {
        text.starts_with("delete ") && matches!(path.split('/').nth(2), Some("locks" | "sessions"))
    };
    if may_serve && path.is_some_and(|it| renewed_session(it).is_some() || releases(it)) {
        let served = connection::serve(stream, head, api, &accepted);
        return runtime::timeout(RENEWAL, served).await.map_err(io::Error::other);
    }
    let answer = api.whole(Problem::of_limit(limit));
    // An `EventSource` retries a closed connection, and gives up on an error status.
    let asks = |line: &str| line.starts_with("accept:") && line.contains(sse::KIND);
    let is_stream = text.starts_with("get ") && text.lines().any(asks);
    let said = async {
        stream.write_all(if is_stream { &[] } else { &answer }).await?;
        stream.close().await?;
        // Without unread bytes, closing loses nothing, and makes way for the next refusal.
        if text.starts_with("get ") && text.ends_with("\r\n\r\n") {
            return Ok(());
        }
        say(socket, &[]).await
    };
    runtime::io_timeout(REFUSAL_TIMEOUT, said).await
}
