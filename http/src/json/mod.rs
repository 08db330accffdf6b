//! JSON shapes of requests and responses. They are separate from the types of `copycat_protocol`,
//! so that messages inside the cluster can change without them. The responses that the command line
//! reads are in `copycat_api`, and this module builds them from the types of the server.
//!
//! Their names and doc comments are those of the schemas in `/openapi.json`, so renaming one
//! changes the API's description.

pub(crate) mod acknowledgements;
mod answers;
pub(crate) mod auth;
mod command;
mod cond;
mod dashboard;
pub(crate) mod decode;
pub(crate) mod documents;
mod encode;
pub(crate) mod etcd;
mod events;
mod extended;
pub(crate) mod issuers;
mod log;
mod machine;
mod members;
mod object;
pub(crate) mod quotas;
mod ranges;
mod read;
mod recording;
mod sessions;
mod settings;
mod slow;
mod snapshots;
pub(crate) mod tokens;
pub(crate) mod top;
pub(crate) mod undo;

pub(crate) use answers::{Names, QueryAnswer, command_output, lock_output, results};
pub(crate) use command::{CommandRequest, PutCommand, Query, QueryRequest, Transaction, Watch};
pub(crate) use copycat_api::auth::TimeLag;
pub(crate) use copycat_api::changes::ChangePage;
pub(crate) use copycat_api::cluster::{Leading, Level};
pub(crate) use copycat_api::commands::{CommandAnswer, TransactionAnswer};
pub(crate) use copycat_api::events::{Events, FeedEvent, FeedPage};
pub(crate) use copycat_api::keys::{
    Added, Count, Deleted, DeletedMany, Key, LastChange, ListItem, Page, Touched, Written, keys,
    previous,
};
pub(crate) use copycat_api::locks::{
    Dismissed, Held, Lock, Locks, Queued, Released, Revoked, delays, holders, queue,
};
pub(crate) use copycat_api::sessions::{Alive, Begun, Ended, Session, Sessions};
pub(crate) use copycat_api::snapshots::{Compaction, CompactionKind, Snapshot};
pub(crate) use copycat_api::{history as past, limits};
pub(crate) use dashboard::{Dashboard, DashboardDelta, DashboardState};
pub(crate) use events::{batch, feed_event};
pub(crate) use log::{Entries, Entry, Log};
pub(crate) use machine::{MachineAnswer, MachineCommand, MachineQuery};
pub(crate) use members::{NewLeader, NewLevel, NewMemberType, NewPriority};
pub(crate) use object::Object;
pub(crate) use read::{JsonBounds, is_array, parse, parse_or_default};
pub(crate) use recording::{Frame, FramePage, HistoryPage, HistoryPoint, MemberLag, OperationRate};
pub(crate) use sessions::{
    Acknowledged, NewSession, Unwatched, Watching, alive, begun, listed_session, whole_session,
};
pub(crate) use settings::NewSettings;
pub(crate) use slow::{SlowRequest, SlowRequests, StageTimes};
pub(crate) use snapshots::{NewCompaction, compaction, snapshot};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use serde::Serialize;

/// Creates a JSON response. It ends with a newline, for readers in a terminal.
pub(crate) fn response(status: StatusCode, body: &impl Serialize) -> Response {
    typed(status, MEDIA_TYPE, line(body))
}

/// The number of headers that a response has capacity for. The middleware and hyper add a dozen.
pub(crate) const HEADERS: usize = 16;

/// The media type of JSON.
pub(crate) const MEDIA_TYPE: HeaderValue = HeaderValue::from_static("application/json");

/// Creates a response with a body of any media type.
pub(crate) fn typed(status: StatusCode, kind: HeaderValue, body: Vec<u8>) -> Response {
    let mut headers = HeaderMap::with_capacity(HEADERS);
    headers.insert(header::CONTENT_TYPE, kind);
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

/// Returns JSON with a newline at its end.
pub(crate) fn line(body: &impl Serialize) -> Vec<u8> {
    let mut text = serde_json::to_vec(body).unwrap_or_default();
    text.push(b'\n');
    text
}

/// Returns the bytes of a body as JSON. Values may take six times their size there, and a vector
/// that grows to such a text takes up to three times as much again.
pub(crate) fn size(body: &impl Serialize) -> usize {
    struct Count(usize);
    impl std::io::Write for Count {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    let mut count = Count(0);
    let _ = serde_json::to_writer(&mut count, body);
    count.0
}

/// Works like [`response`] for a body that may have megabytes of values, and allocates its text
/// once.
pub(crate) fn page(body: &impl Serialize) -> Response {
    let mut text = Vec::with_capacity(size(body) + 1);
    let _ = serde_json::to_writer(&mut text, body);
    text.push(b'\n');
    typed(StatusCode::OK, MEDIA_TYPE, text)
}
