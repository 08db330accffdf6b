//! The names of automatic backups.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

/// The beginning of every name.
pub(super) const STEM: &str = "copycat-";
/// The end of the year 9999, beyond which no time can be formatted.
const LAST_MS: u64 = 253_402_300_799_999;

/// The name `copycat-CLUSTER-TIME-INDEX.backup`. Names compare by index before time, so that no
/// wrong clock makes an older state look newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The id of the cluster.
    pub cluster: u128,
    /// The index of the snapshot.
    pub index: u64,
    /// The time in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = UNIX_EPOCH + Duration::from_millis(self.time_ms.min(LAST_MS));
        // Network shares refuse colons.
        let time = humantime::format_rfc3339_millis(time).to_string().replace(['-', ':'], "");
        write!(f, "{STEM}{:032x}-{time}-{}.backup", self.cluster, self.index)
    }
}

impl Name {
    /// Parses a file name, if it is exactly as this type writes it.
    #[must_use]
    pub fn parse(file: &str) -> Option<Self> {
        let (cluster, rest) = file.strip_prefix(STEM)?.strip_suffix(".backup")?.split_once('-')?;
        let (time, index) = rest.split_once('-')?;
        let mut time = (time.is_ascii() && time.len() == 20).then(|| time.to_string())?;
        for (at, mark) in [(13, ':'), (11, ':'), (6, '-'), (4, '-')] {
            time.insert(at, mark);
        }
        let time = humantime::parse_rfc3339(&time).ok()?.duration_since(UNIX_EPOCH).ok()?;
        let name = Self {
            cluster: u128::from_str_radix(cluster, 16).ok()?,
            index: index.parse().ok()?,
            time_ms: time.as_millis().try_into().ok()?,
        };
        (name.to_string() == file).then_some(name)
    }

    /// Returns true if `other` is an earlier backup of the same cluster.
    pub(super) fn supersedes(self, other: Self) -> bool {
        self.cluster == other.cluster && other < Self { time_ms: self.time_ms.min(LAST_MS), ..self }
    }
}
