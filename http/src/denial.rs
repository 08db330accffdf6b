//! The key, prefix or lock that a 403 is about. Only a name that the request has given is shown.

use crate::app::App;
use crate::extract::params;
use crate::extract::{key, name};
use crate::problem::{Denied, Problem};
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use copycat_protocol::access::{Need, Right, Rights, Space};
use copycat_protocol::store::Command;

/// A name in a request.
pub(crate) enum Named {
    Key(Vec<u8>),
    Prefix(Vec<u8>),
    Lock(Vec<u8>),
}

impl Named {
    fn space(&self) -> Space {
        if matches!(self, Self::Lock(_)) { Space::Locks } else { Space::Keys }
    }

    /// Returns the name in a need that these rights do not meet.
    fn unmet(need: Need<'_>, rights: Rights<'_>) -> Option<Self> {
        let (verdict, named): (_, fn(_) -> _) = match need {
            Need::Key(key, right) => {
                (rights.check(Space::Keys, key, right).err().and(Some(key)), Self::Key)
            }
            Need::Lock(lock, right) => {
                (rights.check(Space::Locks, lock, right).err().and(Some(lock)), Self::Lock)
            }
            Need::Range(range, right) => {
                (rights.check_range(range, right).err().and(Some(&range.prefix[..])), Self::Prefix)
            }
            Need::Part(range) => (
                rights.visible(Space::Keys, range).err().and(Some(&range.prefix[..])),
                Self::Prefix,
            ),
            _ => return None,
        };
        verdict.map(|bytes| named(bytes.to_vec()))
    }

    fn in_url(uri: &Uri, space: Space) -> Option<Self> {
        let path = uri.path();
        let given = |name| params::one(uri.query(), name);
        match space {
            Space::Keys if path.starts_with(key::PATH) => key::from_path(path).ok().map(Self::Key),
            Space::Keys => {
                given("key").map(Self::Key).or_else(|| given("prefix").map(Self::Prefix))
            }
            Space::Locks if path.starts_with(name::PATH) => {
                name::from_path(path).ok().map(Self::Lock)
            }
            Space::Locks => given("lock").or_else(|| given("name")).map(Self::Lock),
        }
    }
}

impl Problem {
    /// Adds a name, if this is a lack of a right to its kind that names nothing yet.
    pub(crate) fn naming(self, named: Option<Named>) -> Self {
        let Some((named, right)) = named.and_then(|named| {
            let (_, right) = self.denial().filter(|(space, _)| *space == named.space())?;
            Some((named, right))
        }) else {
            return self;
        };
        let right = Right::name(right);
        let text = |bytes: &[u8]| format!("{:?}", String::from_utf8_lossy(bytes));
        self.about(match &named {
            Named::Key(key) => {
                format!("the token lacks the right keys:{right} to the key {}", text(key))
            }
            Named::Prefix(prefix) => format!(
                "the token lacks the right keys:{right} to keys with the prefix {}",
                text(prefix)
            ),
            Named::Lock(lock) => {
                format!("the token lacks the right locks:{right} to the lock {}", text(lock))
            }
        })
    }
}

impl App {
    /// Returns the first name in a command to which the caller lacks a right, as far as this server
    /// knows. The store decides.
    pub(crate) fn first_denied(&self, command: &Command) -> Option<Named> {
        let token = self.token.as_ref()?;
        let (access, time) = self.node.table();
        let rights = access.rights_of(token.tokens(), time).ok()?;
        let mut denied = None;
        command.needs(&mut |need| denied = denied.take().or_else(|| Named::unmet(need, rights)));
        denied
    }
}

/// Lets a 403 that names nothing yet name the key, prefix or lock of the URL.
pub(crate) fn explain(uri: &Uri, response: &mut Response) {
    if let Some(Denied(problem, space)) = response.extensions_mut().remove::<Denied>() {
        response.headers_mut().remove(header::CONTENT_LENGTH);
        *response.body_mut() =
            problem.naming(Named::in_url(uri, space)).into_response().into_body();
    }
}
