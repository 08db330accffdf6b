//! The variables with which a child process reaches the cluster of its parent.

use crate::cli::Endpoints;
use std::ffi::OsString;
use std::process::Command;

/// Passes the endpoints, the token and the certificates on to a child.
pub(in crate::cli) fn connect(child: &mut Command, cluster: &Endpoints) {
    // A flag may have overruled these.
    child.env_remove("COPYCAT_CA").env_remove("COPYCAT_TLS");
    for (name, value) in cluster.variables() {
        match value.is_empty() {
            true => child.env_remove(name),
            false => child.env(name, value),
        };
    }
    let has_ca = cluster.trust.variables().any(|(name, _)| name == "COPYCAT_CA");
    for (name, path) in cluster.trust.variables() {
        // The child may change its directory.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
        // The client packages know the CA's file only, not the directory.
        if !has_ca && path.join("ca.crt").exists() {
            child.env("COPYCAT_CA", path.join("ca.crt"));
        }
        child.env(name, path);
    }
}

/// A command line with its environment.
pub(in crate::cli) struct Invocation<'a> {
    pub(in crate::cli) command: &'a [OsString],
    /// The cluster that it may call with this process's token.
    pub(in crate::cli) cluster: Option<&'a Endpoints>,
    pub(in crate::cli) variables: &'a [(&'a str, OsString)],
}
