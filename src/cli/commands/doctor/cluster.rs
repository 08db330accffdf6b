//! The cluster: its members, as each of them answers itself.

use super::{Finding, audit, limits, network, notes};
use crate::cli::commands::cluster::disks;
use crate::cli::http::answer::Answer;
use crate::cli::http::client::{Call, Client};
use crate::cli::{Endpoints, Failure};
use copycat_api::cluster::{self, ClusterView, MemberView, SettingsView};
use copycat_api::server::ServerView;
use copycat_protocol::limits::Usage;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

/// The time that a server has to answer.
const TIME: Duration = Duration::from_secs(3);
/// The difference of two clocks that counts. Servers tell their time in whole seconds.
const APART: Duration = Duration::from_secs(2);
/// The time for which a member may lack an entry.
const BEHIND: u64 = 10_000;

/// A member, and what it says of itself.
#[derive(Clone, Debug, Default)]
struct Seen {
    /// The member in `/v1/cluster`.
    member: MemberView,
    /// Its own `/v1/server`, if it answers.
    server: Option<ServerView>,
    /// The reason why it does not answer, or why it is not ready.
    trouble: Option<String>,
    notes: Vec<notes::Note>,
    limits: Vec<Usage>,
    /// The difference between its clock and that of this machine.
    apart: Duration,
}

impl Seen {
    fn id(&self) -> u64 {
        self.member.id
    }

    fn has_lost_log(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.log_lost)
    }

    fn votes(&self) -> bool {
        self.member.member_type == "active"
    }
}

/// Returns the difference between the time of an answer and now.
fn apart(answer: &Answer) -> Duration {
    let now = SystemTime::now();
    let reported = answer.header("date");
    let reported = reported.and_then(|date| httpdate::parse_http_date(date).ok()).unwrap_or(now);
    reported.duration_since(now).unwrap_or_else(|earlier| earlier.duration())
}

/// Asks a member about itself.
fn ask(cluster: &Endpoints, member: &MemberView) -> Seen {
    let mut seen = Seen { member: member.clone(), ..Seen::default() };
    let at = member.http.as_deref().ok_or_else(|| "its HTTP address is not known".to_string());
    let client = at.and_then(|at| cluster.member(at)).map(|at| Client::new(&at));
    let client = match client {
        Ok(client) => client,
        Err(why) => return Seen { trouble: Some(why), ..seen },
    };
    let server = client.attempt(&Call::new("GET", "/v1/server"), TIME);
    match server.and_then(|answer| answer.expect(&[200])).and_then(|a| Ok((Some(a.parse()?), a))) {
        Ok((server, answer)) => {
            seen.server = server;
            seen.apart = apart(&answer);
        }
        Err(failure) => return Seen { trouble: Some(failure.text), ..seen },
    }
    seen.limits = limits::read(&client, TIME).unwrap_or_default();
    let verbose = vec![("verbose", b"true".to_vec())];
    let ready =
        client.with_timeout(TIME).call(&Call { query: verbose, ..Call::new("GET", "/readyz") });
    seen.notes = ready.as_ref().map(notes::read).unwrap_or_default();
    seen.trouble = ready.and_then(|ready| ready.expect(&[200])).err().map(|failure| failure.text);
    seen
}

pub(super) fn findings(
    endpoints: &Endpoints,
    slowest_flush: Option<Duration>,
) -> Result<Vec<Finding>, Failure> {
    let client = Client::new(endpoints).with_timeout(TIME * 2);
    let get = |path| client.call(&Call::new("GET", path))?.expect(&[200]);
    let settings: SettingsView = get("/v1/cluster/settings")?.parse()?;
    // Only the leader knows which members are full or behind.
    let cluster: ClusterView = get("/v1/cluster/view").or_else(|_| get("/v1/cluster"))?.parse()?;
    let seen: Vec<Seen> = std::thread::scope(|scope| {
        let asked: Vec<_> =
            cluster.members.iter().map(|member| scope.spawn(|| ask(endpoints, member))).collect();
        asked.into_iter().map(|one| one.join().unwrap_or_default()).collect()
    });

    let mut all = vec![leader(&cluster, &seen)];
    all.extend(seen.iter().filter_map(|one| silent(one, &seen)));
    all.extend([voters(&seen), versions(&cluster, &seen), clocks(&seen)]);
    all.extend(
        get("/v1/cluster/level").and_then(|it| it.parse()).ok().as_ref().and_then(unfinalized),
    );
    all.extend(addresses(&seen));
    all.extend(audit::finding(&Vec::from_iter(seen.iter().flat_map(|one| &one.server))));
    all.extend(seen.iter().filter_map(state));
    let running: Vec<u64> = seen.iter().filter(|one| one.server.is_some()).map(Seen::id).collect();
    for one in &seen {
        all.extend(one.notes.iter().filter_map(|note| notes::finding(one.id(), note, &running)));
    }
    let voting: Vec<&ServerView> =
        seen.iter().filter(|one| one.votes()).flat_map(|one| &one.server).collect();
    all.push(network::pace(settings.election_timeout, &voting, slowest_flush));
    all.extend(network::zones(&cluster));
    let now_ms = jiff::Timestamp::now().as_millisecond().unsigned_abs();
    all.extend(
        get("/v1/cluster/events").ok().and_then(|it| network::elections(&it.parse().ok()?, now_ms)),
    );
    let mut usage: Vec<_> = seen.iter().map(|one| (Some(one.id()), one.limits.clone())).collect();
    // Behind a proxy, only the endpoint may be reachable.
    if usage.iter().all(|(_, limits)| limits.is_empty()) {
        usage.extend(limits::read(&client, TIME).map(|limits| (None, limits)));
    }
    all.extend(limits::findings(&usage));
    Ok(all)
}

