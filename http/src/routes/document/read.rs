//! `GET /v1/kv?prefix=…&format=…`: a document of one state, at once or after a change.

use super::{KEYS, text};
use crate::app::Shared;
use crate::budget;
use crate::document_cache::{Latest, Text, Wanted};
use crate::extract::at::At;
use crate::extract::conditions;
use crate::extract::params::Params;
use crate::extract::scan::{LARGEST_PAGE, PAGE_BYTES};
use crate::problem::{Problem, with_key};
use crate::routes::list_pages::{Found, Listing};
use crate::routes::submit::at;
use crate::routes::unlimited_list::Pages;
use crate::routes::{key_response, key_wait, list, stamped};
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use copycat_document::{Entry, Format};
use copycat_protocol::Code;
use copycat_protocol::limits::Limit;
use copycat_protocol::ranges::{KeyRange, Scan};
use copycat_protocol::store::{Item, Listed};
use copycat_protocol::{Consistency, Read, Refusal};
use copycat_runtime::budget::Share;
use futures_lite::stream;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

/// The maximum size of the keys and values of a document in bytes.
const BYTES: usize = 16 << 20;
/// The size of those up to which it is rendered without another thread.
const SHORT: usize = 16 << 10;

/// The size of a text that every server sends. Larger servers send twice their `bytes_out`.
const TEXT_BYTES: usize = 24 << 20;

/// Held while the keys of a document with several pages are in memory.
static LONG: async_lock::Mutex<()> = async_lock::Mutex::new(());
type Turn = async_lock::MutexGuard<'static, ()>;

/// The body of a response, which keeps its document for the polls that are woken later.
struct Sent {
    text: Bytes,
    _latest: Arc<Latest>,
}

impl AsRef<[u8]> for Sent {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

impl Wanted {
    fn scan(&self) -> Scan {
        let range = KeyRange::of_prefix(self.prefix.clone());
        Scan {
            range,
            from: None,
            descending: false,
            limit: LARGEST_PAGE,
            max_bytes: PAGE_BYTES,
            separator: None,
            values: true,
        }
    }

    fn entry(&self, Item { key, value, content_type, .. }: Item) -> Result<Entry, Problem> {
        let name = str::from_utf8(&key[self.prefix.len()..]).ok().map(String::from);
        let Some((name, value)) = name.zip(String::from_utf8(value).ok()) else {
            let detail = format!("the key {:?} is not text", String::from_utf8_lossy(&key));
            return Err(with_key(Problem::new(Code::NotADocument, detail), &key));
        };
        Ok(Entry { name, value, content_type: content_type.into(), line: 0 })
    }

    /// Returns the first page, and the memory for it and its text. No page is kept while it waits.
    async fn first_page(
        &self,
        app: &Shared,
        listing: &Listing,
        read: Read,
    ) -> Result<(Found, Share, Option<Turn>), Problem> {
        let mut share = app.budget.answers.share();
        let mut turn = None;
        let overloaded = || Problem::of_limit(Limit::HttpBytesOut);
        loop {
            let first = listing.read(app, read).await?;
            if first.next.is_some() && turn.is_none() {
                turn = LONG.try_lock();
            }
            let lacks_turn = first.next.is_some() && turn.is_none();
            let bytes = 2 * first.bytes();
            if !lacks_turn && share.fit(bytes, false) {
                return Ok((first, share, turn));
            }
            drop(first);
            if lacks_turn {
                share.give_back(usize::MAX);
                let waited = copycat_runtime::timeout(read.timeout, LONG.lock()).await;
                turn = Some(waited.map_err(|_| overloaded())?);
            }
            if !share.reserve(bytes, read.timeout).await {
                return Err(overloaded());
            }
        }
    }

