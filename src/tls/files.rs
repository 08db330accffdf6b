//! The files with certificates and keys.

use crate::error::TlsError;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The name of the CA bundle in a directory.
pub(crate) const CA: &str = "ca.crt";
/// The maximum size of a file in bytes.
const LARGEST: u64 = 64 << 20;

/// The paths of the PEM files of a server or a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificates of all trusted CAs.
    pub ca: PathBuf,
    /// The own certificate, followed by those of intermediate CAs, and its key. A client may have
    /// none.
    pub own: Option<(PathBuf, PathBuf)>,
}

/// The bytes of these files.
#[derive(PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) ca: Vec<u8>,
    pub(crate) own: Option<(Vec<u8>, Vec<u8>)>,
}

impl TlsFiles {
    /// Returns the files `ca.crt`, `server.crt` and `server.key` of a directory.
    pub fn server(directory: impl AsRef<Path>) -> Self {
        let file = |name| directory.as_ref().join(name);
        Self { ca: file(CA), own: Some((file("server.crt"), file("server.key"))) }
    }

    /// Returns the file `ca.crt` of a directory, with `client.crt` and `client.key` if one of them
    /// exists.
    pub fn client(directory: impl AsRef<Path>) -> Self {
        let file = |name| directory.as_ref().join(name);
        let certificate = file("client.crt");
        let key = file("client.key");
        let exists = certificate.exists() || key.exists();
        Self { ca: file(CA), own: exists.then_some((certificate, key)) }
    }

    /// Returns the files of a client that has no certificate.
    pub fn ca(file: impl Into<PathBuf>) -> Self {
        Self { ca: file.into(), own: None }
    }

    pub(crate) fn read(&self) -> Result<Contents, TlsError> {
        let own = self.own.as_ref().map(|(certificate, key)| Ok((read(certificate)?, read(key)?)));
        Ok(Contents { ca: read(&self.ca)?, own: own.transpose()? })
    }
}

/// Reads a PEM file, without the byte order marks and the indentation that would hide a block.
pub(crate) fn read(file: &Path) -> Result<Vec<u8>, TlsError> {
    let text = File::open(file).and_then(|it| copycat_text::read(it, LARGEST));
    let text = text.map_err(|e| match e.kind() {
        std::io::ErrorKind::NotFound => {
            TlsError::of(file, "there is no such file; `copycat cert` makes certificates")
        }
        _ => TlsError::of(file, e),
    })?;
    let lines = text.split('\n').map(|line| copycat_text::unmarked(line).trim_ascii());
    Ok(lines.collect::<Vec<_>>().join("\n").into())
}

/// Returns the certificates in the bytes of a file, at least one.
pub(crate) fn certificates(
    file: &Path,
    bytes: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| {
        TlsError::of(file, "it is incomplete, or holds no certificate in the PEM format")
    })
}
