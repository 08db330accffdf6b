//! The token as which a JWT acts. Nothing in a JWT chooses where its key comes from.

use copycat_protocol::access::{Access, BEARER_BYTES, Bearer, Issuer, Jwt, JwtFault, Proof, Token};
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation, decode, decode_header};
use serde_json::{Map, Value};
use std::sync::Arc;

/// The milliseconds by which an issuer's clock may be ahead of this server's.
const SKEW: u64 = 10_000;

type Claims = Map<String, Value>;

/// The reason why a JWT acts as no token.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Refused {
    pub(super) fault: JwtFault,
    /// The name of an issuer whose keys may be out of date.
    pub(super) outdated: Option<String>,
}

impl From<JwtFault> for Refused {
    fn from(fault: JwtFault) -> Self {
        Self { fault, outdated: None }
    }
}

/// Returns the position of the key that has signed a JWT for this cluster.
fn signer(jwt: &str, header: &Header, issuer: &Issuer) -> Result<usize, JwtFault> {
    let mut validation = Validation::new(header.alg);
    validation.set_required_spec_claims(&["iss", "aud", "exp"]);
    validation.set_issuer(&[&issuer.url]);
    validation.set_audience(&[&issuer.audience]);
    // The library would read the clock, and allow a minute after the end.
    validation.validate_exp = false;
    let mut fault = JwtFault::Key;
    for (at, text) in issuer.keys.iter().enumerate() {
        let Ok(jwk) = serde_json::from_str::<Jwk>(text) else { continue };
        if header.kid.as_ref().zip(jwk.common.key_id.as_ref()).is_some_and(|(a, b)| a != b) {
            continue;
        }
        let fits = jwk.common.key_algorithm.is_none_or(|it| it == header.alg.into());
        let key = DecodingKey::from_jwk(&jwk)
            .ok()
            .filter(|it| fits && it.family() == header.alg.family());
        let Some(key) = key else {
            fault = if fault == JwtFault::Key { JwtFault::Algorithm } else { fault };
            continue;
        };
        match decode::<Claims>(jwt, &key, &validation)
            .map_err(jsonwebtoken::errors::Error::into_kind)
        {
            Ok(_) => return Ok(at),
            Err(ErrorKind::InvalidAudience) => return Err(JwtFault::Audience),
            Err(ErrorKind::MissingRequiredClaim(_)) => return Err(JwtFault::Malformed),
            Err(_) => fault = JwtFault::Signature,
        }
    }
    Err(fault)
}

/// Returns the end of a JWT that is valid at a Unix time, both in milliseconds.
fn end(claims: &Claims, now: u64) -> Result<u64, JwtFault> {
    #[allow(clippy::cast_possible_truncation)] // it saturates
    let ms = |name| {
        let seconds = claims.get(name).map(|claim| claim.as_f64().ok_or(JwtFault::Malformed));
        seconds.transpose().map(|seconds| seconds.map(|seconds| (seconds * 1000.0) as u64))
    };
    match (ms("nbf")?.max(ms("iat")?).unwrap_or(0), ms("exp")?.ok_or(JwtFault::Malformed)?) {
        (_, end) if end <= now => Err(JwtFault::Expired),
        (begin, _) if begin > now + SKEW => Err(JwtFault::Early),
        (_, end) => Ok(end),
    }
}

/// Returns whether a claim is this text, or a list that has it. Numbers and Booleans count as text.
fn has(claim: &Value, wanted: &str) -> bool {
    match claim {
        Value::String(text) => text == wanted,
        Value::Array(all) => all.iter().any(|it| it == wanted),
        Value::Number(number) => number.to_string() == wanted,
        Value::Bool(flag) => flag.to_string() == wanted,
        Value::Null | Value::Object(_) => false,
    }
}

fn is_bound(token: &Token, issuer: &str, claims: &Claims) -> bool {
    let matches = |(name, wanted): (&String, &String)| {
        claims.get(name).is_some_and(|claim| has(claim, wanted))
    };
    token.binding().is_some_and(|it| it.issuer == issuer && it.claims.iter().all(matches))
}

/// Verifies a JWT at a log time and a Unix time in milliseconds.
pub(super) fn verify(
    jwt: &str,
    access: &Access,
    time: u64,
    wall_ms: u64,
) -> Result<Bearer, Refused> {
    let claims = (jwt.len() <= BEARER_BYTES).then(|| insecure_decode_claims::<Claims>(jwt).ok());
    let claims = claims.flatten().ok_or(JwtFault::Malformed)?;
    let header = decode_header(jwt).ok().filter(|it| it.alg.family() != AlgorithmFamily::Hmac);
    let header = header.ok_or(JwtFault::Algorithm)?;
    let end_ms = end(&claims, wall_ms)?;
    let url = claims.get("iss").and_then(Value::as_str).ok_or(JwtFault::Malformed)?;
    let subject = claims.get("sub").and_then(Value::as_str);
    let mut refused = Refused::from(JwtFault::Issuer);
    let mut found = None::<Bearer>;
    // Several issuers may have one URL, each for another audience.
    for (name, issuer) in access.issuers().filter(|(_, issuer)| issuer.url == url) {
        let key = match signer(jwt, &header, issuer) {
            Ok(key) => key,
            Err(fault @ (JwtFault::Key | JwtFault::Signature)) if issuer.is_fetched => {
                refused = Refused { fault, outdated: Some(name.into()) };
                continue;
            }
            Err(fault) => {
                refused.fault =
                    if refused.fault == JwtFault::Issuer { fault } else { refused.fault };
                continue;
            }
        };
        refused.fault = JwtFault::Unbound;
        for token in access.tokens().filter(|it| it.is_live(time) && is_bound(it, name, &claims)) {
            let jwt =
                Jwt { subject: subject.map(String::from), end_ms, issuer: issuer.clone(), key };
            let bearer = Bearer { token: token.clone(), proof: Proof::Jwt(Arc::new(jwt)) };
            if let Some(other) = found.replace(bearer) {
                return Err(JwtFault::Ambiguous(other.id, token.id).into());
            }
        }
    }
    found.ok_or(refused)
}
