//! Random commands and queries of the history, the quotas, hosted waits and the etcd API.

use super::{Dice, SessionId};
use copycat_protocol::locks::NewSession;
use copycat_protocol::store::etcd::{
    self, Alarm, AlarmKind, Compare, Keys, Operation, Relation, Target,
};
use copycat_protocol::store::history::{self, Diff, Scope, Undo, Versions};
use copycat_protocol::store::import::Import;
use copycat_protocol::store::quotas::Quota;
use copycat_protocol::store::waits::{Host, Ticket};
use copycat_protocol::store::{Command, Query};

impl Dice {
    /// Returns a command that needs no right to the cluster.
    pub(super) fn extended_command(&mut self, session: SessionId) -> Command {
        match self.below(17) {
            14 | 15 => {
                let (lock, mode, wait_ms) = (self.name(), self.mode(), self.duration());
                let request = Command::Acquire { lock, mode, wait_ms, queue: false }.into();
                let session = NewSession {
                    ttl_ms: 1000,
                    lock_delay_ms: self.duration(),
                    ..NewSession::default()
                };
                Command::LockInNewSession { session, ticket: self.maybe(Self::ticket), request }
            }
            16 => {
                let (key, value, ttl_ms) = (self.name(), self.value(), self.duration());
                let (content_type, ephemeral, condition) =
                    (String::new(), false, crate::Condition::Always);
                Command::Put { key, value, content_type, ttl_ms, ephemeral, keep: true, condition }
            }
            0..3 => Command::History(history::Command::Undo(self.undo())),
            3 | 4 => {
                let lock = self.name();
                let request = self.lock_request(lock, session).into();
                Command::Wait { ticket: self.ticket(), request }
            }
            5 => Command::Etcd(etcd::Command::Grant { id: self.lease(), ttl: 5 }),
            6 => Command::Etcd(etcd::Command::Revoke(self.lease())),
            7 if self.flip() => Command::Etcd(etcd::Command::KeepAlives(self.few(Self::lease))),
            7 => Command::Etcd(etcd::Command::KeepAlive(self.lease())),
            8 if self.one_in(4) => Command::Acknowledge { keys: self.few(Self::idempotency_key) },
            _ => Command::Etcd(etcd::Command::Kv(self.etcd_operation(true))),
        }
    }

    /// Returns a command of feature level 8.
    pub(super) fn whole_command(&mut self, session: SessionId) -> Command {
        use crate::Operation as O;
        let operation = |dice: &mut Self| match (dice.below(4), dice.name(), dice.value()) {
            (0, ..) => O::DeleteAll { range: dice.range() },
            (1, ..) => O::ListAll(dice.scan()),
            (2, key, value) => O::Put { key, value, content_type: String::new(), ttl_ms: 0 },
            (_, key, value) => O::PutKeeping { key, value, content_type: String::new(), ttl_ms: 0 },
        };
        match self.below(6) {
            4 | 5 => Command::Import(self.import()),
            0 => Command::DeleteAll { range: self.range() },
            1 => Command::Batch(vec![self.whole_command(session), self.command(session)]),
            _ => Command::Transaction {
                condition: crate::Predicate::Exists { key: self.name(), exists: self.flip() },
                then: self.few(operation),
                otherwise: self.few(operation),
                max_bytes: 9999,
            },
        }
    }

    fn import(&mut self) -> Import {
        use crate::Condition::{Absent, Always};
        let (range, condition) = (self.range(), self.pick(&[Always, Always, Absent]));
        let keys = std::collections::BTreeSet::from_iter((0..4).map(|_| self.name()));
        let put = |key| Command::Put {
            key,
            value: self.value(),
            content_type: String::new(),
            ttl_ms: self.duration(),
            ephemeral: false,
            keep: false,
            condition: condition.clone(),
        };
        let puts = keys.into_iter().filter(|key| range.contains(key)).map(put).collect();
        let unchanged_since = self.one_in(3).then(|| self.index());
        Import { range, puts, prune: self.flip(), unchanged_since }
    }

    /// Returns a command that affects all callers.
    pub(super) fn admin_command(&mut self) -> Command {
        let (bytes, most) = (self.maybe(|it| 100 + it.below(900)), self.maybe(|it| it.below(6)));
        let (ticket, alarm) = (self.ticket(), Alarm { kind: AlarmKind::NoSpace, member: 1 });
        match self.below(9) {
            0 => Command::SetQuota(Quota::Bytes(bytes)),
            1 => Command::SetQuota(Quota::Prefix { prefix: self.prefix(), bytes, keys: most }),
            2 => Command::SetQuota(Quota::Sessions { token: self.maybe(|_| "user".into()), most }),
            3 => Command::EndWait { lock: self.name(), session: self.session(), ticket },
            4 if self.flip() => Command::Abandon { lock: self.name(), ticket },
            4 => Command::EndOrphans(ticket.host),
            5 if self.flip() => Command::History(history::Command::Compact(self.index())),
            5 => {
                let (key, oldest) = (self.name(), self.index());
                Command::History(history::Command::CompactKey { key, oldest })
            }
            6 => Command::History(history::Command::SetBudget(bytes.map(|it| it * 8))),
            7 => Command::Etcd(etcd::Command::Compact(self.revision())),
            _ => Command::Etcd(etcd::Command::Alarm { alarm, is_raised: self.one_in(3) }),
        }
    }

