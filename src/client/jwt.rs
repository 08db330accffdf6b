//! The end of a JWT as its bearer reads it, and the time to get the next one.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The longest time before its end at which a JWT is renewed.
const LEAD: Duration = Duration::from_secs(60);
/// The shortest time between two renewals that no refusal has caused.
const SHORTEST_DELAY: Duration = Duration::from_secs(1);

/// Returns the time in the claim `exp`, or `None` for a secret. The signature is not checked.
#[must_use]
pub fn expiry(token: &str) -> Option<SystemTime> {
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&payload).ok()?;
    UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(claims.get("exp")?.as_f64()?).ok()?)
}

/// Returns the time after which to ask for the next token. A source that fails, or that returns a
/// cached JWT, is asked again after half of the remaining time.
///
/// Returns `None` for a secret, and for a JWT that seems to have expired: this machine's clock may
/// be ahead, so only a refusal renews that one.
#[must_use]
pub fn renewal_delay(token: &str, now: SystemTime) -> Option<Duration> {
    let left = expiry(token)?.duration_since(now).ok()?;
    Some((left - LEAD.min(left / 2)).max(SHORTEST_DELAY))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jwt(claims: &str) -> String {
        format!("e30.{}.signature", URL_SAFE_NO_PAD.encode(claims))
    }

    #[test]
    fn jwt_is_renewed_a_minute_before_its_end_or_after_half_of_its_time() {
        let delay = |now| {
            let now = UNIX_EPOCH + Duration::from_secs(now);
            renewal_delay(&jwt(r#"{"exp":1000}"#), now).map(|delay| delay.as_secs())
        };
        let expected = [Some(240), Some(30), Some(4), Some(1), None];
        assert_eq!([700, 940, 992, 1000, 1001].map(delay), expected);
    }

    #[test]
    fn secrets_and_malformed_jwts_have_no_end() {
        let claims = ["{}", "[]", "no", r#"{"exp":"1"}"#, r#"{"exp":-1}"#, r#"{"exp":1e300}"#];
        for token in claims.map(jwt).into_iter().chain(["ct_1".into(), "a.!.b".into()]) {
            assert_eq!(expiry(&token), None, "{token}");
        }
    }
}
