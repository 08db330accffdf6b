//! A role with all of its rights.

use crate::access::Role;
use crate::numbered_fields;
use bincode::{Decode, Encode};

numbered_fields! {
    /// The rights that [`Role`] lacks.
    pub struct RoleFields {
        /// The right to take and download backups.
        1 => backup: bool,
    }
}

/// All rights of a role.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Grant {
    /// The rights to keys, locks, sessions and the cluster.
    pub role: Role,
    /// The other rights.
    pub fields: RoleFields,
}
