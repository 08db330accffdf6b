//! Commands that change a key by what it has, or create a key of its own.

use crate::command::puts;
use crate::{Context, Event, Keys, Life, Meta, Output, Store, Value, expiry};
use copycat_protocol::format::Feature;

/// The media type of a number that a command creates.
pub(crate) const NUMBER: &str = "text/plain; charset=utf-8";

/// Maximum size of a number in bytes, with the white space around it. Longer values are not even
/// looked at, because a transaction may compare one with thousands of numbers.
const NUMBER_BYTES: usize = 64;

/// Returns the decimal integer of a value. White space around it does not matter: many programs end
/// their output with a newline.
pub(crate) fn number(value: &[u8]) -> Option<i64> {
    if value.len() > NUMBER_BYTES {
        return None;
    }
    std::str::from_utf8(value.trim_ascii()).ok()?.parse().ok()
}

/// Returns whether a value lies between two bounds, neither of which it may equal.
pub(crate) fn is_between<T: Ord + ?Sized>(value: &T, above: Option<&T>, below: Option<&T>) -> bool {
    above.is_none_or(|above| value > above) && below.is_none_or(|below| value < below)
}

/// Returns the sum of a key's number and another one, or the output of a command that cannot add
/// them.
pub(crate) fn sum(keys: &Keys, key: &[u8], by: i64) -> Result<i64, Output> {
    let before = match keys.get(key) {
        Some(record) => record.resident().and_then(number).ok_or(Output::NotANumber)?,
        None => 0,
    };
    before.checked_add(by).ok_or(Output::OutOfRange)
}

impl Store {
    /// Stores a number. A key that exists keeps everything but its value; a new one gets this
    /// lifetime, and so does one that would otherwise stay for ever.
    pub(crate) fn put_number(
        &mut self,
        key: &[u8],
        number: i64,
        ttl_ms: u64,
        context: &mut Context<Event>,
    ) {
        let (content_type, life, session) = match self.keys.get(key) {
            Some(there) => {
                let Meta { expiry, session, .. } = there.meta();
                let is_permanent = expiry.is_none() && session == 0;
                let gets_ttl = is_permanent && Feature::CounterTtls.is_in(context.level());
                let life = if gets_ttl { Life::New(ttl_ms) } else { Life::Kept };
                (there.content_type().to_string(), life, session)
            }
            None => (NUMBER.to_string(), Life::New(ttl_ms), 0),
        };
        // The value is small, so a snapshot never looks for it in the log.
        let (value, place) = (number.to_string().into_bytes(), 0);
        self.put(
            key,
            Value { value: &value, content_type: &content_type, life, session, place },
            context,
        );
    }

    /// Adds to a number.
    pub(crate) fn add(
        &mut self,
        key: &[u8],
        by: i64,
        ttl_ms: u64,
        context: &mut Context<Event>,
    ) -> Output {
        match sum(&self.keys, key, by) {
            Ok(value) => {
                self.put_number(key, value, ttl_ms, context);
                Output::Added { value }
            }
            Err(output) => output,
        }
    }

    /// Gives a key a new lifetime.
    pub(crate) fn touch(
        &mut self,
        key: &[u8],
        ttl_ms: u64,
        context: &mut Context<Event>,
    ) -> Output {
        let Some(record) = self.keys.get(key).cloned() else { return Output::KeyNotFound };
        let meta @ Meta { version, session, .. } = record.meta();
        if let Some(before) = meta.expiry {
            context.cancel(before.timer);
        }
        self.insert(record.with(Meta { expiry: expiry(key, ttl_ms, context), ..meta }), session);
        self.record_touch(&record, ttl_ms, context);
        self.unversioned.note_touch(key, context);
        Output::Touched { version }
    }

    /// Creates a key of its own below a prefix.
    pub(crate) fn create(
        &mut self,
        prefix: &[u8],
        value: Value<'_>,
        context: &mut Context<Event>,
    ) -> Output {
        let plain = puts::created(prefix, context.index(), value.place);
        let moved = self.key_behind_imported(prefix, &plain);
        let (is_moved, key) = (moved.is_some(), moved.unwrap_or(plain));
        // Only a put that guessed the index can have set it.
        if let Some(version) = self.version(&key) {
            return Output::ConditionFailed { version: Some(version) };
        }
        self.put(&key, value, context);
        if is_moved {
            // A snapshot finds a value in the log only under a key that follows from the entry.
            self.inline(&[key.clone().into()], context);
        }
        Output::Created { key }
    }
}

#[cfg(test)]
mod tests {
    use super::{is_between, number};

    #[test]
    fn numbers_are_decimal_integers_of_64_bits() {
        for (text, expected) in [
            ("12", Some(12)),
            ("-7\n", Some(-7)),
            (" +07 ", Some(7)),
            ("-9223372036854775808", Some(i64::MIN)),
            ("9223372036854775808", None),
            ("", None),
            ("1.0", None),
            ("1 2", None),
            ("0x1", None),
            ("٣", None),
        ] {
            assert_eq!(number(text.as_bytes()), expected, "{text:?}");
        }
        assert_eq!(number(b"\xff"), None);
        let padded = |width| number(format!("{:>width$}", 7).as_bytes());
        assert_eq!((padded(64), padded(65)), (Some(7), None));
    }

    #[test]
    fn bounds_do_not_belong_to_their_range() {
        assert!(is_between(&5, Some(&4), Some(&6)) && is_between(&5, None, None));
        assert!(!is_between(&5, Some(&5), None) && !is_between(&5, None, Some(&5)));
    }
}
