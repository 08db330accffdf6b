//! The tower layers that every call passes on its way to the services.

use super::Scope;
use super::body::{Interruptible, Tracked};
use super::visit::{Visit, Visitor};
use crate::services::{self, Call, refuse, status_of};
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, Version, header};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use copycat_protocol::access::AccessError;
use copycat_protocol::{Code, Refusal};
use futures_lite::FutureExt;
use futures_lite::future::{Boxed, or};
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tonic::Status;
use tower::{ServiceBuilder, ServiceExt};

/// The future of a response.
pub(super) type Responding = Boxed<Result<Response, Infallible>>;

/// Passes a request through the layers, from the top.
pub(super) fn respond(visitor: Arc<Visitor>, mut request: Request) -> Responding {
    Visit::begin(visitor, &mut request);
    let stack = ServiceBuilder::new()
        .layer(from_fn(observe))
        .layer(from_fn(guard))
        .layer(from_fn(limit))
        .layer(from_fn(hold))
        .layer(from_fn(authorize))
        .service_fn(call);
    stack.oneshot(request).boxed()
}

fn is_grpc(kind: Option<&HeaderValue>) -> bool {
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Refuses a request of which only the content type is left.
fn refuse_as(kind: Option<HeaderValue>, status: Status) -> Response {
    refuse(&HeaderMap::from_iter(kind.map(|kind| (header::CONTENT_TYPE, kind))), status)
}

/// Measures a call, and turns a panic into an error.
async fn observe(request: Request, next: Next) -> Response {
    let visit = Visit::of(&request);
    let kind = request.headers().get(header::CONTENT_TYPE).cloned();
    let response = AssertUnwindSafe(next.run(request)).catch_unwind().await.unwrap_or_else(|_| {
        tracing::error!("the etcd call {} panicked; please report it", visit.name());
        refuse_as(kind, status_of(&Refusal::Internal))
    });
    visit.responded(&response);
    if let Some(code) = visit.final_code(&response) {
        visit.code.get_or_init(|| code);
    }
    response.map(|inner| Body::new(Tracked { inner, visit }))
}

/// Refuses requests outside the listener's scope, or that a page of another site may have sent.
async fn guard(request: Request, next: Next) -> Response {
    let (visit, headers) = (Visit::of(&request), request.headers());
    let port = &visit.visitor.port;
    if port.scope == Scope::Monitoring && !visit.method.is_some_and(services::Method::is_monitoring)
    {
        let why = "this port serves only /health, /livez, /readyz and /metrics";
        return refuse_as(None, Status::not_found(why));
    }
    // gRPC clients name any of their endpoints as the authority, or something else. A browser
    // cannot pass for one, because it adds `Origin` to each POST.
    let is_program = request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && is_grpc(headers.get(header::CONTENT_TYPE))
        && !headers.contains_key(header::ORIGIN);
    if !is_program
        && let Err((code, why)) = port.guard.verdict(&request, || port.server.addresses())
    {
        if !matches!(code, Code::ForeignHost | Code::ForeignOrigin) {
            return refuse(headers, Status::invalid_argument(why));
        }
        visit.audit(None, code);
        return refuse(headers, Status::permission_denied(why));
    }
    next.run(request).await
}

/// Refuses calls beyond the limits of their connection and of the port.
async fn limit(request: Request, next: Next) -> Response {
    match take_slots(&Visit::of(&request), request.method()) {
        Ok(()) => next.run(request).await,
        Err(status) => refuse(request.headers(), status),
    }
}

fn take_slots(visit: &Visit, method: &Method) -> Result<(), Status> {
    let (visitor, port) = (&visit.visitor, &visit.visitor.port);
    if let Some(refusal) = &visitor.refusal {
        return Err(refusal.clone());
    }
    let is_scrape = visit.method == Some(services::Method::Metrics);
    // The sender of a probe would take a busy server for a dead one.
    if visit.is_public() && method.is_safe() && !is_scrape {
        return Ok(());
    }
    let full = |_| status_of(&Refusal::Overloaded);
    let slots = if is_scrape {
        (port.scrapes.take().map_err(full)?, None)
    } else if visit.admits_strangers() {
        (port.public.take().map_err(full)?, None)
    } else if visit.is_long() {
        let own =
            visitor.streams.take().map_err(|it| Status::resource_exhausted(it.to_string()))?;
        (port.streams.take().map_err(full)?, Some(own))
    } else {
        (port.calls.take().map_err(full)?, None)
    };
    visit.slots.get_or_init(|| slots);
    Ok(())
}

/// Holds the calls of a server that has not been ready yet, except for probes.
async fn hold(request: Request, next: Next) -> Response {
    let visit = Visit::of(&request);
    if !visit.is_public() {
        let port = &visit.visitor.port;
        port.hold().await;
        // etcd's Go client would end a watch for good on "no leader". It retries on other texts.
        if visit.is_long() && !port.started.is_closed() {
            return refuse(
                request.headers(),
                Status::unavailable("copycat: the server is starting"),
            );
        }
    }
    next.run(request).await
}

/// Returns the secret of a request. Other schemes than `Bearer` are meant for a proxy.
fn secret(headers: &HeaderMap) -> Option<&str> {
    ["token", "authorization"].into_iter().find_map(|name| {
        let given = headers.get(name)?.to_str().ok().filter(|given| !given.is_empty())?;
        let (scheme, secret) = given.split_once(' ').unwrap_or(("bearer", given));
        scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
    })
}

/// Recognises the caller. Its backend checks the rights to keys and to the cluster.
async fn authorize(request: Request, next: Next) -> Response {
    let (visit, secret) = (Visit::of(&request), secret(request.headers()));
    let visitor = &visit.visitor;
    let is_backup = visit.method == Some(services::Method::Snapshot);
    let (token, mut verdict) = match visit.is_public() {
        true => (None, Ok(())),
        false => visitor.port.server.admit(secret, visitor.common_name.as_deref(), is_backup).await,
    };
    if verdict == Err(Refusal::Access(AccessError::NoToken)) && visit.admits_strangers() {
        verdict = Ok(());
    }
    match verdict.and_then(|()| visitor.caller(token.as_ref())) {
        Ok(caller) => {
            visit.caller.get_or_init(|| caller);
            next.run(request).await
        }
        Err(refusal) => {
            visit.audit(token, refusal.code());
            refuse(request.headers(), status_of(&refusal))
        }
    }
}

/// Waits until a long call must end, because the server stops or the caller loses its token.
async fn interruption(visit: Arc<Visit>) -> Status {
    let stopped = async {
        let _ = visit.visitor.port.stop.recv().await;
        // A download cannot be resumed, so it gets as much time as a short call.
        if visit.method == Some(services::Method::Snapshot) {
            std::future::pending::<()>().await;
        }
        Refusal::ShuttingDown
    };
    let status = status_of(&match visit.caller.get().filter(|_| !visit.is_public()) {
        Some(caller) => or(stopped, caller.revoked()).await,
        None => stopped.await,
    });
    visit.code.get_or_init(|| status.code());
    status
}

/// Runs the service of a call.
async fn call(request: Request) -> Result<Response, Infallible> {
    let visit = Visit::of(&request);
    let port = &visit.visitor.port;
    let call = Call {
        backend: visit.caller.get().cloned().expect("the caller was admitted"),
        shared: port.services.clone(),
        requests: port.requests.clone(),
        replies: port.replies.clone(),
        body_timeout: port.config.body_timeout,
    };
    let kind = request.headers().get(header::CONTENT_TYPE).cloned();
    let responding = services::respond(request, call).boxed();
    if !visit.is_long() {
        return Ok(responding.await);
    }
    let (is_grpc, mut end) = (is_grpc(kind.as_ref()), interruption(visit.clone()).boxed());
    let response = or(async { Ok(responding.await) }, async { Err((&mut end).await) }).await;
    Ok(match response {
        Err(status) => refuse_as(kind, status),
        Ok(whole) if visit.final_code(&whole).is_some() => whole,
        Ok(open) => {
            open.map(|inner| Body::new(Interruptible { inner, end: Some(end), is_grpc, left: 0 }))
        }
    })
}
