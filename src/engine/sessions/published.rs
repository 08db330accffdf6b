//! The events that an entry has sent to a session, before they are queued.

use smallvec::SmallVec;

/// The size in bytes of a buffer for several events. One that grows would double their memory.
const CHUNK: usize = 1024;
/// The maximum size in bytes of an event that joins the buffer of another.
const SHORT: usize = CHUNK / 8;

/// Encoded events. Short ones lie side by side, since an entry may send millions.
///
/// Invariant: no event crosses the end of a chunk, and `bytes` is the sum of the `sizes`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Published {
    chunks: Vec<Vec<u8>>,
    sizes: SmallVec<usize, 2>,
    bytes: u64,
    /// The number and the size of those that do not count towards the bounds of the queue.
    exempt: (u64, u64),
}

impl Published {
    pub(crate) fn push(&mut self, event: Vec<u8>) {
        match self.admit(event.len()) {
            Some(chunk) => chunk.extend_from_slice(&event),
            None => self.chunks.push(event),
        }
    }

    /// Adds an event that is given in two parts.
    pub(crate) fn push_joined(&mut self, head: &[u8], tail: &[u8]) {
        match self.admit(head.len() + tail.len()) {
            Some(chunk) => {
                chunk.extend_from_slice(head);
                chunk.extend_from_slice(tail);
            }
            None => self.chunks.push([head, tail].concat()),
        }
    }

    /// Counts an event of this size. Returns the chunk that it joins, unless it begins one.
    #[inline]
    fn admit(&mut self, size: usize) -> Option<&mut Vec<u8>> {
        self.sizes.push(size);
        self.bytes += size as u64;
        // Most batches are small, and would waste a whole chunk.
        let is_large = self.chunks.len() > 1;
        let last =
            self.chunks.last_mut().filter(|chunk| size <= SHORT && chunk.len() + size <= CHUNK)?;
        if is_large {
            last.reserve_exact(CHUNK - last.len());
        }
        Some(last)
    }

    /// Adds an event that does not count towards the bounds of the queue.
    pub(crate) fn push_exempt(&mut self, event: Vec<u8>) {
        self.exempt = (self.exempt.0 + 1, self.exempt.1 + event.len() as u64);
        self.push(event);
    }

    /// Returns the number and the size of the events that count towards the bounds of the queue.
    pub(crate) fn counted(&self) -> (u64, u64) {
        (self.count() - self.exempt.0, self.bytes - self.exempt.1)
    }

    pub(crate) fn count(&self) -> u64 {
        self.sizes.len() as u64
    }

    /// Returns the bytes of all events, with nothing between them.
    pub(crate) fn chunks(&self) -> &[Vec<u8>] {
        &self.chunks
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let mut chunks = self.chunks.iter();
        let mut rest = &[][..];
        self.sizes.iter().map(move |&size| {
            while rest.len() < size {
                rest = chunks.next().expect("each event is in a chunk");
            }
            let (event, behind) = rest.split_at(size);
            rest = behind;
            event
        })
    }
}

impl FromIterator<Vec<u8>> for Published {
    fn from_iter<I: IntoIterator<Item = Vec<u8>>>(events: I) -> Self {
        let mut all = Self::default();
        events.into_iter().for_each(|event| all.push(event));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_short_events_join_a_chunk_and_all_come_back() {
        let sizes = [0, 896, 128, 0, 1, 129, 2000, 0, 500, 3];
        let events: Vec<_> = (0..).zip(sizes).map(|(byte, size)| vec![byte; size]).collect();
        let mut all: Published = events[..9].iter().cloned().collect();
        all.push_exempt(events[9].clone());
        assert_eq!(all.iter().collect::<Vec<_>>(), events);
        assert_eq!(all.chunks().concat(), events.concat());
        assert!(all.chunks().iter().map(Vec::len).eq([0, 1024, 1, 129, 2000, 0, 503]));
        assert_eq!((all.count(), all.counted()), (10, (9, 3654)));
    }
}
