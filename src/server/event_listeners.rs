//! Event listeners of the embedding program. They run on one thread, separate from the driver's.

use super::monitor::feed::Feeds;
use crate::engine::{Event, MemberChange, ServerId};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::thread;

type Listener = Box<dyn FnMut(&Event) + Send>;

/// All listeners of a server. Their thread starts with the first one and ends with the server.
pub struct EventListeners {
    server: ServerId,
    feeds: Feeds,
    added: Arc<Mutex<Vec<Listener>>>,
    begun: Once,
}

fn lock(added: &Mutex<Vec<Listener>>) -> MutexGuard<'_, Vec<Listener>> {
    added.lock().unwrap_or_else(PoisonError::into_inner)
}

impl EventListeners {
    pub(super) fn new(server: ServerId, feeds: Feeds) -> Self {
        Self { server, feeds, added: Arc::default(), begun: Once::new() }
    }

    /// Adds a listener for all events.
    pub fn add(&self, listener: impl FnMut(&Event) + Send + 'static) {
        lock(&self.added).push(Box::new(listener));
        self.begun.call_once(|| {
            let server = self.server;
            let feeds = self.feeds.clone();
            let added = self.added.clone();
            let events = self.feeds.listen();
            let named = thread::Builder::new().name(format!("copycat-{server}-tell"));
            if let Err(e) = named.spawn(move || run(server, &feeds, &added, events)) {
                tracing::error!(
                    "server {server}: listeners will not be called: cannot start their thread: {e}"
                );
            }
        });
    }

    /// Adds a listener that gets only the changes of members.
    pub fn member(&self, mut listener: impl FnMut(ServerId, MemberChange) + Send + 'static) {
        self.add(move |event| {
            if let Event::Member { member, change, .. } = event {
                listener(*member, *change);
            }
        });
    }
}

fn run(
    server: ServerId,
    feeds: &Feeds,
    added: &Mutex<Vec<Listener>>,
    mut events: async_channel::Receiver<Event>,
) {
    let mut listeners: Vec<Listener> = Vec::new();
    loop {
        while let Ok(event) = events.recv_blocking() {
            // Moved out of the lock, so that a listener may add others.
            listeners.append(&mut lock(added));
            listeners.retain_mut(|listener| {
                let called = catch_unwind(AssertUnwindSafe(|| listener(&event)));
                if called.is_err() {
                    tracing::error!("server {server}: a listener panicked and is called no more");
                }
                called.is_ok()
            });
        }
        if feeds.has_ended() {
            return;
        }
        tracing::warn!(
            "server {server}: listeners were too slow: some events were lost; shorten them"
        );
        events = feeds.listen();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Role;
    use std::sync::mpsc::channel;
    use std::time::Duration;

    #[test]
    fn slow_listener_drops_overflow_and_continues() {
        let feeds = Feeds::new();
        let listeners = EventListeners::new(1, feeds.clone());
        let ((go, held), (sender, heard)) = (channel::<()>(), channel());
        listeners.add(move |event| {
            if let Event::Role { term, .. } = event {
                let _ = held.recv();
                sender.send(*term).expect("the test listens");
            }
        });
        let happens =
            |term| feeds.note(1, term, &Event::Role { role: Role::Leader, term, reason: "" });
        (1..=3000).for_each(happens);
        drop(go);
        let wait = Duration::from_secs(30);
        let mut last = 0;
        // Events are lost until the thread listens again.
        while last <= 3000 {
            happens(3001);
            while let Ok(term) = heard.recv_timeout(Duration::from_millis(50)) {
                assert!(term == last + 1 || term == 3001, "{term} after {last}");
                last = term;
            }
        }
        happens(3002);
        let rest = std::iter::from_fn(|| heard.recv_timeout(wait).ok());
        assert!(rest.take_while(|&term| term != 3002).all(|term| term == 3001));
        feeds.end();
        assert!(
            heard.recv_timeout(wait).is_err(),
            "the thread has ended, and the listener with it"
        );
    }
}
