//! Adds a day of pieces to the backup of an empty cluster: `bench-day DIRECTORY`.

use copycat_backup::archive::{Link, Location, Name, Piece};
use copycat_backup::{Chunks, Draft};
use copycat_engine::machine::{Executor, encode_operation};
use copycat_engine::{Kind, LEVEL};
use copycat_protocol::access::MEMBER;
use copycat_storage::EntryRef;
use copycat_store::{Command, Condition, Store};
use copycat_testkit::Rng;
use std::path::PathBuf;
use std::{fs, io};

/// A piece every three seconds, with its puts, of so many keys.
const PIECES: u64 = 28_800;
const PUTS: u64 = 30;
const KEYS: u64 = 100_000;

fn main() -> io::Result<()> {
    let directory = PathBuf::from(std::env::args_os().nth(1).expect("a directory is given"));
    let base = Location::Directory(directory.clone()).open()?.list()?[0];
    let (mut state, mut rng) = (Executor::of_log(Store::default()), Rng::new(1));
    state.raise_level(LEVEL);
    state.skip_to(base.index, base.time_ms);
    let mut previous = Link::Backup(base);
    for time in (1..=PIECES).map(|n| base.time_ms + 3000 * n) {
        for _ in 0..PUTS {
            let data = &encode_operation(&Command::Put {
                key: format!("app/{}", rng.below(KEYS)).into(),
                value: format!("{:0100}", rng.next_u64()).into(),
                content_type: "text/plain".into(),
                ttl_ms: 0,
                ephemeral: false,
                keep: false,
                condition: Condition::Always,
            });
            let (index, kind, sequence) = (state.applied() + 1, Kind::Command as u8, MEMBER);
            let entry =
                EntryRef { index, term: 1, time, session: 0, sequence, kind, mode: 0, data };
            state.apply(entry).map_err(io::Error::other)?;
        }
        let mut draft = Draft::of(&state, previous).expect("the state is newer");
        let end = Name { index: draft.index(), time_ms: time, ..base };
        let piece = Piece { end, after: previous.end().index, server: 1 };
        let mut bytes = Chunks::new(|| Ok(draft.next(piece).expect("values are in memory")));
        io::copy(&mut bytes, &mut fs::File::create(directory.join(piece.to_string()))?)?;
        previous = Link::Piece(piece);
    }
    Ok(())
}
