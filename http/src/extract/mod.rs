//! Readers for the parts of a request: its path, parameters, headers and body.
//!
//! They check the syntax and the limits of each part, and answer a mistake with a problem that
//! names it. They submit nothing to the cluster.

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
