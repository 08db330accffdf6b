//! The reports of this server's disk, and of a snapshot that it fetches.

use super::Driver;
use crate::peer::frame::Frame;
use copycat_protocol::format::fields::Fields;
use copycat_protocol::report::Report;
use std::time::Duration;

/// The interval at which an unchanged report is repeated, since a frame can be lost.
const REPEAT: Duration = Duration::from_secs(5);
/// The shortest interval between two reports, unless they slow writers down.
const CALM: Duration = Duration::from_secs(1);

/// The last report, and the times at which it was made and sent.
#[derive(Debug, Default)]
pub(super) struct Reported {
    sent: Report,
    sent_at: Duration,
    made_at: Duration,
}

impl Driver {
    /// Logs the progress of a snapshot that takes long to fetch.
    pub(super) fn report_fetching(&mut self, now: Duration) {
        let Some((from, info, bytes, entries)) = self.engine.fetching() else {
            self.state.fetching_at = None;
            return;
        };
        if now >= *self.state.fetching_at.get_or_insert(now + REPEAT) {
            self.state.fetching_at = Some(now + REPEAT);
            let (id, percent, all) = (self.id, bytes * 100 / info.size, info.references);
            tracing::info!(
                "server {id}: fetching the state of server {from}: {percent}% of its snapshot, \
                 and {entries} of {all} values"
            );
        }
    }

    /// Publishes this server's report, and sends it to all members if that is due.
    pub(super) fn report_disk(&mut self, now: Duration) {
        let (last, monitor) = (&mut self.state.reported, &self.door.monitor);
        if now < last.made_at + self.engine.heartbeat_interval() / 2 {
            return;
        }
        let Some(report) = self.engine.report() else { return };
        let report = monitor.backups.complete(report);
        last.made_at = now;
        self.worker.hurry(report.rate.is_some());
        monitor.reports().insert(self.id, report.clone());
        let urgent = |report: &Report| (report.rate, report.is_full, report.shipped);
        let is_urgent = urgent(&report) != urgent(&last.sent);
        let pause = if report == last.sent { REPEAT } else { CALM };
        if is_urgent || now >= last.sent_at + pause {
            let members = &self.engine.configuration().members;
            monitor.reports().retain(|id, _| members.contains_key(id));
            let list = Vec::from_iter(report.list().into_iter().map(|(n, it)| (n, it.into_vec())));
            for &member in members.keys() {
                self.links.send(member, Frame::Report(list.clone()));
            }
            (last.sent, last.sent_at) = (report, now);
        }
    }
}
