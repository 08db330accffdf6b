//! The line of connections that move many bytes. They take turns, and everything else runs between
//! two turns. A small request thus waits for one large one, and not for all of them.
//!
//! Only its socket waits, as if the network were slow. The task still runs, and counts the replies
//! that it gets against the budgets of memory.

use crate::event_loop::{CURRENT, IS_HELD, SHARE_LEFT, lock};
use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// The part of a task's share after which its next run has to wait for a turn: bytes, or sixteen
/// system calls.
const MANY: usize = 64 * 1024;
/// A round of the loop has one more turn for each so many tasks that ran or wait. So a busy loop
/// keeps time for the line, and a long line moves faster.
const TASKS_PER_TURN: usize = 32;

/// Invariant: the tickets below `called` have had their turn, and the following ones are `waiting`.
#[derive(Debug, Default)]
pub(crate) struct Line {
    waiting: VecDeque<Waker>,
    called: u64,
}

impl Line {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    fn enter(&mut self, waker: Waker) -> u64 {
        self.waiting.push_back(waker);
        self.called + self.waiting.len() as u64 - 1
    }

    /// Gives out the turns of a round, after one in which so many tasks ran.
    pub(crate) fn call(&mut self, ran: usize) -> impl Iterator<Item = Waker> {
        let turns = self.waiting.len().min(1 + (ran + self.waiting.len()) / TASKS_PER_TURN);
        self.called += turns as u64;
        self.waiting.drain(..turns)
    }
}

#[derive(Clone, Copy)]
enum Standing {
    Free,
    /// The last run has moved many bytes.
    Owing,
    Waiting {
        ticket: u64,
    },
}

pin_project_lite::pin_project! {
    struct InLine<F> {
        #[pin]
        future: F,
        standing: Standing,
    }
}

/// Runs the future of a client's connection. After a run in which it has moved many bytes, its
/// sockets wait in line with others that have. It must stay in the task that polled it first, and
/// poll its sockets with that task's waker.
pub fn in_line<F: Future>(future: F) -> impl Future<Output = F::Output> {
    InLine { future, standing: Standing::Free }
}

impl<F: Future> Future for InLine<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let Some(on) = CURRENT.get() else { return this.future.poll(cx) };
        if let Standing::Owing = this.standing {
            *this.standing = Standing::Waiting { ticket: lock(&on.line).enter(cx.waker().clone()) };
        }
        let is_held = match *this.standing {
            Standing::Waiting { ticket } => ticket >= lock(&on.line).called,
            _ => false,
        };
        let before = SHARE_LEFT.get();
        IS_HELD.set(is_held);
        let polled = this.future.poll(cx);
        IS_HELD.set(false);
        if !is_held {
            let is_owing = before - SHARE_LEFT.get() >= MANY;
            *this.standing = if is_owing { Standing::Owing } else { Standing::Free };
        }
        polled
    }
}
