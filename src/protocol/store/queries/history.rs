//! The history of keys: past reads, versions, differences and undo.
//!
//! Times are the leader's wall-clock time in milliseconds since the Unix epoch, to about a second.

use crate::Index;
use crate::changes::ChangeKind;
use crate::ranges::KeyRange;
use crate::store::Item;
use serde::{Deserialize, Serialize};

/// The maximum number of indexes in one undo.
pub const UNDO_INDEXES: usize = 10_000;

/// A command on the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Reverts changes. The output is [`Output::Undone`](crate::store::Output::Undone).
    Undo(Undo),
    /// Forgets the states before an index, and makes all servers rewrite their files without them.
    Compact(Index),
    /// Sets the size of the history in bytes. With `None`, the leader's own option applies.
    SetBudget(Option<u64>),
    /// Records that option. Only a leader logs this.
    SetDefaultBudget(u64),
    /// Records how far log time is behind the wall clock. Only a leader logs this.
    SetLag {
        /// The first index with this lag.
        from: Index,
        /// The lag in milliseconds.
        ms: i64,
    },
    /// Forgets all history, because a disk is full. Only a leader logs this.
    Clear,
    /// Forgets the changes through an index, because they are old. Only a leader logs this.
    Forget(Index),
    /// Works like `Compact` for one key. From here on, the commands need feature level 8.
    CompactKey {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The oldest index at which it stays readable.
        oldest: Index,
    },
    /// Empties the values that some changes of one such key have replaced. Only a leader logs this.
    Blank {
        /// The numbers of the changes.
        changes: Vec<u64>,
        /// The length of their key in bytes.
        key_bytes: u64,
    },
    /// Says that none is left, up to the `CompactKey` at an index. Only a leader logs this.
    Blanked(Index),
}

/// A query of the history. Each is answered by the [`Answer`] with its name, or by an [`Error`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Answers a `Get`, `Meta`, `Details`, `List`, `Scan` or `Count` from the state at an index.
    Past(Index, Box<super::Query>),
    /// Describes the history.
    Summary,
    /// Finds an index whose state was current at a time.
    IndexAt(u64),
    /// Lists changes, the newest first.
    Versions(Versions),
    /// Compares two states.
    Diff(Diff),
    /// Returns the effect that an undo would have, with up to this many of its steps.
    Preview(Undo, u64),
    /// Asks whether the history could hold a delete of the first so many keys of a range.
    Undoable(KeyRange, u64),
    /// Plans an undo from the old versions of keys, if the history no longer has its changes.
    Reversal(Undo),
    /// Lists only the `Versions` by the tokens with a name. It needs feature level 8.
    VersionsBy(Versions, String),
}

/// The answer to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The answer from a past state.
    Past(Box<super::Answer>),
    /// The extent of the history.
    Summary(Summary),
    /// The index.
    IndexAt(Index),
    /// A page of changes.
    Versions {
        /// The changes. Those of a single key end with the version that it had at `oldest`, and
        /// with the last ones before it.
        versions: Vec<Version>,
        /// The cursor of the next page; `None` on the last page.
        next: Option<u64>,
        /// The oldest readable index.
        oldest: Index,
    },
    /// A page of differences in key order. It may be short or empty although another follows.
    Diff {
        /// The keys whose value or media type differs.
        differences: Vec<Difference>,
        /// The key at which the next page begins; `None` on the last page.
        next: Option<Vec<u8>>,
    },
    /// The effect of the undo, and its first keys in order.
    Preview(Undone, Vec<(Vec<u8>, Step)>),
    /// The part of a delete that could be undone.
    Undoable {
        /// The number of keys that fit into the history.
        keys: u64,
        /// True if those are all.
        is_whole: bool,
    },
    /// The steps in key order. `None` if the history still has the changes, or the old versions
    /// lack some.
    Reversal(Option<Vec<Reversal>>),
}

/// The step of an undo for one key, as the old versions give it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reversal {
    /// The key.
    pub key: Vec<u8>,
    /// The effect.
    pub step: Step,
    /// The key as it is to be restored.
    pub item: Option<Item>,
    /// The version that the key must have; 0 if it must not exist.
    pub version: u64,
    /// The index of a later change, which is a conflict.
    pub conflict: Option<Index>,
}

