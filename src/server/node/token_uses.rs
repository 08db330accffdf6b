//! The last uses of tokens. Each server knows those of its own callers, and logs them now and then.

use super::Node;
use crate::clock;
use async_channel::Receiver;
use copycat_protocol::access::{Access, AccessChange, TokenId};
use copycat_runtime as runtime;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the keys of issuers are looked after.
const TICK: Duration = Duration::from_secs(1);
/// The number of those between two entries of a server.
const TICKS: u32 = 60;
/// The milliseconds by which the log's last use of a token must be behind to be worth an entry, and
/// to be a part of one. So the tokens that are always in use come to share an entry an hour.
const BEHIND: [u64; 2] = [3_600_000, 600_000];
/// The maximum number of tokens in one entry.
const TOKENS: usize = 1024;

/// Returns those of a server's uses that it should log, if any.
fn worth_logging(mut uses: Vec<(TokenId, u64)>, access: &Access) -> Vec<(TokenId, u64)> {
    let behind = |&(id, at): &(TokenId, u64)| at.saturating_sub(access.last_use(id).unwrap_or(0));
    uses.retain(|it| behind(it) >= BEHIND[1]);
    uses.sort_unstable_by_key(|it| std::cmp::Reverse(behind(it)));
    uses.truncate(if uses.first().is_some_and(|it| behind(it) >= BEHIND[0]) { TOKENS } else { 0 });
    uses
}

/// Logs the uses of tokens and fetches the keys of issuers, until `ended` is closed.
pub(crate) async fn maintain_tokens(node: Arc<Node>, ended: Receiver<()>) {
    for tick in (1..=TICKS).cycle() {
        if runtime::timeout(TICK, ended.recv()).await.is_ok() {
            return;
        }
        #[cfg(feature = "jwt")]
        node.keep_keys_fresh();
        if tick == TICKS {
            let uses = worth_logging(
                node.access_cache.uses(clock::wall_ms()),
                &node.access_cache.table().0,
            );
            if !uses.is_empty() {
                // After a failure, they are still worth it a minute later.
                let _ = node.own().await.change_access(AccessChange::NoteUses(uses), TICK).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_protocol::access::{MEMBER, NewToken};

    #[test]
    fn busy_tokens_share_one_entry_an_hour() {
        let changes =
            [AccessChange::Enable([1; 32]), AccessChange::CreateToken(NewToken::admin([2; 32]))];
        let change =
            |access: Access, it| access.changed(it, MEMBER, (access.index() + 1, 0)).unwrap();
        let (mut access, mut logged) =
            (changes.into_iter().fold(Access::default(), change), vec![]);
        for minute in 1000..1200 {
            let both = [(1, minute * 60_000), (2, minute * 60_000)];
            let uses = worth_logging(both[..if minute < 1025 { 1 } else { 2 }].to_vec(), &access);
            if !uses.is_empty() {
                logged.push((minute, uses.len()));
                access = change(access, AccessChange::NoteUses(uses));
            }
        }
        assert_eq!(logged, [(1000, 1), (1025, 2), (1085, 2), (1145, 2)]);
    }
}
