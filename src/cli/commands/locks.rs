//! `copycat locks`

use super::cluster::{cell, columns, optional_cell};
use super::sessions::session_name;
use crate::cli::http::client::{Call, Client, number, segment};
use crate::cli::http::encoded::HasName;
use crate::cli::http::received::Received;
use crate::cli::output::items;
use crate::cli::{Failure, Target};
use clap::{Args, Subcommand};
use copycat_api::fields::Name;
use copycat_api::locks::{self, Lock, Mode};
use copycat_api::sessions::Session;
use serde::de::DeserializeOwned;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

#[derive(Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Each holder and each waiter has a line. An exclusive holder with a value is an \
                  elected leader. A delay keeps the lock of an expired session from others.\n\n\
                  Examples:\n  copycat locks\n  copycat locks jobs/\n  copycat locks revoke \
                  deploy\n  copycat locks remove deploy 42"
)]
pub(in crate::cli) struct Locks {
    #[command(subcommand)]
    command: Option<Command>,
    /// List only the locks whose names begin with this
    prefix: Option<OsString>,
    #[command(flatten)]
    target: Target,
}

#[derive(Subcommand)]
enum Command {
    /// Takes a lock from its holder, or ends its lock delay
    #[command(after_help = "The fencing token is void at once, but the holder works on until it \
        notices. If it took the lock in one call, its session ends too, with its other locks and \
        its ephemeral keys.\n\nExample:\n  copycat locks revoke deploy")]
    Revoke(Revoke),
    /// Removes a waiter from the queue of a lock, so that its wait fails
    #[command(after_help = "Example:\n  copycat locks remove deploy 42")]
    Remove(Remove),
}

#[derive(Args)]
struct Revoke {
    /// Name of the lock
    name: OsString,
    /// Session of the holder; needed if there are several
    session: Option<u64>,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
struct Remove {
    /// Name of the lock
    name: OsString,
    /// Session of the waiter
    session: u64,
    #[command(flatten)]
    target: Target,
}

fn get<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, Failure> {
    client.call(&Call::new("GET", path))?.expect(&[200])?.parse()
}

fn path_of(name: &OsString) -> String {
    format!("/v1/locks/{}", segment(name.as_bytes()))
}

/// Returns the lines of a lock's holders, delays and waiters.
fn rows(lock: &Lock<'_>) -> Vec<[String; 7]> {
    let mode = |mode: &Name<Mode>, permits: Option<u64>| match permits {
        Some(permits) => format!("{permits}/{}", optional_cell(lock.limit)),
        None => cell(mode),
    };
    let name = || items::word(lock);
    let none = || cell("");
    let holders = lock.holders.iter().map(|it| {
        let leads = it.mode == Mode::Exclusive && it.value.is_some();
        [
            name(),
            cell(if leads { "leads" } else { "holds" }),
            cell(it.session),
            mode(&it.mode, it.permits),
            cell(it.token),
            session_name(it.name.as_deref(), it.person.as_deref()),
            items::value(it).unwrap_or_else(none),
        ]
    });
    let delays = lock.delays.iter().flatten().map(|it| {
        [
            name(),
            cell("delay"),
            cell(it.session),
            mode(&it.mode, it.permits),
            none(),
            none(),
            none(),
        ]
    });
    let waiters = lock.queue.iter().map(|it| {
        let mode = mode(&it.mode, it.permits);
        [
            name(),
            cell("waits"),
            cell(it.session),
            mode,
            none(),
            session_name(it.name.as_deref(), it.person.as_deref()),
            none(),
        ]
    });
    holders.chain(delays).chain(waiters).collect()
}

impl Locks {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        match self.command {
            Some(Command::Revoke(revoke)) => return revoke.run(),
            Some(Command::Remove(remove)) => return remove.run(),
            None => {}
        }
        let mut all: Received<locks::Locks<'_>> = get(&self.target.client(), "/v1/locks")?;
        let prefix = self.prefix.unwrap_or_default();
        let wanted = all
            .take_items()
            .into_iter()
            .filter(|it| it.name().bytes().starts_with(prefix.as_bytes()));
        self.target.print(&Received::from_iter(wanted), |locks| {
            let head = ["LOCK", "STATE", "SESSION", "MODE", "TOKEN", "NAME", "VALUE"];
            let rows = locks.iter().flat_map(rows);
            let table = columns(&Vec::from_iter([head.map(String::from)].into_iter().chain(rows)));
            Vec::from_iter(table.lines().map(str::trim_start)).join("\n")
        })
    }
}

impl Revoke {
    /// Returns the session that is meant, with its token unless it only has a delay.
    fn target_session(&self, lock: &Lock<'_>) -> Result<(u64, Option<u64>), Failure> {
        let holders = lock.holders.iter().map(|it| (it.session, Some(it.token)));
        let all = Vec::from_iter(
            holders.chain(lock.delays.iter().flatten().map(|it| (it.session, None))),
        );
        let is_meant = |&(session, _): &(u64, _)| self.session.is_none_or(|meant| session == meant);
        let sessions = Vec::from_iter(all.iter().map(|(session, _)| cell(session))).join(", ");
        let held = format!("the lock {} is held by the sessions {sessions}", items::word(lock));
        match Vec::from_iter(all.into_iter().filter(is_meant))[..] {
            [target_session] => Ok(target_session),
            [] => Err(Failure::with_code(format!("{held}, and not by this one"), 3)),
            _ => Err(Failure::with_code(format!("{held}: name one of them"), 2)),
        }
    }

    fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let path = path_of(&self.name);
        let lock: Lock<'_> = get(&client, &path)?;
        let (session, token) = self.target_session(&lock)?;
        let name = items::word(&lock);
        // It cannot be read afterwards. Without the right to read it, the summary is shorter.
        let before: Session<'_> =
            get(&client, &format!("/v1/sessions/{session}")).unwrap_or_default();
        // The session may release the lock and take it again meanwhile.
        let query = Vec::from_iter(token.map(|token| number("token", token)));
        let path = format!("{path}/holders/{session}");
        let call = Call { query, ..Call::new("DELETE", &path) };
        let answer = client.call(&call)?.expect(&[200])?.json()?;
        self.target.print_done(&answer, |_| {
            let Some(token) = token else { return format!("ended the lock delay of {name}") };
            let done = format!("revoked {name} from session {session}, token {token}");
            if before.ends_with.as_ref().is_none_or(|lock| items::word(lock) != name) {
                return done;
            }
            let locks = before.locks.iter().flatten().map(items::word).filter(|lock| *lock != name);
            let keys = before.ephemeral_keys.iter().flatten().map(items::word);
            let lost = locks.map(|lock| format!("\nreleased {lock}"));
            let lost = String::from_iter(lost.chain(keys.map(|key| format!("\ndeleted {key}"))));
            let more = if before.more == Some(true) { "\nand more" } else { "" };
            format!("{done}; the session has ended{lost}{more}")
        })
    }
}

impl Remove {
    fn run(self) -> Result<(), Failure> {
        let path = format!("{}/waiters/{}", path_of(&self.name), self.session);
        let answer = self.target.client().call(&Call::new("DELETE", &path))?;
        let done = format!("session {} no longer waits", self.session);
        self.target.print_done(&answer.expect(&[200])?.json()?, |_| done)
    }
}
