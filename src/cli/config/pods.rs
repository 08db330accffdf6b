//! The ids and addresses of the pods of a StatefulSet, which follow from the name of one.

use crate::cli::Failure;
use copycat_engine::MEMBERS;
use std::collections::BTreeMap;

/// A peer address of the form `SET-ORDINAL.DOMAIN:PORT`.
pub(in crate::cli) struct Pod<'a> {
    set: &'a str,
    /// The ordinal plus 1.
    pub(in crate::cli) id: u64,
    /// The domain, if any, and the port.
    rest: &'a str,
}

impl<'a> Pod<'a> {
    pub(in crate::cli) fn at(address: &'a str) -> Result<Self, Failure> {
        let parse = || {
            let (name, rest) = address.split_at(address.find(['.', ':'])?);
            let (set, digits) = name.rsplit_once('-')?;
            let ordinal = (0..MEMBERS as u64).find(|ordinal| ordinal.to_string() == digits)?;
            Some(Self { set, id: ordinal + 1, rest })
        };
        parse().ok_or_else(|| {
            let text = format!(
                "--replicas takes the id from the pod's name, and {address:?} has no ordinal \
                 below {MEMBERS}: give --advertise-peer NAME-0.DOMAIN:PORT"
            );
            Failure::with_code(text, 2)
        })
    }

    /// Returns the ids and peer addresses of the other pods.
    pub(in crate::cli) fn others(&self, replicas: u64) -> BTreeMap<u64, String> {
        let ids = (1..=replicas).filter(|&id| id != self.id);
        ids.map(|id| (id, format!("{}-{}{}", self.set, id - 1, self.rest))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinal_ends_the_first_label() {
        let pods = |address| Pod::at(address).ok().map(|pod| (pod.id, pod.others(2)));
        assert_eq!(pods("a-7-1.b-3:9"), Some((2, [(1, "a-7-0.b-3:9".into())].into())));
        assert_eq!(pods("a-2:9"), Some((3, [(1, "a-0:9".into()), (2, "a-1:9".into())].into())));
        for bad in ["a:9", "a-:9", "a-01:9", "a-+1:9", "a-64:9", "a.b-1:9", "$(POD_NAME).a:9"] {
            assert_eq!(pods(bad), None, "{bad}");
        }
    }
}
