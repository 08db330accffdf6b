//! Random entries of all kinds, with limits so low that they are reached.

use super::dice::CLIENT;
use super::*;
use crate::Command;
use copycat_engine::sessions::{EndReason, KeepAlive, Keyed, Limits, Register, Unregister};
use copycat_engine::{Configuration, MemberStatus, Settings};
use copycat_protocol::access::{NewToken, Right, Role, Rule};
use copycat_protocol::format::Feature;
use copycat_protocol::store::history;

/// Returns the registration of a session whose queue takes so many events.
pub(super) fn registration(events: u64, lock_delay_ms: u64) -> Register {
    let (name, limits) = (CLIENT.into(), Limits { events, event_bytes: events * 100 });
    Register {
        timeout_ms: 1000,
        name,
        key: None,
        limits,
        window_ms: 500,
        lock_delay_ms,
        within: Vec::new(),
    }
}

/// Lets the role `user` write everything, except as these rules say.
pub(super) fn user_role(exception: Option<Rule>) -> AccessChange {
    let rules = Role::admin().rules.into_iter().chain(exception).collect();
    AccessChange::PutRole("user".into(), Role { rules, sessions: true, ..Role::default() })
}

pub(super) fn user_token(hash: u8, ttl_ms: u64) -> AccessChange {
    let (name, roles) = ("user".into(), vec!["user".into()]);
    AccessChange::CreateToken(NewToken { name, roles, ttl_ms, ..NewToken::admin([hash; 32]) })
}

impl Dice {
    /// Returns an encoded command that a leader would take from a client.
    pub(super) fn client_command(&mut self, session: SessionId, level: u32) -> Vec<u8> {
        loop {
            let command = match self.below(12) {
                0 if Feature::Extension.is_in(level) => encode_operation(&self.admin_command()),
                1..5 if Feature::Extension.is_in(level) => {
                    encode_operation(&self.extended_command(session))
                }
                5 if Feature::WholeRanges.is_in(level) => {
                    encode_operation(&self.whole_command(session))
                }
                _ => return encode_operation(&self.command(session)),
            };
            if traits(&command).is_some() {
                return command;
            }
        }
    }

    /// Returns an encoded command that a leader logs by itself.
    fn upkeep(&mut self, level: u32) -> Vec<u8> {
        let history = |command| encode_operation(&Command::History(command));
        match self.below(if Feature::Extension.is_in(level) { 6 } else { 3 }) {
            0 => encode_operation(&Command::Inline { keys: self.few(|it| it.name().into()) }),
            1 => encode_operation(&Command::Resync { sessions: self.few(Self::session) }),
            2 => encode_operation(&Command::BoundEvents { bytes: self.below(2000) }),
            3 => encode_operation(&Command::SetMemory { bytes: self.below(99_999) }),
            4 => history(history::Command::SetDefaultBudget(self.below(9999))),
            _ => history(history::Command::SetLag { from: self.index(), ms: 5000 }),
        }
    }

    pub(super) fn token(&mut self, world: &World) -> u64 {
        let tokens = world.executor.access().tokens().map(|it| it.id);
        self.pick(&tokens.chain([MEMBER]).collect::<Vec<_>>())
    }

    pub(super) fn idempotency_key(&mut self) -> String {
        let name = self.pick(&["x:", "y:", "x:;copycat-seq=", "y:;copycat-seq="]);
        format!("{name}{}", 1 + self.below(5))
    }

    fn access_change(&mut self, world: &World) -> AccessChange {
        let access = world.executor.access();
        let right = Some(self.pick(&[Right::None, Right::Read]));
        let role = user_role(Some(Rule { prefix: self.name(), keys: right, locks: right }));
        let unused = (2..).find(|&hash| access.find(&[hash; 32]).is_none()).unwrap();
        match self.below(12) {
            _ if !access.is_enabled() => AccessChange::Enable([1; 32]),
            _ if access.role("user").is_none() => role,
            0 => AccessChange::Disable,
            1 => AccessChange::Revoke(self.token(world)),
            2..6 => role,
            _ => user_token(unused, self.duration()),
        }
    }

    pub(super) fn configuration(&mut self, level: u32) -> Entry {
        let mut next = Configuration::bootstrap([(1 + self.below(2), String::new())]);
        let [key_bytes, session_answer_bytes] = [(); 2].map(|()| self.pick(&[20, 80, 9999]));
        next.settings = Some(Settings { key_bytes, session_answer_bytes, ..Settings::default() });
        for member in next.members.values_mut() {
            member.status = self.pick(&[MemberStatus::Available, MemberStatus::Unavailable]);
        }
        next.feature_level.used = level;
        Entry::new(Kind::Configuration, encode(&next))
    }

    pub(super) fn entry(&mut self, world: &World, level: u32) -> Entry {
        let (session, token) = (self.session(), self.token(world));
        let info = world.executor.sessions().info(session);
        let Some(info) = info.filter(|_| !self.one_in(4 * self.sessions.len() as u64)) else {
            let mut register = registration(self.pick(&[2, 6, 99]), self.duration());
            register.name.extend(self.one_in(4).then(|| format!(" (within {session})")));
            register.key = self.maybe(Self::idempotency_key);
            return Entry { sequence: token, ..Entry::new(Kind::Register, register.encode()) };
        };
        let command = Entry::command(session, self.client_command(session, level));
        match self.below(32) {
            0 if self.flip() => Entry::new(Kind::Initialize, Vec::new()),
            0 => self.configuration(level),
            1 => Entry::access(&self.access_change(world)),
            2 => Entry::command(0, self.upkeep(level)),
            3 | 4 => {
                let reason =
                    self.pick(&[EndReason::Closed, EndReason::TimedOut, EndReason::QueueFull]);
                let items = vec![Unregister { session, reason, last_keep_alive: info.kept_by }];
                Entry::new(Kind::Unregister, encode(&items))
            }
            5..8 => {
                let (sequence, event_index) = (self.below(info.sequence + 1), self.index());
                let (alive, server, poll) = (self.flip(), self.below(3), self.flip());
                let items = vec![KeepAlive { session, sequence, event_index, alive, server, poll }];
                Entry::new(Kind::KeepAlive, encode(&items))
            }
            8 | 9 => Entry::command(session, encode_operation(&self.watch_command())),
            10..15 => {
                let (key, window_ms) = (self.idempotency_key(), self.pick(&[200, 900]));
                let data = Keyed { key, operation: command.data, window_ms }.encode();
                Entry { kind: Kind::KeyedCommand, data, ..command }
            }
            15..22 => Entry { sequence: info.sequence + 1, ..command },
            22..26 => Entry { session: 0, sequence: token, ..command },
            _ => command,
        }
    }
}
