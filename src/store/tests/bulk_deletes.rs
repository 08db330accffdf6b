//! The removal of many keys at once.

use super::*;
use copycat_engine::sessions::Limits;
use copycat_protocol::access::MEMBER;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

const NAMES: &[&str] = &["", "k", "k0", "k1", "k12", "k2", "k25"];

proptest! {
    #[test]
    fn delete_of_a_prefix_equals_single_deletes(
        level in 4..=5_u32,
        bound in prop::option::of(0..9000_u64),
        readable in subsequence(NAMES, 0..4),
        watchers in vec((1..150_u64, 1..3000_u64, vec((select(NAMES), 0..4), 1..4)), 0..5),
    ) {
        let keys = (0..30).map(|n| format!("k{n:02}{}", "x".repeat(n / 29 * 300)).into_bytes());
        let condition = || Condition::Always;
        let single = keys.clone().map(|key| Command::Delete { key, condition: condition() });
        let whole = Command::DeletePrefix { prefix: "k".into(), limit: 99 };
        let [single, whole] = [Command::Batch(single.collect()), whole].map(|delete| {
            let (mut m, [first, _]) = rights::users(level);
            let apply = |m: &mut Machine, command: Command| {
                m.by_token(MEMBER, Kind::Command, &encode_operation(&command));
            };
            for key in keys.clone() {
                apply(&mut m, Command::Add { key, by: 1, ttl_ms: 9, condition: condition() });
            }
            // The user's token has the index before its first session.
            let (tokens, mut all) = ([first - 1, MEMBER].into_iter().cycle(), Vec::new());
            for (&(events, event_bytes, ref watches), token) in watchers.iter().zip(tokens) {
                let data = sessions::registration(Limits { events, event_bytes }, 0);
                let session = m.by_token(token, Kind::Register, &data);
                for &(name, kind) in watches {
                    let target = if kind == 0 { Target::Key } else { Target::Prefix }(name.into());
                    let watch = match kind {
                        1 => Command::Watch { target, values: false, limit: 9 },
                        _ => Command::Subscribe { target, values: false, limit: 9 },
                    };
                    m.apply_of(session, &watch);
                }
                all.push(session);
            }
            m.allow(&readable, Right::Read);
            if let Some(bytes) = bound {
                apply(&mut m, Command::BoundEvents { bytes });
            }
            let store = m.0.machine();
            assert_eq!((store.len(), store.watches.freeze().event_bound), (30, bound));
            apply(&mut m, delete);
            assert!(m.0.machine().is_empty());
            let (sessions, at) = (m.0.sessions(), m.0.applied());
            let batches: Vec<_> =
                all.iter().map(|&it| sessions.events(it, None, 9999, at)).collect();
            (batches, m.0.next_due(), m.0.machine().clone())
        });
        prop_assert_eq!(single, whole);
    }
}
