//! `?lock=…&token=…`: writes that are carried out only while the token holds the lock. A client
//! that lost the lock without noticing can no longer change anything.

use super::name;
use super::params::Params;
use crate::problem::Problem;
use copycat_protocol::store::Command;

/// A lock, and the token that must hold it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fence {
    lock: Vec<u8>,
    pub(crate) token: u64,
}

impl Fence {
    /// Reads the two parameters, which must be given together.
    pub(crate) fn parse(params: &Params) -> Result<Option<Self>, Problem> {
        match (params.bytes("lock"), params.number("token")?) {
            (None, None) => Ok(None),
            (Some(lock), Some(token)) => {
                Ok(Some(Self { lock: name::checked("lock", lock.to_vec())?, token }))
            }
            (Some(_), None) => {
                Err(Problem::bad_request("token", "missing: a lock needs its fencing token"))
            }
            (None, Some(_)) => Err(Problem::bad_request(
                "lock",
                "missing: a fencing token needs the name of its lock",
            )),
        }
    }

    /// Returns the lock's name.
    pub(crate) fn lock(&self) -> &[u8] {
        &self.lock
    }

    fn one(&self, command: Command) -> Result<Command, Problem> {
        if matches!(command, Command::Guarded { .. }) {
            return Err(Problem::bad_request(
                "lock",
                "cannot be combined with a command that names a lock itself",
            ));
        }
        Ok(Command::Guarded {
            lock: self.lock.clone(),
            token: self.token,
            command: Box::new(command),
        })
    }

    /// Guards a command with this condition; in a batch, guards each command.
    pub(crate) fn around(fence: Option<Self>, command: Command) -> Result<Command, Problem> {
        match (fence, command) {
            (None, command) => Ok(command),
            (Some(fence), Command::Batch(commands)) => {
                let guarded = commands.into_iter().map(|command| fence.one(command));
                Ok(Command::Batch(guarded.collect::<Result<_, _>>()?))
            }
            (Some(fence), command) => fence.one(command),
        }
    }
}
