//! Events: polling, and subscriptions to server-sent events as blocking iterators.
//!
//! # Invariants
//! - A subscription knows where to resume from the moment that it is opened, and resumes on any of
//!   the client's nodes without gap or repeat.
//! - An event that was cut off is discarded together with its id.

use crate::client::Client;
use crate::error::ClientError;
use crate::transport::Transport;
use kanjo_api::BlockSummary;
use kanjo_api::events::{BLOCK_EVENT, Event, EventId, EventPage, TRANSACTION_EVENT};
use kanjo_types::WalletId;
use serde::de::DeserializeOwned;
use std::io::{BufRead, BufReader, Read};
use std::marker::PhantomData;

/// Maximum size of one server-sent event, in bytes.
const FRAME_BYTES_MAX: u64 = 1 << 20;

/// A request for a page of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventQuery {
    /// The page starts after this id.
    pub after: EventId,
    /// Only transactions that change this wallet, with only its entries.
    pub wallet: Option<WalletId>,
    /// Maximum number of events.
    pub limit: usize,
    /// Whether the node waits up to a second if it has no later block.
    pub wait: bool,
}

impl EventQuery {
    fn path(&self) -> String {
        let Self { after, wallet, limit, wait } = self;
        let wallet = wallet.map_or_else(String::new, |wallet| format!("&wallet={wallet}"));
        format!("/v1/events?after={after}&limit={limit}&wait={wait}{wallet}")
    }
}

impl Client {
    /// Returns a page of events.
    ///
    /// # Errors
    /// Any [`ClientError`]; `dropped` if the node no longer has the blocks, and `ledger_restored`
    /// if a restore has lost the block of `after`.
    pub fn events(&self, query: &EventQuery) -> Result<EventPage, ClientError> {
        self.transport.get_json(&query.path())
    }

    /// Works like [`Self::events`], with the objects of each event in place of its entries.
    ///
    /// # Errors
    /// See [`Self::events`].
    pub fn events_with_objects(&self, query: &EventQuery) -> Result<EventPage, ClientError> {
        self.transport.get_json(&(query.path() + "&objects=true"))
    }

    /// Subscribes to the events after `after`, or from now on if it is `None`.
    ///
    /// # Errors
    /// Any [`ClientError`] from opening the stream.
    pub fn stream_events(
        &self,
        after: Option<EventId>,
    ) -> Result<Subscription<Event>, ClientError> {
        Subscription::new(self, "/v1/stream/events".to_owned(), TRANSACTION_EVENT, after).located()
    }

    /// Works like [`Self::stream_events`], for the transactions and entries of one wallet.
    ///
    /// # Errors
    /// Any [`ClientError`] from opening the stream.
    pub fn stream_wallet(
        &self,
        wallet: WalletId,
        after: Option<EventId>,
    ) -> Result<Subscription<Event>, ClientError> {
        Subscription::new(self, format!("/v1/stream/wallets/{wallet}"), TRANSACTION_EVENT, after)
            .located()
    }

    /// Subscribes to the final blocks from height `from`, or from now on if it is `None`.
    ///
    /// # Errors
    /// Any [`ClientError`] from opening the stream.
    pub fn stream_blocks(
        &self,
        from: Option<u64>,
    ) -> Result<Subscription<BlockSummary>, ClientError> {
        let query = from.map_or_else(String::new, |from| format!("?from={from}"));
        let mut blocks =
            Subscription::new(self, format!("/v1/stream/blocks{query}"), BLOCK_EVENT, None);
        if from.is_none() {
            return blocks.located();
        }
        blocks.reader = Some(blocks.retry(|it| it.connect())?);
        Ok(blocks)
    }
}

type Reader = BufReader<Box<dyn Read + Send>>;

/// A blocking iterator over events or blocks as they become final. After a lost connection it
/// resumes, within the client's limit on consecutive attempts. It ends after an error.
pub struct Subscription<T> {
    transport: Transport,
    path: String,
    /// The name of the server-sent events that hold a `T`.
    name: &'static str,
    last_id: Option<EventId>,
    reader: Option<Reader>,
    ended: bool,
    item: PhantomData<fn() -> T>,
}

/// A server-sent event. A keep-alive has no fields.
#[derive(Debug, Default, PartialEq)]
struct Frame {
    name: String,
    id: Option<EventId>,
    data: String,
}

