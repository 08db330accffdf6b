//! `copycat compact`

use crate::cli::commands::cluster::disks;
use crate::cli::http::client::{Call, Client, number};
use crate::cli::http::moment::HISTORY;
use crate::cli::output::out;
use crate::cli::{Failure, Target};
use base64::prelude::{BASE64_STANDARD as STANDARD, Engine};
use clap::Args;
use copycat_api::cluster::ClusterView;
use copycat_api::history::VersionPage;
use copycat_api::undo::{CompactResult, RemainingCopies};
use serde_json::json;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};

/// The time for which a full or damaged disk may hold up an erasure, and anything else.
const ERASURE_TIMEOUTS: [Duration; 2] = [Duration::from_secs(15), Duration::from_secs(15 * 60)];

#[derive(Args)]
#[command(after_help = "Without --key, this applies to all keys. It cannot be undone. Current \
    values stay. To remove a secret, delete or replace it, and give the index of that change, \
    which `copycat history KEY` shows. The command ends when its bytes have left the files of all \
    running members, and fails if one cannot erase them. With --key, it also fails while saved \
    responses or queued events have them, and says when to run it again. They stay in earlier \
    backups.\n\nExample:\n  copycat compact 1234 --key app/password")]
pub(in crate::cli) struct Compact {
    /// Oldest index that stays readable
    index: u64,
    /// Erase only the past of this key
    #[arg(long)]
    key: Option<OsString>,
    #[command(flatten)]
    target: Target,
}

impl Compact {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let mut body = json!({ "index": self.index });
        if let Some(key) = &self.key {
            warn_if_unknown(&client, key.as_bytes());
            body["key"] = STANDARD.encode(key.as_bytes()).into();
            body["key_encoding"] = "base64".into();
        }
        let body = Some(body.to_string().into_bytes());
        let call = Call { body, ..Call::new("POST", "/v1/compact") };
        let answer = client.call(&call)?.expect(&[200])?.received::<CompactResult>()?;
        await_erasure(&client, answer.index)?;
        if self.key.is_some() {
            check_copies(answer.copies.as_ref())?;
        }
        let of = if self.key.is_some() { " of this key" } else { "" };
        out::note("backups and exports from before now still have the erased values");
        self.target.print_done(&answer, |it| format!("oldest readable index{of}: {}", it.oldest))
    }
}

/// A mistyped key would leave the secret where it is. The erasure runs all the same, because the
/// files may have values that the history has lost.
fn warn_if_unknown(client: &Client, key: &[u8]) {
    let query = vec![("key", key.to_vec()), ("values", "none".into()), number("limit", 1)];
    let answer = client
        .call(&Call { query, ..Call::new("GET", HISTORY) })
        .and_then(|it| it.parse::<VersionPage<'_>>());
    if answer.is_ok_and(|it| it.versions.is_empty()) {
        out::note("warning: the history has no version of this key: check its name");
    }
}

/// Fails if saved responses or queued events may have an erased value.
fn check_copies(copies: Option<&RemainingCopies>) -> Result<(), Failure> {
    let Some(RemainingCopies { expire_in_ms, sessions }) = copies else {
        return Err(Failure::new(
            "the history is compacted, but this server cannot tell whether saved responses have \
             the value: run this again at an upgraded member that holds the data",
        ));
    };
    let expiry = expire_in_ms.map(|ms| {
        let time = humantime::format_duration(Duration::from_secs(ms / 1000 + 2));
        format!("in {time}, when the saved responses to an Idempotency-Key have expired")
    });
    let holders = (!sessions.is_empty()).then(|| {
        let ids = Vec::from_iter(sessions.iter().map(u64::to_string)).join(", ");
        format!("once these sessions have acknowledged their responses and events, or ended: {ids}")
    });
    let when = Vec::from_iter(expiry.into_iter().chain(holders)).join(", and ");
    if when.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the history is compacted, but the servers' files and new backups still have copies of the \
         value: run this again {when}"
    )))
}

/// Waits until the running members have erased what the compact at an index has removed.
fn await_erasure(client: &Client, index: u64) -> Result<(), Failure> {
    let begun = Instant::now();
    let mut unhindered = Instant::now();
    loop {
        let view: ClusterView =
            client.call(&Call::new("GET", "/v1/cluster"))?.expect(&[200])?.parse()?;
        let members = view.members.iter();
        let (running, stopped): (Vec<_>, Vec<_>) = members
            .filter(|it| it.member_type != "reserve")
            .partition(|it| it.status == "available");
        let all =
            disks::of(&client.call(&Call::new("GET", "/v1/server"))?.expect(&[200])?.parse()?);
        let open = Vec::from_iter(running.iter().filter_map(|member| {
            let disk = all.iter().find(|disk| member.id == disk.server);
            let is_open = disk.is_none_or(|disk| disk.erased_index < index);
            is_open.then_some((member.id, disk))
        }));
        let Some((waiting, _)) = open.first() else {
            for member in stopped {
                out::note(format!("server {} is down, and erases when it is back", member.id));
            }
            return Ok(());
        };
        let obstacle = open.iter().filter_map(|it| it.1).find_map(|disk| {
            disks::damage(disk).next().or_else(|| disk.full.then(|| disk.complaint()))
        });
        let why = match obstacle {
            Some(why) => (unhindered.elapsed() >= ERASURE_TIMEOUTS[0]).then_some(why),
            None => {
                unhindered = Instant::now();
                (begun.elapsed() >= ERASURE_TIMEOUTS[1])
                    .then(|| format!("server {waiting} is not done"))
            }
        };
        if let Some(why) = why {
            return Err(Failure::new(format!(
                "the history is compacted, but its values are still in the files: {why}; the \
                 erasure goes on when it can"
            )));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}
