//! `PUT /v1/kv?prefix=…&format=…`: an import, or its dry run.

use super::body::{Reading, key_of};
use crate::app::{App, Shared};
use crate::extract::caller::Claims;
use crate::extract::fence::Fence;
use crate::extract::params::Params;
use crate::extract::scan::{LARGEST_PAGE, PAGE_BYTES};
use crate::extract::{conditions, scan};
use crate::json::documents::ImportResult;
use crate::json::{self, past::KeyDifference};
use crate::problem::{Problem, with_key};
use crate::routes::list_stream::{self, Part};
use crate::routes::submit::{at, internal, submit};
use crate::routes::{locks, paging, stamped};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use copycat_protocol::Code;
use copycat_protocol::ranges::{KeyRange, Scan};
use copycat_protocol::store::import::{Import, Obstacle, Preview};
use copycat_protocol::store::limits::WHOLE_KEYS;
use copycat_protocol::store::{Answer, Command, Output, Query};
use copycat_protocol::{Caller, Consistency, Read, Reply};
use copycat_runtime::budget::Share;
use std::sync::Arc;
use std::time::Duration;

/// The number of puts that a later page of a dry run compares.
const PAGE_PUTS: usize = 1000;

fn problem(obstacle: Obstacle) -> Problem {
    let named = |code, key: &[u8], why: &str| {
        let detail = format!("{:?} {why}; nothing was imported", String::from_utf8_lossy(key));
        with_key(Problem::new(code, detail), key)
    };
    match obstacle {
        Obstacle::Changed { key, index } => {
            let why = format!("has changed since, at index {index}");
            named(Code::VersionMismatch, &key, &why).with(|it| it.index = Some(index))
        }
        Obstacle::Ephemeral(key) => named(Code::KeyEphemeral, &key, "belongs to a session"),
        Obstacle::Unproven { oldest } => {
            let detail = format!(
                "the history cannot show that nothing has changed before index {oldest}; nothing \
                 was imported: make another dry run"
            );
            Problem::new(Code::ChangesTrimmed, detail).with(|it| it.oldest = Some(oldest))
        }
        Obstacle::Future { latest } => {
            let detail = format!("this index is in the future; the latest is {latest}");
            Problem::bad_request("unchanged_since", detail).with(|it| it.latest = Some(latest))
        }
        Obstacle::TooManyKeys => {
            let detail = format!("an import prunes at most {WHOLE_KEYS} keys; nothing was done");
            Problem::new(Code::BodyTooLarge, detail)
        }
    }
}

