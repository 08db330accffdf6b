//! Backups in an S3 bucket. An object appears only when it is complete.
//!
//! It is one `Medium` of the archive. It contacts only the addresses that its settings name, and no
//! error quotes a signed URL.

mod credentials;
mod download;
mod endpoint;
mod request;
mod settings;

use super::medium::{Files, Medium, Stamp, Verify, Window};
use download::Download;
use endpoint::{child, lacks, parse};
use request::Client;
use roxmltree::{Document, Node};
use rusty_s3::Method::{Delete, Get, Post, Put};
use settings::{Lookup, Settings};
use std::io::{self, Error, ErrorKind, Read};
use std::sync::Arc;
use std::time::Duration;

/// The least size of an upload's parts in bytes.
const PART: u64 = 8 << 20;
/// The size in bytes from which an upload is announced first. A refusal in the middle of a longer
/// body would look like a broken connection.
const SMALL: usize = 32 << 10;
/// The maximum number of parts that S3 accepts.
const PARTS: u32 = 10_000;
/// The number of pages without a new name beyond which a listing fails.
const PAGES: u32 = 1000;

pub(super) struct Folder {
    client: Arc<Client>,
    /// The beginning of all keys. It is empty or ends with a slash.
    prefix: String,
}

/// Returns the size of the parts for a file of at most about so many bytes. It is also the memory
/// that the upload needs. Some servers insist on equal parts.
fn part_size(at_most: u64) -> u64 {
    PART.max((at_most + at_most / 4) / u64::from(PARTS))
}

fn refill(part: &mut Vec<u8>, from: &mut dyn Read, size: u64) -> io::Result<usize> {
    part.clear();
    from.take(size).read_to_end(part)
}

fn stamp(item: Node<'_, '_>) -> Stamp {
    let [size, tag, time] =
        ["Size", "ETag", "LastModified"].map(|name| child(item, name).unwrap_or_default());
    Stamp { bytes: size.parse().unwrap_or(0), version: format!("{tag} {time}") }
}

impl Folder {
    pub(super) fn open(
        bucket: &str,
        prefix: &str,
        variable: Lookup<'_>,
        silence: Duration,
    ) -> io::Result<Self> {
        let client = Arc::new(Client::new(Settings::read(bucket, variable)?, silence)?);
        let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
        Ok(Self { client, prefix })
    }

    fn key(&self, file: impl std::fmt::Display) -> String {
        format!("{}{file}", self.prefix)
    }

    /// Returns the file that an item of a listing names.
    fn name<'a>(&self, item: Node<'a, '_>) -> Option<&'a str> {
        child(item, "Key")?.strip_prefix(&self.prefix)
    }

    fn upload(&self, key: &str, from: &mut dyn Read, size: u64) -> io::Result<u64> {
        let mut part = Vec::with_capacity(usize::try_from(size).unwrap_or(0));
        if refill(&mut part, from, size)? < SMALL {
            return self.client.call(Put, key, &[], &part).map(|_| part.len() as u64);
        }
        let begun = self.client.call(Post, key, &[("uploads", "")], &[])?;
        // Servers differ in the name of the root element.
        let begun = Document::parse(begun.body()).map_err(|_| lacks("UploadId"))?;
        let id = child(begun.root_element(), "UploadId").ok_or_else(|| lacks("UploadId"))?;
        let sent = self.send_parts(key, id, part, from, size);
        if sent.is_err() {
            let _ = self.abort(key, id);
        }
        sent
    }

    fn send_parts(
        &self,
        key: &str,
        id: &str,
        mut part: Vec<u8>,
        from: &mut dyn Read,
        size: u64,
    ) -> io::Result<u64> {
        let mut bytes = 0;
        let mut list = String::new();
        for number in (1..=PARTS).map(|number| number.to_string()) {
            let query = [("partNumber", &*number), ("uploadId", id)];
            let stored = self.client.call(Put, key, &query, &part)?;
            let tag = stored.headers().get("etag").and_then(|tag| tag.to_str().ok());
            let tag = tag.ok_or_else(|| lacks("ETag"))?.replace('&', "&amp;").replace('<', "&lt;");
            list += &format!("<Part><ETag>{tag}</ETag><PartNumber>{number}</PartNumber></Part>");
            bytes += part.len() as u64;
            if refill(&mut part, from, size)? == 0 {
                let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
                return match self.client.call(Post, key, &[("uploadId", id)], list.as_bytes()) {
                    Err(e) if e.kind() != ErrorKind::NotFound => Err(e),
                    // An attempt whose response was lost may have completed it. Verification tells.
                    _ => Ok(bytes),
                };
            }
        }
        Err(Error::other(format!("the backup exceeds the limit of {bytes} bytes")))
    }

