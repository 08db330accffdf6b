//! The file of `--token-file`.

use crate::cli::config::tokens;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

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
