//! A store whose disk is the process's memory.

use super::{PATIENCE, block};
use copycat::store::{Command, Condition, Store};
use copycat::{LocalNetwork, Server, Storage};

#[test]
fn large_values_take_no_more_memory_than_small_ones() {
    let server = Server::<Store>::builder(1).storage(Storage::Memory).available_memory(256 << 20);
    let server = server.transport(LocalNetwork::new().host("a")).timeout(PATIENCE);
    let server = server.bootstrap([(1, "a")]).unwrap();
    let put = |number: &u32| {
        let (key, value) = (number.to_string().into_bytes(), vec![7; 1 << 20]);
        let (content_type, condition) = (String::new(), Condition::Always);
        let put = Command::Put {
            key,
            value,
            content_type,
            ttl_ms: 0,
            ephemeral: false,
            keep: false,
            condition,
        };
        block(server.submit(put)).is_ok()
    };
    let mebibytes = (0..100).take_while(put).count();
    assert!((60..=66).contains(&mebibytes), "{mebibytes}");
    server.shutdown().unwrap();
}
