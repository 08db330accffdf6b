//! Private keys, and the reasons why one cannot be used.

use crate::algorithms::{KEYS, provider, unsupported_for_signing};
use crate::error::{TlsError, flaw};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use std::path::Path;
use std::sync::Arc;

/// Parses a key in PKCS #8, PKCS #1 or SEC 1. Its certificate tells the type of an unsupported one.
pub(crate) fn parse(
    file: &Path,
    pem: &[u8],
    certificate: &CertificateDer<'_>,
) -> Result<Arc<dyn SigningKey>, TlsError> {
    let unusable = |otherwise: &str| match unsupported_for_signing(certificate) {
        Some(kind) => TlsError::of(file, format!("it is an unsupported key ({kind}): {KEYS}")),
        None => TlsError::of(file, otherwise),
    };
    let key = PrivateKeyDer::from_pem_slice(pem)
        .map_err(|_| unusable("it holds no key in the PEM format without a password"))?;
    provider().key_provider.load_private_key(key).map_err(|_| {
        unusable(&format!(
            "it is damaged or unsupported: {KEYS}; an EC key must include its uncompressed public \
             key, and an RSA key needs two primes and an exponent of at least 65537"
        ))
    })
}

/// Joins the chain in `file` with the key of its first certificate.
pub(crate) fn certified(
    file: &Path,
    chain: Vec<CertificateDer<'static>>,
    key_file: &Path,
    pem: &[u8],
) -> Result<CertifiedKey, TlsError> {
    let key = parse(key_file, pem, &chain[0])?;
    webpki::EndEntityCert::try_from(&chain[0]).map_err(|e| TlsError::of(file, flaw(&e)))?;
    let fits = |it: &CertificateDer<'static>| {
        CertifiedKey::new(vec![it.clone()], key.clone()).keys_match().is_ok()
    };
    match chain.iter().position(fits) {
        Some(0) => Ok(CertifiedKey::new(chain, key)),
        Some(_) => {
            let why = format!("the certificate for {} must come first", key_file.display());
            Err(TlsError::of(file, why))
        }
        None => {
            let why = format!("it is not the key of {}: replace both", file.display());
            Err(TlsError::of(key_file, why))
        }
    }
}
