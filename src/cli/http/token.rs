//! The file of `--token-file`, and the endpoints to which a token may go in clear text.
//!
//! Sessions and idempotency keys belong to a token. So a new secret or JWT in the file is used at
//! once only if the servers confirm that it is one of the same token. That of another token is used
//! when the one before is refused, and only for requests that are free to change.

use crate::cli::config::tokens;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use ureq::http::Uri;

/// The token that is in use.
#[derive(Clone)]
struct InUse {
    secret: String,
    /// Its id, once a server has named it.
    id: Option<u64>,
    /// A later content of the file that was refused as a secret of this token.
    foreign: Option<String>,
}

impl InUse {
    fn new(secret: String) -> Self {
        Self { secret, id: None, foreign: None }
    }
}

/// The secret for a request.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::cli) struct Offer {
    pub(in crate::cli) secret: String,
    /// The token as which it must act, if that is not known yet.
    pub(in crate::cli) id: Option<u64>,
}

/// Returns the tokens by file. The command line is parsed several times, but a pipe can be read
/// only once.
fn files() -> MutexGuard<'static, BTreeMap<PathBuf, Result<InUse, String>>> {
    static FILES: Mutex<BTreeMap<PathBuf, Result<InUse, String>>> = Mutex::new(BTreeMap::new());
    FILES.lock().unwrap_or_else(PoisonError::into_inner)
}

fn in_use(path: &Path) -> Result<InUse, String> {
    files().entry(path.into()).or_insert_with(|| tokens::read(path).map(InUse::new)).clone()
}

/// Returns the present content of a file, unless it is a pipe or is being replaced.
fn latest(path: &Path) -> Option<String> {
    path.is_file().then(|| tokens::read(path).ok())?
}

/// Returns the secret of a file that is in use.
pub(in crate::cli) fn read(path: &Path) -> Result<String, String> {
    in_use(path).map(|it| it.secret)
}

/// Returns the secret for the next request.
pub(in crate::cli) fn offer(path: &Path) -> Option<Offer> {
    let InUse { secret, id, foreign } = in_use(path).ok()?;
    let is_new = |it: &String| *it != secret && Some(it) != foreign.as_ref();
    Some(match id.and_then(|_| latest(path)).filter(is_new) {
        Some(secret) => Offer { secret, id },
        None => Offer { secret, id: None },
    })
}

/// Records that an offer was accepted as the token with this id.
pub(in crate::cli) fn accept(path: &Path, offer: Offer, id: u64) {
    if let Some(Ok(own)) = files().get_mut(path)
        && (offer.id.is_some() && own.id == Some(id) || own.secret == offer.secret)
    {
        own.secret = offer.secret;
        own.id = Some(id);
    }
}

/// Records that an offer was refused. Returns the token's other secret, if it has one.
pub(in crate::cli) fn refuse(path: &Path, refused: &Offer) -> Option<String> {
    if let Some(Ok(own)) = files().get_mut(path) {
        own.foreign = refused.id.map(|_| refused.secret.clone());
    }
    offer(path).map(|next| next.secret).filter(|next| *next != refused.secret)
}

/// Takes whatever a file has after its token was refused. Returns true if that is another secret.
pub(in crate::cli) fn reload(path: &Path) -> bool {
    let Some(new) = latest(path).filter(|it| read(path).as_ref() != Ok(it)) else { return false };
    files().insert(path.into(), Ok(InUse::new(new)));
    true
}

/// Returns the path by which a child process can follow a file, if it can.
pub(in crate::cli) fn for_child(path: &Path) -> Option<String> {
    // Links stay as they are: Kubernetes renews a file by replacing one.
    let path = std::path::absolute(path).ok().filter(|it| it.is_file())?;
    let is_descriptor = ["/dev/fd", "/dev/stdin", "/proc"].iter().any(|it| path.starts_with(it));
    path.into_os_string().into_string().ok().filter(|_| !is_descriptor)
}

/// Parses the flag, and checks that the file has a secret.
pub(in crate::cli) fn file(path: &str) -> Result<PathBuf, String> {
    read(Path::new(path)).map(|_| path.into())
}

/// Returns whether an endpoint without a scheme is on this machine, whatever a name server says.
pub(in crate::cli) fn stays_local(endpoint: &str) -> bool {
    let Ok(uri) = format!("http://{endpoint}").parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let ip = host.parse::<IpAddr>().map(|ip| ip.to_canonical());
    host.eq_ignore_ascii_case("localhost")
        || ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
}
