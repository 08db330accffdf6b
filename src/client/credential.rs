//! The source of a client's secret or JWT.

use super::token_function::TokenFunction;
use copycat_protocol::access::BEARER_BYTES;
use copycat_protocol::access::secret::Secret;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) enum Credential {
    Given(Secret),
    File(PathBuf),
    Function(Arc<TokenFunction>),
}

impl Credential {
    /// Returns the secret for the next connection. An error omits the path, which may be the secret
    /// by mistake.
    pub(super) async fn current(&self) -> io::Result<Secret> {
        let secret = match self.clone() {
            Self::Given(secret) => secret,
            Self::Function(function) => function.current().await?,
            Self::File(path) => {
                let read = move || copycat_text::read_to_string(&path, 2 * BEARER_BYTES as u64);
                let failed = |e| io::Error::other(format!("cannot read the token's file: {e}"));
                match copycat_runtime::spawn_blocking(read).await.map_err(failed)?.trim() {
                    "" => return Err(io::Error::other("the token's file is empty")),
                    text => Secret(text.into()),
                }
            }
        };
        match secret.0.len() {
            ..=BEARER_BYTES => Ok(secret),
            _ => Err(io::Error::other(format!("a token has at most {BEARER_BYTES} bytes"))),
        }
    }
}
