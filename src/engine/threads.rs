//! The threads that a driver lends to its engine.

/// A function that calls its argument once on each of one or more threads, and returns when all
/// these calls have. It passes a panic on. The engine has no threads, so its driver lends them.
pub type Threads = fn(&(dyn Fn() + Sync));

/// The calling thread alone.
pub(crate) const ONE_THREAD: Threads = |work| work();
