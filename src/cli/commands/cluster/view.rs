//! Text for people about the cluster, from the answer of `/v1/cluster`.

use copycat_api::cluster::{ClusterView, MemberView, ServerReport};
use std::fmt;

/// The lag in milliseconds from which a voter cannot stand in for another.
const STUCK_MS: u64 = 10_000;

/// Formats a value for a table, in which no cell is empty.
pub(in crate::cli) fn cell(value: impl fmt::Display) -> String {
    let text = value.to_string();
    if text.is_empty() { "-".into() } else { copycat_text::escape::field(&text) }
}

/// Formats a value that may be absent for a table.
pub(in crate::cli) fn optional_cell(value: Option<impl fmt::Display>) -> String {
    value.map_or_else(|| cell(""), cell)
}

/// Returns the lines of a table whose columns are as wide as their longest cells.
pub(in crate::cli) fn columns<const N: usize>(rows: &[[String; N]]) -> String {
    let width = |at: usize| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
    let line = |row: &[String; N]| {
        let cells: String = (0..N).map(|at| format!("  {:1$}", row[at], width(at))).collect();
        format!("{}\n", cells.trim_end())
    };
    rows.iter().map(line).collect()
}

/// Returns a member's type, and the type that it is changing to.
pub(super) fn type_of(member: &MemberView) -> String {
    match &member.becoming {
        Some(becoming) => format!("{} → {becoming}", cell(&member.member_type)),
        None => cell(&member.member_type),
    }
}

/// The number of servers that may fail before writes stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tolerance {
    voters: usize,
    available: usize,
    /// The number of available voters whose disks are full.
    full: usize,
}

impl Tolerance {
    /// Counts the voters. `servers` has what they say about themselves, as far as they were asked.
    pub(super) fn of(cluster: &ClusterView, servers: &[ServerReport]) -> Self {
        let voters = || cluster.members.iter().filter(|m| m.member_type == "active");
        // It answers heartbeats, but neither votes nor counts for a commit.
        let has_lost = |m: &MemberView| {
            servers.iter().any(|one| {
                one.id == m.id && one.server.as_ref().is_some_and(|server| server.log_lost)
            })
        };
        let is_full = |m: &MemberView| m.disk_full == Some(true);
        // Those with full disks are counted below.
        let is_stuck = |m: &MemberView| m.lag_ms >= Some(STUCK_MS) && !is_full(m);
        let available =
            || voters().filter(|m| m.status == "available" && !has_lost(m) && !is_stuck(m));
        Self {
            voters: voters().count(),
            available: available().count(),
            full: available().filter(|m| is_full(m)).count(),
        }
    }

    /// Returns the text for a view that does not show which voters are available.
    pub(super) fn unknown(self) -> String {
        format!(
            "only the leader knows which are running: {} of the {} voters must run and reach each \
             other",
            self.voters / 2 + 1,
            self.voters
        )
    }

    /// Returns how many more voters may be lost, or `None` if there are too few already.
    fn spare(self) -> Option<usize> {
        self.available.checked_sub(self.voters / 2 + 1)
    }
}

impl fmt::Display for Tolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} voters available, ", self.available, self.voters)?;
        match self.spare() {
            Some(spare) if spare < self.full => {
                f.write_str("but too few have free disk space: writes are refused")
            }
            Some(spare) => write!(f, "can lose {}", spare - self.full),
            None => f.write_str("which is not a majority: nothing is written"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(voters: &[&str]) -> ClusterView {
        let member = |kind: &str, status: &str| MemberView {
            member_type: kind.into(),
            status: status.into(),
            ..MemberView::default()
        };
        let mut members = Vec::from_iter(voters.iter().map(|status| member("active", status)));
        members
            .push(MemberView { becoming: Some("active".into()), ..member("passive", "available") });
        ClusterView { members, ..ClusterView::default() }
    }

    #[test]
    fn status_shows_tolerated_failures() {
        let (up, down) = ("available", "unavailable");
        let outcome = |voters: &[&str]| Tolerance::of(&cluster(voters), &[]).to_string();
        assert_eq!(outcome(&[up]), "1 of 1 voters available, can lose 0");
        assert_eq!(outcome(&[up, up, up]), "3 of 3 voters available, can lose 1");
        assert_eq!(outcome(&[up, up, down]), "2 of 3 voters available, can lose 0");
        assert_eq!(
            outcome(&[up, down]),
            "1 of 2 voters available, which is not a majority: nothing is written"
        );
        let mut stuck = cluster(&[up, up, up]);
        stuck.members[0].lag_ms = STUCK_MS.into();
        assert_eq!(Tolerance::of(&stuck, &[]).spare(), Some(0));
        let full = super::super::disks::full;
        assert_eq!(full(&cluster(&[up]), &[]), "");
        let member = |id| MemberView { id, disk_full: Some(true), ..MemberView::default() };
        let disks = ClusterView { members: [1, 3].map(member).into(), ..ClusterView::default() };
        assert!(full(&disks, &[]).contains("servers 1, 3 are full"));
        assert_eq!(type_of(&cluster(&[]).members[0]), "passive → active");
    }
}
