//! The application of changes to the state of a backup, which has no history and tells nobody.

use super::{Effect, Life, Limits, Version};
use crate::keys::record::Contents;
use crate::removals::Removed;
use crate::{
    Context, Event, Expiry, Meta, Record, Store, TimerData, decode_operation, encode_operation,
};
use copycat_engine::Payload;

fn expiry(key: &[u8], life: Life, context: &mut Context<Event>) -> Option<Expiry> {
    let (ttl_ms, due) = life?;
    let timer = context.schedule(due, encode_operation(&TimerData::Key(key.to_vec())));
    Some(Expiry { ttl_ms, timer })
}

impl Store {
    /// Releases all that a record had, which has left the keys.
    fn discard(&mut self, record: &Record, context: &mut Context<Event>) {
        record.meta().held().into_iter().for_each(|held| context.release(held));
        self.values.remove(record, context);
        self.uncount(record, Meta::default(), context);
    }

    /// Gives a key its last state. Its value stays in memory. Returns `None` if it lacks the value:
    /// it is to be kept and does not exist, or its value was lost before any file had it.
    pub fn amend(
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
                let (record, meta) = self.keys.get(key).map(|it| (it, it.meta()))?;
                if life.is_some() || meta.expiry.is_some() {
                    meta.expiry.into_iter().for_each(|before| context.cancel(before.timer));
                    let kept = record.with(Meta { expiry: expiry(key, life, context), ..meta });
                    self.insert(kept, meta.session);
                }
                None
            }
            Effect::Put(ref put) => {
                let Version { version, created_index, time, rewrites, life, .. } = *put;
                let expiry = expiry(key, life, context);
                let meta =
                    Meta { version, created_index, time, rewrites, expiry, ..Meta::default() };
                let author = put.author.map(|name| self.authors.0.named(name));
                let value = Contents::new(put.value.into(), Payload::copied);
                let record = Record::new(key, value, put.content_type, meta, author);
                self.sizes.add(&record);
                self.quotas.add(&record);
                self.keys.insert(record)
            }
        };
        replaced.inspect(|record| self.discard(record, context));
        Some(())
    }

    /// Removes the keys after one key and before another. `None` is no bound.
    pub fn discard_between(
        &mut self,
        (after, before): (Option<&[u8]>, Option<&[u8]>),
        context: &mut Context<Event>,
    ) {
        let all = self.keys.between(after.unwrap_or_default(), before);
        for record in Vec::from_iter(all.filter(|it| Some(it.key()) != after).cloned()) {
            self.keys.remove(record.key());
            self.discard(&record, context);
        }
    }

    /// Lets a wait from before the current index know that any key may have been removed since.
    pub fn forget_removals(&mut self, context: &Context<Event>) {
        self.removed = Removed::after(context.index());
    }

    /// Takes over the result of [`limits`](Self::limits). Returns `None` if it is malformed.
    pub fn set_limits(&mut self, bytes: &[u8]) -> Option<()> {
        let Limits { quotas, history } = decode_operation(bytes)?;
        self.quotas = quotas.recounted(&self.keys);
        self.history.set_lasting(history);
        Some(())
    }
}
