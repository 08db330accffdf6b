//! A page of events, and its division into responses.

use super::Watch;
use crate::messages::WatchResponse;
use crate::services::loaded_rows::LoadedRows;
use crate::services::outgoing::{frame, to_json};
use crate::services::rows::{self, field_length, open_field};
use crate::services::{Outgoing, Protocol};
use copycat_protocol::store::etcd::Unread;
use copycat_runtime::yield_now;
use std::ops::Range;

/// The number of the field `WatchResponse::events`.
const EVENTS: u32 = 11;
/// The field `type` of a deletion.
const DELETE: &[u8] = &[8, 1];

pub(super) struct Page {
    pub(super) events: LoadedRows,
    /// The last revision that it covers. Later events do not count.
    pub(super) through: i64,
}

impl Page {
    fn revision(&self, at: usize) -> i64 {
        self.events.rows.row(at).mod_revision
    }

    /// Returns the position of the first event after a revision.
    fn position_after(&self, revision: i64) -> usize {
        let mut low = 0;
        let mut high = self.events.rows.count();
        while low < high {
            let middle = low.midpoint(high);
            if self.revision(middle) <= revision { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Returns the revision of the last event, or 0.
    pub(super) fn last(&self) -> i64 {
        self.position_after(self.through).checked_sub(1).map_or(0, |at| self.revision(at))
    }

    /// Returns the size of an event as protobuf, if a watch wants it.
    fn length(&self, at: usize, watch: &Watch) -> Option<usize> {
        let row = self.events.rows.row(at);
        let previous = self.events.rows.previous(at);
        let rows = previous.iter().chain([&row]).map(|it| field_length(rows::length(it)));
        match row.version {
            0 => watch.wants_deletes.then(|| DELETE.len() + rows.sum::<usize>()),
            _ => watch.wants_puts.then(|| rows.sum()),
        }
    }

    /// Sends a watch the events that it wants, in one response or in one for each revision. Returns
    /// whether there were any.
    pub(super) async fn send(
        &mut self,
        watch: &Watch,
        by_revision: bool,
        head: &WatchResponse,
        output: &mut Outgoing,
    ) -> Result<bool, Unread> {
        let mut first = self.position_after(watch.after);
        let end = self.position_after(self.through);
        let mut head = head.clone();
        let mut has_sent = false;
        while first < end {
            // Some clients resume after the header's revision, so it never names an unsent one.
            let revision = if by_revision { self.revision(first) } else { self.through };
            head.header.get_or_insert_default().revision = revision;
            let behind = self.position_after(revision);
            let mut next = first;
            let mut size = 0;
            while next < behind {
                let length = self.length(next, watch).map_or(0, field_length);
                if size > 0 && length > 0 && size + length > watch.fragment_bytes {
                    break;
                }
                next += 1;
                size += length;
                if next.is_multiple_of(rows::TURN) {
                    yield_now().await;
                }
            }
            if size > 0 {
                head.fragment = next < behind;
                has_sent = true;
                self.respond(first..next, size, watch, &head, output).await?;
            }
            first = next;
        }
        Ok(has_sent)
    }

    /// Adds one response, whose events have this size as protobuf.
    async fn respond(
        &mut self,
        events: Range<usize>,
        size: usize,
        watch: &Watch,
        head: &WatchResponse,
        output: &mut Outgoing,
    ) -> Result<(), Unread> {
        // A failure should not leave half of a response.
        self.events.load(events.start).await?;
        let is_grpc = output.protocol == Protocol::Grpc;
        let mut opening = ",\"events\":[{";
        if is_grpc {
            frame(&mut output.buffer, head, size);
        } else {
            output.text(&format!("{{\"result\":{}", to_json(head)));
            output.buffer.pop();
        }
        for at in events {
            let Some(length) = self.length(at, watch) else { continue };
            let (row, previous) = self.events.whole(at).await?;
            if is_grpc {
                open_field(EVENTS, length, &mut output.buffer);
                output.buffer.extend_from_slice(if row.version == 0 { DELETE } else { &[] });
            }
            output.text(std::mem::replace(&mut opening, "},{"));
            output.text(if row.version == 0 { "\"type\":\"DELETE\",\"kv\":" } else { "\"kv\":" });
            output.row(2, row).await;
            if let Some(previous) = previous {
                output.text(",\"prev_kv\":");
                output.row(3, previous).await;
            }
        }
        output.text("}]}}\n");
        output.end_message().await;
        Ok(())
    }
}
