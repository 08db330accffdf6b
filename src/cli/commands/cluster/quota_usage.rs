//! The answer of `/v1/quotas` as text for people.

use super::view::columns;
use crate::cli::Failure;
use crate::cli::http::client::{Call, Client};
use crate::cli::http::received::Received;
use bytesize::ByteSize;
use copycat_api::quotas::{QuotaUsage, Quotas};
use copycat_protocol::limits::NEARLY_FULL;
use serde_json::json;
use std::fmt;

pub(in crate::cli) const PATH: &str = "/v1/quotas";

/// One amount and its limit.
pub(in crate::cli) struct Row {
    name: String,
    used: u64,
    limit: Option<u64>,
    show: fn(u64) -> String,
}

impl Row {
    /// A limit of 0 has no percentage: it is a ban, and does not fill up.
    fn percent(&self) -> Option<u64> {
        self.used.saturating_mul(100).checked_div(self.limit?)
    }

    pub(in crate::cli) fn is_nearly_full(&self) -> bool {
        self.percent() >= Some(NEARLY_FULL)
    }

    fn cells(self) -> [String; 4] {
        let percent = self.percent().map_or("-".into(), |percent| format!("{percent}%"));
        [self.name, (self.show)(self.used), self.limit.map_or("none".into(), self.show), percent]
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, (self.show)(self.used))?;
        self.limit.map_or(Ok(()), |limit| write!(f, " of {}", (self.show)(limit)))?;
        self.percent().map_or(Ok(()), |percent| write!(f, " ({percent}%)"))
    }
}

/// Reads the usage that one server knows, without waiting long for a leader.
pub(in crate::cli) fn read(client: &Client) -> Result<Received<Quotas>, Failure> {
    let query = vec![("consistency", b"sequential".to_vec()), ("timeout", b"1s".to_vec())];
    client.call(&Call { query, ..Call::new("GET", PATH) })?.expect(&[200])?.received()
}

/// Returns all amounts. The first two are those of all data.
pub(in crate::cli) fn rows(quotas: &Quotas) -> Vec<Row> {
    let size = |bytes| ByteSize(bytes).to_string();
    let count = |count: u64| count.to_string();
    let mut rows = Vec::new();
    let mut add =
        |name: String, &QuotaUsage { used, limit }: &QuotaUsage, show: fn(u64) -> String| {
            rows.push(Row { name, used, limit, show });
        };
    add("stored bytes".into(), &quotas.bytes, size);
    add("memory".into(), &quotas.memory, size);
    for one in &quotas.prefixes {
        let encoding = if one.prefix_encoding.is_some() { " (base64)" } else { "" };
        add(format!("bytes under {:?}{encoding}", one.prefix), &one.bytes, size);
        add(format!("keys under {:?}{encoding}", one.prefix), &one.keys, count);
    }
    add("sessions per token".into(), &quotas.sessions, count);
    for one in &quotas.tokens {
        add(format!("sessions of token {}", json!(one.token)), &one.sessions, count);
    }
    rows
}

/// Returns a table of all amounts.
pub(in crate::cli) fn table(quotas: &Quotas) -> String {
    let head = ["QUOTA", "USED", "LIMIT", "USE"].map(String::from);
    let lines = std::iter::once(head).chain(rows(quotas).into_iter().map(Row::cells));
    columns(&lines.collect::<Vec<_>>()).trim_end().into()
}

/// Returns one line with the amounts of all data, and the first quotas that are nearly full.
pub(in crate::cli) fn summary(quotas: &Quotas) -> String {
    let rows = rows(quotas).into_iter().enumerate();
    let shown = rows.filter(|(at, row)| *at < 2 || row.is_nearly_full()).take(5);
    shown.map(|(_, row)| row.to_string()).collect::<Vec<_>>().join(", ")
}
