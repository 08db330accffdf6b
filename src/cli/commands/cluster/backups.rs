//! The status of automatic backups as text.

use crate::cli::Failure;
use crate::cli::http::client::{Call, Client};
use copycat_api::backups::BackupStatus;
use copycat_api::server::ServerView;
use copycat_text::escape;
use std::time::Duration;

/// Returns the status, or `None` if no member has a target. This needs no leader.
pub(in crate::cli) fn read(client: &Client) -> Result<Option<BackupStatus>, Failure> {
    let answer = client.call(&Call::new("GET", "/v1/server"))?.expect(&[200])?;
    Ok(answer.parse::<ServerView>()?.backup)
}

pub(in crate::cli) fn summary(status: &BackupStatus) -> String {
    let time = |ms| humantime::format_duration(Duration::from_millis(ms));
    let age = |ms| time(ms - ms % 1000);
    let overdue = if status.overdue { "OVERDUE, " } else { "" };
    let mut parts = vec![format!("{overdue}every {}", time(status.every_ms))];
    parts.push(match &status.last {
        Some(last) => {
            let age = age(last.age_ms);
            let location = escape::field(&last.location);
            let which = if last.lacks_keys { "one has no keys, and" } else { "good one" };
            format!("the last {which} is {age} old (server {}, {location})", last.server)
        }
        None => "no good one is known".into(),
    });
    let loss = match status.unsaved_ms {
        None => "an unknown amount".into(),
        Some(0) => "nothing".into(),
        Some(ms) => format!("the last {} of changes", age(ms.next_multiple_of(1000))),
    };
    let behind = if status.behind { "BEHIND, " } else { "" };
    parts.push(format!("{behind}a loss of all servers would lose {loss}"));
    parts.extend(status.running_on.map(|server| format!("server {server} is taking one")));
    parts.extend(status.failure.as_ref().map(|failure| {
        let age = age(failure.age_ms);
        let error = escape::field(&failure.error);
        format!("attempt {} failed {age} ago on server {}: {error}", failure.count, failure.server)
    }));
    parts.extend(status.shipping_failures.iter().map(|failure| {
        format!("server {} cannot write changes: {}", failure.server, escape::field(&failure.error))
    }));
    parts.join("; ")
}
