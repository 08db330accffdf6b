//! The feature level from which all members can read a command.

use crate::access::is_name;
use crate::internal::Feature;
use crate::store::history::{self, Scope};
use crate::store::quotas::Quota;
use crate::store::{Command, Operation, etcd};

impl Command {
    /// Returns the feature level that the command needs; see [`LEVEL`](crate::LEVEL).
    #[must_use]
    pub fn level(&self) -> u32 {
        if self.is_rewrite() { Feature::WriteBack.level() } else { self.level_as_part() }
    }

    fn level_as_part(&self) -> u32 {
        let own = match self {
            Self::Put { keep: true, .. } => 8,
            Self::Put { .. }
            | Self::Delete { .. }
            | Self::DeletePrefix { .. }
            | Self::Watch { .. }
            | Self::Unwatch { .. }
            | Self::Lock { .. }
            | Self::Unlock { .. }
            | Self::Revoke { .. }
            | Self::Acquire { .. }
            | Self::Dismiss { .. }
            | Self::Batch(_)
            | Self::Guarded { .. } => 1,
            Self::Transaction { condition, then, otherwise, .. } => {
                let operations = then.iter().chain(otherwise).map(Operation::level);
                operations.fold(condition.level(), u32::max)
            }
            Self::Inline { .. } | Self::Resync { .. } | Self::BoundEvents { .. } => 4,
            Self::History(history::Command::Undo(undo)) => match undo.scope {
                Scope::Indexes(_) => 6,
                Scope::Revive(_) => 7,
                _ => 5,
            },
            Self::Etcd(etcd::Command::KeepAlives(_)) | Self::Acknowledge { .. } => 6,
            Self::SetQuota(Quota::Sessions { token: Some(name), .. }) if !is_name(name) => 6,
            Self::History(history::Command::Forget(_))
            | Self::LockInNewSession { .. }
            | Self::Abandon { .. }
            | Self::Values(_) => 7,
            other if other.is_composable() => 3,
            _ => 5,
        };
        self.parts().iter().map(Self::level_as_part).fold(own, u32::max)
    }
}
