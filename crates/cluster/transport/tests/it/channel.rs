//! Blocking channels over Unix sockets, as between a node and its sentinel.

use bytes::Bytes;
use kanjo_transport::session::PURPOSE_SENTINEL;
use kanjo_transport::{BlockingChannel, ConnectionError, Identity, TransportKey};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);

fn identity(byte: u8) -> Identity {
    let key = TransportKey::from_private(&[byte; 32]).unwrap();
    Identity { purpose: PURPOSE_SENTINEL, chain: [7; 32], key }
}

type Channel = BlockingChannel<UnixStream>;

fn connect_pair(known: u8) -> (Result<Channel, ConnectionError>, Result<Channel, ConnectionError>) {
    let (near, far) = UnixStream::pair().unwrap();
    let answering = thread::spawn(move || {
        BlockingChannel::accept(far, &identity(2), vec![identity(known).key.public()], SECOND)
    });
    let expected = identity(2).key.public();
    let dialled = BlockingChannel::dial(near, &identity(1), expected, b"node", SECOND);
    (dialled, answering.join().unwrap())
}

#[test]
fn requests_and_answers_of_any_length_go_both_ways() {
    let (near, far) = connect_pair(1);
    let (mut near, mut far) = (near.unwrap(), far.unwrap());
    assert_eq!(far.peer(), identity(1).key.public());
    assert_eq!(near.peer(), identity(2).key.public());
    assert_eq!((far.greeting(), near.greeting()), (&b"node"[..], &b""[..]));
    let echo = thread::spawn(move || {
        for _ in 0..5 {
            let message = far.receive().unwrap();
            far.send(message).unwrap();
        }
        far
    });
    for length in [0, 1, 65_515, 65_516, 10 << 20] {
        let body = Bytes::from(vec![length as u8 ^ 3; length]);
        near.send(body.clone()).unwrap();
        assert!(near.receive().unwrap() == body, "{length}");
    }
    drop(echo.join().unwrap());
    assert!(matches!(near.receive(), Err(ConnectionError::Closed)));
}

#[test]
fn a_key_that_is_not_known_gets_no_answer() {
    let (near, far) = connect_pair(9);
    assert!(
        matches!(far, Err(ConnectionError::UnknownKey(key)) if key == identity(1).key.public())
    );
    assert!(matches!(near.unwrap().receive(), Err(ConnectionError::Closed)));
}

#[test]
fn a_read_timeout_loses_nothing() {
    let (near, far) = connect_pair(1);
    let (mut near, mut far) = (near.unwrap(), far.unwrap());
    near.stream().set_read_timeout(Some(Duration::from_millis(20))).unwrap();
    let waited = near.receive();
    assert!(
        matches!(waited, Err(ConnectionError::Io(error)) if error.kind() == ErrorKind::WouldBlock)
    );
    far.send(Bytes::from_static(b"late")).unwrap();
    assert_eq!(near.receive().unwrap(), "late");
}

#[test]
fn a_slowloris_handshake_times_out() {
    let (near, mut far) = UnixStream::pair().unwrap();
    let limit = Duration::from_millis(200);
    let begun = Instant::now();
    let answering = thread::spawn(move || {
        BlockingChannel::accept(near, &identity(2), vec![identity(1).key.public()], limit)
    });
    // Send a 300-byte first message one byte at a time; each byte would reset a read timeout.
    far.write_all(&300u16.to_le_bytes()).unwrap();
    while far.write_all(&[5]).is_ok() {
        thread::sleep(Duration::from_millis(10));
        assert!(begun.elapsed() < 20 * SECOND);
    }
    assert!(matches!(answering.join().unwrap(), Err(ConnectionError::Timeout)));
}

/// A stream that flips one bit of the data read from it.
struct TamperingStream {
    stream: UnixStream,
    left: usize,
}

impl Read for TamperingStream {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = self.stream.read(buffer)?;
        if self.left < count {
            buffer[self.left] ^= 1;
        }
        self.left = self.left.wrapping_sub(count);
        Ok(count)
    }
}

impl Write for TamperingStream {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.stream.flush()
    }
}

#[test]
fn an_altered_byte_ends_the_channel() {
    // The stream has 98 handshake bytes, followed by frames of 2 + 4 + 8 + 16 bytes.
    let (near, far) = UnixStream::pair().unwrap();
    let near = TamperingStream { stream: near, left: 98 + 30 + 10 };
    let answering = thread::spawn(move || {
        let known = vec![identity(1).key.public()];
        let mut far = BlockingChannel::accept(far, &identity(2), known, SECOND).unwrap();
        for _ in 0..3 {
            far.send(Bytes::from_static(b"12345678")).unwrap();
        }
        far
    });
    let expected = identity(2).key.public();
    let mut near = BlockingChannel::dial(near, &identity(1), expected, b"", SECOND).unwrap();
    let _far = answering.join().unwrap();
    assert_eq!(near.receive().unwrap(), "12345678");
    assert!(matches!(near.receive(), Err(ConnectionError::BadTag)));
    assert!(matches!(near.receive(), Err(ConnectionError::Closed)), "errors are fatal");
}
