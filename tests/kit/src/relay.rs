//! An HTTP relay that can refuse requests, and change or lose their responses.

use crate::http::{Answer, Client, line, read_headers};
use crate::servers::PATIENCE;
use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

/// A request that has reached the relay.
pub struct Request {
    /// The number of earlier requests.
    pub number: usize,
    /// The path with its query.
    pub path: String,
    /// The method, in capitals.
    pub method: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

fn end_to_end(headers: &[(String, String)]) -> Vec<(&str, &str)> {
    let own = ["host", "connection", "content-length", "transfer-encoding"];
    headers.iter().map(|it| (&*it.0, &*it.1)).filter(|it| !own.contains(&it.0)).collect()
}

impl Request {
    fn read(number: usize, from: &TcpStream) -> Option<Self> {
        let from = &mut BufReader::new(from);
        let (first, headers) = (line(from).ok()?, read_headers(from).ok()?);
        let length = headers.iter().find(|it| it.0 == "content-length");
        let mut body = vec![0; length.map_or(Ok(0), |it| it.1.parse()).ok()?];
        from.read_exact(&mut body).ok()?;
        let mut words = first.split(' ').map(String::from);
        Some(Self { number, method: words.next()?, path: words.next()?, headers, body })
    }

    /// Passes it on to a server, and returns the response.
    pub fn forward(&self, server: SocketAddr) -> Option<Answer> {
        let headers = end_to_end(&self.headers);
        Client::new(server, PATIENCE).request(&self.method, &self.path, &headers, &self.body).ok()
    }
}

fn send(answer: &Answer, mut to: &TcpStream) -> io::Result<()> {
    let mut head = format!("HTTP/1.1 {} -\r\nConnection: close\r\n", answer.status);
    for (name, value) in end_to_end(&answer.headers) {
        head += &format!("{name}: {value}\r\n");
    }
    to.write_all(&[head.as_bytes(), b"\r\n", &answer.body].concat())
}

/// Starts a relay, and returns its address. `None` closes the connection without a response.
pub fn relay(respond: impl Fn(&Request) -> Option<Answer> + Send + Sync + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (address, respond) = (listener.local_addr().expect("an address"), Arc::new(respond));
    thread::spawn(move || {
        for (number, client) in listener.incoming().flatten().enumerate() {
            let respond = Arc::clone(&respond);
            thread::spawn(move || send(&respond(&Request::read(number, &client)?)?, &client).ok());
        }
    });
    address
}
