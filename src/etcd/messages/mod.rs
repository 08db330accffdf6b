//! The messages of the etcd v3 API, with etcd's names and field numbers.
//!
//! An enumeration is an `i32`. A `oneof` is a set of optional fields, which has the same encoding.
//! Messages with the same fields share a type.
#![allow(missing_docs)]

pub(crate) mod json;

use json::{Json, Names};

const EVENT_TYPES: Names = &["PUT", "DELETE"];
const SORT_ORDERS: Names = &["NONE", "ASCEND", "DESCEND"];
const SORT_TARGETS: Names = &["KEY", "VERSION", "CREATE", "MOD", "VALUE"];
const RELATIONS: Names = &["EQUAL", "GREATER", "LESS", "NOT_EQUAL"];
const COMPARE_TARGETS: Names = &["VERSION", "CREATE", "MOD", "VALUE", "LEASE"];
const FILTERS: Names = &["NOPUT", "NODELETE"];
const ALARM_ACTIONS: Names = &["GET", "ACTIVATE", "DEACTIVATE"];
const ALARMS: Names = &["NONE", "NOSPACE", "CORRUPT"];
const HEALTH: Names = &["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];

/// Expands to the first of its arguments.
macro_rules! first {
    ($first:expr $(, $rest:expr)?) => {
        $first
    };
}

/// Defines messages with both encodings. A field has its number, its name, its JSON name if that
/// differs, its Rust and protobuf types, and the names of its values if it is an enumeration.
macro_rules! messages {
    ($($message:ident {
        $($tag:tt $field:ident $($name:literal)?: $type:ty [$($kind:tt)*] $($names:ident)?,)*
    })*) => {$(
        #[derive(Clone, PartialEq, Eq, prost::Message)]
        pub struct $message {
            $(#[prost($($kind)*, tag = $tag)] pub $field: $type,)*
        }

        // `Empty` has no fields.
        #[allow(unused_mut, unused_variables)]
        impl Json for $message {
            fn read(value: serde_json::Value, _: Names) -> Result<Self, String> {
                let mut fields = json::fields(value)?;
                Ok(Self {$(
                    $field: json::read_field(
                        &mut fields,
                        first!($($name,)? stringify!($field)),
                        first!($($names,)? &[]),
                    )?,
                )*})
            }

            fn write(&self, text: &mut String, _: Names) {
                text.push('{');
                $(json::write_field(
                    &self.$field,
                    text,
                    first!($($name,)? stringify!($field)),
                    first!($($names,)? &[]),
                );)*
                text.push('}');
            }
        }
    )*};
}

pub type AuthStatusRequest = Empty;
pub type DefragmentRequest = Empty;
pub type LeaseLeasesRequest = Empty;
pub type StatusRequest = Empty;
pub type WatchProgressRequest = Empty;
pub type CompactionResponse = HeaderResponse;
pub type DefragmentResponse = HeaderResponse;
pub type LeaseRevokeResponse = HeaderResponse;
pub type MoveLeaderResponse = HeaderResponse;
pub type ProclaimResponse = HeaderResponse;
pub type ResignResponse = HeaderResponse;
pub type UnlockResponse = HeaderResponse;
pub type LeaseKeepAliveRequest = LeaseStatus;
pub type LeaseRevokeRequest = LeaseStatus;
pub type LeaseKeepAliveResponse = LeaseGrantResponse;

messages! {
    Empty {}
    ResponseHeader {
        1 cluster_id: u64 [uint64],
        2 member_id: u64 [uint64],
        3 revision: i64 [int64],
        4 raft_term: u64 [uint64],
    }
    HeaderResponse {
        1 header: Option<ResponseHeader> [message, optional],
    }
    SnapshotResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 remaining_bytes: u64 [uint64],
        3 blob: Vec<u8> [bytes],
    }
    KeyValue {
        1 key: Vec<u8> [bytes],
        2 create_revision: i64 [int64],
        3 mod_revision: i64 [int64],
        4 version: i64 [int64],
        5 value: Vec<u8> [bytes],
        6 lease: i64 [int64],
    }
    Event {
        1 r#type "type": i32 [int32] EVENT_TYPES,
        2 kv: Option<KeyValue> [message, optional],
        3 prev_kv: Option<KeyValue> [message, optional],
    }
    RangeRequest {
        1 key: Vec<u8> [bytes],
        2 range_end: Vec<u8> [bytes],
        3 limit: i64 [int64],
        4 revision: i64 [int64],
        5 sort_order: i32 [int32] SORT_ORDERS,
        6 sort_target: i32 [int32] SORT_TARGETS,
        7 serializable: bool [bool],
        8 keys_only: bool [bool],
        9 count_only: bool [bool],
        10 min_mod_revision: i64 [int64],
        11 max_mod_revision: i64 [int64],
        12 min_create_revision: i64 [int64],
        13 max_create_revision: i64 [int64],
    }
    RangeResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 kvs: Vec<KeyValue> [message, repeated],
        3 more: bool [bool],
        4 count: i64 [int64],
    }
    PutRequest {
        1 key: Vec<u8> [bytes],
        2 value: Vec<u8> [bytes],
        3 lease: i64 [int64],
        4 prev_kv: bool [bool],
        5 ignore_value: bool [bool],
        6 ignore_lease: bool [bool],
    }
    PutResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 prev_kv: Option<KeyValue> [message, optional],
    }
    DeleteRangeRequest {
        1 key: Vec<u8> [bytes],
        2 range_end: Vec<u8> [bytes],
        3 prev_kv: bool [bool],
    }
    DeleteRangeResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 deleted: i64 [int64],
        3 prev_kvs: Vec<KeyValue> [message, repeated],
    }
    RequestOp {
        1 request_range: Option<RangeRequest> [message, optional],
        2 request_put: Option<PutRequest> [message, optional],
        3 request_delete_range: Option<DeleteRangeRequest> [message, optional],
        4 request_txn: Option<TxnRequest> [message, optional],
    }
    ResponseOp {
        1 response_range: Option<RangeResponse> [message, optional],
        2 response_put: Option<PutResponse> [message, optional],
        3 response_delete_range: Option<DeleteRangeResponse> [message, optional],
        4 response_txn: Option<TxnResponse> [message, optional],
    }
    Compare {
        1 result: i32 [int32] RELATIONS,
        2 target: i32 [int32] COMPARE_TARGETS,
        3 key: Vec<u8> [bytes],
        4 version: Option<i64> [int64, optional],
        5 create_revision: Option<i64> [int64, optional],
        6 mod_revision: Option<i64> [int64, optional],
        7 value: Option<Vec<u8>> [bytes, optional],
        8 lease: Option<i64> [int64, optional],
        64 range_end: Vec<u8> [bytes],
    }
    TxnRequest {
        1 compare: Vec<Compare> [message, repeated],
        2 success: Vec<RequestOp> [message, repeated],
        3 failure: Vec<RequestOp> [message, repeated],
    }
    TxnResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 succeeded: bool [bool],
        3 responses: Vec<ResponseOp> [message, repeated],
    }
    CompactionRequest {
        1 revision: i64 [int64],
        2 physical: bool [bool],
    }
    WatchRequest {
        1 create_request: Option<WatchCreateRequest> [message, optional],
        2 cancel_request: Option<WatchCancelRequest> [message, optional],
        3 progress_request: Option<WatchProgressRequest> [message, optional],
    }
    WatchCreateRequest {
        1 key: Vec<u8> [bytes],
        2 range_end: Vec<u8> [bytes],
        3 start_revision: i64 [int64],
        4 progress_notify: bool [bool],
        5 filters: Vec<i32> [int32, repeated] FILTERS,
        6 prev_kv: bool [bool],
        7 watch_id: i64 [int64],
        8 fragment: bool [bool],
    }
    WatchCancelRequest {
        1 watch_id: i64 [int64],
    }
    WatchResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 watch_id: i64 [int64],
        3 created: bool [bool],
        4 canceled: bool [bool],
        5 compact_revision: i64 [int64],
        6 cancel_reason: String [string],
        7 fragment: bool [bool],
        11 events: Vec<Event> [message, repeated],
    }
    LeaseGrantRequest {
        1 ttl "TTL": i64 [int64],
        2 id "ID": i64 [int64],
    }
    LeaseGrantResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 id "ID": i64 [int64],
        3 ttl "TTL": i64 [int64],
    }
    LeaseStatus {
        1 id "ID": i64 [int64],
    }
    LeaseTimeToLiveRequest {
        1 id "ID": i64 [int64],
        2 keys: bool [bool],
    }
    LeaseTimeToLiveResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 id "ID": i64 [int64],
        3 ttl "TTL": i64 [int64],
        4 granted_ttl "grantedTTL": i64 [int64],
        5 keys: Vec<Vec<u8>> [bytes, repeated],
    }
    LeaseLeasesResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 leases: Vec<LeaseStatus> [message, repeated],
    }
    LockRequest {
        1 name: Vec<u8> [bytes],
        2 lease: i64 [int64],
    }
    LockResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 key: Vec<u8> [bytes],
    }
    UnlockRequest {
        1 key: Vec<u8> [bytes],
    }
    CampaignRequest {
        1 name: Vec<u8> [bytes],
        2 lease: i64 [int64],
        3 value: Vec<u8> [bytes],
    }
    CampaignResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 leader: Option<LeaderKey> [message, optional],
    }
    LeaderKey {
        1 name: Vec<u8> [bytes],
        2 key: Vec<u8> [bytes],
        3 rev: i64 [int64],
        4 lease: i64 [int64],
    }
    LeaderRequest {
        1 name: Vec<u8> [bytes],
    }
    LeaderResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 kv: Option<KeyValue> [message, optional],
    }
    ProclaimRequest {
        1 leader: Option<LeaderKey> [message, optional],
        2 value: Vec<u8> [bytes],
    }
    ResignRequest {
        1 leader: Option<LeaderKey> [message, optional],
    }
    Member {
        1 id "ID": u64 [uint64],
        2 name: String [string],
        3 peer_urls "peerURLs": Vec<String> [string, repeated],
        4 client_urls "clientURLs": Vec<String> [string, repeated],
        5 is_learner "isLearner": bool [bool],
    }
    MemberListRequest {
        1 linearizable: bool [bool],
    }
    MemberListResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 members: Vec<Member> [message, repeated],
    }
    StatusResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 version: String [string],
        3 db_size "dbSize": i64 [int64],
        4 leader: u64 [uint64],
        5 raft_index "raftIndex": u64 [uint64],
        6 raft_term "raftTerm": u64 [uint64],
        7 raft_applied_index "raftAppliedIndex": u64 [uint64],
        8 errors: Vec<String> [string, repeated],
        9 db_size_in_use "dbSizeInUse": i64 [int64],
        10 is_learner "isLearner": bool [bool],
    }
    AlarmRequest {
        1 action: i32 [int32] ALARM_ACTIONS,
        2 member_id "memberID": u64 [uint64],
        3 alarm: i32 [int32] ALARMS,
    }
    AlarmMember {
        1 member_id "memberID": u64 [uint64],
        2 alarm: i32 [int32] ALARMS,
    }
    AlarmResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 alarms: Vec<AlarmMember> [message, repeated],
    }
    MoveLeaderRequest {
        1 target_id "targetID": u64 [uint64],
    }
    AuthenticateRequest {
        1 name: String [string],
        2 password: String [string],
    }
    AuthenticateResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 token: String [string],
    }
    AuthStatusResponse {
        1 header: Option<ResponseHeader> [message, optional],
        2 enabled: bool [bool],
        3 auth_revision "authRevision": u64 [uint64],
    }
    HealthCheckRequest {
        1 service: String [string],
    }
    HealthCheckResponse {
        1 status: i32 [int32] HEALTH,
    }
}
