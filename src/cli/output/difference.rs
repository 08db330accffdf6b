//! The difference between two states of a key, as text.

use super::items::{escaped, line, name, shown};
use crate::cli::http::encoded::HasValue;
use crate::cli::http::lease;
use copycat_api::keys::Key;
use similar::TextDiff;
use std::time::Duration;

/// The size in bytes up to which a value of several lines is still shown in one.
const SHORT: usize = 80;
/// The time after which the search for the shortest difference gives way to a longer one.
const SEARCH: Duration = Duration::from_secs(1);

/// Returns the changed lines with those around them, unless the values are easier to read whole.
fn hunks(from: &Key<'_>, to: &Key<'_>) -> Option<String> {
    let from = from.value()?.plain()?;
    let to = to.value()?.plain()?;
    [from, to].into_iter().find(|text| text.len() > SHORT && text.trim_end().contains('\n'))?;
    let hunks =
        TextDiff::configure().timeout(SEARCH).diff_lines(from, to).unified_diff().to_string();
    Some(hunks.split_terminator('\n').map(|it| format!("  {}\n", escaped(it))).collect())
}

/// Formats the change from one item to another. Either may be absent, or lack its value.
pub(in crate::cli) fn lines(from: Option<&Key<'_>>, to: Option<&Key<'_>>) -> String {
    let is_retyped = from.zip(to).is_some_and(|(from, to)| from.content_type != to.content_type);
    let has_new_ttl = from.and_then(|it| it.ttl_ms) != to.and_then(|it| it.ttl_ms);
    let kind = |item: &Key<'_>| {
        let kind = is_retyped.then(|| format!("\t{}", shown(&item.content_type)));
        let ttl = item.ttl_ms.filter(|_| has_new_ttl);
        let ttl = ttl.map(|ms| format!("\tTTL {}", lease::text(Duration::from_millis(ms))));
        kind.into_iter().chain(ttl).collect::<String>()
    };
    if let Some((from, to)) = from.zip(to)
        && let Some(hunks) = hunks(from, to)
    {
        return format!("~ {}{}{}\n{hunks}", name(to), kind(from), kind(to));
    }
    let side = |sign, item: Option<&Key<'_>>| {
        item.map(|item| format!("{sign} {}{}\n", line(item), kind(item)))
    };
    side('-', from).into_iter().chain(side('+', to)).collect()
}
