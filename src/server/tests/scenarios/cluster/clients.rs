//! The work that a server's port does for clients: accepting connections, passing requests to the
//! request table, and sending events.

use super::{Cluster, Event, MS, NETWORK, TIMEOUT};
use crate::engine::machine::{Ask, Outcome, StateMachine};
use crate::engine::{Consistency, Engine, Role, ServerId, requests};
use crate::tests::scenarios::caller::Pick;
use crate::{Request, convert_request};
use copycat_client::wire::{ToClient, ToServer};

/// The delay before a client that has found no server tries again.
const RETRY: u64 = 20 * MS;

/// The sender of a request.
pub(in crate::tests::scenarios) enum Asker {
    /// A client, the number of its connection, and its id for the request.
    Client {
        client: usize,
        link: u64,
        id: u64,
    },
    Operator,
}

impl requests::Caller for Asker {
    /// A server may not notice that a connection broke, so old requests go on beside their repeats.
    fn has_left(&self) -> bool {
        false
    }
}

impl<M: StateMachine + Default> Cluster<M> {
    /// Sends clients the events of their sessions.
    pub(super) fn push(&mut self, at: ServerId) {
        for client in 0..self.clients.len() {
            let caller = &self.clients[client];
            let (Some((session, after)), true) = (caller.following, caller.connection == Some(at))
            else {
                continue;
            };
            let Some(executor) =
                self.servers.node(at).engine.as_ref().and_then(Engine::executor::<M>)
            else {
                return;
            };
            if executor.applied() < session.max(after) {
                continue;
            }
            let frame =
                match executor.ask(&Ask::Events { session, after: Some(after), bytes: 1 << 20 }) {
                    Some(Outcome::Events(page)) => {
                        let Some(last) = page.batches.last() else { continue };
                        self.clients[client].following = Some((session, last.index));
                        ToClient::Events { session, batches: page.batches }
                    }
                    Some(Outcome::Refused(error)) => {
                        self.clients[client].following = None;
                        ToClient::Ended { session, error }
                    }
                    other => panic!("{other:?}"),
                };
            self.tell(client, frame);
        }
    }

    pub(super) fn tell(&mut self, client: usize, frame: ToClient) {
        let link = self.clients[client].link;
        self.schedule(NETWORK, Event::Received { client, link, frame });
    }

    /// Handles a frame that has reached the client's server.
    pub(super) fn arrive(&mut self, client: usize, frame: ToServer) {
        let Some(home) = self.clients[client].connection else { return };
        match frame {
            ToServer::Request { id, request } => {
                let link = self.clients[client].link;
                let request = match convert_request(home, request) {
                    Ok(request) => request,
                    Err(refusal) => {
                        return self.tell(client, ToClient::Reply { id, result: Err(refusal) });
                    }
                };
                if let Request::Query { consistency: Consistency::Sequential, index, ask } =
                    &request
                    && let Some(response) = self.engine(home).query_now(*index, ask)
                {
                    return self.tell(client, ToClient::Reply { id, result: Ok(response) });
                }
                self.servers.ask(home, Asker::Client { client, link, id }, request, TIMEOUT);
            }
            ToServer::Follow { session, after } => {
                self.clients[client].following = Some((session, after));
                self.push(home);
            }
            ToServer::Ping => self.tell(client, ToClient::Pong),
        }
    }

    /// Opens another connection for a client, after a delay in microseconds.
    pub(in crate::tests::scenarios) fn dial(&mut self, client: usize, delay: u64) {
        let caller = &mut self.clients[client];
        caller.link += 1;
        let link = caller.link;
        self.schedule(delay, Event::Dial { client, link });
    }

    pub(super) fn connect(&mut self, client: usize) {
        let running: Vec<ServerId> = self.running().collect();
        let leads = |id: &ServerId| self.engine(*id).role() == Role::Leader;
        let wanted = |id: &&ServerId| match self.clients[client].pick {
            Pick::Any => true,
            Pick::Leader => leads(id),
            Pick::Followers => !leads(id),
            Pick::This(this) => **id == this,
        };
        let found = running.iter().find(wanted).or(running.first()).copied();
        let Some(at) = found.filter(|_| !self.cut.contains(&client)) else {
            return self.dial(client, RETRY);
        };
        let now = self.now().monotonic;
        let caller = &mut self.clients[client];
        (caller.connection, caller.following) = (Some(at), None);
        caller.core.connect(now);
        self.turn(client);
    }

    /// Runs a turn of a client and applies its effects.
    pub(in crate::tests::scenarios) fn turn(&mut self, client: usize) {
        let now = self.now().monotonic;
        let (frames, lost) = self.clients[client].turn(now);
        let link = self.clients[client].link;
        for frame in frames {
            let at = self.clients[client].connection.expect("it sends only with a connection");
            self.schedule_at(NETWORK, at, Event::Frame { client, link, frame });
        }
        if lost {
            self.dial(client, NETWORK);
        }
        if let Some(at) = self.clients[client].core.deadline() {
            let delay =
                u64::try_from(at.as_micros()).expect("soon").saturating_sub(self.time).max(1);
            self.schedule(delay, Event::Turn { client });
        }
    }

    /// Cuts a client off, which breaks its connection.
    pub(in crate::tests::scenarios) fn cut_off(&mut self, client: usize) {
        self.cut.insert(client);
        self.clients[client].disconnect();
        self.turn(client);
        self.dial(client, NETWORK);
    }
}
