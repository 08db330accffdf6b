//! A role and its rules.

use super::error::{ClusterRight, Right};
use bincode::{Decode, Encode};

/// The rights below a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Rule {
    /// The prefix; empty for all names.
    pub prefix: Vec<u8>,
    /// The right to keys. With `None`, a rule with a shorter prefix decides.
    pub keys: Option<Right>,
    /// The right to locks. With `None`, a rule with a shorter prefix decides.
    pub locks: Option<Right>,
}

/// A set of rights.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    /// The rights to keys and locks.
    pub rules: Vec<Rule>,
    /// True if sessions may be registered and used.
    pub sessions: bool,
    /// The right to the cluster.
    pub cluster: ClusterRight,
    /// True if backups may be taken and downloaded, as administrators always may.
    pub backup: bool,
}

impl Role {
    /// Returns the role that has all rights.
    #[must_use]
    pub fn admin() -> Self {
        let all = Some(Right::Write);
        let rules = vec![Rule { prefix: Vec::new(), keys: all, locks: all }];
        Self { rules, sessions: true, cluster: ClusterRight::Admin, backup: false }
    }
}

/// Refuses the prefix of a rule or a quota that looks like a pattern or a slip. It would match
/// nothing, and so neither deny nor limit anything.
///
/// # Errors
/// Returns the reason, with the prefix that was probably meant.
pub fn check_literal(prefix: &[u8]) -> Result<(), String> {
    let Ok(text) = str::from_utf8(prefix) else { return Ok(()) };
    let is_blank = |c: char| {
        c.is_whitespace() || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
    };
    match (text.split_once('*'), text.trim_matches(is_blank)) {
        (Some((meant, _)), _) => Err(format!(
            "* is not a wildcard in {text:?}: the prefix {meant:?} covers all names that begin \
             with it"
        )),
        (None, meant) if meant != text => {
            Err(format!("the prefix {text:?} begins or ends with white space: write {meant:?}"))
        }
        _ => Ok(()),
    }
}
