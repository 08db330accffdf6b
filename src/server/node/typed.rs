//! The handle for the commands and queries of one type of state machine. Everything else works on
//! bytes, so that the server is compiled once, and not again for each state machine.

use super::{Caller, Node, Read};
use crate::engine::machine::{
    Ask, Codec, Outcome, StateMachine, decode_output, decode_query_output,
};
use crate::engine::sessions::Submit;
use crate::requests::Awaited;
use crate::requests::{Refusal, Reply, ReplyTo, Request};
use copycat_protocol::Consistency;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// A [`Node`] that encodes commands and queries, and decodes their results.
pub struct Typed<M> {
    node: Arc<Node>,
    machine: PhantomData<fn() -> M>,
}

impl<M> Clone for Typed<M> {
    fn clone(&self) -> Self {
        Self::new(self.node.clone())
    }
}

impl<M> Deref for Typed<M> {
    type Target = Arc<Node>;

    fn deref(&self) -> &Arc<Node> {
        &self.node
    }
}

impl<M> Typed<M> {
    /// Gives a node the types of its state machine.
    #[must_use]
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, machine: PhantomData }
    }
}

impl<M: StateMachine> Typed<M> {
    /// Returns the submission of a command by this caller.
    pub(super) fn submission(command: &M::Command, caller: Caller) -> Submit {
        super::submission(M::Codec::encode(command), caller)
    }

    /// Sends a command to the driver. The caller sets `left` when its client leaves. If
    /// the command was submitted before that, it is still answered. Otherwise it has no effect, and
    /// the channel is closed.
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue`](Self::enqueue).
    pub(crate) fn operate_for(
        &self,
        command: &M::Command,
        caller: Caller,
        timeout: Duration,
        left: Arc<AtomicBool>,
    ) -> Result<Awaited, Refusal> {
        let (reply, answer) = async_channel::bounded(1);
        let request = Request::Submit(Self::submission(command, caller));
        self.enqueue_for(request, timeout, ReplyTo::Leaving(reply, left))?;
        Ok(Awaited(answer))
    }

    /// Logs and applies a command, and decodes its output.
    pub async fn operate(
        &self,
        command: M::Command,
        caller: Caller,
        timeout: Duration,
    ) -> Result<(Reply, M::Output), Refusal> {
        let submit = Self::submission(&command, caller);
        // It may be large, and is not needed while the caller waits.
        drop(command);
        Self::output(self.node.submit(submit, timeout).await?)
    }

    /// Decodes the output of a command.
    pub(crate) fn output(reply: Reply) -> Result<(Reply, M::Output), Refusal> {
        let bytes = match &reply.output {
            Outcome::Output(bytes) => bytes,
            // The command was logged by a version that did not check it.
            Outcome::Malformed => return Err(Refusal::Malformed),
            _ => return Err(Refusal::Internal),
        };
        let output = decode_output::<M>(bytes).ok_or(Refusal::Internal)?;
        Ok((reply, output))
    }

    /// Runs a query on the state machine, and returns its answer. The reply's output may be empty.
    /// It audits nothing, so a front end must not get values by it.
    pub(crate) async fn ask_machine(
        &self,
        query: &M::Query,
        read: Read,
    ) -> Result<(Reply, M::Answer), Refusal> {
        let query = M::Codec::encode(query);
        if let Some(answered) = self.ask_machine_at_once(&query, read) {
            return Ok(answered);
        }
        Self::answer(self.query(Ask::Machine(query), read).await?)
    }

    /// Runs a query for the embedding program, whose reads are not audited. It keeps no reference
    /// to the query while it waits.
    pub async fn ask_for(
        &self,
        query: M::Query,
        read: Read,
    ) -> Result<(Reply, M::Answer), Refusal> {
        let ask = Ask::Machine(M::Codec::encode(&query));
        drop(query);
        Self::answer(self.query(ask, read).await?)
    }

    /// Works like [`Node::query_at_once`], and spares the answer two copies.
    fn ask_machine_at_once(&self, query: &[u8], read: Read) -> Option<(Reply, M::Answer)> {
        if read.consistency != Consistency::Sequential || self.interceptor.is_set() {
            return None;
        }
        let index = self.admit_query(read.index).ok()?;
        self.driver.try_lock().ok()?.as_ref()?.answer_now::<M>(index, self.tokens(), query)
    }

    /// Reads this server's state machine, unless that would have to wait. No rights are checked.
    pub(crate) fn peek<T>(&self, read: impl FnOnce(&M) -> T) -> Option<T> {
        self.driver.try_lock().ok()?.as_ref()?.machine_now().map(read)
    }

    /// Reads this server's state machine after the driver's turn. No rights are checked.
    pub fn peek_soon<T>(&self, read: impl FnOnce(&M) -> T) -> Option<T> {
        self.driver.lock().ok()?.as_ref()?.machine_now().map(read)
    }

    /// Decodes the answer to a query.
    pub(crate) fn answer(reply: Reply) -> Result<(Reply, M::Answer), Refusal> {
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let found = decode_query_output::<M>(bytes).ok_or(Refusal::Internal)?;
        Ok((reply, found))
    }
}
