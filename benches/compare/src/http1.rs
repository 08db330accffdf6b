//! A minimal HTTP/1.1 client: one keep-alive connection, one request at a time. It is small so that
//! the measured time is that of the servers.

use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub struct Http {
    address: String,
    stream: Option<TcpStream>,
    buffer: Vec<u8>,
}

pub struct Answer {
    pub status: u16,
    pub body: Vec<u8>,
}

fn bad(text: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.into())
}

struct Head {
    status: u16,
    /// The offset of the body.
    end: usize,
    length: usize,
    is_chunked: bool,
}

/// Reads the head of a reply, if it is complete.
fn head(bytes: &[u8]) -> io::Result<Option<Head>> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut reply = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(end) = reply.parse(bytes).map_err(io::Error::other)? else {
        return Ok(None);
    };
    let field = |name| reply.headers.iter().find(|field| field.name.eq_ignore_ascii_case(name));
    let length = field("content-length").and_then(|f| str::from_utf8(f.value).ok()?.parse().ok());
    let (status, is_chunked) = (reply.code.unwrap_or(0), field("transfer-encoding").is_some());
    Ok(Some(Head { status, end, length: length.unwrap_or(0), is_chunked }))
}

impl Http {
    pub fn new(address: &str) -> Self {
        Self { address: address.to_string(), stream: None, buffer: Vec::with_capacity(16 * 1024) }
    }

    /// Sends a request and reads its reply. After an error, the next call opens a new connection.
    pub async fn call(&mut self, method: &str, path: &str, body: &[u8]) -> io::Result<Answer> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                let stream = TcpStream::connect(&self.address).await?;
                stream.set_nodelay(true)?;
                stream
            }
        };
        self.buffer.clear();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\nContent-Type: \
             application/octet-stream\r\nContent-Length: {}\r\n\r\n",
            self.address,
            body.len()
        );
        self.buffer.extend_from_slice(head.as_bytes());
        self.buffer.extend_from_slice(body);
        stream.write_all(&self.buffer).await?;
        self.buffer.clear();
        let answer = self.read(&mut stream).await?;
        self.stream = Some(stream);
        Ok(answer)
    }

    async fn read(&mut self, stream: &mut TcpStream) -> io::Result<Answer> {
        let head = loop {
            self.more(stream).await?;
            if let Some(head) = head(&self.buffer)? {
                break head;
            }
        };
        let Head { status, end, length, is_chunked } = head;
        let body = if is_chunked {
            self.chunked(stream, end).await?
        } else {
            while self.buffer.len() < end + length {
                self.more(stream).await?;
            }
            self.buffer[end..end + length].to_vec()
        };
        Ok(Answer { status, body })
    }

    async fn chunked(&mut self, stream: &mut TcpStream, mut at: usize) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let line = loop {
                if let Some(end) = self.buffer[at..].windows(2).position(|w| w == b"\r\n") {
                    break at + end;
                }
                self.more(stream).await?;
            };
            let size = std::str::from_utf8(&self.buffer[at..line])
                .ok()
                .and_then(|s| usize::from_str_radix(s, 16).ok());
            let size = size.ok_or_else(|| bad("no chunk size"))?;
            let (from, to) = (line + 2, line + 2 + size);
            while self.buffer.len() < to + 2 {
                self.more(stream).await?;
            }
            if size == 0 {
                return Ok(body);
            }
            body.extend_from_slice(&self.buffer[from..to]);
            at = to + 2;
        }
    }

    async fn more(&mut self, stream: &mut TcpStream) -> io::Result<()> {
        if stream.read_buf(&mut self.buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// Reads the next line of a streamed reply, such as a watch of etcd's gateway. Sends the
    /// request first if one is given, and leaves the connection open.
    pub async fn stream_line(&mut self, request: Option<(&str, &[u8])>) -> io::Result<String> {
        if let Some((path, body)) = request {
            let mut stream = TcpStream::connect(&self.address).await?;
            stream.set_nodelay(true)?;
            let head = format!(
                "POST {path} HTTP/1.1\r\nHost: {}\r\nContent-Length: {}\r\n\r\n",
                self.address,
                body.len()
            );
            stream.write_all(&[head.as_bytes(), body].concat()).await?;
            self.buffer.clear();
            self.stream = Some(stream);
        }
        let mut stream = self.stream.take().ok_or_else(|| bad("no stream"))?;
        loop {
            // The gateway sends each message as a line of JSON in its own chunk.
            if let Some(at) = self.buffer.iter().position(|&b| b == b'\n')
                && self.buffer[..at].starts_with(b"{")
            {
                let line = String::from_utf8_lossy(&self.buffer[..at]).into_owned();
                self.buffer.drain(..=at);
                self.stream = Some(stream);
                return Ok(line);
            }
            if let Some(at) = self.buffer.iter().position(|&b| b == b'\n') {
                self.buffer.drain(..=at);
                continue;
            }
            self.more(&mut stream).await?;
        }
    }
}
