//! Following the changes of keys over any of the servers.

use super::answer::Answer;
use super::client::{Call, Client, Query};
use super::lease::{ATTEMPT, PATIENCE, text};
use crate::cli::Failure;
use serde_json::Value;
use std::time::{Duration, Instant};

/// The wait of one request. A server that is silent or cut off is left 2 s after it.
const WAIT: Duration = Duration::from_millis(2500);
/// The patience with a cluster that has answered before, and is expected to come back.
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
    Page { changes: Vec<Value>, more: bool },
    /// The changes after this index and up to the new position are lost.
    Gap(u64),
}

fn number(body: &Value, field: &str) -> Result<u64, Failure> {
    body[field].as_u64().ok_or_else(|| Failure::new(format!("the server's answer has no {field}")))
}

fn items(body: &mut Value, field: &str) -> Vec<Value> {
    body.get_mut(field).and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default()
}

impl Follower {
    pub(in crate::cli) fn new(client: Client, query: Query, after: Option<u64>) -> Self {
        Self { client, query, after, was_answered: false, is_listed_whole: false }
    }

    fn get(&mut self, path: &str, more: Query, wait: Duration) -> Result<Answer, Failure> {
        let call = Call { query: [self.query.clone(), more].concat(), ..Call::new("GET", path) };
        let until = Instant::now() + if self.was_answered { FOREVER } else { PATIENCE };
        let answer = self.client.insist(&call, wait + ATTEMPT, until)?;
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
        let mut body = answer.json()?;
        if answer.status == 410 {
            // Under load, the oldest change would be gone again before the next request.
            let since = self.after.take().unwrap_or(0);
            let now = self.get("/v1/changes", Vec::new(), Duration::ZERO)?.expect(&[200])?;
            self.after = Some(number(&now.json()?, "index")?);
            return Ok(Followed::Gap(since));
        }
        self.after = Some(number(&body, "index")?);
        Ok(Followed::Page { changes: items(&mut body, "changes"), more: body["more"] == true })
    }

    /// Lists the keys, and moves to the index of the first page. Later pages may be newer, so the
    /// list is the state at one index only together with the changes that follow.
    pub(in crate::cli) fn list(&mut self) -> Result<Vec<Value>, Failure> {
        let (mut all, mut cursor) = (Vec::new(), None);
        self.after = None;
        loop {
            let mut query: Query =
                cursor.into_iter().chain([("limit", b"1000".to_vec())]).collect();
            // A sequential read at another server must not be older than the first page.
            query.extend(self.after.map(|first| super::client::number("index", first)));
            let mut page = self.get("/v1/kv", query, Duration::ZERO)?.expect(&[200])?.json()?;
            self.is_listed_whole = self.after.is_none();
            self.after.get_or_insert(number(&page, "index")?);
            all.extend(items(&mut page, "items"));
            let Some(next) = page["next"].as_str() else { return Ok(all) };
            cursor = Some(("cursor", next.as_bytes().to_vec()));
        }
    }
}