fn leader(cluster: &ClusterView, seen: &[Seen]) -> Finding {
    let voters = seen.iter().filter(|one| one.votes()).count();
    let lost = seen.iter().filter(|one| one.votes() && one.has_lost_log()).count();
    match cluster.leader {
        Some(leader) => {
            Finding::ok("leader", format!("server {leader} leads term {}", cluster.term))
        }
        None if lost > 0 && lost * 2 >= voters => Finding::fault(
            "leader",
            format!("none can be elected: {lost} of the {voters} voters have lost their logs"),
            "start all members, and bring back their latest log files; or stop all servers, and \
             run copycat recover",
        ),
        None => Finding::fault(
            "leader",
            "there is none, so nothing can be written",
            format!("{} of the {voters} voters must run and reach each other", voters / 2 + 1),
        ),
    }
}

/// Returns a finding about a member that does not answer, or is not ready.
fn silent(one: &Seen, all: &[Seen]) -> Option<Finding> {
    let id = one.id();
    let why = one.trouble.as_ref()?;
    let voters = || all.iter().filter(|one| one.votes());
    let answering = voters().filter(|one| one.server.is_some()).count();
    if one.server.is_some() {
        let remedy = "its log says why; if it has just started, look again in a minute";
        return Some(Finding::advice(
            "servers",
            format!("server {id} is not ready: {why}"),
            remedy,
        ));
    }
    let text = format!("server {id} does not answer: {why}");
    let start = "start it, or if it runs, see that it can be reached from here";
    if one.member.identity.is_none() {
        let text = format!("server {id} has never been seen in this cluster");
        let remedy = "start it; if it has run before, the others have lost their directories, and \
                      it may have the only copy of the data";
        return Some(Finding::fault("servers", text, remedy));
    }
    if answering <= voters().count() / 2 {
        let remedy = format!("{start}; if a majority is gone for good: copycat recover");
        return Some(Finding::fault("servers", text, remedy));
    }
    let remedy = format!("{start}; if it is gone for good: copycat cluster remove {id}");
    Some(Finding::advice("servers", text, remedy))
}

fn voters(seen: &[Seen]) -> Finding {
    let voters = seen.iter().filter(|one| one.votes()).count();
    // Without a leader, nobody is ready, but those that answer are not lost.
    let any_is_ready = seen.iter().any(|one| one.trouble.is_none());
    let is_lost = |one: &Seen| one.server.is_none() || any_is_ready && one.trouble.is_some();
    let lost = seen.iter().filter(|one| one.votes() && is_lost(one)).count();
    match voters {
        1 => Finding::advice(
            "voters",
            "the only voter is a single point of failure",
            "add two: copycat server --join",
        ),
        n if n % 2 == 0 => Finding::advice(
            "voters",
            format!("{n} voters can lose {}, no more than {} could", n / 2 - 1, n - 1),
            "add one, or make one passive: copycat cluster demote",
        ),
        n if lost > 0 => Finding::advice(
            "voters",
            format!("{n} voters can lose {}, and have lost {lost}", n / 2),
            "bring them back before another one is stopped",
        ),
        n => Finding::ok("voters", format!("{n} voters can lose {}", n / 2)),
    }
}

