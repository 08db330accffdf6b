//! The number of allocations that a request costs a server without TLS or tokens.

use copycat::server::{Server, Storage};
use copycat::store::Store;
use copycat::transport::LocalNetwork;
use copycat_testkit::servers::Directory;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::io::{self, Read, Write};
use std::net::TcpStream;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<std::alloc::System> = &INSTRUMENTED_SYSTEM;

/// Returns the median of many requests, which leaves out the server's periodic work.
fn cost(stream: &mut TcpStream, line: &str, body: &str) -> io::Result<usize> {
    let head = "HTTP/1.1\r\nHost: localhost\r\nUser-Agent: curl\r\nAccept: */*\r\nContent-Length";
    let request = format!("{line} {head}: {}\r\n\r\n{body}", body.len());
    let (mut counts, mut response) = ([0; 501], [0; 4096]);
    let mut region = Region::new(ALLOCATOR);
    for count in &mut counts {
        stream.write_all(request.as_bytes())?;
        let length = stream.read(&mut response)?;
        assert!(response[..length].starts_with(b"HTTP/1.1 20"));
        let made = region.change_and_reset();
        *count = made.allocations + made.reallocations;
    }
    counts.sort_unstable();
    Ok(counts[counts.len() / 2])
}

#[test]
fn requests_make_few_allocations() -> io::Result<()> {
    let directory = Directory::new();
    let server = Server::<Store>::builder(1).storage(Storage::Mapped(directory.join("data")));
    let server = server.transport(LocalNetwork::new().host("a")).http_address("127.0.0.1:0");
    let server = server.keys_and_locks().bootstrap([(1, "a")]).expect("a server");
    let stream = &mut TcpStream::connect(server.http().expect("an address"))?;
    let put = cost(stream, "PUT /v1/kv/app/key", &"v".repeat(256))?;
    let get = cost(stream, "GET /v1/kv/app/key?consistency=sequential", "")?;
    server.shutdown().expect("a clean stop");
    writeln!(io::stdout(), "allocations: {get} for a sequential GET, {put} for a PUT")?;
    assert!(get <= 45 && put <= 75);
    Ok(())
}
