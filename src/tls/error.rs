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

/// Describes a fault of a certificate that has nothing to do with its CA or its key.
pub(crate) fn flaw(error: &webpki::Error) -> String {
    use webpki::Error as E;
    let what = match error {
        E::UnsupportedCertVersion => {
            "is X.509 version 1, which is unsupported: issue it with a subjectAltName"
        }
        E::CaUsedAsEndEntity => "is that of a CA, which is unsupported: issue one with CA:FALSE",
        E::EndEntityUsedAsCa => "has an issuer that lacks CA:TRUE",
        E::UnsupportedCriticalExtension => "has an unsupported critical extension",
        E::NameConstraintViolation => "has a name that the name constraints of its CA forbid",
        E::PathLenConstraintViolated => "has more intermediate CAs than their path length allows",
        other => return format!("the certificate is invalid or unsupported ({other})"),
    };
    format!("the certificate {what}")
}

/// Adds the likely cause and its remedy to an error of a TLS connection. The kind becomes
/// `ConnectionRefused` if the other side has refused the certificate, and thus read no request.
#[must_use]
pub fn explain(error: io::Error) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|e| e.downcast_ref::<Error>()) else { return error };
    let text: &str = match cause {
        Error::InvalidCertificate(CertificateError::Other(other)) => {
            &other.0.downcast_ref().map_or_else(|| other.to_string(), flaw)
        }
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
        Error::AlertReceived(Alert::UnknownCA) => {
            "it does not trust the CA of the certificate that it was shown: use one of its CA"
        }
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the certificate that it was shown has expired: renew that certificate"
        }
        Error::AlertReceived(Alert::DecryptError) => {
            "it cannot verify the certificate that it was shown: the signature is unsupported \
             (SHA-1, ECDSA with SHA-512, a CA with P-521 or a short RSA key), or is by another CA \
             of the same name"
        }
        Error::AlertReceived(Alert::UnsupportedCertificate) => {
            "the certificate that it was shown is unsupported, or not for client authentication"
        }
        Error::AlertReceived(Alert::HandshakeFailure | Alert::InsufficientSecurity) => {
            "it refused the TLS handshake: its key (such as P-521, Ed448 or RSA-PSS) or its \
             ciphers are unsupported here, or it requires a client certificate"
        }
        Error::AlertReceived(Alert::ProtocolVersion) => "it supports neither TLS 1.2 nor TLS 1.3",
        Error::InvalidMessage(_) => "it does not speak TLS: start it with --tls",
        _ => return error,
    };
    // These alerts are sent during a handshake only.
    let is_refused = matches!(cause, Error::AlertReceived(_));
    io::Error::new(if is_refused { io::ErrorKind::ConnectionRefused } else { error.kind() }, text)
}
