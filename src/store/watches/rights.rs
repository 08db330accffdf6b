//! A watch leaves out the keys that its session may not read. When it gains the right to some, it
//! gets [`Event::Resync`]. That does not depend on whether they changed, which would reveal it.

use crate::{Context, Event, KeyRange, Store, Target};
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
        let ((had, old), (has, new)) = (before.around(name), after.around(name));
        if has && !had {
            return true;
        }
        next = old.behind.into_iter().chain(new.behind).min();
    }
    false
}

impl Store {
    /// Sends a resync to each watch that sees more with the second table than with the first.
    pub(crate) fn resync_widened(&mut self, tables: [&Access; 2], context: &mut Context<Event>) {
        // A token never changes its list of roles.
        if tables[0].roles().eq(tables[1].roles()) {
            return;
        }
        for (&session, part) in self.parts.iter().filter(|(_, part)| part.resyncs) {
            let rights = tables.map(|table| table.rights(context.owner(session), context.time()));
            let [before, Ok(after)] = rights else { continue };
            for (&watch, (target, _)) in &part.watches {
                if before.ok().is_none_or(|before| widens(target, before, after)) {
                    let (to, event) = ((session, Some(watch)), || Event::Resync { watch });
                    self.watches.resyncs.send(&self.parts, to, event, context);
                }
            }
        }
    }
}
