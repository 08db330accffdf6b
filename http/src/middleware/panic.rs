//! A panic in a handler fails its request, not the connection.

use super::is_command;
use super::visit::Visit;
use crate::backend::Refusal;
use crate::problem::Problem;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use futures_lite::FutureExt;
use std::panic::AssertUnwindSafe;

/// Turns a panic into an error. Its outcome depends on the request, which the layer of tower-http
/// does not show to its handler.
pub(super) async fn catch(request: Request, next: Next) -> Result<Response, Problem> {
    let (visit, is_command) = (Visit::of(&request), is_command(&request));
    AssertUnwindSafe(next.run(request)).catch_unwind().await.map_err(|_| {
        tracing::error!("the handler of request {} panicked; please report it", visit.id);
        match is_command {
            true => Problem::of_command(Refusal::Internal, false),
            false => Problem::of_query(Refusal::Internal),
        }
    })
}
