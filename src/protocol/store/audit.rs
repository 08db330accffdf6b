//! The names that a command leaves in the audit log.

use super::{Command, history, quotas::Quota};
use crate::access::{Need, Right};
use crate::audit::Subjects;

impl Command {
    /// Adds the keys and locks that the command is about to an audit record.
    pub fn add_subjects(&self, subjects: &mut Subjects) {
        match self {
            Self::History(history::Command::Undo(undo)) => {
                subjects.add_need(Need::Range(&undo.range, Right::Write));
            }
            Self::Etcd(command) => command.add_subjects(subjects),
            Self::SetQuota(Quota::Prefix { prefix, .. }) => subjects.add("prefix", prefix),
            Self::EndWait { lock, .. } | Self::Abandon { lock, .. } => subjects.add("lock", lock),
            _ => self.needs(&mut |need| subjects.add_need(need)),
        }
    }
}
