//! A request, and the properties that decide how it may be retried.

use std::time::Duration;

pub(super) const KEY: &str = "Idempotency-Key";

/// Query parameters, not yet encoded.
pub(in crate::cli) type Query = Vec<(&'static str, Vec<u8>)>;

#[derive(Clone)]
pub(in crate::cli) struct Call<'a> {
    pub(in crate::cli) method: &'a str,
    pub(in crate::cli) path: &'a str,
    /// Query parameters, not yet encoded.
    pub(in crate::cli) query: Vec<(&'a str, Vec<u8>)>,
    pub(in crate::cli) headers: Vec<(&'a str, String)>,
    pub(in crate::cli) body: Option<Vec<u8>>,
}

impl<'a> Call<'a> {
    /// Creates a call without parameters, headers and body.
    pub(in crate::cli) fn new(method: &'a str, path: &'a str) -> Self {
        Self { method, path, query: Vec::new(), headers: Vec::new(), body: None }
    }

    pub(super) fn is_write(&self) -> bool {
        self.method != "GET" && self.query.iter().all(|(name, _)| *name != "dry_run")
    }

    pub(super) fn has_key(&self) -> bool {
        self.headers.iter().any(|(name, _)| *name == KEY)
    }

    /// Returns true for a write to the store that has no idempotency key yet.
    pub(super) fn needs_key(&self) -> bool {
        let takes_one = matches!(self.path, "/v1/kv" | "/v1/transactions" | "/v1/commands");
        takes_one && self.is_write() && !self.has_key()
    }

    /// Returns true if applying the request twice does no harm. A spare session just expires.
    pub(super) fn is_harmless(&self) -> bool {
        let harmless = ["/v1/snapshots", "/v1/log/compactions", "/v1/compact", "/v1/sessions"];
        !self.is_write() || harmless.contains(&self.path)
    }

    /// Returns true if the caller reads the body as a stream, which it shows by naming a type.
    pub(super) fn is_streamed(&self) -> bool {
        self.headers.iter().any(|(name, _)| *name == "Accept")
    }

    /// Returns the duration in a query parameter.
    pub(super) fn duration(&self, name: &str) -> Option<Duration> {
        let (_, text) = self.query.iter().find(|(other, _)| *other == name)?;
        copycat_api::duration::parse_duration(str::from_utf8(text).ok()?)
    }

    /// Returns the time for which the request allows a healthy server to hold it.
    pub(super) fn held(&self) -> Duration {
        ["wait", "timeout"].into_iter().filter_map(|name| self.duration(name)).sum()
    }

    pub(super) fn url(&self, endpoint: &str) -> String {
        let mut url = format!("{endpoint}{}", self.path);
        for (i, (name, value)) in self.query.iter().enumerate() {
            url.push(if i == 0 { '?' } else { '&' });
            url.push_str(name);
            url.push('=');
            url.push_str(&encode(value));
        }
        url
    }
}

/// Returns a query parameter with a number.
pub(in crate::cli) fn number(name: &'static str, value: u64) -> (&'static str, Vec<u8>) {
    (name, value.to_string().into_bytes())
}

/// Encodes bytes for a URL. Slashes are kept.
pub(in crate::cli) fn encode(bytes: &[u8]) -> String {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"-._~/".contains(&b);
    bytes
        .iter()
        .map(|&b| if plain(b) { char::from(b).to_string() } else { format!("%{b:02X}") })
        .collect()
}

/// Encodes a name for a URL as a single segment of the path.
pub(in crate::cli) fn segment(bytes: &[u8]) -> String {
    encode(bytes).replace('/', "%2F")
}
