//! The clients' writes of keys and tokens.

use super::{SECOND, World};
use crate::engine::machine::{StateMachine, encode_operation};
use crate::engine::sessions::Submit;
use crate::store::{Command, Condition, Store};
use copycat_protocol::access::{AccessChange, MEMBER, NewToken};
use copycat_sim::Nobody;

impl World {
    fn command(&mut self) -> Command {
        let rng = &mut self.cluster.rng;
        let (number, condition) = (rng.next_u64(), Condition::Always);
        let key = Vec::from(format!("{}/{}", rng.below(4), rng.below(8)));
        let ttl_ms = if rng.chance(1, 4) { rng.range(500, 9000) } else { 0 };
        let put = |key, repeat, ttl_ms| Command::Put {
            key,
            value: number.to_string().repeat(repeat).into(),
            content_type: format!("text/{}", number % 3),
            ttl_ms,
            ephemeral: false,
            keep: false,
            condition: Condition::Always,
        };
        match rng.below(16) {
            0 => Command::DeletePrefix { prefix: key[..2].into(), limit: 99 },
            1 | 2 => Command::Delete { key, condition },
            3 | 4 => Command::Touch { key, ttl_ms, condition },
            5 | 6 => Command::Batch(["pair/a", "pair/b"].map(|it| put(it.into(), 1, 0)).into()),
            7 | 8 => put(key, 100, ttl_ms),
            _ => put(key, 1, ttl_ms),
        }
    }

    pub(super) fn write(&mut self) {
        let Some(id) = self.any() else { return };
        let Some(state) = self.cluster.engine(id).executor::<Store>() else { return };
        let (is_enabled, last) =
            (state.access().is_enabled(), state.access().tokens().map(|it| it.id).last());
        let hash = std::array::from_fn(|_| self.cluster.rng.next_u64().to_le_bytes()[0]);
        let access = |change| Submit::Access(Box::new(change));
        let submit = match (self.cluster.rng.below(40), last) {
            (0..3, _) if !is_enabled => access(AccessChange::Enable(hash)),
            (0 | 1, _) => access(AccessChange::CreateToken(NewToken::admin(hash))),
            (2, Some(last)) => access(AccessChange::Revoke(last)),
            _ => {
                let command = self.command();
                let (operation, mode) = (encode_operation(&command).into(), Store::mode(&command));
                Submit::Command { operation, mode: mode as u8, session: 0, sequence: 0, key: None }
            }
        };
        self.cluster.ask(id, Nobody, crate::Request::Submit(submit.by(MEMBER)), 5 * SECOND);
    }
}
