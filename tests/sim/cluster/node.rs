//! One server, and the steps of its driver.

use copycat_engine::machine::MachineType;
use copycat_engine::record_join;
use copycat_engine::requests::{Caller, Effect, Origin, Request, RequestTable, Return};
use copycat_engine::{
    Configuration, Engine, Fatal, Identity, Index, Input, Now, Options, Output, Refusal, Reply,
    RequestId, ServerId, Unserved, Work,
};
use copycat_storage::{Corrupt, Disk, FlushJob, MemDisk, Seed, Storage};
use std::sync::Arc;
use std::time::Duration;

/// Returns the first configuration of a cluster of these servers.
pub fn bootstrap(ids: impl IntoIterator<Item = ServerId>) -> Configuration {
    Configuration::bootstrap(ids.into_iter().map(|id| (id, format!("s{id}:1"))))
}

/// A caller that never leaves, and that a test does not tell from others.
#[derive(Debug)]
pub struct Nobody;

impl Caller for Nobody {
    fn has_left(&self) -> bool {
        false
    }
}

/// A message from one request table to another.
#[derive(Clone, Debug)]
pub enum Frame {
    /// A forwarded request with its timeout.
    Request(RequestId, Request, Duration),
    /// The reply to one.
    Reply(Return),
}

/// An output of a request table.
#[derive(Debug)]
pub enum Outgoing<C> {
    /// The reply to a client.
    Answer(C, Result<Reply, Refusal>),
    /// A frame for another server. If it cannot be sent, call [`Node::unsent`].
    Frame(ServerId, Frame),
    /// A preload for another server. Its end must be reported to the request table.
    Preload(ServerId, RequestId),
}

/// The disk of a node: a simulated one, into which a test injects faults, or any other.
pub trait NodeDisk {
    /// Returns a handle to the same files, for a storage.
    fn share(&self) -> Arc<dyn Disk>;
}

impl NodeDisk for MemDisk {
    fn share(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }
}

impl NodeDisk for Arc<dyn Disk> {
    fn share(&self) -> Arc<dyn Disk> {
        Arc::clone(self)
    }
}

/// A server with a disk of type `D` and clients of type `C`.
///
/// The methods that step it panic while it is down, and return an error if its engine must stop.
pub struct Node<D = MemDisk, C = Nobody> {
    /// The server's id.
    pub id: ServerId,
    /// The identity of its directory.
    pub identity: Identity,
    /// The disk, which outlives the process.
    pub disk: D,
    /// The size of new segments in bytes.
    pub segment_size: u32,
    /// The options of the next start.
    pub options: Options,
    /// The type of the state machine.
    pub machine: MachineType,
    /// The index and the configuration that it got when it joined.
    pub joined: Option<(Index, Configuration)>,
    /// The election timeouts after which it replaces a member; `None` means as a real server.
    pub replace_after: Option<u32>,
    /// True if it expects damage, and reads its log in jobs, as a real server does.
    pub repairs: bool,
    /// The number of starts. Events for an earlier life are dropped.
    pub life: u64,
    /// The engine, or `None` while the server is down.
    pub engine: Option<Engine>,
    /// The request table with the pending requests.
    pub request_table: RequestTable<C>,
    /// The flush that is running.
    pub flush: Option<FlushJob>,
    /// The background work that is running.
    pub work: Option<Work>,
}

impl<D: NodeDisk, C: Caller> Node<D, C> {
    /// Creates a server that is down.
    pub fn new(id: ServerId, disk: D, options: Options, machine: MachineType) -> Self {
        Self {
            id,
            identity: id * 11,
            disk,
            segment_size: 16384,
            options,
            machine,
            joined: None,
            // The faults of random runs last only seconds.
            replace_after: Some(0),
            repairs: false,
            life: 0,
            engine: None,
            request_table: RequestTable::new(id, 0),
            flush: None,
            work: None,
        }
    }

    /// Opens the disk. Panics if it is damaged, unless the server [repairs](Self::repairs).
    pub fn open(&self) -> Storage {
        self.open_despite(None)
    }

    fn open_despite(&self, known: Option<Corrupt>) -> Storage {
        let seed = Seed { identity: self.identity, salt: 7, now_ms: 1000 };
        let options = copycat_storage::Options { segment_size: self.segment_size };
        let opened = match self.repairs {
            true => Storage::open_damaged(self.disk.share(), options, seed, known).map(|it| it.0),
            false => Storage::open(self.disk.share(), options, seed),
        };
        opened.expect("the disk opens")
    }

    /// Starts the server. Panics if that fails.
    pub fn start(&mut self, now: Now, seed: u64, initial: &Configuration) {
        let started = match self.start_on(self.open(), now, seed, initial) {
            Err(Fatal::Corrupt(damage)) if self.repairs => {
                self.start_on(self.open_despite(Some(damage)), now, seed, initial)
            }
            started => started,
        };
        started.expect("the engine starts");
        if self.repairs {
            self.engine_mut().read_elsewhere();
        }
    }

    /// Starts the server on storage that the caller has opened.
    pub fn start_on(
        &mut self,
        mut storage: Storage,
        now: Now,
        seed: u64,
        initial: &Configuration,
    ) -> Result<(), Fatal> {
        let mut initial = initial.clone();
        if let Some((index, known)) = &self.joined {
            // A server that joins does this before its engine starts.
            initial = Configuration::default();
            if storage.configuration().is_empty() && storage.last_index() == 0 {
                record_join(&mut storage, *index, known).expect("the disk works at a start");
            }
        }
        self.kill();
        let (options, machine) = (self.options.clone(), self.machine.clone());
        self.engine = Some(Engine::new(self.id, options, seed, now, storage, machine, initial)?);
        if let Some(timeouts) = self.replace_after {
            self.engine_mut().replace_after(timeouts);
        }
        self.life += 1;
        // No two lives share the id of a request.
        self.request_table = RequestTable::new(self.id, self.life << 24);
        #[cfg(feature = "planted-bugs")]
        self.request_table.plant(self.options.bug);
        Ok(())
    }

