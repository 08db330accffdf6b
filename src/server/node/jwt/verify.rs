//! The tokens as which a JWT acts. Nothing in a JWT chooses where its key comes from.

use super::claims::{self, Claims};
use copycat_protocol::access::{
    Access, BEARER_BYTES, Bearer, Issuer, Jwt, JwtCaller, JwtFault, MATCHED_TOKENS, Proof, Signer,
    SubjectId,
};
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation, decode, decode_header};
use serde_json::Value;
use std::sync::Arc;

/// The milliseconds by which an issuer's clock may be ahead of this server's.
const SKEW: u64 = 10_000;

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

/// Returns the claim `sub` of a JWT without verifying it.
#[must_use]
pub fn subject_of(jwt: &str) -> Option<String> {
    claims::text(&insecure_decode_claims(jwt).ok()?, "sub").map(String::from)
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
    let mut refused = Refused::from(JwtFault::Issuer);
    let mut signers = Vec::new();
    let mut matched = Vec::new();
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
        let before = matched.len();
        let live = access.tokens().filter(|token| token.is_live(time));
        matched.extend(live.filter(|token| claims::is_bound(token, name, &claims)));
        if matched.len() > before {
            signers.push(Signer { name: name.into(), issuer: issuer.clone(), key });
        }
    }
    matched.sort_unstable_by_key(|token| token.id);
    let subject = claims::text(&claims, "sub");
    let token = match matched[..] {
        [] => return Err(refused),
        // Its sessions would have no single owner.
        [first, second, ..] if subject.is_none() => {
            return Err(JwtFault::Ambiguous(first.id, second.id).into());
        }
        _ if matched.len() > MATCHED_TOKENS => return Err(JwtFault::TooManyTokens.into()),
        [oldest, ..] => oldest.clone(),
    };
    let person = signers.iter().find_map(|Signer { name, issuer, .. }| {
        claims::person(&claims, issuer.options.name_claim.as_ref()?, name, access)
    });
    let caller = Arc::new(JwtCaller {
        tokens: matched.iter().map(|token| token.id).collect(),
        subject: subject.map(|subject| SubjectId::new(url, subject)),
        person,
    });
    let subject = subject.map(String::from);
    let jwt = Jwt { subject, end_ms, caller, signers, table: access.index() };
    Ok(Bearer { token, proof: Proof::Jwt(Arc::new(jwt)) })
}
