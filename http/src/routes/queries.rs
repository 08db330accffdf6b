//! `POST /v1/queries`: queries as JSON.

use super::list_pages::Listing;
use super::{Acting, count, custom_machine, history, stamped, unlimited_list};
use crate::denial::Named;
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json::decode;
use crate::json::{self, Object, QueryAnswer, QueryRequest};
use crate::machine::Machine;
use crate::problem::Problem;
use axum::extract::Request;
use axum::response::Response;
use copycat_protocol::access::{Need, Right};
use copycat_protocol::store::{Answer, Query};

pub(crate) const PATH: &str = "/v1/queries";
pub(crate) const PARAMS: &[&str] = &["consistency", "index", "timeout"];

pub(crate) async fn queries(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    if let Machine::Json(codec) = app.machine {
        return custom_machine::query(&app, codec, request).await;
    }
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), PARAMS)?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let Object(QueryRequest { query, consistency, index, at }) =
        json::parse(&body, json::JsonBounds::of(&app.config))?;
    let read = params.read_as(consistency.as_deref(), index, &parts.headers)?;
    let app = app.reading(consistency.as_deref());
    match query {
        json::Query::Get(name) => {
            let key = decode::key_of(name).map_err(|fault| fault.within("query.get"))?;
            app.note(|subjects| subjects.add("key", &key));
            app.meter.samples.count_keys(|need| need(Need::Key(&key, Right::Read)));
            let answer =
                history::query(&app, Query::Get { key: key.clone() }, at.index(), read).await;
            let answer = answer.map_err(|it| it.naming(Some(Named::Key(key.clone()))))?;
            let Answer::Value { item, .. } = &answer.output else {
                return Err(Problem::internal());
            };
            let body = QueryAnswer::got(&key, item.as_ref(), answer.index);
            Ok(stamped(json::page(&body), &answer))
        }
        json::Query::List(mut list) => {
            let at = at.with_cursor(list.take_pin())?;
            let (has_limit, has_max_bytes) = list.bounds();
            let scan = decode::list(list).map_err(|fault| fault.within("query.list"))?;
            app.note_range(&scan.range);
            app.meter.samples.count_keys(|need| need(Need::Part(&scan.range)));
            let mut listing = Listing(scan, at);
            let is_whole = listing.widen(has_limit, has_max_bytes);
            let prefix = || Some(Named::Prefix(listing.0.range.prefix.clone()));
            let found = listing.read(&app, read).await.map_err(|it| it.naming(prefix()))?;
            if is_whole && found.next.is_some() {
                let empty = |index| QueryAnswer::listed(Vec::new(), None, index);
                return Box::pin(unlimited_list::document(app, listing, read, found, empty)).await;
            }
            let body =
                QueryAnswer::listed(listing.items(&found.items), found.cursor, found.from.index);
            Ok(stamped(json::page(&body), &found.from))
        }
        json::Query::Count(mut shape) => {
            let range = decode::range(shape.take_range()).map_err(|f| f.within("query.count"))?;
            let prefix = Some(Named::Prefix(range.prefix.clone()));
            let answer = count::count(&app, range, at.index(), read).await;
            let answer = answer.map_err(|it| it.naming(prefix))?;
            let body = QueryAnswer::counted(answer.output, answer.index);
            Ok(stamped(json::page(&body), &answer))
        }
    }
}
