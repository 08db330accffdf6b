//! `copycat session`

use super::cluster::optional_cell;
use crate::cli::http::answer::Answer;
use crate::cli::http::client::{Call, Client};
use crate::cli::http::lease;
use crate::cli::http::listing::Wanted;
use crate::cli::http::received::Received;
use crate::cli::output::items::{shown, word};
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target};
use clap::{Args, Subcommand};
use copycat_api::locks::Locks;
use copycat_api::sessions::{self, Alive, Begun, KeyOf, LockName, Sessions};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::fmt::Write;
use std::time::{Duration, Instant};

#[derive(Args)]
#[command(after_help = "Examples:\n  copycat session list\n  copycat session show 42\n  \
copycat session create --timeout 1m --name worker-1\n  copycat session close 42")]
pub(in crate::cli) struct Session {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Prints the open sessions
    #[command(after_help = "Example:\n  copycat session list")]
    List(List),
    /// Prints a session, with the locks and keys that it holds
    #[command(after_help = "Example:\n  copycat session show 42")]
    Show(One),
    /// Begins a session and prints its id
    #[command(after_help = "Example:\n  copycat session create --timeout 1m --name worker-1")]
    Create(Create),
    /// Sends a keep-alive for a session
    #[command(after_help = "Example:\n  copycat session keep-alive 42")]
    KeepAlive(One),
    /// Ends a session; its locks are released and its ephemeral keys deleted
    #[command(after_help = "Example:\n  copycat session close 42")]
    Close(One),
}

#[derive(Args)]
struct List {
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
struct One {
    /// Id of the session
    id: u64,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
struct Create {
    /// Time without a keep-alive after which the session ends: 1s to 24h
    #[arg(long, default_value = "30s", value_parser = lease::session_timeout)]
    timeout: Duration,
    /// Name by which people can find the session
    #[arg(long, default_value = "")]
    name: String,
    /// If the session expires, its locks stay unavailable for this long: at most 24h
    #[arg(long, value_parser = crate::cli::duration)]
    lock_delay: Option<Duration>,
    #[command(flatten)]
    target: Target,
}

const PATH: &str = "/v1/sessions";

fn get<T: DeserializeOwned>(
    path: &str,
    query: Vec<(&'static str, Vec<u8>)>,
    client: &Client,
) -> Result<T, Failure> {
    client.call(&Call { query, ..Call::new("GET", path) })?.expect(&[200])?.parse()
}

fn seconds(ms: u64) -> String {
    format!("{:.1}s", Duration::from_millis(ms).as_secs_f64())
}

impl Session {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        match self.command {
            Command::List(list) => list.run(),
            Command::Show(one) => one.show(),
            Command::Create(create) => create.run(),
            Command::KeepAlive(one) => one.keep_alive(),
            Command::Close(one) => one.close(),
        }
    }
}

impl List {
    fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let mut all: Vec<_> = Vec::new();
        let mut cursor: Option<String> = None;
        loop {
            let mut query = vec![("limit", b"1000".to_vec())];
            query.extend(cursor.take().map(|cursor| ("cursor", cursor.into_bytes())));
            let mut page: Received<Sessions<'_>> = get(PATH, query, &client)?;
            all.append(&mut page.take_items());
            cursor = page.typed.next;
            if cursor.is_none() {
                break;
            }
        }
        if self.target.output == Format::Json {
            return out::line(Received::from_iter(all).json);
        }
        let session = "SESSION";
        let timeout = "TIMEOUT";
        let seen = "SEEN";
        let mut text =
            format!("{session:>10} {timeout:>8} {seen:>8} {:>8} {:>8}  NAME", "SEQUENCE", "EVENTS");
        for s in &all {
            let _ = write!(
                text,
                "\n{:>10} {:>8} {:>8} {:>8} {:>8}  {}",
                s.session,
                seconds(s.timeout_ms),
                seconds(s.keep_alive_age_ms),
                s.sequence,
                s.queue_depth,
                session_name(Some(&s.name), s.person.as_deref())
            );
        }
        out::line(text)
    }
}

/// Returns the name of a session, followed by the person who has registered it.
pub(super) fn session_name(name: Option<&str>, person: Option<&str>) -> String {
    match person {
        Some(person) => shown(format!("{} by {person}", name.unwrap_or_default()).trim_start()),
        None => name.map_or_else(|| optional_cell(name), shown),
    }
}

impl One {
    fn path(&self, rest: &str) -> String {
        format!("{PATH}/{}{rest}", self.id)
    }

