//! A recognised caller: its token, and what it has shown to act as that.

use super::error::{AccessError, JwtFault};
use super::issuer::Issuer;
use super::table::Access;
use super::{Token, TokenId};
use crate::ids::Index;
use std::ops::Deref;
use std::sync::Arc;

/// A JWT that was verified.
#[derive(Debug, PartialEq, Eq)]
pub struct Jwt {
    /// Its claim `sub`.
    pub subject: Option<String>,
    /// The Unix time in milliseconds at which it expires.
    pub end_ms: u64,
    /// The issuer as it was then.
    pub issuer: Arc<Issuer>,
    /// The position of the issuer's key that has signed it.
    pub key: usize,
}

/// The credential that a caller has shown. It may end before the token does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Proof {
    /// None that can end: the caller has a certificate, or is a member.
    #[default]
    Lasting,
    /// The secret from the rotation at this index, or the first secret for 0.
    Secret(Index),
    /// A JWT.
    Jwt(Arc<Jwt>),
}

impl Proof {
    /// Returns the milliseconds for which it still acts as a token, at a log time and a Unix time.
    /// Returns `None` if it has no end of its own.
    ///
    /// # Errors
    /// If it has ended.
    pub fn left_ms(
        &self,
        access: &Access,
        token: TokenId,
        time: u64,
        wall_ms: impl FnOnce() -> u64,
    ) -> Result<Option<u64>, AccessError> {
        let (left, ended) = match (self, access.token(token)) {
            (Self::Lasting, _) | (_, None) => return Ok(None),
            (&Self::Secret(secret), Some(token)) => {
                (token.end_of(secret).map(|end| end.saturating_sub(time)), AccessError::BadToken)
            }
            (Self::Jwt(jwt), Some(token)) => {
                let issuer = token.binding().and_then(|it| access.issuer(&it.issuer));
                if !issuer.is_some_and(|issuer| jwt.is_trusted_by(issuer)) {
                    return Err(AccessError::BadJwt(JwtFault::Signature));
                }
                (Some(jwt.end_ms.saturating_sub(wall_ms())), AccessError::BadJwt(JwtFault::Expired))
            }
        };
        if left == Some(0) { Err(ended) } else { Ok(left) }
    }
}

impl Jwt {
    fn is_trusted_by(&self, now: &Issuer) -> bool {
        let then = &*self.issuer;
        now.index <= then.index
            || (&now.url, &now.audience) == (&then.url, &then.audience)
                && now.keys.contains(&then.keys[self.key])
    }
}

/// A caller with a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The token as it was when the caller came.
    pub token: Arc<Token>,
    /// The caller's credential.
    pub proof: Proof,
}

impl Bearer {
    /// Returns the subject of its JWT, if it has one.
    #[must_use]
    pub fn subject(&self) -> Option<&str> {
        if let Proof::Jwt(jwt) = &self.proof { jwt.subject.as_deref() } else { None }
    }
}

impl Deref for Bearer {
    type Target = Token;

    fn deref(&self) -> &Token {
        &self.token
    }
}
