//! Keys that a service or a program issues, and their renewal.

use super::endpoint::{self, Refusal, child};
use super::settings::{Container, Issuer, Role};
use jiff::{SignedDuration, Timestamp};
use roxmltree::Document;
use rusty_s3::Credentials;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::{self, Error, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// The time before their expiry from which keys are renewed.
const MARGIN: SignedDuration = SignedDuration::from_mins(5);
/// The time after which keys without an expiry are asked for again.
const LASTING: Duration = Duration::from_secs(15 * 60);
/// The least time between two requests, while the old keys are still valid.
const PAUSE: Duration = Duration::from_secs(30);
/// The maximum size of a token's file and of a program's output, in bytes.
const LARGEST: u64 = 64 << 10;

struct Issued {
    keys: Credentials,
    expiry: Option<Timestamp>,
    /// The time of the last request, even if that has failed.
    asked: Instant,
}

impl Issued {
    fn lasts(&self, time: SignedDuration) -> bool {
        self.expiry.is_none_or(|expiry| expiry.duration_since(Timestamp::now()) > time)
    }

    fn is_due(&self) -> bool {
        match self.expiry {
            None => self.asked.elapsed() > LASTING,
            Some(_) if self.lasts(SignedDuration::ZERO) && self.asked.elapsed() < PAUSE => false,
            Some(_) => !self.lasts(MARGIN),
        }
    }
}

/// The JSON of a `credential_process`, or of a container's endpoint.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Printed {
    version: Option<u32>,
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "Token")]
    session_token: Option<String>,
    expiration: Option<String>,
}

impl Printed {
    fn issued(self) -> Option<Issued> {
        let keys = match self.session_token.filter(|token| !token.is_empty()) {
            Some(token) => {
                Credentials::new_with_token(self.access_key_id, self.secret_access_key, token)
            }
            None => Credentials::new(self.access_key_id, self.secret_access_key),
        };
        let expiry = self.expiration.map(|time| time.parse()).transpose().ok()?;
        Some(Issued { keys, expiry, asked: Instant::now() })
    }
}

/// Reads the token in the file of a variable. Kubernetes replaces it from time to time.
fn read_token(variable: &str, file: &Path) -> io::Result<String> {
    let unusable = |why: &dyn std::fmt::Display| {
        Error::new(ErrorKind::PermissionDenied, format!("{variable} {}: {why}", file.display()))
    };
    let token = copycat_text::read_to_string(file, LARGEST).map_err(|e| unusable(&e))?;
    let token = Some(token.trim()).filter(|token| !token.is_empty());
    token.map(String::from).ok_or_else(|| unusable(&"it is empty"))
}

fn refused(server: &str, refusal: &Refusal, hint: &str) -> Error {
    let kind = if refusal.is_temporary() { ErrorKind::Other } else { ErrorKind::PermissionDenied };
    Error::new(kind, format!("{server} answered with {}: {hint}", refusal.code))
}

fn parse_sts(text: &str) -> Option<Issued> {
    let document = Document::parse(text.trim_start()).ok()?;
    let [id, secret, token, expiry] =
        ["AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"]
            .map(|name| document.descendants().find_map(|node| child(node, name)).map(str::trim));
    let keys = Credentials::new_with_token(id?, secret?, token?);
    Some(Issued { keys, expiry: Some(expiry?.parse().ok()?), asked: Instant::now() })
}

fn assume_role(role: &Role, ca: Option<PathBuf>, limit: Duration) -> io::Result<Issued> {
    let Role { arn, session, token_file, sts } = role;
    let token = read_token("AWS_WEB_IDENTITY_TOKEN_FILE", token_file)?;
    let request = endpoint::agent(sts, ca, limit)?.post(sts);
    let sent = request.config().timeout_global(Some(limit)).build().send_form([
        ("Action", "AssumeRoleWithWebIdentity"),
        ("Version", "2011-06-15"),
        ("RoleArn", arn),
        ("RoleSessionName", session),
        ("WebIdentityToken", &token),
    ]);
    let response = sent.and_then(endpoint::text).map_err(|e| endpoint::failed(sts, e))?;
    if let Some(refusal) = Refusal::of(&response) {
        let hint = "check AWS_ROLE_ARN, the role's trust policy and the token";
        return Err(refused(sts, &refusal, hint));
    }
    parse_sts(response.body()).ok_or_else(|| {
        let why = format!("{sts} answered with no keys: check AWS_ENDPOINT_URL_STS");
        Error::new(ErrorKind::InvalidInput, why)
    })
}

