//! A closed-loop client for any of the compared systems.

use crate::etcd::Etcd;
use crate::http1::Http;
use crate::zookeeper::ZooKeeper;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use copycat::client::{Consistency, Keys};
use std::io;
use std::net::SocketAddr;

/// A compared system and the client that it is measured with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    Copycat,
    /// Copycat with all clients connected to the leader.
    CopycatLeader,
    /// Copycat with one native client at the leader. It keeps as many operations outstanding as the
    /// other targets have clients.
    CopycatNative,
    /// Copycat's etcd port, with the client of [`Self::EtcdGrpc`].
    CopycatGrpc,
    /// An earlier build of Copycat.
    Before,
    EtcdJson,
    EtcdGrpc,
    ZooKeeper,
    /// An axum handler that does nothing.
    Bare,
}

impl Target {
    pub const ALL: [Self; 9] = [
        Self::Copycat,
        Self::Before,
        Self::CopycatLeader,
        Self::CopycatNative,
        Self::CopycatGrpc,
        Self::EtcdJson,
        Self::EtcdGrpc,
        Self::ZooKeeper,
        Self::Bare,
    ];

    /// Returns true for Copycat, whichever client is used.
    pub fn is_copycat(self) -> bool {
        matches!(
            self,
            Self::Copycat | Self::CopycatLeader | Self::CopycatNative | Self::CopycatGrpc
        )
    }

    pub fn is_grpc(self) -> bool {
        matches!(self, Self::CopycatGrpc | Self::EtcdGrpc)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Copycat => "copycat",
            Self::CopycatLeader => "copycat, at the leader",
            Self::CopycatNative => "copycat, one native client",
            Self::CopycatGrpc => "copycat, gRPC",
            Self::Before => "the build before",
            Self::EtcdJson => "etcd, JSON gateway",
            Self::EtcdGrpc => "etcd, gRPC",
            Self::ZooKeeper => "ZooKeeper",
            Self::Bare => "bare axum",
        }
    }
}

/// The operation that a client repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Put,
    /// A transaction that replaces the client's own key if its revision is the expected one.
    Swap,
    /// A read that sees all earlier writes (ZooKeeper: sync, then get).
    Linearizable,
    /// Copycat's read under the leader's lease.
    Lease,
    /// A read from the state of the server that is asked (etcd: serializable).
    Local,
    /// One put for every four linearizable gets.
    Mixed,
}

impl Operation {
    pub const ALL: [Self; 6] =
        [Self::Put, Self::Swap, Self::Linearizable, Self::Lease, Self::Local, Self::Mixed];

    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Swap => "compare-and-swap",
            Self::Linearizable => "linearizable get",
            Self::Lease => "lease get",
            Self::Local => "sequential / serializable / local get",
            Self::Mixed => "mixed 80/20",
        }
    }

    /// Returns true if the system supports this operation.
    pub fn exists(self, target: Target) -> bool {
        match self {
            Self::Swap => target.is_grpc(),
            Self::Lease => target.is_copycat() && !target.is_grpc(),
            Self::Local => true,
            _ => target != Target::Bare,
        }
    }
}

pub enum Client {
    Copycat(Http),
    Native(Keys),
    EtcdJson(Http),
    EtcdGrpc(Etcd),
    ZooKeeper(ZooKeeper),
}

/// Returns a key of 32 bytes, which is also a valid path for systems that use paths.
pub fn key(n: u64) -> String {
    format!("/compare-{n:023}")
}

pub const KEYS: u64 = 10_000;
pub const VALUE: [u8; 256] = [b'x'; 256];

pub fn expect(answer: &crate::http1::Answer) -> io::Result<()> {
    if matches!(answer.status, 200 | 201) {
        return Ok(());
    }
    Err(io::Error::other(format!("{}: {}", answer.status, String::from_utf8_lossy(&answer.body))))
}

