//! A feed of the events that this server saw, about itself and about the cluster.
//!
//! Invariant: ids rise by one, and the latest [`KEPT`] events are kept. A restarted server begins
//! with a higher id than it ever used, so that a reader that continues from an old id learns that
//! events are missing.

use super::votes::Ballot;
use crate::clock;
use crate::engine::machine::Topic;
use crate::engine::{Event, MemberChange, MemberStatus, ServerId, Term};
use crate::waiters::{Waiter, Waiters};
use async_channel::{Receiver, Sender};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const KEPT: usize = 1024;
/// The number of latest events that are searched for an identical vote.
const REPEATS: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct Feeds {
    shared: Arc<Mutex<Recent>>,
    pub(crate) waiters: Waiters,
    listeners: Arc<Mutex<Subscribers>>,
}

/// The listeners, until the feed ends.
#[derive(Debug, Default)]
struct Subscribers {
    by: Vec<Sender<Event>>,
    ended: bool,
}

#[derive(Debug)]
struct Recent {
    events: VecDeque<FeedItem>,
    last: u64,
    /// True while the committed configuration has this server as unavailable.
    is_absent: bool,
}

/// An event in the feed.
#[derive(Clone, Debug)]
pub(crate) struct FeedItem {
    pub(crate) id: u64,
    /// The time on this server's clock, in milliseconds since the Unix epoch.
    pub(crate) time_ms: u64,
    pub(crate) what: Content,
    /// True if this server learned of it while catching up, so that it happened before `time_ms`.
    pub(crate) is_late: bool,
}

/// The content of an event.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    /// An event that the engine of this server reported in this term.
    Engine(ServerId, Term, Event),
    Vote(Ballot),
}

/// A part of the feed.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    pub(crate) events: Vec<FeedItem>,
    /// The last id used so far. If events are missing, the id to continue from.
    pub(crate) last: u64,
    /// True if the requested events are no longer kept, or were never recorded by this server.
    pub(crate) is_trimmed: bool,
}

/// The only topic of the feed's waiters. They are separate from those for keys and sessions,
/// because while any of those exist, the topics that each command touches are recorded.
const TOPIC: Topic = Topic::Session(0);

impl Feeds {
    pub(crate) fn new() -> Self {
        // An earlier run would have needed more than a thousand events per second to reach this id.
        let recent = Recent { events: VecDeque::new(), last: clock::wall_ms(), is_absent: false };
        Self {
            shared: Arc::new(Mutex::new(recent)),
            waiters: Waiters::default(),
            listeners: Arc::default(),
        }
    }

    fn subscribers(&self) -> MutexGuard<'_, Subscribers> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a channel of all future events. It is closed when [`KEPT`] events are unread.
    pub(crate) fn listen(&self) -> Receiver<Event> {
        let (sender, events) = async_channel::bounded(KEPT);
        let mut subscribers = self.subscribers();
        if !subscribers.ended {
            subscribers.by.push(sender);
        }
        events
    }

    /// Returns whether the feed has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.subscribers().ended
    }

    fn lock(&self) -> MutexGuard<'_, Recent> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the feed.
    pub(crate) fn end(&self) {
        *self.subscribers() = Subscribers { by: Vec::new(), ended: true };
        self.waiters.wake_all();
    }

    /// Adds an event that the engine reported in its term `at`.
    pub(crate) fn note(&self, server: ServerId, at: Term, event: &Event) {
        self.notify_listeners(event);
        self.add(Content::Engine(server, at, event.clone()), false);
    }

    /// Adds an event that a restart may repeat. `is_current` is false while the server is
    /// catching up. It can learn of its own absence only when that is over, so this is left out.
    pub(crate) fn note_change(&self, server: ServerId, at: Term, event: &Event, is_current: bool) {
        self.notify_listeners(event);
        if let Event::Member { member, change: MemberChange::Status(status), .. } = *event
            && member == server
        {
            let is_absent = status == MemberStatus::Unavailable;
            self.lock().is_absent = is_absent;
            if is_absent {
                return;
            }
        }
        let is_late = !is_current || self.lock().is_absent;
        self.add(Content::Engine(server, at, event.clone()), is_late);
    }

    fn notify_listeners(&self, event: &Event) {
        self.subscribers().by.retain(|listener| listener.try_send(event.clone()).is_ok());
    }

    /// Adds a vote. Repeated identical votes are reported once.
    pub(crate) fn ballot(&self, ballot: Ballot) {
        let same = |news: &FeedItem| matches!(news.what, Content::Vote(known) if known == ballot);
        if !self.lock().events.iter().rev().take(REPEATS).any(same) {
            self.add(Content::Vote(ballot), false);
        }
    }

    fn add(&self, what: Content, is_late: bool) {
        let time_ms = clock::wall_ms();
        let mut recent = self.lock();
        recent.last += 1;
        let news = FeedItem { id: recent.last, time_ms, what, is_late };
        recent.events.push_back(news);
        if recent.events.len() > KEPT {
            recent.events.pop_front();
        }
        let last = recent.last;
        drop(recent);
        self.waiters.wake(&[TOPIC], last);
    }

    /// Registers a waiter for the next event. Returns `None` if there are too many.
    pub(crate) fn wait(&self) -> Option<Waiter> {
        self.waiters.register(TOPIC)
    }

    /// Returns the events after this id, or all that are kept if it is `None`.
    pub(crate) fn behind(&self, after: Option<u64>) -> Page {
        let recent = self.lock();
        let first = recent.events.front().map_or(recent.last + 1, |event| event.id);
        if after.is_some_and(|after| after + 1 < first || after > recent.last) {
            return Page { events: Vec::new(), last: first - 1, is_trimmed: true };
        }
        let events = recent
            .events
            .iter()
            .filter(|event| after.is_none_or(|after| event.id > after))
            .cloned()
            .collect();
        Page { events, last: recent.last, is_trimmed: false }
    }
}
