//! A minimal raw-socket HTTP client for attacks. It sends request bytes exactly as given, valid or
//! not.

use super::tally::{DONE, StopSignal, Tally, run_threads};
use kanjo_api::{BINARY_MEDIA_TYPE, BatchSubmitResponse, ErrorBody, SubmitOutcome};
use kanjo_cli_kit::error::CliResult;
use kanjo_types::codec;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Connect timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for each read and write.
const IO_TIMEOUT: Duration = Duration::from_secs(30);
/// Size limits for a response's head and body, and the size of one read, in bytes.
const HEAD_MAX: usize = 64 << 10;
const BODY_MAX: usize = 256 << 20;
const READ_BYTES: usize = 64 << 10;

/// Request line and `host` header of the submit endpoint.
pub const SUBMIT: &str = "POST /v1/transactions HTTP/1.1\r\nhost: localhost\r\n";

/// The result of sending a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// An HTTP response.
    Response {
        /// HTTP status code.
        status: u16,
        /// Whether the body is a binary list with one outcome per transaction.
        outcomes: bool,
        /// Response body.
        body: Vec<u8>,
    },
    /// The connection closed without a response.
    Closed,
    /// The read timed out.
    TimedOut,
    /// The connection could not be established.
    Unreachable,
}

impl Reply {
    /// Returns the labels to count: one per transaction outcome, or else the HTTP status and error
    /// code.
    pub fn labels(&self) -> Vec<String> {
        let (status, body) = match self {
            Self::Closed => return vec!["connection closed".to_owned()],
            Self::TimedOut => return vec!["no response within 30 s".to_owned()],
            Self::Unreachable => return vec!["no connection".to_owned()],
            Self::Response { status, body, .. } => (status, body),
        };
        let outcomes = self.outcomes();
        if !outcomes.is_empty() {
            return outcomes.iter().map(outcome).collect();
        }
        // Successful responses can be large, and their bodies are not needed here.
        let error = if *status < 400 { None } else { serde_json::from_slice(body).ok() };
        vec![match error {
            Some(ErrorBody { code, .. }) => format!("HTTP {status} {code}"),
            None => format!("HTTP {status}"),
        }]
    }

    /// Returns the outcome of each transaction. Empty if this is not a submit response.
    pub fn outcomes(&self) -> Vec<SubmitOutcome> {
        let Self::Response { outcomes: true, body, .. } = self else { return Vec::new() };
        codec::from_bytes::<BatchSubmitResponse>(body)
            .map(|answer| answer.outcomes)
            .unwrap_or_default()
    }
}

fn outcome(outcome: &SubmitOutcome) -> String {
    match outcome {
        SubmitOutcome::Recorded { replayed: true, .. } => "the earlier outcome".to_owned(),
        SubmitOutcome::Recorded { result, .. } if result.is_ok() => DONE.to_owned(),
        SubmitOutcome::Recorded { result, .. } => format!("recorded as failed: {}", result.code()),
        SubmitOutcome::Refused { refusal, .. } => format!("refused: {}", refusal.code()),
    }
}

/// Builds a POST request to the submit endpoint.
pub fn post(media_type: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!("{SUBMIT}content-type: {media_type}\r\ncontent-length: {length}\r\n\r\n");
    [head.as_bytes(), body].concat()
}

/// Builds a submit request from framed transactions.
pub fn submit(frames: &[u8]) -> Vec<u8> {
    post(BINARY_MEDIA_TYPE, frames)
}

/// Builds a GET request.
pub fn get(path: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n").into_bytes()
}

/// Builds a GET request with one more header.
pub fn get_with(path: &str, header: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{header}\r\n\r\n").into_bytes()
}

/// Opens a connection with timeouts set.
pub fn connect(address: SocketAddr) -> Option<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).ok()?;
    stream.set_nodelay(true).ok()?;
    stream.set_read_timeout(Some(IO_TIMEOUT)).ok()?;
    stream.set_write_timeout(Some(IO_TIMEOUT)).ok()?;
    Some(stream)
}

/// A keep-alive connection to a node that reconnects when needed.
pub struct RawConnection {
    address: SocketAddr,
    stream: Option<TcpStream>,
}

impl RawConnection {
    /// Creates a connection to `address`, which is established on the first request.
    pub fn new(address: SocketAddr) -> Self {
        Self { address, stream: None }
    }

    /// Sends a request and reads the response.
    pub fn send(&mut self, request: &[u8]) -> Reply {
        if let Some(stream) = self.stream.take() {
            let reply = self.send_on(stream, request);
            // The node may have closed the keep-alive connection. If so, retry on a new one.
            if reply != Reply::Closed {
                return reply;
            }
        }
        match connect(self.address) {
            Some(stream) => self.send_on(stream, request),
            None => Reply::Unreachable,
        }
    }

    fn send_on(&mut self, mut stream: TcpStream, request: &[u8]) -> Reply {
        // The node may respond with an error before the whole request is sent.
        let is_sent = stream.write_all(request).is_ok();
        let (reply, keep_alive) = read_reply(&mut stream);
        if is_sent && keep_alive {
            self.stream = Some(stream);
        }
        reply
    }
}