fn ask_container(of: &Container, ca: Option<PathBuf>, limit: Duration) -> io::Result<Issued> {
    const SERVER: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    let mut request = endpoint::agent(&of.url, ca, limit)?.get(&of.url);
    let file = of.token_file.as_deref();
    let token = file.map(|file| read_token("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file));
    if let Some(token) = token.transpose()?.or_else(|| of.token.clone()) {
        request = request.header("authorization", token);
    }
    let sent = request.config().timeout_global(Some(limit)).build().call();
    let response = sent.and_then(endpoint::text).map_err(|e| endpoint::failed(SERVER, e))?;
    if let Some(refusal) = Refusal::of(&response) {
        return Err(refused(SERVER, &refusal, "check the pod's identity and its token"));
    }
    let issued = serde_json::from_str(response.body()).ok().and_then(Printed::issued);
    issued.ok_or_else(|| Error::new(ErrorKind::InvalidInput, format!("{SERVER} gave no keys")))
}

/// Runs a program without a shell. No error repeats its arguments or its output.
fn run_process(words: &[String], limit: Duration) -> io::Result<Issued> {
    let failed = |why: &dyn std::fmt::Display| {
        Error::new(ErrorKind::PermissionDenied, format!("credential_process {}: {why}", words[0]))
    };
    let mut command = Command::new(&words[0]);
    let child = command.args(&words[1..]).stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let mut child = child.map_err(|e| failed(&e))?;
    let stdout = child.stdout.take().expect("it is piped");
    let (sender, output) = mpsc::channel();
    std::thread::Builder::new()
        .spawn(move || sender.send(io::read_to_string(stdout.take(LARGEST))))?;
    let output = output.recv_timeout(limit).inspect_err(|_| drop(child.kill()));
    let status = child.wait().map_err(|e| failed(&e))?;
    let output = output.map_err(|_| failed(&"it has timed out"))?;
    if !status.success() {
        return Err(failed(&format!("it has failed with {status}")));
    }
    let printed = output.ok().and_then(|text| serde_json::from_str::<Printed>(&text).ok());
    let issued = printed.filter(|printed| printed.version == Some(1)).and_then(Printed::issued);
    issued.ok_or_else(|| {
        failed(&"it must print JSON with Version 1, AccessKeyId and SecretAccessKey")
    })
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the last keys of an issuer. They outlast the settings, which a server reads anew each
/// minute.
fn last_of(issuer: &Issuer) -> Arc<Mutex<Option<Issued>>> {
    static LAST: Mutex<BTreeMap<Issuer, Arc<Mutex<Option<Issued>>>>> = Mutex::new(BTreeMap::new());
    lock(&LAST).entry(issuer.clone()).or_default().clone()
}

/// Returns an issuer's keys. If it fails, the old ones serve for as long as they are valid.
pub(super) fn of(issuer: &Issuer, ca: Option<PathBuf>, limit: Duration) -> io::Result<Credentials> {
    let last = last_of(issuer);
    let mut last = lock(&last);
    let current = match last.take() {
        Some(old) if !old.is_due() => old,
        old => {
            let new = match issuer {
                Issuer::Web(role) => assume_role(role, ca, limit),
                Issuer::Container(container) => ask_container(container, ca, limit),
                Issuer::Process(words) => run_process(words, limit),
            };
            let valid = old.filter(|old| old.lasts(SignedDuration::ZERO));
            new.or_else(|e| valid.map(|old| Issued { asked: Instant::now(), ..old }).ok_or(e))?
        }
    };
    Ok(last.insert(current).keys.clone())
}

/// Forgets an issuer's keys. Returns whether there were any.
pub(super) fn forget(issuer: &Issuer) -> bool {
    lock(&last_of(issuer)).take().is_some()
}
