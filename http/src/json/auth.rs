//! Shapes of roles, and of the caller.

use super::object::Object;
use crate::problem::Problem;
pub(crate) use copycat_api::auth::{AuthChanged, AuthSwitched, Principal, Role, Roles};
use copycat_api::auth::{ClusterRight, Right};
use copycat_api::text::{self, Encoding};
use copycat_protocol::access::{
    self, CERTIFICATE, COMMON_NAME_BYTES, NAME_BYTES, PREFIX_BYTES, RULES,
};
use serde::Deserialize;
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

/// Checks the name of an author: a token or a person.
pub(crate) fn author_name(given: String) -> Result<String, Problem> {
    if access::is_token_name(&given) || access::is_person_name(&given) {
        return Ok(given);
    }
    Err(Problem::bad_request("author", "give the name of a token or a person"))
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

/// A rule of a request. Unlike that of a response, it can have only the rights that this server
/// knows.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    prefix: String,
    prefix_encoding: Option<Encoding>,
    keys: Option<Right>,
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
    #[schema(value_type = Vec<copycat_api::auth::Rule>)]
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
            let keys = rule.keys.map(Into::into);
            let locks = rule.locks.map(Into::into);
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