pub(in crate::routes) async fn import(
    app: &Shared,
    params: &Params,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    conditions::refuse(&parts.headers, "an import takes unchanged_since instead")?;
    let bound = |name| params.bytes(name).map(<[u8]>::to_vec);
    let range = scan::range(super::prefix(params)?, bound("start"), bound("end"));
    let range = range.map_err(scan::refused)?;
    let fence = Fence::parse(params)?;
    let caller = Claims::parse(params, &parts.headers)?.caller()?;
    let prune = params.flag("prune")?;
    let allow_empty = params.flag("allow_empty")?;
    if allow_empty && !prune {
        return Err(Problem::bad_request("allow_empty", "needs prune"));
    }
    let unchanged_since = params.number("unchanged_since")?.map(|it| app.node.index_of(it));
    let timeout = params.timeout()?;
    let is_dry = params.flag("dry_run")?;
    let reading = Reading::new(params, range.clone())?;
    app.note(|subjects| subjects.add("prefix", &range.prefix));
    let (puts, memory) = reading.puts(app, &parts.headers, body).await?;
    if puts.is_empty() && prune && !allow_empty {
        let detail = "the body has no keys; to delete all with this prefix, give allow_empty";
        return Err(Problem::bad_request("allow_empty", detail));
    }
    let import = Import { range, puts, prune, unchanged_since };
    if is_dry {
        return dry_run(app, import, memory, fence, caller, timeout).await;
    }
    let command = Fence::around(fence, Command::Import(import))?;
    let reply = submit(app, command, caller, timeout).await?;
    let Output::Imported(result) = &reply.output else { return Err(internal()) };
    let imported = result.clone().map_err(|it| at(problem(it).final_for_a_repeat(), &reply))?;
    let body = ImportResult::new(imported, reply.index, false);
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

async fn preview(app: &App, import: Import, read: Read) -> Result<Reply<Preview>, Problem> {
    let reply = app.keys()?.query(Query::Import(import), read).await.map_err(Problem::of_query)?;
    match reply.split() {
        (Answer::Import(Ok(preview)), from) => Ok(from.with(preview)),
        (Answer::Import(Err(obstacle)), from) => Err(at(problem(obstacle), &from)),
        _ => Err(Problem::internal()),
    }
}

/// Returns a list of the first keys in a range, without their values.
fn first_keys(range: KeyRange, limit: u64) -> Query {
    Query::Scan(Scan {
        range,
        from: None,
        descending: false,
        limit,
        max_bytes: PAGE_BYTES,
        separator: None,
        values: false,
    })
}

/// Compares the keys of an import from `start` on, but no more than a page of its puts and of the
/// stored keys. So all pages together cost no more than the first one, which compares them all.
async fn later_page(
    app: &App,
    import: &Import,
    start: Vec<u8>,
    read: Read,
) -> Result<Preview, Problem> {
    let rest = &import.puts[import.puts.partition_point(|put| key_of(put) < &start[..])..];
    let mut range = KeyRange { start, ..import.range.clone() };
    let mut end = rest.get(PAGE_PUTS).map(|put| key_of(put).to_vec());
    if import.prune {
        let stored = app.keys()?.query(first_keys(range.clone(), LARGEST_PAGE), read).await;
        let Answer::Page { next, .. } = stored.map_err(Problem::of_query)?.output else {
            return Err(Problem::internal());
        };
        end = end.into_iter().chain(next).min();
    }
    range.end = end.clone().or(range.end);
    let puts = rest.iter().take_while(|put| range.contains(key_of(put))).cloned().collect();
    let part = Import { range, puts, prune: import.prune, unchanged_since: None };
    let page = preview(app, part, read).await?.output;
    Ok(Preview { next: page.next.or(end), ..page })
}

async fn dry_run(
    app: &Shared,
    import: Import,
    memory: Share,
    fence: Option<Fence>,
    caller: Caller,
    timeout: Duration,
) -> Result<Response, Problem> {
    app.note(|subjects| subjects.add("dry_run", b"true"));
    if caller.session.is_some() {
        return Err(Problem::bad_request("session", "a dry run is no command"));
    }
    let read = Read { consistency: Consistency::Linearizable, index: 0, timeout };
    if let Some(fence) = fence {
        locks::holder(app, fence.lock(), fence.token, read).await?;
    }
    // Only this read goes to the leader, so that the body stays here.
    let fresh = app.keys()?.query(first_keys(import.range.clone(), 1), read).await;
    let fresh = fresh.map_err(Problem::of_query)?;
    app.await_capacity(timeout).await?;
    let (first, reply) =
        preview(app, import.clone(), paging::after(read, fresh.index)).await?.split();
    // Later pages lack the deletes before them, so only this one knows about quotas.
    if let Some(exceeded) = &first.exceeded {
        return Err(at(Problem::of_quota(exceeded), &reply));
    }
    let empty = ImportResult::new(first.imported, reply.index, true);
    let start = import.range.start.clone();
    let part = |Preview { differences, next, .. }| {
        Part::of(
            differences.iter().filter_map(|difference| KeyDifference::new(difference, true)),
            next,
        )
    };
    let shared = app.clone();
    let read = paging::after(read, reply.index);
    // The puts count as a request for as long as the client reads.
    let kept = Arc::new((import, memory));
    let response = list_stream::document(app, &empty, start, Some(part(first)), move |start| {
        let app = shared.clone();
        let kept = kept.clone();
        async move { Ok(part(later_page(&app, &kept.0, start, read).await?)) }
    });
    Ok(stamped(response, &reply))
}
