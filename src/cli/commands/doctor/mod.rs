//! `copycat doctor`: checks a running cluster and this machine, and says what to change. Each file
//! has the checks of one subject, and returns findings, which only this file prints.

mod audit;
mod backups;
mod cluster;
mod damage;
mod history;
mod limits;
mod machine;
mod network;
mod notes;
mod quotas;
mod roles;
mod space;
mod tokens;

use crate::cli::output::out;
use crate::cli::{Failure, Format, Target, config};
use clap::Args;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
#[command(after_help = "Looks at the cluster of --endpoint, at each of its servers, and at this \
                  machine, and changes nothing. Each line is a finding: `ok`, `advice` (it \
                  works, and would work better), `fault` or `skipped`; an arrow says what to do. \
                  To measure a server's fsync latency, the command writes to an unnamed file in \
                  its data directory for at most two seconds: run it there, as the server's \
                  user.\n\nExit codes: 0 there is no fault, 1 there is one, or no server \
                  answers.\n\nExamples:\n  copycat doctor\n  copycat doctor --data \
                  /var/lib/copycat --endpoint http://10.0.0.1:8700")]
pub(in crate::cli) struct Doctor {
    /// Data directory of a server on this machine [default: that of the configuration file]
    #[arg(long, env = "COPYCAT_DATA")]
    data: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Level {
    Ok,
    Advice,
    Fault,
    Skipped,
}

impl Level {
    fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Advice => "advice",
            Self::Fault => "fault",
            Self::Skipped => "skipped",
        }
    }
}

/// The result of a check.
#[derive(Debug, PartialEq, Eq)]
struct Finding {
    check: &'static str,
    level: Level,
    text: String,
    /// What to do about it.
    remedy: Option<String>,
}

impl Finding {
    fn ok(check: &'static str, text: impl Into<String>) -> Self {
        Self { check, level: Level::Ok, text: text.into(), remedy: None }
    }

    fn skipped(check: &'static str, text: impl Into<String>) -> Self {
        Self { check, level: Level::Skipped, text: text.into(), remedy: None }
    }

    fn advice(check: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { check, level: Level::Advice, text: text.into(), remedy: Some(remedy.into()) }
    }

    fn fault(check: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { level: Level::Fault, ..Self::advice(check, text, remedy) }
    }

    fn json(&self) -> Value {
        let Self { check, level, text, remedy } = self;
        json!({ "check": check, "level": level.name(), "text": text, "remedy": remedy })
    }

    fn line(&self) -> String {
        let remedy =
            self.remedy.as_ref().map_or_else(String::new, |to| format!("\n{:18}→ {to}", ""));
        format!("{:8} {:8} {}{remedy}", self.level.name(), self.check, self.text)
    }
}

impl Doctor {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let data = match self.data {
            Some(data) => Some(data),
            None => config::value("data")?.map(PathBuf::from),
        };
        let machine = machine::findings(data.as_deref());
        let (cluster, nobody) = match cluster::findings(&self.target.cluster, machine.slowest_flush)
        {
            Ok(findings) => (findings, None),
            Err(failure) => (Vec::new(), Some(failure)),
        };
        let client = self.target.client().with_timeout(Duration::from_secs(3));
        let checks = [quotas::finding, history::finding, space::finding, backups::finding];
        let more = checks.into_iter().filter(|_| nobody.is_none()).map(|check| check(&client));
        let mut all: Vec<_> = machine.findings.into_iter().chain(cluster).chain(more).collect();
        if nobody.is_none() {
            all.extend(damage::findings(&client));
            all.extend(roles::findings(&client));
            all.extend(tokens::findings(&client));
        }
        match self.target.output {
            Format::Json => {
                let findings: Vec<Value> = all.iter().map(Finding::json).collect();
                out::line(json!({ "findings": findings }))?;
            }
            Format::Text => {
                out::line(all.iter().map(Finding::line).collect::<Vec<_>>().join("\n"))?;
            }
        }
        let faults = all.iter().filter(|finding| finding.level == Level::Fault).count();
        match nobody {
            Some(failure) => Err(failure),
            None if faults > 0 => Err(Failure::new(format!("faults: {faults}"))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_says_what_to_do() {
        let finding = Finding::advice("disk", "it is slow", "use another");
        assert_eq!(finding.line(), "advice   disk     it is slow\n                  → use another");
        assert_eq!(finding.json()["remedy"], "use another");
        assert_eq!(Finding::ok("disk", "fast").line(), "ok       disk     fast");
    }
}
