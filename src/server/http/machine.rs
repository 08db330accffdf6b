//! Commands, queries and events of any state machine, in their serde JSON form.

use crate::engine::machine::{Ask, Codec, StateMachine};
use crate::port::{Port, Typed};
use async_trait::async_trait;
use copycat_http::{Caller, Read, Refusal, Reply, Told, Unanswered};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

fn read<T: DeserializeOwned>(json: Value) -> Result<T, Unanswered> {
    serde_json::from_value(json).map_err(|e| Unanswered::Unfit(e.to_string()))
}

/// Converts an output to JSON. A type that JSON cannot represent is a bug of the state machine.
fn shown<T: Serialize>(output: &T) -> Result<Value, Unanswered> {
    serde_json::to_value(output).map_err(|e| {
        tracing::error!("an answer of the state machine is not valid JSON: {e}");
        Unanswered::Failed(Refusal::Internal)
    })
}

/// The operations of a state machine, whatever its type.
#[async_trait]
pub(super) trait Operations: Send + Sync {
    /// Returns the same operations on another port.
    fn on(&self, port: Arc<Port>) -> Box<dyn Operations>;

    async fn command(
        &self,
        command: Value,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Value>, Unanswered>;

    async fn query(&self, query: Value, how: Read) -> Result<Reply<Value>, Unanswered>;
}

#[async_trait]
impl<M: StateMachine> Operations for Typed<M> {
    fn on(&self, port: Arc<Port>) -> Box<dyn Operations> {
        Box::new(Self::new(port))
    }

    async fn command(
        &self,
        command: Value,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Value>, Unanswered> {
        let answered = self.operate(read(command)?, caller, timeout).await;
        let (reply, output) = answered.map_err(Unanswered::Failed)?;
        Ok(reply.with(shown(&output)?))
    }

    async fn query(&self, query: Value, how: Read) -> Result<Reply<Value>, Unanswered> {
        let operation = M::Codec::encode(&read::<M::Query>(query)?);
        let answered = self.port().query(Ask::Machine(operation), how).await;
        let (reply, output) = answered.and_then(Self::answer).map_err(Unanswered::Failed)?;
        Ok(reply.with(shown(&output)?))
    }
}

/// Decodes a published event or a logged command into JSON.
pub(super) fn told<M: StateMachine, T: Serialize + DeserializeOwned, U>(
    bytes: &[u8],
) -> Option<Told<U>> {
    let said = M::Codec::decode::<T>(bytes)?;
    serde_json::to_value(said).ok().map(Told::Other)
}
