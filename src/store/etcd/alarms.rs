//! The alarms that administrators raise. They stop writes of the etcd API only.

use super::put_totals;
use copycat_protocol::store::etcd::{Alarm, AlarmKind, Command, Error, Response};
use std::collections::BTreeSet;

/// The maximum number of raised alarms. Further ones are refused.
const ALARMS: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Alarms {
    raised: BTreeSet<Alarm>,
}

impl Alarms {
    pub(super) fn list(&self) -> Vec<Alarm> {
        self.raised.iter().copied().collect()
    }

    pub(super) fn set(&mut self, alarm: Alarm, is_raised: bool) -> Result<Response, Error> {
        if !is_raised {
            return Ok(Response::Alarm(self.raised.take(&alarm)));
        }
        if self.raised.len() >= ALARMS && !self.raised.contains(&alarm) {
            return Err(Error::TooManyAlarms);
        }
        self.raised.insert(alarm);
        Ok(Response::Alarm(Some(alarm)))
    }

    /// Returns the error of the gravest alarm, since each kind forbids a put.
    pub(super) fn check_put(&self) -> Result<(), Error> {
        self.raised.last().map_or(Ok(()), |alarm| Err(Error::Alarmed(alarm.kind)))
    }

    pub(crate) fn check(&self, command: &Command) -> Result<(), Error> {
        let Some(&Alarm { kind, .. }) = self.raised.last() else { return Ok(()) };
        let is_forbidden = match command {
            Command::KeepAlive(_) | Command::KeepAlives(_) | Command::Alarm { .. } => false,
            Command::Grant { .. } => true,
            Command::Kv(operation) if put_totals(operation).count > 0 => true,
            Command::Kv(_) | Command::Compact(_) | Command::Revoke(_) => kind == AlarmKind::Corrupt,
        };
        if is_forbidden { Err(Error::Alarmed(kind)) } else { Ok(()) }
    }
}
