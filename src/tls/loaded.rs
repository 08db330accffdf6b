//! One version of the files: checked, and made into configurations of rustls.

use crate::algorithms::{provider, unsupported};
use crate::certificate::{Certificate, first_end};
use crate::error::{TlsError, flaw};
use crate::files::{Contents, TlsFiles, certificates};
use crate::server_config::ServerConfigs;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::SingleCertAndKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use webpki::KeyUsage;

/// The side of a connection that shows a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Side {
    Client,
    Server,
}

/// The use of the files.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    Client,
    Server { requires_clients: bool },
}

/// The trusted CAs.
#[derive(Clone, Debug)]
pub(crate) struct Trust {
    roots: Arc<RootCertStore>,
    bundle: Arc<[CertificateDer<'static>]>,
    algorithms: WebPkiSupportedAlgorithms,
    /// False between members. A member may have one of several names, which is checked after the
    /// handshake.
    checks_name: bool,
}

impl Trust {
    pub(crate) fn new(file: &Path, bundle: &[CertificateDer<'static>]) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for ca in bundle {
            roots.add(ca.clone()).map_err(|_| unreadable(file))?;
        }
        let algorithms = provider().signature_verification_algorithms;
        Ok(Self { roots: Arc::new(roots), bundle: bundle.into(), algorithms, checks_name: true })
    }

    /// Replaces an error by its cause, if that is an unsupported key or signature.
    fn named(
        &self,
        error: Error,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> Error {
        unsupported(own, others, &self.bundle).map_or(error, |why| {
            CertificateError::Other(OtherError(Arc::new(std::io::Error::other(why)))).into()
        })
    }

    /// Checks that a certificate is of a trusted CA, valid now, and allowed for this side.
    pub(crate) fn verify(&self, shown: &Certificate, side: Side) -> Result<(), webpki::Error> {
        self.verify_at(shown, side, SystemTime::now())
    }

    /// Works like [`verify`](Self::verify), for another time.
    pub(crate) fn verify_at(
        &self,
        shown: &Certificate,
        side: Side,
        time: SystemTime,
    ) -> Result<(), webpki::Error> {
        let time = UnixTime::since_unix_epoch(time.duration_since(UNIX_EPOCH).unwrap_or_default());
        let usage = match side {
            Side::Client => KeyUsage::client_auth(),
            Side::Server => KeyUsage::server_auth(),
        };
        let own = webpki::EndEntityCert::try_from(&shown.chain[0])?;
        let others = &shown.chain[1..];
        let algorithms = self.algorithms.all;
        let roots = &self.roots.roots;
        own.verify_for_usage(algorithms, roots, others, time, usage, None, None)?;
        Ok(())
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, others, now, algorithms)
            .map_err(|e| self.named(e, own, others))?;
        if self.checks_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
            .map_err(|e| self.named(e, certificate, &[]))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
            .map_err(|e| self.named(e, certificate, &[]))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

pub(crate) struct Loaded {
    pub(crate) contents: Contents,
    pub(crate) trust: Trust,
    pub(crate) own: Option<Certificate>,
    /// The files with certificates, and the time at which the first in each ends.
    pub(crate) ends: Vec<(String, SystemTime)>,
    pub(crate) server: Option<ServerConfigs>,
    pub(crate) client: Arc<ClientConfig>,
    /// Like `client`, without the check of the name.
    pub(crate) member: Arc<ClientConfig>,
}

pub(crate) fn unreadable(file: &Path) -> TlsError {
    TlsError::of(file, "a certificate in it is damaged: copy the file again")
}

/// Checks that other members with the same CAs accept a server's certificate.
fn check(own: &Certificate, trust: &Trust, ca: &Path) -> Result<(), String> {
    let uses = "it is not for both server and client authentication, which a member needs: make \
                one with `copycat cert server`";
    if !own.for_server {
        return Err(uses.into());
    }
    let foreign = || {
        format!(
            "it was not issued by any CA in {}: add its CA to that file, or append the \
             intermediate CAs to this one",
            ca.display()
        )
    };
    let verified = trust.verify(own, Side::Server).and_then(|()| trust.verify(own, Side::Client));
    verified.map_err(|e| match e {
        webpki::Error::CertExpired { .. } => "it has expired: see `copycat cert renew`".into(),
        webpki::Error::CertNotValidYet { .. } => "it is not valid yet: check the clock".into(),
        webpki::Error::RequiredEkuNotFoundContext(_) => uses.into(),
        webpki::Error::UnknownIssuer => foreign(),
        e => {
            unsupported(&own.chain[0], &own.chain[1..], &trust.bundle).unwrap_or_else(|| match e {
                webpki::Error::InvalidSignatureForPublicKey
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => foreign(),
                e => flaw(&e),
            })
        }
    })
}

impl Loaded {
    pub(crate) fn new(files: &TlsFiles, contents: Contents, role: Role) -> Result<Self, TlsError> {
        let ca = &files.ca;
        let bundle = certificates(ca, &contents.ca)?;
        let trust = Trust::new(ca, &bundle)?;
        let end = first_end(&bundle).ok_or_else(|| unreadable(ca))?;
        let mut ends = vec![(ca.display().to_string(), end)];
        let mut client = ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_safe_default_protocol_versions()
            .map_err(|e| TlsError::of(ca, e))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust.clone()))
            .with_no_client_auth();
        client.resumption = Resumption::disabled();
        let mut own = None;
        let mut server = None;
        if let (Some((file, key_file)), Some((chain, key))) = (&files.own, &contents.own) {
            let chain = certificates(file, chain)?;
            let own = own.insert(Certificate::parse(&chain).ok_or_else(|| unreadable(file))?);
            ends.push((file.display().to_string(), own.end));
            let key = crate::key::certified(file, chain, key_file, key)?;
            let key = Arc::new(SingleCertAndKey::from(key));
            client.client_auth_cert_resolver = key.clone();
            if let Role::Server { requires_clients } = role {
                check(own, &trust, ca).map_err(|why| TlsError::of(file, why))?;
                let config = ServerConfigs::new(&trust.roots, &key, requires_clients);
                server = Some(config.map_err(|e| TlsError::of(ca, e))?);
            }
        }
        let mut member = client.clone();
        member
            .dangerous()
            .set_certificate_verifier(Arc::new(Trust { checks_name: false, ..trust.clone() }));
        let client = Arc::new(client);
        let member = Arc::new(member);
        Ok(Self { contents, trust, own, ends, server, client, member })
    }
}
