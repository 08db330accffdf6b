//! The claims of a verified JWT: the tokens that they match, and the person whom they name.

use copycat_protocol::access::{Access, CERTIFICATE, PERSON_BYTES, Token};
use serde_json::{Map, Value};

pub(super) type Claims = Map<String, Value>;

/// Returns the claim with a name. If there is none, the name is a path whose dots lead into
/// objects, as in Keycloak's `realm_access.roles`. Names on the way may have dots, as in
/// `kubernetes.io.namespace`.
fn find<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        name.rmatch_indices('.')
            .find_map(|(dot, _)| find(claims.get(&name[..dot])?.as_object()?, &name[dot + 1..]))
    })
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

/// Returns whether a token is bound to an issuer, and to nothing but these claims.
pub(super) fn is_bound(token: &Token, issuer: &str, claims: &Claims) -> bool {
    let matches = |(name, wanted): (&String, &String)| {
        find(claims, name).is_some_and(|claim| has(claim, wanted))
    };
    token.binding().is_some_and(|it| it.issuer == issuer && it.claims.iter().all(matches))
}

/// Returns a claim, unless it is no text or blank.
pub(super) fn text<'a>(claims: &'a Claims, name: &str) -> Option<&'a str> {
    find(claims, name)?.as_str().filter(|text| !text.trim().is_empty())
}

/// Returns whether a character can hide text or reorder it.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{200b}' | '\u{feff}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Returns the name of the person, by the name claim of an issuer. A JWT that lacks this claim is
/// named by its `sub`, and so is one whose issuer says that the address is not verified.
///
/// The name is text from outside, which its owner can often choose. So it is bounded, and gets the
/// issuer's name as a suffix if it could pass for that of a token.
pub(super) fn person(
    claims: &Claims,
    claim: &str,
    issuer: &str,
    access: &Access,
) -> Option<String> {
    let is_unverified =
        claim == "email" && claims.get("email_verified").is_some_and(|it| has(it, "false"));
    let given = text(claims, claim).filter(|_| !is_unverified).or_else(|| text(claims, "sub"))?;
    let mut name = given.trim().replace(is_invisible, "\u{fffd}");
    let is_taken = name.starts_with(CERTIFICATE)
        || access.tokens().any(|token| token.name.eq_ignore_ascii_case(&name));
    let suffix = if is_taken { format!(" ({issuer})") } else { String::new() };
    let most = PERSON_BYTES - suffix.len();
    if name.len() > most {
        name.truncate(name.floor_char_boundary(most - '…'.len_utf8()));
        name.push('…');
    }
    Some(name + &suffix)
}
