//! `GET /v1/changes`: the changes of keys after an index, as a long poll or as a stream.

use super::sse::{self, Step};
use super::{Acting, App, key_wait, stamped};
use crate::extract::params::Params;
use crate::extract::scan::{LARGEST_PAGE, ScanParameters, key_or_range};
use crate::json::{self, ChangePage};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use copycat_protocol::Code;
use copycat_protocol::changes::{Changes, Follow, KeyChange};
use copycat_protocol::{Consistency, Read, Refusal, Reply};
use futures_lite::future::or;
use std::time::{Duration, Instant};

pub(crate) const PATH: &str = "/v1/changes";
pub(crate) const PARAMS: &[&str] = &[
    "key",
    "prefix",
    "start",
    "end",
    "after",
    "wait",
    "limit",
    "values",
    "consistency",
    "index",
    "timeout",
];

fn parse(params: &Params) -> Result<Follow, Problem> {
    let scan = ScanParameters::parse(params)?;
    let range = key_or_range(params)?;
    let limit = params.number("limit")?.unwrap_or(LARGEST_PAGE);
    Ok(Follow { range, after: params.number("after")?, limit, values: scan.values })
}

/// The `after` that finds the changes of a response again, if its request named none.
#[derive(Clone, Copy)]
pub(crate) struct Again(pub(crate) u64);

/// All changes up to `index`.
struct Page {
    changes: Vec<KeyChange>,
    index: u64,
    more: bool,
    from: Reply<()>,
}

impl Page {
    async fn read(app: &App, follow: Follow, wait: Duration, read: Read) -> Result<Self, Problem> {
        Self::of(follow.after, app.keys()?.changes(follow, wait, read).await)
    }

    /// Waits for the next page of a stream.
    async fn further(app: &App, follow: Follow, read: Read) -> Result<Self, Problem> {
        Self::of(follow.after, app.keys()?.further_changes(follow, app.config.comment, read).await)
    }

    fn of(after: Option<u64>, reply: Result<Reply<Changes>, Refusal>) -> Result<Self, Problem> {
        let after = after.unwrap_or(0);
        match reply.map_err(Problem::of_query)?.split() {
            (Changes::Page { changes, through }, from) => {
                // A server that lags behind must not send its client back.
                let index = through.unwrap_or(from.index).max(after);
                Ok(Self { changes, index, more: through.is_some(), from })
            }
            (Changes::Trimmed { oldest }, _) => {
                let why = match after > oldest {
                    true => format!("this cluster has not reached index {after}"),
                    false => format!("only changes after index {oldest} are kept"),
                };
                let detail =
                    format!("{why}: list the keys again, and go on from the index of the list");
                Err(Problem::new(Code::ChangesTrimmed, detail).with(|it| it.oldest = Some(oldest)))
            }
        }
    }

    fn json(&self) -> ChangePage<'_> {
        ChangePage::new(&self.changes, self.index, self.more)
    }

    /// Returns the page as a message, with the index and the read of the next step. An empty page
    /// is sent too: its id keeps the client's position inside the window.
    fn messages(&self, asked: Read) -> Step<(u64, Read)> {
        // Silence may mean that this server is cut off, which only the leader can refute.
        let consistency =
            if self.changes.is_empty() { asked.consistency } else { Consistency::Sequential };
        let read = Read { consistency, index: self.from.index, ..asked };
        (sse::message(self.index, "changes", &self.json()), (self.index, read))
    }

    /// Returns the reply for the headers, whose index is as safe to go on from as the page's.
    fn stamp(&self) -> Reply<()> {
        Reply { index: self.index, ..self.from.clone() }
    }
}

pub(crate) async fn changes(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let headers = request.headers();
    let params = Params::parse(request.uri().query(), PARAMS)?;
    let mut follow = parse(&params)?;
    let read = params.read(headers)?;
    app.note_range(&follow.range);
    follow.after = sse::begins_at_index(&app, follow.after, headers)?;
    if follow.after.is_none() && params.bytes("index").is_some() {
        return Err(key_wait::index_is_no_position());
    }
    let asked = params.wait()?.unwrap_or_default();
    let mut response = if sse::is_chosen(&params, headers)? {
        let first = Page::read(&app, follow.clone(), Duration::ZERO, read).await?;
        let start = follow.after.map(|after| (after, read));
        let messages = first.messages(read);
        let stream = sse::response(
            &app.clone(),
            start,
            messages,
            |(after, _)| Some(*after),
            move |(after, step)| {
                let app = app.clone();
                let follow = Follow { after: Some(after), ..follow.clone() };
                async move {
                    let page = Page::further(&app, follow, step);
                    // The node takes a sequential step for a caller that accepts stale answers.
                    let outage = async {
                        match step.consistency == read.consistency {
                            true => std::future::pending().await,
                            false => app.node.outage().await,
                        }
                        Err(Problem::of_query(Refusal::NoLeader))
                    };
                    Ok(or(page, outage).await?.messages(read))
                }
            },
        );
        stamped(stream, &first.stamp())
    } else {
        let used = asked.min(app.config.wait);
        let after = follow.after;
        let begun = Instant::now();
        let page = Page::read(&app, follow, used, read).await?;
        let mut response = json::response(StatusCode::OK, &page.json());
        if let (None, Some(first)) = (after, page.changes.first()) {
            response.extensions_mut().insert(Again(first.index.saturating_sub(1)));
        }
        key_wait::set_wait_header(&mut response, asked, key_wait::held(&app, begun, used));
        stamped(response, &page.stamp())
    };
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
    Ok(response)
}