    /// Ends the process. Unflushed writes stay, unless the disk crashes too.
    pub fn kill(&mut self) {
        (self.engine, self.flush, self.work) = (None, None, None);
    }

    /// Returns whether the server runs.
    pub fn is_up(&self) -> bool {
        self.engine.is_some()
    }

    /// Returns the id of its cluster, or 0 if it is down or knows none.
    pub fn cluster(&self) -> u128 {
        self.engine.as_ref().map_or(0, |engine| engine.storage().meta().cluster)
    }

    /// Returns the engine.
    pub fn engine(&self) -> &Engine {
        self.engine.as_ref().expect("the server is up")
    }

    /// Returns the engine for a change.
    pub fn engine_mut(&mut self) -> &mut Engine {
        self.parts().0
    }

    fn parts(&mut self) -> (&mut Engine, &mut RequestTable<C>) {
        (self.engine.as_mut().expect("the server is up"), &mut self.request_table)
    }

    /// Passes an input to the engine.
    pub fn step(&mut self, now: Now, input: Input) -> Result<(), Fatal> {
        self.engine_mut().step(now, input)
    }

    /// Runs the engine with an empty inbox, and takes its outputs. Nothing becomes durable.
    pub fn poll(&mut self, now: Now) -> Result<Vec<Output>, Fatal> {
        self.step(now, Input::Drained)?;
        while self.engine_mut().poll(now)? {}
        Ok(self.engine_mut().take_outputs())
    }

    /// Runs a flush at once. Returns whether there was something to flush.
    pub fn flush_now(&mut self, now: Now) -> Result<bool, Fatal> {
        let Some(job) = self.engine_mut().flush(now) else { return Ok(false) };
        self.step(now, Input::Persisted(job.run().expect("the disk works"))).map(|()| true)
    }

    /// Polls and flushes until everything is durable, and takes the outputs.
    pub fn settle(&mut self, now: Now) -> Result<Vec<Output>, Fatal> {
        let mut outputs = self.poll(now)?;
        while self.flush_now(now)? {
            outputs.extend(self.poll(now)?);
        }
        Ok(outputs)
    }

    /// Passes a client's request to the request table.
    pub fn ask(
        &mut self,
        now: Now,
        caller: C,
        request: Request,
        timeout: Duration,
    ) -> Result<(), Fatal> {
        let (engine, request_table) = self.parts();
        request_table.admit(engine, now, Origin::Local(caller), request, timeout)
    }

    /// Passes a frame of another server to the request table.
    pub fn receive(&mut self, now: Now, server: ServerId, frame: Frame) -> Result<(), Fatal> {
        let (engine, request_table) = self.parts();
        match frame {
            Frame::Request(id, request, timeout) => {
                request_table.admit(
                    engine,
                    now,
                    Origin::Remote { server, id },
                    request,
                    timeout,
                )?;
            }
            Frame::Reply(Return { id, result, .. }) => {
                request_table.returned(engine, now, server, id, result);
            }
        }
        Ok(())
    }

    /// Passes a reply of the engine to the request table.
    pub fn answered(
        &mut self,
        now: Now,
        id: RequestId,
        reply: (Result<Reply, Unserved>, Option<Duration>),
    ) -> Result<(), Fatal> {
        let (engine, request_table) = self.parts();
        let (result, valid_until) = reply;
        request_table.answered(engine, now, now.monotonic, id, result, valid_until)
    }

    /// Notifies the request table that frames to or from a server may be lost.
    pub fn disconnected(&mut self, now: Now, server: ServerId) {
        let (engine, request_table) = self.parts();
        request_table.disconnected(engine, now, server);
    }

    /// Reports that a dial of a server was refused.
    pub fn connection_refused(&mut self, now: Now, server: ServerId) {
        let (engine, request_table) = self.parts();
        request_table.connection_refused(engine, now, server);
    }

    /// Passes the time and changes of the leader to the request table, and takes its outputs.
    pub fn serve(&mut self, now: Now) -> Result<Vec<Outgoing<C>>, Fatal> {
        let (engine, request_table) = self.parts();
        request_table.pass_time(engine, now)?;
        request_table.follow_leader(engine, now)?;
        let effects = request_table.take_effects().into_iter();
        let outgoing = |effect| match effect {
            Effect::Answer { caller, result } => Some(Outgoing::Answer(caller, result)),
            Effect::Return(reply) => Some(Outgoing::Frame(reply.server, Frame::Reply(reply))),
            Effect::Preload(to, preload) => Some(Outgoing::Preload(to, preload.id)),
            Effect::Forward { server, id } => {
                let Some((request, timeout)) = request_table.forwarded(now, id) else {
                    request_table.unsent(now, id);
                    return None;
                };
                Some(Outgoing::Frame(server, Frame::Request(id, request.clone(), timeout)))
            }
        };
        Ok(effects.filter_map(outgoing).collect())
    }

    /// Gives a frame back that could not be sent.
    pub fn unsent(&mut self, now: Now, frame: Frame) {
        match frame {
            Frame::Request(id, ..) => self.request_table.unsent(now, id),
            Frame::Reply(reply) => self.request_table.unreturned(now, reply),
        }
    }

    /// Returns the time by which there is something to do even without an input.
    pub fn deadline(&self) -> Duration {
        self.engine().deadline().min(self.request_table.deadline().unwrap_or(Duration::MAX))
    }
}
