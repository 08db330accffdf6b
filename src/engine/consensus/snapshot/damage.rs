//! Damage that a server finds in what it is to send.
//!
//! A server that the others can do without stops, and gets the log back from them. Any other goes
//! on, because its state may be the only good one. The member then waits for a repair, or for a
//! snapshot that does not need the damaged bytes.

use crate::consensus::{Engine, Fatal};
use copycat_protocol::Index;
use copycat_storage::{Corrupt, Disk};

#[derive(Clone, Debug, Default)]
pub(in crate::consensus) struct Damage {
    /// The highest entry that could not be read for an append; 0 if there is none.
    pub(in crate::consensus) index: Index,
    /// The file that was reported last.
    file: String,
}

impl<D: Disk> Engine<D> {
    /// Returns whether the entries from `next` on are not sent, because one of them is damaged.
    pub(in crate::consensus) fn withholds(&self, next: Index) -> bool {
        next <= self.recent.damage.index && !self.is_dispensable()
    }

    /// Reports damage, or returns it if this server is to stop.
    pub(in crate::consensus) fn cannot_send(&mut self, found: Corrupt) -> Result<(), Fatal> {
        if self.is_dispensable() {
            return Err(found.into());
        }
        if self.recent.damage.file != found.file {
            self.complain("a member cannot be sent what it lacks", &found);
            self.recent.damage.file = found.file;
        }
        Ok(())
    }
}
