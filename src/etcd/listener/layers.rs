//! The tower service that every call passes on its way to the services.

use super::Scope;
use super::body::{Interruptible, Tracked};
use super::exchange::{Admission, ClientConnection, Exchange};
use crate::services::{self, Call, refuse, status_of};
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, Version, header};
use axum::response::Response;
use copycat_listener::Rejection;
use copycat_protocol::access::AccessError;
use copycat_protocol::limits::Limit;
use copycat_protocol::{Code, Refusal};
use futures_lite::FutureExt;
use futures_lite::future::{Boxed, or};
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tonic::Status;
use tower::ServiceExt;

/// The memory of a short call and of a long one, in bytes.
const CALL_BYTES: [usize; 2] = [8 * 1024, 16 * 1024];
/// The charge up to which a connection's short calls and renewals are always served, in bytes.
const LIGHT: usize = 256 * 1024;

/// Passes a request to the service.
pub(super) fn respond(
    client: Arc<ClientConnection>,
    request: Request,
) -> Boxed<Result<Response, Infallible>> {
    let exchange = Arc::new(Exchange::new(client, &request));
    tower::service_fn(|(exchange, request)| observe(exchange, request))
        .oneshot((exchange, request))
        .boxed()
}

/// Runs the steps of a call in order.
async fn pass(exchange: &Arc<Exchange>, request: Request) -> Result<Response, Status> {
    guard(exchange, &request)?;
    take_slots(exchange, request.method())?;
    hold(exchange).await?;
    authorize(exchange, secret(request.headers())).await?;
    call(exchange, request).await
}

