//! The fetching of many small files ahead of their use, which hides a bucket's round trips.

use std::sync::mpsc::sync_channel;
use std::thread;

const THREADS: usize = 8;

/// Gives `take` each item with its result of `fetch`, in order, until it fails. Each fetching
/// thread holds at most two results.
pub(super) fn in_order<T: Sync, R: Send, E>(
    items: &[T],
    fetch: &(impl Fn(&T) -> R + Sync),
    mut take: impl FnMut(&T, R) -> Result<(), E>,
) -> Result<(), E> {
    thread::scope(|scope| {
        let lane = |first: usize| {
            let (to, from) = sync_channel(1);
            let mut own = items[first..].iter().step_by(THREADS);
            scope.spawn(move || own.all(|item| to.send(fetch(item)).is_ok()));
            from
        };
        let lanes = Vec::from_iter((0..THREADS.min(items.len())).map(lane));
        for (item, lane) in items.iter().zip(lanes.iter().cycle()) {
            take(item, lane.recv().expect("its thread sends every result"))?;
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn results_come_in_order_and_a_failure_stops_the_fetching() {
        let (items, fetched, mut taken) = (Vec::from_iter(0..1000), AtomicUsize::new(0), vec![]);
        let fetch = |item: &usize| {
            fetched.fetch_add(1, Ordering::Relaxed);
            2 * item
        };
        let ended = in_order(&items, &fetch, |&item, double| {
            taken.push(double);
            if item == 29 { Err(item) } else { Ok(()) }
        });
        assert_eq!((ended, taken), (Err(29), Vec::from_iter((0..60).step_by(2))));
        assert!(fetched.into_inner() <= 30 + 2 * THREADS);
    }
}
