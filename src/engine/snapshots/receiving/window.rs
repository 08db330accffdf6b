//! The requests for chunks that are under way.
//!
//! One at a time would leave a link idle for most of each round trip. Too many would queue up
//! before heartbeats, and before the sender's other work. So their size grows while answers are
//! prompt, and shrinks when they are late (Brakmo and Peterson, "TCP Vegas", III-B).

use copycat_protocol::Index;
use std::collections::VecDeque;
use std::time::Duration;

/// The greatest size of the window, in full chunks.
const CHUNKS: u64 = 32;
/// The greatest number of requests that count as one full chunk.
const REQUESTS: u64 = 16;
/// An answer is late after this many of the shortest round trips. TCP needs a second one to repair
/// a loss, which says nothing about queues.
const ROUND_TRIPS: u32 = 3;
/// No answer is late before this time.
const PROMPT: Duration = Duration::from_millis(2);

/// An offset in a transfer: the bytes of the file come first, and then its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Offset {
    Byte(u64),
    Entry(Index),
}

#[derive(Clone, Debug)]
struct Request {
    /// The offset after the last thing requested.
    end: Offset,
    bytes: u64,
    sent: Duration,
}

/// Invariants: the ends of the requests rise, and `bytes` is the sum of their sizes.
#[derive(Clone, Debug)]
pub(super) struct Window {
    /// The size of a full chunk in bytes, which is the least `limit`.
    chunk: u64,
    limit: u64,
    requests: VecDeque<Request>,
    bytes: u64,
    shortest: Duration,
    /// The end of all requests that were given up. An answer up to there may be to one of them, so
    /// its time says nothing (Karn's rule, RFC 6298, 3).
    repeated: Option<Offset>,
    /// The offset of the last gap.
    gap: Option<Offset>,
}

impl Window {
    pub(super) fn new(chunk: u64) -> Self {
        Self {
            chunk,
            limit: chunk,
            requests: VecDeque::new(),
            bytes: 0,
            shortest: Duration::MAX,
            repeated: None,
            gap: None,
        }
    }

    /// Returns the end of the last request under way.
    pub(super) fn end(&self) -> Option<Offset> {
        self.requests.back().map(|request| request.end)
    }

    pub(super) fn is_open(&self) -> bool {
        self.bytes < self.limit
    }

    /// Records a request, and the expected size of its answer.
    pub(super) fn ask(&mut self, now: Duration, end: Offset, bytes: u64) {
        assert!(self.end() < Some(end), "requests follow each other");
        let bytes = bytes.max(self.chunk / REQUESTS);
        self.bytes += bytes;
        self.requests.push_back(Request { end, bytes, sent: now });
    }

    /// Records that everything before an offset has arrived. An answer that took `too_long` is
    /// late even if none was faster.
    pub(super) fn arrived(&mut self, now: Duration, at: Offset, too_long: Duration) {
        while let Some(Request { end, bytes, sent }) = self.requests.pop_front_if(|r| r.end <= at) {
            self.bytes -= bytes;
            if Some(end) <= self.repeated {
                continue;
            }
            let took = now.saturating_sub(sent);
            self.shortest = self.shortest.min(took);
            let limit = if took < too_long.min(PROMPT.max(self.shortest * ROUND_TRIPS)) {
                self.limit + bytes / 2
            } else {
                self.limit.saturating_sub(bytes / 2)
            };
            self.limit = limit.clamp(self.chunk, self.chunk * CHUNKS);
        }
    }

    /// Records an answer that has overtaken the one at an offset. The first gives up all requests.
    pub(super) fn overtaken(&mut self, at: Offset) {
        if self.gap != Some(at) {
            self.restart();
            self.gap = Some(at);
        }
    }

    /// Gives up all requests. Answers are taken only in order, so a lost one voids the later ones.
    pub(super) fn restart(&mut self) {
        *self = Self { repeated: self.repeated.max(self.end()), ..Self::new(self.chunk) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    /// Fetches 1,000 chunks over a link with a round trip and a time for each, in milliseconds.
    /// Returns the whole time, and the most requests under way.
    fn transfer(bytes: u64, round_trip: u64, each: u64) -> (u64, usize) {
        let (mut window, mut answers) = (Window::new(160), VecDeque::new());
        let (mut now, mut last, mut asked, mut most) = (0, 0, 0, 0);
        for arrived in 1..=1000 {
            while window.is_open() {
                (asked, last) = (asked + 1, last.max(now + round_trip) + each);
                window.ask(MS(now), Offset::Byte(asked), bytes);
                answers.push_back(last);
            }
            most = most.max(answers.len());
            now = answers.pop_front().expect("one is under way");
            window.arrived(MS(now), Offset::Byte(arrived), MS(500));
        }
        (now, most)
    }

    #[test]
    fn window_fills_the_link_and_only_a_short_queue() {
        let (time, most) = transfer(160, 20, 10);
        assert!(time < 11_000 && most < 16, "{time} {most}");
        assert!(transfer(160, 0, 5).1 <= 5);
        assert_eq!(transfer(160, 0, 500).1, 1, "heartbeats wait long enough behind one");
        assert_eq!([160, 1].map(|bytes| transfer(bytes, 80, 0).1), [32, 512]);
    }

    #[test]
    fn answer_to_a_repeated_request_changes_no_limit() {
        let mut window = Window::new(160);
        window.ask(MS(0), Offset::Entry(2), 160);
        (0..2).for_each(|_| window.restart());
        let limits = [Offset::Byte(9), Offset::Entry(2), Offset::Entry(3)].map(|end| {
            window.ask(MS(9), end, 160);
            window.arrived(MS(9), end, MS(500));
            window.limit
        });
        assert_eq!(limits, [160, 160, 240]);
    }
}
