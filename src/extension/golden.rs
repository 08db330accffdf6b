//! The bytes of stored values. A change here makes existing logs unreadable.

use crate::quotas::{Exceeded, Limit, Quota};
use crate::waits::{Host, Ticket};
use crate::{Command, Output, decode, encode};

#[test]
fn commands_keep_their_bytes() {
    let prefix = Quota::Prefix { prefix: b"a".to_vec(), bytes: None, keys: Some(3) };
    let sessions = Quota::Sessions { token: Some("b".into()), most: Some(4) };
    let ticket = Ticket { host: Host { server: 1, run: 2 }, number: 3 };
    for (command, bytes) in [
        (Command::SetQuota(Quota::Bytes(Some(9))), &[0xf0, 0, 0, 1, 9][..]),
        (Command::SetQuota(prefix), &[0xf0, 0, 1, 1, 97, 0, 1, 3]),
        (Command::SetQuota(sessions), &[0xf0, 0, 2, 1, 1, 98, 1, 4]),
        (Command::SetMemory { bytes: 7 }, &[0xf0, 1, 7]),
        (Command::Wait { ticket, request: vec![9] }, &[0xf0, 2, 1, 2, 3, 1, 9]),
        (Command::EndWait { lock: vec![9], session: 4, ticket }, &[0xf0, 3, 1, 9, 4, 1, 2, 3]),
        (Command::EndOrphans(ticket.host), &[0xf0, 4, 1, 2]),
    ] {
        assert_eq!(encode(&command), bytes, "{command:?}");
        assert_eq!(decode(bytes), Some(command));
    }
}

#[test]
fn outputs_keep_their_bytes() {
    assert_eq!([Output::Done, Output::TooManyQuotas].map(|it| encode(&it)), [[0xf0, 0], [0xf0, 1]]);
    let exceeded = Exceeded { limit: Limit::PrefixKeys(b"a".to_vec()), most: 2, used: 3 };
    assert_eq!(exceeded.encode(), [0xf1, 3, 1, 97, 2, 3]);
    assert_eq!(Exceeded::decode(&exceeded.encode()), Some(exceeded));
}

#[test]
fn history_commands_keep_their_bytes() {
    use crate::history::{Command as History, Error, Scope, Undo, Undone};
    let undo = |scope| History::Undo(Undo { range: Default::default(), scope });
    for (command, bytes) in [
        (undo(Scope::Index(7)), &[0, 0, 0, 0, 0, 7][..]),
        (undo(Scope::To { index: 7, unchanged_since: Some(8) }), &[0, 0, 0, 0, 1, 7, 1, 8]),
        (History::Compact(7), &[1, 7]),
        (History::SetBudget(Some(7)), &[2, 1, 7]),
        (History::SetDefaultBudget(7), &[3, 7]),
        (History::SetLag { from: 7, ms: -1 }, &[4, 7, 1]),
        (History::Clear, &[5]),
    ] {
        assert_eq!(encode(&Command::History(command)), [&[0xf0, 5], bytes].concat());
    }
    let undone = Output::Undone(Undone { restored: 7, deleted: 8, skipped: 9 });
    assert_eq!(encode(&undone), [0xf0, 2, 7, 8, 9]);
    let conflict = Output::HistoryError(Error::Conflict { key: vec![7], index: 8 });
    assert_eq!(encode(&conflict), [0xf0, 3, 4, 1, 7, 8]);
}
