//! The limits that clients can fill. Refusals, the log, metrics, `doctor`, the dashboard and the
//! manual all read this table.

use crate::{MEMBERS, access};
use std::fmt;

const KI: usize = 1024;
const MI: usize = 1024 * KI;

/// The usage in percent from which a limit needs attention.
pub const NEARLY_FULL: u64 = 80;

/// The description of a limit.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Row {
    /// The name in metrics and JSON. It ends with `bytes` if the limit is a size.
    pub name: &'static str,
    /// `cluster` if all servers have the same usage, or else `server`.
    pub scope: &'static str,
    /// The things that it counts.
    pub what: &'static str,
    /// The bound on a large machine with default settings, or 0 if `note` describes it.
    pub default: usize,
    /// The command or option that changes the bound. Empty if there is none.
    pub setting: &'static str,
    /// The way to lower the usage.
    pub advice: &'static str,
    /// The manual's remark on the default.
    pub note: &'static str,
}

macro_rules! limits {
    ($($scope:literal {
        $($limit:ident $name:literal $what:literal, $default:expr, $setting:expr, $advice:expr,
          $note:expr;)*
    })*) => {
        /// A limit. As an error, it says that the limit is reached, and what to do.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Limit {
            $($(#[doc = $what] $limit,)*)*
        }

        impl Limit {
            /// All limits, in the order of their discriminants.
            pub const ALL: &[Self] = &[$($(Self::$limit,)*)*];

            /// Returns its description.
            pub const fn row(self) -> Row {
                match self {
                    $($(Self::$limit => Row {
                        name: $name, scope: $scope, what: $what, default: $default,
                        setting: $setting, advice: $advice, note: $note,
                    },)*)*
                }
            }
        }
    };
}

const EIGHTH: &str =
    "at most an eighth of the smallest voter's memory beyond 192 MiB, or 8 MiB if that is more";
const BUFFER: &str = "at most a 64th of the server's memory, but at least 8 MiB";
const INCOMING: &str = "at most a 64th of the server's memory, but at least 5 MiB";
const OUTGOING: &str = "at most a 64th of the server's memory, but at least 4 MiB";
const NUMBER: &str = "number the keys or shorten the idempotency window";
const ACKNOWLEDGE: &str = "make clients acknowledge them sooner";
const REUSE: &str = "reuse connections";
const FEWER: &str = "send fewer requests at once";
const READERS: &str = "look for clients that read slowly";
const SPREAD: &str = "spread clients over more servers";

// Each row has its variant, name, subject, default, setting, advice and note.
limits! {
    "cluster" {
        Memory "memory_bytes" "memory for keys, locks and watches", 0, "--available-memory",
            "delete keys or add memory",
            "a quarter of the smallest voter's memory; values from 1 KiB do not count";
        DataDisk "data_disk_bytes" "disk space for keys", 0, "", "delete keys or enlarge the disks",
            "half of the disk that a majority of the voters has, but no less than the memory quota";
        Stored "stored_bytes" "stored bytes", 0, "copycat quota set --bytes", "delete keys", "none";
        PrefixBytes "prefix_bytes" "bytes under one prefix", 0,
            "copycat quota set --prefix P --bytes", "delete keys there", "none";
        PrefixKeys "prefix_keys" "keys under one prefix", 0,
            "copycat quota set --prefix P --keys", "delete keys there", "none";
        History "history_bytes" "the history of keys", 0,
            "copycat cluster settings --history-bytes", "write less",
            "[it follows](history.md#the-budget) the data, the traffic, the memory and the disk; a \
             full history causes a warning only if it spans under five minutes";
        Sessions "sessions" "sessions and etcd leases", 0,
            "copycat cluster settings --sessions", "end unused ones",
            "8,191 for each 64 MiB of the smallest voter's memory, up to a million; a number that \
             you set is fixed, and `auto` selects this default";
        TokenSessions "token_sessions" "sessions and etcd leases of one token", 0,
            "copycat quota set --sessions", "end unused ones", "none";
        Keys "idempotency_keys" "idempotency keys", 256 * KI,
            "copycat cluster settings --idempotency-keys", NUMBER,
            "fewer below 704 MiB of memory, such as 32,768 with 256 MiB; one caller may use 7/8 of \
             what the others leave free";
        KeyBytes "idempotency_key_bytes" "responses saved for idempotency keys", 64 * MI,
            "copycat cluster settings --idempotency-key-bytes", NUMBER, EIGHTH;
        LargeKeyBytes "idempotency_large_bytes" "saved responses, for commands that return much",
            56 * MI, "copycat cluster settings --idempotency-key-bytes", NUMBER,
            "7/8 of the setting, for responses over 4 KiB and for batches that can return values";
        Registrations "registration_keys" "idempotency keys of new sessions", 256 * KI,
            "copycat cluster settings --idempotency-keys", "reuse sessions",
            "if you set `--sessions`, at least twice that number";
        RegistrationBytes "registration_bytes" "responses saved for new sessions", 32 * MI,
            "copycat cluster settings --idempotency-key-bytes", "reuse sessions",
            "half of the setting; if you set `--sessions`, at least 512 bytes for each";
        Writers "writers" "writers of numbered keys", MI, "", "reuse clients",
            "further writers' idempotency keys are treated as unnumbered";
        EventBytes "event_bytes" "queued events of all sessions", 256 * MI, "", ACKNOWLEDGE, EIGHTH;
        SessionEvents "session_events" "queued events of one session", 16 * KI,
            "copycat cluster settings --session-events", ACKNOWLEDGE, "";
        SessionEventBytes "session_event_bytes" "bytes of one session's queued events", 8 * MI,
            "copycat cluster settings --session-event-bytes", ACKNOWLEDGE, "";
        SessionAnswers "session_answers" "unacknowledged responses of one session", KI,
            "copycat cluster settings --session-answers", ACKNOWLEDGE, "";
        SessionAnswerBytes "session_answer_bytes" "bytes of one session's responses", 4 * MI,
            "copycat cluster settings --session-answer-bytes", ACKNOWLEDGE, "";
        AnswerBytes "answer_bytes" "unacknowledged responses of all sessions", 0,
            "--available-memory", ACKNOWLEDGE,
            "a 32nd of the smallest voter's memory, but at least 8 MiB; sessions that hold more \
             than their share are refused from half of that";
        SessionWatches "session_watches" "watches of one session", 1000, "",
            "remove some, or watch a prefix", "";
        Tokens "tokens" "tokens", access::TOKENS, "", "revoke unused ones", "";
        Roles "roles" "roles", access::ROLES, "", "delete unused ones", "";
        Quotas "quotas" "quotas for prefixes, or for tokens", KI, "", "remove some", "";
        Members "members" "members", MEMBERS, "", "remove unused ones", "";
    }
    "server" {
        Disk "disk_bytes" "disk space", 0, "", "enlarge the disk, or see `copycat doctor`",
            "the server's files plus the free space; the space that must stay free counts as used";
        PassiveMemory "passive_memory_bytes" "memory for the data on a passive member", 0,
            "--available-memory", "add memory or remove the member",
            "a quarter of its memory; it refuses no write, so the member may run out";
        Descriptors "descriptors" "file descriptors", 0, "ulimit -n", REUSE,
            "the process's limit, less a quarter (at most 4,096) for the log and peers";
        ConnectionBytes "connection_bytes" "memory for connections and waiting clients", 0,
            "--available-memory", "add memory or spread clients over more servers",
            "[what the data leaves](sizing.md#waiting-clients)";
        HttpConnections "http_connections" "HTTP connections", 64 * KI, "--connections", REUSE, "";
        EtcdConnections "etcd_connections" "etcd connections", 64 * KI, "--connections", REUSE, "";
        NativeConnections "native_connections" "native connections", 4 * KI, "", REUSE,
            "at most four for each MiB of the server's memory";
        AddressConnections "address_connections" "connections from one address", 4 * KI,
            "--connections-per-address", REUSE, "for HTTP and etcd each";
        TokenConnections "token_connections" "connections of one token", 4 * KI,
            "--connections-per-token", REUSE, "";
        TokenRate "token_rate" "requests per second of one token", 0,
            "copycat auth token create --requests-per-second", "slow the client down", "none";
        HttpRequests "http_requests" "HTTP requests in progress", 64 * KI, "", FEWER, "";
        EtcdRequests "etcd_requests" "etcd calls in progress", 64 * KI, "", FEWER, "";
        Inbox "queued_requests" "queued requests and messages", 16 * KI, "", FEWER, "";
        Pending "pending_requests" "pending commands and reads", 16 * KI, "", FEWER, "";
        PendingBytes "pending_bytes" "bytes of pending commands", 0, "--available-memory", FEWER,
            "a 32nd of the smallest voter's memory, but at least 8 MiB";
        Uncommitted "uncommitted_entries" "uncommitted entries", 16 * KI, "", FEWER, "in each term";
        Deferred "deferred_requests" "requests that wait for the log", 16 * KI, "", FEWER, "";
        AheadBytes "future_read_bytes" "reads that wait for a future index", 32 * MI, "",
            "pass only indexes from responses", "each counts as at least 4 KiB";
        Waiters "waiting_requests" "requests that wait for a change", 64 * KI, "", SPREAD, "";
        LockWaits "lock_waits" "HTTP waits for locks", 32 * KI, "", SPREAD, "";
        EtcdStreams "etcd_streams" "etcd streams", 64 * KI, "", SPREAD, "";
        ConnectionStreams "etcd_connection_streams" "streams of one etcd connection", 2 * KI, "",
            "use more connections", "";
        EtcdWatches "etcd_watches" "etcd watches and lock waiters", 64 * KI, "", SPREAD, "";
        EtcdWatchBytes "etcd_watch_bytes" "memory for etcd watches", 64 * MI, "", SPREAD,
            "each counts as 1 KiB and three times its keys";
        StreamWatches "etcd_stream_watches" "watches of one etcd stream", 16 * KI, "",
            "use more streams", "";
        HttpBytesIn "http_in_bytes" "HTTP request buffers", 128 * MI, "--bytes-in", FEWER,
            INCOMING;
        HttpBytesOut "http_out_bytes" "HTTP response buffers", 128 * MI, "--bytes-out", READERS,
            OUTGOING;
        EtcdBytesIn "etcd_in_bytes" "etcd request buffers", 128 * MI, "--bytes-in", FEWER,
            INCOMING;
        EtcdBytesOut "etcd_out_bytes" "etcd response buffers", 128 * MI, "--bytes-out", READERS,
            OUTGOING;
        NativeBytesIn "native_in_bytes" "native request buffers", 64 * MI, "--bytes-in", FEWER,
            BUFFER;
        NativeBytesOut "native_out_bytes" "native response buffers", 64 * MI, "--bytes-out",
            READERS,
            OUTGOING;
    }
}

impl Limit {
    /// Returns the limit with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|limit| limit.row().name == name)
    }

    /// Returns whether it is a size in bytes, and not a count.
    pub fn is_size(self) -> bool {
        self.row().name.ends_with("bytes")
    }

    /// Returns the usage in percent from which it needs attention, unless it is meant to be full.
    pub fn warns_from(self) -> Option<u64> {
        (self != Self::History).then_some(NEARLY_FULL)
    }

    /// Returns what to do when it is nearly full.
    pub fn remedy(self) -> String {
        match self.row() {
            Row { advice, setting: "", .. } => advice.into(),
            Row { advice, setting, .. } => format!("{advice}, or raise the limit with `{setting}`"),
        }
    }

    /// Returns a usage of this limit.
    pub fn at(self, used: impl TryInto<u64>, bound: impl TryInto<u64>) -> Usage {
        let used = used.try_into().ok();
        let bound = bound.try_into().ok();
        Usage { limit: self, used: used.unwrap_or(u64::MAX), bound: bound.unwrap_or(u64::MAX) }
    }

    /// Returns a usage of this limit, whose bound is always the default.
    pub fn fixed(self, used: impl TryInto<u64>) -> Usage {
        self.at(used, self.row().default)
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Row { name, what, .. } = self.row();
        write!(f, "the limit on {what} is reached ({name}): {}", self.remedy())
    }
}

impl std::error::Error for Limit {}

/// The usage of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The limit.
    pub limit: Limit,
    /// The amount in use. It may be above a bound that was lowered.
    pub used: u64,
    /// The bound in force.
    pub bound: u64,
}

impl Usage {
    /// Returns the fullest usage of each limit, in the order of the table. It leaves out a bound of
    /// 0, which is a ban and does not fill up.
    pub fn fullest(all: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut found = [None::<Self>; Limit::ALL.len()];
        let scaled = |a: Self, b: Self| u128::from(a.used) * u128::from(b.bound);
        for one in all.into_iter().filter(|one| one.bound > 0) {
            let most = found[one.limit as usize].get_or_insert(one);
            if scaled(one, *most) > scaled(*most, one) {
                *most = one;
            }
        }
        found.into_iter().flatten().collect()
    }
}
