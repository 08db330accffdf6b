//! A limit on repeated warnings and errors: the same line appears once a minute.
//!
//! Repeats are counted and reported when the minute is over. Without that, the last line about a
//! fault that comes and goes could say that it is gone.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};
use std::{fmt, thread};
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

const WINDOW: Duration = Duration::from_secs(60);
/// The maximum number of lines that are remembered. Further ones are not limited.
const LINES: usize = 1024;

static RECENT: Mutex<Recent> = Mutex::new(Recent::new());

type Line = (Level, String);

/// The minute after a line was written.
struct Window {
    until: Instant,
    repeats: u64,
    last: SystemTime,
}

struct Recent {
    lines: BTreeMap<Line, Window>,
    /// True while a thread waits to report repeats.
    has_reporter: bool,
}

impl Recent {
    const fn new() -> Self {
        Self { lines: BTreeMap::new(), has_reporter: false }
    }

    /// Returns whether a line is to be written. Counts it otherwise.
    fn admits(&mut self, line: Line, now: Instant) -> bool {
        self.lines.retain(|_, window| window.repeats > 0 || now < window.until);
        let last = SystemTime::now();
        if let Some(window) = self.lines.get_mut(&line) {
            window.repeats += 1;
            window.last = last;
            return false;
        }
        if self.lines.len() < LINES {
            self.lines.insert(line, Window { until: now + WINDOW, repeats: 0, last });
        }
        true
    }

    /// Returns the reports of the minutes that are over, and begins new ones.
    fn due(&mut self, now: Instant) -> Vec<Line> {
        let mut reports = Vec::new();
        for ((level, text), window) in &mut self.lines {
            if window.repeats > 0 && window.until <= now {
                let count = window.repeats;
                let at = humantime::format_rfc3339_millis(window.last);
                reports.push((*level, format!("{text} (repeats: {count}, the last at {at})")));
                window.until = now + WINDOW;
                window.repeats = 0;
            }
        }
        reports
    }
}

fn recent() -> MutexGuard<'static, Recent> {
    RECENT.lock().unwrap_or_else(PoisonError::into_inner)
}

fn write(reports: Vec<Line>) {
    for (level, text) in reports {
        match level {
            Level::ERROR => tracing::error!("{text}"),
            _ => tracing::warn!("{text}"),
        }
    }
}

/// Reports repeats until none is left.
fn report_repeats() {
    let mut more = true;
    while more {
        thread::sleep(Duration::from_secs(1));
        let mut recent = recent();
        let reports = recent.due(Instant::now());
        more = recent.lines.values().any(|window| window.repeats > 0);
        recent.has_reporter = more;
        drop(recent);
        write(reports);
    }
}

/// Reports all repeats now, and forgets the lines.
pub(in crate::cli) fn flush() {
    let reports = recent().due(Instant::now() + WINDOW);
    recent().lines.clear();
    write(reports);
}

/// The layer of the log that drops repeats.
pub(in crate::cli) struct Repeats;

impl<S: Subscriber> Layer<S> for Repeats {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let level = *event.metadata().level();
        if level > Level::WARN || event.metadata().target() == module_path!() {
            return true;
        }
        let mut text = String::new();
        event.record(&mut |_: &Field, value: &dyn fmt::Debug| text += &format!("{value:?}"));
        let mut recent = recent();
        let is_new = recent.admits((level, text), Instant::now());
        if !is_new && !recent.has_reporter {
            recent.has_reporter = thread::Builder::new().spawn(report_repeats).is_ok();
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_appears_once_a_minute_with_the_count_of_its_repeats() {
        let (mut recent, start) = (Recent::new(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let line = |text: &str| (Level::WARN, text.to_string());
        assert_eq!([0, 1, 59].map(|s| recent.admits(line("a"), at(s))), [true, false, false]);
        assert!(recent.admits(line("b"), at(59)) && recent.due(at(59)).is_empty());
        assert!(recent.due(at(60))[0].1.starts_with("a (repeats: 2, "));
        assert!(!recent.admits(line("a"), at(119)), "the report was its line");
        assert!(recent.admits(line("b"), at(119)));
    }
}