    fn abort(&self, key: &str, id: &str) -> io::Result<()> {
        self.client.call(Delete, key, &[("uploadId", id)], &[]).map(drop)
    }

    /// Returns whether a lifecycle rule ends the noncurrent versions of all files here.
    fn expires_old_versions(&self) -> io::Result<bool> {
        let page = self.client.call(Get, "", &[("lifecycle", "")], &[])?;
        let page = parse(page.body(), "LifecycleConfiguration")?;
        Ok(page.root_element().children().any(|rule| {
            let has = |name| rule.descendants().any(|node| node.tag_name().name() == name);
            let prefix = rule.descendants().find_map(|node| child(node, "Prefix"));
            child(rule, "Status") == Some("Enabled")
                && has("NoncurrentDays")
                && has("NoncurrentVersionExpiration")
                && !has("Tag")
                && self.prefix.starts_with(prefix.unwrap_or_default())
        }))
    }

    /// Aborts one page of stale uploads. The next backup continues with the rest.
    fn abort_stale(&self, stem: &str, is_stale: &dyn Fn(&str) -> bool) -> io::Result<()> {
        let prefix = self.key(stem);
        let page = self.client.call(Get, "", &[("prefix", &prefix), ("uploads", "")], &[])?;
        for upload in parse(page.body(), "ListMultipartUploadsResult")?.root_element().children() {
            if let Some((name, id)) = self.name(upload).zip(child(upload, "UploadId"))
                && is_stale(name)
            {
                self.abort(&self.key(name), id)?;
            }
        }
        Ok(())
    }
}

impl Medium for Folder {
    fn write(
        &self,
        name: &str,
        from: &mut dyn Read,
        at_most: u64,
        verify: Verify<'_>,
    ) -> io::Result<u64> {
        let bytes = self.upload(&self.key(name), from, part_size(at_most))?;
        let verified = self.read(name).and_then(|mut stored| verify(&mut stored));
        if verified.is_err() {
            let _ = self.delete(name);
        }
        verified.map(|()| bytes)
    }

    fn read(&self, file: &str) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(Download::begin(&self.client, self.key(file))?))
    }

    fn list(&self, window @ Window { stem, after, .. }: Window<'_>) -> io::Result<Files> {
        let mut names = Files::new();
        let mut token = None::<String>;
        let mut fruitless = 0;
        let prefix = self.key(stem);
        let start = self.key(after);
        while fruitless < PAGES {
            let mut query = vec![("list-type", "2"), ("delimiter", "/"), ("prefix", &prefix)];
            query.extend(token.as_deref().map(|token| ("continuation-token", token)));
            query
                .extend((token.is_none() && !after.is_empty()).then_some(("start-after", &*start)));
            let page = self.client.call(Get, "", &query, &[])?;
            let page = parse(page.body(), "ListBucketResult")?;
            let root = page.root_element();
            let file =
                |item| Some((self.name(item).filter(|name| window.has(name))?.into(), stamp(item)));
            let before = names.len();
            names.extend(root.children().filter_map(file));
            fruitless += u32::from(names.len() == before);
            let last = root.children().rev().find_map(|item| self.name(item));
            if child(root, "IsTruncated") != Some("true")
                || last.is_some_and(|it| window.ends_at(it))
            {
                return Ok(names);
            }
            let next = child(root, "NextContinuationToken");
            token = Some(next.ok_or_else(|| lacks("NextContinuationToken"))?.into());
        }
        Err(Error::other(format!("the listing has {PAGES} pages without a new name")))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.client.call(Delete, &self.key(name), &[], &[]).map(drop)
    }

    fn sweep(&self, stem: &str, is_stale: &dyn Fn(&str) -> bool) -> io::Result<()> {
        self.abort_stale(stem, is_stale).or_else(|e| match e.kind() {
            // Many buckets leave this to a lifecycle rule, and grant no right to it.
            ErrorKind::PermissionDenied | ErrorKind::Unsupported | ErrorKind::NotFound => Ok(()),
            _ => Err(e),
        })
    }

    fn keeps_deleted_files(&self) -> bool {
        self.client.is_versioned() && !self.expires_old_versions().unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_grow_with_the_backup() {
        assert_eq!(part_size(8 << 30), PART);
        for bytes in [79 << 30, 1 << 40] {
            assert!(part_size(bytes) * u64::from(PARTS) > bytes);
        }
    }
}
