//! `POST /v1/documents`: the parsers of an import, which store nothing.

use super::{Acting, cluster, of_server};
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json::documents::{Document, ParsedDocument};
use crate::json::{self, Object};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use copycat_document::{Format, Options};
use copycat_protocol::Code;

pub(crate) const PATH: &str = "/v1/documents";

/// Held while a text is parsed, even if its client leaves: a parser takes much memory.
pub(super) static PARSER: async_lock::Mutex<()> = async_lock::Mutex::new(());

/// The maximum size of a text in bytes. A parser takes up to a hundred times as much memory.
const TEXT_BYTES: usize = 128 * 1024;
/// The same for a check of YAML, which builds nothing.
const CHECKED_BYTES: usize = 1024 * 1024;

/// The memory that every server has for a parser, in bytes. Larger ones have their `bytes_in`.
const PARSER_BYTES: usize = 48 << 20;

fn read(
    Document { format, text, check }: Document,
    memory: usize,
) -> Result<ParsedDocument, Problem> {
    let format = format.into();
    let most = if check && format == Format::Yaml { CHECKED_BYTES } else { TEXT_BYTES };
    if text.len() > most {
        let detail = format!("a text has at most {most} bytes here: use `copycat import`");
        return Err(Problem::new(Code::BodyTooLarge, detail));
    }
    if copycat_document::parser_memory(format, text.as_bytes()) > memory {
        let detail = "it has too many parts for this server's memory: use `copycat import`";
        return Err(Problem::new(Code::BodyTooLarge, detail));
    }
    let parsed = match check {
        true => copycat_document::check(format, &text).map(|()| Vec::new()),
        false => copycat_document::parse(format, &text, Options::default()),
    };
    Ok(parsed.into())
}

pub(crate) async fn parse(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    Params::parse(parts.uri.query(), cluster::READ)?.timeout()?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let turn = PARSER.lock().await;
    let bounds = json::JsonBounds::of(&app.config);
    let memory = PARSER_BYTES.max(app.config.bytes_in);
    let respond = move || {
        let _turn = turn;
        let Object(document) = json::parse(&body, bounds)?;
        Ok::<_, Problem>(json::response(StatusCode::OK, &read(document, memory)?))
    };
    Ok(of_server(copycat_runtime::spawn_blocking(respond).await?, &app.node.server()))
}
