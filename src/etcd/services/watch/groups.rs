//! Brings the groups of a stream up to its position, from the change feed or else the history.

use super::page::Page;
use super::{Stream, Watch, reason};
use crate::messages::WatchResponse;
use crate::services::context::PAUSE;
use crate::services::errors::{is_transient, of_error, of_refusal, unexpected, unread};
use crate::services::loaded_rows::LoadedRows;
use crate::services::outgoing::CHUNK;
use crate::services::rows::{self, Cost};
use crate::services::{Protocol, Result};
use copycat_protocol::code::Code;
use copycat_protocol::store::etcd::{Error, Found, Keys, Query};
use copycat_runtime::sleep;
use futures_lite::FutureExt;
use std::collections::VecDeque;
use std::sync::Arc;

/// The size of a page. A larger revision is read whole.
const PAGE_BYTES: u64 = 128 * 1024;
/// The size up to which a JSON response is one chunk.
const WHOLE_BYTES: usize = 16 << 20;
/// The number of responses up to which a page is sent revision by revision, as etcd does for
/// watches that keep up. Beyond it, revisions share a response.
const SINGLE_RESPONSES: usize = 128;

/// The options that the watches of a group have in common.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Subject {
    pub(super) keys: Keys,
    pub(super) prev_kv: bool,
}

impl Subject {
    pub(super) fn events(&self, start: i64, bytes: u64) -> Query {
        Query::Events { keys: self.keys.clone(), start, prev_kv: self.prev_kv, bytes }
    }
}

/// The watches of a subject. Unless it is due, they have all events up to the stream's position.
pub(super) struct Group {
    subject: Arc<Subject>,
    pub(super) watches: Vec<Watch>,
    is_due: bool,
}

impl Group {
    /// Makes the group due. If it was not, none of its keys has changed up to the index `quiet`.
    fn schedule(&mut self, number: u64, quiet: i64, due: &mut VecDeque<u64>) {
        if !std::mem::replace(&mut self.is_due, true) {
            self.watches.iter_mut().for_each(|watch| watch.after = watch.after.max(quiet));
            due.push_back(number);
        }
    }
}

impl Stream {
    pub(super) fn join(&mut self, subject: Arc<Subject>, watch: Watch) {
        let number = *self.numbers.entry(subject.clone()).or_insert_with(|| {
            self.last_number += 1;
            self.feed.follow(self.last_number, &subject.keys);
            self.last_number
        });
        let new = || Group { subject, watches: Vec::with_capacity(1), is_due: false };
        let group = self.groups.entry(number).or_insert_with(new);
        group.schedule(number, self.position, &mut self.due);
        self.watches.insert(watch.id, number);
        group.watches.push(watch);
        self.catch_up();
    }

    /// Removes a watch. Returns false if there is none with this id.
    pub(super) fn leave(&mut self, id: i64) -> bool {
        let Some(number) = self.watches.remove(&id) else { return false };
        if let Some(group) = self.groups.get_mut(&number) {
            group.watches.retain(|watch| watch.id != id);
            if group.watches.is_empty() {
                self.numbers.remove(&group.subject);
                self.groups.remove(&number);
                self.feed.unfollow(number);
            }
        }
        true
    }

    /// Moves the stream to the feed's position.
    pub(super) fn catch_up(&mut self) {
        let (notice, has_new_rights) = self.feed.notice();
        // Each read checks the right, so a watch ends as soon as it has lost it.
        let all = if has_new_rights { self.groups.keys().copied().collect() } else { Vec::new() };
        let all = all.into_iter().map(|number| (number, notice.position));
        for (number, quiet) in notice.changed.into_iter().chain(all) {
            if let Some(group) = self.groups.get_mut(&number) {
                group.schedule(number, quiet.cast_signed(), &mut self.due);
            }
        }
        self.position = notice.position.cast_signed();
        self.revision = self.revision.max(notice.revision);
        if self.latest <= self.position {
            self.revision = self.revision.max(self.latest);
        }
    }

    /// Sends progress notifications to the watches that were idle for an interval.
    pub(super) async fn end_interval(&mut self) {
        self.catch_up();
        let mut response =
            WatchResponse { header: self.cx.header(self.revision), ..Default::default() };
        for group in self.groups.values_mut() {
            for watch in group.watches.iter_mut().filter(|watch| watch.wants_progress) {
                let was_idle = std::mem::replace(&mut watch.is_idle, true);
                if was_idle && !group.is_due && watch.began <= self.revision {
                    response.watch_id = watch.id;
                    self.output.push(&response).await;
                }
            }
        }
    }

