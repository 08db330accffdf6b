//! A watch leaves out the keys that its session may not read. When it gains the right to some, it
//! gets [`Event::Resync`]. That does not depend on whether they changed, which would reveal it.

use super::{Watch, Watches};
use crate::{Event, KeyRange, Target};
use copycat_engine::machine::Context;
use copycat_protocol::access::{Access, Right, Rights, Space};

/// Returns whether a target has a name that may be read with the rights `after`, but not `before`.
fn widens(target: &Target, before: Rights<'_>, after: Rights<'_>) -> bool {
    let prefix = match target {
        Target::Prefix(prefix) => prefix,
        Target::Key(key) => {
            let reads = |rights: Rights<'_>| rights.check(Space::Keys, key, Right::Read).is_ok();
            return reads(after) && !reads(before);
        }
    };
    let range = KeyRange::of_prefix(prefix.clone());
    let Ok(after) = after.visible(Space::Keys, &range) else { return false };
    let Ok(before) = before.visible(Space::Keys, &range) else { return true };
    let mut next = Some(prefix.as_slice());
    while let Some(name) = next.filter(|name| name.starts_with(prefix)) {
        let (had, old) = before.around(name);
        let (has, new) = after.around(name);
        if has && !had {
            return true;
        }
        next = old.behind.into_iter().chain(new.behind).min();
    }
    false
}

impl Watches {
    /// Sends a resync to each watch that sees more with the `new` table than with the `old` one.
    pub(crate) fn resync_widened(
        &mut self,
        old: &Access,
        new: &Access,
        context: &mut Context<Event>,
    ) {
        // A token never changes its list of roles.
        if old.roles().eq(new.roles()) {
            return;
        }
        for (&session, own) in self.by_session.iter().filter(|(_, own)| own.resyncs) {
            let rights =
                [old, new].map(|table| table.rights(context.owner(session), context.time()));
            let [before, Ok(after)] = rights else { continue };
            for (&watch, Watch { target, .. }) in &own.watches {
                if before.ok().is_none_or(|before| widens(target, before, after)) {
                    let event = || Event::Resync { watch };
                    self.resyncs.send(&self.by_session, session, Some(watch), event, context);
                }
            }
        }
    }
}
