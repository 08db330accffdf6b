//! Random requests. One seed gives two servers the same ones, each in its own revisions.

use copycat_etcd::messages::*;
use copycat_testkit::Rng;

/// etcd's sort keeps the order of equal items only if there are few.
const KEYS: [&[u8]; 6] = [b"a", b"a\0", b"a/b", b"b", b"c", b"\xff"];

pub struct Requests {
    pub rng: Rng,
    /// The server's revisions so far, from 1 on.
    pub revisions: Vec<i64>,
    /// True once the current transaction has a nested put.
    has_nested_put: bool,
}

impl Requests {
    pub fn new(seed: u64) -> Self {
        Self { rng: Rng::new(seed), revisions: vec![1], has_nested_put: false }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64).try_into().unwrap()
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    pub fn one_in(&mut self, count: u64) -> bool {
        self.rng.chance(1, count)
    }

    pub fn latest(&self) -> i64 {
        *self.revisions.last().unwrap()
    }

    fn past(&mut self) -> i64 {
        let reach = self.pick(&[2, 6, 12, 60]).min(self.revisions.len());
        let back = self.below(reach);
        self.revisions[self.revisions.len() - 1 - back]
    }

    pub fn revision(&mut self) -> i64 {
        if self.one_in(6) { self.pick(&[0, 0, -1, -2, 1 << 40]) } else { self.past() }
    }

    fn rare_revision(&mut self, one_in: u64) -> i64 {
        if self.one_in(one_in) { self.revision() } else { 0 }
    }

    pub fn lease(&mut self) -> i64 {
        self.pick(&[1, 2, i64::MAX])
    }

    fn key(&mut self) -> Vec<u8> {
        if self.one_in(100) { Vec::new() } else { self.pick(&KEYS).into() }
    }

    fn range_end(&mut self) -> Vec<u8> {
        self.pick(&["", "", "", "\0", "\0", "b", "c", "d"]).into()
    }

    fn value(&mut self) -> Vec<u8> {
        vec![self.pick(b"xy"); self.pick(&[0, 1, 1, 1, 2, 70])]
    }

    pub fn range(&mut self) -> RangeRequest {
        RangeRequest {
            key: if self.one_in(4) { vec![0] } else { self.key() },
            range_end: self.range_end(),
            limit: self.pick(&[0, 0, 1, 2, 3, -1]),
            revision: self.rare_revision(3),
            sort_order: self.pick(&[0, 1, 2]),
            sort_target: self.pick(&[0, 0, 1, 2, 3, 4]),
            serializable: self.one_in(3),
            keys_only: self.one_in(5),
            count_only: self.one_in(8),
            min_mod_revision: self.rare_revision(9),
            max_mod_revision: self.rare_revision(9),
            min_create_revision: self.rare_revision(9),
            max_create_revision: self.rare_revision(9),
        }
    }

    pub fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.one_in(9), self.one_in(9));
        PutRequest {
            key: self.key(),
            value: if ignore_value && !self.one_in(6) { Vec::new() } else { self.value() },
            lease: if self.one_in(4) { self.lease() } else { 0 },
            prev_kv: self.one_in(2),
            ignore_value,
            ignore_lease,
        }
    }

    pub fn delete(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest { key: self.key(), range_end: self.range_end(), prev_kv: self.one_in(2) }
    }

    fn compare(&mut self) -> Compare {
        let (result, target) = (self.pick(&[0, 1, 2, 3]), self.pick(&[0, 1, 2, 3, 4]));
        let (key, range_end) = (self.key(), self.range_end());
        let mut compare = Compare { result, target, key, range_end, ..Compare::default() };
        // The operand may be missing, or belong to another target.
        match if self.one_in(10) { self.pick(&[0, 3, 5]) } else { target } {
            0 => compare.version = Some(self.pick(&[0, 1, 2, 3])),
            1 => compare.create_revision = Some(self.revision()),
            2 => compare.mod_revision = Some(self.revision()),
            3 => compare.value = Some(self.value()),
            4 => compare.lease = Some(self.pick(&[0, 1, 2])),
            _ => {}
        }
        compare
    }

    /// This avoids the deletes that slip through etcd's check for duplicates. With those, etcd
    /// reports two events for one key where Copycat reports the net change.
    fn operation(&mut self, depth: usize) -> RequestOp {
        let mut operation = RequestOp::default();
        match self.below(8) {
            0..3 => {
                self.has_nested_put |= depth > 0;
                operation.request_put = Some(self.put());
            }
            3 if depth == 0 || !self.has_nested_put => {
                let mut delete = self.delete();
                delete.range_end.retain(|&byte| byte != 0);
                operation.request_delete_range = Some(delete);
            }
            4 | 5 if depth < 2 => operation.request_txn = Some(self.txn(depth + 1)),
            _ => operation.request_range = Some(self.range()),
        }
        operation
    }

    pub fn txn(&mut self, depth: usize) -> TxnRequest {
        // Beside a second flaw, Copycat reports an empty operation and etcd the earlier of the two.
        if depth == 0 && self.one_in(100) {
            return TxnRequest { failure: vec![RequestOp::default()], ..TxnRequest::default() };
        }
        self.has_nested_put &= depth > 0;
        let compare = match self.one_in(50) {
            true => vec![self.compare(); 125 + self.below(5)],
            false => (0..self.pick(&[0, 1, 1, 1, 2])).map(|_| self.compare()).collect(),
        };
        let mut branch = || (0..self.below(4)).map(|_| self.operation(depth)).collect();
        TxnRequest { compare, success: branch(), failure: branch() }
    }

    pub fn watch(&mut self) -> WatchCreateRequest {
        let starts = [0, self.latest() + 1, self.past(), self.past()];
        WatchCreateRequest {
            key: self.pick(&KEYS).into(),
            range_end: self.range_end(),
            start_revision: self.pick(&starts),
            filters: self.pick(&[None, None, Some(0), Some(1)]).into_iter().collect(),
            prev_kv: self.one_in(2),
            watch_id: self.pick(&[0, 7]),
            fragment: self.one_in(4),
            progress_notify: false,
        }
    }
}
