//! The token of `--token-file` or `--token-command`, and the endpoints to which a token may go in
//! clear text.
//!
//! Sessions and idempotency keys belong to a token. So a new secret or JWT is used at once only if
//! the servers confirm that it is one of the same token. That of another token is used when the one
//! before is refused, and only for requests that are free to change.

mod command;
mod renewal;

use crate::cli::config::tokens;
use crate::cli::output::out;
use copycat_client::jwt;
use renewal::Renewal;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use ureq::http::Uri;

/// The time by which the header `Date` may be behind its server's clock.
const DATE_PRECISION: Duration = Duration::from_secs(2);

/// The origin of secrets or JWTs that follow each other.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cli) enum Source {
    File(PathBuf),
    Command(String),
}

/// The token that is in use.
#[derive(Clone)]
struct InUse {
    secret: String,
    /// Its id, once a server has named it.
    id: Option<u64>,
    /// A later secret of the source that was refused as one of this token.
    foreign: Option<String>,
    /// True from the warning about a late renewal until a secret is accepted again.
    is_late: bool,
}

impl InUse {
    fn new(secret: String) -> Self {
        Self { secret, id: None, foreign: None, is_late: false }
    }
}

/// The secret for a request.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::cli) struct Offer {
    pub(in crate::cli) secret: String,
    /// The token as which it must act, if that is not known yet.
    pub(in crate::cli) id: Option<u64>,
}

/// The consequences of a 401.
pub(in crate::cli) struct Refused {
    /// The token's other secret, if it has one.
    pub(in crate::cli) next: Option<String>,
    /// True if the token has worked before, and only the renewal of its JWT is late.
    pub(in crate::cli) is_late: bool,
}

/// Returns the tokens by source. The command line is parsed several times, but a pipe can be read
/// only once.
fn sources() -> MutexGuard<'static, BTreeMap<Source, Result<InUse, String>>> {
    static SOURCES: Mutex<BTreeMap<Source, Result<InUse, String>>> = Mutex::new(BTreeMap::new());
    SOURCES.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Source {
    fn in_use(&self) -> Result<InUse, String> {
        let first = || match self {
            Self::File(path) => tokens::read(path),
            Self::Command(command) => Renewal::of(command).map(|renewal| renewal.latest()),
        };
        sources().entry(self.clone()).or_insert_with(|| first().map(InUse::new)).clone()
    }

    fn renewal(&self) -> Option<Arc<Renewal>> {
        match self {
            Self::File(_) => None,
            Self::Command(command) => Renewal::of(command).ok(),
        }
    }

    /// Returns the newest secret, unless the file is a pipe or is being replaced.
    fn latest(&self) -> Option<String> {
        match self {
            Self::File(path) => path.is_file().then(|| tokens::read(path).ok())?,
            Self::Command(_) => Some(self.renewal()?.latest()),
        }
    }

    /// Returns the secret that is in use. The first call reads the file, or runs the command.
    pub(in crate::cli) fn read(&self) -> Result<String, String> {
        self.in_use().map(|it| it.secret)
    }

    /// Returns the secret for the next request.
    pub(in crate::cli) fn offer(&self) -> Option<Offer> {
        let InUse { secret, id, foreign, .. } = self.in_use().ok()?;
        let is_new = |it: &String| *it != secret && Some(it) != foreign.as_ref();
        Some(match id.and_then(|_| self.latest()).filter(is_new) {
            Some(secret) => Offer { secret, id },
            None => Offer { secret, id: None },
        })
    }

    /// Records that an offer was accepted as the token with this id.
    pub(in crate::cli) fn accept(&self, offer: Offer, id: u64) {
        if let Some(renewal) = self.renewal() {
            renewal.accepted(&offer.secret);
        }
        if let Some(Ok(own)) = sources().get_mut(self)
            && (offer.id.is_some() && own.id == Some(id) || own.secret == offer.secret)
        {
            own.secret = offer.secret;
            own.id = Some(id);
            own.is_late = false;
        }
    }

    /// Records that an offer was refused at this time of the server's clock.
    pub(in crate::cli) fn refuse(&self, refused: &Offer, server_time: SystemTime) -> Refused {
        if let Some(renewal) = self.renewal() {
            renewal.refused(&refused.secret);
        }
        // This comes before the next offer, so that one of the two sees a renewal in between.
        let is_late = self.is_late(server_time);
        let mut is_news = false;
        if let Some(Ok(own)) = sources().get_mut(self) {
            own.foreign = refused.id.map(|_| refused.secret.clone());
            is_news = is_late && !own.is_late;
            own.is_late |= is_late;
        }
        if is_news {
            out::note("warning: the JWT has expired: waiting for a new one");
        }
        let next = self.offer().map(|next| next.secret).filter(|next| *next != refused.secret);
        Refused { next, is_late }
    }

    /// Returns whether the newest secret of a token that has worked is an expired JWT, which the
    /// source may yet replace. A JWT that is refused before its end has lost its token for good.
    fn is_late(&self, server_time: SystemTime) -> bool {
        let Ok(InUse { secret, id: Some(_), .. }) = self.in_use() else { return false };
        let is_pipe = matches!(self, Self::File(path) if path.exists() && !path.is_file());
        let end = jwt::expiry(&self.latest().unwrap_or(secret));
        !is_pipe && end.is_some_and(|end| end <= server_time + DATE_PRECISION)
    }

    /// Takes the newest secret after the token was refused. Returns true if that is another one.
    pub(in crate::cli) fn reload(&self) -> bool {
        let is_new = |it: &String| self.read().as_ref() != Ok(it);
        let Some(new) = self.latest().filter(is_new) else { return false };
        sources().insert(self.clone(), Ok(InUse::new(new)));
        true
    }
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
    Source::File(path.into()).read().map(|_| path.into())
}

/// Returns whether an endpoint without a scheme is on this machine, whatever a name server says.
pub(in crate::cli) fn stays_local(endpoint: &str) -> bool {
    let Ok(uri) = format!("http://{endpoint}").parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let ip = host.parse::<IpAddr>().map(|ip| ip.to_canonical());
    host.eq_ignore_ascii_case("localhost")
        || ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
}
