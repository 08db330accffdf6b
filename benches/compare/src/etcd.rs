//! An etcd client over gRPC. It defines the few messages of etcd's `rpc.proto` that it uses, so
//! that no protobuf compiler is needed.

use http::uri::PathAndQuery;
use std::io;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    found: Vec<KeyValue>,
    #[prost(int64, tag = "4")]
    count: i64,
}

/// A message whose content is not used.
#[derive(Clone, PartialEq, prost::Message)]
struct Ignored {}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchCreate {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<WatchCreate>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchResponse {
    #[prost(message, repeated, tag = "11")]
    events: Vec<Ignored>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct KeyValue {
    #[prost(int64, tag = "3")]
    revision: i64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "vec", tag = "3")]
    key: Vec<u8>,
    #[prost(int64, optional, tag = "6")]
    revision: Option<i64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RequestOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeRequest>,
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResponseOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeResponse>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TxnRequest {
    #[prost(message, optional, tag = "1")]
    compare: Option<Compare>,
    #[prost(message, optional, tag = "2")]
    success: Option<RequestOp>,
    #[prost(message, optional, tag = "3")]
    failure: Option<RequestOp>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Header {
    #[prost(int64, tag = "3")]
    revision: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TxnResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(bool, tag = "2")]
    succeeded: bool,
    #[prost(message, optional, tag = "3")]
    response: Option<ResponseOp>,
}

/// The target of a comparison with the revision of a key's last change.
const MODIFIED: i32 = 2;

pub struct Etcd {
    grpc: tonic::client::Grpc<Channel>,
    /// The key of [`Self::swap`], and its revision.
    own: Option<(String, i64)>,
}

/// An open watch. It keeps the sender, because dropping that would close the watch.
pub struct Watch {
    _requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

fn failure(e: impl std::fmt::Display) -> io::Error {
    io::Error::other(e.to_string())
}

impl Etcd {
    pub async fn connect(address: &str) -> io::Result<Self> {
        let endpoint =
            Endpoint::from_shared(format!("http://{address}")).map_err(failure)?.tcp_nodelay(true);
        let grpc = tonic::client::Grpc::new(endpoint.connect().await.map_err(failure)?);
        Ok(Self { grpc, own: None })
    }

    async fn unary<Q, A>(&mut self, path: &'static str, message: Q) -> io::Result<A>
    where
        Q: prost::Message + Default + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        self.grpc.ready().await.map_err(failure)?;
        let path = PathAndQuery::from_static(path);
        let codec: ProstCodec<Q, A> = ProstCodec::default();
        Ok(self.grpc.unary(Request::new(message), path, codec).await.map_err(failure)?.into_inner())
    }

    pub async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        let put = PutRequest { key: key.into(), value: value.to_vec() };
        self.unary::<_, Ignored>("/etcdserverpb.KV/Put", put).await.map(|_| ())
    }

    pub async fn get(&mut self, key: &str, serializable: bool) -> io::Result<()> {
        let range = RangeRequest { key: key.into(), serializable };
        let found: RangeResponse = self.unary("/etcdserverpb.KV/Range", range).await?;
        if found.count == 1 { Ok(()) } else { Err(failure("no such key")) }
    }

    /// Writes a key if it has this revision, and reads it otherwise, as Kubernetes does.
    async fn put_if(
        &mut self,
        key: &str,
        revision: i64,
        value: Vec<u8>,
    ) -> io::Result<TxnResponse> {
        let range = RangeRequest { key: key.into(), serializable: false };
        let put = PutRequest { key: key.into(), value };
        let txn = TxnRequest {
            compare: Some(Compare { target: MODIFIED, key: key.into(), revision: Some(revision) }),
            success: Some(RequestOp { range: None, put: Some(put) }),
            failure: Some(RequestOp { range: Some(range), put: None }),
        };
        self.unary("/etcdserverpb.KV/Txn", txn).await
    }

    /// Replaces a key that no other client writes. The first call takes its name from `first`.
    pub async fn swap(&mut self, first: impl FnOnce() -> String, value: &[u8]) -> io::Result<()> {
        let (key, revision) = self.own.take().unwrap_or_else(|| (first(), 0));
        let done = self.put_if(&key, revision, value.to_vec()).await?;
        self.own = Some((key, done.header.unwrap_or_default().revision));
        if done.succeeded { Ok(()) } else { Err(failure("an uncontended swap failed")) }
    }

    pub async fn watch(&mut self, key: &str) -> io::Result<Watch> {
        self.grpc.ready().await.map_err(failure)?;
        let (requests, stream) = mpsc::channel(1);
        let create = Some(WatchCreate { key: key.into() });
        requests.send(WatchRequest { create }).await.map_err(failure)?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let codec: ProstCodec<WatchRequest, WatchResponse> = ProstCodec::default();
        let opened =
            self.grpc.streaming(Request::new(ReceiverStream::new(stream)), path, codec).await;
        let mut responses = opened.map_err(failure)?.into_inner();
        responses.message().await.map_err(failure)?;
        Ok(Watch { _requests: requests, responses })
    }
}

impl Watch {
    pub async fn event(&mut self) -> io::Result<()> {
        loop {
            let response = self.responses.message().await.map_err(failure)?;
            if !response.ok_or_else(|| failure("the watch ended"))?.events.is_empty() {
                return Ok(());
            }
        }
    }
}
