//! Moves the groups of a stream through the history.

use super::page::Page;
use super::{Stream, Watch, reason};
use crate::Cursor;
use crate::messages::WatchResponse;
use crate::services::Result;
use crate::services::context::{PAUSE, TIMEOUT};
use crate::services::errors::{is_transient, of_error, of_refusal, unexpected};
use copycat_extension::etcd::{Error, Keys, Query, Response};
use copycat_protocol::code::Code;
use copycat_protocol::{Index, Refusal};
use copycat_runtime::budget::FREE;
use copycat_runtime::sleep;
use futures_lite::FutureExt;
use futures_util::future::{AbortHandle, abortable};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The size of a page. A larger revision is read whole.
const PAGE_BYTES: usize = 1 << 20;
/// The number of responses up to which a page is sent revision by revision, as etcd does for
/// watches that keep up. Beyond it, revisions share a response.
const SINGLE_RESPONSES: usize = 128;
/// The pause of a group whose wait has not yet passed the compacted revisions.
const LAG: Duration = Duration::from_millis(5);

/// The options that the watches of a group have in common.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Subject {
    pub(super) keys: Keys,
    pub(super) prev_kv: bool,
}

impl Subject {
    pub(super) fn events(&self, start: i64, bytes: usize) -> Query {
        Query::Events { keys: self.keys.clone(), start, prev_kv: self.prev_kv, bytes: bytes as u64 }
    }
}

/// The watches of a subject. A group is always due, or has a wait, or both.
#[derive(Default)]
pub(super) struct Group {
    watches: BTreeMap<i64, Watch>,
    is_due: bool,
    wait: Option<Wait>,
}

impl Group {
    /// Returns the position of the watch that is furthest behind.
    pub(super) fn after(&self) -> i64 {
        self.watches.values().map(|watch| watch.after).min().unwrap_or(i64::MAX)
    }

    /// Moves the watches that the wait covers to an index up to which it has seen no change.
    /// Returns whether any has moved.
    fn skip_to(&mut self, quiet: i64) -> bool {
        let Some(wait) = &self.wait else { return false };
        let mut has_moved = false;
        for watch in self.watches.values_mut().filter(|it| (wait.after..quiet).contains(&it.after))
        {
            (watch.after, has_moved) = (quiet, true);
        }
        has_moved
    }

    /// Skips to the cursor of the wait, which goes on.
    fn skip_quiet(&mut self) -> bool {
        let quiet = self.wait.as_ref().and_then(|wait| wait.cursor.get()?());
        quiet.is_some_and(|quiet| self.skip_to(quiet.cast_signed()))
    }

    fn schedule(&mut self, subject: &Arc<Subject>, due: &mut VecDeque<Arc<Subject>>) {
        if !std::mem::replace(&mut self.is_due, true) {
            due.push_back(subject.clone());
        }
    }
}

/// A wait for a change after an index. Its cursor moves quiet watches past other keys' history,
/// even if that has been compacted meanwhile.
struct Wait {
    after: i64,
    cursor: Cursor,
    handle: AbortHandle,
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

/// The end of a wait, with an index up to which the subject has not changed.
pub(super) type Wakeup = (Arc<Subject>, Result<Index, Refusal>);

impl Stream {
    pub(super) fn join(&mut self, id: i64, subject: Arc<Subject>, watch: Watch) {
        let group = self.groups.entry(subject.clone()).or_default();
        if group.wait.as_ref().is_none_or(|wait| watch.after < wait.after) {
            group.schedule(&subject, &mut self.due);
        }
        group.watches.insert(id, watch);
        self.subjects.insert(id, subject);
    }

    /// Removes a watch. Returns false if there is none with this id.
    pub(super) fn leave(&mut self, id: i64) -> bool {
        let Some(subject) = self.subjects.remove(&id) else { return false };
        if let Some(group) = self.groups.get_mut(&subject) {
            group.watches.remove(&id);
            if group.watches.is_empty() {
                self.groups.remove(&subject);
            }
        }
        true
    }

    pub(super) fn wake(&mut self, (subject, quiet): Wakeup) -> Result<()> {
        let quiet = match quiet {
            // The next read retries, or cancels the watches.
            Err(refusal) if is_transient(&refusal) || refusal.code() == Code::Forbidden => 0,
            other => other.map_err(of_refusal)?.cast_signed(),
        };
        if let Some(group) = self.groups.get_mut(&subject) {
            group.skip_to(quiet);
            group.wait = None;
            group.schedule(&subject, &mut self.due);
        }
        Ok(())
    }

    /// Schedules the progress notifications of the watches that were idle for an interval.
    pub(super) fn end_interval(&mut self) {
        for (subject, group) in &mut self.groups {
            for watch in group.watches.values_mut().filter(|watch| watch.wants_progress) {
                watch.is_owed_progress = std::mem::replace(&mut watch.is_idle, true);
            }
            if group.watches.values().any(|watch| watch.is_owed_progress) {
                group.schedule(subject, &mut self.due);
            }
        }
    }

