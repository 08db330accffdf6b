//! Roles, and the rights of the caller.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::fields::Name;
use crate::text::{self, Encoding};
use copycat_protocol::access::{self, ANONYMOUS, Access, AccessError};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

/// The result of turning tokens on or off.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AuthSwitched {
    pub enabled: bool,
    /// The id of the first token.
    #[schema(required)]
    pub id: Option<u64>,
    /// Its secret, which is told only this once. It has the role `admin`.
    #[schema(required)]
    pub token: Option<String>,
    pub index: u64,
}

/// The result of a deletion.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AuthChanged {
    /// The index from which on it is in force.
    pub index: u64,
}

/// A right to keys or locks. Writing includes reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Right {
    None,
    Read,
    Write,
}

/// A right to the cluster. `admin` is for members, settings, the log, snapshots, roles and tokens.
/// `backup` lets a role take and download backups, and does not include `read`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClusterRight {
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
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The prefix of keys and of names of locks; empty for all. It has no `*`, and no white space
    /// at either end.
    pub prefix: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix_encoding: Option<Encoding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Right>)]
    pub keys: Option<Name<Right>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Right>)]
    pub locks: Option<Name<Right>>,
}

/// Reads rules that may have fields of a later release, although the schema, which requests share,
/// allows none. serde passes a flattened struct only the fields that it has.
fn rules<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Rule>, D::Error> {
    #[derive(Deserialize)]
    struct Extensible {
        #[serde(flatten)]
        rule: Rule,
    }
    Ok(Vec::<Extensible>::deserialize(from)?.into_iter().map(|it| it.rule).collect())
}

/// A named set of rights.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Role {
    pub name: String,
    #[serde(deserialize_with = "rules")]
    pub rules: Vec<Rule>,
    pub sessions: bool,
    #[schema(value_type = ClusterRight)]
    pub cluster: Name<ClusterRight>,
}

impl From<(&str, &access::Role)> for Role {
    fn from((name, role): (&str, &access::Role)) -> Self {
        let rules = role.rules.iter().map(|rule| {
            let (prefix, prefix_encoding) = text::owned(&rule.prefix);
            let [keys, locks] =
                [rule.keys, rule.locks].map(|right| Some(Name::Known(right?.into())));
            Rule { prefix, prefix_encoding, keys, locks }
        });
        let cluster = if role.backup { ClusterRight::Backup } else { role.cluster.into() };
        Self {
            name: name.into(),
            rules: rules.collect(),
            sessions: role.sessions,
            cluster: cluster.into(),
        }
    }
}

/// All roles, in the order of their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Roles {
    pub roles: Vec<Role>,
}

/// From `term` on, a log time after `after_ms` is `lag_ms` behind the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TimeLag {
    pub term: u64,
    pub after_ms: u64,
    pub lag_ms: i64,
}

/// The caller and its rights.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Principal {
    /// False if tokens are off. Everybody then has all rights.
    pub enabled: bool,
    /// The id of the caller's token. Of those that a JWT matches, it is the oldest.
    #[schema(required)]
    pub id: Option<u64>,
    #[schema(required)]
    pub name: Option<String>,
    /// The name of the person, if the issuer of the JWT has a name claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub person: Option<String>,
    /// The names of all tokens whose rights the caller has.
    #[serde(default)]
    pub tokens: Vec<String>,
    /// The roles of those tokens.
    pub roles: Vec<String>,
    /// The milliseconds until the token ends, or the caller's JWT or rotated secret if that is
    /// earlier; null if none has an end.
    #[schema(required)]
    pub expires_in_ms: Option<u64>,
    pub sessions: bool,
    #[schema(value_type = ClusterRight)]
    pub cluster: Name<ClusterRight>,
    /// True if it may take backups. `cluster` is never `backup` here.
    pub backup: bool,
    /// The rights of each of its roles.
    pub rights: Vec<Role>,
    /// The last matching item turns a log time into a date.
    #[serde(default)]
    #[schema(required = false)]
    pub time_lags: Vec<TimeLag>,
}

impl Principal {
    /// Describes the caller with a token, or without one, at a log time.
    pub fn new(
        access: &Access,
        bearer: Option<&access::Bearer>,
        time: u64,
        time_lags: Vec<TimeLag>,
    ) -> Result<Self, AccessError> {
        let all = access.rights_of(bearer.map_or(&[ANONYMOUS], |bearer| bearer.tokens()), time)?;
        let tokens = Vec::from_iter(all.by_token().filter_map(|(id, _)| access.token(id)));
        let token = tokens.first();
        let mut roles = Vec::new();
        for role in tokens.iter().flat_map(|token| &token.roles) {
            if !roles.contains(role) {
                roles.push(role.clone());
            }
        }
        let rights = roles.iter().filter_map(|name| Some((&**name, access.role(name)?).into()));
        Ok(Self {
            enabled: access.is_enabled(),
            id: token.map(|token| token.id),
            name: token.map(|token| token.name.to_string()),
            person: bearer.and_then(access::Bearer::person).map(String::from),
            tokens: tokens.iter().map(|token| token.name.to_string()).collect(),
            rights: rights.collect(),
            time_lags,
            roles,
            expires_in_ms: token.and_then(|token| token.end).map(|end| end.saturating_sub(time)),
            sessions: all.sessions(),
            cluster: Name::Known(all.cluster().into()),
            backup: all.backup(),
        })
    }
}
