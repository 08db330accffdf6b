//! The flags about tokens, of servers and of clients.

use crate::cli::output::out;
use clap::Args;
use copycat::server::{Builder, Server};
use copycat::store::Store;
use std::ffi::OsString;
use std::path::PathBuf;

/// The options of a server for tokens and the audit log.
#[derive(Args)]
pub(in crate::cli) struct Tokens {
    /// Refuse clients without a token; if there is none yet, one server prints the first
    #[arg(long, env = "COPYCAT_AUTH")]
    pub(in crate::cli) auth: bool,
    /// File to which a line of JSON is appended for each mutation and refusal
    #[arg(long, env = "COPYCAT_AUDIT", value_name = "FILE")]
    audit: Option<PathBuf>,
    /// Maximum number of connections of one token
    #[arg(long, env = "COPYCAT_CONNECTIONS_PER_TOKEN", value_name = "N", default_value_t = 4096,
          value_parser = clap::value_parser!(u32).range(1..))]
    connections_per_token: u32,
}

impl Tokens {
    pub(in crate::cli) fn apply(&self, server: Builder<Store>) -> Builder<Store> {
        let most = usize::try_from(self.connections_per_token).unwrap_or(usize::MAX);
        let server = server.await_tokens(self.auth).connections_per_token(most);
        self.audit.iter().fold(server, Builder::audit)
    }

    /// With `--auth`, turns tokens on as soon as there is a leader, and prints the first one. It
    /// goes to standard output, which is not the log.
    pub(in crate::cli) fn enable(&self, server: &Server<Store>) {
        if !self.auth {
            return;
        }
        let enabling = server.enable_tokens();
        // The token is never dropped, so this may wait long for a reader.
        std::thread::spawn(|| {
            let tell = |secret| {
                let line = format!("The admin token, shown only once: {secret}\n");
                out::write_stdout(line.as_bytes())
            };
            match copycat_runtime::block_on(enabling).map(|secret| secret.map(tell)) {
                Ok(None | Some(Ok(()))) | Err(copycat::Error::Closed) => {}
                Ok(Some(Err(_))) => tracing::error!(
                    "the admin token is lost, since standard output cannot be written: make \
                     another with copycat auth recover"
                ),
                Err(e) => tracing::error!(
                    "tokens cannot be turned on, so this server refuses all clients: {e}; then \
                     start it again"
                ),
            }
        });
    }
}

/// Checks the secret of a token. An empty one stands for none.
pub(in crate::cli) fn secret(text: &str) -> Result<String, &'static str> {
    let secret = super::variables::bare(text);
    let is_word = secret.len() < 256 && secret.bytes().all(|b| b.is_ascii_graphic());
    if is_word { Ok(secret.into()) } else { Err("a token is one word that begins with ct_") }
}

/// Returns a command line in which `--token` with a number is `--lock-token`. The flag takes both
/// kinds of token, and no secret is a number.
pub(in crate::cli) fn sort_out(mut line: Vec<OsString>) -> Vec<OsString> {
    let is_number = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_digit());
    let flags = line.iter().position(|word| word == "--").unwrap_or(line.len());
    for at in 0..flags {
        let word = |at: usize| line.get(at).and_then(|word| word.to_str()).unwrap_or_default();
        let Some(rest) = word(at).strip_prefix("--token") else { continue };
        if rest.strip_prefix('=').or(rest.is_empty().then(|| word(at + 1))).is_some_and(is_number) {
            line[at] = format!("--lock-token{rest}").into();
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_tokens_of_locks() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        assert_eq!(
            sort_out(words("put --token 5 --token=6 --token ct_7 --tokens 8 -- --token 9")),
            words("put --lock-token 5 --lock-token=6 --token ct_7 --tokens 8 -- --token 9")
        );
    }
}
