//! The futures of public functions are `Send`, so that programs can spawn them. Their signatures
//! do not show this, so the compiler checks it here. Nothing in this file runs.
#![expect(dead_code)]

use async_std::net::TcpStream;
use copycat::client::{Builder, Delete, Events, LockGuard, Observer, Put, Watch};
use copycat::store::Store;
use copycat::{Client, Cluster, ClusterMember, Keys, Server, Tls};

fn send(_: impl Future + Send) {}

fn any<T>() -> T {
    unreachable!("this file is only compiled")
}

fn servers(server: &Server<Store>, cluster: &Cluster, member: &ClusterMember) {
    send(server.submit(any()));
    send(server.query(any(), any()));
    send(server.query_at(any(), any()));
    send(server.enable_tokens());
    send(server.leave());
    send(cluster.set(any()));
    send(member.set_type(any()));
    send(member.set_priority(any()));
    send(member.promote());
    send(member.demote());
    send(member.remove());
    send(member.lead());
}

fn clients(client: &Client<Store>) {
    send(Builder::<Store>::connect(any()));
    send(Builder::<Store>::connect_with_events(any()));
    send(Events::<Store>::next(any()));
    send(client.submit(any()));
    send(client.query(any(), any()));
    send(client.recover());
    send(client.close());
}

fn keys(keys: &Keys) {
    send(Keys::connect([""]));
    send(keys.get("", any()));
    send(keys.count(any(), any()));
    send(keys.get_at("", any(), any()));
    send(keys.count_at(any(), any(), any()));
    send(keys.create("", ""));
    send(keys.take(""));
    send(keys.touch("", any()));
    send(keys.delete_prefix("", any()));
    send(keys.delete_range(any(), any()));
    send(keys.transaction(any(), any(), any()));
    send(keys.watch(""));
    send(keys.watch_prefix(""));
    send(Put::returning(any()));
    send(Delete::returning(any()));
    send(Watch::next(any()));
}

fn locks(keys: &Keys) {
    send(keys.holders("", any()));
    send(Observer::next(any()));
    send(LockGuard::lost(any()));
    send(LockGuard::set_value(any(), "", ""));
    send(LockGuard::downgrade(any()));
    send(LockGuard::unlock(any()));
}

fn tls(tls: &Tls) {
    send(tls.accept::<TcpStream>(any()));
    send(tls.connect::<TcpStream>("", any()));
    send(tls.connect_to_member::<TcpStream>(None, "", any()));
}

#[cfg(feature = "http")]
fn http() {
    send(copycat_http::Incident::serve(any(), any()));
}