    /// Sends a page to the next group that is due.
    pub(super) async fn take_turn(&mut self) -> Result<()> {
        let Some(number) = self.due.pop_front() else { return Ok(()) };
        let mut share = self.cx.call.replies.share();
        while let Some(page) = self.read(number).await? {
            let events = &*page.events.rows;
            let is_last = page.through == self.position;
            let memory = rows::memory(events);
            let bytes = events.bytes();
            let whole = self.cx.protocol == Protocol::Json && bytes <= WHOLE_BYTES;
            let cost = Cost::new(memory, bytes, whole, &self.cx.call.replies);
            if share.fit(cost.bytes(), !is_last) {
                cost.divide(&mut share, &mut self.output);
                self.output.chunk = if whole { usize::MAX } else { CHUNK };
                self.deliver(number, page).await?;
                self.output.reserved.give_back(usize::MAX);
                break;
            }
            drop(page);
            self.output.flush().await;
            share.wait_to_fit(cost.bytes(), !is_last).await;
        }
        self.due.extend(self.groups.get(&number).filter(|group| group.is_due).map(|_| number));
        Ok(())
    }

    /// Reads the next page of a group. Returns `None` if there is none at the moment.
    async fn read(&mut self, number: u64) -> Result<Option<Page>> {
        let Some(Group { subject, watches, .. }) = self.groups.get(&number) else {
            return Ok(None);
        };
        let behind = watches.iter().map(|watch| (watch.after, watch.is_live)).min();
        let (after, is_live) = behind.unwrap_or_default();
        if is_live
            && let Some(Found::Events { events, through }) = self
                .feed
                .events(
                    &subject.keys,
                    subject.prev_kv,
                    after.cast_unsigned(),
                    self.position.cast_unsigned(),
                    PAGE_BYTES,
                )
                .await
        {
            return Ok(Some(Page { events: LoadedRows::new(events), through }));
        }
        let query = subject.events(after + 1, PAGE_BYTES);
        self.read_history(number, after, query).boxed().await
    }

    async fn read_history(
        &mut self,
        number: u64,
        after: i64,
        query: Query,
    ) -> Result<Option<Page>> {
        let index = self.index.max(self.position.cast_unsigned());
        let answer = self.cx.read(query, Some(index)).await.inspect(|answer| self.note(answer));
        let denial = |status| WatchResponse { cancel_reason: reason(&status), ..self.response(0) };
        let (response, last) = match answer.map(|answer| (answer.result, answer.revision)) {
            Ok((Ok(Found::Events { events, through }), revision)) => {
                let through =
                    if through < revision { through.min(self.position) } else { self.position };
                return Ok(Some(Page { events: LoadedRows::new(events), through }));
            }
            Ok((Ok(Found::Kv(_)), _)) => return Err(unexpected()),
            // The other watches may still find their events.
            Ok((Err(Error::Compacted { oldest }), _)) => (self.compacted(oldest), after),
            Ok((Err(error), _)) => (denial(of_error(error)), i64::MAX),
            Err(refusal) if refusal.code() == Code::Forbidden => {
                (denial(of_refusal(refusal)), i64::MAX)
            }
            Err(refusal) if is_transient(&refusal) => {
                self.output.flush().await;
                sleep(PAUSE).await;
                return Ok(None);
            }
            Err(refusal) => return Err(of_refusal(refusal)),
        };
        let watches = self.groups.get(&number).map_or(&[][..], |group| &group.watches);
        let ended: Vec<_> = watches.iter().filter(|it| it.after <= last).map(|it| it.id).collect();
        for watch_id in ended {
            self.cancel(WatchResponse { watch_id, ..response.clone() }).await;
        }
        Ok(None)
    }

    async fn deliver(&mut self, number: u64, mut page: Page) -> Result<()> {
        let reached = page.through;
        let mut head = self.response(0);
        let Some(group) = self.groups.get_mut(&number) else { return Ok(()) };
        self.revision = self.revision.max(page.last());
        page.through = reached.min(self.revision);
        group.is_due = reached < self.position;
        let is_light = page.events.rows.count() * group.watches.len() <= SINGLE_RESPONSES;
        for watch in &mut group.watches {
            head.watch_id = watch.id;
            let sent = page.send(watch, is_light && watch.is_live, &head, &mut self.output);
            watch.is_idle &= !sent.await.map_err(unread)?;
            watch.after = watch.after.max(reached);
            watch.is_live |= !group.is_due;
        }
        Ok(())
    }
}