/// The reason why an operation on the history had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Error {
    /// The state is not kept any more.
    Trimmed {
        /// The oldest readable index.
        oldest: Index,
    },
    /// The index has not been applied. A sequential read may get this from a server that lags.
    Future {
        /// The last applied index.
        latest: Index,
    },
    /// The cluster keeps no history until it uses feature level 5.
    NotFinalized,
    /// The index that is to be undone changed no key in the range.
    NothingToUndo,
    /// A key has changed since.
    Conflict {
        /// The key.
        key: Vec<u8>,
        /// The index of its next change.
        index: Index,
    },
    /// A preview has found that the undo would exceed a quota.
    Exceeded(crate::store::quotas::Exceeded),
    /// The cluster cannot undo several indexes at once until it uses feature level 6.
    NotAtomic {
        /// True if undoing one would not push the others out of the history.
        one_by_one: bool,
    },
}

/// The extent of the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The oldest readable index.
    pub oldest: Index,
    /// The time since which all states are readable.
    pub oldest_time: u64,
    /// The number of kept changes.
    pub changes: u64,
    /// Their size in bytes, as the budget and the memory quota count it.
    pub bytes: u64,
    /// The bytes of the replaced keys and values, which count towards the quota on stored bytes.
    pub stored_bytes: u64,
    /// The budget in bytes.
    pub budget: u64,
    /// True if [`Command::SetBudget`] has set it.
    pub is_set: bool,
}

/// The parameters of a list of changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The keys. See [`KeyRange::of_key`] for a single one.
    pub range: KeyRange,
    /// The `next` of the previous page.
    pub cursor: Option<u64>,
    /// The maximum number of changes.
    pub limit: u64,
    /// Include the values. They are empty otherwise.
    pub values: bool,
    /// List only the removals of keys that do not exist at present.
    pub only_deleted: bool,
}

/// One change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The index of the change.
    pub index: Index,
    /// Its time; `None` if the change is older than the history and than feature level 8.
    pub time: Option<u64>,
    /// Its kind.
    pub kind: ChangeKind,
    /// The name of the token that made it.
    pub author: Option<String>,
    /// The key as it was put or as it was removed, without a TTL.
    pub item: Item,
    /// The size of its value in bytes.
    pub size: u64,
}

/// The parameters of a comparison of two states.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diff {
    /// The keys. Its `start` takes the `next` of the previous page.
    pub range: KeyRange,
    /// The index of the first state.
    pub from: Index,
    /// The index of the second one, which may be the older; `None` for the index of the reply.
    pub to: Option<Index>,
    /// The maximum number of keys.
    pub limit: u64,
    /// Include the values. They are empty otherwise.
    pub values: bool,
}

/// A key in two states, without its TTL. It exists in at least one of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The key in the first state.
    pub from: Option<Item>,
    /// The key in the second state.
    pub to: Option<Item>,
}

/// The changes that are to be reverted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    /// Only keys in this range change.
    pub range: KeyRange,
    /// The indexes.
    pub scope: Scope,
}

/// The indexes that an undo reverts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// One index. Keys that merely expired beside its command stay away. The caller needs the right
    /// to write the keys of that index.
    Index(Index),
    /// All indexes after one. The caller needs the right to write the whole range.
    To {
        /// The index of the state to return to.
        index: Index,
        /// A change in the range after this index, such as that of a preview, is a conflict.
        unchanged_since: Option<Index>,
    },
    /// Several indexes in rising order, as if they were one. It needs feature level 6.
    Indexes(Vec<Index>),
    /// Like `Index`, but deleted ephemeral keys return to their sessions, if those are open.
    Revive(Index),
    /// Like `Indexes`, but a key that has changed since is skipped. It needs feature level 8.
    Unchanged(Vec<Index>),
}

impl Scope {
    /// Returns the indexes that it names.
    #[must_use]
    pub fn indexes(&self) -> &[Index] {
        match self {
            Self::Revive(index) | Self::Index(index) | Self::To { index, .. } => {
                std::slice::from_ref(index)
            }
            Self::Indexes(all) | Self::Unchanged(all) => all,
        }
    }

    /// Returns whether the indexes rise, and are neither none nor too many.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        (1..=UNDO_INDEXES).contains(&self.indexes().len())
            && self.indexes().is_sorted_by(|a, b| a < b)
    }
}

/// The effect of an undo on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// The key gets its old value and media type, and its whole TTL again.
    Restore,
    /// The key did not exist, and is deleted.
    Delete,
    /// The key stays as it is, because it has left its session or a session has created it since.
    /// With [`Scope::Unchanged`], any later change has this effect.
    Skip,
}

/// The number of keys for each [`Step`] of an undo.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Undone {
    pub restored: u64,
    pub deleted: u64,
    pub skipped: u64,
}
