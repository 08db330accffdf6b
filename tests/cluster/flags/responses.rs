//! The responses of the mock server. Fields that no command depends on have their defaults.

use copycat_api::auth::{AuthChanged, AuthSwitched, Principal, Role, Roles};
use copycat_api::changes::{Change, ChangePage, ChangeType};
use copycat_api::cluster::{ClusterReport, ClusterView, Leading, Level, MemberView, SettingsView};
use copycat_api::commands::{CommandAnswer, CommandOutput, PutDone, TransactionAnswer};
use copycat_api::events::{Events, FeedPage};
use copycat_api::history::{
    DiffPage, HistoryExtent, IndexAtTime, KeyVersion, VersionKind, VersionPage,
};
use copycat_api::import::ImportResult;
use copycat_api::keys::{
    Added, Count, Deleted, DeletedMany, Key, ListItem, Page, Touched, Written,
};
use copycat_api::locks::{Held, Holder, Lock, Locks};
use copycat_api::quotas::{QuotaChanged, Quotas};
use copycat_api::server::ServerView;
use copycat_api::sessions::{Alive, Begun, Session, Sessions};
use copycat_api::snapshots::{Compaction, CompactionKind, Snapshot};
use copycat_api::tokens::{CreatedToken, Issuer, Issuers, Tokens};
use copycat_api::top::{Top, TopSizes};
use copycat_api::undo::{CompactResult, UndoResult, Undoable};
use serde_json::{Value, json};

const INDEX: u64 = 5;
const KEYS: [&str; 3] = ["a/1", "a/2", "a/3"];

fn default<T: Default>() -> T {
    T::default()
}

/// Returns the keys that the mock has.
pub fn items() -> [Key<'static>; 3] {
    KEYS.map(|key| Key {
        key: key.into(),
        value: Some("old".into()),
        content_type: "text/plain".into(),
        version: INDEX,
        ..default()
    })
}

/// Returns a page with a put of each key.
pub fn changes(index: u64) -> Value {
    let put = |Key { key, value, version, .. }| Change {
        index,
        kind: ChangeType::Put.into(),
        key,
        value,
        version,
        ..default()
    };
    json!(ChangePage { changes: items().map(put).into(), index, more: false })
}

fn cluster() -> ClusterView {
    let member = MemberView { id: 1, member_type: "active".into(), ..default() };
    ClusterView { leader: Some(1), configuration_index: 1, members: vec![member], ..default() }
}

fn lock(session: u64) -> Lock<'static> {
    let holders = vec![Holder { session, token: 9, ..default() }];
    Lock { lock: session.to_string().into(), holders, ..default() }
}

fn of_keys(method: &str, has: impl Fn(&str) -> bool) -> Value {
    let index = INDEX;
    match method {
        "GET" if has("key") => json!(items()[0]),
        "GET" if has("count") => json!(Count { count: 3, index }),
        "GET" => json!(Page { items: items().map(ListItem::Key).into(), next: None, index }),
        "DELETE" if has("key") => json!(Deleted { deleted: true, index, ..default() }),
        "DELETE" => {
            json!(DeletedMany { deleted: 3, more: false, items: Some(items().into()), index })
        }
        _ if has("format") => json!(ImportResult {
            index,
            created: 1,
            changed: 1,
            deleted: 3,
            unchanged: 1,
            ..default()
        }),
        _ if has("add") => json!(Added { version: index, index, ..default() }),
        _ if has("touch") => json!(Touched { version: index, index, ..default() }),
        _ => json!(Written { version: index, index, ..default() }),
    }
}

/// Returns the response to a request for the route with these segments below `/v1/auth`.
fn of_auth(method: &str, path: &[&str]) -> Value {
    let index = INDEX;
    match (method, path) {
        ("DELETE", _) => json!(AuthChanged { index }),
        (_, []) => json!(AuthSwitched { token: Some("secret".into()), index, ..default() }),
        (_, ["self"]) => json!(Principal::default()),
        (_, ["roles"]) => json!(Roles::default()),
        (_, ["roles", ..]) => json!(Role { name: "app".into(), ..default() }),
        (_, ["issuers"]) => json!(Issuers::default()),
        (_, ["issuers", ..]) => json!(Issuer { name: "ci".into(), ..default() }),
        ("GET", _) => json!(Tokens::default()),
        _ => json!(CreatedToken { id: 1, token: "secret".into(), index }),
    }
}

