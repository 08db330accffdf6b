//! `copycat auth issuer`

use super::call;
use crate::cli::http::client::segment;
use crate::cli::output::items::shown;
use crate::cli::{Failure, Target, input};
use clap::Subcommand;
use copycat_api::auth::AuthChanged;
use copycat_api::tokens::{self, Issuers};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The maximum size of a file with keys in bytes.
const FILE_BYTES: u64 = 1 << 20;

#[derive(Subcommand)]
pub(super) enum Issuer {
    /// Names an issuer of JWTs, or replaces it
    #[command(
        after_help = "The servers fetch its keys from the URL, and again as they change. If \
        they cannot reach it, give the keys with --jwks, and put the issuer again when it has new \
        ones.\n\nExample:\n  copycat auth issuer put github --url \
        https://token.actions.githubusercontent.com --audience copycat"
    )]
    Put {
        /// Name of the issuer
        name: String,
        /// Claim iss of its JWTs
        #[arg(long)]
        url: String,
        /// Claim aud of the JWTs that are meant for this cluster
        #[arg(long)]
        audience: String,
        /// File with its public keys, as a JWK Set; `-` for standard input
        #[arg(long, value_name = "FILE")]
        jwks: Option<PathBuf>,
        /// Claim with the name of the person, such as email; it becomes the author of changes
        #[arg(long, value_name = "CLAIM")]
        name_claim: Option<String>,
        /// Offer its login on the dashboard's sign-in page; the audience is the client's id
        #[arg(long)]
        sign_in: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Lists the issuers, and says whether their keys can be fetched
    #[command(after_help = "Example:\n  copycat auth issuer list")]
    List(Target),
    /// Deletes an issuer to which no token is bound
    #[command(after_help = "Example:\n  copycat auth issuer delete github")]
    Delete {
        /// Name of the issuer
        name: String,
        #[command(flatten)]
        target: Target,
    },
}

fn read_keys(path: &Path) -> Result<Value, Failure> {
    let text = input::read_text(path, FILE_BYTES, "the keys")?;
    let failure =
        |e| input::failure(path, format!(r#"it is no JWK Set like {{"keys": [...]}}: {e}"#));
    serde_json::from_str(&text).map(Value::Object).map_err(failure)
}

fn line(issuer: &tokens::Issuer) -> String {
    let tokens::Issuer { name, url, audience, name_claim, sign_in, fetched, keys, error } = issuer;
    let source = if *fetched { "fetched" } else { "given" };
    let error =
        error.as_ref().map(|error| format!("\tfailed: {}", shown(error))).unwrap_or_default();
    let names = name_claim.as_ref().map(|claim| format!("\tnames by {}", shown(claim)));
    let options = names.unwrap_or_default() + if *sign_in { "\tsign-in" } else { "" };
    format!("{name}\t{}\t{}\tkeys {source}: {keys}{options}{error}", shown(url), shown(audience))
}

impl Issuer {
    pub(super) fn run(self) -> Result<(), Failure> {
        let path = |name: &str| format!("/issuers/{}", segment(name.as_bytes()));
        match self {
            Self::Put { name, url, audience, jwks, name_claim, sign_in, target } => {
                let jwks = jwks.as_deref().map(read_keys).transpose()?;
                let mut issuer = json!({ "url": url, "audience": audience, "jwks": jwks });
                // During an upgrade, a server of the previous release refuses these fields.
                if name_claim.is_some() || sign_in {
                    issuer["name_claim"] = name_claim.into();
                    issuer["sign_in"] = sign_in.into();
                }
                call(&target, "PUT", &path(&name), Some(issuer), line)
            }
            Self::List(target) => call(&target, "GET", "/issuers", None, |all: &Issuers| {
                let lines = Vec::from_iter(all.issuers.iter().map(line));
                if lines.is_empty() { "There are no issuers.".into() } else { lines.join("\n") }
            }),
            Self::Delete { name, target } => {
                call(&target, "DELETE", &path(&name), None, |_: &AuthChanged| {
                    format!("issuer {name} is deleted")
                })
            }
        }
    }
}
