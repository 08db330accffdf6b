//! `/v1/quotas`: limits on stored bytes, keys and sessions.

use super::cluster::read;
use super::submit::internal;
use super::{Acting, App, history, stamped};
use crate::extract::params::Params;
use crate::json::{self, Object, quotas as shapes};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use copycat_protocol::Caller;
use copycat_protocol::store::quotas::{MOST, Quota};
use copycat_protocol::store::{Answer, Command, Output, Query};
use std::time::Duration;

pub(crate) const PATH: &str = "/v1/quotas";
pub(crate) const READ: &[&str] = &["consistency", "index", "timeout"];
pub(crate) const REMOVE: &[&str] = &["bytes", "prefix", "sessions", "token", "timeout"];

pub(crate) async fn usage(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let read = Params::parse(uri.query(), READ)?.read(&headers)?;
    let reply = app.keys()?.query(Query::Quotas, read).await.map_err(Problem::of_query)?;
    let Answer::Quotas(usage) = &reply.output else { return Err(Problem::internal()) };
    let body = shapes::Quotas::new(usage, history::summary(&app, reply.index).await);
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

pub(crate) async fn set(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (timeout, Object(new)) = read::<Object<shapes::NewQuota>>(&app, request).await?;
    change(&app, new.checked()?, timeout).await
}

pub(crate) async fn remove(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), REMOVE)?;
    let token =
        params.text("token")?.map(|it| json::auth::token_name("token", it.into())).transpose()?;
    let sessions = params.flag("sessions")? || token.is_some();
    let quota = match (params.flag("bytes")?, params.bytes("prefix"), sessions) {
        (true, None, false) => Quota::Bytes(None),
        (false, Some(prefix), false) => shapes::of_prefix(prefix.to_vec(), None, None)?,
        (false, None, true) => Quota::Sessions { token, most: None },
        _ => {
            let detail = "name one quota: ?bytes, ?prefix=app/, ?sessions or ?token=NAME";
            return Err(Problem::bad_request("query", detail));
        }
    };
    change(&app, quota, params.timeout()?).await
}

async fn change(app: &App, quota: Quota, timeout: Duration) -> Result<Response, Problem> {
    app.note(|subjects| {
        let mut add = |kind, most: &Option<u64>| {
            subjects.add(kind, most.map_or("none".into(), |most| most.to_string()).as_bytes());
        };
        match &quota {
            Quota::Bytes(most) => add("bytes", most),
            Quota::Prefix { prefix, bytes, keys } => {
                add("bytes", bytes);
                add("keys", keys);
                subjects.add("prefix", prefix);
            }
            Quota::Sessions { token, most } => {
                add("sessions", most);
                token.iter().for_each(|name| subjects.add("name", name.as_bytes()));
            }
        }
    });
    let reply = app.keys()?.command(Command::SetQuota(quota), Caller::default(), timeout);
    let reply = reply.await.map_err(|refusal| Problem::of_command(refusal, true))?;
    if reply.output == Output::TooManyQuotas {
        let detail = format!("there are already {MOST} quotas of this kind: remove one");
        return Err(Problem::bad_request("body", detail));
    }
    if reply.output != Output::Done {
        return Err(internal());
    }
    let body = shapes::QuotaChanged { index: reply.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}
