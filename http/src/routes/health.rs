//! `/livez`, `/readyz`, `/openapi.json`, and the home page.

use super::{Acting, web_ui};
use crate::extract::params::Params;
use crate::problem::Problem;
use axum::http::HeaderValue;
use axum::http::{HeaderMap, HeaderName, Uri, header};
use axum::response::{IntoResponse, Response};
use copycat_api::notes::{KINDS_HEADER, NoteKind};
use copycat_protocol::Code;
use copycat_server::node::Checks;

/// Returns `ok` as long as this code runs. A server without a quorum is alive, and must not be
/// restarted because of that.
pub(crate) async fn live() -> &'static str {
    "ok\n"
}

pub(crate) const READY: &[&str] = &["verbose", "timeout"];

/// Returns `ok`, or an error that says what is missing. `?verbose` lists every check.
pub(crate) async fn ready(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), READY)?;
    params.timeout()?;
    let ending = app.config.tls.as_ref().and_then(copycat_tls::Tls::ending);
    let ending = ending.map(|text| (NoteKind::Certificate, text));
    let (kinds, notes): (Vec<_>, Vec<_>) = app.node.notes().into_iter().chain(ending).unzip();
    let mut response = verdict(&app.node.checks(), notes, params.flag("verbose")?).into_response();
    if !kinds.is_empty()
        && let Ok(kinds) = HeaderValue::try_from(serde_json::json!(kinds).to_string())
    {
        response.headers_mut().insert(KINDS_HEADER, kinds);
    }
    Ok(response)
}

fn verdict(checks: &Checks, notes: Vec<String>, verbose: bool) -> Result<String, Problem> {
    if let Some((name, why)) =
        checks.0.iter().find_map(|(name, check)| Some((name, check.as_ref().err()?)))
    {
        let problem = Problem::new(Code::NotReady, format!("{name}: {why}")).retryable();
        let problem = problem.with(|it| it.checks = Some(checks.to_json()));
        return Err(if notes.is_empty() {
            problem
        } else {
            problem.with(|it| it.notes = Some(notes))
        });
    }
    let mut text = String::new();
    for (name, _) in checks.0.iter().filter(|_| verbose) {
        text.push_str(&format!("{name}: ok\n"));
    }
    for note in notes.iter().filter(|_| verbose) {
        text.push_str(&format!("note: {note}\n"));
    }
    Ok(text + "ok\n")
}

/// Returns the OpenAPI document.
pub(crate) async fn openapi(Acting(app): Acting) -> ([(HeaderName, &'static str); 1], String) {
    let path = app.config.public_url.as_ref().map_or("", |url| &url.path);
    ([(header::CONTENT_TYPE, "application/json")], (app.openapi)(app.has_keys(), path))
}

/// Returns the dashboard to browsers. Other clients get a short introduction with examples, which
/// use the address that the client itself used.
pub(crate) async fn home(Acting(app): Acting, headers: HeaderMap) -> Response {
    if web_ui::wants_page(&headers) {
        return web_ui::home(&app, &headers);
    }
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
    let url = match &app.config.public_url {
        Some(url) => url.to_string(),
        None => format!("{}://{host}", app.config.scheme()),
    };
    let (what, keys) = if app.has_keys() {
        let keys = format!(
            "curl -X PUT {url}/v1/kv/hello -d world\n  \
             curl {url}/v1/kv/hello\n  \
             curl '{url}/v1/kv?prefix=he'\n  \
             curl {url}/v1/locks\n  "
        );
        ("a replicated key-value and lock service", keys)
    } else {
        ("a replicated state machine", String::new())
    };
    let text = format!(
        "Copycat, server {}: {what}. Its API is below /v1/:\n\n  {keys}curl -X POST \
         {url}/v1/sessions\n  curl {url}/v1/cluster\n  curl \
         {url}/v1/server\n\nProbes: /livez and /readyz?verbose. All of it: /openapi.json. \
         In a browser, this page is the dashboard.\n",
        app.node.id()
    );
    ([(header::VARY, "Accept")], text).into_response()
}
