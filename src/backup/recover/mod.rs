//! Recovery of a cluster that has lost its majority for good, or is damaged beyond repair: a new
//! cluster is made from all that is intact in the data directories that are left.
//!
//! `survivor` reads each directory, `log` joins their intact entries, and `replay` applies those.
//! The result is a backup, which is then restored like any other.

mod log;
mod replay;
mod survivor;

pub use survivor::Survivor;

use super::from_state::backup_of;
use super::recovery_directory::{RecoveryDirectory, at};
use super::{Restore, Restored};
use crate::engine::{Configuration, Index, Kind, OLDEST_LEVEL, ServerId, Term, encode};
use crate::error::RestoreError;
use crate::store::salvage;
use copycat_protocol::access::secret;
use copycat_protocol::access::{AccessChange, Hash, NewToken};
use copycat_storage::Entry;
use log::{Base, Log};
use replay::Replay;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// All that damage has cost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// The keys that are dropped, because no directory has their values.
    pub keys: Vec<Vec<u8>>,
    /// The damage that hides which keys it affects, a sentence each.
    pub hidden: Vec<String>,
}

/// A new cluster.
#[derive(Debug)]
pub struct Recovered {
    /// Each member with its directory.
    pub members: Vec<(ServerId, PathBuf, Restored)>,
    /// All that it lacks because of damage.
    pub losses: Losses,
    /// The secret of its only token, if the damage has taken all others.
    pub token: Option<String>,
}

fn new_token() -> Result<(String, Hash), RestoreError> {
    secret::generate().map_err(|e| RestoreError::new(format!("no random numbers: {e}")))
}

/// Writes a backup of a state.
fn write_backup(
    replay: Replay,
    log: &Log,
    term: Term,
    configuration: Configuration,
    to: &Path,
) -> io::Result<()> {
    let time = replay.state.time();
    // Only the history needs the unreadable ones, and a restore discards that.
    let entry = |index: Index| {
        let kind = Kind::Command as u8;
        let data = salvage::stand_in(index);
        let other = Entry { index, term, time, session: 0, sequence: 0, kind, mode: 0, data };
        Ok(log.get(index).unwrap_or(other))
    };
    let mut backup = backup_of(replay.state, term, configuration, entry)?;
    let mut file =
        BufWriter::new(File::options().write(true).create_new(true).mode(0o600).open(to)?);
    io::copy(&mut backup, &mut file)?;
    file.flush()
}

/// The data directories that are left of a cluster.
#[derive(Debug)]
pub struct Remains {
    /// The directories, in the order in which they were named.
    pub survivors: Vec<Survivor>,
    /// The position of the best directory, which would win an election among them.
    pub best: usize,
    /// The voters of the last configuration that have no directory here, or one that may lack
    /// entries that they had acknowledged.
    pub missing: BTreeSet<ServerId>,
    /// True if the missing voters are so many that they may have acknowledged writes that are lost,
    /// or if the voters are not known.
    pub may_lack: bool,
    /// True if keys that are damaged in all directories are dropped. Otherwise they are an error.
    pub salvages: bool,
    /// The hash of a further token for the new cluster.
    admin: Option<Hash>,
}

impl Remains {
    /// Compares the directories.
    ///
    /// # Errors
    /// Returns an error if there are no directories, or if they belong to different clusters.
    pub fn of(survivors: Vec<Survivor>) -> Result<Self, RestoreError> {
        let best = (0..survivors.len()).max_by_key(|&position| survivors[position].rank());
        let best =
            best.ok_or_else(|| RestoreError::new("name the data directories that are left"))?;
        let cluster = survivors[best].cluster;
        if let Some(other) = survivors.iter().find(|one| one.cluster != cluster) {
            let text =
                format!("it belongs to another cluster than {}", survivors[best].path.display());
            return Err(at(&other.path, text));
        }
        let whole: BTreeSet<ServerId> =
            survivors.iter().filter(|one| !one.lost).map(|one| one.server).collect();
        let voters: BTreeSet<ServerId> = survivors[best].configuration.voters().collect();
        let missing: BTreeSet<ServerId> = voters.difference(&whole).copied().collect();
        // The missing voters could have formed a majority without any of these directories.
        let may_lack = voters.is_empty() || missing.len() > voters.len() / 2;
        Ok(Self { survivors, best, missing, may_lack, salvages: false, admin: None })
    }

    /// Gives the new cluster a further token with the role `admin`. Returns its secret.
    ///
    /// # Errors
    /// Returns an error if the directories are not those of a majority, and so may lack writes.
    pub fn add_admin(&mut self) -> Result<String, RestoreError> {
        if self.may_lack {
            return Err(RestoreError::new(
                "these are too few directories to have all writes: name those of a majority",
            ));
        }
        let (secret, hash) = new_token()?;
        self.admin = Some(hash);
        Ok(secret)
    }

    /// Returns the configuration at a feature level whose snapshots this release writes.
    fn migrated(&self) -> Configuration {
        let mut migrated = self.survivors[self.best].configuration.clone();
        let level = &mut migrated.feature_level;
        level.allowed = level.allowed.max(OLDEST_LEVEL);
        level.used = level.used.max(OLDEST_LEVEL);
        migrated
    }

