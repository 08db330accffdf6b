//! A panic in a handler fails its request, not the connection.

use super::visit::Visit;
use crate::problem::Problem;
use copycat_protocol::Refusal;

/// Logs a panic, and returns its error, whose outcome depends on the request.
pub(super) fn problem(visit: &Visit<'_>) -> Problem {
    tracing::error!("the handler of request {} panicked; please report it", visit.id());
    match visit.is_command() {
        true => Problem::of_command(Refusal::Internal, false),
        false => Problem::of_query(Refusal::Internal),
    }
}
