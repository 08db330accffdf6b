//! A server that records its requests, and always gives the same answers.

use super::responses;
use serde_json::json;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The headers that differ from run to run, or say nothing about the command.
const IGNORED: [&str; 3] = ["idempotency-key", "content-length", "host"];

pub struct Mock {
    pub address: SocketAddr,
    /// Each request as one line.
    pub requests: Arc<Mutex<Vec<String>>>,
}

/// Returns the status and the body for a request.
fn answer(request: &str, backup: &[u8]) -> (u16, Vec<u8>) {
    let has = |text: &str| request.contains(text);
    let mut all = responses::to(request);
    match () {
        () if has("GET") && has("/v1/snapshots") => return (200, backup.into()),
        () if has("x-ndjson") => {
            let lines = responses::items()
                .iter()
                .map(|item| format!("{}\n", json!(item)))
                .collect::<String>();
            return (200, (lines + "{\"end\":true,\"index\":5}\n").into());
        }

        () if has("/v1/sessions ") && has("POST") => return (201, all.to_string().into()),
        // A lock is granted only to a session, whose requests show their wait.
        () if has("session_name=") => return (400, br#"{"code":"bad_request"}"#.into()),
        // A watch gets three changes, and then ends.
        () if has("/v1/changes") && has("after=8") => return (403, br#"{"code":"end"}"#.into()),
        () if has("/v1/changes") && !has("wait=0ms") => all = responses::changes(8),
        () => {}
    }
    (200, all.to_string().into())
}

fn serve(stream: &TcpStream, requests: &Mutex<Vec<String>>, backup: &[u8]) -> io::Result<()> {
    let (mut from, mut request, mut length) = (BufReader::new(stream), String::new(), 0);
    for line in from.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
        let (name, value) = line.split_once(": ").unwrap_or_default();
        if name == "content-length" {
            length = value.parse().unwrap();
        }
        if !IGNORED.contains(&name) {
            request += &format!("{line} ");
        }
    }
    from.take(length).read_to_string(&mut request)?;
    let (status, body) = answer(&request, backup);
    let at = request.split_once("&at=").map(|(_, rest)| rest.split([' ', '&']).next().unwrap());
    let head = format!(
        "HTTP/1.1 {status} -\r\nCopycat-Served-By: 1\r\nCopycat-Index: {}\r\nContent-Length: \
         {}\r\nConnection: close\r\n\r\n",
        at.unwrap_or("5"),
        body.len()
    );
    requests.lock().unwrap().push(request);
    (&*stream).write_all(&[head.as_bytes(), &body].concat())
}

impl Mock {
    pub fn start(backup: Vec<u8>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { address: listener.local_addr().unwrap(), requests: Arc::default() };
        let requests = Arc::clone(&mock.requests);
        thread::spawn(move || {
            listener.incoming().flatten().for_each(|it| drop(serve(&it, &requests, &backup)));
        });
        mock
    }
}
