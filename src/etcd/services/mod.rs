//! etcd's services, over gRPC and the JSON gateway.
//!
//! A service decodes its request, has its `Caller` carry it out, and encodes the response. Clients
//! match etcd's codes and the exact texts of its errors, which are in `errors`.

mod cluster;
mod context;
mod errors;
mod incoming;
mod kv;
mod leases;
mod loaded_rows;
mod locks;
mod methods;
mod metrics;
mod outcomes;
mod outgoing;
mod reads;
mod rows;
mod snapshot;
mod watch;

pub use context::Options;
pub(crate) use context::{Call, Shared};
pub(crate) use errors::status_of;
pub(crate) use errors::{ending, overloaded, truncated};
pub(crate) use methods::{Method, method};
pub(crate) use outgoing::{stream_error, trailers};

use crate::messages::json::Json;
use axum::body::Body;
use axum::http::{self, HeaderMap, Request, Response, header};
use context::Context;
use futures_lite::FutureExt;
use incoming::Incoming;
use outgoing::Outgoing;
use tonic::Status;

type Result<T, E = Status> = std::result::Result<T, E>;

/// A message with both encodings.
trait Message: prost::Message + Json + 'static {}

impl<T: prost::Message + Json + 'static> Message for T {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Grpc,
    Json,
}

impl Protocol {
    fn of(headers: &HeaderMap) -> Self {
        match headers.get(header::CONTENT_TYPE) {
            Some(kind) if kind.as_bytes().starts_with(b"application/grpc") => Self::Grpc,
            _ => Self::Json,
        }
    }
}

/// Answers a request. A stream runs while the body of its response is polled.
pub(crate) async fn respond(request: Request<Body>, call: Call) -> Response<Body> {
    let protocol = Protocol::of(request.headers());
    route(request, protocol, call).await.unwrap_or_else(|status| outgoing::error(protocol, status))
}

/// Returns an error in the protocol of the request with these headers.
#[must_use]
pub(crate) fn refuse(headers: &HeaderMap, status: Status) -> Response<Body> {
    outgoing::error(Protocol::of(headers), status)
}

async fn route(request: Request<Body>, protocol: Protocol, call: Call) -> Result<Response<Body>> {
    use Method as M;
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let method = method(path).ok_or_else(|| methods::unknown(path, protocol))?;
    let is_allowed = match method {
        M::Version | M::Health | M::Ready | M::Live | M::Metrics => head.method.is_safe(),
        _ => head.method == http::Method::POST,
    };
    if !is_allowed {
        return Err(Status::unimplemented("Method Not Allowed"));
    }
    let input = Incoming::new(body, &head.headers, method, &call);
    let cx = Context::new(call, protocol, method, &head.headers)?;
    let response = match method {
        M::Range => answer(&cx, input, kv::range).boxed(),
        M::Put => unary(&cx, input, kv::put).boxed(),
        M::DeleteRange => unary(&cx, input, kv::delete).boxed(),
        M::Txn => answer(&cx, input, kv::txn).boxed(),
        M::Compact => unary(&cx, input, kv::compact).boxed(),
        M::Watch => stream(cx, input, watch::serve).boxed(),
        M::LeaseGrant => unary(&cx, input, leases::grant).boxed(),
        M::LeaseRevoke => unary(&cx, input, leases::revoke).boxed(),
        M::LeaseKeepAlive => stream(cx, input, leases::keep_alive).boxed(),
        M::LeaseTimeToLive => unary(&cx, input, leases::time_to_live).boxed(),
        M::LeaseLeases => unary(&cx, input, leases::list).boxed(),
        M::Lock => unary(&cx, input, locks::lock).boxed(),
        M::Unlock => unary(&cx, input, locks::unlock).boxed(),
        M::Campaign => unary(&cx, input, locks::campaign).boxed(),
        M::Proclaim => unary(&cx, input, locks::proclaim).boxed(),
        M::Leader => unary(&cx, input, locks::leader).boxed(),
        M::Observe => stream(cx, input, locks::observe).boxed(),
        M::Resign => unary(&cx, input, locks::resign).boxed(),
        M::MemberList => unary(&cx, input, cluster::members).boxed(),
        M::Status => unary(&cx, input, cluster::status).boxed(),
        M::Alarm => unary(&cx, input, cluster::alarm).boxed(),
        M::MoveLeader => unary(&cx, input, cluster::move_leader).boxed(),
        M::Defragment => unary(&cx, input, cluster::defragment).boxed(),
        M::Snapshot => stream(cx, input, snapshot::serve).boxed(),
        M::Authenticate => unary(&cx, input, cluster::authenticate).boxed(),
        M::AuthStatus => unary(&cx, input, cluster::auth_status).boxed(),
        M::HealthCheck => unary(&cx, input, cluster::check_health).boxed(),
        M::HealthWatch => stream(cx, input, cluster::watch_health).boxed(),
        M::Version => return Ok(cluster::version()),
        M::Health => return Ok(cluster::health(&cx, head.uri.query().unwrap_or_default()).await),
        M::Ready => return Ok(cluster::probe(cx.call.caller.node.is_ready())),
        M::Live => return Ok(cluster::probe(true)),
        M::Metrics => return Ok(metrics::respond(&cx)),
    };
    response.await
}

async fn unary<'a, Q: Message, A: Message, F: Future<Output = Result<A>>>(
    cx: &'a Context,
    input: Incoming,
    handle: impl FnOnce(&'a Context, Q) -> F,
) -> Result<Response<Body>> {
    answer(
        cx,
        input,
        |cx, request| async move { outgoing::single(cx, &handle(cx, request).await?) },
    )
    .await
}

/// Runs a unary call that encodes its own response.
async fn answer<'a, Q: Message, F: Future<Output = Result<Response<Body>>>>(
    cx: &'a Context,
    mut input: Incoming,
    handle: impl FnOnce(&'a Context, Q) -> F,
) -> Result<Response<Body>> {
    let request = input.only().await?;
    let result = handle(cx, request).await;
    let mut response = result.unwrap_or_else(|status| outgoing::error(cx.protocol, status));
    if let Some(&kind) = cx.kind.get() {
        response.extensions_mut().insert(kind);
    }
    Ok(response)
}

async fn stream<F: Future<Output = Result<()>> + Send + 'static>(
    cx: Context,
    input: Incoming,
    serve: impl FnOnce(Context, Incoming, Outgoing) -> F,
) -> Result<Response<Body>> {
    let (output, chunks) = Outgoing::new(cx.protocol, &cx.call.replies);
    let protocol = cx.protocol;
    let service = serve(cx.clone(), input, output).boxed();
    outgoing::stream(protocol, chunks, async move { cx.supervise(service).await }.boxed()).await
}
