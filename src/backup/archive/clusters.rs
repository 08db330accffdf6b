//! The clusters at a location: their listing, the record of a restore, and the end of their files.

use super::chain::{Chain, Link};
use super::name::{Name, Source};
use super::timeline::Timeline;
use super::{Archive, Overview, at};
use std::io::{self, ErrorKind};

/// The newest state of a cluster that a location can restore.
#[derive(Clone, Copy, Debug)]
pub struct Newest {
    /// Its newest good backup.
    pub backup: Name,
    /// The size of that in bytes.
    pub bytes: u64,
    /// The file that a restore must be given.
    pub last: Link,
}

impl Archive {
    /// Lists all clusters.
    pub fn timeline(&self) -> io::Result<Timeline> {
        self.timeline_of(self.overview()?)
    }

    fn timeline_of(
        &self,
        Overview { backups, restorations, .. }: Overview,
    ) -> io::Result<Timeline> {
        let mut timeline = Timeline { restorations, ..Timeline::default() };
        for name in backups.into_keys() {
            timeline.tails.entry(name.cluster).or_default().backups.push(name);
        }
        for (&cluster, tail) in &mut timeline.tails {
            let last = tail.backups.last().map_or(0, |backup| backup.index);
            tail.pieces = self.pieces(cluster, last..u64::MAX)?;
        }
        Ok(timeline)
    }

    fn newest_of(&self, clusters: impl IntoIterator<Item = u128>) -> io::Result<Vec<Newest>> {
        let mut found = Vec::new();
        for cluster in clusters {
            if let Some((backup, bytes)) = self.last_good(cluster, &|_| ())? {
                let pieces = self.pieces(cluster, backup.index..u64::MAX)?;
                let chain = Chain { pieces, ..Chain::default() };
                found.push(Newest { backup, bytes, last: chain.follow(backup, u64::MAX).last() });
            }
        }
        found.sort_by_key(|it| std::cmp::Reverse(it.last.end().time_ms));
        Ok(found)
    }

    /// Returns the newest state of each line that has a good backup. The latest comes first.
    pub fn newest_of_each(&self) -> io::Result<Vec<Newest>> {
        self.newest_of(self.timeline()?.heads())
    }

    /// Records where a restored cluster has come from, ahead of its backup of this name.
    pub fn record_restore(&self, backup: Name, source: Source) -> io::Result<()> {
        let overview = match self.overview() {
            // Such a target still takes backups.
            Err(e) if e.kind() == ErrorKind::PermissionDenied => return Ok(()),
            overview => overview?,
        };
        // With backups but no record, it would be unknown what its predecessor has saved since.
        let has_begun = overview.restorations.contains_key(&backup.cluster)
            || overview.backups.keys().any(|name| name.cluster == backup.cluster);
        if has_begun {
            return Ok(());
        }
        let record = self.timeline_of(overview)?.restoration(backup, source);
        self.write_empty(&record.to_string()).map_err(|e| at(&self.location, &e))
    }

    /// Deletes the files of the clusters that this one has continued for long enough. Their records
    /// stay, since they connect the line.
    pub fn retain_clusters(&self, cluster: u128) -> io::Result<()> {
        let overview = self.overview()?;
        let before = overview.restorations.get(&cluster).and_then(|it| it.predecessor);
        if before.is_none() || overview.backups.keys().all(|name| name.cluster == cluster) {
            return Ok(());
        }
        for earlier in self.timeline_of(overview)?.outlived(cluster) {
            self.delete_pieces(earlier, u64::MAX)?;
            for (name, listed) in self.listing()?.iter().filter(|it| it.0.cluster == earlier) {
                match self.delete(*name, listed) {
                    Err(e) if e.kind() != ErrorKind::NotFound => return Err(e),
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
