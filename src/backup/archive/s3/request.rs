//! Signed requests to a bucket, and their retries.

use super::credentials;
use super::endpoint::{self, Refusal, lacks};
use super::settings::{Identity, Settings};
use crate::archive::medium::is_outage;
use rusty_s3::{Bucket, Credentials, Method};
use std::io::{self, Error, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use ureq::Body;
use ureq::http::{Request, Response};

/// The number of attempts at a request that are made however long they take.
const LEAST_ATTEMPTS: u32 = 3;
/// The pause before the second attempt, which doubles up to the longest one.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);
/// The lifetime of a signature. It also limits every request other than a download.
const LIFETIME: Duration = Duration::from_secs(15 * 60);

pub(super) struct Client {
    settings: Settings,
    agent: ureq::Agent,
    silence: Duration,
    /// The bucket, in the region that the server has named last.
    bucket: Mutex<Bucket>,
    /// True once a response has named the version of an object.
    is_versioned: AtomicBool,
}

/// The parameters of a request.
type Query<'a> = &'a [(&'a str, &'a str)];

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Client {
    /// Creates a client whose attempts fail after `silence` without progress. It retries a request
    /// for as long.
    pub(super) fn new(settings: Settings, silence: Duration) -> io::Result<Self> {
        let bucket = settings.bucket.clone();
        let agent = endpoint::agent(bucket.base_url().as_str(), settings.ca.clone(), silence)?;
        Ok(Self { settings, agent, silence, bucket: bucket.into(), is_versioned: false.into() })
    }

    /// Retries failures of the network and of the server.
    pub(super) fn with_retries<T>(
        &self,
        mut attempt: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let began = Instant::now();
        let mut number = 1;
        let mut pause = FIRST_PAUSE;
        loop {
            let result = attempt();
            let is_last = number >= LEAST_ATTEMPTS && began.elapsed() + pause > self.silence;
            if is_last || !result.as_ref().is_err_and(is_outage) {
                return result;
            }
            std::thread::sleep(pause);
            number += 1;
            pause = LONGEST_PAUSE.min(2 * pause);
        }
    }

    /// Sends a request about an object, or about the bucket if `key` is empty.
    pub(super) fn call(
        &self,
        method: Method,
        key: &str,
        query: Query<'_>,
        body: &[u8],
    ) -> io::Result<Response<String>> {
        self.with_retries(|| {
            let request = self.sign(method, key, query)?;
            let response = match method {
                Method::Put | Method::Post => self.run(request.body(body), Some(LIFETIME)),
                _ => self.run(request.body(()), Some(LIFETIME)),
            };
            self.checked(method, response?)
        })
    }

    /// Asks once for an object from an offset on. The server may send all of it.
    pub(super) fn get(&self, key: &str, offset: u64) -> io::Result<Response<Body>> {
        let mut request = self.sign(Method::Get, key, &[])?;
        if offset > 0 {
            request = request.header("range", format!("bytes={offset}-"));
        }
        match self.run(request.body(()), None)? {
            response if matches!(response.status().as_u16(), 200 | 206) => Ok(response),
            response => self.checked(Method::Get, response).and(Err(lacks("object"))),
        }
    }

    pub(super) fn is_versioned(&self) -> bool {
        self.is_versioned.load(Relaxed)
    }

    fn keys(&self) -> io::Result<Credentials> {
        match &self.settings.identity {
            Identity::Keys(keys) => Ok(keys.clone()),
            Identity::Issued(by) => credentials::of(by, self.settings.ca.clone(), self.silence),
        }
    }

    fn sign(
        &self,
        method: Method,
        key: &str,
        query: Query<'_>,
    ) -> io::Result<ureq::http::request::Builder> {
        let keys = self.keys()?;
        let bucket = lock(&self.bucket);
        let mut query = query.to_vec();
        query.sort_unstable();
        let url = rusty_s3::signing::sign(
            &jiff::Timestamp::now(),
            method,
            bucket.object_url(key),
            keys.key(),
            keys.secret(),
            keys.token(),
            bucket.region(),
            LIFETIME.as_secs(),
            query.into_iter(),
            std::iter::empty(),
        );
        Ok(Request::builder().method(method.to_str()).uri(url.as_str()))
    }

    fn run(
        &self,
        request: ureq::http::Result<Request<impl ureq::AsSendBody>>,
        limit: Option<Duration>,
    ) -> io::Result<Response<Body>> {
        let request = self.agent.configure_request(request.map_err(|e| self.failed(e.into()))?);
        self.agent.run(request.timeout_global(limit).build()).map_err(|e| self.failed(e))
    }

    fn server(&self) -> String {
        lock(&self.bucket).base_url().origin().ascii_serialization()
    }

    pub(super) fn failed(&self, error: ureq::Error) -> Error {
        endpoint::failed(&self.server(), error)
    }

    /// Takes the region that a refusal names, or drops the temporary keys that it calls expired.
    /// Returns true if the next attempt will differ.
    fn adapt(&self, refusal: &Refusal) -> bool {
        let mut bucket = lock(&self.bucket);
        let other = refusal.region.as_deref().filter(|&region| region != bucket.region());
        if let Some(moved) = other.and_then(|region| self.settings.bucket_in(region)) {
            *bucket = moved;
            return true;
        }
        matches!(&*refusal.code, "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired")
            && matches!(&self.settings.identity, Identity::Issued(by) if credentials::forget(by))
    }

    /// Reads a response, and turns a refusal into an error.
    fn checked(&self, method: Method, response: Response<Body>) -> io::Result<Response<String>> {
        let response = endpoint::text(response).map_err(|e| self.failed(e))?;
        if response.headers().get("x-amz-version-id").is_some_and(|version| version != "null") {
            self.is_versioned.store(true, Relaxed);
        }
        let Some(refusal) = Refusal::of(&response) else { return Ok(response) };
        let status = refusal.status;
        let code = &*refusal.code;
        let (kind, hint) = match (status, code) {
            (_, "NoSuchBucket") => (ErrorKind::InvalidInput, ": create the bucket"),
            (501, _) => (ErrorKind::Unsupported, ""),
            _ if status == 507 || code.ends_with("QuotaExceeded") => (ErrorKind::StorageFull, ""),
            _ if refusal.is_temporary() => (ErrorKind::Other, ""),
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => {
                (ErrorKind::PermissionDenied, ": check the keys, their rights and the clock")
            }
            (404, _) => (ErrorKind::NotFound, ""),
            _ => (ErrorKind::InvalidInput, ": check AWS_REGION and AWS_ENDPOINT_URL"),
        };
        let why = format!("{} answered {method} with {status} {code}{hint}", self.server());
        Err(Error::new(if self.adapt(&refusal) { ErrorKind::Other } else { kind }, why))
    }
}
