//! The download of an object, which resumes where a connection broke.

use super::request::Client;
use std::io::{self, Error, ErrorKind, Read};
use std::sync::Arc;
use ureq::BodyReader;
use ureq::http::HeaderValue;

pub(super) struct Download {
    client: Arc<Client>,
    key: String,
    /// The version of the object.
    tag: Option<HeaderValue>,
    /// The number of bytes that the caller has got.
    offset: u64,
    body: Option<BodyReader<'static>>,
}

impl Download {
    pub(super) fn begin(client: &Arc<Client>, key: String) -> io::Result<Self> {
        let response = client.with_retries(|| client.get(&key, 0))?;
        let tag = response.headers().get("etag").cloned();
        let body = Some(response.into_body().into_reader());
        Ok(Self { client: client.clone(), key, tag, offset: 0, body })
    }

    fn resume(&self) -> io::Result<BodyReader<'static>> {
        // A range must not be empty, and the connection may have broken after the last byte.
        let from = self.offset.saturating_sub(1);
        let response = self.client.get(&self.key, from)?;
        if response.headers().get("etag").zip(self.tag.as_ref()).is_some_and(|(a, b)| a != b) {
            return Err(Error::new(ErrorKind::InvalidData, "it was replaced during the download"));
        }
        let known = if response.status() == 206 { self.offset - from } else { self.offset };
        let mut body = response.into_body().into_reader();
        let skipped = io::copy(&mut body.by_ref().take(known), &mut io::sink());
        skipped.map(|_| body).map_err(|e| self.client.failed(e.into()))
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.client.clone().with_retries(|| {
            let mut body = self.body.take().map_or_else(|| self.resume(), Ok)?;
            let length = body.read(buffer).map_err(|e| self.client.failed(e.into()))?;
            self.offset += length as u64;
            self.body = Some(body);
            Ok(length)
        })
    }
}