    pub(super) fn extended_query(&mut self) -> Query {
        let (range, index, limit) = (self.range(), self.index(), self.pick(&[1, 99]));
        let (values, only_deleted) = (self.flip(), self.one_in(4));
        Query::History(match self.below(18) {
            16 => return Query::Details { key: self.name(), value: values },
            17 => {
                let versions = Versions { range, cursor: None, limit, values, only_deleted };
                history::Query::VersionsBy(versions, self.pick(&["admin", "user"]).into())
            }
            14 => history::Query::Reversal(self.undo()),
            15 => return Query::Import(self.import()),
            0 | 1 => history::Query::Past(index, self.key_query().into()),
            2 => history::Query::Versions(Versions {
                range,
                cursor: None,
                limit,
                values,
                only_deleted,
            }),
            3 => history::Query::Diff(Diff { range, from: index, to: None, limit, values }),
            4 => history::Query::Preview(self.undo(), limit),
            5 => history::Query::IndexAt(1000 + self.below(3000)),
            6 if self.flip() => history::Query::Undoable(range, limit),
            6 => history::Query::Summary,
            7 if self.flip() => {
                let (lock, session) = (self.name(), self.session());
                return self.pick(&[Query::Waited { lock, session }, Query::OwnLock { session }]);
            }
            7 => return Query::Quotas,
            8 => return Query::HasOrphans(self.ticket().host),
            9 => {
                let (lock, session, mode) = (self.name(), self.session(), self.mode());
                return Query::Wait { lock, session, mode, index, server: 1, is_due: self.flip() };
            }
            _ => return Query::Etcd(self.etcd_query()),
        })
    }

    fn ticket(&mut self) -> Ticket {
        Ticket { host: Host { server: 1, run: self.below(2) }, number: 1 }
    }

    pub(super) fn undo(&mut self) -> Undo {
        let (range, index) = (self.range(), self.index());
        let to = Scope::To { index, unchanged_since: self.one_in(4).then(|| self.index()) };
        let several = self.pick(&[Scope::Indexes, Scope::Unchanged])(vec![index, index + 1]);
        let single = self.pick(&[to, Scope::Index(index), Scope::Revive(index)]);
        Undo { range, scope: if self.one_in(5) { several } else { single } }
    }

    fn lease(&mut self) -> i64 {
        self.pick(&[1, 2])
    }

    fn revision(&mut self) -> i64 {
        self.index().cast_signed()
    }

    fn etcd_keys(&mut self) -> Keys {
        Keys { key: self.name(), range_end: self.pick(&["", "", "\0", "c", "b0"]).into() }
    }

    fn etcd_put(&mut self, key: Vec<u8>) -> Operation {
        let (value, lease) = (self.value(), self.maybe(Self::lease).unwrap_or(0));
        let (ignore_value, ignore_lease) = (self.one_in(6), lease == 0 && self.one_in(4));
        let value = if ignore_value { Vec::new() } else { value };
        let prev_kv = self.flip();
        Operation::Put(etcd::Put { key, value, lease, prev_kv, ignore_value, ignore_lease })
    }

    fn compare(&mut self) -> Compare {
        let targets = [
            Target::Version(0),
            Target::Mod(self.revision()),
            Target::Create(self.revision()),
            Target::Lease(self.lease()),
            Target::Value(self.value()),
        ];
        let result = self.pick(&[Relation::Equal, Relation::Greater]);
        Compare { keys: self.etcd_keys(), result, target: self.pick(&targets) }
    }

    fn etcd_operation(&mut self, writes: bool) -> Operation {
        let keys = self.etcd_keys();
        match self.below(7) {
            0 | 1 => Operation::Txn {
                compare: self.few(Self::compare),
                success: self.few(|it| it.etcd_operation(writes)),
                failure: self.few(|it| it.etcd_operation(writes)),
            },
            2..5 if writes => self.etcd_put(keys.key),
            5 if writes => Operation::Delete { keys, prev_kv: self.flip() },
            _ => Operation::Range(etcd::Range {
                keys,
                revision: if self.one_in(4) { self.revision() } else { 0 },
                count_only: self.one_in(4),
                keys_only: self.one_in(4),
                ..etcd::Range::default()
            }),
        }
    }

    fn etcd_query(&mut self) -> etcd::Query {
        let (keys, start) = (self.etcd_keys(), self.revision());
        match self.below(5) {
            0 => etcd::Query::Events { keys, start, prev_kv: self.flip(), bytes: 9999 },
            1 => etcd::Query::TimeToLive { id: self.lease(), keys: !self.one_in(4) },
            2 => etcd::Query::Leases,
            _ => etcd::Query::Kv(self.etcd_operation(false)),
        }
    }
}
