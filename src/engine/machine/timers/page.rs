//! Some items whose keys are close to each other, in few bytes.

pub(super) type Key = (u64, u64);
pub(super) type Item<'a> = (Key, &'a [u8]);

/// Items whose keys rise. Each has a slot of three numbers: both parts of its key, after an
/// exclusive or with those of `bound`, and the size of its data. All slots have the same size, so
/// a search is binary.
#[derive(Clone, Debug)]
pub(super) struct Page {
    pub(super) bound: Key,
    len: usize,
    /// The bytes of each number in a slot.
    widths: [u8; 3],
    /// The slots, eight zeros so that each number can be read as a word, and the data.
    bytes: Vec<u8>,
}

fn numbers(bound: Key, (key, data): Item<'_>) -> [u64; 3] {
    [key.0 ^ bound.0, key.1 ^ bound.1, data.len() as u64]
}

fn width(number: u64) -> u8 {
    u8::try_from(8 - number.leading_zeros() / 8).expect("at most eight")
}

impl Page {
    /// Creates a page whose bound is its first key. There must be one.
    pub(super) fn of(items: &[Item<'_>]) -> Self {
        let bound = items[0].0;
        let mut bits = [0; 3];
        let mut data = 0;
        for &item in items {
            bits.iter_mut().zip(numbers(bound, item)).for_each(|(all, own)| *all |= own);
            data += item.1.len();
        }
        let mut page = Self { bound, len: items.len(), widths: bits.map(width), bytes: Vec::new() };
        page.bytes.reserve_exact(page.start(0) + data);
        for &item in items {
            page.bytes.extend_from_slice(&page.slot(item)[..page.slot_size()]);
        }
        page.bytes.extend_from_slice(&[0; 8]);
        items.iter().for_each(|(_, data)| page.bytes.extend_from_slice(data));
        page
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the bytes that the page has allocated.
    pub(super) fn size(&self) -> usize {
        self.bytes.capacity()
    }

    fn slot_size(&self) -> usize {
        self.widths.iter().sum::<u8>().into()
    }

    fn slot(&self, item: Item<'_>) -> [u8; 24] {
        let mut slot = [0; 24];
        let mut at = 0;
        for (number, width) in numbers(self.bound, item).into_iter().zip(self.widths) {
            slot[at..at + 8].copy_from_slice(&number.to_le_bytes());
            at += usize::from(width);
        }
        slot
    }

    #[inline]
    fn number(&self, at: usize, which: usize) -> u64 {
        let from = at * self.slot_size() + usize::from(self.widths[..which].iter().sum::<u8>());
        let word = u64::from_le_bytes(*self.bytes[from..].first_chunk().expect("zeros follow"));
        word & !u64::MAX.checked_shl(8 * u32::from(self.widths[which])).unwrap_or(0)
    }

    #[inline]
    pub(super) fn key(&self, at: usize) -> Key {
        (self.number(at, 0) ^ self.bound.0, self.number(at, 1) ^ self.bound.1)
    }

    #[inline]
    fn data_size(&self, at: usize) -> usize {
        usize::try_from(self.number(at, 2)).expect("it was a length")
    }

    /// Returns where the data of an item begins.
    fn start(&self, at: usize) -> usize {
        if at == self.len || self.widths[2] == 0 && at > 0 {
            return self.bytes.len();
        }
        self.len * self.slot_size() + 8 + (0..at).map(|at| self.data_size(at)).sum::<usize>()
    }

    pub(super) fn items(&self) -> impl Iterator<Item = Item<'_>> {
        let mut rest = &self.bytes[self.start(0)..];
        (0..self.len).map(move |at| {
            let data;
            (data, rest) = rest.split_at(self.data_size(at));
            (self.key(at), data)
        })
    }

    /// Returns the number of keys that are not above this one.
    pub(super) fn count_through(&self, key: Key) -> usize {
        let mut low = 0;
        let mut high = self.len;
        while low < high {
            let middle = low.midpoint(high);
            if self.key(middle) <= key { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Returns whether the slots are wide enough for an item.
    pub(super) fn fits(&self, item: Item<'_>) -> bool {
        numbers(self.bound, item)
            .into_iter()
            .zip(self.widths)
            .all(|(number, most)| width(number) <= most)
    }

    /// Adds an item that [`fits`](Self::fits).
    pub(super) fn insert(&mut self, item @ (key, data): Item<'_>) {
        let at = self.count_through(key);
        let size = self.slot_size();
        let end = self.bytes.len();
        let slot = self.slot(item);
        let start = self.start(at);
        if self.size() < end + size + data.len() {
            self.bytes.reserve_exact((size + data.len()).max(end / 8));
        }
        self.bytes.resize(end + size + data.len(), 0);
        self.bytes.copy_within(start..end, start + size + data.len());
        self.bytes[start + size..][..data.len()].copy_from_slice(data);
        self.bytes.copy_within(at * size..start, (at + 1) * size);
        self.bytes[at * size..][..size].copy_from_slice(&slot[..size]);
        self.len += 1;
    }

    pub(super) fn remove(&mut self, at: usize) {
        let size = self.slot_size();
        let start = self.start(at);
        let data = self.data_size(at);
        self.bytes.copy_within((at + 1) * size..start, at * size);
        self.bytes.drain(start - size..start + data);
        self.len -= 1;
        // An allocator may keep the whole of a block that it is asked to shrink.
        if self.bytes.len() < self.size() / 3 * 2 {
            self.bytes = self.bytes.clone();
        }
    }
}
