//! Following the changes of keys over any of the servers.

use super::answer::Answer;
use super::client::{Call, Client, Query};
use super::lease::{ATTEMPT, ELECTION_WAIT, text};
use super::received::Received;
use crate::cli::Failure;
use copycat_api::changes::{Change, ChangePage};
use copycat_api::keys::{Key, ListItem, Page};
use std::time::{Duration, Instant};

/// The wait of one request. A server that is silent or cut off is left 2 s after it.
const WAIT: Duration = Duration::from_millis(2500);
/// The time for which a call waits for a cluster that has answered before, and is expected to come
/// back.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// A position in the changes of a range of keys.
pub(in crate::cli) struct Follower {
    client: Client,
    /// The parameters that name the keys, and say whether values are wanted.
    query: Query,
    /// All changes up to this index were returned. `None` starts from now.
    pub(in crate::cli) after: Option<u64>,
    was_answered: bool,
    /// True after a list of one page, which needs no changes to be the state at one index.
    is_listed_whole: bool,
}

/// The next changes.
pub(in crate::cli) enum Followed {
    /// Changes in order, perhaps none. With `more`, there may be others already.
    Page { changes: Vec<Received<Change<'static>>>, more: bool },
    /// The changes after this index and up to the new position are lost.
    Gap(u64),
}

impl Follower {
    pub(in crate::cli) fn new(client: Client, query: Query, after: Option<u64>) -> Self {
        Self { client, query, after, was_answered: false, is_listed_whole: false }
    }

    fn get(&mut self, path: &str, more: Query, wait: Duration) -> Result<Answer, Failure> {
        let call = Call { query: [self.query.clone(), more].concat(), ..Call::new("GET", path) };
        let until = Instant::now() + if self.was_answered { FOREVER } else { ELECTION_WAIT };
        let answer = self.client.send_until(&call, wait + ATTEMPT, until)?;
        self.was_answered = true;
        Ok(answer)
    }

    /// Returns the next changes. With `waits`, waits some time for one.
    pub(in crate::cli) fn next(&mut self, waits: bool) -> Result<Followed, Failure> {
        if std::mem::take(&mut self.is_listed_whole) && !waits {
            return Ok(Followed::Page { changes: Vec::new(), more: false });
        }
        let wait = if waits { WAIT } else { Duration::ZERO };
        let mut query = vec![("wait", text(wait).into_bytes())];
        query.extend(self.after.map(|after| ("after", after.to_string().into_bytes())));
        let answer = self.get("/v1/changes", query, wait)?.expect(&[200, 410])?;

        if answer.status == 410 {
            // Under load, the oldest change would be gone again before the next request.
            let since = self.after.take().unwrap_or(0);
            let now = self.get("/v1/changes", Vec::new(), Duration::ZERO)?.expect(&[200])?;
            self.after = Some(now.parse::<ChangePage<'_>>()?.index);
            return Ok(Followed::Gap(since));
        }
        let mut page = answer.received::<ChangePage<'_>>()?;
        self.after = Some(page.index);
        Ok(Followed::Page { changes: page.take_items(), more: page.more })
    }

    /// Lists the keys, and moves to the index of the first page. Later pages may be newer, so the
    /// list is the state at one index only together with the changes that follow.
    pub(in crate::cli) fn list(&mut self) -> Result<Vec<Key<'static>>, Failure> {
        let mut all = Vec::new();
        let mut cursor = None;
        self.after = None;
        loop {
            let mut query: Query =
                cursor.into_iter().chain([("limit", b"1000".to_vec())]).collect();
            // A sequential read at another server must not be older than the first page.
            query.extend(self.after.map(|first| super::client::number("index", first)));
            let page: Page<'_> =
                self.get("/v1/kv", query, Duration::ZERO)?.expect(&[200])?.parse()?;
            self.is_listed_whole = self.after.is_none();
            self.after.get_or_insert(page.index);
            all.extend(page.items.into_iter().filter_map(|item| match item {
                ListItem::Key(key) => Some(key),
                ListItem::Prefix(_) => None,
            }));
            let Some(next) = page.next else { return Ok(all) };
            cursor = Some(("cursor", next.into_bytes()));
        }
    }
}
