//! `/v1/sessions`: registers, lists, keeps alive and ends sessions.

use super::list_stream::{self, Part};
use super::paging::{self, Page};
use super::saved_replies::Check;
use super::{Acting, App, locate, number_in_path, stamped};
use crate::extract::caller::{Claims, real};
use crate::extract::cursor;
use crate::extract::params::{Params, bad_duration};
use crate::extract::value::read_json;
use crate::json;
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use copycat_api::duration::parse_duration;
use copycat_protocol::format::legacy;
use copycat_protocol::locks::NewSession;
use copycat_protocol::{Read, Reply};
use copycat_server::node::{SessionPage, SessionView};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

const PATH: &str = "/v1/sessions";

pub(crate) const LIST: &[&str] = paging::PARAMS;
pub(crate) const READ: &[&str] = &["consistency", "index", "timeout"];
pub(crate) const COMMAND: &[&str] = &["timeout"];

/// Default session timeout.
const USUAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Session timeouts that a client may ask for.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

/// Longest lock delay that a client may ask for.
const LONGEST_LOCK_DELAY: Duration = Duration::from_secs(24 * 3600);

/// Maximum length of a session's name in bytes.
const NAME_BYTES: usize = 255;

/// Returns the session in a request's path.
pub(super) fn in_path(uri: &Uri) -> Result<u64, Problem> {
    in_segment(uri, 3)
}

/// Returns the session in this segment of a request's path.
pub(super) fn in_segment(uri: &Uri, position: usize) -> Result<u64, Problem> {
    let session = number_in_path(uri, position, "session")?;
    real("session", Some(session)).map(|_| session)
}

pub(crate) async fn register(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), COMMAND)?;
    let timeout = params.timeout()?;
    let key = Claims::parse(&params, &parts.headers)?.key();
    let body = read_json(&app.config, &parts.headers, body).await?;
    let new: json::NewSession = json::parse_or_default(&body, json::JsonBounds::of(&app.config))?;
    if new.timeout.is_none() && params.bytes("timeout").is_some() {
        let detail = "in the URL, it limits this request: give the session's timeout in the body, \
                      as {\"timeout\":\"60s\"}";
        return Err(Problem::bad_request("timeout", detail));
    }
    let name = short_name("name", new.name.unwrap_or_default())?;
    let session_timeout = session_timeout("timeout", new.timeout.as_deref())?;
    let known = key.is_some();
    let lock_delay = lock_delay(new.lock_delay.as_deref())?;
    let arrived = Instant::now();
    let answer = app.node.register(session_timeout, lock_delay, name, key, timeout).await;
    let answer = answer.map_err(|refusal| Problem::of_command(refusal, known))?;
    if known {
        Check::new(&app, timeout).session(answer.output.session, arrived).await?;
    }
    let mut response =
        json::response(StatusCode::CREATED, &json::begun(&answer.output, answer.index));
    locate(&mut response, &format!("{PATH}/{}", answer.output.session));
    Ok(stamped(response, &answer))
}

/// Reads the session that a request for a lock opens, if it has a `ttl`.
pub(super) fn of_lock(params: &Params) -> Result<Option<NewSession>, Problem> {
    let Some(ttl) = params.text("ttl")? else {
        let stray =
            ["lock_delay", "session_name"].into_iter().find(|it| params.bytes(it).is_some());
        return stray.map_or(Ok(None), |name| Err(Problem::bad_request(name, "needs ttl")));
    };
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let name = short_name("session_name", params.text("session_name")?.unwrap_or_default().into())?;
    Ok(Some(NewSession {
        ttl_ms: ms(session_timeout("ttl", Some(ttl))?),
        lock_delay_ms: ms(lock_delay(params.text("lock_delay")?)?),
        within: legacy::outer_sessions(&name),
        name,
    }))
}

fn short_name(field: &str, name: String) -> Result<String, Problem> {
    match name.len() {
        ..=NAME_BYTES => Ok(name),
        bytes => Err(Problem::bad_request(field, format!("{bytes} bytes; at most {NAME_BYTES}"))),
    }
}

fn lock_delay(given: Option<&str>) -> Result<Duration, Problem> {
    const FIELD: &str = "lock_delay";
    let Some(text) = given else { return Ok(Duration::ZERO) };
    match parse_duration(text) {
        Some(delay) if delay <= LONGEST_LOCK_DELAY => Ok(delay),
        Some(_) => Err(bad_duration(FIELD, "give at most 24h")),
        None => Err(bad_duration(
            FIELD,
            &format!("{text:?} is not a duration: write 1500ms, 15s or 1m"),
        )),
    }
}

fn session_timeout(field: &str, given: Option<&str>) -> Result<Duration, Problem> {
    let Some(text) = given else { return Ok(USUAL_TIMEOUT) };
    match parse_duration(text) {
        Some(timeout) if TIMEOUTS.contains(&timeout) => Ok(timeout),
        Some(_) => Err(bad_duration(field, "give 1s to 24h")),
        None => Err(bad_duration(
            field,
            &format!("{text:?} is not a duration: write 1500ms, 30s or 5m"),
        )),
    }
}

