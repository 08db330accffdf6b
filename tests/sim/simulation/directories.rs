//! Data directories that are put back from older copies, that take turns with their clones, and
//! that move to other addresses.
//!
//! No protocol survives every older copy: if the member that forgot an entry and one that never had
//! it elect a leader, nobody knows better. So a copy that its server cannot detect takes a
//! directory's place only while all other voters have everything that this member promised. The
//! leader must still notice it. A detected copy is put back at the worst moment instead.

use crate::simulation::events::Event;
use crate::simulation::server::{Place, SimEngine};
use crate::simulation::world::World;
use copycat_engine::{Change, Identity, Index, Message, ServerId, Term};
use copycat_storage::MemDisk;

/// Number of times that a copy waits for a moment at which it can be put back.
const ATTEMPTS: u32 = 100;

/// A copy of a data directory.
pub(crate) struct Image {
    disk: MemDisk,
    identity: Identity,
    /// The index of the last decided change of the configuration.
    configuration: Index,
    last_index: Index,
    /// True if a server has run on another copy since this one was made.
    is_clone: bool,
}

impl Image {
    fn of(engine: &SimEngine, is_clone: bool) -> Self {
        let disk =
            engine.storage().disk().downcast_ref::<MemDisk>().expect("a simulated disk").fork();
        disk.restart();
        Self {
            disk,
            identity: engine.status().identity,
            configuration: engine.configuration().index,
            last_index: engine.storage().last_index(),
            is_clone,
        }
    }
}

/// Entries that a member acknowledged to the leader of a term, and no longer has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lapse {
    term: Term,
    configuration: Index,
    promised: Index,
}

impl World {
    /// Copies a voter's directory, to put it back a moment later.
    pub(crate) fn copy_directory(&mut self, at: usize) {
        if !self.can_spare(at) {
            return;
        }
        let engine = self.servers[at].engine();
        if engine.configuration().index <= engine.storage().durable_index() {
            self.keep_image(at, Image::of(engine, false));
            self.count("directory copied");
        }
    }

    fn keep_image(&mut self, at: usize, image: Image) {
        let delay = self.rng.range(10_000, 400_000);
        self.schedule(delay, Event::PutBack { at, image, attempts: ATTEMPTS });
    }

    /// Returns the lapse that an older copy of this server's directory causes now, or `None` if the
    /// cluster might not survive it.
    fn lapse(&self, at: usize, image: &Image) -> Option<Lapse> {
        let leader = self.leader().filter(|&leader| leader != at && self.can_spare(at))?;
        let (leader, own) = (self.servers[leader].engine(), self.servers[at].engine());
        let (term, configuration) = (leader.status().term, leader.configuration());
        let (last, last_term) = (own.storage().last_index(), own.storage().last_term());
        let has_all = |voter: ServerId| {
            let storage = self.servers[voter as usize - 1].engine().storage();
            storage.meta().term == term
                && storage.durable_index() >= last
                && storage.term(last) == Some(last_term)
        };
        let is_safe = (image.identity, image.configuration)
            == (own.status().identity, configuration.index)
            && last_term == term
            && configuration.voters().all(has_all);
        let promised = leader.member_progress(self.servers[at].id)?.match_index;
        is_safe.then_some(Lapse { term, configuration: configuration.index, promised })
    }

    /// Restarts a server on a copy of its directory. Sometimes the replaced directory comes back
    /// later, as if a server and its clone took the member's connections from each other.
    pub(crate) fn put_back(&mut self, at: usize, image: Image, attempts: u32) {
        if self.healed || attempts == 0 {
            return;
        }
        let Some(lapse) = self.lapse(at, &image) else {
            let delay = self.rng.below(20_000);
            return self.schedule(delay, Event::PutBack { at, image, attempts: attempts - 1 });
        };
        self.count(if image.is_clone { "directory cloned" } else { "directory rolled back" });
        let replaced = Image::of(self.servers[at].engine(), true);
        self.crash(at, false);
        self.invariants.forget(at);
        let server = &mut self.servers[at];
        server.lapse = Some(lapse).filter(|lapse| lapse.promised > image.last_index);
        (server.disk, server.owes) = (image.disk, Some(replaced.last_index));
        if self.rng.chance(1, 2) {
            self.keep_image(at, replaced);
        }
    }

