//! The threads that follow the prefixes, and read the variables again after a change.

use super::variables::{Source, Variables};
use crate::cli::Endpoints;
use crate::cli::http::client::Client;
use crate::cli::http::follow::{Followed, Follower};
use crate::cli::output::out;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

/// The time for which further changes are awaited, so that several puts cause one restart.
const SETTLE: Duration = Duration::from_millis(250);
/// The pause after a failed request.
const PAUSE: Duration = Duration::from_secs(2);

/// Prints a warning, unless it is the last one again.
fn warn(last: &mut String, why: String) {
    if *last != why {
        out::note(format_args!("warning: {why}; the command runs on as it is"));
        *last = why;
    }
}

fn follow(mut follower: Follower, changed: &Sender<()>) {
    let mut warned = String::new();
    loop {
        match follower.next(true) {
            Ok(Followed::Page { changes, .. }) if changes.is_empty() => warned.clear(),
            Ok(_) if changed.send(()).is_ok() => {}
            Ok(_) => return,
            Err(failure) => {
                warn(&mut warned, failure.text);
                thread::sleep(PAUSE);
            }
        }
    }
}

fn reread(source: &Source, client: &Client, changes: &Receiver<()>, news: &Sender<Variables>) {
    let mut warned = String::new();
    while changes.recv().is_ok() {
        thread::sleep(SETTLE);
        let variables = loop {
            changes.try_iter().count();
            match source.read(client) {
                Ok((_, variables)) => break variables,
                Err(failure) => warn(&mut warned, failure.text),
            }
            thread::sleep(PAUSE);
        };
        match variables.map(|it| news.send(it)) {
            Ok(_) => warned.clear(),
            Err(failure) => warn(&mut warned, failure.text),
        }
    }
}

/// Sends the variables after each usable change since an index.
pub(super) fn watch(source: Source, cluster: &Endpoints, after: u64, news: Sender<Variables>) {
    let (changed, changes) = channel();
    for prefix in &source.prefixes {
        let query = vec![("prefix", prefix.clone()), ("values", "none".into())];
        let follower = Follower::new(Client::new(cluster), query, Some(after));
        let changed = changed.clone();
        thread::spawn(move || follow(follower, &changed));
    }
    let client = Client::new(cluster);
    thread::spawn(move || reread(&source, &client, &changes, &news));
}
