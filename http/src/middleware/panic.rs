//! A panic in a handler fails its request, not the connection.

use super::exchange::Exchange;
use crate::problem::Problem;
use copycat_protocol::Refusal;

/// Logs a panic, and returns its error, whose outcome depends on the request.
pub(super) fn problem(exchange: &Exchange<'_>) -> Problem {
    tracing::error!("the handler of request {} panicked; please report it", exchange.id());
    match exchange.is_command() {
        true => Problem::of_command(Refusal::Internal, false),
        false => Problem::of_query(Refusal::Internal),
    }
}