    /// Sends a page to the next group that is due.
    pub(super) async fn take_turn(&mut self) -> Result<()> {
        if let Some(subject) = self.due.pop_front()
            && let Some(group) = self.groups.get_mut(&subject)
        {
            group.is_due = false;
            self.advance(&subject, i64::MAX).await?;
        }
        Ok(())
    }

    /// Sends a group its next page, without revisions above `limit`. Returns false if the group
    /// cannot go on before its wait has.
    pub(super) async fn advance(&mut self, subject: &Arc<Subject>, limit: i64) -> Result<bool> {
        let Some(group) = self.groups.get(subject) else { return Ok(true) };
        let bytes =
            if self.cx.call.replies.has_room(2 * PAGE_BYTES) { PAGE_BYTES } else { FREE / 4 };
        match self.cx.local(subject.events(group.after() + 1, bytes), self.index).await {
            Ok(answer) => {
                self.note(&answer);
                match answer.result {
                    Ok(Response::Events { events, through }) => {
                        let through = through.min(limit).min(answer.revision);
                        let page = Page::new(events, through, &self.output);
                        if self.deliver(subject, page).await {
                            self.park(subject);
                            return Ok(true);
                        }
                    }
                    Ok(_) => return Err(unexpected()),
                    Err(Error::Compacted { oldest }) => {
                        if !self.cancel_behind(subject, oldest).await
                            && let Some(group) = self.groups.get_mut(subject)
                            && !group.skip_quiet()
                        {
                            group.schedule(subject, &mut self.due);
                            sleep(LAG).await;
                            return Ok(false);
                        }
                    }
                    Err(error) => self.cancel_all(subject, reason(&of_error(error))).await,
                }
            }
            Err(refusal) if is_transient(&refusal) => sleep(PAUSE).await,
            Err(refusal) if refusal.code() == Code::Forbidden => {
                self.cancel_all(subject, reason(&of_refusal(refusal))).await;
            }
            Err(refusal) => return Err(of_refusal(refusal)),
        }
        if let Some(group) = self.groups.get_mut(subject) {
            group.schedule(subject, &mut self.due);
        }
        Ok(true)
    }

    /// Sends a page of the state that was read last. Returns whether the group has caught up.
    async fn deliver(&mut self, subject: &Subject, page: Page) -> bool {
        let (mut share, bytes) = (self.cx.call.replies.share(), page.bytes());
        if !share.add_reply(bytes) {
            // The page is read again when there is memory for it.
            drop((page, share));
            let begun = Instant::now();
            while !self.cx.call.replies.has_room(bytes) && begun.elapsed() < TIMEOUT {
                sleep(PAUSE).await;
            }
            return false;
        }
        let mut head = self.response(0);
        let Some(group) = self.groups.get_mut(subject) else { return false };
        let is_last = page.through == self.revision;
        let reached = if is_last { self.index.cast_signed() } else { page.through };
        let is_light = page.len() * group.watches.len() <= SINGLE_RESPONSES;
        for (&id, watch) in &mut group.watches {
            head.watch_id = id;
            if page.send(watch, is_light && watch.is_live, &head, &mut self.output).await {
                (watch.is_idle, watch.is_owed_progress) = (false, false);
            }
            watch.after = watch.after.max(reached);
            watch.is_live |= is_last;
            // A watch that starts in the future has made no progress.
            if is_last && std::mem::take(&mut watch.is_owed_progress) && watch.after == reached {
                self.output.send(&head).await;
            }
        }
        self.output.flush().await;
        is_last
    }

    /// Makes a group that has caught up wait for the next change.
    fn park(&mut self, subject: &Arc<Subject>) {
        let Some(group) = self.groups.get_mut(subject).filter(|group| group.wait.is_none()) else {
            return;
        };
        let (backend, subject, after) = (self.cx.call.backend.clone(), subject.clone(), self.index);
        let cursor = Cursor::default();
        let filled = cursor.clone();
        let wait = async move {
            let quiet = backend.follow(subject.keys.range(), after, filled).await;
            if quiet.is_err() {
                sleep(PAUSE).await;
            }
            (subject, quiet)
        };
        let (wait, handle) = abortable(wait.boxed());
        group.wait = Some(Wait { after: after.cast_signed(), cursor, handle });
        self.waits.push(wait);
    }

    /// Cancels the watches that need a revision before `oldest`, except for those that the group's
    /// wait may yet move on. Returns whether it cancelled any.
    async fn cancel_behind(&mut self, subject: &Subject, oldest: i64) -> bool {
        let Some(group) = self.groups.get(subject) else { return false };
        let safe = group.wait.as_ref().map_or(i64::MAX, |wait| wait.after).min(oldest - 1);
        let ids: Vec<i64> = (group.watches.iter())
            .filter_map(|(&id, watch)| (watch.after < safe).then_some(id))
            .collect();
        for &id in &ids {
            self.cancel_compacted(id, oldest).await;
        }
        !ids.is_empty()
    }

    async fn cancel_all(&mut self, subject: &Subject, reason: String) {
        while let Some(&id) = self.groups.get(subject).and_then(|group| group.watches.keys().next())
        {
            self.cancel(WatchResponse { cancel_reason: reason.clone(), ..self.response(id) }).await;
        }
    }
}
