//! The flags about tokens, of servers and of clients.

use crate::cli::Failure;
use crate::cli::output::out;
use clap::Args;
use copycat::{Builder, Server};
use copycat_protocol::access::{BEARER_BYTES, SECRET_DIGITS, SECRET_PREFIX, without_secrets};
use copycat_runtime::block_on;
use copycat_store::Store;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{IsTerminal, stdout};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The maximum size of a file with a token in bytes.
const FILE_BYTES: u64 = 4 * BEARER_BYTES as u64;

/// The time in which another server, which has a token or a terminal, may turn tokens on.
const OTHERS_TURN: Duration = Duration::from_secs(5);

fn no_destination() -> Failure {
    let text = "this server would have to make an admin token, and without a terminal it would end \
        up in a log. If the cluster has never had tokens, give --admin-token-file FILE, made with \
        `echo ct_$(openssl rand -hex 24)`. Otherwise, start the server once at a terminal";
    Failure::with_code(text, 2)
}

/// The options of a server for tokens and the audit log.
#[derive(Args)]
#[command(next_help_heading = "Tokens and the audit log")]
pub(in crate::cli) struct Tokens {
    /// Refuse clients without a token; if there is none yet, one server prints the first, and
    /// needs a terminal for that
    #[arg(long, env = "COPYCAT_AUTH")]
    auth: bool,
    /// File with the first admin token, as `echo ct_$(openssl rand -hex 24)` prints it. It implies
    /// --auth, and the token counts only if the cluster never had one
    #[arg(long, value_name = "FILE")]
    admin_token_file: Option<PathBuf>,
    /// The secret in that file, once it is checked.
    #[arg(skip)]
    supplied: OnceLock<String>,
    /// True once the server was stopped, because it may not print a token.
    #[arg(skip)]
    has_stopped: Arc<AtomicBool>,
    /// File to which a line of JSON is appended for each mutation and refusal
    #[arg(long, env = "COPYCAT_AUDIT", value_name = "FILE")]
    audit: Option<PathBuf>,
    /// Also log who is given the values of the keys under this prefix; repeat it for several, or
    /// give '' for all keys
    #[arg(
        long,
        env = "COPYCAT_AUDIT_READS",
        value_name = "PREFIX",
        value_delimiter = ',',
        requires = "audit"
    )]
    audit_reads: Vec<String>,
    /// Maximum number of connections of one token
    #[arg(long, env = "COPYCAT_CONNECTIONS_PER_TOKEN", value_name = "N", default_value_t = 4096,
          value_parser = clap::value_parser!(u32).range(1..))]
    connections_per_token: u32,
}

impl Tokens {
    pub(in crate::cli) fn are_required(&self) -> bool {
        self.auth || self.admin_token_file.is_some()
    }

    /// Reads and checks the supplied admin token. It must be called before a server starts.
    pub(in crate::cli) fn check(&self) -> Result<(), Failure> {
        let unread = self.admin_token_file.as_ref().filter(|_| self.supplied.get().is_none());
        let Some(path) = unread else { return Ok(()) };
        let secret = read(path).and_then(strong).map_err(|why| {
            // The token itself may stand in the place of its file.
            let text = without_secrets(format!("--admin-token-file {}: {why}", path.display()));
            Failure::with_code(text, 2)
        })?;
        self.supplied.get_or_init(|| secret);
        Ok(())
    }

    pub(in crate::cli) fn apply(&self, server: Builder<Store>) -> Builder<Store> {
        let most = usize::try_from(self.connections_per_token).unwrap_or(usize::MAX);
        let server = server.await_tokens(self.are_required()).connections_per_token(most);
        let server = self.audit_reads.iter().fold(server, Builder::audit_reads);
        self.audit.iter().fold(server, Builder::audit)
    }

    /// Fails if a new cluster would get a token that this server may not print.
    pub(in crate::cli) fn check_first_token(&self) -> Result<(), Failure> {
        let is_made = self.auth && self.admin_token_file.is_none();
        if is_made && !stdout().is_terminal() { Err(no_destination()) } else { Ok(()) }
    }

    /// Fails if [`enable`](Self::enable) has stopped the server.
    pub(in crate::cli) fn check_end(&self) -> Result<(), Failure> {
        if self.has_stopped.load(Ordering::Relaxed) { Err(no_destination()) } else { Ok(()) }
    }

    /// With `--auth`, turns tokens on as soon as there is a leader, and prints the first one unless
    /// it was supplied. Unless it `may_print`, it stops the server instead.
    pub(in crate::cli) fn enable(&self, server: &Server<Store>, may_print: bool) {
        if !self.are_required() && !server.lacks_first_token() {
            return;
        }
        let supplied = self.supplied.get().map(String::as_str);
        let enabling = server.enable_tokens_with(supplied);
        let [now, later] = [(); 2].map(|()| server.needs_new_token(supplied.is_some()));
        let stopper = server.stopper();
        let has_stopped = self.has_stopped.clone();
        // The token is never dropped, so this may wait long for a reader.
        std::thread::spawn(move || {
            if !may_print && block_on(now) != Ok(false) {
                std::thread::sleep(OTHERS_TURN);
                match block_on(later) {
                    Ok(false) => {}
                    Ok(true) => {
                        has_stopped.store(true, Ordering::Relaxed);
                        return stopper.stop();
                    }
                    Err(_) => return,
                }
            }
            let tell = |secret| {
                let line = format!("The admin token, shown only once: {secret}\n");
                out::write_stdout(line.as_bytes())
            };
            match block_on(enabling).map(|secret| secret.map(tell)) {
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
    let is_word = secret.len() <= BEARER_BYTES && secret.bytes().all(|b| b.is_ascii_graphic());
    if is_word {
        Ok(secret.into())
    } else {
        Err("a token is one word that begins with ct_, or a JWT of up to 8 KiB")
    }
}

/// Returns the secret in a file.
pub(in crate::cli) fn read(path: &Path) -> Result<String, String> {
    let text = copycat_text::read_to_string(path, FILE_BYTES).map_err(|e| e.to_string())?;
    Some(secret(&text)?).filter(|it| !it.is_empty()).ok_or_else(|| "it is empty".into())
}

/// Checks that a secret looks like a generated one. Backups contain its unsalted hash, so it must
/// withstand guessing offline.
fn strong(secret: String) -> Result<String, String> {
    let digits = secret.strip_prefix(SECRET_PREFIX).unwrap_or_default().as_bytes();
    // Random digits have about 43 different pairs of neighbours, and a repeated word has few.
    let is_varied = digits.windows(2).collect::<BTreeSet<_>>().len() >= SECRET_DIGITS / 2;
    if digits.len() >= SECRET_DIGITS && digits.iter().all(u8::is_ascii_hexdigit) && is_varied {
        return Ok(secret);
    }
    Err(format!(
        "a token is ct_ and at least {SECRET_DIGITS} random hexadecimal digits: make one with \
         `echo ct_$(openssl rand -hex 24)`"
    ))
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