    /// Returns the state of the new cluster, the log that has its values, and all that it lacks.
    fn replay(&self) -> Result<(Replay, Arc<Log>, Losses), RestoreError> {
        let best = &self.survivors[self.best];
        let base = Base::best(&self.survivors);
        let failed = |e: String| at(&best.path, e);
        let log = Arc::new(Log::new(&self.survivors, base.as_ref(), best.last));
        let mut replay = Replay::begin(log.clone(), base.as_ref(), best.last.1).map_err(failed)?;
        replay.through(best.last.0, best.configuration.feature_level.used).map_err(failed)?;
        if self.migrated() != best.configuration {
            replay.append(Kind::Configuration, encode(&self.migrated())).map_err(failed)?;
        }
        let mut losses = replay.drop_unknown().map_err(failed)?;
        if self.may_lack && self.survivors.iter().any(|one| one.lost && one.damage.is_some()) {
            let last = best.last.0;
            losses.hidden.push(format!("the log may have had entries after entry {last}"));
        }
        Ok((replay, log, losses))
    }

    /// Returns all that a new cluster would lack because of damage.
    ///
    /// # Errors
    /// Returns an error if this version cannot read the log, or lacks the memory for its state.
    pub fn losses(&self) -> Result<Losses, RestoreError> {
        Ok(self.replay()?.2)
    }

    /// Writes a backup of the new cluster. Returns it without members.
    fn save(&self, to: &Path, members: Configuration) -> Result<Recovered, RestoreError> {
        let best = &self.survivors[self.best];
        let (mut replay, log, losses) = self.replay()?;
        let failed = |e: String| at(&best.path, e);
        let named = losses.keys.first().map(|key| {
            let key = key.escape_ascii();
            let more = losses.keys.len() - 1;
            let more = if more > 0 { format!(" and of {more} more") } else { String::new() };
            format!("no directory has the value of \"{key}\"{more}")
        });
        if let Some(loss) = named.or(losses.hidden.first().cloned()).filter(|_| !self.salvages) {
            return Err(failed(format!(
                "nothing was made: {loss}; name further directories of this cluster, or keep all \
                 that is intact with --salvage"
            )));
        }
        let is_opened = replay.had_tokens && !replay.state.access().is_enabled();
        let token = (is_opened && !losses.hidden.is_empty()).then(new_token).transpose()?;
        let enable = token.as_ref().map(|&(_, hash)| AccessChange::Enable(hash));
        let create = self.admin.map(|hash| AccessChange::CreateToken(NewToken::admin(hash)));
        for change in enable.into_iter().chain(create) {
            replay.append(Kind::Access, encode(&change)).map_err(failed)?;
        }
        if self.admin.is_some_and(|hash| replay.state.access().find(&hash).is_none()) {
            return Err(failed("tokens are off in this cluster: it needs none".into()));
        }
        let Configuration { feature_level, settings, .. } = self.migrated();
        let configuration = Configuration { feature_level, settings, ..members };
        write_backup(replay, &log, best.last.1, configuration, to).map_err(|e| at(to, e))?;
        Ok(Recovered { members: Vec::new(), losses, token: token.map(|(secret, _)| secret) })
    }

    /// Creates the data directories of a new cluster: `to` itself for one member, `to/server-N` for
    /// each of several.
    ///
    /// A backup is first written to a place inside `to`, so its disk needs space for one more copy
    /// of the data. For `skip`, see [`Restore::skip`].
    ///
    /// # Errors
    /// Returns an error if `to` is not empty, the disk fails, or damage has cost something and this
    /// does not [salvage](Self::salvages). The original directories are never changed.
    pub fn recover(
        &self,
        to: &Path,
        bootstrap: &[(ServerId, String)],
        skip: u64,
    ) -> Result<Recovered, RestoreError> {
        let directory_of = |id: ServerId| {
            if bootstrap.len() == 1 { to.to_owned() } else { to.join(format!("server-{id}")) }
        };
        let target = RecoveryDirectory::claim(
            to,
            bootstrap.iter().map(|&(id, _)| directory_of(id)).collect(),
        )?;
        let backup = target.work().join("backup");
        let saved = self.save(&backup, Configuration::bootstrap(bootstrap.iter().cloned()))?;
        let now_ms = copycat_runtime::clock::wall_ms();
        let one = |&(id, _): &(ServerId, String)| {
            let restore = Restore {
                backup: backup.clone(),
                data: target.staging().unwrap_or_else(|| directory_of(id)),
                id,
                bootstrap: bootstrap.to_vec(),
                skip,
                admin: None,
            };
            Ok((id, directory_of(id), restore.run_at(now_ms)?))
        };
        let members = bootstrap.iter().map(one).collect::<Result<_, RestoreError>>()?;
        target.complete().map_err(|e| at(to, e))?;
        Ok(Recovered { members, ..saved })
    }
}