/// Reads one response, and returns it with whether the connection can be reused.
fn read_reply(stream: &mut impl Read) -> (Reply, bool) {
    let mut bytes = Vec::new();
    let head = loop {
        if let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            break end + 4;
        }
        if bytes.len() > HEAD_MAX {
            return (Reply::Closed, false);
        }
        if let Err(reply) = read_more(stream, &mut bytes) {
            return (reply, false);
        }
    };
    let Some(parsed) = ResponseHead::read(bytes.get(..head).unwrap_or_default()) else {
        return (Reply::Closed, false);
    };
    let end = head + parsed.length.unwrap_or(0).min(BODY_MAX);
    while bytes.len() < end {
        if let Err(reply) = read_more(stream, &mut bytes) {
            return (reply, false);
        }
    }
    let body = bytes.get(head..end).unwrap_or_default().to_vec();
    let keep_alive = parsed.length.is_some() && !parsed.closes;
    (Reply::Response { status: parsed.status, outcomes: parsed.outcomes, body }, keep_alive)
}

fn read_more(stream: &mut impl Read, bytes: &mut Vec<u8>) -> Result<(), Reply> {
    let mut buffer = vec![0u8; READ_BYTES];
    match stream.read(&mut buffer) {
        Ok(0) => Err(Reply::Closed),
        Ok(count) => {
            bytes.extend_from_slice(buffer.get(..count).unwrap_or_default());
            Ok(())
        }
        Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            Err(Reply::TimedOut)
        }
        Err(_) => Err(Reply::Closed),
    }
}

/// The relevant fields of a response head.
#[derive(Debug, PartialEq, Eq)]
struct ResponseHead {
    status: u16,
    length: Option<usize>,
    outcomes: bool,
    closes: bool,
}

impl ResponseHead {
    fn read(bytes: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(bytes).to_ascii_lowercase();
        let status: u16 = text.split_whitespace().nth(1)?.parse().ok()?;
        let field = |name: &str| {
            let mut fields = text.lines().skip(1).filter_map(|line| line.split_once(':'));
            fields.find(|(found, _)| *found == name).map(|(_, value)| value.trim())
        };
        Some(Self {
            status,
            length: field("content-length").and_then(|length| length.parse().ok()),
            outcomes: status == 200
                && field("content-type").is_some_and(|kind| kind.starts_with(BINARY_MEDIA_TYPE)),
            closes: field("connection") == Some("close"),
        })
    }
}

/// A request that an attack sends repeatedly.
pub struct AttackRequest {
    /// Human-readable label.
    pub label: &'static str,
    /// Raw request bytes.
    pub bytes: Vec<u8>,
    /// Whether the request needs its own connection, because the node will close it.
    pub needs_new_connection: bool,
}

impl AttackRequest {
    /// Creates a request that is sent on a keep-alive connection.
    pub fn new(sent: &'static str, request: Vec<u8>) -> Self {
        Self { label: sent, bytes: request, needs_new_connection: false }
    }

    /// Creates a request that is sent on a new connection each time.
    pub fn on_new_connection(sent: &'static str, request: Vec<u8>) -> Self {
        Self { label: sent, bytes: request, needs_new_connection: true }
    }
}

/// Sends `requests` round-robin in a closed loop to every address, one connection each, until
/// `until` fires.
pub fn hammer(
    addresses: &[SocketAddr],
    until: &StopSignal,
    requests: &[AttackRequest],
) -> CliResult<Tally> {
    run_threads(addresses.len(), |number| {
        let mut tally = Tally::default();
        let Some(address) = addresses.get(number) else { return tally };
        let mut line = RawConnection::new(*address);
        // Each thread starts at a different offset, so that all kinds of request are in flight
        // together.
        let first = requests.len() * number / addresses.len().max(1);
        for shot in requests.iter().cycle().skip(first) {
            if until.is_stopped() {
                break;
            }
            let reply = match shot.needs_new_connection {
                true => RawConnection::new(*address).send(&shot.bytes),
                false => line.send(&shot.bytes),
            };
            tally.bytes += shot.bytes.len() as u64;
            reply.labels().into_iter().for_each(|met| tally.count(shot.label, met));
        }
        tally
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Refusal;

    fn read(text: &[u8]) -> (Reply, bool) {
        read_reply(&mut &text[..])
    }

    #[test]
    fn responses_are_labelled_by_status_and_code() {
        let text = b"HTTP/1.1 413 Payload Too Large\r\nContent-Length: 47\r\n\r\n\
            {\"status\":413,\"code\":\"too_large\",\"detail\":\"no\"}";
        let (reply, keep_alive) = read(text);
        assert_eq!(reply.labels(), ["HTTP 413 too_large"]);
        assert!(keep_alive);
        let (reply, keep_alive) = read(b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\n");
        assert_eq!((reply.labels(), keep_alive), (vec!["HTTP 400".to_owned()], false));
        assert_eq!(read(b"HTTP/1.1 200 OK\r\ncontent-le").0, Reply::Closed);
        assert_eq!(read(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf").0, Reply::Closed);
        assert_eq!(read(b"\r\n\r\n").0, Reply::Closed);
    }

    #[test]
    fn each_transaction_of_a_request_has_its_outcome() {
        let refused =
            SubmitOutcome::Refused { refusal: Refusal::BadSignature, field: "x".to_owned() };
        let body = codec::to_bytes(&BatchSubmitResponse { outcomes: vec![refused; 2] });
        let head = format!(
            "HTTP/1.1 200 OK\r\ncontent-type: {BINARY_MEDIA_TYPE}\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        let (reply, _) = read(&[head.as_bytes(), &body].concat());
        assert_eq!(reply.labels(), ["refused: bad_signature"; 2]);
    }

    #[test]
    fn requests_have_a_content_length() {
        let text = String::from_utf8(post("application/json", b"{}")).expect("text");
        assert!(text.starts_with("POST /v1/transactions HTTP/1.1\r\n"), "{text}");
        assert!(text.ends_with("content-length: 2\r\n\r\n{}"), "{text}");
    }
}