    /// In some runs, a detected copy and members that lag are a majority, and reach nobody else.
    /// They must elect no leader that lacks a committed entry, also after the copy is restarted.
    pub(crate) fn with_detected_copy(&mut self) -> Result<(), String> {
        let Some((_, others)) = self.whole_voters() else { return Ok(()) };
        // With an even number of voters, any two majorities share two members.
        if others.is_empty() || others.len() % 2 == 1 || !self.rng.chance(1, 2) {
            return Ok(());
        }
        let group = &others[..=others.len() / 2];
        let (at, lagging) = (group[0], &group[1..]);
        self.until("with an unavailable voter", |w| {
            let current = w.leader().map(|leader| w.servers[leader].engine().configuration());
            current.is_some_and(|it| lagging.iter().all(|&at| it.is_available(w.servers[at].id)))
        })?;
        self.until("in a flush", |w| w.servers[at].engine().storage().is_flushed())?;
        let image = Image::of(self.servers[at].engine(), false);
        self.isolate(lagging);
        // The leader logs that they are unavailable.
        self.until("without a minority", |w| w.invariants.committed() > image.last_index)?;
        self.count("detected copy beside lagging members");
        self.links.heal();
        self.isolate(group);
        // It must not count acknowledgements that are still on their way.
        if let Some(leader) = self.leader() {
            self.crash(leader, false);
        }
        self.crash(at, false);
        self.invariants.forget(at);
        (self.servers[at].disk, self.servers[at].is_copy) = (image.disk, true);
        for _ in 0..2 {
            let end = self.time + 4_000_000;
            self.until("beside a copy", |w| w.time >= end)?;
            self.crash(at, true);
        }
        self.links.heal();
        self.until("with a copy", |w| w.agree() && !w.servers[at].engine().storage().is_copy())
    }

    /// Checks that a leader which sends a member entries again that it had acknowledged also tells
    /// it that it does not count.
    pub(crate) fn check_lapse(&mut self, from: usize, to: ServerId, message: &Message) {
        let &Message::Append { term, previous_index, recover_to, .. } = message else { return };
        let configuration = self.servers[from].engine().configuration().index;
        let member = &mut self.servers[to as usize - 1];
        let Some(lapse) = member.lapse.filter(|lapse| lapse.term == term) else { return };
        if configuration != lapse.configuration {
            member.lapse = None;
        } else if recover_to.is_some() {
            member.lapse = None;
            self.count("older copy noticed");
        } else if previous_index < lapse.promised {
            let broken = format!("OLDER COPY COUNTS: server {to} is sent {message:?}: {lapse:?}");
            self.invariants.broken.get_or_insert(broken);
        }
    }

    /// Restarts a member at another address.
    pub(crate) fn move_server(&mut self, at: usize) {
        if !self.servers[at].is_up() || self.servers[at].place != Place::Member {
            return;
        }
        self.count("server moved");
        self.crash(at, false);
        self.servers[at].moves += 1;
        if self.servers[at].moves == 1 {
            self.look_for_moved(at);
        }
    }

    /// Returns the change that records a member's present address, if the configuration has
    /// another.
    pub(crate) fn moved(&self, at: usize) -> Option<Change> {
        let (server, configuration) = (&self.servers[at], self.configuration());
        let (id, identity, peer) = (server.id, server.identity, server.address());
        let member = configuration.members.get(&id).filter(|_| server.is_meant_by(&configuration));
        let member = member.filter(|member| member.peer != peer)?;
        let (http, member_type) = (member.http.clone(), member.member_type);
        Some(Change::Join { id, identity, peer, http, member_type })
    }

    /// Asks for a member's new address to be recorded, as the servers do that reach it there. This
    /// is repeated for good, since a late request may record an earlier address.
    pub(crate) fn look_for_moved(&mut self, at: usize) {
        if let Some(change) = self.moved(at).filter(|_| self.servers[at].is_up()) {
            self.ask_for(change);
        }
        let delay = self.rng.range(200_000, 1_000_000);
        self.schedule(delay, Event::Moved { at });
    }
}
