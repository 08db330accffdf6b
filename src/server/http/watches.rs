//! Watches get `resync` wherever the cluster's feature level allows it.

use super::keys::StoreKeys;
use crate::store::{Command, Output};
use copycat_http::{Caller, ConfigurationError, Refusal, Reply, SessionError};
use std::time::Duration;

fn subscribing(command: Command) -> Command {
    match command {
        Command::Watch { target, values, limit } => Command::Subscribe { target, values, limit },
        Command::Batch(commands) => Command::Batch(commands.into_iter().map(subscribing).collect()),
        Command::Guarded { lock, token, command } => {
            Command::Guarded { lock, token, command: Box::new(subscribing(*command)) }
        }
        other => other,
    }
}

impl StoreKeys {
    /// Carries out a command that creates a watch.
    pub(super) async fn subscribe(
        &self,
        command: Command,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Output>, Refusal> {
        let newer = self.port.execute(subscribing(command.clone()), caller.clone(), timeout).await;
        match newer {
            // A mismatch may be the repeat of a command from before the level was raised.
            Err(
                Refusal::Configuration(ConfigurationError::LevelTooLow(_))
                | Refusal::Session(
                    SessionError::SequenceMismatch | SessionError::IdempotencyMismatch,
                ),
            ) => self.port.execute(command, caller, timeout).await,
            other => other,
        }
    }
}
