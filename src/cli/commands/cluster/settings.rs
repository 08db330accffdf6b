//! `copycat cluster settings`

use super::optional_cell;
use crate::cli::http::client::Call;
use crate::cli::{Failure, Target, duration, size};
use clap::Args;
use copycat_api::cluster::SettingsView;
use copycat_api::duration::long_text;
use copycat_engine::Setting;
use serde_json::{Map, Value};
use std::fmt::Write;
use std::time::Duration;

#[derive(Args)]
#[command(after_help = "Examples:\n  copycat cluster settings\n  copycat cluster settings \
                  --election-timeout 1s")]
pub(super) struct Settings {
    #[command(flatten)]
    new: New,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
#[command(next_help_heading = "Settings to change")]
struct New {
    /// Time that a follower waits for its leader before it asks for votes: one to two times this
    /// value
    #[arg(long, value_parser = duration, value_name = "TIME")]
    election_timeout: Option<Duration>,
    /// Maximum drift between the clocks of two members, in thousandths; subtracted from every lease
    #[arg(long, value_name = "N")]
    clock_drift_permille: Option<u64>,
    /// Maximum size of a log entry in bytes
    #[arg(long, value_parser = size, value_name = "BYTES")]
    largest_entry: Option<u64>,
    /// Maximum number of open sessions; `auto` selects the default, which follows the memory
    #[arg(long, value_parser = sessions, value_name = "N")]
    sessions: Option<Value>,
    /// Maximum number of unacknowledged answers of a session
    #[arg(long, value_name = "N")]
    session_answers: Option<u64>,
    /// Maximum size of the unacknowledged answers of a session in bytes
    #[arg(long, value_parser = size, value_name = "BYTES")]
    session_answer_bytes: Option<u64>,
    /// Maximum number of unacknowledged events of a session; applies to new sessions
    #[arg(long, value_name = "N")]
    session_events: Option<u64>,
    /// Maximum size of the unacknowledged events of a session in bytes; applies to new sessions
    #[arg(long, value_parser = size, value_name = "BYTES")]
    session_event_bytes: Option<u64>,
    /// Maximum number of requests with an idempotency key whose answers are kept
    #[arg(long, value_name = "N")]
    idempotency_keys: Option<u64>,
    /// Maximum size of these keys and answers in bytes
    #[arg(long, value_parser = size, value_name = "BYTES")]
    idempotency_key_bytes: Option<u64>,
    /// Time for which the answer to a request with an idempotency key is kept
    #[arg(long, value_parser = duration, value_name = "TIME")]
    idempotency_window: Option<Duration>,
    /// Size of the history, such as 256MiB; 0 turns it off, and `default` returns to the leader's
    /// --changes, or else to a size that follows the data
    #[arg(long, value_parser = budget, value_name = "SIZE")]
    history_bytes: Option<Value>,
}

/// The name of a setting that the store keeps, and that is therefore no [`Setting`].
const HISTORY_BYTES: &str = "history_bytes";

fn sessions(text: &str) -> Result<Value, &'static str> {
    let number = text.parse::<u64>().map(Value::from).map_err(|_| "give a number or auto");
    if text == "auto" { Ok(text.into()) } else { number }
}

fn budget(text: &str) -> Result<Value, String> {
    if text == "default" { Ok(Value::Null) } else { size(text).map(Value::from) }
}

impl New {
    /// Returns the settings that were given, by their names in JSON.
    fn named(&self) -> Map<String, Value> {
        let time =
            |time: Option<Duration>| time.map(|t| Value::from(format!("{}ms", t.as_millis())));
        let number = |n: Option<u64>| n.map(Value::from);
        let value = |setting| match setting {
            Setting::ElectionTimeout => time(self.election_timeout),
            Setting::ClockDrift => number(self.clock_drift_permille),
            Setting::LargestEntry => number(self.largest_entry),
            Setting::Sessions => self.sessions.clone(),
            Setting::SessionAnswers => number(self.session_answers),
            Setting::SessionAnswerBytes => number(self.session_answer_bytes),
            Setting::SessionEvents => number(self.session_events),
            Setting::SessionEventBytes => number(self.session_event_bytes),
            Setting::Keys => number(self.idempotency_keys),
            Setting::KeyBytes => number(self.idempotency_key_bytes),
            Setting::IdempotencyWindow => time(self.idempotency_window),
        };
        let given = Setting::ALL.into_iter().filter_map(|s| Some((s.name().into(), value(s)?)));
        given.chain(self.history_bytes.clone().map(|it| (HISTORY_BYTES.into(), it))).collect()
    }
}

/// Formats one line for each setting.
fn table(settings: &SettingsView) -> String {
    let time = |time: Duration| long_text(time.as_millis().try_into().unwrap_or(u64::MAX));
    let mut text = format!("configuration {}", settings.configuration);
    for setting in Setting::ALL {
        let value = match setting {
            Setting::ElectionTimeout => time(settings.election_timeout),
            Setting::ClockDrift => settings.clock_drift_permille.to_string(),
            Setting::LargestEntry => settings.largest_entry.to_string(),
            Setting::Sessions => settings.sessions.to_string(),
            Setting::SessionAnswers => settings.session_answers.to_string(),
            Setting::SessionAnswerBytes => settings.session_answer_bytes.to_string(),
            Setting::SessionEvents => settings.session_events.to_string(),
            Setting::SessionEventBytes => settings.session_event_bytes.to_string(),
            Setting::Keys => settings.idempotency_keys.to_string(),
            Setting::KeyBytes => settings.idempotency_key_bytes.to_string(),
            Setting::IdempotencyWindow => time(settings.idempotency_window),
        };
        let _ = write!(text, "\n{:<22} {value}", setting.name());
    }
    format!("{text}\n{HISTORY_BYTES:<22} {}", optional_cell(settings.history_bytes))
}

impl Settings {
    pub(super) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let now = client
            .call(&Call::new("GET", "/v1/cluster/settings"))?
            .expect(&[200])?
            .received::<SettingsView>()?;
        let mut named = self.new.named();
        if named.is_empty() {
            return self.target.print(&now, table);
        }
        // The change is based on the current configuration. If that changes in the meantime,
        // nothing is done.
        named.insert("configuration".into(), now.configuration.into());
        let body = Some(Value::from(named).to_string().into_bytes());
        let after = client
            .call(&Call { body, ..Call::new("PUT", "/v1/cluster/settings") })?
            .expect(&[200])?
            .received::<SettingsView>()?;
        self.target.print_done(&after, table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        new: New,
    }

    #[test]
    fn every_setting_has_its_flag() {
        for setting in Setting::ALL {
            let value = if setting.is_time() { "7s" } else { "7" };
            let named = Line::parse_from(["copycat", &setting.flag(), value]).new.named();
            let expected = if setting.is_time() { Value::from("7000ms") } else { Value::from(7) };
            assert_eq!(named.get(setting.name()), Some(&expected), "{setting}");
            assert_eq!(named.len(), 1);
        }
        assert!(Line::parse_from(["copycat"]).new.named().is_empty());
        assert!(Line::try_parse_from(["copycat", "--election-timeout", "1"]).is_err());
    }
}
