//! The difference between two states of a key, as text.

use super::items::{escaped, line, name, shown};
use crate::cli::http::lease;
use serde_json::Value;
use similar::TextDiff;
use std::time::Duration;

/// The size in bytes up to which a value of several lines is still shown in one.
const SHORT: usize = 80;
/// The time after which the search for the shortest difference gives way to a longer one.
const SEARCH: Duration = Duration::from_secs(1);

/// Returns the changed lines with those around them, unless the values are easier to read whole.
fn hunks(from: &Value, to: &Value) -> Option<String> {
    let [from, to] =
        [from, to].map(|it| it["value"].as_str().filter(|_| it["encoding"] != "base64"));
    let (from, to) = from.zip(to)?;
    [from, to].into_iter().find(|text| text.len() > SHORT && text.trim_end().contains('\n'))?;
    let hunks =
        TextDiff::configure().timeout(SEARCH).diff_lines(from, to).unified_diff().to_string();
    Some(hunks.split_terminator('\n').map(|it| format!("  {}\n", escaped(it))).collect())
}

/// Formats the change from one item to another. Either may be null, or lack its value.
pub(in crate::cli) fn lines(from: &Value, to: &Value) -> String {
    let is_retyped = !from.is_null() && !to.is_null() && from["content_type"] != to["content_type"];
    let kind = |item: &Value| {
        let kind = is_retyped.then(|| format!("\t{}", shown(&item["content_type"])));
        let ttl = item["ttl_ms"].as_u64().filter(|_| from["ttl_ms"] != to["ttl_ms"]);
        let ttl = ttl.map(|ms| format!("\tTTL {}", lease::text(Duration::from_millis(ms))));
        kind.into_iter().chain(ttl).collect::<String>()
    };
    if let Some(hunks) = hunks(from, to) {
        return format!("~ {}{}{}\n{hunks}", name(to), kind(from), kind(to));
    }
    let sides = [('-', from), ('+', to)].into_iter().filter(|(_, item)| !item.is_null());
    let text = |item: &Value| if item["value"].is_null() { name(item) } else { line(item) };
    sides.map(|(sign, item)| format!("{sign} {}{}\n", text(item), kind(item))).collect()
}
