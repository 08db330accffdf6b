//! `copycat auth`

use super::recover::Recover;
use crate::cli::http::client::{Call, segment};
use crate::cli::output::out;
use crate::cli::{Failure, Target};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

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
    /// Creates, lists and revokes tokens
    #[command(subcommand, after_help = "Example:\n  copycat auth token list")]
    Token(Token),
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

#[derive(Subcommand)]
enum Token {
    /// Creates a token and prints it; the cluster keeps only its hash
    #[command(after_help = "Example:\n  copycat auth token create web --role app --ttl 90d")]
    Create {
        /// Name in audit logs
        name: String,
        /// Role of the token
        #[arg(long = "role", value_name = "NAME", required = true, value_delimiter = ',')]
        roles: Vec<String>,
        /// Lifetime, such as 12h or 90d [default: until it is revoked]
        #[arg(long, value_parser = crate::cli::duration)]
        ttl: Option<std::time::Duration>,
        /// Maximum rate at each server
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        requests_per_second: Option<u32>,
        #[command(flatten)]
        target: Target,
    },
    /// Lists the tokens, without their secrets
    #[command(after_help = "Example:\n  copycat auth token list")]
    List(Target),
    /// Revokes a token
    #[command(after_help = "Example:\n  copycat auth token revoke 17")]
    Revoke {
        /// Id of the token, as the list shows it
        id: u64,
        #[command(flatten)]
        target: Target,
    },
}

fn rule(text: &str) -> Result<(String, String), String> {
    match text.rsplit_once('=') {
        Some((prefix, right @ ("none" | "read" | "write"))) => Ok((prefix.into(), right.into())),
        _ => Err("give PREFIX=none, PREFIX=read or PREFIX=write".into()),
    }
}

/// Makes a call below `/v1/auth`, and prints its answer.
fn call(
    target: &Target,
    (method, path): (&str, &str),
    body: Option<Value>,
    text: impl FnOnce(&Value) -> String,
) -> Result<(), Failure> {
    let (path, body) = (format!("/v1/auth{path}"), body.map(|body| body.to_string().into_bytes()));
    let answer = target.client().call(&Call { body, ..Call::new(method, &path) })?;
    let printed = target.print(&answer.expect(&[200, 201])?.json()?, text);
    if method == "GET" { printed } else { out::of_change(printed) }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().into()
}

fn each(list: &Value, line: impl Fn(&Value) -> String) -> Vec<String> {
    list.as_array().into_iter().flatten().map(line).collect()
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
fn role_line(role: &Value) -> String {
    let rules = each(&role["rules"], |rule| {
        let flag = |kind| Some(format!(" --{kind} {}={}", rule["prefix"], rule[kind].as_str()?));
        ["keys", "locks"].into_iter().filter_map(flag).collect()
    });
    let sessions = if role["sessions"] == true { " --sessions" } else { "" };
    let (name, cluster) = (text(&role["name"]), text(&role["cluster"]));
    format!("{name}{}{sessions} --cluster {cluster}", rules.concat())
}

fn token_line(token: &Value) -> String {
    let end = token["expires_in_ms"].as_u64().map_or("no end".into(), |ms| match ms / 1000 {
        seconds @ ..7200 => format!("ends in {seconds}s"),
        seconds @ ..172_800 => format!("ends in {}h", seconds / 3600),
        seconds => format!("ends in {}d", seconds / 86_400),
    });
    let rate = token["requests_per_second"].as_u64().map(|rate| format!("\t{rate}/s"));
    let (name, roles) = (text(&token["name"]), each(&token["roles"], text).join(","));
    format!("{}\t{name}\t{roles}\t{end}{}", token["id"], rate.unwrap_or_default())
}

impl Auth {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let switch = |enabled: bool| Some(json!({ "enabled": enabled }));
        let secret = |made: &Value| text(&made["token"]);
        match self.command {
            Command::Enable(target) => call(&target, ("POST", ""), switch(true), secret),
            Command::Disable(target) => call(&target, ("POST", ""), switch(false), |_| lines(&[])),
            Command::Whoami(target) => call(&target, ("GET", "/self"), None, |own| {
                let token = (own["enabled"] == true).then(|| token_line(own));
                lines(&[Vec::from_iter(token), each(&own["rights"], role_line)].concat())
            }),
            Command::Role(Role::Put(Put { name, keys, locks, sessions, cluster, target })) => {
                let keys = keys.iter().map(|(at, right)| json!({ "prefix": at, "keys": right }));
                let locks = locks.iter().map(|(at, right)| json!({ "prefix": at, "locks": right }));
                let rules: Value = keys.chain(locks).collect();
                let role = json!({ "rules": rules, "sessions": sessions, "cluster": cluster });
                let path = format!("/roles/{}", segment(name.as_bytes()));
                call(&target, ("PUT", &path), Some(role), role_line)
            }
            Command::Role(Role::List(target)) => {
                call(&target, ("GET", "/roles"), None, |all| lines(&each(&all["roles"], role_line)))
            }
            Command::Role(Role::Delete { name, target }) => {
                let path = format!("/roles/{}", segment(name.as_bytes()));
                call(&target, ("DELETE", &path), None, |_| format!("role {name} is deleted"))
            }
            Command::Token(Token::Create { name, roles, ttl, requests_per_second, target }) => {
                let new = json!({
                    "name": name,
                    "roles": roles,
                    "ttl": ttl.map(|ttl| format!("{}ms", ttl.as_millis())),
                    "requests_per_second": requests_per_second,
                });
                call(&target, ("POST", "/tokens"), Some(new), secret)
            }
            Command::Token(Token::List(target)) => call(&target, ("GET", "/tokens"), None, |all| {
                lines(&each(&all["tokens"], token_line))
            }),
            Command::Token(Token::Revoke { id, target }) => {
                let said = |done: &Value| format!("token {id} is revoked at {}", done["index"]);
                call(&target, ("DELETE", &format!("/tokens/{id}")), None, said)
            }
            Command::Recover(recover) => recover.run(true),
        }
    }
}
