//! The calls that programs make to their clients, and their results.

use super::Cluster;
use crate::engine::machine::{Codec, StateMachine};
use crate::engine::{Consistency, Index, SessionId};
use crate::tests::scenarios::caller::{Caller, Notification, Pick};
use copycat_client::Error;
use copycat_client::core::{Core, Operation, Ordinal, Settings};
use std::fmt::Debug;
use std::time::Duration;

impl<M: StateMachine<Output: Debug + Clone, Answer: Debug + Clone> + Default> Cluster<M> {
    /// Creates a client whose session has this timeout.
    pub(in crate::tests::scenarios) fn client(&mut self, pick: Pick, timeout_ms: u64) -> usize {
        let client = self.clients.len();
        let settings = Settings {
            timeout: Duration::from_millis(timeout_ms),
            name: format!("client {client}"),
            lock_delay: Duration::ZERO,
            recover: true,
            nonce: client as u128 + 1,
        };
        let (core, notified, queries) = (Core::new(settings), Vec::new(), Vec::new());
        self.clients.push(Caller {
            core,
            pick,
            link: 0,
            connection: None,
            following: None,
            notified,
            queries,
        });
        if pick != Pick::Any {
            self.leader();
        }
        self.dial(client, 0);
        self.until("it has a session", |s| s.clients[client].core.session().is_some());
        client
    }

    pub(in crate::tests::scenarios) fn session(&self, client: usize) -> SessionId {
        self.clients[client].core.session().expect("a session")
    }

    /// Submits a command. [`settle`](Self::settle) or [`turn`](Self::turn) sends it, so several can
    /// be submitted first.
    pub(in crate::tests::scenarios) fn submit(
        &mut self,
        client: usize,
        command: &M::Command,
    ) -> Ordinal {
        self.clients[client].queries.push(false);
        let operation =
            Operation::Command { mode: M::mode(command) as u8, bytes: M::Codec::encode(command) };
        self.clients[client].core.submit(operation)
    }

    pub(in crate::tests::scenarios) fn query(
        &mut self,
        client: usize,
        query: &M::Query,
        consistency: Consistency,
    ) -> Ordinal {
        self.ask(client, M::Codec::encode(query), consistency)
    }

    pub(in crate::tests::scenarios) fn ask(
        &mut self,
        client: usize,
        bytes: Vec<u8>,
        consistency: Consistency,
    ) -> Ordinal {
        self.clients[client].queries.push(true);
        self.clients[client].core.submit(Operation::Query { consistency, bytes })
    }

    /// Sends everything that was submitted, and waits until all of it is done.
    pub(in crate::tests::scenarios) fn settle(&mut self, client: usize) {
        self.turn(client);
        self.until("all is answered", |s| s.clients[client].core.outstanding() == 0);
    }

    /// Returns the index and the output of a command.
    pub(in crate::tests::scenarios) fn output(
        &self,
        client: usize,
        ordinal: Ordinal,
    ) -> (Index, M::Output) {
        match self.clients[client].of(ordinal) {
            Some(Notification::Output { index, output, .. }) => (*index, output.clone()),
            Some(Notification::Failed { error, .. }) => panic!("{error}"),
            _ => panic!("{ordinal} is no command that is done"),
        }
    }

    /// Returns the index and the answer of a query.
    pub(in crate::tests::scenarios) fn answer(
        &self,
        client: usize,
        ordinal: Ordinal,
    ) -> Result<(Index, M::Answer), Error> {
        match self.clients[client].of(ordinal) {
            Some(Notification::Answer { index, answer, .. }) => Ok((*index, answer.clone())),
            Some(Notification::Failed { error, .. }) => Err(error.clone()),
            _ => panic!("{ordinal} is no query that is done"),
        }
    }

    /// Submits a command and waits for its output.
    pub(in crate::tests::scenarios) fn do_one(
        &mut self,
        client: usize,
        command: &M::Command,
    ) -> (Index, M::Output) {
        let ordinal = self.submit(client, command);
        self.settle(client);
        self.output(client, ordinal)
    }

    /// Submits a query and waits for its answer.
    pub(in crate::tests::scenarios) fn ask_one(
        &mut self,
        client: usize,
        query: &M::Query,
        consistency: Consistency,
    ) -> (Index, M::Answer) {
        let ordinal = self.query(client, query, consistency);
        self.settle(client);
        self.answer(client, ordinal).expect("an answer")
    }
}
