//! Readers for the parts of a request: its path, parameters, headers and body.

pub(super) mod at;
pub(super) mod caller;
pub(super) mod conditions;
pub(super) mod cursor;
pub(super) mod fence;
pub(super) mod key;
pub(super) mod name;
pub(super) mod params;
pub(super) mod scan;
pub(super) mod size;
pub(super) mod value;
