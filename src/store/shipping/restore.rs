//! The application of changes to the state of a backup, which has no history and sends no events.

use super::{Effect, RunningTtl, Version};
use crate::Event;
use crate::keys::Keys;
use crate::keys::record::{Contents, Expiry, Meta, Record};
use crate::quotas::Quotas;
use crate::timers::TimerData;
use crate::values::Values;
use copycat_engine::Payload;
use copycat_engine::machine::{Context, encode_operation};

fn expiry(key: &[u8], life: RunningTtl, context: &mut Context<Event>) -> Option<Expiry> {
    let (ttl_ms, due) = life?;
    let timer = context.schedule(due, encode_operation(&TimerData::Key(key.to_vec())));
    Some(Expiry { ttl_ms, timer })
}

/// Changes the keys of a backup's state, without the history and the watches.
pub(super) struct Restorer<'a> {
    pub(super) keys: &'a mut Keys,
    pub(super) values: &'a mut Values,
    pub(super) quotas: &'a mut Quotas,
}

impl Restorer<'_> {
    /// Releases all that a record had, which has left the keys.
    fn discard(&mut self, record: &Record, context: &mut Context<Event>) {
        if let Some(held) = record.meta().held() {
            context.release(held);
        }
        self.values.remove(record, context);
        self.quotas.remove(record);
        self.keys.uncount(record, &record.meta(), Meta::default(), context);
    }

    /// See [`Store::apply_effect`](crate::Store::apply_effect).
    pub(super) fn apply_effect(
        &mut self,
        key: &[u8],
        effect: &Effect<'_>,
        context: &mut Context<Event>,
    ) -> Option<()> {
        let replaced = match *effect {
            Effect::Delete => self.keys.remove(key),
            Effect::Lost(version) => {
                let older = self.keys.get(key)?.version() != version;
                let Some(record) = older.then(|| self.keys.remove(key)) else { return Some(()) };
                record.inspect(|record| self.discard(record, context));
                return None;
            }
            Effect::Keep(life) => {
                let (record, meta) = self.keys.get(key).map(|record| (record, record.meta()))?;
                if life.is_some() || meta.expiry.is_some() {
                    if let Some(before) = meta.expiry {
                        context.cancel(before.timer);
                    }
                    let renewed = record.with(Meta { expiry: expiry(key, life, context), ..meta });
                    self.keys.replace(renewed, meta.session);
                }
                None
            }
            Effect::Put(ref put) => {
                let Version { version, created_index, time, rewrites, life, .. } = *put;
                let expiry = expiry(key, life, context);
                let meta =
                    Meta { version, created_index, time, rewrites, expiry, ..Meta::default() };
                let author = put.author.map(|name| self.keys.authors().named(name));
                let value = Contents::new(put.value.into(), Payload::copied);
                let record = Record::new(key, value, put.content_type, meta, author);

                self.quotas.add(&record);
                self.keys.add(record, 0)
            }
        };
        replaced.inspect(|record| self.discard(record, context));
        Some(())
    }

    /// See [`Store::discard_between`](crate::Store::discard_between).
    pub(super) fn discard_between(
        &mut self,
        after: Option<&[u8]>,
        before: Option<&[u8]>,
        context: &mut Context<Event>,
    ) {
        let all = self.keys.between(after.unwrap_or_default(), before);
        for record in Vec::from_iter(all.filter(|record| Some(record.key()) != after).cloned()) {
            self.keys.remove(record.key());
            self.discard(&record, context);
        }
    }
}
