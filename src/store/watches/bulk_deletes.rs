//! The events of many deletes. While no queue fills and the entry stays within its bound, sessions
//! do not affect each other. So each gets its events in one go, joined from parts that are encoded
//! once per watch and once per key.

use super::{Change, Watchers, Watches};
use crate::Event;
use crate::keys::record::Record;
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, encode_operation};
use serde_bytes::Bytes;
use std::collections::BTreeMap;
use std::ptr::from_ref;

/// The number of [`Event::Delete`] in its encoding.
const DELETE: u32 = 1;
/// The number of keys from which it pays to sort their watches by session.
const MANY: usize = 4;

impl Watches {
    /// Returns the watches of a key in the order in which they get events.
    fn matching(&self, key: &[u8]) -> impl Iterator<Item = &Watchers> {
        let prefixes = self.lengths.keys().map_while(|&length| key.get(..length));
        self.by_key
            .get(key)
            .into_iter()
            .chain(prefixes.filter_map(|prefix| self.by_prefix.get(prefix)))
    }

    /// Has the effect of [`publish`](Self::publish) for the delete of each record.
    pub(crate) fn publish_deletes(&mut self, mut records: &[Record], context: &mut Context<Event>) {
        while let [first, rest @ ..] = records {
            let of = |record| self.matching(Record::key(record)).map(from_ref);
            let watchers: Vec<_> = of(first).collect();
            let others =
                rest.iter().take_while(|&other| of(other).eq(watchers.iter().copied())).count();
            let alike;
            (alike, records) = records.split_at(1 + others);
            if watchers.is_empty() || alike.len() >= MANY && self.publish_alike(alike, context) {
                continue;
            }
            for record in alike {
                let change = Change::Delete { version: record.version() };
                self.publish(record.key(), &change, context);
            }
        }
    }

    /// Tells of the deletes of keys that have the same watches. Returns false, and sends nothing,
    /// unless all events are certain to fit.
    fn publish_alike(&mut self, records: &[Record], context: &mut Context<Event>) -> bool {
        let mut heads = BTreeMap::<SessionId, Vec<_>>::new();
        for watchers in self.matching(records[0].key()) {
            let watches = watchers.iter().map(|(&session, watcher)| (session, watcher.watch));
            for (session, watch) in self.resyncs.uncovered(watches, context.index()) {
                heads.entry(session).or_default().push(encode_operation(&(DELETE, watch)));
            }
        }
        let tail =
            |record: &Record| encode_operation(&(Bytes::new(record.key()), record.version()));
        let tails: Vec<_> = records.iter().map(|record| (record.key(), tail(record))).collect();
        let tail_bytes: usize = tails.iter().map(|(_, tail)| tail.len()).sum();
        let mut all_events = 0;
        let mut all_bytes = 0;
        let fit = heads.iter().all(|(&session, heads)| {
            let events = (heads.len() * tails.len()) as u64;
            let bytes =
                heads.iter().map(|head| (head.len() * tails.len() + tail_bytes) as u64).sum();
            all_events += events;
            all_bytes += bytes;
            context.has_room(session, events, bytes)
        });
        // Without any heads, `publish` learns that all watches are covered, and costs nothing.
        if heads.is_empty() || !fit || !self.resyncs.fits(all_events, all_bytes, context) {
            return false;
        }
        for (session, heads) in heads {
            let sent = context.publish_joined(session, &heads, &tails);
            if self.by_session.get(&session).is_some_and(|own| own.resyncs) {
                self.resyncs.count(sent, context.index());
            }
        }
        true
    }
}
