//! The names of automatic backups, of the pieces that follow them, and of the empty files beside
//! them.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

/// The beginning of every name of a backup.
pub(super) const STEM: &str = "copycat-";
/// The end of the name of the file that marks a target as encrypted.
pub(super) const ENCRYPTED: &str = ".encrypted";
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
        write!(f, "{STEM}{:032x}-{}-{}.backup", self.cluster, written(self.time_ms), self.index)
    }
}

fn written(time_ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time_ms.min(LAST_MS));
    // Network shares refuse colons.
    humantime::format_rfc3339_millis(time).to_string().replace(['-', ':'], "")
}

/// Reverses [`written`].
fn time_ms(written: &str) -> Option<u64> {
    let mut time = (written.is_ascii() && written.len() == 20).then(|| written.to_string())?;
    for (at, mark) in [(13, ':'), (11, ':'), (6, '-'), (4, '-')] {
        time.insert(at, mark);
    }
    let time = humantime::parse_rfc3339(&time).ok()?.duration_since(UNIX_EPOCH).ok()?;
    time.as_millis().try_into().ok()
}

pub(super) fn encryption_mark(cluster: u128, time_ms: u64) -> String {
    format!("{STEM}{cluster:032x}-{}{ENCRYPTED}", written(time_ms))
}

impl Name {
    /// Parses a file name, if it is exactly as this type writes it.
    #[must_use]
    pub fn parse(file: &str) -> Option<Self> {
        let (cluster, rest) = file.strip_prefix(STEM)?.strip_suffix(".backup")?.split_once('-')?;
        let (time, index) = rest.split_once('-')?;
        let cluster = u128::from_str_radix(cluster, 16).ok()?;
        let name = Self { cluster, index: index.parse().ok()?, time_ms: time_ms(time)? };
        (name.to_string() == file).then_some(name)
    }

    /// Returns the name of the file that tells the checksum of this backup's encrypted bytes.
    pub(super) fn with_checksum(self, checksum: u32) -> String {
        format!("{self}.{checksum:08x}.crc32c")
    }

    /// Reverses [`with_checksum`](Self::with_checksum).
    pub(super) fn parse_with_checksum(file: &str) -> Option<(Self, u32)> {
        let (name, checksum) = file.strip_suffix(".crc32c")?.rsplit_once('.')?;
        Self::parse(name).zip(u32::from_str_radix(checksum, 16).ok())
    }

    /// Returns true if `other` is an earlier backup of the same cluster.
    pub(super) fn supersedes(self, other: Self) -> bool {
        self.cluster == other.cluster && other < Self { time_ms: self.time_ms.min(LAST_MS), ..self }
    }
}

/// The name `changes-CLUSTER-INDEX-AFTER-TIME-SERVER.piece`. The index has a fixed width, so a
/// bucket can list only the newest pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Piece {
    /// The state to which it leads, and a time at which that existed already.
    pub end: Name,
    /// The index of the first state to which it applies.
    pub after: u64,
    /// The member that wrote it.
    pub server: u64,
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { end: Name { cluster, index, time_ms }, after, server } = *self;
        write!(f, "{}-{after}-{}-{server}.piece", Self::first(cluster, index), written(time_ms))
    }
}

impl Piece {
    /// Returns the beginning of the names of a cluster's pieces.
    pub(super) fn stem(cluster: Option<u128>) -> String {
        cluster.map_or("changes-".into(), |cluster| format!("changes-{cluster:032x}-"))
    }

    /// Returns a text that sorts just before the pieces that lead to an index.
    pub(super) fn first(cluster: u128, index: u64) -> String {
        format!("{}{index:016}", Self::stem(Some(cluster)))
    }

    /// Parses a file name, if it is exactly as this type writes it.
    #[must_use]
    pub fn parse(file: &str) -> Option<Self> {
        let parts = file.strip_prefix(&Self::stem(None))?.strip_suffix(".piece")?.split('-');
        let [cluster, index, after, time, server] = Vec::from_iter(parts).try_into().ok()?;
        let cluster = u128::from_str_radix(cluster, 16).ok()?;
        let end = Name { cluster, index: index.parse().ok()?, time_ms: time_ms(time)? };
        let piece = Self { end, after: after.parse().ok()?, server: server.parse().ok()? };
        (piece.after < end.index && piece.to_string() == file).then_some(piece)
    }
}

/// The state from which a cluster was restored, written as `CLUSTER-INDEX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// The id of the cluster that had it.
    pub cluster: u128,
    /// Its index.
    pub index: u64,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}-{}", self.cluster, self.index)
    }
}

impl Source {
    /// Reverses its `Display`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (cluster, index) = text.split_once('-')?;
        Some(Self { cluster: u128::from_str_radix(cluster, 16).ok()?, index: index.parse().ok()? })
    }
}

/// The name `copycat-CLUSTER-TIME-from-CLUSTER-INDEX[-after-CLUSTER-INDEX-TIME].restore`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restoration {
    /// The id of the restored cluster.
    pub cluster: u128,
    /// The time of its first backup here, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The state with which it began.
    pub source: Source,
    /// The newest state of the source's line at that time.
    pub predecessor: Option<Name>,
}

impl fmt::Display for Restoration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{STEM}{:032x}-{}-from-{}", self.cluster, written(self.time_ms), self.source)?;
        if let Some(Name { cluster, index, time_ms }) = self.predecessor {
            write!(f, "-after-{}-{}", Source { cluster, index }, written(time_ms))?;
        }
        f.write_str(".restore")
    }
}

impl Restoration {
    /// Parses a file name, if it is exactly as this type writes it.
    #[must_use]
    pub fn parse(file: &str) -> Option<Self> {
        let (own, rest) =
            file.strip_prefix(STEM)?.strip_suffix(".restore")?.split_once("-from-")?;
        let (cluster, time) = own.split_once('-')?;
        let (source, after) = rest.split_once("-after-").unwrap_or((rest, ""));
        let predecessor = after.rsplit_once('-').and_then(|(state, time)| {
            let Source { cluster, index } = Source::parse(state)?;
            Some(Name { cluster, index, time_ms: time_ms(time)? })
        });
        let restored = Self {
            cluster: u128::from_str_radix(cluster, 16).ok()?,
            time_ms: time_ms(time)?,
            source: Source::parse(source)?,
            predecessor,
        };
        (restored.to_string() == file).then_some(restored)
    }
}
