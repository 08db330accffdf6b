//! The threads that follow the prefixes, and read the variables again after a change.

use super::variables::{Layers, Variables};
use crate::cli::http::client::Client;
use crate::cli::http::follow::{Followed, Follower};
use crate::cli::output::out;
use crate::cli::{Endpoints, Failure};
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
        out::note(format_args!("warning: {why}"));
        *last = why;
    }
}

fn runs_on(failure: &Failure) -> String {
    format!("{}; the command runs on as it is", failure.text)
}

fn follow(mut follower: Follower, changed: &Sender<()>) {
    let mut warned = String::new();
    loop {
        match follower.next(true) {
            Ok(Followed::Page { changes, .. }) if changes.is_empty() => warned.clear(),
            Ok(_) if changed.send(()).is_ok() => {}
            Ok(_) => return,
            Err(failure) => {
                warn(&mut warned, runs_on(&failure));
                thread::sleep(PAUSE);
            }
        }
    }
}

/// Returns a random time up to a limit.
fn random_part(limit: Duration) -> Duration {
    let random = getrandom::u32().unwrap_or(u32::MAX);
    limit.mul_f64(f64::from(random) / f64::from(u32::MAX))
}

fn reread(
    mut layers: Layers,
    client: &Client,
    splay: Duration,
    changes: &Receiver<()>,
    news: &Sender<Variables>,
) {
    let mut warned = String::new();
    while changes.recv().is_ok() {
        // The read follows the wait, so a change that is undone meanwhile restarts nothing.
        thread::sleep(SETTLE + random_part(splay));
        let reading = loop {
            changes.try_iter().count();
            match layers.read(client) {
                Ok(reading) => break reading,
                Err(failure) => warn(&mut warned, runs_on(&failure)),
            }
            thread::sleep(PAUSE);
        };
        match reading.variables.map(|variables| news.send(variables)) {
            Ok(_) if reading.emptied.is_empty() => warned.clear(),
            Ok(_) => {
                let flags = reading.emptied.join(" and ");
                let why = "no keys are left, so the last values stay, unless you add --allow-empty";
                warn(&mut warned, format!("{flags}: {why}"));
            }
            Err(failure) => warn(&mut warned, runs_on(&failure)),
        }
    }
}

/// Sends the variables after each usable change since an index, at a random time within `splay`.
pub(super) fn watch(
    layers: Layers,
    cluster: &Endpoints,
    after: u64,
    splay: Duration,
    news: Sender<Variables>,
) {
    let (changed, changes) = channel();
    for prefix in &layers.prefixes {
        let query = vec![("prefix", prefix.clone()), ("values", "none".into())];
        let follower = Follower::new(Client::new(cluster), query, Some(after));
        let changed = changed.clone();
        thread::spawn(move || follow(follower, &changed));
    }
    let client = Client::new(cluster);
    thread::spawn(move || reread(layers, &client, splay, &changes, &news));
}
