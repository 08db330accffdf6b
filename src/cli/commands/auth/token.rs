//! `copycat auth token`

use super::{call, lines};
use crate::cli::http::client::Call;
use crate::cli::http::lease;
use crate::cli::output::items::shown;
use crate::cli::output::out;
use crate::cli::{Failure, Target, duration};
use clap::{Args, Subcommand};
use copycat_api::auth::AuthChanged;
use copycat_api::tokens::{self, CreatedToken, RotatedToken, Tokens};
use serde_json::{Map, json};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Subcommand)]
pub(super) enum Token {
    /// Creates a token and prints it; the cluster keeps only its hash
    #[command(after_help = "With --issuer, the token has no secret: each JWT of that issuer with \
        the claims acts as it.\n\nExamples:\n  copycat auth token create web --role app --ttl \
        90d\n  copycat auth token create pods --role app --issuer k8s --claim \
        sub=system:serviceaccount:shop:web")]
    Create(Create),
    /// Lists the tokens, without their secrets
    #[command(after_help = "Example:\n  copycat auth token list")]
    List(Target),
    /// Gives a token a new secret and prints it; its sessions and locks go on
    #[command(after_help = "Examples:\n  copycat auth token rotate 17\n  copycat auth token \
        rotate 17 --grace 0s")]
    Rotate {
        /// Id of the token, as the list shows it
        id: u64,
        /// Time for which its earlier secrets still work; 0s after a leak
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = grace)]
        grace: Duration,
        /// Lifetime of the token from now on [default: it keeps its end]
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        ttl: Option<Duration>,
        #[command(flatten)]
        target: Target,
    },
    /// Revokes a token
    #[command(after_help = "Example:\n  copycat auth token revoke 17")]
    Revoke {
        /// Id of the token, as the list shows it
        id: u64,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Args)]
pub(super) struct Create {
    /// Name in audit logs
    name: String,
    /// Role of the token
    #[arg(long = "role", value_name = "NAME", required = true, value_delimiter = ',')]
    roles: Vec<String>,
    /// Lifetime, such as 12h or 90d [default: until it is revoked]
    #[arg(long, value_parser = duration)]
    ttl: Option<Duration>,
    /// Maximum rate at each server
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    requests_per_second: Option<u32>,
    /// Issuer whose JWTs act as the token
    #[arg(long, value_name = "NAME", requires = "claims")]
    issuer: Option<String>,
    /// Claim that such a JWT must have; one must tell callers apart, as sub does
    #[arg(long = "claim", value_name = "KEY=VALUE", requires = "issuer", value_parser = claim,
        num_args = 1..)]
    claims: Vec<(String, String)>,
    #[command(flatten)]
    target: Target,
}

fn grace(text: &str) -> Result<Duration, String> {
    copycat_api::duration::parse_duration(text)
        .ok_or_else(|| "give a number with a unit: 0s, 10m, 1h".into())
}

fn claim(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("give KEY=VALUE, such as sub=web")?;
    Ok((name.into(), value.into()))
}

fn rounded(ms: u64) -> String {
    match ms / 1000 {
        seconds @ ..7200 => format!("{seconds}s"),
        seconds @ ..172_800 => format!("{}h", seconds / 3600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Describes a token by its id, its name, its roles and its end.
pub(super) fn line(id: u64, name: &str, roles: &[String], expires_in_ms: Option<u64>) -> String {
    let end = expires_in_ms.map_or("no end".into(), |ms| format!("ends in {}", rounded(ms)));
    format!("{id}\t{name}\t{}\t{end}", roles.join(","))
}

fn long_line(token: &tokens::Token) -> String {
    let date = |ms: Option<u64>| jiff::Timestamp::from_second((ms? / 1000).try_into().ok()?).ok();
    let claims = token.claims.iter().flatten();
    let claims: String = claims.map(|(name, value)| shown(&format!(" {name}={value}"))).collect();
    let parts = [
        Some(line(token.id, &token.name, &token.roles, token.expires_in_ms)),
        token.requests_per_second.map(|rate| format!("{rate}/s")),
        date(token.created_at_ms).map(|date| format!("created {date}")),
        Some(
            date(token.last_used_at_ms).map_or("no use seen".into(), |date| format!("used {date}")),
        ),
        token.grace_ms.map(|ms| format!("old secret ends in {}", rounded(ms))),
        token.issuer.as_ref().map(|issuer| format!("issuer {issuer}{claims}")),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join("\t")
}

impl Create {
    /// Warns if JWTs would match both this token and an existing one, and so act as neither.
    fn warn_of_overlap(&self, claims: &BTreeMap<String, String>) {
        let listed = self.target.client().call(&Call::new("GET", "/v1/auth/tokens"));
        let all: Tokens = listed.and_then(|it| it.parse()).unwrap_or_default();
        let covers = |a: &BTreeMap<String, String>, b: &BTreeMap<String, String>| {
            a.iter().all(|(name, value)| b.get(name) == Some(value))
        };
        for other in all.tokens {
            if other.issuer == self.issuer
                && other.claims.is_some_and(|it| covers(&it, claims) || covers(claims, &it))
            {
                let id = other.id;
                out::note(format_args!(
                    "warning: token {id} matches such JWTs too, so they are refused until one of \
                     the two is revoked"
                ));
            }
        }
    }

    fn run(self) -> Result<(), Failure> {
        let mut new = json!({
            "name": self.name,
            "roles": self.roles,
            "ttl": self.ttl.map(lease::text),
            "requests_per_second": self.requests_per_second,
        });
        let Some(issuer) = &self.issuer else {
            return call(&self.target, "POST", "/tokens", Some(new), |it: &CreatedToken| {
                it.token.clone()
            });
        };
        let claims = Map::from_iter(self.claims.iter().map(|(name, it)| (name.clone(), json!(it))));
        if claims.len() < self.claims.len() {
            let why = "--claim names a key twice: a JWT must have all claims, so create two tokens";
            return Err(Failure::with_code(why, 2));
        }
        self.warn_of_overlap(&self.claims.iter().cloned().collect());
        new["issuer"] = json!(issuer);
        new["claims"] = claims.into();
        let said = |it: &CreatedToken| format!("token {} is bound to the issuer {issuer}", it.id);
        call(&self.target, "POST", "/tokens", Some(new), said)
    }
}

impl Token {
    pub(super) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(),
            Self::List(target) => call(&target, "GET", "/tokens", None, |all: &Tokens| {
                lines(&Vec::from_iter(all.tokens.iter().map(long_line)))
            }),
            Self::Rotate { id, grace, ttl, target } => {
                let asked = json!({ "grace": lease::text(grace), "ttl": ttl.map(lease::text) });
                let path = format!("/tokens/{id}/rotate");
                call(&target, "POST", &path, Some(asked), |it: &RotatedToken| it.token.clone())
            }
            Self::Revoke { id, target } => {
                let said = |done: &AuthChanged| format!("token {id} is revoked at {}", done.index);
                call(&target, "DELETE", &format!("/tokens/{id}"), None, said)
            }
        }
    }
}
