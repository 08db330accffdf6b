//! Names for the keys and signatures that rustls with ring does not support.
//!
//! These only explain a refusal. rustls alone decides what is accepted.

use rustls::NamedGroup;
use rustls::crypto::{self, CryptoProvider};
use rustls::pki_types::{self, CertificateDer, SignatureVerificationAlgorithm as Algorithm};
use x509_parser::asn1_rs::Oid;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::prelude::{AlgorithmIdentifier, X509Certificate, parse_x509_certificate};
use x509_parser::public_key::PublicKey;

pub(crate) const KEYS: &str = "use P-256, P-384, Ed25519, or RSA with 2048, 3072 or 4096 bits";
const SIGNATURES: &str = "sign with SHA-256 or SHA-384";
/// The length of the longest chain that webpki follows.
const DEPTH: usize = 8;

fn name(oid: &Oid<'_>) -> String {
    let number = oid.to_id_string();
    match number.as_str() {
        "1.3.132.0.10" => "secp256k1",
        "1.3.132.0.33" => "P-224",
        "1.3.132.0.35" => "P-521",
        "1.3.101.113" => "Ed448",
        "1.2.840.10045.2.1" => "EC with explicit parameters",
        "1.2.840.10045.4.1" => "ecdsa-with-SHA1",
        "1.2.840.113549.1.1.10" => "RSA-PSS",
        other if other.starts_with("1.3.36.3.3.2.8.") => "Brainpool",
        other => oid2sn(oid, oid_registry()).unwrap_or(other),
    }
    .into()
}

fn is_supported(
    used: &AlgorithmIdentifier<'_>,
    id: fn(&'static dyn Algorithm) -> pki_types::AlgorithmIdentifier,
) -> bool {
    let parameters = used.parameters.as_ref().map_or(&[][..], |it| it.data);
    let all = provider().signature_verification_algorithms.all;
    // An identifier is the tag and the length of an OID, that OID, and the parameters.
    let mut known = all.iter().copied().map(id);
    known.any(|id| id[2..].starts_with(used.algorithm.as_bytes()) && id.ends_with(parameters))
}

/// Returns the algorithms of ring. A client begins with the first key exchange, so P-384, the slow
/// one, comes last.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, as docs/tls.md says")]
pub(crate) fn provider() -> CryptoProvider {
    let mut provider = crypto::ring::default_provider();
    provider.kx_groups.sort_by_key(|it| it.name() == NamedGroup::secp384r1);
    provider
}

/// Returns the type of a certificate's key, unless it is supported.
fn key_type(of: &X509Certificate<'_>, allows_rsa: fn(usize) -> bool) -> Option<String> {
    let used = &of.public_key().algorithm;
    if !is_supported(used, Algorithm::public_key_alg_id) {
        let curve = used.parameters.as_ref().and_then(|it| it.as_oid().ok());
        return Some(name(curve.as_ref().unwrap_or(&used.algorithm)));
    }
    let Ok(PublicKey::RSA(key)) = of.public_key().parsed() else { return None };
    (!allows_rsa(key.key_size())).then(|| format!("RSA with {} bits", key.key_size()))
}

/// Returns the type of a certificate's key, unless its private key can be used.
pub(crate) fn unsupported_for_signing(of: &CertificateDer<'_>) -> Option<String> {
    key_type(&parse_x509_certificate(of).ok()?.1, |bits| matches!(bits, 2048 | 3072 | 4096))
}

/// Describes the first unsupported key or signature on the path from a certificate to its root.
pub(crate) fn unsupported(
    own: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
) -> Option<String> {
    let mut link = parse_x509_certificate(own).ok()?.1;
    let mut is_root = false;
    for _ in 0..DEPTH {
        let holder = format!("the certificate of {:?}", link.subject().to_string());
        if let Some(kind) = key_type(&link, |bits| (2048..=8192).contains(&bits)) {
            return Some(format!("{holder} has an unsupported key ({kind}): {KEYS}"));
        }
        if is_root {
            break;
        }
        if !is_supported(&link.signature_algorithm, Algorithm::signature_alg_id) {
            let kind = name(&link.signature_algorithm.algorithm);
            let salt = if kind == "RSA-PSS" { ", and a salt as long as the digest" } else { "" };
            return Some(format!(
                "{holder} has an unsupported signature ({kind}): {SIGNATURES}{salt}"
            ));
        }
        let root = issuer(&link, roots);
        is_root = root.is_some();
        link = root.or_else(|| issuer(&link, others))?;
    }
    None
}

fn issuer<'a>(
    of: &X509Certificate<'_>,
    among: &'a [CertificateDer<'_>],
) -> Option<X509Certificate<'a>> {
    let mut all = among.iter().filter_map(|der| Some(parse_x509_certificate(der).ok()?.1));
    all.find(|it| it.subject().as_raw() == of.issuer().as_raw())
}
