//! A recognised caller: its token, and what it has shown to act as that.

use super::caller::{ForwardedCaller, JwtCaller, SubjectId};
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
    /// Its tokens, its owner and its person.
    pub caller: Arc<JwtCaller>,
    /// The issuers of its tokens. There are several only if it has several audiences.
    pub signers: Vec<Signer>,
    /// The index of the table by which it was matched.
    pub table: Index,
}

/// An issuer that has signed a JWT.
#[derive(Debug, PartialEq, Eq)]
pub struct Signer {
    /// Its name.
    pub name: String,
    /// The issuer as it was then.
    pub issuer: Arc<Issuer>,
    /// The position of its key.
    pub key: usize,
}

impl Signer {
    /// An issuer can only be deleted after its tokens, so the JWT has lost those anyway.
    fn is_trusted_by(&self, access: &Access) -> bool {
        let Some(now) = access.issuer(&self.name) else { return true };
        let then = &*self.issuer;
        now.index <= then.index
            || (&now.url, &now.audience) == (&then.url, &then.audience)
                && now.keys.contains(&then.keys[self.key])
    }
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
    /// Returns the tokens whose rights it gives, of which `token` is the oldest.
    #[must_use]
    pub fn tokens<'a>(&'a self, token: &'a TokenId) -> &'a [TokenId] {
        match self {
            Self::Jwt(jwt) => &jwt.caller.tokens,
            Self::Lasting | Self::Secret(_) => std::slice::from_ref(token),
        }
    }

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
        let token = self.tokens(&token).iter().find_map(|&id| access.token(id));
        let (left, ended) = match (self, token) {
            (Self::Lasting, _) | (_, None) => return Ok(None),
            (&Self::Secret(secret), Some(token)) => {
                (token.end_of(secret).map(|end| end.saturating_sub(time)), AccessError::BadToken)
            }
            (Self::Jwt(jwt), Some(_)) => {
                let has_changed = access.index() > jwt.table;
                if has_changed && !jwt.signers.iter().all(|signer| signer.is_trusted_by(access)) {
                    return Err(AccessError::BadJwt(JwtFault::Signature));
                }
                (Some(jwt.end_ms.saturating_sub(wall_ms())), AccessError::BadJwt(JwtFault::Expired))
            }
        };
        if left == Some(0) { Err(ended) } else { Ok(left) }
    }
}

/// A caller with a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The token as it was when the caller came. Of those of a JWT, it is the oldest.
    pub token: Arc<Token>,
    /// The caller's credential.
    pub proof: Proof,
}

impl Bearer {
    fn jwt(&self) -> Option<&Jwt> {
        if let Proof::Jwt(jwt) = &self.proof { Some(jwt) } else { None }
    }

    /// Returns the subject of its JWT, if it has one.
    #[must_use]
    pub fn subject(&self) -> Option<&str> {
        self.jwt()?.subject.as_deref()
    }

    /// Returns the id of that subject.
    #[must_use]
    pub fn subject_id(&self) -> Option<SubjectId> {
        self.jwt()?.caller.subject
    }

    /// Returns the name of the person, if the issuer of its JWT has a name claim.
    #[must_use]
    pub fn person(&self) -> Option<&str> {
        self.jwt()?.caller.person.as_deref()
    }

    /// Returns the name of the person, or else that of the token.
    #[must_use]
    pub fn shown_name(&self) -> &str {
        self.person().unwrap_or(&self.token.name)
    }

    /// Returns the tokens whose rights it has, the oldest first.
    #[must_use]
    pub fn tokens(&self) -> &[TokenId] {
        self.proof.tokens(&self.token.id)
    }

    /// Returns a value that is equal for callers with the same rights, sessions and name.
    #[must_use]
    pub fn caller(&self) -> ForwardedCaller {
        self.jwt().map_or_else(|| self.token.id.into(), |jwt| jwt.caller.clone().into())
    }
}

impl Deref for Bearer {
    type Target = Token;

    fn deref(&self) -> &Token {
        &self.token
    }
}
