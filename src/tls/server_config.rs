//! The configurations of a server, and the choice of a key exchange.
//!
//! A server of rustls takes P-384 whenever a client knows it. Most clients begin with X25519, so
//! that would cost each handshake another round trip, and both sides several times the CPU.

use crate::algorithms::provider;
use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{NamedGroup, RootCertStore, ServerConfig};
use std::error::Error;
use std::sync::Arc;

/// It has its own caches of sessions, so none of an earlier version of the files can be resumed.
pub(crate) struct ServerConfigs {
    with_p384: Arc<ServerConfig>,
    without_p384: Arc<ServerConfig>,
}

impl ServerConfigs {
    pub(crate) fn new(
        roots: &Arc<RootCertStore>,
        key: &Arc<SingleCertAndKey>,
        requires_clients: bool,
    ) -> Result<Self, Box<dyn Error>> {
        let clients =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), Arc::new(provider()));
        let clients = if requires_clients { clients } else { clients.allow_unauthenticated() };
        let clients = clients.build()?;
        let config = |provider: CryptoProvider| {
            let config = ServerConfig::builder_with_provider(Arc::new(provider))
                .with_safe_default_protocol_versions()?
                .with_client_cert_verifier(clients.clone())
                .with_cert_resolver(key.clone());
            Ok::<_, rustls::Error>(Arc::new(config))
        };
        let mut fewer = provider();
        fewer.kx_groups.retain(|it| it.name() != NamedGroup::secp384r1);
        Ok(Self { with_p384: config(provider())?, without_p384: config(fewer)? })
    }

    /// Returns the configuration that gives a client the first supported group of its list.
    pub(crate) fn config_for(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let supported = &self.with_p384.crypto_provider().kx_groups;
        let mut offered = hello.named_groups().unwrap_or_default().iter();
        match offered.find(|&&name| supported.iter().any(|group| group.name() == name)) {
            Some(NamedGroup::secp384r1) => self.with_p384.clone(),
            _ => self.without_p384.clone(),
        }
    }
}
