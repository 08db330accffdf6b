//! The dashboard without a cluster, for an incident that another dashboard has saved.

use crate::json;
use crate::problem::Problem;
use crate::routes::web_ui;
use async_std::net::TcpListener;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::middleware::map_request_with_state;
use axum::routing::get;
use bytes::Bytes;
use copycat_listener::Guard;
use copycat_listener::HttpConfig;
use flate2::read::GzDecoder;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use serde_json::{Value, json};
use smol_hyper::rt::FuturesIo;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::sync::Arc;
use tower::ServiceExt;

/// Maximum size of an unpacked incident in bytes.
const LARGEST: u64 = 64 * 1024 * 1024;
const PATH: &str = "/v1/incident";

/// A saved incident. `docs/file-format.md` describes its file.
#[derive(Debug)]
pub struct Incident(Bytes);

impl Incident {
    /// Reads a file of JSON, which may be compressed with gzip.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or is no incident of a known version.
    pub fn read(path: &Path) -> io::Result<Self> {
        let mut file = BufReader::new(File::open(path)?);
        let text = if file.fill_buf()?.starts_with(&[0x1f, 0x8b]) {
            copycat_text::read(GzDecoder::new(file), LARGEST)?
        } else {
            copycat_text::read(file, LARGEST)?
        };
        let found: Value = serde_json::from_str(&text).unwrap_or_default();
        if found["format"] != "copycat-incident" || !found["frames"][0].is_object() {
            return Err(io::Error::other(
                "not an incident; \"Save incident\" in the dashboard makes one",
            ));
        }
        if found["version"] != 1 {
            let version = &found["version"];
            return Err(io::Error::other(format!("version {version}; this release reads only 1")));
        }
        Ok(Self(text.into()))
    }

    /// Serves the dashboard with this incident.
    ///
    /// # Errors
    /// Returns only if connections cannot be accepted.
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        let guard = Arc::new(Guard::new(listener.local_addr()?, &HttpConfig::default()));
        let caller = json!({ "enabled": false, "replay": PATH });
        let router = Router::new()
            // The first request of every dashboard.
            .route("/v1/auth/self", get(async move || json::response(StatusCode::OK, &caller)))
            .route(PATH, get(([("content-type", "application/json")], self.0)))
            .fallback(async |uri: Uri, headers: HeaderMap| {
                web_ui::alone(uri.path(), &headers).ok_or_else(Problem::no_such_endpoint)
            })
            .layer(map_request_with_state(guard, check));
        loop {
            let (stream, _) = listener.accept().await?;
            let router = router.clone();
            let service = service_fn(move |request| router.clone().oneshot(request));
            let connection =
                http1::Builder::new().serve_connection(FuturesIo::new(stream), service);
            copycat_runtime::spawn(connection);
        }
    }
}

/// Lets only reads from the dashboard's own site pass.
async fn check(State(guard): State<Arc<Guard>>, request: Request) -> Result<Request, Problem> {
    guard.verdict(&request, Vec::new)?;
    if request.method().is_safe() { Ok(request) } else { Err(Problem::method_not_allowed()) }
}
