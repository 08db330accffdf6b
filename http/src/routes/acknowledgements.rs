//! `/v1/acknowledgements`: a client has the responses to its numbered idempotency keys.

use super::{cluster, stamped};
use crate::app::Acting;
use crate::extract::caller::is_key;
use crate::json::acknowledgements::{Acknowledgement, AcknowledgementResult};
use crate::json::{self, Object};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use copycat_protocol::Caller;
use copycat_protocol::store::{ACKNOWLEDGED_KEYS, Command};

pub(crate) const PATH: &str = "/v1/acknowledgements";

pub(crate) async fn acknowledge(
    Acting(app): Acting,
    request: Request,
) -> Result<Response, Problem> {
    let (timeout, Object(Acknowledgement { mut keys })) = cluster::read(&app, request).await?;
    if !(1..=ACKNOWLEDGED_KEYS).contains(&keys.len()) {
        return Err(Problem::bad_request("keys", format!("give 1 to {ACKNOWLEDGED_KEYS} keys")));
    }
    keys.retain(|key| is_key(key));
    let reply = app.keys()?.command(Command::Acknowledge { keys }, Caller::default(), timeout);
    let reply = reply.await.map_err(|refusal| Problem::of_command(refusal, true))?;
    let body = AcknowledgementResult { index: reply.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}
