//! The entry that opens a session.

use crate::entries::Register;
use crate::{SessionId, numbered_fields};

numbered_fields! {
    /// The properties of a new session that [`Register`] lacks.
    pub struct SessionFields {
        /// The sessions that wait whenever this one does.
        1 => within: Vec<SessionId>,
    }
}

/// A [`Kind::Register`](crate::Kind::Register) entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The released view.
    pub view: Register,
    /// The other properties.
    pub fields: SessionFields,
}
