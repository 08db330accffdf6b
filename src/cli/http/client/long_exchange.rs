//! An exchange that may take minutes, but ends soon if its server freezes.

use super::call::Call;
use super::exchange::{FailedAttempt, Limits, exchange};
use crate::cli::http::answer::Answer;
use std::sync::mpsc;
use std::time::Duration;
use ureq::Agent;

/// The longest time for which a server may hold a request without being probed.
const UNWATCHED: Duration = Duration::from_mins(1);

/// Works like [`exchange`]. During a long `timeout`, it probes the server after each silence.
pub(super) fn watched(
    agent: &Agent,
    endpoint: &str,
    call: &Call<'_>,
    limits: Limits,
) -> Result<Answer, FailedAttempt> {
    if call.duration("timeout").is_none_or(|it| it <= UNWATCHED) {
        return exchange(agent, endpoint, call, limits);
    }
    // A blocked read cannot be cancelled, so it is left behind on its thread.
    let (sender, result) = mpsc::channel();
    let own_agent = agent.clone();
    let own_endpoint = endpoint.to_owned();
    let body = call.body.clone();
    let method = call.method.to_owned();
    let path = call.path.to_owned();
    let query = owned(&call.query);
    let headers = owned(&call.headers);
    std::thread::spawn(move || {
        let query = borrowed(&query);
        let headers = borrowed(&headers);
        let call = Call { method: &method, path: &path, query, headers, body };
        drop(sender.send(exchange(&own_agent, &own_endpoint, &call, limits)));
    });
    loop {
        match result.recv_timeout(limits.silence) {
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            ended => return ended.expect("the thread sends its result"),
        }
        let lenient = Limits { silence: limits.total, ..limits };
        match exchange(agent, endpoint, &Call::new("GET", "/livez"), lenient) {
            Err(fault) if fault.cause == super::Cause::Silent => {
                return result
                    .try_recv()
                    .unwrap_or(Err(FailedAttempt { is_in_doubt: true, ..fault }));
            }
            _ => {}
        }
    }
}

fn owned<T: Clone>(pairs: &[(&str, T)]) -> Vec<(String, T)> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()
}

fn borrowed<T: Clone>(pairs: &[(String, T)]) -> Vec<(&str, T)> {
    pairs.iter().map(|(name, value)| (name.as_str(), value.clone())).collect()
}
