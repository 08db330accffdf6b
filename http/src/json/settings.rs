//! Changes of the cluster's settings.

use crate::extract::size::{self, Size};
use crate::problem::Problem;
use copycat_api::duration::parse_duration;
use copycat_protocol::{NamedSettings, Setting};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use utoipa::ToSchema;
use utoipa::openapi::schema::{Object, ObjectBuilder, SchemaType, Type};

/// Settings to change. Settings that are left out keep their values.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewSettings {
    /// The `configuration` that the change is based on.
    pub(crate) configuration: u64,
    /// Minimum time that a follower waits for its leader before it asks for votes; the maximum is
    /// twice as long. 50ms to 1m.
    #[schema(nullable = false, example = "500ms")]
    election_timeout: Option<String>,
    /// Maximum drift between the clocks of two members, in thousandths. It is subtracted from every
    /// lease. 0 to 500.
    #[schema(nullable = false)]
    clock_drift_permille: Option<u64>,
    /// Maximum size of a log entry in bytes, 16 KiB to 28 MiB.
    #[serde(default, deserialize_with = "size::optional")]
    #[schema(value_type = Size, inline)]
    largest_entry: Option<u64>,
    #[schema(schema_with = sessions)]
    sessions: Option<Value>,
    /// Maximum number of replies that a session may leave unacknowledged.
    #[schema(nullable = false)]
    session_answers: Option<u64>,
    /// Maximum size in bytes of the replies that a session may leave unacknowledged.
    #[serde(default, deserialize_with = "size::optional")]
    #[schema(value_type = Size, inline)]
    session_answer_bytes: Option<u64>,
    /// Maximum number of events that a session may leave unacknowledged. Applies to sessions that
    /// are registered from now on.
    #[schema(nullable = false)]
    session_events: Option<u64>,
    /// Maximum size in bytes of the events that a session may leave unacknowledged.
    #[serde(default, deserialize_with = "size::optional")]
    #[schema(value_type = Size, inline)]
    session_event_bytes: Option<u64>,
    /// Maximum number of requests with an idempotency key whose replies are kept.
    #[schema(nullable = false)]
    idempotency_keys: Option<u64>,
    /// Maximum size in bytes of the replies to requests with an idempotency key.
    #[serde(default, deserialize_with = "size::optional")]
    #[schema(value_type = Size, inline)]
    idempotency_key_bytes: Option<u64>,
    /// Time for which the reply to a request with an idempotency key is kept; 1s to 24h.
    #[schema(nullable = false, example = "10m")]
    idempotency_window: Option<String>,
    /// Size of the history of keys in bytes. 0 turns it off; null returns to the leader's
    /// `--changes`, or else to a default that follows the data. It is set by a second entry,
    /// after the other settings.
    #[serde(default, deserialize_with = "given")]
    #[schema(value_type = Option<Size>, inline)]
    pub(crate) history_bytes: Option<Budget>,
}

/// A size in bytes, or `None` for the default.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget(pub(crate) Option<u64>);

/// Tells null from a field that is left out.
fn sessions() -> Object {
    let text = "Maximum number of open sessions, or `auto` for a limit that follows the memory.";
    let types = SchemaType::from_iter([Type::Integer, Type::String]);
    let schema = ObjectBuilder::new().schema_type(types).minimum(Some(0));
    schema.pattern(Some("^auto$")).description(Some(text)).build()
}

fn given<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Budget>, D::Error> {
    Ok(Some(Budget(size::optional(json)?)))
}

fn time(field: &str, text: &str) -> Result<u64, Problem> {
    let time = parse_duration(text).and_then(|time| u64::try_from(time.as_millis()).ok());
    time.ok_or_else(|| {
        Problem::bad_request(field, format!("{text:?} is not a duration: write 500ms, 1s or 10m"))
    })
}

impl NewSettings {
    /// Returns the settings to change, and the configuration that the change is based on.
    pub(crate) fn named(&self) -> Result<(NamedSettings, u64), Problem> {
        let mut named = NamedSettings::default();
        for setting in Setting::ALL {
            let time = |text: &Option<String>| {
                text.as_deref().map(|text| time(setting.name(), text)).transpose()
            };
            let value = match setting {
                Setting::ElectionTimeout => time(&self.election_timeout)?,
                Setting::ClockDrift => self.clock_drift_permille,
                Setting::LargestEntry => self.largest_entry,
                Setting::Sessions => match &self.sessions {
                    Some(value) if value == "auto" => {
                        named.auto_sessions = true;
                        None
                    }
                    Some(value) if !value.is_u64() => {
                        return Err(Problem::bad_request("sessions", "give a number or \"auto\""));
                    }
                    number => number.as_ref().and_then(Value::as_u64),
                },
                Setting::SessionAnswers => self.session_answers,
                Setting::SessionAnswerBytes => self.session_answer_bytes,
                Setting::SessionEvents => self.session_events,
                Setting::SessionEventBytes => self.session_event_bytes,
                Setting::Keys => self.idempotency_keys,
                Setting::KeyBytes => self.idempotency_key_bytes,
                Setting::IdempotencyWindow => time(&self.idempotency_window)?,
            };
            if let Some(value) = value {
                named.set(setting, value);
            }
        }
        Ok((named, self.configuration))
    }
}
