//! Reading the changes of keys, and waiting for the next one.

use super::Keys;
use crate::audit::returned;
use crate::clock;
use crate::large_values::with_values;
use crate::node::Call;
use crate::store::{Answer, Changes, Follow, Query};
use copycat_protocol::access::{Rights, Space};
use copycat_protocol::{Consistency, Read, Refusal, Reply};
use copycat_runtime as runtime;
use std::time::Duration;

impl Keys {
    async fn page(&self, follow: &Follow, read: Read) -> Result<Reply<Changes>, Refusal> {
        match self.node.ask_machine(&Query::Changes(follow.clone()), read).await? {
            (reply, Answer::Changes(changes)) => Ok(reply.with(changes)),
            _ => Err(Refusal::Internal),
        }
    }

    /// Answers a sequential read from the change feed, if that has the page and the caller may see
    /// it by this server's table.
    fn recent_page(&self, follow: &Follow, read: Read) -> Option<Reply<Changes>> {
        let after = follow.after?;
        let (index, output) = self.node.changes.read(after, |window, last| {
            let index = Some(last.max(after)).filter(|&index| index >= read.index)?;
            let page = self.node.with_own_rights(|rights| {
                Ok(window.changes(follow, last, &rights.visible(Space::Keys, &follow.range)?))
            });
            Some((index, page.ok()?))
        })??;
        let term = self.node.views().read(|view, _| view.status.term);
        let served_by = self.node.id();
        let consistency = Some(Consistency::Sequential);
        Some(Reply { index, term, event_index: None, output, consistency, served_by })
    }

    /// Returns changes as soon as there are any, or an empty page after `wait`. Only a caller that
    /// `is_connected` reads from the feed: a new one must not get what a compaction has removed.
    async fn follow(
        &self,
        mut follow: Follow,
        wait: Duration,
        mut read: Read,
        mut is_connected: bool,
    ) -> Result<Reply<Changes>, Refusal> {
        self.node.interceptor.pass(Call::Wait { after: follow.after, wait }).await?;
        let end = clock::monotonic() + wait;
        let asked = read.consistency;
        let mut unchecked = follow.after;
        let subscriber = self.node.changes.subscribe();
        let mut since = subscriber.follow(0, follow.range.span());
        if is_connected && asked != Consistency::Sequential {
            // This only shows that the leader answers.
            Box::pin(self.page(&Follow { after: None, ..follow.clone() }, read)).await?;
        }
        loop {
            let recent = || is_connected.then(|| self.recent_page(&follow, read)).flatten();
            // Boxed, so that a waiting request does not keep the memory of a query.
            let reply = match Box::pin(with_values(recent)).await {
                Ok(Some(reply)) => reply,
                _ => Box::pin(self.page(&follow, read)).await?,
            };
            let through = match &reply.output {
                Changes::Page { changes, through } if changes.is_empty() => *through,
                changes => {
                    self.node.audit_reads(|each| returned::in_changes(changes, each));
                    return Ok(reply);
                }
            };
            let seen_at = reply.index;
            if self.node.is_beyond(unchecked.take().unwrap_or(0), asked, seen_at).await {
                return Ok(reply.with(Changes::Trimmed { oldest: seen_at }));
            }
            follow.after = follow.after.max(Some(through.unwrap_or(reply.index)));
            let index = reply.index.max(since);
            read = Read { consistency: Consistency::Sequential, index, ..read };
            is_connected = true;
            let left = end.saturating_sub(clock::monotonic());
            if through.is_none() && (left.is_zero() || self.node.stop().has_begun()) {
                return Ok(reply);
            }
            // Nothing would wake this request for the changes before `since`.
            if through.is_some() || since > reply.index {
                runtime::yield_now().await;
                continue;
            }
            let needs = |rights: Rights<'_>| rights.visible(Space::Keys, &follow.range).map(drop);
            self.node
                .pause(asked, seen_at, needs, self.node.stop().wait(left, subscriber.woken()))
                .await?;
            let notice = subscriber.notice();
            since = notice.position;
            follow.after = follow.after.max(Some(notice.quiet()));
            read.index = read.index.max(since);
        }
    }

    /// Returns changes of keys as soon as there are any, or an empty page after `wait`. `read` sets
    /// the consistency of the first read.
    pub async fn changes(
        &self,
        follow: Follow,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Changes>, Refusal> {
        self.follow(follow, wait, read, false).await
    }

    /// Works like [`changes`](Self::changes) for a stream that has got all up to `follow.after`.
    /// While that keeps up, it needs no history.
    pub async fn further_changes(
        &self,
        follow: Follow,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Changes>, Refusal> {
        self.follow(follow, wait, read, true).await
    }
}