/// Returns the response to a request, which begins with its method and its URL.
pub fn to(request: &str) -> Value {
    let mut words = request.split(' ');
    let method = words.next().unwrap_or_default();
    let url = words.next().unwrap_or_default();
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let has = |name: &str| query.split('&').any(|pair| pair.split('=').next() == Some(name));
    let index = INDEX;
    // An endpoint may have a path of its own.
    let route = path.split('/').skip_while(|&segment| segment != "v1").skip(1);
    match (method, &Vec::from_iter(route)[..]) {
        (_, ["kv"]) => of_keys(method, has),
        (_, ["auth", rest @ ..]) => of_auth(method, rest),
        (_, ["changes"]) => json!(ChangePage { index, ..default() }),
        (_, ["commands"]) => {
            json!([CommandAnswer { index, output: CommandOutput::Put(PutDone::default()) }])
        }
        (_, ["transactions"]) => json!(TransactionAnswer { succeeded: true, index, ..default() }),
        (_, ["history"]) if has("time") || has("age") => json!(IndexAtTime { index }),
        (_, ["history"]) if !has("limit") => json!(HistoryExtent { index, ..default() }),
        (_, ["history" | "deleted"]) => {
            let version =
                |item| KeyVersion { kind: VersionKind::Created.into(), item, ..default() };
            json!(VersionPage { versions: items().map(version).into(), index, ..default() })
        }
        (_, ["diff"]) => json!(DiffPage::default()),
        (_, ["undo"]) => json!(UndoResult { index, deleted: 3, ..default() }),
        (_, ["undoable"]) => json!(Undoable { undoable: true, keys: 3, index }),
        (_, ["compact"]) => json!(CompactResult { index, ..default() }),
        ("GET", ["locks"]) => json!(Locks { locks: vec![lock(1), lock(2)], next: None, index }),
        ("GET", ["locks", ..]) => json!(lock(1)),
        ("PUT", ["locks", ..]) => json!(Held { session: 7, token: 9, index, ..default() }),
        ("GET", ["sessions"]) => json!(Sessions::default()),
        (_, ["sessions"]) => json!(Begun { session: 7, index, ..default() }),
        ("GET", ["sessions", _]) => json!(Session { session: 7, ..default() }),
        (_, ["sessions", _, "keep-alive"]) => json!(Alive::default()),
        (_, ["sessions", _, "events"]) => json!(Events::default()),
        (_, ["server"]) => json!(ServerView { id: 1, supported_level: 7, ..default() }),
        (_, ["cluster"] | ["cluster", "members", _]) => json!(cluster()),
        (_, ["cluster", "view"]) => json!(ClusterReport { cluster: cluster(), ..default() }),
        (_, ["cluster", "leader"]) => json!(Leading { leader: 1, term: 1 }),
        (_, ["cluster", "level"]) => json!(Level::default()),
        (_, ["cluster", "settings"]) => json!(SettingsView::default()),
        (_, ["cluster", "events"]) => json!(FeedPage::default()),
        ("GET", ["quotas"]) => json!(Quotas::default()),
        (_, ["quotas"]) => json!(QuotaChanged { index }),
        (_, ["snapshots"]) => json!(Snapshot { index, caught_up: true, ..default() }),
        (_, ["log", "compactions"]) => json!(Compaction {
            kind: CompactionKind::Minor,
            compacted: false,
            segments: 1,
            bytes_before: 1,
            bytes_after: 1
        }),
        (_, ["top"]) => json!(Top::default()),
        (_, ["top", "sizes"]) => json!(TopSizes::default()),
        _ => json!({ "index": index }),
    }
}
