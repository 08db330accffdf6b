//! Temporary keys for a web identity.

use super::endpoint::{self, Refusal, child};
use super::settings::Role;
use jiff::{SignedDuration, Timestamp};
use roxmltree::Document;
use rusty_s3::Credentials;
use std::io::{self, Error, ErrorKind};
use std::time::Duration;

/// The time before their expiry from which keys are renewed.
const MARGIN: SignedDuration = SignedDuration::from_mins(5);
/// The maximum size of a token's file in bytes.
const LARGEST: u64 = 64 << 10;

/// Keys that STS has issued.
pub(super) struct Temporary {
    pub(super) keys: Credentials,
    expiry: Timestamp,
}

impl Temporary {
    /// Exchanges the token for keys. The file is read each time, because Kubernetes replaces it.
    pub(super) fn request(role: &Role, agent: &ureq::Agent, limit: Duration) -> io::Result<Self> {
        let Role { arn, session, token_file, sts } = role;
        let unusable = |why: &dyn std::fmt::Display| {
            let text = format!("AWS_WEB_IDENTITY_TOKEN_FILE {}: {why}", token_file.display());
            Error::new(ErrorKind::PermissionDenied, text)
        };
        let token = copycat_text::read_to_string(token_file, LARGEST).map_err(|e| unusable(&e))?;
        if token.trim().is_empty() {
            return Err(unusable(&"it is empty"));
        }
        let sent = agent.post(sts).config().timeout_global(Some(limit)).build().send_form([
            ("Action", "AssumeRoleWithWebIdentity"),
            ("Version", "2011-06-15"),
            ("RoleArn", arn),
            ("RoleSessionName", session),
            ("WebIdentityToken", token.trim()),
        ]);
        let response = sent.and_then(endpoint::text).map_err(|e| endpoint::failed(sts, e))?;
        let (kind, why) = match (Refusal::of(&response), Self::parse(response.body())) {
            (None, Some(issued)) => return Ok(issued),
            (None, None) => (ErrorKind::InvalidInput, "no keys: check AWS_ENDPOINT_URL_STS".into()),
            (Some(it), _) => {
                let hint = "check AWS_ROLE_ARN, the role's trust policy and the token";
                let kind =
                    if it.is_temporary() { ErrorKind::Other } else { ErrorKind::PermissionDenied };
                (kind, format!("{}: {hint}", it.code))
            }
        };
        Err(Error::new(kind, format!("{sts} answered the web identity with {why}")))
    }

    fn parse(text: &str) -> Option<Self> {
        let document = Document::parse(text.trim_start()).ok()?;
        let [id, secret, token, expiry] =
            ["AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"].map(|name| {
                document.descendants().find_map(|node| child(node, name)).map(str::trim)
            });
        let keys = Credentials::new_with_token(id?, secret?, token?);
        Some(Self { keys, expiry: expiry?.parse().ok()? })
    }

    pub(super) fn is_fresh(&self) -> bool {
        self.expiry.duration_since(Timestamp::now()) > MARGIN
    }

    pub(super) fn is_valid(&self) -> bool {
        self.expiry > Timestamp::now()
    }
}
