//! The time that the history spans.

use super::Finding;
use crate::cli::http::client::{Call, Client};

/// The seconds of history that Kubernetes expects, and that leave time for an undo.
const ENOUGH: u64 = 300;
const REMEDY: &str = "lists, resumed watches and undo need it: add memory or disk space, which \
                      both bound it, or raise copycat cluster settings --history-bytes";

pub(super) fn finding(client: &Client) -> Finding {
    let answer = client.call(&Call::new("GET", "/metrics")).and_then(|it| it.expect(&[200]));
    let metrics = match answer {
        Ok(answer) => String::from_utf8_lossy(&answer.body).into_owned(),
        Err(failure) => return Finding::skipped("history", failure.text),
    };
    let value =
        |name| metrics.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
    match ["copycat_history_full ", "copycat_history_age_seconds "].map(value) {
        [Some(1), Some(age @ ..ENOUGH)] => {
            let text = format!("the history is full, and spans only {age} s: under five minutes");
            Finding::advice("history", text, REMEDY)
        }
        [Some(_), Some(age)] => Finding::ok("history", format!("it spans {} min", age / 60)),
        _ => Finding::skipped("history", "this server does not report it"),
    }
}
