//! The end of a cluster's chain, and the check of its files.

use super::chain::{Chain, Link};
use super::checked_write::{Cipher, is_encrypted};
use super::medium::{Stamp, is_outage};
use super::name::Piece;
use super::{Archive, at};
use crate::{BackupError, piece, prefetch};
use std::io::{self, ErrorKind};

/// The size in bytes that no encrypted piece falls below.
const LEAST_ENCRYPTED: u64 = 200;

/// The result of reading a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It is intact.
    Good,
    /// It is encrypted or of a later release, and not obviously damaged.
    Unverified,
    /// It is damaged in this way.
    Damaged(String),
}

/// A cluster's last backup, and the pieces from there on.
#[derive(Clone, Default)]
pub struct Survey {
    /// The files that are not known to be damaged.
    pub chain: Chain,
    /// The pieces that are.
    pub damaged: Vec<Piece>,
    unread: Vec<(Piece, Stamp)>,
}

impl Survey {
    /// Returns whether all its pieces have been read.
    #[must_use]
    pub fn is_verified(&self) -> bool {
        self.unread.is_empty()
    }
}

impl Archive {
    /// Lists the end of a cluster's chain. It also marks the target as encrypted, or refuses it if
    /// another member has done so.
    pub fn survey(&self, cluster: u128, now_ms: u64) -> io::Result<Survey> {
        let overview = self.overview()?;
        self.agree_on_encryption(&overview, cluster, now_ms)?;
        let may_be_good = overview.backups.iter().rfind(|(name, listed)| {
            name.cluster == cluster && self.verdicts.get(**name, &listed.stamp) != Some(false)
        });
        let Some((&last, _)) = may_be_good else { return Ok(Survey::default()) };
        let mut survey = Survey::default();
        survey.chain.backups.push(last);
        self.verdicts.forget_pieces_before(last.index);
        for (piece, stamp) in self.stamped_pieces(cluster, last.index..u64::MAX)? {
            match self.verdicts.of_piece(piece, &stamp) {
                Some(false) => survey.damaged.push(piece),
                verdict => {
                    survey.chain.pieces.push(piece);
                    survey.unread.extend(verdict.is_none().then_some((piece, stamp)));
                }
            }
        }
        Ok(survey)
    }

    /// Reads the pieces of a survey that are new or have changed.
    pub fn verify(&self, mut survey: Survey) -> io::Result<Survey> {
        let check = |(piece, stamp): &(Piece, Stamp)| self.check_piece(*piece, stamp.bytes, None);
        prefetch::in_order(
            &std::mem::take(&mut survey.unread),
            &check,
            |(piece, stamp), health| {
                let why = match health {
                    Ok(Health::Damaged(why)) => Some(why),
                    // Another member has pruned it.
                    Err(e) if e.kind() == ErrorKind::NotFound => Some(e.to_string()),
                    health => health.map(|_| None)?,
                };
                self.verdicts.set_piece(*piece, stamp.clone(), why.is_none());
                if let Some(why) = why {
                    tracing::warn!("{}: {why}; check the target", self.location.of(piece));
                    survey.damaged.push(*piece);
                }
                Ok::<_, io::Error>(())
            },
        )?;
        survey.damaged.sort_unstable();
        survey.chain.pieces.retain(|piece| survey.damaged.binary_search(piece).is_err());
        Ok(survey)
    }

    /// Reads a piece of so many bytes.
    pub(super) fn check_piece(
        &self,
        name: Piece,
        bytes: u64,
        cipher: Option<&dyn Cipher>,
    ) -> io::Result<Health> {
        let failed = |e: io::Error| at(self.location.of(name), &e);
        let stored = self.read(&Link::Piece(name).to_string())?;
        let verified = match (is_encrypted(stored).map_err(failed)?, cipher) {
            ((true, _), None) if bytes >= LEAST_ENCRYPTED => return Ok(Health::Unverified),
            ((true, stored), Some(cipher)) => {
                cipher.apply(stored).and_then(|plain| piece::verify(name, plain))
            }
            ((_, stored), _) => piece::verify(name, stored),
        };
        match verified {
            Ok(()) => Ok(Health::Good),
            Err(e) if is_outage(&e) => Err(failed(e)),
            // It is of a later release, or for another key.
            Err(e) if matches!(e.kind(), ErrorKind::Unsupported | ErrorKind::InvalidInput) => {
                Ok(Health::Unverified)
            }
            Err(e) => Ok(Health::Damaged(e.to_string())),
        }
    }

    /// Reads all files of a cluster. Returns them in the order of their states, with their sizes in
    /// bytes. `progress` is called after each.
    pub fn inspect(
        &self,
        cluster: u128,
        cipher: Option<&dyn Cipher>,
        progress: &dyn Fn(),
    ) -> io::Result<Vec<(Link, u64, Health)>> {
        let mut files = Vec::new();
        let pieces = self.stamped_pieces(cluster, 0..u64::MAX)?;
        let check = |(piece, stamp): &(Piece, Stamp)| self.check_piece(*piece, stamp.bytes, cipher);
        let mut add = |file, bytes, health: io::Result<Health>| {
            progress();
            match health {
                // It has just been pruned.
                Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
                health => health.map(|health| files.push((file, bytes, health))),
            }
        };
        prefetch::in_order(&pieces, &check, |(piece, stamp), health| {
            add(Link::Piece(*piece), stamp.bytes, health)
        })?;
        for (name, listed) in self.listing()?.into_iter().filter(|it| it.0.cluster == cluster) {
            let stored = self.read(&name.to_string()).map_err(BackupError::Io);
            let health = match stored.and_then(|stored| super::check(stored, listed.checksum)) {
                Ok(()) => Ok(Health::Good),
                Err(BackupError::Io(e)) => Err(e),
                Err(BackupError::FutureFormat { .. }) => Ok(Health::Unverified),
                Err(damage) => Ok(Health::Damaged(damage.to_string())),
            };
            add(Link::Backup(name), listed.stamp.bytes, health)?;
        }
        files.sort_by_key(|(file, ..)| file.end().index);
        Ok(files)
    }
}
