//! The search for data in saved answers and queued events, which no command can erase: without its
//! answer, a retry would be applied twice.

use super::{Outcome, Sessions};
use copycat_protocol::sessions::{Answer, Copies};

impl Sessions {
    /// Returns a function that finds the encoded outputs and events that have some data, in the
    /// present state at a log time. It may take long.
    pub fn copies<O, E>(
        &self,
        time: u64,
        in_output: O,
        in_event: E,
    ) -> impl FnOnce() -> Copies + Send + use<O, E>
    where
        O: Fn(&[u8]) -> bool + Send,
        E: Fn(&[u8]) -> bool + Send,
    {
        let keys = self.keys.freeze();
        let open = self.open.clone();
        move || {
            let has_it = |answer: &Answer| match &answer.outcome {
                Outcome::Output(bytes) => in_output(bytes),
                _ => false,
            };
            let ends = keys.answers().filter(|(answer, _)| has_it(answer)).map(|(_, end)| end);
            let holders = open.iter().filter(|(_, session)| {
                session.answers().any(has_it) || session.events.all().any(|event| in_event(&event))
            });
            Copies {
                expire_in_ms: ends.max().map(|end| end.saturating_sub(time)),
                sessions: holders.map(|(&id, _)| id).collect(),
            }
        }
    }
}