fn versions(cluster: &ClusterView, seen: &[Seen]) -> Finding {
    let answering = || seen.iter().flat_map(|one| &one.server);
    let versions: BTreeSet<&str> = answering().map(|server| server.version.as_str()).collect();
    let own = env!("CARGO_PKG_VERSION");
    let text = versions.iter().copied().collect::<Vec<_>>().join(" and ");
    if versions.len() > 1 {
        let remedy = "finish the upgrade: new features wait for the oldest server";
        return Finding::advice("version", format!("the servers run {text}"), remedy);
    }
    let supported = answering().map(|server| server.supported_level).min();
    if supported > Some(cluster.level) {
        return Finding::advice(
            "version",
            format!("the feature level is held at {}", cluster.level),
            "when no server has to go back to the release before: copycat cluster level --finalize",
        );
    }
    if !versions.contains(own) && !versions.is_empty() {
        let remedy = "use the same release here";
        return Finding::advice(
            "version",
            format!("the servers run {text}, this is {own}"),
            remedy,
        );
    }
    Finding::ok("version", format!("all servers run {own}"))
}

/// Returns a finding about a feature level that is not in use yet.
fn unfinalized(reported: &cluster::Level) -> Option<Finding> {
    let cluster::Level { level, used, .. } = reported;
    let text = format!("feature level {level} is not finalized: fixes above level {used} are off");
    let remedy = match &reported.finalizes_at {
        Some(at) => format!(
            "the leader finalizes it at {at}; to do so now: copycat cluster level --finalize; to \
             keep the way back open: copycat cluster level {used}"
        ),
        None => "when no server has to go back: copycat cluster level --finalize".into(),
    };
    (used < level).then(|| Finding::advice("version", text, remedy))
}

fn clocks(seen: &[Seen]) -> Finding {
    let off: Vec<String> = seen
        .iter()
        .filter(|one| one.apart > APART)
        .map(|one| format!("server {} by {} s", one.id(), one.apart.as_secs()))
        .collect();
    if off.is_empty() {
        return Finding::ok("clock", "the servers' clocks match this machine's");
    }
    let text = format!("clocks differ from that of this machine: {}", off.join(", "));
    let remedy =
        "synchronise them (chrony, systemd-timesyncd): otherwise log timestamps cannot be compared";
    Finding::advice("clock", text, remedy)
}

/// Returns findings about addresses that clients on other machines cannot use, and about voters
/// that fail together.
fn addresses(seen: &[Seen]) -> Option<Finding> {
    let host = |one: &Seen| {
        let at = one.member.http.as_deref()?;
        Some(at.rsplit_once(':').map_or(at, |(host, _)| host).to_string())
    };
    let is_local =
        |host: &String| host == "localhost" || host == "[::1]" || host.starts_with("127.");
    let hosts: BTreeSet<String> = seen.iter().filter_map(host).collect();
    if hosts.iter().any(is_local) && !hosts.iter().all(is_local) {
        let local = seen.iter().filter(|one| host(one).as_ref().is_some_and(is_local));
        let ids: Vec<String> = local.map(|one| one.id().to_string()).collect();
        return Some(Finding::fault(
            "address",
            format!("other machines are told a loopback address of server {}", ids.join(", ")),
            "start it with --advertise-http HOST:PORT",
        ));
    }
    let voters: Vec<String> = seen.iter().filter(|one| one.votes()).filter_map(host).collect();
    let machines: BTreeSet<&String> = voters.iter().collect();
    (voters.len() > 1 && machines.len() == 1).then(|| {
        let text = format!("all voters are on {}, and fail with it", voters[0]);
        Finding::advice("address", text, "for more than a trial, give each a machine of its own")
    })
}

/// Returns a finding about the state of a member.
fn state(one: &Seen) -> Option<Finding> {
    let id = one.id();
    if let Some(index) = one.server.as_ref().and_then(|server| server.diverged_index) {
        let text = format!("server {id} has diverged from another member at entry {index}");
        return Some(Finding::fault("state", text, "stop writes, and read the log of that server"));
    }
    if one.has_lost_log() {
        let text = format!("server {id} has lost its log, and gets it back from the leader");
        return Some(Finding::advice("log", text, "wait; then look at its disk"));
    }
    if one.member.disk_full == Some(true) {
        let text = format!("the disk of server {id} is full");
        return Some(match one.server.iter().flat_map(disks::of).find(|it| it.server == id) {
            Some(it) => Finding::fault("disk", format!("{text} ({})", it.summary), it.remedy),
            None => Finding::fault("disk", text, "free up space there"),
        });
    }
    let behind = one.member.lag_ms.filter(|&ms| ms > BEHIND);
    behind.filter(|_| one.server.is_some() && one.member.member_type != "reserve").map(|ms| {
        let text = format!("server {id} is {} s behind", ms / 1000);
        Finding::advice("log", text, "look at its disk, its processor and its network")
    })
}

