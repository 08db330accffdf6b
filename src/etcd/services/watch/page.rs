//! A page of encoded events, and its division into responses.

use super::Watch;
use crate::messages::WatchResponse;
use crate::services::{MESSAGE_BYTES, Outgoing};
use copycat_extension::etcd::Event;

struct Encoded {
    revision: i64,
    is_delete: bool,
    bytes: Vec<u8>,
}

pub(super) struct Page {
    events: Vec<Encoded>,
    /// The last revision that it covers.
    pub(super) through: i64,
}

impl Page {
    /// Encodes the events up to a revision.
    pub(super) fn new(events: Vec<Event>, through: i64, output: &Outgoing) -> Self {
        let events = events.into_iter().take_while(|event| event.kv.mod_revision <= through);
        let events = events.map(|event| Encoded {
            revision: event.kv.mod_revision,
            is_delete: event.is_delete,
            bytes: output.encode_event(&event.into()),
        });
        Self { events: events.collect(), through }
    }

    pub(super) fn len(&self) -> usize {
        self.events.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.events.iter().map(|event| event.bytes.len()).sum()
    }

    /// Sends a watch the events that it wants, in one response or in one for each revision. Returns
    /// whether there were any.
    pub(super) async fn send(
        &self,
        watch: &Watch,
        by_revision: bool,
        head: &WatchResponse,
        output: &mut Outgoing,
    ) -> bool {
        let mut rest = &self.events[self.events.partition_point(|e| e.revision <= watch.after)..];
        let (mut head, mut has_sent) = (head.clone(), false);
        while let Some(first) = rest.first() {
            // Some clients resume after the header's revision, so it never names an unsent one.
            let revision = if by_revision { first.revision } else { self.through };
            head.header.get_or_insert_default().revision = revision;
            let events;
            (events, rest) = rest.split_at(rest.partition_point(|e| e.revision <= revision));
            let (mut part, mut size) = (Vec::with_capacity(events.len()), 0);
            for event in events {
                if !(if event.is_delete { watch.wants_deletes } else { watch.wants_puts }) {
                    continue;
                }
                if watch.wants_fragments && size > 0 && size + event.bytes.len() > MESSAGE_BYTES {
                    let fragment = WatchResponse { fragment: true, ..head.clone() };
                    output.push_events(&fragment, &std::mem::take(&mut part)).await;
                    size = 0;
                }
                size += event.bytes.len();
                part.push(&event.bytes[..]);
            }
            if !part.is_empty() {
                output.push_events(&head, &part).await;
                has_sent = true;
            }
        }
        has_sent
    }
}
