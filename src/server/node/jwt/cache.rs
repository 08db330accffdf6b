//! The JWTs that were verified, so that each costs one check of its signature.

use copycat_protocol::Index;
use copycat_protocol::access::Bearer;
use std::collections::HashMap;

/// The size of the JWTs of one generation in bytes, which is that of about 8,000.
const BYTES: usize = 8 << 20;

/// The end of a JWT's signature. Hashing all of it would take longer than hashing a secret.
type Tail = [u8; 24];
type Generation = HashMap<Tail, (Box<str>, Bearer)>;

/// A JWT is dropped if it is not used while a generation fills.
#[derive(Default)]
pub(super) struct Cache {
    /// The index of the table by which all were verified.
    table: Index,
    young: Generation,
    young_bytes: usize,
    old: Generation,
}

impl Cache {
    pub(super) fn get(&mut self, jwt: &str, table: Index) -> Option<Bearer> {
        let tail: &Tail = jwt.as_bytes().last_chunk().filter(|_| table == self.table)?;
        let find =
            |all: &Generation| Some(all.get(tail).filter(|cached| *cached.0 == *jwt)?.1.clone());
        if let Some(bearer) = find(&self.young) {
            return Some(bearer);
        }
        let bearer = find(&self.old)?;
        self.insert(jwt, table, bearer.clone());
        Some(bearer)
    }

    pub(super) fn insert(&mut self, jwt: &str, table: Index, bearer: Bearer) {
        if table != self.table {
            *self = Self { table, ..Self::default() };
        }
        if self.young_bytes >= BYTES {
            self.old = std::mem::take(&mut self.young);
            self.young_bytes = 0;
        }
        self.young_bytes += jwt.len();
        self.young.extend(jwt.as_bytes().last_chunk().map(|&tail| (tail, (jwt.into(), bearer))));
    }
}