impl<T> Subscription<T> {
    fn new(client: &Client, path: String, name: &'static str, last_id: Option<EventId>) -> Self {
        let transport = client.transport.clone();
        Self { transport, path, name, last_id, reader: None, ended: false, item: PhantomData }
    }

    /// Connects, and reads the progress event with which the stream starts.
    fn located(mut self) -> Result<Self, ClientError> {
        match self.retry(Self::receive)? {
            Frame { id: Some(_), name, .. } if name != self.name => Ok(self),
            _ => Err(self.transport.bad_response("the stream does not say where it starts")),
        }
    }

    /// Returns the id after which a later subscription continues this one.
    #[must_use]
    pub fn last_id(&self) -> Option<EventId> {
        self.last_id
    }

    fn connect(&self) -> Result<Reader, ClientError> {
        Ok(BufReader::new(Box::new(self.transport.open_stream(&self.path, self.last_id)?)))
    }

    fn receive(&mut self) -> Result<Frame, ClientError> {
        let mut reader = self.reader.take().map_or_else(|| self.connect(), Ok)?;
        let frame = read_frame(&mut reader, &self.transport)?;
        (self.reader, self.last_id) = (Some(reader), frame.id.or(self.last_id));
        Ok(frame)
    }

    /// Repeats `attempt` on one node after the other while its failure is temporary.
    fn retry<R>(
        &mut self,
        attempt: fn(&mut Self) -> Result<R, ClientError>,
    ) -> Result<R, ClientError> {
        let mut failures = 0;
        loop {
            std::thread::sleep(self.transport.limits.backoff_before(failures));
            let base = self.transport.base().to_owned();
            match attempt(self) {
                Err(error) if error.is_temporary() && failures + 1 < self.transport.attempts() => {}
                last => return last,
            }
            failures += 1;
            self.transport.fail_over_from(&base);
        }
    }
}

impl<T: DeserializeOwned> Iterator for Subscription<T> {
    type Item = Result<T, ClientError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.ended {
            let item = match self.retry(Self::receive) {
                Ok(frame) if frame.name != self.name => continue,
                frame => frame.and_then(|frame| self.transport.parse_json(frame.data.as_bytes())),
            };
            self.ended = item.is_err();
            return Some(item);
        }
        None
    }
}

fn read_frame(reader: &mut impl BufRead, transport: &Transport) -> Result<Frame, ClientError> {
    let lost =
        |reason: String| ClientError::Unreachable { url: transport.base().to_owned(), reason };
    let (mut frame, mut reader) = (Frame::default(), reader.take(FRAME_BYTES_MAX));
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).map_err(|error| lost(error.to_string()))?;
        if !line.ends_with('\n') {
            return Err(match reader.limit() {
                0 => transport.bad_response("an event is larger than 1 MiB"),
                _ => lost("the stream ended".to_owned()),
            });
        }
        let line = line.trim_end_matches(['\n', '\r']);
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            _ if line.is_empty() => return Ok(frame),
            "event" => value.clone_into(&mut frame.name),
            "id" => {
                frame.id =
                    Some(value.parse().map_err(|_| transport.bad_response("an invalid event id"))?)
            }
            "data" => frame.data.extend([value, "\n"]),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Limits;

    fn numbers(text: &'static str) -> Subscription<Vec<u8>> {
        let limits = Limits { attempts: 1, ..Limits::default() };
        let client = Client::with_limits("http://127.0.0.1:1", limits).expect("fine url");
        let reader: Reader = BufReader::new(Box::new(text.as_bytes()));
        Subscription {
            reader: Some(reader),
            ..Subscription::new(&client, String::new(), "x", None)
        }
    }

    #[test]
    fn progress_advances_the_id_and_a_truncated_event_does_not() {
        let mut stream = numbers(
            ": hello\n\nevent: x\nid: 1\ndata: [1,\ndata: 2]\n\n\
             event: progress\r\nid:4\r\ndata:{}\r\n\r\nevent: x\nid: 5\ndata: [3]\n",
        );
        assert_eq!(stream.next(), Some(Ok(vec![1, 2])));
        assert!(matches!(stream.next(), Some(Err(ClientError::Unreachable { .. }))));
        assert_eq!((stream.next(), stream.last_id()), (None, Some(EventId::end_of_block(4))));
    }

    #[test]
    fn invalid_json_is_a_bad_response() {
        let first = numbers("event: x\ndata: nonsense\n\n").next();
        assert!(matches!(first, Some(Err(ClientError::BadResponse { .. }))));
    }
}
