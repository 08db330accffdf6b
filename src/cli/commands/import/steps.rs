//! Differences as transactions, for an import that cannot be one command, and for an undo from the
//! backups. A step changes nothing unless all its keys still have the versions that were compared.

use super::BATCH_RETRY_TIME;
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::{Call, Client, Query};
use crate::cli::http::lease::ATTEMPT;
use crate::cli::{Failure, input};
use copycat_api::commands::{CommandAnswer, CommandOutput};
use copycat_api::history::KeyDifference;
use copycat_listener::HttpConfig;
use serde_json::json;
use std::time::Instant;

/// The number of keys in a transaction, whose condition has one part more.
const KEYS: usize = 100;
/// The bytes of JSON around all transactions of a request, at most.
const RESERVED: u64 = 128 * 1024;

/// The change of one key, as JSON text.
pub(in crate::cli) struct Change {
    condition: String,
    operation: String,
}

impl Change {
    pub(in crate::cli) fn of(difference: &KeyDifference<'_>) -> Self {
        let mut key = json!({ "key": difference.key });
        if let Some(encoding) = difference.key_encoding {
            key["key_encoding"] = json!(encoding);
        }
        let mut condition = key.clone();
        condition["version"] = difference.from.as_ref().map_or(0, |from| from.version).into();
        let condition = condition.to_string();
        let Some(to) = &difference.to else {
            return Self { condition, operation: json!({ "delete": key }).to_string() };
        };
        key["value"] = json!(to.value);
        key["encoding"] = json!(to.encoding);
        key["content_type"] = json!(to.content_type);
        if let Some(ms) = to.ttl_ms {
            key["ttl"] = format!("{ms}ms").into();
        }
        Self { condition, operation: json!({ "put": key }).to_string() }
    }

    /// Lets it overwrite any version.
    pub(in crate::cli) fn unconditional(self) -> Self {
        Self { condition: String::new(), ..self }
    }
}

/// Splits the changes into requests, each of which is one entry of the log.
pub(in crate::cli) fn split(changes: impl IntoIterator<Item = Change>) -> Vec<Vec<Change>> {
    let mut steps = Vec::<Vec<Change>>::new();
    let mut bytes_left = 0;
    for change in changes {
        let bytes = (change.condition.len() + change.operation.len()) as u64;
        match steps.last_mut() {
            Some(step)
                if bytes <= bytes_left && step.len() < HttpConfig::default().commands * KEYS =>
            {
                step.push(change);
            }
            _ => {
                bytes_left = input::JSON_BYTES - RESERVED;
                steps.push(vec![change]);
            }
        }
        bytes_left = bytes_left.saturating_sub(bytes + 2);
    }
    steps
}

/// The refusal of an import that takes several writes, unless the user has allowed that.
pub(in crate::cli) const NEEDS_STEPS: &str = "its changes are too large for one write; \
    --in-steps makes several, between which readers see a mix of old and new keys";

fn transaction(changes: &[Change]) -> String {
    let conditions = changes.iter().map(|change| change.condition.as_str());
    let all = Vec::from_iter(conditions.filter(|condition| !condition.is_empty())).join(",");
    let then = Vec::from_iter(changes.iter().map(|change| change.operation.as_str())).join(",");
    format!(r#"{{"command":{{"transaction":{{"if":{{"all":[{all}]}},"then":[{then}]}}}}}}"#)
}

/// The writer of steps.
pub(in crate::cli) struct Steps<'a> {
    pub(in crate::cli) client: &'a Client,
    /// The parameters of the lock.
    pub(in crate::cli) fence: Query,
    /// True if there may be several steps.
    pub(in crate::cli) are_allowed: bool,
    /// The index of each step, and the number of its keys.
    pub(in crate::cli) done: Vec<(u64, u64)>,
}

impl Steps<'_> {
    /// Fails unless there may be several steps.
    pub(in crate::cli) fn check_allowed(&self) -> Result<(), Failure> {
        match self.are_allowed {
            true => Ok(()),
            false => Err(Failure::new(format!("nothing was written: {NEEDS_STEPS}"))),
        }
    }

    /// Writes one entry, or several if the servers' limits are lower than usual. Returns false if
    /// one has done nothing, because a key has changed.
    pub(in crate::cli) fn send(&mut self, changes: &[Change]) -> Result<bool, Failure> {
        let commands = Vec::from_iter(changes.chunks(KEYS).map(transaction)).join(",");
        let body = Some(format!("[{commands}]").into());
        let query = self.fence.iter().cloned().chain([("atomic", Vec::new())]).collect();
        let call = Call { query, body, ..Call::new("POST", "/v1/commands") };
        let call = self.client.with_key(call)?;
        let answer =
            self.client.send_until(&call, ATTEMPT * 6, Instant::now() + BATCH_RETRY_TIME)?;
        if answer.status == 413 && changes.len() > 1 {
            self.check_allowed()?;
            let (first, rest) = changes.split_at(changes.len() / 2);
            return Ok(self.send(first)? && self.send(rest)?);
        }
        let results: Vec<CommandAnswer<'_>> = answer.expect(&[200])?.parse()?;
        let Some(&CommandAnswer { index, ref output }) = results.first() else {
            return Err(Failure::with_code("the answer has no index", UNKNOWN));
        };
        if matches!(output, CommandOutput::Error(error) if error.code == "lock_token_stale") {
            return Err(Failure::with_code("the token does not hold the lock", 4));
        }
        let has_succeeded = matches!(output, CommandOutput::Transaction(done) if done.succeeded);
        self.done.extend(has_succeeded.then_some((index, changes.len() as u64)));
        Ok(has_succeeded)
    }
}
