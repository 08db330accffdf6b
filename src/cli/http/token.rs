//! The file of `--token-file`, and the endpoints to which a token may go in clear text.

use crate::cli::config::tokens;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use ureq::http::Uri;

/// The secrets by file. The command line is parsed several times, but a pipe can be read only once.
static SECRETS: Mutex<BTreeMap<PathBuf, Result<String, String>>> = Mutex::new(BTreeMap::new());

/// Returns the secret in a file.
pub(in crate::cli) fn read(path: &Path) -> Result<String, String> {
    let mut secrets = SECRETS.lock().unwrap_or_else(PoisonError::into_inner);
    secrets.entry(path.into()).or_insert_with(|| tokens::read(path)).clone()
}

/// Reads a file again after its token was refused. Returns true if it has another one now.
pub(in crate::cli) fn reload(path: &Path) -> bool {
    let Some(new @ Ok(_)) = path.is_file().then(|| tokens::read(path)) else { return false };
    let mut secrets = SECRETS.lock().unwrap_or_else(PoisonError::into_inner);
    secrets.insert(path.into(), new.clone()) != Some(new)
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