    /// Reads all keys but the ephemeral ones from one state, and renders them.
    async fn render(&self, app: &Shared, state: At, read: Read) -> Result<Text, Problem> {
        let listing = Listing(self.scan(), state);
        let (first, mut share, turn) = self.first_page(app, &listing, read).await?;
        let (pages, mut first) = Pages::open(app.clone(), listing, read, first).await?;
        let mut position = Some(pages.start());
        let mut entries = Vec::new();
        let mut bytes = 0;
        while let Some(next) = position {
            let found = match first.take() {
                Some(first) => first,
                None => pages.page(next).await.inspect(|found| share.add(2 * found.bytes()))?,
            };
            position = found.next.map(|key| (Some(key), found.from.index));
            for listed in found.items {
                if let Listed::Key(item @ Item { session: 0, .. }) = listed {
                    bytes += item.key.len() + item.value.len();
                    entries.push(self.entry(item).map_err(|problem| at(problem, &pages.from))?);
                }
            }
            if entries.len() > KEYS || bytes > BYTES {
                let detail = format!(
                    "a document has at most {KEYS} keys and {BYTES} bytes: use `copycat export`"
                );
                return Err(at(Problem::new(Code::BodyTooLarge, detail), &pages.from));
            }
        }
        let format = self.format;
        let most = TEXT_BYTES.max(2 * app.config.bytes_out);
        // The work goes on if the client leaves, and so does its claim on the memory.
        let text = move || {
            let _turn = turn;
            let text = (!entries.is_empty()).then(|| text::render(format, &entries, most));
            text.transpose().map(|text| text.map(|text| budget::chunk(text.into(), share)))
        };
        let text = if bytes > SHORT { copycat_runtime::compute(text).await } else { text() };
        Ok(pages.from.clone().with(text.map_err(|problem| at(problem, &pages.from))?))
    }

    /// Returns a text of the state at `read.index` or a later one.
    async fn shared(&self, app: &Shared, latest: &Latest, read: Read) -> Result<Text, Problem> {
        let mut latest = latest.lock().await;
        // The newer text may need the memory of the old one.
        latest.take_if(|text| text.index < read.index);
        match &*latest {
            Some(text) => Ok(text.clone()),
            None => Ok(latest.insert(self.render(app, At::Now, read).await?).clone()),
        }
    }

    fn respond(&self, text: Text, allow_empty: bool, latest: Option<Arc<Latest>>) -> Response {
        let (text, from) = text.split();
        let empty = || text::render(self.format, &[], 0).ok().filter(|_| allow_empty);
        let Some(text) = text.or_else(|| empty().map(Bytes::from)) else {
            let prefix = String::from_utf8_lossy(&self.prefix);
            let detail = format!("there are no keys with the prefix {prefix:?}");
            return at(Problem::new(Code::KeyNotFound, detail), &from).into_response();
        };
        let body = match latest {
            Some(latest) => Bytes::from_owner(Sent { text, _latest: latest }),
            None => text,
        };
        let kind = HeaderValue::from_static(match self.format {
            Format::Yaml => copycat_document::YAML,
            Format::Env => copycat_document::TEXT,
            _ => copycat_document::JSON,
        });
        let headers = [(header::CONTENT_TYPE, kind), (header::CONTENT_LENGTH, body.len().into())];
        // The text is counted already, once for all who share it. A stream is not counted again.
        let body = Body::from_stream(stream::once(Ok::<_, Infallible>(body)));
        stamped((headers, body).into_response(), &from)
    }
}

pub(in crate::routes) async fn read(
    app: &Shared,
    params: &Params,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let format =
        super::format(params).filter(|it| !matches!(it, Format::Toml | Format::Properties));
    let format = format.ok_or_else(|| Problem::bad_request("format", "give json, yaml or env"))?;
    let tokens = app.token.as_ref().map(|token| token.tokens().to_vec()).unwrap_or_default();
    let wanted = Wanted { prefix: super::prefix(params)?, format, tokens };
    let read = params.read(headers)?;
    let state = At::parse(params)?;
    let allow_empty = params.flag("allow_empty")?;
    app.note_range(&wanted.scan().range);
    let Some(asked) = params.wait()? else {
        if params.bytes("after").is_some() {
            return Err(Problem::bad_request("after", "needs wait"));
        }
        return Ok(wanted.respond(wanted.render(app, state, read).await?, allow_empty, None));
    };
    conditions::refuse(headers, conditions::NO_POSITION)?;
    let after = key_wait::seen(params, headers)?;
    let used = asked.min(app.config.wait);
    let begun = Instant::now();
    let (changed, from) = list::hold(app, wanted.scan(), after, used, read).await?.split();
    let held = key_wait::held(app, begun, used);
    if !changed && after.is_none() && held < used {
        return Err(Problem::of_query(Refusal::ShuttingDown));
    }
    let mut response = if changed || after.is_none() {
        let read = Read { consistency: Consistency::Sequential, index: from.index, ..read };
        let latest = match app.node.audits_reads_in(&wanted.scan().range) {
            // A text that another request has read would not be audited for this one.
            true => Arc::default(),
            false => app.documents.latest(&wanted),
        };
        let text = Box::pin(wanted.shared(app, &latest, read)).await?;
        wanted.respond(text, allow_empty, Some(latest))
    } else {
        key_response::not_modified(None, &from)
    };
    key_wait::set_wait_header(&mut response, asked, held);
    Ok(response)
}
