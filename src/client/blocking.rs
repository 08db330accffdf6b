//! A client for programs without an async runtime. Each call blocks its thread until it is done.
//!
//! ```no_run
//! use copycat::client::{Client, blocking};
//! use copycat::store::Store;
//! # fn example() -> Result<(), copycat::client::Error> {
//! let client = blocking::connect(Client::<Store>::builder(["127.0.0.1:9700"]))?;
//! let keys = blocking::Keys::new(client);
//! keys.call(|keys| keys.put("greeting", "hello"))?;
//! let guard = keys.call(|keys| keys.lock("leader"))?;
//! blocking::wait(guard.unlock())?;
//! # Ok(())
//! # }
//! ```
//!
//! The client's own work runs on threads of the async-std runtime, which start on first use. Do not
//! call these functions from an async task: that could block the thread that the client itself
//! needs.

use super::{Builder, Client as AsyncClient, Consistency, Error, Events, Keys as AsyncKeys, Reply};
use crate::engine::machine::StateMachine;
use async_std::task;
use std::future::IntoFuture;
use std::time::Duration;

/// Blocks until a future of the async client completes, such as the release of a lock or the next
/// change of a watch.
pub fn wait<T>(what: impl IntoFuture<Output = T>) -> T {
    task::block_on(what.into_future())
}

/// Connects a client. See [`Builder::connect`].
///
/// # Errors
/// See [`Builder::connect`].
pub fn connect<M: StateMachine>(builder: Builder<M>) -> Result<Client<M>, Error> {
    Ok(Client { client: wait(builder.connect())? })
}

/// A [`Client`](AsyncClient) whose calls block.
#[derive(Clone, Debug)]
pub struct Client<M: StateMachine> {
    client: AsyncClient<M>,
}

impl<M: StateMachine> Client<M> {
    /// Sets the timeout of calls. See [`AsyncClient::with_timeout`].
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { client: self.client.with_timeout(timeout) }
    }

    /// Returns the underlying async client.
    #[must_use]
    pub fn client(&self) -> &AsyncClient<M> {
        &self.client
    }

    /// Submits a command. See [`AsyncClient::submit`].
    ///
    /// # Errors
    /// See [`AsyncClient::submit`].
    pub fn submit(&self, command: M::Command) -> Result<Reply<M::Output>, Error> {
        wait(self.client.submit(command))
    }

    /// Runs a query. See [`AsyncClient::query`].
    ///
    /// # Errors
    /// See [`AsyncClient::query`].
    pub fn query(
        &self,
        query: M::Query,
        consistency: Consistency,
    ) -> Result<Reply<M::Answer>, Error> {
        wait(self.client.query(query, consistency))
    }

    /// Calls `each` for every event from now on, until it returns false or the client is closed.
    /// For the events of an earlier command, call [`AsyncClient::events`] before it instead.
    pub fn for_each_event(&self, mut each: impl FnMut(super::Event<M::Event>) -> bool) {
        let mut events: Events<M> = self.client.events();
        while let Some(event) = wait(events.next()) {
            if !each(event) {
                return;
            }
        }
    }

    /// Closes the client. See [`AsyncClient::close`].
    pub fn close(&self) {
        wait(self.client.close());
    }
}

/// [`Keys`](AsyncKeys) whose calls block.
#[derive(Clone, Debug)]
pub struct Keys {
    keys: AsyncKeys,
}

impl Keys {
    /// Creates the API on top of a client.
    #[must_use]
    pub fn new(client: Client<crate::store::Store>) -> Self {
        Self { keys: AsyncKeys::new(client.client) }
    }

    /// Makes a call and waits for its result: `keys.call(|keys| keys.get("a",
    /// Consistency::Lease))`.
    ///
    /// # Errors
    /// Returns the error of the call.
    pub fn call<'a, T, F>(&'a self, call: impl FnOnce(&'a AsyncKeys) -> F) -> Result<T, Error>
    where
        F: IntoFuture<Output = Result<T, Error>>,
    {
        wait(call(&self.keys))
    }

    /// Closes the client. See [`AsyncClient::close`].
    pub fn close(&self) {
        wait(self.keys.client().close());
    }
}
