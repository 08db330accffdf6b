//! TLS for Copycat's servers and clients, on rustls.
//!
//! [`Tls`] holds the certificates of one side, and replaces them when their files change. A
//! [`Stream`] is a connection that ends as soon as the other side's [`Certificate`] would no longer
//! be accepted. `docs/tls.md` describes the rules for operators.
//!
//! This crate touches the files of certificates and the streams that it is given. It opens no
//! socket.

mod algorithms;
mod certificate;
mod error;
mod files;
#[cfg(feature = "issue")]
pub mod issue;
mod key;
mod loaded;
mod server_config;
#[cfg(feature = "issue")]
mod signer;
mod stream;
mod tls;

pub use certificate::{Certificate, server_name};
pub use error::{TlsError, explain};
pub use files::TlsFiles;
pub use rustls;
pub use stream::Stream;
pub use tls::Tls;
