//! A watch leaves out the keys that its session may not read. When it gains the right to some, it
//! gets [`Event::Resync`]. That does not depend on whether they changed, which would reveal it.

use super::{Watch, Watches};
use crate::{Event, KeyRange, Target};
use copycat_engine::machine::{Context, SessionId};
use copycat_protocol::access::{Access, Right, Rights, Space};

/// Returns whether a caller with these rights may get an event of its session.
pub(crate) fn may_get(event: &Event, rights: Rights<'_>) -> bool {
    match event {
        Event::Put { key, .. } | Event::Delete { key, .. } | Event::Expire { key, .. } => {
            rights.check(Space::Keys, key, Right::Read).is_ok()
        }
        // A holder must learn that it has lost a lock, whatever has become of its rights.
        Event::LockAcquired { .. } | Event::LockLost { .. } | Event::Resync { .. } => true,
    }
}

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
        for session in Vec::from_iter(self.by_session.keys().copied()) {
            let rights =
                [old, new].map(|table| table.rights_of(context.tokens_of(session), context.time()));
            if let [before, Ok(after)] = rights {
                self.resync_session(session, before.ok(), after, context);
            }
        }
    }

    /// Sends a resync to each watch of a session that sees more with the rights `after`.
    pub(crate) fn resync_session(
        &mut self,
        session: SessionId,
        before: Option<Rights<'_>>,
        after: Rights<'_>,
        context: &mut Context<Event>,
    ) {
        let Some(own) = self.by_session.get(&session).filter(|own| own.resyncs) else { return };
        for (&watch, Watch { target, .. }) in &own.watches {
            if before.is_none_or(|before| widens(target, before, after)) {
                let event = || Event::Resync { watch };
                self.resyncs.send(&self.by_session, session, Some(watch), event, context);
            }
        }
    }
}
