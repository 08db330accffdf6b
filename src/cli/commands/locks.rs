//! `copycat locks`

use super::cluster::{cell, columns};
use crate::cli::http::client::{Call, Client, number, segment};
use crate::cli::output::items;
use crate::cli::{Failure, Target};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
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

fn get(client: &Client, path: &str) -> Result<Value, Failure> {
    client.call(&Call::new("GET", path))?.expect(&[200])?.json()
}

fn list<'a>(of: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    of[field].as_array().into_iter().flatten()
}

fn path_of(name: &OsString) -> String {
    format!("/v1/locks/{}", segment(name.as_bytes()))
}

fn name_of(lock: &Value) -> String {
    items::word(&json!({ "key": lock["lock"], "key_encoding": lock["lock_encoding"] }))
}

fn begins_with(lock: &Value, prefix: &[u8]) -> bool {
    let name = lock["lock"].as_str().unwrap_or_default();
    match lock["lock_encoding"] == "base64" {
        true => STANDARD.decode(name).is_ok_and(|name| name.starts_with(prefix)),
        false => name.as_bytes().starts_with(prefix),
    }
}

/// Returns the lines of a lock's holders, delays and waiters.
fn rows(lock: &Value) -> impl Iterator<Item = [String; 7]> {
    let leads = |it: &Value| it["mode"] == "exclusive" && it["value"].is_string();
    let holders =
        list(lock, "holders").map(move |it| (if leads(it) { "leads" } else { "holds" }, it));
    let delays = list(lock, "delays").map(|it| ("delay", it));
    holders.chain(delays).chain(list(lock, "queue").map(|it| ("waits", it))).map(|(state, it)| {
        let mode = match it["permits"].as_u64() {
            Some(permits) => format!("{permits}/{}", lock["limit"]),
            None => cell(&it["mode"]),
        };
        let [session, token, name] = ["session", "token", "name"].map(|field| cell(&it[field]));
        let value = items::value(it).unwrap_or("-".into());
        [name_of(lock), state.into(), session, mode, token, name, value]
    })
}

impl Locks {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        match self.command {
            Some(Command::Revoke(revoke)) => return revoke.run(),
            Some(Command::Remove(remove)) => return remove.run(),
            None => {}
        }
        let (all, prefix) =
            (get(&self.target.client(), "/v1/locks")?, self.prefix.unwrap_or_default());
        let wanted = list(&all, "locks").filter(|it| begins_with(it, prefix.as_bytes()));
        self.target.print(&wanted.cloned().collect(), |locks| {
            let head = ["LOCK", "STATE", "SESSION", "MODE", "TOKEN", "NAME", "VALUE"];
            let rows = locks.as_array().into_iter().flatten().flat_map(rows);
            let table = columns(&Vec::from_iter([head.map(String::from)].into_iter().chain(rows)));
            Vec::from_iter(table.lines().map(str::trim_start)).join("\n")
        })
    }
}

impl Revoke {
    /// Returns the holder or the delay that is meant.
    fn place<'a>(&self, lock: &'a Value) -> Result<&'a Value, Failure> {
        let all = Vec::from_iter(list(lock, "holders").chain(list(lock, "delays")));
        let is_meant = |it: &&Value| self.session.is_none_or(|session| it["session"] == session);
        let sessions = Vec::from_iter(all.iter().map(|it| cell(&it["session"]))).join(", ");
        let held = format!("the lock {} is held by the sessions {sessions}", name_of(lock));
        match Vec::from_iter(all.into_iter().filter(is_meant))[..] {
            [place] => Ok(place),
            [] => Err(Failure::with_code(format!("{held}, and not by this one"), 3)),
            _ => Err(Failure::with_code(format!("{held}: name one of them"), 2)),
        }
    }

    fn run(self) -> Result<(), Failure> {
        let (client, path) = (self.target.client(), path_of(&self.name));
        let lock = get(&client, &path)?;
        let (place, name) = (self.place(&lock)?, name_of(&lock));
        let (session, token) = (&place["session"], place["token"].as_u64());
        // It cannot be read afterwards. Without the right to read it, the summary is shorter.
        let before = get(&client, &format!("/v1/sessions/{session}")).unwrap_or_default();
        // The session may release the lock and take it again meanwhile.
        let query = Vec::from_iter(token.map(|token| number("token", token)));
        let path = format!("{path}/holders/{session}");
        let call = Call { query, ..Call::new("DELETE", &path) };
        let answer = client.call(&call)?.expect(&[200])?.json()?;
        self.target.print_done(&answer, |_| {
            let Some(token) = token else { return format!("ended the lock delay of {name}") };
            let done = format!("revoked {name} from session {session}, token {token}");
            if name_of(&before["ends_with"]) != name {
                return done;
            }
            let locks = list(&before, "locks").map(name_of).filter(|it| *it != name);
            let keys = list(&before, "ephemeral_keys").map(items::word);
            let lost = locks.map(|it| format!("\nreleased {it}"));
            let lost = String::from_iter(lost.chain(keys.map(|it| format!("\ndeleted {it}"))));
            let more = if before["more"] == true { "\nand more" } else { "" };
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