/// Opens a session at the server with this HTTP address. Its peer port is 1,000 higher.
pub async fn native(address: &str) -> io::Result<Keys> {
    let at: SocketAddr = address.parse().map_err(io::Error::other)?;
    Keys::connect([SocketAddr::new(at.ip(), at.port() + 1000).to_string()])
        .await
        .map_err(io::Error::other)
}

impl Client {
    /// Returns another handle to the same connection, if the system shares connections.
    pub fn share(&self) -> Option<Self> {
        if let Self::Native(keys) = self { Some(Self::Native(keys.clone())) } else { None }
    }

    pub async fn connect(target: Target, address: &str) -> io::Result<Self> {
        Ok(match target {
            Target::Copycat | Target::CopycatLeader | Target::Before | Target::Bare => {
                Self::Copycat(Http::new(address))
            }
            Target::CopycatNative => Self::Native(native(address).await?),
            Target::EtcdJson => Self::EtcdJson(Http::new(address)),
            Target::EtcdGrpc | Target::CopycatGrpc => Self::EtcdGrpc(Etcd::connect(address).await?),
            Target::ZooKeeper => Self::ZooKeeper(ZooKeeper::connect(address).await?),
        })
    }

    pub async fn put(&mut self, key: &str) -> io::Result<()> {
        self.put_value(key, &VALUE).await
    }

    pub async fn put_value(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        match self {
            Self::Copycat(http) => {
                expect(&http.call("PUT", &format!("/v1/kv?key={key}"), value).await?)
            }
            Self::Native(keys) => keys.put(key, value).await.map(drop).map_err(io::Error::other),
            Self::EtcdJson(http) => {
                let body = format!(
                    r#"{{"key":"{}","value":"{}"}}"#,
                    STANDARD.encode(key),
                    STANDARD.encode(value)
                );
                expect(&http.call("POST", "/v3/kv/put", body.as_bytes()).await?)
            }
            Self::EtcdGrpc(etcd) => etcd.put(key, value).await,
            Self::ZooKeeper(zk) => zk.set(key, value).await,
        }
    }

    /// Creates the key, which a put does not do in every system.
    pub async fn create(&mut self, key: &str) -> io::Result<()> {
        match self {
            Self::ZooKeeper(zk) => zk.create(key, &VALUE).await,
            _ => self.put(key).await,
        }
    }

    pub async fn get(&mut self, key: &str, how: Operation) -> io::Result<()> {
        match self {
            Self::Copycat(http) => {
                let consistency = match how {
                    Operation::Lease => "lease",
                    Operation::Local => "sequential",
                    _ => "linearizable",
                };
                let path = format!("/v1/kv?key={key}&consistency={consistency}");
                expect(&http.call("GET", &path, b"").await?)
            }
            Self::Native(keys) => {
                let consistency = match how {
                    Operation::Lease => Consistency::Lease,
                    Operation::Local => Consistency::Sequential,
                    _ => Consistency::Linearizable,
                };
                keys.get(key, consistency).await.map(drop).map_err(io::Error::other)
            }
            Self::EtcdJson(http) => {
                let serializable = how == Operation::Local;
                let body = format!(
                    r#"{{"key":"{}","serializable":{serializable}}}"#,
                    STANDARD.encode(key)
                );
                expect(&http.call("POST", "/v3/kv/range", body.as_bytes()).await?)
            }
            Self::EtcdGrpc(etcd) => etcd.get(key, how == Operation::Local).await,
            Self::ZooKeeper(zk) if how == Operation::Local => zk.get(key, false).await,
            Self::ZooKeeper(zk) => zk.sync_and_get(key).await,
        }
    }

    pub async fn run(&mut self, operation: Operation, random: u64, keys: u64) -> io::Result<()> {
        let key = key((random >> 8) % keys);
        match operation {
            Operation::Put => self.put(&key).await,
            Operation::Swap => match self {
                Self::EtcdGrpc(etcd) => etcd.swap(|| self::key(random), &VALUE).await,
                _ => Err(io::ErrorKind::Unsupported.into()),
            },
            Operation::Mixed if random.is_multiple_of(5) => self.put(&key).await,
            _ => self.get(&key, operation).await,
        }
    }
}
