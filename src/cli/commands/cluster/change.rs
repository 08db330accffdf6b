//! `copycat cluster promote|demote|remove|leave|transfer|priority`

use super::view::{Tolerance, type_of};
use crate::cli::commands::server::Type;
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::{Call, Client};
use crate::cli::http::received::Received;
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use copycat_api::cluster::{ClusterView, Leading, MemberView};
use copycat_api::server::ServerView;
use copycat_engine::MemberType;
use serde_json::json;
use std::thread;
use std::time::{Duration, Instant};

/// The time that a new voter has to catch up before the command stops watching it.
const CATCHING_UP: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(100);

/// Returns a parser for these two member types.
fn one_of(types: [Type; 2]) -> impl TypedValueParser<Value = MemberType> {
    let named = types.iter().filter_map(Type::to_possible_value);
    PossibleValuesParser::new(named)
        .try_map(|name| Type::from_str(&name, false).map(MemberType::from))
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat cluster promote 4")]
pub(super) struct Promote {
    /// Id of the member
    id: u64,
    /// New type; passive is a promotion for a reserve member
    #[arg(long, value_parser = one_of([Type::Active, Type::Passive]), default_value = "active")]
    to: MemberType,
    #[command(flatten)]
    how: How,
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat cluster demote 2 --to reserve")]
pub(super) struct Demote {
    /// Id of the member
    id: u64,
    /// New type [default: passive, but a reserve member stays one]
    #[arg(long, value_parser = one_of([Type::Passive, Type::Reserve]))]
    to: Option<MemberType>,
    #[command(flatten)]
    how: How,
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat cluster remove 3")]
pub(super) struct Remove {
    /// Id of the member
    id: u64,
    #[command(flatten)]
    how: How,
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat cluster leave --endpoint http://127.0.0.1:8702")]
pub(super) struct Leave {
    #[command(flatten)]
    how: How,
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat cluster transfer 2")]
pub(super) struct Transfer {
    /// Id of the member that is to lead
    id: u64,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
#[command(after_help = "Leadership goes to the voter with the highest priority as soon as it has \
                        caught up. A member with priority 0 leads only while no other \
                        can.\n\nExample:\n  copycat cluster priority 2 9")]
pub(super) struct Priority {
    /// Id of the member
    id: u64,
    /// New priority, 0 to 9; members have 5 at first
    #[arg(value_parser = clap::value_parser!(u64).range(0..=9))]
    priority: u64,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
struct How {
    #[command(flatten)]
    target: Target,
    /// Make the change even if the remaining voters cannot form a quorum; then nothing is written
    /// until others come back
    #[arg(long)]
    force: bool,
}

/// A change of a member.
enum Change {
    Type(MemberType),
    Remove,
}

impl Promote {
    pub(super) fn run(self) -> Result<(), Failure> {
        self.how.change(&self.how.client(), self.id, &Change::Type(self.to))
    }
}

impl Demote {
    pub(super) fn run(self) -> Result<(), Failure> {
        let client = self.how.client();
        let to = match self.to {
            Some(to) => to,
            None => match member(&fetch_cluster(&client)?.typed, self.id) {
                Some(member) if member.member_type == "reserve" => MemberType::Reserve,
                _ => MemberType::Passive,
            },
        };
        self.how.change(&client, self.id, &Change::Type(to))
    }
}

impl Remove {
    pub(super) fn run(self) -> Result<(), Failure> {
        self.how.change(&self.how.client(), self.id, &Change::Remove)
    }
}

impl Leave {
    pub(super) fn run(self) -> Result<(), Failure> {
        // With several endpoints, a server that is up would leave instead of the intended one.
        if self.how.target.cluster.endpoints.len() != 1 {
            return Err(Failure::with_code(
                "give one --endpoint only: that of the server that is to leave",
                2,
            ));
        }
        let client = self.how.client();
        let answer = client.call(&Call::new("GET", "/v1/server"))?.expect(&[200])?;
        let id = answer.parse::<ServerView>()?.id;
        self.how.change(&client, id, &Change::Remove)
    }
}

fn fetch_cluster(client: &Client) -> Result<Received<ClusterView>, Failure> {
    client.call(&Call::new("GET", "/v1/cluster"))?.expect(&[200])?.received()
}

fn member(cluster: &ClusterView, id: u64) -> Option<&MemberView> {
    cluster.members.iter().find(|m| m.id == id)
}

/// Watches the cluster until the member has its new type. `after` is the cluster as the change left
/// it.
fn caught_up(
    client: &Client,
    id: u64,
    mut after: Received<ClusterView>,
    retry_time: Duration,
) -> Result<Received<ClusterView>, Failure> {
    let changed = after.configuration_index;
    let begun = Instant::now();
    while member(&after, id).is_some_and(|m| m.becoming.is_some()) {
        if begun.elapsed() > retry_time {
            // The change was accepted, so this is not a failure without effect, whatever happens
            // later.
            let text =
                format!("server {id} has not caught up yet: it becomes active as soon as it has");
            return Err(Failure::with_code(text, UNKNOWN));
        }
        thread::sleep(LOOK);
        // The server may be down for a moment, or may not know of the change yet.
        if let Ok(seen) = fetch_cluster(client)
            && seen.configuration_index >= changed
        {
            after = seen;
        }
    }
    Ok(after)
}

/// Returns the cluster, once another member leads it and this one is gone.
fn led_without(client: &Client, id: u64) -> Option<Received<ClusterView>> {
    const ELECTION: Duration = Duration::from_secs(10);
    let begun = Instant::now();
    while begun.elapsed() < ELECTION {
        if let Ok(seen) = fetch_cluster(client)
            && seen.leader.is_some_and(|leader| leader != id)
        {
            return member(&seen, id).is_none().then_some(seen);
        }
        thread::sleep(LOOK);
    }
    None
}

impl How {
    fn client(&self) -> Client {
        self.target.client()
    }

    /// Makes a change based on the current configuration. If that changes in the meantime, nothing
    /// is done.
    fn change(&self, client: &Client, id: u64, change: &Change) -> Result<(), Failure> {
        let before = fetch_cluster(client)?;
        let configuration = before.configuration_index;
        let path = format!("/v1/cluster/members/{id}");
        let call = match change {
            Change::Type(to) => {
                let body = json!({ "type": to.to_string(), "configuration": configuration,
                    "force": self.force });
                Call { body: Some(body.to_string().into_bytes()), ..Call::new("POST", &path) }
            }
            Change::Remove => {
                let mut query = vec![("configuration", configuration.to_string().into_bytes())];
                if self.force {
                    query.push(("force", b"true".to_vec()));
                }
                Call { query, ..Call::new("DELETE", &path) }
            }
        };
        let answer = client.call(&call).and_then(|answer| answer.expect(&[200])?.received());
        let after = match (answer, change) {
            // A leader that removes itself may end before its reply has arrived.
            (Err(failure), Change::Remove)
                if failure.code == UNKNOWN && before.leader == Some(id) =>
            {
                led_without(client, id).ok_or(failure)?
            }
            (answer, _) => answer?,
        };
        if self.target.output == Format::Json {
            return out::of_change(out::line(after.json));
        }
        out::of_change(out::line(format_args!("before: {}", Tolerance::of(&before, &[]))))?;
        let after = caught_up(client, id, after, CATCHING_UP)?;
        let is = match member(&after, id) {
            Some(m) => format!("server {id} is {}", type_of(m)),
            None => format!("server {id} is no longer a member"),
        };
        out::of_change(out::line(format_args!("after:  {}\n{is}", Tolerance::of(&after, &[]))))
    }
}

impl Transfer {
    pub(super) fn run(self) -> Result<(), Failure> {
        let body = Some(json!({ "member": self.id }).to_string().into_bytes());
        let call = Call { body, ..Call::new("POST", "/v1/cluster/leader") };
        let answer = self.target.client().call(&call)?.expect(&[200])?.received::<Leading>()?;
        self.target.print_done(&answer, |a| format!("server {} leads term {}", a.leader, a.term))
    }
}

impl Priority {
    pub(super) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let Self { id, priority, .. } = &self;
        let configuration = fetch_cluster(&client)?.configuration_index;
        let body = json!({ "priority": priority, "configuration": configuration }).to_string();
        let path = format!("/v1/cluster/members/{id}");
        let call = Call { body: Some(body.into_bytes()), ..Call::new("PATCH", &path) };
        let answer = client.call(&call)?.expect(&[200])?.json()?;
        self.target.print_done(&answer, |_| format!("server {id} has priority {priority}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Endpoints;
    use crate::cli::http::client::tests::serving;

    fn how(endpoints: &[&str]) -> How {
        let endpoints = endpoints.iter().map(|&e| e.to_string()).collect();
        How {
            target: Target {
                cluster: Endpoints { endpoints, ..Endpoints::default() },
                output: Format::Text,
            },
            force: false,
        }
    }

    #[test]
    fn accepted_change_that_has_not_finished_exits_with_unknown_outcome() {
        let cluster = |configuration_index: u64, becoming: Option<&str>| {
            let becoming = becoming.map(Into::into);
            let member = MemberView {
                id: 4,
                member_type: "passive".into(),
                becoming,
                ..MemberView::default()
            };
            json!(ClusterView {
                configuration_index,
                members: vec![member],
                ..ClusterView::default()
            })
        };
        let becoming: Received<ClusterView> =
            serde_json::from_value(cluster(9, Some("active"))).expect("a view");
        let look_at = |server: &str, retry_time| {
            caught_up(
                &how(&[server]).client(),
                4,
                becoming.clone(),
                Duration::from_millis(retry_time),
            )
        };
        let seen = look_at(&serving(1, "200 OK", &cluster(9, None).to_string()), 60_000)
            .expect("it caught up");
        assert_eq!(seen.json, cluster(9, None));
        for (times, index) in [(2, 9), (2, 8), (0, 9)] {
            let server = serving(times, "200 OK", &cluster(index, Some("active")).to_string());
            let failure = look_at(&server, 150).expect_err("it does not");
            assert_eq!(
                (failure.code, failure.text.contains("caught up")),
                (5, true),
                "{}",
                failure.text
            );
        }
    }

    #[test]
    fn leave_refuses_several_endpoints() {
        let other = serving(1, "200 OK", "{\"id\":2}");
        let failure =
            Leave { how: how(&["127.0.0.1:1", &other]) }.run().expect_err("two endpoints");
        assert_eq!(
            (failure.code, failure.text.contains("one --endpoint")),
            (2, true),
            "{}",
            failure.text
        );
    }
}
