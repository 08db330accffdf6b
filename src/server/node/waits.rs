//! The rules that all waits share. Silence tells a client that nothing has changed, so a wait must
//! end when this server cannot know that, or the client may not.

use super::Node;
use crate::engine::machine::Ask;
use crate::engine::{Consistency, Index};
use crate::requests::{Refusal, Request};
use copycat_protocol::access::{AccessError, Rights};
use copycat_runtime as runtime;
use futures_lite::future::or;
use futures_util::FutureExt;
use std::time::Duration;

/// The time for which a sequential wait asks the leader about a position that it does not know.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Awaits `woken` for a caller that asked for this consistency, and saw the state at `seen`.
    ///
    /// # Errors
    /// Returns [`Refusal::NoLeader`] in an outage, unless the caller accepts stale answers. Returns
    /// the error of `needs` as soon as the caller loses a right, since an error at the next change
    /// would reveal the time of that change.
    pub fn pause<T>(
        &self,
        asked: Consistency,
        seen: Index,
        needs: impl Fn(Rights<'_>) -> Result<(), AccessError>,
        woken: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, Refusal>> {
        let outage = async move {
            match asked {
                Consistency::Sequential => std::future::pending().await,
                _ => self.views.outage().await,
            }
            Err(Refusal::NoLeader)
        };
        let denied = self.loss_of_right(seen, needs).map(|error| Err(Refusal::Access(error)));
        or(woken.map(Ok), or(denied, outage))
    }

    /// Checks that a wait until `end` may now report that nothing has happened. A stopping server
    /// says so early to a caller with a position, who then asks again. One without it waits for
    /// something to appear, and would conclude that it has not come in time.
    pub(crate) fn may_end_wait(&self, after: Option<Index>, end: Duration) -> Result<(), Refusal> {
        let is_early = self.stop().has_begun() && crate::clock::monotonic() < end;
        if is_early && after.is_none() { Err(Refusal::ShuttingDown) } else { Ok(()) }
    }

    /// Waits until the caller lacks a right that it had at the index `seen`.
    pub async fn loss_of_right(
        &self,
        seen: Index,
        needs: impl Fn(Rights<'_>) -> Result<(), AccessError>,
    ) -> AccessError {
        loop {
            let change = self.access_cache.next_change();
            let (access, time) = self.access_cache.table();
            let ends = || self.tokens().iter().filter_map(|&id| access.token(id)?.end);
            let left = ends().filter(|&end| time < end).min().map(|end| end - time);
            // An older table may lack a right that was given since.
            if (access.index() > seen || ends().any(|end| end <= time))
                && let Err(error) = access.rights_of(self.tokens(), time).and_then(&needs)
            {
                return error;
            }
            let left = match self.proof.left_ms(&access, self.token, time, crate::clock::wall_ms) {
                Ok(of_proof) => left.into_iter().chain(of_proof).min(),
                Err(error) => return error,
            };
            match left {
                Some(ms) => {
                    let _ =
                        Box::pin(runtime::timeout(Duration::from_millis(ms), change.recv())).await;
                }
                None => drop(change.recv().await),
            }
        }
    }

    /// Returns whether the cluster has not reached a position, which is then from another history.
    /// A read of this consistency has found the state at `seen`. If that may be stale and no leader
    /// answers, the position counts as reached.
    pub(crate) async fn is_beyond(&self, position: Index, asked: Consistency, seen: Index) -> bool {
        if position <= seen || asked != Consistency::Sequential {
            return position > seen;
        }
        // This query needs no rights, and its answer is short.
        let ask = Ask::Access { known: self.access_cache.confirmed() };
        let query = Request::Query { consistency: Consistency::Linearizable, index: 0, ask };
        self.views.has_leader()
            && Box::pin(self.inbox.ask(query, LEADER_TIMEOUT))
                .await
                .is_ok_and(|it| position > it.index)
    }
}
