//! A socket that limits what a broker can make the AMQP library hold, and [repairs](frames) what
//! it reads.
//!
//! The library buffers messages of any size and number, and keeps its thread until the broker
//! agrees to close. It gets its socket from a reactor, so this module wraps Tokio's.

use super::frames;
use async_rs::traits::Reactor;
use async_rs::util::RuntimeParts;
use async_rs::{Runtime, Tokio};
use bytes::BytesMut;
use futures_io::{AsyncRead, AsyncWrite};
use futures_rustls::TlsConnector;
use futures_rustls::pki_types::ServerName;
use futures_util::Stream;
use futures_util::task::AtomicWaker;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

/// Maximum number of bytes that have been read but not processed.
const BUFFERED_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Default)]
struct State {
    buffered: AtomicUsize,
    is_closed: AtomicBool,
    reader: AtomicWaker,
}

/// Controls the socket of one connection. Once it is dropped, reads fail.
#[derive(Default)]
pub(super) struct SocketGuard(Arc<State>);

impl SocketGuard {
    pub(super) fn runtime(&self) -> Runtime<RuntimeParts<Tokio, GuardedReactor>> {
        let reactor = GuardedReactor { tokio: Tokio::current(), state: self.0.clone() };
        Runtime::new(RuntimeParts::new(Tokio::current(), reactor))
    }

    pub(super) fn release(&self, bytes: usize) {
        self.0.buffered.update(Ordering::Relaxed, Ordering::Relaxed, |it| it.saturating_sub(bytes));
    }
}

impl Drop for SocketGuard {
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::Release);
        self.0.reader.wake();
    }
}

#[derive(Clone, Debug)]
pub(super) struct GuardedReactor {
    tokio: Tokio,
    state: Arc<State>,
}

impl Reactor for GuardedReactor {
    type TcpStream = Socket;
    type Sleep = <Tokio as Reactor>::Sleep;

    fn register<H>(
        &self,
        _: H,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<Socket, _>(ErrorKind::Unsupported.into())
    }

    fn sleep(&self, duration: Duration) -> Self::Sleep {
        self.tokio.sleep(duration)
    }

    fn interval(&self, period: Duration) -> impl Stream<Item = Instant> + Send + 'static {
        self.tokio.interval(period)
    }

    fn tcp_connect_addr(
        &self,
        address: SocketAddr,
    ) -> impl Future<Output = io::Result<Socket>> + Send + 'static {
        let Self { tokio, state } = self.clone();
        async move {
            let stream = Box::new(tokio.tcp_connect_addr(address).await?);
            Ok(Socket { stream, state, input: BytesMut::new(), frame: BytesMut::new() })
        }
    }
}

/// A TCP connection, with or without TLS.
trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

pub(super) struct Socket {
    stream: Box<dyn ByteStream>,
    state: Arc<State>,
    /// Received bytes that have not been split into frames.
    input: BytesMut,
    /// The rest of the frame that the library is reading.
    frame: BytesMut,
}

impl Socket {
    /// Starts TLS here instead of in the library, because repairs need the plaintext.
    pub(super) async fn with_tls(self, tls: &TlsConnector, host: &str) -> io::Result<Self> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Self { stream: Box::new(tls.connect(name, self.stream).await?), ..self })
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.state.reader.register(cx.waker());
        if self.state.is_closed.load(Ordering::Acquire) {
            return Poll::Ready(Err(ErrorKind::ConnectionAborted.into()));
        }
        while self.frame.is_empty() {
            if let Some(frame) = frames::take(&mut self.input) {
                self.frame = frame;
                break;
            }
            let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
            if read == 0 {
                break;
            } else if self.state.buffered.fetch_add(read, Ordering::Relaxed) > BUFFERED_BYTES_MAX {
                let reason = "the connection has used up its memory budget";
                return Poll::Ready(Err(io::Error::new(ErrorKind::OutOfMemory, reason)));
            }
            self.input.extend_from_slice(buffer.split_at(read).0);
        }
        let count = self.frame.len().min(buffer.len());
        Poll::Ready(io::Write::write(&mut buffer, &self.frame.split_to(count)))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buffer)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Endpoint;
    use crate::amqp::{Connector, SCHEME};
    use tokio::io::{AsyncReadExt as _, copy, repeat};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn an_endless_message_ends_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (guard, address) = (SocketGuard::default(), listener.local_addr().unwrap());
        let mut socket = guard.runtime().tcp_connect_addr(address).await.unwrap();
        let mut frame = repeat(3).take(3 * BUFFERED_BYTES_MAX as u64);
        tokio::spawn(async move { copy(&mut frame, &mut listener.accept().await?.0).await });
        let mut buffer = vec![0; 1 << 20];
        loop {
            match std::future::poll_fn(|cx| Pin::new(&mut socket).poll_read(cx, &mut buffer)).await
            {
                Ok(read) => assert_ne!(read, 0, "everything was accepted"),
                Err(error) => return assert_eq!(error.kind(), ErrorKind::OutOfMemory),
            }
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_cancelled_attempt_releases_a_silent_broker() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("amqp://{}", listener.local_addr().unwrap());
        let address = Endpoint { url, ..Endpoint::default() }.resolve(SCHEME).unwrap();
        let connector = Connector::new(address, None).unwrap();
        let attempt = tokio::spawn(async move { connector.connect("test", "test").await.is_ok() });
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_u64().await.expect("the protocol header");
        attempt.abort();
        let end = tokio::time::timeout(Duration::from_secs(60), stream.read_u8()).await;
        assert!(end.expect("the socket closes").is_err());
    }
}
