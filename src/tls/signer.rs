//! The key of a CA. rcgen reads only PKCS #8, so rustls reads the key and signs for it.

use crate::error::TlsError;
use crate::files::read;
use rcgen::SignatureAlgorithm;
use rustls::SignatureScheme as Scheme;
use rustls::pki_types::CertificateDer;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};

pub(crate) struct Signer {
    /// Signing changes nothing in it.
    inner: AssertUnwindSafe<Box<dyn rustls::sign::Signer>>,
    algorithm: &'static SignatureAlgorithm,
    public: Vec<u8>,
}

impl Signer {
    /// Reads a key. The certificate is used only to explain an error.
    pub(crate) fn read(file: &Path, certificate: &CertificateDer<'_>) -> Result<Self, TlsError> {
        let key = crate::key::parse(file, &read(file)?, certificate)?;
        let schemes = [
            (Scheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (Scheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (Scheme::ED25519, &rcgen::PKCS_ED25519),
            (Scheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        ];
        let found = schemes.into_iter().find_map(|(scheme, algorithm)| {
            let inner = AssertUnwindSafe(key.choose_scheme(&[scheme])?);
            let info = key.public_key()?;
            let public =
                SubjectPublicKeyInfo::from_der(&info).ok()?.1.subject_public_key.data.to_vec();
            Some(Self { inner, algorithm, public })
        });
        found.ok_or_else(|| TlsError::of(file, "this type of key cannot sign certificates"))
    }
}

impl rcgen::PublicKeyData for Signer {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for Signer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.inner.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}
