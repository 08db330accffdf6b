//! The methods and their paths.

use super::Protocol;
use copycat_protocol::Consistency;
use copycat_runtime::requests::Kind;
use tonic::Status;

/// Defines each method with its own path, and its paths below the gateway's prefix.
macro_rules! methods {
    ($($name:ident $path:literal $($gateway:literal)*,)*) => {
        /// A method that the listener serves.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs)]
        pub(crate) enum Method {
            $($name,)*
        }

        impl Method {
            /// All methods, each with its own path.
            pub(super) const ALL: &[(Self, &str)] = &[$((Self::$name, $path),)*];

            /// Returns the name for metrics.
            #[must_use]
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }

        /// Returns the method at a path of gRPC or of the gateway.
        #[must_use]
        pub(crate) fn method(path: &str) -> Option<Method> {
            match (path, below_gateway(path)) {
                $(($path, _) $(| (_, Some($gateway)))* => Some(Method::$name),)*
                _ => None,
            }
        }
    };
}

methods! {
    Range "/etcdserverpb.KV/Range" "kv/range",
    Put "/etcdserverpb.KV/Put" "kv/put",
    DeleteRange "/etcdserverpb.KV/DeleteRange" "kv/deleterange",
    Txn "/etcdserverpb.KV/Txn" "kv/txn",
    Compact "/etcdserverpb.KV/Compact" "kv/compaction",
    Watch "/etcdserverpb.Watch/Watch" "watch",
    LeaseGrant "/etcdserverpb.Lease/LeaseGrant" "lease/grant",
    LeaseRevoke "/etcdserverpb.Lease/LeaseRevoke" "lease/revoke" "kv/lease/revoke",
    LeaseKeepAlive "/etcdserverpb.Lease/LeaseKeepAlive" "lease/keepalive",
    LeaseTimeToLive "/etcdserverpb.Lease/LeaseTimeToLive" "lease/timetolive" "kv/lease/timetolive",
    LeaseLeases "/etcdserverpb.Lease/LeaseLeases" "lease/leases" "kv/lease/leases",
    Lock "/v3lockpb.Lock/Lock" "lock/lock",
    Unlock "/v3lockpb.Lock/Unlock" "lock/unlock",
    Campaign "/v3electionpb.Election/Campaign" "election/campaign",
    Proclaim "/v3electionpb.Election/Proclaim" "election/proclaim",
    Leader "/v3electionpb.Election/Leader" "election/leader",
    Observe "/v3electionpb.Election/Observe" "election/observe",
    Resign "/v3electionpb.Election/Resign" "election/resign",
    MemberList "/etcdserverpb.Cluster/MemberList" "cluster/member/list",
    Status "/etcdserverpb.Maintenance/Status" "maintenance/status",
    Alarm "/etcdserverpb.Maintenance/Alarm" "maintenance/alarm",
    MoveLeader "/etcdserverpb.Maintenance/MoveLeader" "maintenance/transfer-leadership",
    Defragment "/etcdserverpb.Maintenance/Defragment" "maintenance/defragment",
    Snapshot "/etcdserverpb.Maintenance/Snapshot" "maintenance/snapshot",
    Authenticate "/etcdserverpb.Auth/Authenticate" "auth/authenticate",
    AuthStatus "/etcdserverpb.Auth/AuthStatus" "auth/status",
    HealthCheck "/grpc.health.v1.Health/Check",
    HealthWatch "/grpc.health.v1.Health/Watch",
    Version "/version",
    Health "/health",
    Ready "/readyz",
    Live "/livez",
    Metrics "/metrics",
}

impl Method {
    /// Returns the kind under which its calls are recorded, unless they are about the server.
    pub(crate) fn kind(self) -> Option<Kind> {
        use Method::*;
        Some(match self {
            Range | LeaseTimeToLive | LeaseLeases | Leader => Kind::Read(Consistency::Linearizable),
            Put | DeleteRange | Compact => Kind::Write,
            Txn => Kind::Transaction,
            LeaseGrant | LeaseRevoke | LeaseKeepAlive => Kind::Session,
            Unlock | Proclaim | Resign => Kind::Lock,
            Watch | Lock | Campaign | Observe => Kind::Wait,
            MemberList | Status | Alarm | MoveLeader | Defragment | Snapshot | Authenticate
            | AuthStatus | HealthCheck | HealthWatch | Version | Health | Ready | Live
            | Metrics => {
                return None;
            }
        })
    }

    /// Returns whether it needs no token.
    #[must_use]
    pub(crate) fn is_public(self) -> bool {
        use Method::*;
        self.is_monitoring()
            || matches!(self, Authenticate | AuthStatus | HealthCheck | HealthWatch | Version)
    }

    /// Returns whether the listener for probes and metrics serves it.
    pub(crate) fn is_monitoring(self) -> bool {
        matches!(self, Self::Health | Self::Ready | Self::Live | Self::Metrics)
    }

    /// Returns whether a call may last as long as its client likes.
    #[must_use]
    pub(crate) fn is_long(self) -> bool {
        use Method::*;
        matches!(self, Watch | LeaseKeepAlive | Lock | Campaign | Observe | HealthWatch | Snapshot)
    }
}

fn below_gateway(path: &str) -> Option<&str> {
    ["/v3/", "/v3beta/", "/v3alpha/"].into_iter().find_map(|prefix| path.strip_prefix(prefix))
}

/// The beginnings of the paths of etcd's other methods, and the commands that replace them.
const REPLACED: [(&str, &str, &str); 10] = [
    ("Cluster/MemberAdd", "cluster/member/add", "server --join"),
    ("Cluster/MemberRemove", "cluster/member/remove", "cluster remove"),
    ("Cluster/MemberUpdate", "cluster/member/update", "server --advertise-peer"),
    ("Cluster/MemberPromote", "cluster/member/promote", "cluster promote"),
    ("Maintenance/Hash", "maintenance/hash", "doctor"),
    ("Maintenance/Downgrade", "maintenance/downgrade", "cluster level"),
    ("Auth/AuthEnable", "auth/enable", "auth enable"),
    ("Auth/AuthDisable", "auth/disable", "auth disable"),
    ("Auth/User", "auth/user/", "auth token"),
    ("Auth/Role", "auth/role/", "auth role"),
];

/// Returns the error for a path without a [`Method`].
pub(super) fn unknown(path: &str, protocol: Protocol) -> Status {
    let rest = below_gateway(path).or(path.strip_prefix("/etcdserverpb.")).unwrap_or_default();
    match REPLACED.iter().find(|(grpc, json, _)| rest.starts_with(grpc) || rest.starts_with(json)) {
        Some((_, _, command)) => super::errors::replaced_by(command),
        None if protocol == Protocol::Json => Status::not_found("Not Found"),
        None => Status::unimplemented("unknown method: see `copycat --help`"),
    }
}
