//! Callers whose tokens are revoked, expire and lose their rights while their writes are on the
//! way.
//!
//! Each write sets a key of its own. A model reads the committed log, and the key must exist
//! exactly if its token was allowed to write at the index of its entry. In the end, exactly the
//! tokens that may still write can read.

use copycat_engine::machine::{StateMachine, decode_operation, encode_operation, operation};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_engine::{Engine, Kind};
use copycat_protocol::access::{ANONYMOUS, Access, AccessChange, MEMBER, NewToken, Role, TokenId};
use copycat_store::{Answer, Command, Condition, Query, Store};
use copycat_testkit::Rng;
use std::collections::BTreeMap;

const ROLE: &str = "tenant";
/// The counts of logged writes that were allowed, and that were not.
pub(crate) const KINDS: [&str; 2] = ["writes with a token", "writes logged behind their right"];

/// Returns an administrator's change and a write, which are to be sent together. `known` is the
/// table of any server.
pub(crate) fn requests(known: &Access, rng: &mut Rng) -> [Request; 2] {
    let tenants: Vec<TokenId> = known.tokens().skip(1).map(|token| token.id).collect();
    let token = tenants.get(rng.below(tenants.len().max(1) as u64) as usize).copied().unwrap_or(0);
    let mut hash = [0; 32];
    hash[..8].copy_from_slice(&rng.next_u64().to_le_bytes());
    let change = match rng.below(8) {
        _ if !known.is_enabled() => AccessChange::Enable(hash),
        0 => AccessChange::PutRole(ROLE.into(), Role::default()),
        1 | 2 => AccessChange::PutRole(ROLE.into(), Role::admin()),
        3 | 4 => AccessChange::Revoke(token),
        _ => {
            let ttl_ms = rng.below(2) * rng.below(500);
            let new = NewToken { roles: vec![ROLE.into()], ttl_ms, ..NewToken::admin(hash) };
            AccessChange::CreateToken(new)
        }
    };
    let name = format!("t/{token}/{}", rng.next_u64());
    let add =
        Command::Add { key: name.clone().into(), by: 1, ttl_ms: 0, condition: Condition::Always };
    let (operation, key) = (encode_operation(&add), rng.chance(1, 2).then_some(name));
    let write =
        Submit::Command { operation: operation.into(), mode: 0, session: 0, sequence: 0, key };
    [Submit::Access(Box::new(change)).by(MEMBER), write.by(token)].map(Request::Submit)
}

/// Compares a server's keys with its log. Returns the counts for [`KINDS`].
pub(crate) fn check(engine: &Engine) -> Result<[u64; 2], String> {
    let (mut is_on, mut role_writes, mut ends) = (false, None, BTreeMap::new());
    let (mut expected, mut counts, mut tenants) = (BTreeMap::new(), [0; 2], vec![ANONYMOUS]);
    for index in 1..=engine.applied() {
        let entry = engine.storage().get(index).map_err(|e| e.to_string())?.ok_or("a hole")?;
        match AccessChange::of_entry(entry.data).ok().filter(|_| entry.kind == Kind::Access as u8) {
            Some(AccessChange::Enable(_)) => is_on = true,
            Some(AccessChange::PutRole(_, role)) => role_writes = Some(!role.rules.is_empty()),
            Some(AccessChange::CreateToken(new)) if role_writes.is_some() => {
                tenants.push(index);
                ends.insert(
                    index,
                    if new.ttl_ms == 0 { u64::MAX } else { entry.time + new.ttl_ms },
                );
            }
            Some(AccessChange::Revoke(token)) => drop(ends.remove(&token)),
            _ => {}
        }
        let command = operation(&entry).and_then(|bytes| decode_operation(&bytes));
        let Some(Command::Add { key, .. }) = command else { continue };
        let key = String::from_utf8_lossy(&key).into_owned();
        let token: TokenId = key.split('/').nth(1).and_then(|id| id.parse().ok()).ok_or("no id")?;
        let is_live = ends.get(&token).is_some_and(|&end| entry.time < end);
        let allowed = !is_on || is_live && role_writes == Some(true);
        counts[usize::from(!allowed)] += 1;
        let first: &mut Option<u64> = expected.entry(key).or_default();
        *first = first.or(allowed.then_some(index));
    }
    let executor = engine.executor::<Store>().ok_or("no state")?;
    let query = encode_operation(&Query::Get { key: b"t".to_vec() });
    let answers = |token| engine.answer_now::<Store>(0, &[token], &query).is_some();
    for token in tenants.into_iter().filter(|_| is_on && answers(MEMBER)) {
        let is_live = ends.get(&token).is_some_and(|&end| executor.time() < end);
        if answers(token) != (is_live && role_writes == Some(true)) {
            return Err(format!("RIGHTS: a query of token {token} is judged wrongly"));
        }
    }
    let store = executor.machine();
    for (key, allowed) in expected {
        let Answer::Value { item, .. } = store.query(Query::Get { key: key.clone().into() }) else {
            return Err("no value".into());
        };
        let written = item.map(|item| item.version);
        if written != allowed {
            return Err(format!(
                "RIGHTS: {key} was written at {written:?}, allowed at {allowed:?}"
            ));
        }
    }
    Ok(counts)
}
