//! Past states, named by an index, a time or an age.

use super::client::{Call, Client};
use crate::cli::Failure;
use clap::Args;
use copycat_api::history::IndexAtTime;
use copycat_backup::archive::Until;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(in crate::cli) const HISTORY: &str = "/v1/history";
/// The time by which another clock may be ahead of this machine's.
const SKEW: Duration = Duration::from_secs(60);

/// The name of a state. The server interprets times and ages, since its clock dates the changes.
#[derive(Clone)]
pub(in crate::cli) enum Moment {
    Index(u64),
    Time(String),
    Age(String),
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(index) = text.parse() {
            Ok(Self::Index(index))
        } else if copycat_api::duration::parse_duration(text).is_some() {
            Ok(Self::Age(text.into()))
        } else if text.get(..19).is_some_and(|it| humantime::parse_rfc3339_weak(it).is_ok()) {
            Ok(Self::Time(text.into()))
        } else {
            Err("give an index such as 1234, a time such as 2026-05-01T12:00:00Z, or an age such \
                 as 10m")
        }
    }
}

impl Moment {
    /// Returns it as a moment of the backups, by this machine's clock.
    pub(in crate::cli) fn until(&self) -> Result<Until, Failure> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let wrong = |text, why| Failure::with_code(format!("{text}: {why}"), 2);
        let time = match self {
            Self::Index(index) => return Ok(Until::Index(*index)),
            Self::Age(age) => {
                ms(now.saturating_sub(copycat_api::duration::parse_duration(age).unwrap_or(now)))
            }
            Self::Time(text) => match copycat_http::parse_time(text) {
                Some(time) if time <= ms(now + SKEW) => time,
                Some(_) => return Err(wrong(text, "it is in the future: check the time zone")),
                None => {
                    return Err(wrong(
                        text,
                        "give a time with its zone, such as 2026-05-01T12:00:00Z",
                    ));
                }
            },
        };
        Ok(Until::Time { ms: time, now_ms: ms(now) })
    }

    /// Returns the index of the state.
    pub(in crate::cli) fn index(&self, client: &Client) -> Result<u64, Failure> {
        self.index_or(client, |failure| failure)
    }

    /// Does the same. `trimmed` gets the failure if the history does not reach that far.
    pub(in crate::cli) fn index_or(
        &self,
        client: &Client,
        trimmed: fn(Failure) -> Failure,
    ) -> Result<u64, Failure> {
        let query = match self {
            Self::Index(index) => return Ok(*index),
            Self::Time(time) => vec![("time", time.clone().into_bytes())],
            Self::Age(age) => vec![("age", age.clone().into_bytes())],
        };
        let answer = client.call(&Call { query, ..Call::new("GET", HISTORY) })?;
        if answer.code() == "changes_trimmed" {
            return Err(trimmed(answer.failure()));
        }
        Ok(answer.expect(&[200])?.parse::<IndexAtTime>()?.index)
    }
}

/// The flag `--at` of a read.
#[derive(Args)]
pub(in crate::cli) struct At {
    /// Read a past state: an index, a time such as 2026-05-01T12:00:00Z, or an age such as 10m
    #[arg(long, value_name = "WHEN")]
    pub(in crate::cli) at: Option<Moment>,
}

impl At {
    /// Returns the index to read at, or `None` for the current state.
    pub(in crate::cli) fn index(&self, client: &Client) -> Result<Option<u64>, Failure> {
        self.at.as_ref().map(|at| at.index(client)).transpose()
    }
}
