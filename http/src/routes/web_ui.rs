//! The dashboard's files from `web-ui/`: `/` for browsers, and the other files below `/ui/`.
//!
//! A page may only load these files, run no inline code, and only send requests to this server. The
//! addresses of the other members are allowed so that the page can go on when this server is gone.
//! A script cannot read its policy, so the page repeats them, and reloads when it lacks a member.

use super::{RESOURCE_POLICY, Shared, accept, compress};
use crate::problem::Problem;
use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use include_dir::{Dir, include_dir};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

static FILES: Dir<'static> = include_dir!("$CARGO_MANIFEST_DIR/../web-ui");

pub(super) const PATH: &str = "/ui/";

/// A file as it is sent.
struct Asset {
    kind: &'static str,
    etag: String,
    plain: Bytes,
    packed: Bytes,
}

impl Asset {
    fn new(kind: &'static str, plain: Bytes) -> Self {
        let mut hasher = DefaultHasher::new();
        plain.hash(&mut hasher);
        let packed = compress::gzip(&plain, Compression::best()).into();
        Self { kind, etag: format!("\"{:016x}\"", hasher.finish()), plain, packed }
    }
}

/// The files by path. They are compressed once, when the first one is requested.
static ASSETS: LazyLock<BTreeMap<&'static str, Asset>> = LazyLock::new(|| {
    let mut assets = BTreeMap::new();
    collect(&FILES, &mut assets);
    assets
});

fn collect(directory: &Dir<'static>, assets: &mut BTreeMap<&'static str, Asset>) {
    for file in directory.files() {
        let (Some(path), plain) = (file.path().to_str(), file.contents()) else { continue };
        let Some(kind) = kind(path) else { continue };
        assets.insert(path, Asset::new(kind, plain.into()));
    }
    directory.dirs().for_each(|directory| collect(directory, assets));
}

/// Returns the media type of a file. `None` for files that are not part of the page, which are not
/// served.
fn kind(path: &str) -> Option<&'static str> {
    Some(match path.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "svg" => "image/svg+xml",
        "txt" => "text/plain; charset=utf-8",
        _ => return None,
    })
}

/// Returns true if the caller is a browser that asks for a page.
pub(crate) fn wants_page(headers: &HeaderMap) -> bool {
    accept::names(headers, "text/html")
}

/// Returns the dashboard's page.
pub(super) fn home(app: &Shared, headers: &HeaderMap) -> Response {
    const MEMBERS: &str = r#"name="members" content=""#;
    let Some(Asset { kind, plain, .. }) = ASSETS.get("index.html") else {
        return Problem::internal().into_response();
    };
    let others = others(app);
    let page = String::from_utf8_lossy(plain).replace(MEMBERS, &[MEMBERS, &others].concat());
    send(&(others + &issuers(app)), &Asset::new(kind, page.into()), headers)
}

/// Returns a file below `/ui/`.
pub(super) fn file(app: &Shared, method: &Method, path: &str, headers: &HeaderMap) -> Response {
    match path.strip_prefix(PATH).and_then(|path| ASSETS.get(path)) {
        Some(_) if !method.is_safe() => Problem::method_not_allowed().into_response(),
        Some(asset) => send(&(others(app) + &issuers(app)), asset, headers),
        None => Problem::no_such_endpoint().into_response(),
    }
}

/// Returns the page or one of its files for a dashboard without a cluster.
pub(crate) fn alone(path: &str, headers: &HeaderMap) -> Option<Response> {
    let name = if path == "/" { "index.html" } else { path.strip_prefix(PATH)? };
    Some(send("", ASSETS.get(name)?, headers))
}

fn send(others: &str, asset: &Asset, headers: &HeaderMap) -> Response {
    let known =
        headers.get_all(header::IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
    let known = known
        .flat_map(|tags| tags.split(','))
        .any(|tag| tag.trim().trim_start_matches("W/") == asset.etag);
    let packed = compress::is_taken(headers)
        && asset.packed.len() < asset.plain.len()
        && !asset.packed.is_empty();
    let mut response = match (known, packed) {
        (true, _) => super::empty(StatusCode::NOT_MODIFIED),
        (false, true) => Response::new(Body::from(asset.packed.clone())),
        (false, false) => Response::new(Body::from(asset.plain.clone())),
    };
    let answer = response.headers_mut();
    if !known {
        answer.insert(header::CONTENT_TYPE, HeaderValue::from_static(asset.kind));
        if packed {
            answer.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
    }
    if let Ok(etag) = HeaderValue::try_from(&asset.etag) {
        answer.insert(header::ETAG, etag);
    }
    answer.insert(header::VARY, HeaderValue::from_static("Accept, Accept-Encoding"));
    answer.insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
    // The other policies apply to documents only. On each module, they would be a seventh of the
    // first load.
    if asset.kind.starts_with("text/javascript") {
        return response;
    }
    answer.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    answer.insert(
        HeaderName::from_static("cross-origin-opener-policy"),
        HeaderValue::from_static("same-origin"),
    );
    if let Ok(policy) = HeaderValue::try_from(policy(others)) {
        answer.insert(header::CONTENT_SECURITY_POLICY, policy);
    }
    response
}

/// Returns whether a host with its port can stand in a policy without changing its meaning.
fn is_plain(address: &str) -> bool {
    address.bytes().all(|b| b.is_ascii_alphanumeric() || b".-:[]".contains(&b))
}

/// Returns the origins of the issuers at which people sign in, each after a space.
fn issuers(app: &Shared) -> String {
    let (access, _) = app.node.table();
    let offered = access.issuers().filter(|(_, issuer)| issuer.options.has_sign_in);
    let origins = offered.filter_map(|(_, issuer)| {
        let uri: axum::http::Uri = issuer.url.parse().ok()?;
        let address = uri.authority().filter(|address| is_plain(address.as_str()))?;
        Some(format!(" {}://{address}", uri.scheme_str()?))
    });
    origins.collect()
}

/// Returns the members' origins, each after a space.
fn others(app: &Shared) -> String {
    let mut others = String::new();
    for http in app.node.cluster().members.iter().filter_map(|member| member.http.as_deref()) {
        if is_plain(http) {
            others.push_str(&format!(" {}://{http}", app.config.scheme()));
        }
    }
    others
}

/// Returns the content security policy. `script-src` and `style-src` need neither `unsafe-inline`
/// nor hashes, because nothing is inline.
fn policy(others: &str) -> String {
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
         'self'{others}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'"
    )
}
