//! The frames of a peer's connection. While they arrive slowly, both ends are told that bytes flow,
//! since pings and heartbeats wait behind them.

use super::frame::{self, Frame};
use crate::clock;
use async_std::io::BufReader;
use copycat_runtime as runtime;
use copycat_runtime::budget::Share;
use copycat_transport::framing;
use futures_lite::{AsyncBufReadExt, AsyncRead};
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

/// The time for which a connection may be silent, as a multiple of the interval between two pings.
const SILENCES: u32 = 5;
/// The time that a frame may take once it has begun: the longest one at 1 Mbit/s.
const FRAME_TIMEOUT: Duration = Duration::from_secs(300);
/// The least time that is spent within frames between two reports.
const REPORT_TIME: Duration = Duration::from_millis(20);
/// The least number of bytes between two reports. A leader whose link only drips must be replaced.
const REPORT_BYTES: usize = 16 * 1024;

pub(super) type Reader = BufReader<Box<dyn AsyncRead + Send + Unpin>>;

/// The receiver of reports that bytes flow.
pub(super) trait TrafficSink {
    fn report(&mut self) -> impl Future<Output = io::Result<()>> + Send;
}

/// The reading side of a peer's connection.
pub(super) struct Reading {
    reader: Reader,
    /// The maximum interval between two pings of the peer.
    silence: Duration,
    /// The bytes that were read since the last report, and the time within frames.
    bytes: AtomicUsize,
    waited: Duration,
}

impl Reading {
    pub(super) fn new(reader: Reader, silence: Duration) -> Self {
        Self { reader, silence, bytes: AtomicUsize::new(0), waited: Duration::ZERO }
    }

    /// Reads the next frame. It must begin soon, since peers ping, but may then take its time.
    pub(super) async fn next(
        &mut self,
        share: &mut Share,
        to: impl TrafficSink,
    ) -> io::Result<Frame> {
        let silent = |_| io::Error::new(io::ErrorKind::TimedOut, "the peer is silent");
        let arrived = runtime::timeout(self.silence * SILENCES, self.reader.fill_buf());
        // Most frames are there at once, and are decoded where they are.
        if let Some(bytes) = framing::arrived(arrived.await.map_err(silent)??, share).await? {
            let frame = framing::parse(bytes);
            let length = bytes.len();
            self.reader.consume(framing::LENGTH + length);
            *self.bytes.get_mut() = self.bytes.get_mut().saturating_add(length);
            return frame;
        }
        runtime::timeout(FRAME_TIMEOUT, self.rest(share, to)).await.map_err(silent)?
    }

    async fn rest(&mut self, share: &mut Share, mut to: impl TrafficSink) -> io::Result<Frame> {
        let mut counted = Counted(&mut self.reader, &self.bytes);
        let mut read = pin!(frame::read(&mut counted, share));
        let mut polled_at = clock::monotonic();
        loop {
            let frame = poll_fn(|cx| {
                let now = clock::monotonic();
                self.waited += now.saturating_sub(std::mem::replace(&mut polled_at, now));
                let frame = read.as_mut().poll(cx).map(Some);
                let is_due = self.waited >= REPORT_TIME && self.bytes.load(Relaxed) >= REPORT_BYTES;
                if frame.is_pending() && is_due { Poll::Ready(None) } else { frame }
            });
            if let Some(frame) = frame.await {
                return frame;
            }
            self.waited = Duration::ZERO;
            self.bytes.store(0, Relaxed);
            to.report().await?;
        }
    }
}

/// A reader that counts its bytes.
struct Counted<'a>(&'a mut Reader, &'a AtomicUsize);

impl AsyncRead for Counted<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let read = Pin::new(&mut self.0).poll_read(cx, buffer);
        if let Poll::Ready(Ok(bytes)) = read {
            self.1.fetch_add(bytes, Relaxed);
        }
        read
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_runtime::budget::Budget;
    use copycat_transport::{LocalNetwork, Transport};
    use futures_lite::AsyncWriteExt;
    use futures_lite::future::zip;

    impl TrafficSink for &mut usize {
        async fn report(&mut self) -> io::Result<()> {
            **self += 1;
            Ok(())
        }
    }

    /// Sends frames of a size in chunks, with pauses. Returns the number of reports.
    fn reports(frames: usize, size: usize, chunk: usize) -> usize {
        let (frame, mut bytes) = (Frame::Answer { id: 1, answer: vec![7; size] }, Vec::new());
        assert!((0..frames).all(|_| frame::put(&mut bytes, frame.clone())));
        runtime::block_on(async {
            let network = LocalNetwork::new();
            let listener = network.host("b").listen("b").await.expect("it is free");
            let mut sender = network.host("a").dial("b").await.expect("it listens");
            let receiver = listener.accept().await.expect("a connection");
            let mut reading = Reading::new(BufReader::new(receiver.reader), REPORT_TIME);
            let (mut share, mut count) = (Budget::new(1 << 20).share(), 0);
            // In all, this takes longer than the peer may be silent.
            let send = async {
                for chunk in bytes.chunks(chunk) {
                    sender.writer.write_all(chunk).await.expect("it is read");
                    runtime::sleep(REPORT_TIME).await;
                }
            };
            let read = async {
                for _ in 0..frames {
                    assert_eq!(reading.next(&mut share, &mut count).await.expect("a frame"), frame);
                }
            };
            zip(send, read).await;
            let end = reading.next(&mut share, &mut count).await;
            assert_eq!(end.expect_err("nothing is sent").kind(), io::ErrorKind::TimedOut);
            count
        })
    }

    #[test]
    fn frame_must_begin_soon_and_may_take_its_time() {
        assert!(reports(1, 300_000, 20_000) >= 5);
    }

    #[test]
    fn link_full_of_short_frames_is_reported_and_one_that_drips_is_not() {
        assert!(reports(300, 1000, 20_000) >= 5);
        assert_eq!(reports(1, 15_000, 1000), 0);
    }
}
