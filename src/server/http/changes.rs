//! Reading the changes of keys, and waiting for the next one.

use super::keys::StoreKeys;
use crate::server::clock;
use crate::store::{Answer, Changes, Follow, Query};
use copycat_http::{Consistency, Read, Refusal, Reply};
use copycat_protocol::access::{Rights, Space};
use copycat_runtime as runtime;
use std::time::Duration;

impl StoreKeys {
    async fn page(&self, follow: &Follow, read: Read) -> Result<Reply<Changes>, Refusal> {
        match self.look_anywhere(&Query::Changes(follow.clone()), read).await? {
            (reply, Answer::Changes(changes)) => Ok(reply.with(changes)),
            _ => Err(Refusal::Internal),
        }
    }

    /// Reads a page at this server or at the leader. Until the history is replicated, one of them
    /// may have been restarted, and lack changes that the other has.
    async fn page_of_either(&self, follow: &Follow, read: Read) -> Result<Reply<Changes>, Refusal> {
        let first = self.page(follow, read).await?;
        let Changes::Trimmed { oldest } = first.output else { return Ok(first) };
        if self.port.view().configuration.feature_level.used >= copycat_extension::LEVEL {
            return Ok(first);
        }
        let consistency = match read.consistency {
            Consistency::Sequential => Consistency::Lease,
            _ => Consistency::Sequential,
        };
        Ok(match self.page(follow, Read { consistency, index: first.index, ..read }).await {
            Ok(Reply { output: Changes::Trimmed { oldest: other }, .. }) if other >= oldest => {
                first
            }
            Ok(second) => second,
            Err(_) => first,
        })
    }

    /// Returns changes as soon as there are any, or an empty page after `wait`.
    pub(super) async fn follow(
        &self,
        mut follow: Follow,
        wait: Duration,
        mut read: Read,
    ) -> Result<Reply<Changes>, Refusal> {
        let end = clock::monotonic() + wait;
        let (asked, mut unchecked, mut registered) = (read.consistency, follow.after, None);
        loop {
            // Boxed, so that a waiting request does not keep the memory of a query.
            let reply = Box::pin(self.page_of_either(&follow, read)).await?;
            let through = match &reply.output {
                Changes::Page { changes, through } if changes.is_empty() => *through,
                _ => return Ok(reply),
            };
            let at = (asked, reply.index);
            if self.port.is_beyond(unchecked.take().unwrap_or(0), at).await {
                return Ok(reply.with(Changes::Trimmed { oldest: at.1 }));
            }
            follow.after = follow.after.max(Some(through.unwrap_or(reply.index)));
            read = Read { consistency: Consistency::Sequential, index: reply.index, ..read };
            if through.is_some() {
                runtime::yield_now().await;
                continue;
            }
            let left = end.saturating_sub(clock::monotonic());
            if left.is_zero() {
                return Ok(reply);
            }
            let follower = match registered.take() {
                Some(follower) => follower,
                None => self.followers.register(follow.range.clone(), reply.index)?,
            };
            if follower.since > reply.index {
                // Nothing would wake this request for the changes in between.
                read.index = follower.since;
                registered = Some(follower);
                continue;
            }
            let needs = |rights: Rights<'_>| rights.visible(Space::Keys, &follow.range).map(drop);
            let quiet = self.port.pause(at, needs, follower.wait(left)).await?;
            (follow.after, read.index) = (follow.after.max(Some(quiet)), read.index.max(quiet));
        }
    }
}
