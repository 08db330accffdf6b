//! The syntax of a backup target.

use super::chain::Link;
use super::clusters::Newest;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// The maximum number of backups that a message names.
const NAMED: usize = 10;

/// A place for backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A directory, which the first backup creates.
    Directory(PathBuf),
    /// A folder in a bucket.
    S3 {
        /// The name of the bucket.
        bucket: String,
        /// The folder without slashes around it, or nothing for the root.
        prefix: String,
    },
}

impl FromStr for Location {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some(rest) = text.strip_prefix("s3://").or_else(|| text.strip_prefix("S3://")) else {
            // A mistyped URL must not become a local directory.
            if text.trim().is_empty() || text.contains("://") || text.starts_with("s3:") {
                return Err("give a directory or s3://BUCKET/PREFIX; AWS_ENDPOINT_URL names the \
                            S3 server"
                    .into());
            }
            return Ok(Self::Directory(text.into()));
        };
        let rest = rest.trim_end_matches('/');
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !bucket.starts_with(|c: char| c.is_ascii_alphanumeric())
            || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c))
        {
            return Err("a bucket's name has only letters, digits, dots and hyphens; the server \
                        and the keys belong in the AWS_* variables"
                .into());
        }
        if rest.split('/').any(|folder| matches!(folder, "" | "." | ".."))
            || prefix.contains(|c: char| c.is_control() || c == '?' || c == '\\')
        {
            return Err(
                "a prefix has no //, ?, backslash, control character or folder named . or \
                        .."
                .into(),
            );
        }
        Ok(Self::S3 { bucket: bucket.into(), prefix: prefix.into() })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::S3 { bucket, prefix } if prefix.is_empty() => write!(f, "s3://{bucket}"),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

impl Location {
    /// Lists the files that restore the newest states at this location, for a message.
    #[must_use]
    pub fn describe(&self, backups: &[Newest]) -> String {
        let one = |&Newest { backup, bytes, last }: &Newest| match last {
            Link::Backup(_) => format!("{} ({bytes} bytes)", self.of(backup)),
            Link::Piece(_) => format!("{} (after {backup} of {bytes} bytes)", self.of(last)),
        };
        let named: Vec<_> = backups.iter().take(NAMED).map(one).collect();
        if named.is_empty() { "none".into() } else { named.join(", ") }
    }

    /// Returns the path or the URL of a file at this location.
    pub fn of(&self, file: impl fmt::Display) -> String {
        format!("{}/{file}", self.to_string().trim_end_matches('/'))
    }
}