#[cfg(test)]
mod tests {
    use super::super::Level;
    use super::*;

    fn seen(id: u64, http: &str) -> Seen {
        let member = MemberView {
            id,
            member_type: "active".into(),
            identity: Some("1".into()),
            http: Some(http.into()),
            ..MemberView::default()
        };
        let version = env!("CARGO_PKG_VERSION").into();
        let server = ServerView { version, supported_level: 2, ..ServerView::default() };
        Seen { member, server: Some(server), ..Seen::default() }
    }

    fn server(one: &mut Seen) -> &mut ServerView {
        one.server.as_mut().expect("it answers")
    }

    fn led() -> ClusterView {
        ClusterView { leader: Some(1), term: 3, level: 2, ..ClusterView::default() }
    }

    fn three() -> Vec<Seen> {
        vec![seen(1, "a:1"), seen(2, "b:1"), seen(3, "c:1")]
    }

    #[test]
    fn a_healthy_cluster_has_no_findings() {
        let (cluster, all) = (led(), three());
        let found = [leader(&cluster, &all), voters(&all), versions(&cluster, &all), clocks(&all)];
        assert!(found.iter().all(|finding| finding.level == Level::Ok), "{found:?}");
        assert_eq!(addresses(&all), None);
        assert!(all.iter().all(|one| silent(one, &all).is_none() && state(one).is_none()));
    }

    #[test]
    fn differing_states_are_a_fault() {
        let mut one = seen(1, "a:1");
        server(&mut one).diverged_index = Some(64);
        assert_eq!(state(&one).map(|finding| finding.level), Some(Level::Fault));
    }

    #[test]
    fn voter_that_is_not_ready_is_lost_unless_none_is_ready() {
        let mut all = three();
        all[0].trouble = Some("a flush hangs".into());
        assert!(voters(&all).text.ends_with("lost 1"));
        all.iter_mut().for_each(|one| one.trouble = Some("no leader".into()));
        assert!(voters(&all).text.ends_with("can lose 1"));
    }

    #[test]
    fn majority_without_logs_needs_a_recovery() {
        let mut all = three();
        let needs = [0, 1].map(|at| {
            server(&mut all[at]).log_lost = true;
            leader(&ClusterView::default(), &all)
                .remedy
                .is_some_and(|it| it.ends_with("copycat recover"))
        });
        assert_eq!(needs, [false, true]);
    }

    #[test]
    fn silence_of_a_majority_is_a_fault() {
        let mut all = three();
        let fall = |one: &mut Seen| {
            one.server = None;
            one.trouble = Some("refused".into());
        };
        fall(&mut all[2]);
        let level = |all: &[Seen]| silent(&all[2], all).map(|finding| finding.level);
        assert_eq!(level(&all), Some(Level::Advice));
        fall(&mut all[1]);
        assert_eq!(level(&all), Some(Level::Fault));
        let remedy = silent(&all[2], &all).and_then(|finding| finding.remedy).expect("a remedy");
        assert!(remedy.ends_with("copycat recover") && voters(&all).text.ends_with("lost 2"));
        assert_eq!(leader(&ClusterView::default(), &all).level, Level::Fault);
    }

    #[test]
    fn member_that_was_never_seen_is_not_to_be_removed() {
        let mut all = three();
        all[0].member.identity = None;
        (all[0].server, all[0].trouble) = (None, Some("unknown".into()));
        let remedy = silent(&all[0], &all).and_then(|it| it.remedy).expect("a remedy");
        assert!(remedy.contains("only copy") && !remedy.contains("remove"), "{remedy}");
    }

    #[test]
    fn what_would_be_better_is_named() {
        let reported =
            |finding: Finding| format!("{} → {}", finding.text, finding.remedy.unwrap_or_default());
        assert!(
            reported(voters(&three()[..2]))
                .starts_with("2 voters can lose 0, no more than 1 could → ")
        );
        let mut all = three();
        server(&mut all[1]).version = "0.0.1".into();
        assert!(reported(versions(&led(), &all)).contains("0.0.1 and"));
        all[2].apart = Duration::from_secs(60);
        assert!(reported(clocks(&all)).contains("server 3 by 60 s"));
        let hosts = |hosts: [&str; 2]| addresses(&hosts.map(|host| seen(1, host))).map(reported);
        assert!(hosts(["127.0.0.1:1", "b:1"]).expect("a fault").contains("--advertise-http"));
        assert!(hosts(["a:1", "a:2"]).expect("advice").contains("fail with it"));
    }
}
