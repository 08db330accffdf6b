//! The dashboard without a cluster, for an incident that another dashboard has saved.

use crate::config::HttpConfig;
use crate::guard::Guard;
use crate::json;
use crate::problem::Problem;
use crate::routes::page;
use async_std::net::TcpListener;
use async_std::task;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::read::GzDecoder;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use serde_json::{Value, json};
use smol_hyper::rt::FuturesIo;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;

/// Maximum size of an unpacked incident in bytes.
const LARGEST: u64 = 64 * 1024 * 1024;
const PATH: &str = "/v1/incident";

/// A saved incident. `docs/dashboard.md` describes its file.
#[derive(Debug)]
pub struct Incident(Bytes);

impl Incident {
    /// Reads a file of JSON, which may be compressed with gzip.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or is no incident of a known version.
    pub fn read(path: &Path) -> io::Result<Self> {
        let (mut file, mut text) = (BufReader::new(File::open(path)?), Vec::new());
        if file.fill_buf()?.starts_with(&[0x1f, 0x8b]) {
            GzDecoder::new(file).take(LARGEST).read_to_end(&mut text)?;
        } else {
            file.take(LARGEST).read_to_end(&mut text)?;
        }
        let found: Value = serde_json::from_slice(&text).unwrap_or_default();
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
        let shared = Arc::new((self, Guard::new(listener.local_addr()?, &HttpConfig::default())));
        loop {
            let ((stream, _), shared) = (listener.accept().await?, shared.clone());
            let service = service_fn(move |request| {
                let response = shared.0.answer(&shared.1, &request).into_response();
                async { Ok::<_, Infallible>(response) }
            });
            task::spawn(http1::Builder::new().serve_connection(FuturesIo::new(stream), service));
        }
    }

    fn answer<B>(&self, guard: &Guard, request: &Request<B>) -> Result<Response, Problem> {
        let (uri, headers) = (request.uri(), request.headers());
        guard.check(request.method(), uri, request.version(), headers, Vec::new)?;
        match uri.path() {
            _ if !request.method().is_safe() => Err(Problem::method_not_allowed()),
            // The first request of every dashboard.
            "/v1/auth/self" => {
                Ok(json::response(StatusCode::OK, &json!({ "enabled": false, "replay": PATH })))
            }
            PATH => Ok(([("content-type", "application/json")], self.0.clone()).into_response()),
            path => page::alone(path, headers).ok_or_else(Problem::no_such_endpoint),
        }
    }
}
