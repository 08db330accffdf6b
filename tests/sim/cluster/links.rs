//! The connection from one server to another.

/// Number of replies that a connection takes at one moment.
const REPLIES: u32 = 32;

/// One direction between two servers. It keeps frames in order, and loses them only if it breaks.
#[derive(Default)]
pub(crate) struct Link {
    /// The number of the latest connection.
    pub(crate) connection: u64,
    /// True while that connection delivers frames.
    pub(crate) is_open: bool,
    /// True while the sender believes that it does.
    pub(crate) seems_open: bool,
    /// The arrival of the last frame.
    pub(crate) arrives: u64,
    replies: Burst,
}

impl Link {
    /// Counts a reply. Returns false if the queue of the connection is full.
    pub(crate) fn takes_reply(&mut self, time: u64) -> bool {
        self.replies.count(time) <= REPLIES
    }
}

/// The number of items at one moment, which stands for the length of a queue.
#[derive(Default)]
pub(crate) struct Burst {
    time: u64,
    items: u32,
}

impl Burst {
    /// Counts an item, and returns its number among those of this time.
    pub(crate) fn count(&mut self, time: u64) -> u32 {
        *self = Self { time, items: if self.time == time { self.items + 1 } else { 1 } };
        self.items
    }
}
