//! Shapes of roles, and of the caller.

use super::history::TimeLag;
use super::object::Object;
use super::text::{self, Encoding};
use crate::problem::Problem;
use copycat_protocol::access::{
    self, ANONYMOUS, Access, AccessError, CERTIFICATE, COMMON_NAME_BYTES, NAME_BYTES, PREFIX_BYTES,
    RULES,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Checks the name of a token.
pub(crate) fn token_name(field: &str, given: String) -> Result<String, Problem> {
    if !given.starts_with(CERTIFICATE) {
        return name(field, given);
    }
    let hint =
        format!("a common name has at most {COMMON_NAME_BYTES} bytes, and no control characters");
    if access::is_token_name(&given) { Ok(given) } else { Err(Problem::bad_request(field, hint)) }
}

/// Checks the name of a role, or of a token that stands for no certificate.
pub(crate) fn name(field: &str, name: String) -> Result<String, Problem> {
    let hint = || format!("give 1 to {NAME_BYTES} letters, digits and, except first, - _ . @");
    if access::is_name(&name) { Ok(name) } else { Err(Problem::bad_request(field, hint())) }
}

/// A request to turn tokens on or off.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AuthSwitch {
    /// False deletes all roles and tokens, and opens the cluster to everybody.
    pub(crate) enabled: bool,
}

/// The result of turning tokens on or off.
#[derive(Serialize, ToSchema)]
pub(crate) struct AuthSwitched {
    pub(crate) enabled: bool,
    /// The id of the first token.
    #[schema(required)]
    pub(crate) id: Option<u64>,
    /// Its secret, which is told only this once. It has the role `admin`.
    #[schema(required)]
    pub(crate) token: Option<String>,
    pub(crate) index: u64,
}

/// The result of a deletion.
#[derive(Serialize, ToSchema)]
pub(crate) struct AuthChanged {
    /// The index from which on it is in force.
    pub(crate) index: u64,
}

/// A right to keys or locks. Writing includes reading.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Right {
    None,
    Read,
    Write,
}

/// A right to the cluster. `admin` is for members, settings, the log, snapshots, roles and tokens.
/// `backup` lets a role take and download backups, and does not include `read`.
#[derive(Clone, Copy, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum ClusterRight {
    #[default]
    None,
    Read,
    Admin,
    Backup,
}

/// Implements the conversion to a type that has the same variants.
macro_rules! alike {
    ($from:ty => $to:ty: $($variant:ident),*) => {
        impl From<$from> for $to {
            fn from(right: $from) -> Self {
                match right { $(<$from>::$variant => Self::$variant),* }
            }
        }
    };
}
alike!(Right => access::Right: None, Read, Write);
alike!(access::Right => Right: None, Read, Write);
alike!(access::ClusterRight => ClusterRight: None, Read, Admin);

/// The rights below a prefix. Within a role, the longest prefix that names a right decides.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Rule {
    /// The prefix of keys and of names of locks; empty for all. It has no `*`, and no white space
    /// at either end.
    prefix: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix_encoding: Option<Encoding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<Right>,
    #[serde(skip_serializing_if = "Option::is_none")]
    locks: Option<Right>,
}

/// The rights of a role. It has none that are left out.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewRole {
    /// The name in the path, so that a role can be sent back as it was read.
    name: Option<String>,
    /// At most 64 rules.
    #[serde(default)]
    #[schema(value_type = Vec<Rule>)]
    rules: Vec<Object<Rule>>,
    /// True to allow sessions, which locks, watches and native clients need.
    #[serde(default)]
    sessions: bool,
    #[serde(default)]
    cluster: ClusterRight,
}

