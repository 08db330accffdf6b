//! The names that most programs that embed Copycat use: `use copycat::prelude::*;`.

pub use crate::{
    Bincode, Client, Commit, CompactionMode, Consistency, Context, Durability, Frozen, Held, Json,
    Keys, LocalNetwork, MemberType, Persistence, Server, SessionId, SnapshotError, SnapshotReader,
    SnapshotWriter, StateMachine, Storage, Timer, TimerId,
};
