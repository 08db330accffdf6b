//! The source of the feed on a server that applies no entries, such as a reserve member. One task
//! asks the leader which keys have changed, so that only the subscribers of those read there.

use super::state::Batch;
use crate::node::{Node, Typed};
use crate::store::{Answer, Changes, Follow, Journal, KeyRange, Query, Store};
use copycat_protocol::{Consistency, Read};
use copycat_runtime as runtime;
use std::sync::Arc;
use std::time::Duration;

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Answers the requests of the driver until the server ends.
pub(crate) async fn run(node: Arc<Node>) {
    let feed = &node.changes;
    while feed.asks.1.recv().await.is_ok() {
        let index = feed.lock().state.reach();
        let query = Query::Changes(Follow {
            range: KeyRange::default(),
            after: Some(index),
            limit: u64::MAX,
            values: false,
        });
        let read = Read { consistency: Consistency::Sequential, index, timeout: REPLY_TIMEOUT };
        let own = Typed::<Store>::new(node.own().await);
        let Ok((seen, answer)) = own.ask_machine(&query, read).await else { continue };
        let changes = match answer {
            Answer::Changes(Changes::Page { changes, through: None }) => Some(changes),
            _ => None,
        };
        let revision = changes.iter().flatten().last().map_or(0, |it| it.index.cast_signed());
        let journal = changes.as_deref().map(Journal::of_keys);
        {
            let state = &mut feed.lock().state;
            if state.reach() == index && seen.index > index {
                state.push(Batch { journal, is_readable: false, through: seen.index, revision });
            }
        }
        while feed.work() {
            runtime::yield_now().await;
        }
    }
}
