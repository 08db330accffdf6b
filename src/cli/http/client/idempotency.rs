//! Numbered idempotency keys. Each write frees the response that the cluster has saved for the one
//! before, and an acknowledgement frees the last. A client has one such write in flight.

use super::call::KEY;
use super::exchange::post_and_leave;
use super::{Call, Client};
use crate::cli::Failure;
use serde_json::{Value, json};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

/// The time for sending an acknowledgement. Without it, the response expires by itself.
const FAREWELL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Writer {
    name: [u8; 16],
    number: u64,
    /// True if the cluster has saved a response since the last acknowledgement.
    pub(super) has_saved: bool,
}

impl Writer {
    fn key(&self) -> String {
        format!("cli:{:x};copycat-seq={}", u128::from_le_bytes(self.name), self.number)
    }
}

impl Client {
    pub(super) fn writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a POST with an idempotency key, so that its retries have no effect.
    pub(in crate::cli) fn keyed<'a>(
        &self,
        path: &'a str,
        body: &Value,
    ) -> Result<Call<'a>, Failure> {
        self.with_key(Call { body: Some(body.to_string().into()), ..Call::new("POST", path) })
    }

    pub(in crate::cli) fn with_key<'a>(&self, mut call: Call<'a>) -> Result<Call<'a>, Failure> {
        let mut writer = self.writer();
        if writer.number == 0 {
            getrandom::fill(&mut writer.name).map_err(Failure::new)?;
        }
        writer.number += 1;
        call.headers.push((KEY, writer.key()));
        Ok(call)
    }

    /// Gives a call with a small response a key that expires by itself. That spares an
    /// acknowledgement.
    pub(in crate::cli) fn with_plain_key(mut call: Call<'_>) -> Result<Call<'_>, Failure> {
        let mut name = [0; 16];
        getrandom::fill(&mut name).map_err(Failure::new)?;
        call.headers.push((KEY, format!("cli:{:x}", u128::from_le_bytes(name))));
        Ok(call)
    }

    /// Tells the cluster that no write so far will be retried. It does not wait for that commit.
    pub(in crate::cli) fn acknowledge(&self) {
        let has_saved = std::mem::take(&mut self.writer().has_saved);
        if has_saved && self.writer().number > 0 {
            let endpoint = &self.endpoints[self.position() % self.endpoints.len()];
            let body = json!({ "keys": [self.writer().key()] });
            post_and_leave(
                &self.agent,
                &format!("{endpoint}/v1/acknowledgements"),
                &body,
                FAREWELL,
            );
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.acknowledge();
    }
}
