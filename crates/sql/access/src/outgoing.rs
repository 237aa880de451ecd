//! Write timeout for clients that read slowly or not at all.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::io::AsyncWrite;
use tokio::time::{Sleep, sleep};

/// A writer that fails once a response has waited too long in total for the client to read it.
/// Unread rows hold on to memory and a snapshot.
pub struct Outgoing<W> {
    to: W,
    /// Maximum total wait per response.
    wait_max: Duration,
    left: Duration,
    waiting: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl<W: AsyncWrite + Unpin> Outgoing<W> {
    /// Wraps `to`, allowing each response a total wait of `wait_max`.
    pub fn new(to: W, wait_max: Duration) -> Self {
        Self { to, wait_max, left: wait_max, waiting: None }
    }

    /// Resets the allowed wait at the start of a new response.
    pub fn reset_timeout(&mut self) {
        self.left = self.wait_max;
    }

    /// Passes on the result of a write, or fails if the allowed wait is used up.
    fn with_timeout<T>(
        &mut self,
        cx: &mut Context<'_>,
        done: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if done.is_ready() {
            if let Some((since, _)) = self.waiting.take() {
                self.left = self.left.saturating_sub(since.elapsed());
            }
            return done;
        }
        let left = self.left;
        let waiting = self.waiting.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(left))));
        ready!(waiting.1.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "timed out waiting for the client to read",
        )))
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for Outgoing<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let done = Pin::new(&mut self.to).poll_write(cx, bytes);
        self.with_timeout(cx, done)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let done = Pin::new(&mut self.to).poll_flush(cx);
        self.with_timeout(cx, done)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let done = Pin::new(&mut self.to).poll_shutdown(cx);
        self.with_timeout(cx, done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn a_slow_reader_times_out() {
        let (server, mut client) = tokio::io::duplex(16);
        let mut outgoing = Outgoing::new(server, Duration::from_millis(50));
        let reading = tokio::spawn(async move {
            let mut bytes = [0; 16];
            for _ in 0..100 {
                tokio::time::sleep(Duration::from_millis(20)).await;
                let _ = client.read_exact(&mut bytes).await;
            }
            client
        });
        let written = outgoing.write_all(&[7; 16 * 100]).await;
        assert!(written.is_err_and(|error| error.kind() == io::ErrorKind::TimedOut));
        drop(reading);
    }
}