fn is_grpc(kind: Option<&HeaderValue>) -> bool {
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Refuses a request of which only the content type is left.
fn refuse_as(kind: Option<HeaderValue>, status: Status) -> Response {
    refuse(&HeaderMap::from_iter(kind.map(|kind| (header::CONTENT_TYPE, kind))), status)
}

/// Measures a call, and turns a panic into an error.
async fn observe(exchange: Arc<Exchange>, request: Request) -> Result<Response, Infallible> {
    let is_api = exchange.client.port.scope == Scope::Api;
    let kind = request.headers().get(header::CONTENT_TYPE).filter(|_| is_api).cloned();
    let result =
        AssertUnwindSafe(pass(&exchange, request)).catch_unwind().await.unwrap_or_else(|_| {
            tracing::error!("the etcd call {} panicked; please report it", exchange.name());
            Err(status_of(&Refusal::Internal))
        });
    let is_grpc = is_grpc(kind.as_ref());
    let mut response = result.unwrap_or_else(|status| refuse_as(kind, status));
    if is_grpc {
        response.headers_mut().insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
    }
    exchange.responded(&response);
    if let Some(code) = exchange.final_code(&response) {
        exchange.code.get_or_init(|| code);
    }
    Ok(response.map(|inner| Body::new(Tracked { inner, exchange })))
}

/// Refuses requests outside the listener's scope, or that a page of another site may have sent.
fn guard(exchange: &Exchange, request: &Request) -> Result<(), Status> {
    let headers = request.headers();
    let port = &exchange.client.port;
    if port.scope == Scope::Monitoring
        && !exchange.method.is_some_and(services::Method::is_monitoring)
    {
        let why = "this port serves only /health, /livez, /readyz and /metrics";
        return Err(Status::not_found(why));
    }
    // gRPC clients name any of their endpoints as the authority, or something else. A browser
    // cannot pass for one, because it adds `Origin` to each POST.
    let is_program = request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && is_grpc(headers.get(header::CONTENT_TYPE))
        && !headers.contains_key(header::ORIGIN);
    if !is_program
        && let Err(Rejection { code, detail: why, .. }) =
            port.guard.verdict(request, || port.callers.addresses())
    {
        if !matches!(code, Code::ForeignHost | Code::ForeignOrigin) {
            return Err(Status::invalid_argument(why));
        }
        exchange.audit(None, code);
        return Err(Status::permission_denied(why));
    }
    Ok(())
}

/// Refuses calls beyond the limits of their connection and of the port.
fn take_slots(exchange: &Exchange, method: &Method) -> Result<(), Status> {
    let client = &exchange.client;
    let port = &exchange.client.port;
    if let Some(refusal) = &client.refusal {
        return Err(refusal.clone());
    }
    let is_scrape = exchange.method == Some(services::Method::Metrics);
    // The sender of a probe would take a busy server for a dead one.
    if exchange.is_public() && method.is_safe() && !is_scrape {
        return Ok(());
    }
    let full = |_| status_of(&Refusal::Overloaded(None));
    let (at_port, at_connection) = if is_scrape {
        (port.scrapes.take().map_err(full)?, None)
    } else if exchange.is_open_to_all() {
        (port.public.take().map_err(full)?, None)
    } else if exchange.is_long() {
        let own = client.streams.take().map_err(|it| Status::resource_exhausted(it.to_string()))?;
        (port.streams.take().map_err(full)?, Some(own))
    } else {
        (port.calls.take().map_err(full)?, None)
    };
    let meter = &port.services.meter;
    let bytes = CALL_BYTES[usize::from(exchange.is_long())];
    let renews = exchange.method == Some(services::Method::LeaseKeepAlive);
    let has_capacity = match exchange.is_long() && !renews {
        true => meter.connection_memory.admits_wait(bytes),
        false => meter.connection_memory.fits(bytes) || client.permit.charge.bytes() < LIGHT,
    };
    if !has_capacity {
        return Err(Status::unavailable(meter.hit(Limit::ConnectionBytes).to_string()));
    }
    if renews {
        client.permit.note_session();
    }
    client.permit.charge.add(bytes);
    exchange.slots.get_or_init(|| Admission {
        _at_port: at_port,
        _at_connection: at_connection,
        bytes,
    });
    Ok(())
}

/// Holds the calls of a server that has not been ready yet, except for probes.
async fn hold(exchange: &Exchange) -> Result<(), Status> {
    if !exchange.is_public() {
        let port = &exchange.client.port;
        port.hold().await;
        // etcd's Go client would end a watch for good on "no leader". It retries on other texts.
        if exchange.is_long() && !port.started.is_closed() {
            return Err(Status::unavailable("copycat: the server is starting"));
        }
    }
    Ok(())
}

/// Returns the secret of a request. Other schemes than `Bearer` are meant for a proxy.
fn secret(headers: &HeaderMap) -> Option<&str> {
    ["token", "authorization"].into_iter().find_map(|name| {
        let given = headers.get(name)?.to_str().ok().filter(|given| !given.is_empty())?;
        let (scheme, secret) = given.split_once(' ').unwrap_or(("bearer", given));
        scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
    })
}

/// Recognises the token. `Caller` checks its rights to keys and to the cluster.
async fn authorize(exchange: &Exchange, secret: Option<&str>) -> Result<(), Status> {
    let client = &exchange.client;
    let is_backup = exchange.method == Some(services::Method::Snapshot);
    let (token, mut verdict) = match exchange.is_public() {
        true => (None, Ok(())),
        false => client.port.callers.admit(secret, client.common_name.as_deref(), is_backup).await,
    };
    if verdict == Err(Refusal::Access(AccessError::NoToken)) && exchange.is_open_to_all() {
        verdict = Ok(());
    }
    match verdict.and_then(|()| client.caller(token.as_ref())) {
        Ok(caller) => {
            exchange.caller.get_or_init(|| caller);
            Ok(())
        }
        Err(refusal) => {
            exchange.audit(token, refusal.code());
            Err(status_of(&refusal))
        }
    }
}

/// Waits until a long call must end, because the server stops or the caller loses its token.
async fn interruption(exchange: Arc<Exchange>) -> Status {
    let stopped = async {
        let _ = exchange.client.port.stop.recv().await;
        // A download cannot be resumed, so it gets as much time as a short call.
        if exchange.method == Some(services::Method::Snapshot) {
            std::future::pending::<()>().await;
        }
        Refusal::ShuttingDown
    };
    let status = status_of(&match exchange.caller.get().filter(|_| !exchange.is_public()) {
        Some(caller) => or(stopped, caller.revoked()).await,
        None => stopped.await,
    });
    exchange.code.get_or_init(|| status.code());
    status
}

/// Runs the service of a call.
async fn call(exchange: &Arc<Exchange>, request: Request) -> Result<Response, Status> {
    let port = &exchange.client.port;
    let call = Call {
        caller: exchange.caller.get().cloned().expect("the caller was admitted"),
        shared: port.services.clone(),
        requests: port.requests.clone(),
        replies: port.replies.clone(),
        body_timeout: port.config.body_timeout,
    };
    let is_grpc = is_grpc(request.headers().get(header::CONTENT_TYPE));
    let responding = services::respond(request, call).boxed();
    if !exchange.is_long() {
        return Ok(responding.await);
    }
    let mut end = interruption(exchange.clone()).boxed();
    let response = or(async { Ok(responding.await) }, async { Err((&mut end).await) }).await?;
    if exchange.final_code(&response).is_some() {
        return Ok(response);
    }
    Ok(response.map(|inner| Body::new(Interruptible { inner, end: Some(end), is_grpc, left: 0 })))
}