impl NewRole {
    pub(crate) fn checked(self, name: &str) -> Result<access::Role, Problem> {
        if self.name.is_some_and(|own| own != name) {
            return Err(Problem::bad_request("name", "it and the path differ"));
        }
        if self.rules.len() > RULES {
            return Err(Problem::bad_request("rules", format!("give at most {RULES}")));
        }
        let mut rules: Vec<access::Rule> = Vec::new();
        for (at, Object(rule)) in self.rules.into_iter().enumerate() {
            let wrong = |detail: &str| Problem::bad_request(&format!("rules[{at}]"), detail);
            let prefix = text::bytes(rule.prefix, rule.prefix_encoding).map_err(wrong)?;
            let (keys, locks) = (rule.keys.map(Into::into), rule.locks.map(Into::into));
            if prefix.len() > PREFIX_BYTES {
                return Err(wrong(&format!("a prefix has at most {PREFIX_BYTES} bytes")));
            }
            access::check_literal(&prefix).map_err(|why| wrong(&why))?;
            if keys.is_none() && locks.is_none() {
                return Err(wrong("name a right for keys, for locks, or both"));
            }
            let mut same = rules.iter().filter(|other| other.prefix == prefix);
            if same.any(|other| other.keys.and(keys).or(other.locks.and(locks)).is_some()) {
                return Err(wrong("an earlier rule names this right for the same prefix"));
            }
            rules.push(access::Rule { prefix, keys, locks });
        }
        let (cluster, backup) = match self.cluster {
            ClusterRight::None => (access::ClusterRight::None, false),
            ClusterRight::Read => (access::ClusterRight::Read, false),
            ClusterRight::Admin => (access::ClusterRight::Admin, false),
            ClusterRight::Backup => (access::ClusterRight::None, true),
        };
        Ok(access::Role { rules, sessions: self.sessions, cluster, backup })
    }
}

/// A named set of rights.
#[derive(Serialize, ToSchema)]
pub(crate) struct Role {
    name: String,
    rules: Vec<Rule>,
    sessions: bool,
    cluster: ClusterRight,
}

impl From<(&str, &access::Role)> for Role {
    fn from((name, role): (&str, &access::Role)) -> Self {
        let rules = role.rules.iter().map(|rule| {
            let (prefix, prefix_encoding) = text::owned(&rule.prefix);
            let (keys, locks) = (rule.keys.map(Into::into), rule.locks.map(Into::into));
            Rule { prefix, prefix_encoding, keys, locks }
        });
        let cluster = if role.backup { ClusterRight::Backup } else { role.cluster.into() };
        Self { name: name.into(), rules: rules.collect(), sessions: role.sessions, cluster }
    }
}

/// All roles, in the order of their names.
#[derive(Serialize, ToSchema)]
pub(crate) struct Roles {
    pub(crate) roles: Vec<Role>,
}

/// The caller and its rights.
#[derive(Serialize, ToSchema)]
pub(crate) struct Principal {
    /// False if tokens are off. Everybody then has all rights.
    enabled: bool,
    /// The id of the caller's token.
    #[schema(required)]
    id: Option<u64>,
    #[schema(required)]
    name: Option<String>,
    roles: Vec<String>,
    /// The rest of the token's lifetime in milliseconds; null if it has no end.
    #[schema(required)]
    expires_in_ms: Option<u64>,
    sessions: bool,
    cluster: ClusterRight,
    /// True if it may take backups. `cluster` is never `backup` here.
    backup: bool,
    /// The rights of each of its roles.
    rights: Vec<Role>,
    /// The last matching item turns a log time into a date.
    #[schema(required = false)]
    time_lags: Vec<TimeLag>,
}

impl Principal {
    pub(crate) fn new(
        access: &Access,
        token: Option<&access::Token>,
        time: u64,
        time_lags: Vec<TimeLag>,
    ) -> Result<Self, AccessError> {
        let id = token.map(|token| token.id);
        let all = access.rights(id.unwrap_or(ANONYMOUS), time)?;
        let roles = token.map_or_else(Vec::new, |token| token.roles.clone());
        let rights = roles.iter().filter_map(|name| Some((&**name, access.role(name)?).into()));
        Ok(Self {
            enabled: access.is_enabled(),
            id,
            name: token.map(|token| token.name.to_string()),
            rights: rights.collect(),
            time_lags,
            roles,
            expires_in_ms: token.and_then(|token| token.end).map(|end| end.saturating_sub(time)),
            sessions: all.sessions(),
            cluster: all.cluster().into(),
            backup: all.backup(),
        })
    }
}