/// The names of the token and the person that have registered a session.
#[derive(Clone, Default)]
struct Names {
    token: Option<String>,
    person: Option<String>,
}

impl Names {
    fn add_to(self, session: json::Session<'_>) -> json::Session<'_> {
        session.of(self.token, self.person)
    }
}

/// Returns the names for each session, or nothing while tokens are off.
async fn principals(
    app: &App,
    sessions: &[SessionView],
    read: Read,
) -> Result<Vec<Names>, Problem> {
    if app.token.is_none() || !app.has_keys() {
        return Ok(Vec::new());
    }
    let owners = app.keys()?.owners(sessions.iter().map(|s| s.info.session).collect(), read).await;
    let owners = owners.map_err(Problem::of_query)?;
    let (access, _) = app.node.table();
    let names = owners.into_iter().map(|owner| Names {
        token: access.token(owner.token).map(|token| token.name.to_string()),
        person: owner.person,
    });
    Ok(names.collect())
}

/// A page of sessions with the names of their tokens.
struct Named {
    page: SessionPage,
    names: Vec<Names>,
}

impl Named {
    async fn read(app: &App, after: u64, limit: u64, read: Read) -> Result<Reply<Self>, Problem> {
        let reply = app.node.sessions(after, limit, read).await;
        let (page, from) = reply.map_err(Problem::of_query)?.split();
        let names = principals(app, &page.sessions, paging::after(read, from.index)).await?;
        Ok(from.with(Self { page, names }))
    }

    fn items(&self) -> impl Iterator<Item = json::Session<'_>> {
        let mut names = self.names.iter().cloned();
        self.page
            .sessions
            .iter()
            .map(move |it| names.next().unwrap_or_default().add_to(json::listed_session(it)))
    }

    fn part(&self) -> Part<u64> {
        Part::of(self.items(), self.page.next)
    }
}

pub(crate) async fn list(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), LIST)?;
    let page = Page::parse(&params, &headers)?;
    let after = match page.after.as_deref().map(<[u8; 8]>::try_from) {
        None => 0,
        Some(Ok(id)) => u64::from_be_bytes(id),
        Some(Err(_)) => return Err(Problem::bad_request("cursor", "it belongs to another list")),
    };
    let answer = Named::read(&app, after, page.limit, page.read).await?;
    let next = answer.output.page.next.map(|id| cursor::encode(&id.to_be_bytes()));
    if paging::is_whole(&params) && next.is_some() {
        let shared = app.clone();
        let read = paging::after(page.read, answer.index);
        let empty = json::Sessions { sessions: Vec::new(), next: None, index: answer.index };
        let first = Some(answer.output.part());
        let response = list_stream::document(&app, &empty, after, first, move |after| {
            let app = shared.clone();
            async move { Ok(Named::read(&app, after, page.limit, read).await?.output.part()) }
        });
        return Ok(stamped(response, &answer));
    }
    let sessions = answer.output.items().collect();
    let body = json::Sessions { sessions, next, index: answer.index };
    let mut response = json::response(StatusCode::OK, &body);
    page.link(&mut response, PATH, &params, body.next.as_deref(), answer.index)?;
    Ok(stamped(response, &answer))
}

pub(crate) async fn one(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let read = Params::parse(uri.query(), READ)?.read(&headers)?;
    let answer = app.session(in_path(&uri)?, read).await.map_err(Problem::of_query)?;
    let found = std::slice::from_ref(&answer.output);
    let names = principals(&app, found, paging::after(read, answer.index)).await?.pop();
    let body = names.unwrap_or_default().add_to(json::whole_session(&answer.output));
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

/// Returns the session in the path and the timeout, for requests that may be repeated freely and so
/// have no sequence number.
fn unnumbered(uri: &Uri, headers: &HeaderMap) -> Result<(u64, Duration), Problem> {
    let params = Params::parse(uri.query(), COMMAND)?;
    let session = in_path(uri)?;
    Claims::parse(&params, headers)?.in_path(session)?;
    Ok((session, params.timeout()?))
}

pub(crate) async fn keep_alive(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let (session, timeout) = unnumbered(&parts.uri, &parts.headers)?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let seen: json::Acknowledged =
        json::parse_or_default(&body, json::JsonBounds::of(&app.config))?;
    let answer = app
        .node
        .keep_alive(session, seen.sequence.unwrap_or(0), seen.event_index.unwrap_or(0), timeout)
        .await;
    let answer = answer.map_err(|failure| Problem::of_command(failure, true))?;
    Ok(stamped(json::response(StatusCode::OK, &json::alive(answer.output)), &answer))
}

pub(crate) async fn unregister(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (session, timeout) = unnumbered(&uri, &headers)?;
    let answer = app.node.unregister(session, timeout).await;
    // The session may have been ended by an earlier attempt of this very request, even within this
    // server: a new leader is asked again if the reply of the old one is lost.
    let answer = answer.map_err(Problem::of_known_command)?;
    let body = json::Ended { session, index: answer.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}
