//! `DELETE /v1/kv?prefix=…`: deletes all keys with a prefix or in a range.

use super::submit::{internal, returned, submit};
use super::{App, precheck, stamped};
use crate::extract::caller::Claims;
use crate::extract::conditions;
use crate::extract::fence::Fence;
use crate::extract::params::Params;
use crate::extract::scan;
use crate::json::{self, decode};
use crate::problem::Problem;
use axum::http::HeaderMap;
use axum::response::Response;
use copycat_protocol::store::Output;

pub(super) async fn remove(
    app: &App,
    params: &Params,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    conditions::refuse(headers, "not supported when deleting by prefix or range")?;
    let range = scan::range_of(params).map_err(scan::refused)?;
    let fence = Fence::parse(params)?;
    let caller = Claims::parse(params, headers)?.caller()?;
    let needs = Vec::from_iter(params.flag("precheck")?.then(|| (range.clone(), true)));
    decode::confirm(&range, params.bytes("prefix").is_some(), params.flag("all")?)?;
    let returns = params.flag("return")?;
    let max_bytes = decode::read_bytes(&caller);
    let command = decode::delete_range(range, params.number("limit")?, !returns)?;
    let command = decode::returning(command, returns, max_bytes);
    let turn = precheck::check(app, needs).await?;
    let answer = submit(app, Fence::around(fence, command)?, caller, params.timeout()?).await?;
    turn.end(answer.index);
    let (output, items) = returned(&answer.output);
    let Output::DeletedMany { deleted, more } = *output else { return Err(internal()) };
    let items = items.map(json::keys);
    let body = json::DeletedMany { deleted, more, items, index: answer.index };
    Ok(stamped(json::page(&body), &answer))
}