    /// Replaces the first locks and keys of a session, which its view has, by all of them.
    fn complete(
        &self,
        client: &Client,
        view: &mut Received<sessions::Session<'static>>,
    ) -> Result<(), Failure> {
        let mut listing = Wanted::default().open(client)?;
        let mut keys = Vec::new();
        while let Some(item) = listing.next()? {
            if item.session == Some(self.id) {
                keys.push(KeyOf { key: item.key, key_encoding: item.key_encoding });
            }
        }
        let Locks { mut locks, .. } = get("/v1/locks", Vec::new(), client)?;
        locks.retain(|lock| lock.holders.iter().any(|holder| holder.session == self.id));
        let locks = Vec::from_iter(
            locks.into_iter().map(|it| LockName { lock: it.lock, lock_encoding: it.lock_encoding }),
        );
        view.json["locks"] = json!(locks);
        view.json["ephemeral_keys"] = json!(keys);
        view.json["more"] = false.into();
        view.typed.locks = Some(locks);
        view.typed.ephemeral_keys = Some(keys);
        Ok(())
    }

    fn show(self) -> Result<(), Failure> {
        let client = self.target.client();
        let mut view: Received<sessions::Session<'_>> = get(&self.path(""), Vec::new(), &client)?;
        if view.more == Some(true) {
            self.complete(&client, &mut view)?;
        }
        let names =
            |names: Vec<String>| if names.is_empty() { "-".into() } else { names.join(" ") };
        self.target.print(&view, |view| {
            let rows = [
                ("session", view.session.to_string()),
                ("name", session_name(Some(&view.name), view.person.as_deref())),
                ("timeout", seconds(view.timeout_ms)),
                ("kept alive", format!("{} ago", seconds(view.keep_alive_age_ms))),
                ("at server", optional_cell(view.server)),
                (
                    "sequence",
                    format!("{}, acknowledged {}", view.sequence, view.acknowledged_sequence),
                ),
                (
                    "events",
                    format!("{}, acknowledged {}", view.event_index, view.acknowledged_index),
                ),
                (
                    "locks",
                    names(view.locks.iter().flatten().map(|held| shown(&held.lock)).collect()),
                ),
                ("keys", names(view.ephemeral_keys.iter().flatten().map(word).collect())),
            ];
            rows.map(|(name, value)| format!("{name:<11} {value}").trim_end().to_string())
                .join("\n")
        })
    }

    /// Makes an idempotent request, and repeats it until it is answered.
    fn send_until(&self, method: &str, rest: &str) -> Result<Answer, Failure> {
        let path = self.path(rest);
        self.target.client().send_until(
            &Call::new(method, &path),
            lease::ATTEMPT,
            Instant::now() + lease::ELECTION_WAIT,
        )
    }

    fn keep_alive(self) -> Result<(), Failure> {
        let answer = self.send_until("POST", "/keep-alive")?.expect(&[200])?.received::<Alive>()?;
        self.target.print_done(&answer, |a| format!("alive for {}", seconds(a.timeout_ms)))
    }

    fn close(self) -> Result<(), Failure> {
        let answer = self.send_until("DELETE", "")?;
        // An earlier attempt may have closed it, and its answer was lost.
        let answer = if answer.is_closed_session() {
            json!({ "session": self.id, "index": null })
        } else {
            answer.expect(&[200])?.json()?
        };
        self.target.print_done(&answer, |_| "closed".into())
    }
}

impl Create {
    fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let call = lease::registration(&client, self.timeout, &self.name, self.lock_delay)?;
        let answer =
            client.send_until(&call, lease::ATTEMPT, Instant::now() + lease::ELECTION_WAIT)?;
        let answer = answer.expect(&[201])?.received::<Begun>()?;
        self.target.print_done(&answer, |a| a.session.to_string())
    }
}
