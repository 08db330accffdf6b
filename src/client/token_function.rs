//! A function that gives a client its token, and the times at which it is called.

use crate::jwt;
use async_lock::Mutex;
use async_std::task;
use copycat_protocol::access::BEARER_BYTES;
use copycat_protocol::access::secret::Secret;
use copycat_runtime::io_timeout;
use futures_lite::FutureExt;
use futures_lite::future::Boxed;
use std::time::{Duration, Instant, SystemTime};
use std::{fmt, io};

/// The time limit of a call.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The shortest time between two calls.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) struct TokenFunction {
    function: Box<dyn Fn() -> Boxed<io::Result<String>> + Send + Sync>,
    /// Locked during a call, so that calls do not overlap.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last token, unless a server has refused it.
    token: Option<Secret>,
    called_at: Option<Instant>,
}

impl fmt::Debug for TokenFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenFunction")
    }
}

impl TokenFunction {
    pub(super) fn new<F, E>(function: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: fmt::Display,
    {
        let boxed = move || {
            let call = function();
            async move { call.await.map_err(|e| io::Error::other(e.to_string())) }.boxed()
        };
        Self { function: Box::new(boxed), state: Mutex::default() }
    }

    /// Returns the last token, or gets one if there is none.
    pub(super) async fn current(&self) -> io::Result<Secret> {
        let mut state = self.state.lock().await;
        match state.token.clone() {
            Some(token) => Ok(token),
            None => self.call(&mut state).await,
        }
    }

    /// Drops the last token, which a server has refused.
    pub(super) async fn forget(&self) {
        self.state.lock().await.token = None;
    }

    /// Replaces each JWT shortly before its end, so that the next connection need not wait for one.
    pub(super) async fn renew_ahead(&self) {
        loop {
            let Some(token) = self.state.lock().await.token.clone() else { return };
            let Some(delay) = jwt::renewal_delay(&token.0, SystemTime::now()) else { return };
            task::sleep(delay).await;
            let mut state = self.state.lock().await;
            // Clients from clones of one builder share the function.
            let is_renewed = state.token.as_ref().is_some_and(|last| last.0 != token.0);
            if !is_renewed && let Err(e) = self.call(&mut state).await {
                tracing::warn!("{e}");
            }
        }
    }

    async fn call(&self, state: &mut State) -> io::Result<Secret> {
        if let Some(last) = state.called_at {
            task::sleep(PAUSE.saturating_sub(last.elapsed())).await;
        }
        state.called_at = Some(Instant::now());
        let failed = |e| io::Error::other(format!("the token function failed: {e}"));
        let text = io_timeout(TIMEOUT, (self.function)()).await.map_err(failed)?;
        let token = text.trim();
        let is_word = token.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_word || !(1..=BEARER_BYTES).contains(&token.len()) {
            return Err(io::Error::other("the token function must return one token"));
        }
        Ok(state.token.insert(Secret(token.into())).clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    #[test]
    fn token_is_kept_until_it_is_refused_and_calls_are_a_second_apart() {
        let calls = AtomicU32::new(0);
        let function = TokenFunction::new(move || {
            std::future::ready(Ok::<_, io::Error>(format!("ct_{}\n", calls.fetch_add(1, Relaxed))))
        });
        let current = || task::block_on(function.current()).expect("a token").0;
        let begun = Instant::now();
        assert_eq!([current(), current()], ["ct_0", "ct_0"]);
        task::block_on(function.forget());
        assert_eq!(current(), "ct_1");
        assert!(begun.elapsed() >= PAUSE);
    }

    #[test]
    fn unusable_result_is_an_error_that_does_not_quote_it() {
        for result in [Ok(""), Ok("token: ct_1"), Err("no login")] {
            let function = TokenFunction::new(move || std::future::ready(result.map(String::from)));
            let error = task::block_on(function.current()).expect_err("no token").to_string();
            assert!(error.contains(result.err().unwrap_or("one token")), "{error}");
            assert!(!error.contains("ct_1"), "{error}");
        }
    }
}
