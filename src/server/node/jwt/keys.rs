//! The public keys of an issuer, from a JWK Set (RFC 7517).

use copycat_protocol::access::ISSUER_KEY_BYTES;
use jsonwebtoken::DecodingKey;
use jsonwebtoken::jwk::Jwk;
use serde_json::{Map, Value};

/// The members of a JWK that a verification needs.
const MEMBERS: [&str; 8] = ["kty", "kid", "alg", "crv", "n", "e", "x", "y"];
/// The length in base64 of the shortest modulus of RSA that is accepted, which has 2,048 bits.
const MODULUS: usize = 342;
/// The fault of a set without a usable key.
pub(super) const NO_KEY: &str =
    "it has no key for signatures: RSA from 2048 bits, P-256, P-384 or Ed25519";

/// Returns a JWK without the members that are not needed, if it is a public key for signatures.
fn usable(key: &Value) -> Option<String> {
    let is_asymmetric = match key["kty"].as_str()? {
        "RSA" => key["n"].as_str()?.len() >= MODULUS,
        "EC" => key["crv"] == "P-256" || key["crv"] == "P-384",
        "OKP" => key["crv"] == "Ed25519",
        _ => false,
    };
    let kept = MEMBERS.iter().filter_map(|&name| Some((name.into(), key.get(name)?.clone())));
    let text = Value::Object(kept.collect::<Map<_, _>>()).to_string();
    let is_valid =
        serde_json::from_str::<Jwk>(&text).is_ok_and(|it| DecodingKey::from_jwk(&it).is_ok());
    // SPIFFE's trust bundles have their own word for it.
    let signs = key.get("use").is_none_or(|it| it == "sig" || it == "jwt-svid");
    (is_asymmetric && is_valid && signs).then_some(text)
}

/// Returns the keys of a set as the table keeps them, in an order of their own.
pub(super) fn of_set(set: &Value) -> Result<Vec<String>, String> {
    let all = set["keys"].as_array().ok_or(r#"it is not a JWK Set, such as {"keys": [...]}"#)?;
    if all.iter().any(|key| key.get("d").is_some()) {
        return Err("it has a private key: give only the public ones".into());
    }
    let mut keys = Vec::from_iter(all.iter().filter_map(usable));
    keys.sort_unstable();
    keys.dedup();
    match keys.iter().map(String::len).sum() {
        ..=ISSUER_KEY_BYTES => Ok(keys),
        _ => Err(format!("its keys have more than {ISSUER_KEY_BYTES} bytes")),
    }
}

/// Returns the keys of a set that an administrator gives. There must be some.
pub fn of_given_set(set: &Value) -> Result<Vec<String>, String> {
    Some(of_set(set)?).filter(|keys| !keys.is_empty()).ok_or_else(|| NO_KEY.into())
}
