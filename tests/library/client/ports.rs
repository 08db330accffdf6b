//! The ports where native clients connect, over TCP.

use super::{turn, within};
use async_std::net::TcpStream;
use async_std::task::block_on;
use copycat::client::{Client, ConnectionStrategy, Keys};
use copycat::store::Store;
use copycat::transport::{Connection, Listener, Tcp, Transport};
use copycat::{Server, Storage};
use copycat_testkit::ports::free_address;
use futures_lite::{AsyncReadExt, AsyncWriteExt};
use std::io;

fn server(client: Option<&str>) -> (Server<Store>, String) {
    let peer = free_address();
    let mut builder = Server::<Store>::builder(1)
        .storage(Storage::Memory)
        .segment_size(1 << 20)
        .largest_entry((1 << 20) - 4096)
        .memory_limit(64 << 20);
    builder = builder.peer_address(&peer);
    if let Some(client) = client {
        builder = builder.client_address(client).insecure();
    }
    (builder.bootstrap([(1, peer.clone())]).unwrap(), peer)
}

#[test]
fn invalid_clients_are_refused_without_harm_to_others() {
    let _turn = turn();
    let (server, peer) = server(None);
    block_on(within(60, async {
        let keys = Keys::connect([peer.as_str()]).await.unwrap();
        let greeting = [7, 0, 0, 0, 252, b'C', b'C', b'L', b'I', 9, 9];
        for bytes in [
            &b"GET / HTTP/1.1\r\n\r\n"[..],
            &[0xff; 64],
            &[0, 0, 0, 0],
            &[5, 0, 0, 0, 1, 2, 3, 4, 5],
            &greeting,
        ] {
            let mut raw = TcpStream::connect(&peer).await.unwrap();
            raw.write_all(bytes).await.unwrap();
            let mut answer = Vec::new();
            assert_eq!(raw.read_to_end(&mut answer).await.unwrap_or(0), 0, "{answer:?}");
        }
        // A client of another version is told which one this server speaks.
        let mut raw = TcpStream::connect(&peer).await.unwrap();
        raw.write_all(&[6, 0, 0, 0, 252, b'C', b'C', b'L', b'I', 9]).await.unwrap();
        let mut answer = Vec::new();
        raw.read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer, [2, 0, 0, 0, 2, 2]);
        // This client is accepted, and then announces a frame of 4 GiB.
        let mut raw = TcpStream::connect(&peer).await.unwrap();
        raw.write_all(&[6, 0, 0, 0, 252, b'C', b'C', b'L', b'I', 2, 0xff, 0xff, 0xff, 0xff])
            .await
            .unwrap();
        raw.read_to_end(&mut answer).await.unwrap();
        assert!(answer.len() > 6, "it was let in, and then closed");
        keys.put("a", "1").await.unwrap();
    }));
    server.shutdown().unwrap();
}

#[test]
fn clients_find_a_separate_client_port() {
    let _turn = turn();
    let own = free_address();
    let (server, peer) = server(Some(&format!("0.0.0.0:{}", own.rsplit_once(':').unwrap().1)));
    block_on(within(60, async {
        // At the peers' address, clients are told their own address and nothing else.
        let mut raw = TcpStream::connect(&peer).await.unwrap();
        raw.write_all(&[6, 0, 0, 0, 252, b'C', b'C', b'L', b'I', 2]).await.unwrap();
        let mut answer = Vec::new();
        raw.read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer[4], 1, "{answer:?}");
        assert!(answer.ends_with(own.rsplit_once(':').unwrap().1.as_bytes()));
        for address in [&peer, &own] {
            let keys = Keys::new(Client::builder([address.as_str()]).connect().await.unwrap());
            keys.put("a", "1").await.unwrap();
            keys.client().close().await;
        }
    }));
    server.shutdown().unwrap();
}

/// TCP that takes every server for one on another machine.
#[derive(Debug)]
struct Distant;

#[async_trait::async_trait]
impl Transport for Distant {
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        Tcp.listen(address).await
    }

    async fn dial(&self, address: &str) -> io::Result<Connection> {
        Ok(Connection { remote: Some([192, 0, 2, 1].into()), ..Tcp.dial(address).await? })
    }
}

#[test]
fn token_leaves_the_machine_in_clear_text_only_on_request() {
    let _turn = turn();
    let (server, peer) = server(None);
    block_on(within(60, async {
        let token = server.enable_tokens().await.unwrap().unwrap();
        let builder = Client::<Store>::builder([&peer]).transport(Distant).token(token);
        builder.clone().insecure().connect().await.unwrap();
        let once = builder.connection_strategy(ConnectionStrategy::Once);
        let refused = once.connect().await.unwrap_err().to_string();
        assert!(refused.contains("clear text"), "{refused}");
    }));
}
