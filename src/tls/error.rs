//! Errors of files and of handshakes, in words that say what to do.

use rustls::{AlertDescription as Alert, CertificateError, Error};
use std::fmt::Display;
use std::io;
use std::path::Path;

/// The reason why certificates cannot be used or made, as one line that names the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    pub(crate) fn of(file: &Path, why: impl Display) -> Self {
        Self(format!("{}: {why}", file.display()))
    }
}

/// Adds the likely cause and its remedy to an error of a TLS connection. The kind becomes
/// `ConnectionRefused` if the other side has refused the certificate, and thus read no request.
#[must_use]
pub fn explain(error: io::Error) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|e| e.downcast_ref::<Error>()) else { return error };
    let text = match cause {
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => {
            "its certificate was issued by a CA that is not trusted here: name that CA with \
             --ca or --tls"
        }
        Error::InvalidCertificate(CertificateError::ExpiredContext { .. }) => {
            "its certificate has expired: renew it, or correct this machine's clock"
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            "it requires a client certificate: `copycat cert client` makes one for --tls"
        }
        Error::AlertReceived(Alert::UnknownCA | Alert::DecryptError) => {
            "it does not trust the CA of the certificate that it was shown: use one of its CA"
        }
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the certificate that it was shown has expired: renew that certificate"
        }
        Error::InvalidMessage(_) => "it does not speak TLS: start it with --tls",
        _ => return error,
    };
    // These alerts are sent during a handshake only.
    let is_refused = matches!(cause, Error::AlertReceived(_));
    io::Error::new(if is_refused { io::ErrorKind::ConnectionRefused } else { error.kind() }, text)
}
