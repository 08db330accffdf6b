//! `copycat auth`: turns authentication on and off, and manages roles, tokens and issuers through
//! `/v1/auth`.

mod issuer;
mod token;

use super::recover::Recover;
use crate::cli::http::client::{Call, segment};
use crate::cli::output::out;
use crate::cli::{Failure, Target};
use clap::{Args, Subcommand};
use copycat_api::auth::{self as api, AuthSwitched, Principal, Roles};
use issuer::Issuer;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use token::Token;

#[derive(Args)]
#[command(after_help = "Example:\n  copycat auth enable")]
pub(in crate::cli) struct Auth {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Enables authentication, and prints the first admin token
    #[command(after_help = "Example:\n  export COPYCAT_TOKEN=$(copycat auth enable)")]
    Enable(Target),
    /// Disables authentication, and deletes all tokens and roles
    #[command(after_help = "Example:\n  copycat auth disable")]
    Disable(Target),
    /// Prints the name and the rights of the token in use
    #[command(after_help = "Example:\n  copycat auth whoami")]
    Whoami(Target),
    /// Shows and changes roles
    #[command(subcommand, after_help = "Example:\n  copycat auth role list")]
    Role(Role),
    /// Creates, lists, rotates and revokes tokens
    #[command(subcommand, after_help = "Example:\n  copycat auth token list")]
    Token(Token),
    /// Shows and changes the issuers whose JWTs can act as tokens
    #[command(subcommand, after_help = "Example:\n  copycat auth issuer list")]
    Issuer(Issuer),
    /// Replaces a lost admin token, from the data directories of a stopped majority
    #[command(
        after_help = "Makes a new cluster with all data, roles and tokens, as `copycat recover` \
                      does, and prints a further token with the role admin.\n\nExample:\n  copycat \
                      auth recover ./s1 ./s2 --to ./new --bootstrap 1=127.0.0.1:9700",
        mut_arg("to", |to| to.required(true))
    )]
    Recover(Recover),
}

#[derive(Subcommand)]
enum Role {
    /// Creates a role, or replaces all of its rights
    #[command(after_help = "The longest prefix decides. An empty prefix stands for all names.\n\n\
                            Example:\n  copycat auth role put app --keys app/=write --keys \
                            app/secret/=none --locks app-=write --sessions\n  copycat auth \
                            role put nightly --cluster backup")]
    Put(Put),
    /// Lists the roles with their rights
    #[command(after_help = "Example:\n  copycat auth role list")]
    List(Target),
    /// Deletes a role that no token has
    #[command(after_help = "Example:\n  copycat auth role delete app")]
    Delete {
        /// Name of the role
        name: String,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Args)]
struct Put {
    /// Name of the role
    name: String,
    /// Right to the keys with a prefix: none, read or write
    #[arg(long, value_name = "PREFIX=RIGHT", value_parser = rule)]
    keys: Vec<(String, String)>,
    /// Right to the locks with a prefix: none, read or write
    #[arg(long, value_name = "PREFIX=RIGHT", value_parser = rule)]
    locks: Vec<(String, String)>,
    /// Allow sessions, which locks, ephemeral keys and native clients need
    #[arg(long)]
    sessions: bool,
    /// Right to the cluster; admin is for members, the log, snapshots, roles and tokens, and
    /// backup only for `snapshot take` and `snapshot save`
    #[arg(long, value_name = "RIGHT", default_value = "none",
        value_parser = ["none", "read", "admin", "backup"])]
    cluster: String,
    #[command(flatten)]
    target: Target,
}

fn rule(text: &str) -> Result<(String, String), String> {
    match text.rsplit_once('=') {
        Some((prefix, right @ ("none" | "read" | "write"))) => Ok((prefix.into(), right.into())),
        _ => Err("give PREFIX=none, PREFIX=read or PREFIX=write".into()),
    }
}

/// Makes a call below `/v1/auth`, and prints its answer.
fn call<T: DeserializeOwned>(
    target: &Target,
    method: &str,
    path: &str,
    body: Option<Value>,
    text: impl FnOnce(&T) -> String,
) -> Result<(), Failure> {
    let path = format!("/v1/auth{path}");
    let body = body.map(|body| body.to_string().into_bytes());
    let answer = target.client().call(&Call { body, ..Call::new(method, &path) })?;
    let printed = target.print(&answer.expect(&[200, 201])?.received()?, text);
    if method == "GET" { printed } else { out::of_change(printed) }
}

/// Returns the lines of a list, which is empty only while tokens are off.
fn lines(lines: &[String]) -> String {
    if lines.is_empty() {
        "Tokens are off: every client has full access.".into()
    } else {
        lines.join("\n")
    }
}

/// Describes a role by the flags that create it.
fn role_line(role: &api::Role) -> String {
    let rules = role.rules.iter().flat_map(|rule| {
        let rights = [("keys", &rule.keys), ("locks", &rule.locks)].into_iter();
        rights.filter_map(|(kind, right)| {
            Some(format!(" --{kind} {}={}", json!(rule.prefix), right.as_ref()?))
        })
    });
    let sessions = if role.sessions { " --sessions" } else { "" };
    format!("{}{}{sessions} --cluster {}", role.name, String::from_iter(rules), role.cluster)
}

impl Auth {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let switch = |enabled: bool| Some(json!({ "enabled": enabled }));
        let secret = |made: &AuthSwitched| made.token.clone().unwrap_or_default();
        match self.command {
            Command::Enable(target) => call(&target, "POST", "", switch(true), secret),
            Command::Disable(target) => {
                call(&target, "POST", "", switch(false), |_: &AuthSwitched| lines(&[]))
            }
            Command::Whoami(target) => call(&target, "GET", "/self", None, |own: &Principal| {
                let mut name = own.name.clone().unwrap_or_default();
                name.extend(own.tokens.iter().skip(1).map(|other| format!(",{other}")));
                if let Some(person) = &own.person {
                    name = format!("{} via {name}", crate::cli::output::items::shown(person));
                }
                let token = own
                    .id
                    .filter(|_| own.enabled)
                    .map(|id| token::line(id, &name, &own.roles, own.expires_in_ms));
                lines(&Vec::from_iter(token.into_iter().chain(own.rights.iter().map(role_line))))
            }),
            Command::Role(Role::Put(Put { name, keys, locks, sessions, cluster, target })) => {
                let keys = keys.iter().map(|(at, right)| json!({ "prefix": at, "keys": right }));
                let locks = locks.iter().map(|(at, right)| json!({ "prefix": at, "locks": right }));
                let rules: Value = keys.chain(locks).collect();
                let role = json!({ "rules": rules, "sessions": sessions, "cluster": cluster });
                let path = format!("/roles/{}", segment(name.as_bytes()));
                call(&target, "PUT", &path, Some(role), role_line)
            }
            Command::Role(Role::List(target)) => {
                call(&target, "GET", "/roles", None, |all: &Roles| {
                    lines(&Vec::from_iter(all.roles.iter().map(role_line)))
                })
            }
            Command::Role(Role::Delete { name, target }) => {
                let path = format!("/roles/{}", segment(name.as_bytes()));
                call(&target, "DELETE", &path, None, |_: &api::AuthChanged| {
                    format!("role {name} is deleted")
                })
            }
            Command::Token(token) => token.run(),
            Command::Issuer(issuer) => issuer.run(),
            Command::Recover(recover) => recover.run(true),
        }
    }
}
