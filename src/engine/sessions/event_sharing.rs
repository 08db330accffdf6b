//! The memory of queued events. Sessions often get the same event except for a number near its
//! start, such as that of their watch. So each has its own head of an event, and they share the
//! tail.

use super::queue_sizes::Depth;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::slice::from_ref;
use std::sync::Arc;

/// The maximum size of a head in bytes.
const HEAD: usize = 15;

#[derive(Clone, Copy, Debug)]
struct Head {
    bytes: [u8; HEAD],
    length: u8,
}

impl Head {
    fn of(event: &[u8]) -> Self {
        let length = event.len().min(HEAD);
        let mut bytes = [0; HEAD];
        bytes[..length].copy_from_slice(&event[..length]);
        Self { bytes, length: u8::try_from(length).expect("a head is short") }
    }
}

type Heads = SmallVec<Head, 2>;
type Tail = Arc<[u8]>;

fn tail_of(event: &[u8]) -> &[u8] {
    event.get(HEAD..).unwrap_or_default()
}

/// The distinct tails of the events of one entry, or of one snapshot.
#[derive(Debug, Default)]
pub(crate) struct Tails {
    single: BTreeSet<Tail>,
    /// The latest list that begins with each tail. The watchers of a prefix get equal lists.
    lists: BTreeMap<Tail, Arc<[Tail]>>,
}

impl Tails {
    fn share(&mut self, tail: &[u8]) -> Tail {
        if let Some(known) = self.single.get(tail) {
            return Arc::clone(known);
        }
        let new = Tail::from(tail);
        self.single.insert(Arc::clone(&new));
        new
    }

    fn share_list<'a>(
        &mut self,
        first: Tail,
        all: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Arc<[Tail]> {
        if let Some(known) = self.lists.get(&first)
            && known.iter().map(|tail| &tail[..]).eq(all.clone())
        {
            return Arc::clone(known);
        }
        let new: Arc<[Tail]> = all.map(|tail| self.share(tail)).collect();
        self.lists.insert(first, Arc::clone(&new));
        new
    }
}

#[derive(Clone, Debug)]
enum Form {
    /// Most batches have one event, which needs no lists.
    One(Head, Tail),
    Many(Arc<(Heads, Arc<[Tail]>)>),
}

/// The events of a batch. Invariant: there is at least one, and as many heads as tails.
#[derive(Clone, Debug)]
pub(super) struct Queued(Form);

impl Queued {
    /// Returns `None` if there are no events.
    pub(super) fn new<'a>(
        events: impl Iterator<Item = &'a [u8]> + Clone,
        tails: &mut Tails,
    ) -> Option<Self> {
        let mut rest = events.clone();
        let first = rest.next()?;
        let tail = tails.share(tail_of(first));
        if rest.next().is_none() {
            return Some(Self(Form::One(Head::of(first), tail)));
        }
        let list = tails.share_list(tail, events.clone().map(tail_of));
        // `collect` would round the capacity up to a power of two.
        let mut heads = Heads::with_capacity(list.len());
        heads.extend(events.map(Head::of));
        Some(Self(Form::Many(Arc::new((heads, list)))))
    }

    fn parts(&self) -> impl ExactSizeIterator<Item = (&Head, &Tail)> {
        match &self.0 {
            Form::One(head, tail) => from_ref(head).iter().zip(from_ref(tail)),
            Form::Many(lists) => lists.0.iter().zip(&lists.1[..]),
        }
    }

    pub(super) fn depth(&self) -> Depth {
        let sizes = self.parts().map(|(head, tail)| u64::from(head.length) + tail.len() as u64);
        Depth { events: sizes.len() as u64, bytes: sizes.sum() }
    }

    pub(super) fn copies(&self) -> impl Iterator<Item = Vec<u8>> {
        self.parts().map(|(head, tail)| [&head.bytes[..head.length.into()], tail].concat())
    }

    /// Returns the other events, or `None` if there are none.
    pub(super) fn without(&self, mut unwanted: impl FnMut(&[u8]) -> bool) -> Option<Self> {
        let wanted = self.parts().zip(self.copies()).filter(|(_, event)| !unwanted(event));
        let (heads, tails): (Heads, Vec<_>) =
            wanted.map(|((head, tail), _)| (*head, Arc::clone(tail))).unzip();
        match heads.len() {
            0 => None,
            count if count == self.parts().len() => Some(self.clone()),
            _ => Some(Self(Form::Many(Arc::new((heads, tails.into()))))),
        }
    }

    /// Returns the addresses of the list of tails and of the first tail.
    #[cfg(test)]
    pub(super) fn addresses(&self) -> (*const Tail, *const u8) {
        let (_, tail) = self.parts().next().expect("a batch has an event");
        (tail, tail.as_ptr())
    }
}
