//! The JSON of an error (RFC 9457).

use crate::locks::{Delay, Holder, Waiter};
use crate::text::Encoding;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// An error. A server writes all fields up to `outcome`, and those of the others that apply.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// `urn:copycat:problem:` and the code.
    #[serde(rename = "type")]
    pub kind: String,
    /// The name of the status.
    pub title: String,
    /// The status of the response.
    pub status: u16,
    /// What is wrong, for people.
    pub detail: String,
    /// What is wrong, for programs: the name of a [`Code`](copycat_protocol::Code).
    pub code: String,
    /// True if the same request may be sent again without harm, and may then succeed.
    pub retryable: bool,
    /// What became of the command: `not_applied`, `applied` or `unknown`.
    pub outcome: String,
    /// The limit that was reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_name: Option<String>,
    /// The quota that would be exceeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The value of that quota, or else the number of permits that a lock has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// The usage of that quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used: Option<u64>,
    /// The prefix of that quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// `base64`, unless the prefix is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix_encoding: Option<Encoding>,
    /// The reason why the session has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The number of the session's next command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected: Option<u64>,
    /// The number up to which replies, or the index up to which events, are acknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<u64>,
    /// The index of the current configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configuration: Option<u64>,
    /// The key whose value is lost, or whose change prevents an undo or an import.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// `base64`, unless the key is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_encoding: Option<Encoding>,
    /// The index of that change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The version that the key has; null if it does not exist.
    #[serde(deserialize_with = "crate::fields::present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<Option<u64>>,
    /// The index after which changes are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest: Option<u64>,
    /// The number of the event behind which to go on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resume: Option<u64>,
    /// The sessions that hold the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holders: Option<Vec<Holder<'static>>>,
    /// The place in the queue that the session had, or would have had.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// The sessions that wait for the lock, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<Vec<Waiter<'static>>>,
    /// What expired sessions had of the lock, and nobody gets yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delays: Option<Vec<Delay>>,
    /// The result of each check of a server that is not ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checks: Option<Map<String, Value>>,
    /// The [notes](crate::notes) of that server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notes: Option<Vec<String>>,
    /// The field of the request that is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// The line of the body in which the mistake is, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// Its position in that line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<u64>,
    /// The latest index, if a later one was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest: Option<u64>,
}
