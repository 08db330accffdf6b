//! The lines that list the keys which a caller was given or has changed. A list of any length is
//! split over as many lines as it needs.

use copycat_protocol::access::Bearer;
use copycat_protocol::audit::Record;

/// The most keys in one line, and the size in bytes after which a line ends.
const LINE_KEYS: usize = 1024;
const LINE_BYTES: usize = 128 * 1024;

/// The client for which a handle of the node acts.
#[derive(Debug, Default)]
pub struct Origin {
    /// Its token, if it has one.
    pub token: Option<Bearer>,
    /// Its network address.
    pub address: String,
    /// The port that it uses: `http`, `etcd` or `native`.
    pub port: &'static str,
}

impl Origin {
    /// Returns a text that is equal for the clients which count as one caller.
    pub(super) fn caller(&self) -> String {
        match &self.token {
            Some(token) => format!("{:?}", (token.id, token.subject(), token.person())),
            None => format!("at {}", self.address),
        }
    }

    /// Returns a record of this client without keys.
    pub(crate) fn record(&self, operation: &str) -> Record {
        let mut record = Record {
            token: self.token.clone(),
            address: self.address.clone(),
            operation: operation.into(),
            outcome: "applied",
            ..Record::default()
        };
        record.subjects.add("port", self.port.as_bytes());
        record
    }
}

/// Collects keys, and writes them as the field `kind` of copies of one record.
pub(crate) struct KeyLines<W: FnMut(&Record)> {
    record: Record,
    kind: &'static str,
    /// The keys that the record has so far, and their size.
    keys: usize,
    bytes: usize,
    write: W,
}

impl<W: FnMut(&Record)> KeyLines<W> {
    pub(crate) fn new(record: Record, kind: &'static str, write: W) -> Self {
        Self { record, kind, keys: 0, bytes: 0, write }
    }

    pub(crate) fn add(&mut self, key: &[u8]) {
        self.record.subjects.named.push((self.kind, key.to_vec()));
        self.keys += 1;
        self.bytes += key.len();
        if self.keys == LINE_KEYS || self.bytes >= LINE_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if self.keys > 0 {
            (self.write)(&self.record);
            let named = &mut self.record.subjects.named;
            named.truncate(named.len() - self.keys);
            self.keys = 0;
            self.bytes = 0;
        }
    }
}

impl<W: FnMut(&Record)> Drop for KeyLines<W> {
    fn drop(&mut self) {
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_list_is_split_and_loses_no_key() {
        for (count, length, expected) in [(0, 4, 0), (1024, 4, 1), (2049, 4, 3), (65, 4096, 3)] {
            let keys = Vec::from_iter((0..count).map(|n| format!("{n:length$}").into_bytes()));
            let origin = Origin { port: "http", ..Origin::default() };
            let mut written = Vec::new();
            let write = |record: &Record| written.push(record.subjects.named.clone());
            let mut lines = KeyLines::new(origin.record("read"), "read", write);
            keys.iter().for_each(|key| lines.add(key));
            drop(lines);
            assert_eq!(written.len(), expected);
            assert!(written.iter().all(|line| line[0].0 == "port"));
            let logged = written.iter().flat_map(|line| &line[1..]).map(|(_, key)| key);
            assert!(logged.eq(&keys));
        }
    }

    #[test]
    fn callers_without_a_token_differ_by_address_and_not_by_port() {
        let caller =
            |address: &str, port| Origin { token: None, address: address.into(), port }.caller();
        assert_eq!(caller("10.0.0.1", "http"), caller("10.0.0.1", "etcd"));
        assert_ne!(caller("10.0.0.1", "http"), caller("10.0.0.2", "http"));
    }
}
