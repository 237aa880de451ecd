//! Subscriptions to final blocks and to a wallet's changes: server-sent events exposed as blocking
//! iterators.

use crate::client::Client;
use crate::error::ClientError;
use kanjo_api::{BlockSummary, WalletEvent};
use kanjo_types::WalletId;
use serde::de::DeserializeOwned;
use std::io::{BufRead, BufReader, Read};

/// Maximum size of one line, and of one event, in bytes.
const LINE_BYTES_MAX: u64 = 1 << 20;

impl Client {
    /// Streams final blocks from height `from`, or from now on if it is `None`. After a lost
    /// connection the stream resumes at the next height, with a bounded number of consecutive
    /// attempts.
    ///
    /// # Errors
    /// Any [`ClientError`] from opening the stream.
    pub fn stream_blocks(&self, from: Option<u64>) -> Result<BlockStream, ClientError> {
        let events = EventReader::open(self, &blocks_path(from))?;
        Ok(BlockStream { client: self.clone(), events, next: from, ended: false })
    }

    /// Streams new versions of a wallet's balances from now on. The stream ends with an error if
    /// the connection is lost.
    ///
    /// # Errors
    /// Any [`ClientError`] from opening the stream.
    pub fn stream_wallet(&self, wallet: WalletId) -> Result<WalletStream, ClientError> {
        let events = EventReader::open(self, &format!("/v1/stream/wallets/{wallet}"))?;
        Ok(WalletStream { events, ended: false })
    }
}

fn blocks_path(from: Option<u64>) -> String {
    let query = from.map_or_else(String::new, |from| format!("?from={from}"));
    format!("/v1/stream/blocks{query}")
}

/// A blocking iterator over blocks as they become final.
pub struct BlockStream {
    client: Client,
    events: EventReader,
    next: Option<u64>,
    ended: bool,
}

impl BlockStream {
    fn reopen(&mut self, cause: ClientError) -> Result<(), ClientError> {
        let limits = self.client.transport.limits;
        let mut last = cause;
        for attempt in 1..limits.attempts {
            std::thread::sleep(limits.backoff_before(attempt));
            match EventReader::open(&self.client, &blocks_path(self.next)) {
                Ok(events) => {
                    self.events = events;
                    return Ok(());
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}

impl Iterator for BlockStream {
    type Item = Result<BlockSummary, ClientError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.ended {
            match self.events.next_event::<BlockSummary>() {
                Ok(block) => {
                    self.next = Some(block.height.saturating_add(1));
                    return Some(Ok(block));
                }
                Err(error @ ClientError::Unreachable { .. }) => {
                    if let Err(error) = self.reopen(error) {
                        self.ended = true;
                        return Some(Err(error));
                    }
                }
                Err(error) => {
                    self.ended = true;
                    return Some(Err(error));
                }
            }
        }
        None
    }
}

/// A blocking iterator over a wallet's changes as they become final.
pub struct WalletStream {
    events: EventReader,
    ended: bool,
}

impl Iterator for WalletStream {
    type Item = Result<WalletEvent, ClientError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let event = self.events.next_event();
        self.ended = event.is_err();
        Some(event)
    }
}

struct EventReader {
    client: Client,
    reader: BufReader<Box<dyn Read + Send>>,
}

impl EventReader {
    fn open(client: &Client, path: &str) -> Result<Self, ClientError> {
        let reader = client.transport.open_stream(path)?;
        Ok(Self { client: client.clone(), reader: BufReader::new(Box::new(reader)) })
    }

    /// Reads and parses the next event's JSON data, skipping comments (keep-alives) and event
    /// names.
    fn next_event<T: DeserializeOwned>(&mut self) -> Result<T, ClientError> {
        let mut data = String::new();
        loop {
            let line = self.next_line()?;
            if line.is_empty() {
                if data.is_empty() {
                    continue;
                }
                return self.client.transport.parse_json(data.as_bytes());
            }
            if let Some(rest) = line.strip_prefix("data:") {
                if !data.is_empty() {
                    data.push('\n');
                }
                data.push_str(rest.strip_prefix(' ').unwrap_or(rest));
                if data.len() as u64 > LINE_BYTES_MAX {
                    return Err(self
                        .client
                        .transport
                        .bad_response("an event is larger than 1 MiB"));
                }
            }
        }
    }

    fn next_line(&mut self) -> Result<String, ClientError> {
        let mut line = String::new();
        let unreachable =
            |reason: String| ClientError::Unreachable { url: self.client.url().to_owned(), reason };
        let read = (&mut self.reader)
            .take(LINE_BYTES_MAX)
            .read_line(&mut line)
            .map_err(|error| unreachable(error.to_string()))?;
        if read == 0 {
            return Err(unreachable("the node ended the stream".to_owned()));
        }
        if !line.ends_with('\n') {
            return Err(if read as u64 == LINE_BYTES_MAX {
                self.client.transport.bad_response("a line is longer than 1 MiB")
            } else {
                unreachable("the stream was truncated".to_owned())
            });
        }
        line.truncate(line.trim_end_matches(['\n', '\r']).len());
        Ok(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events(text: &'static str) -> EventReader {
        let client = Client::new("http://127.0.0.1:1").expect("fine url");
        EventReader { client, reader: BufReader::new(Box::new(text.as_bytes())) }
    }

    #[test]
    fn events_are_read_and_comments_skipped() {
        let mut stream =
            events(": hello\n\nevent: x\ndata: [1,\ndata: 2]\n\nid: 4\r\ndata:3\r\n\r\n");
        assert_eq!(stream.next_event::<Vec<u8>>(), Ok(vec![1, 2]));
        assert_eq!(stream.next_event::<u8>(), Ok(3));
        assert!(matches!(stream.next_event::<u8>(), Err(ClientError::Unreachable { .. })));
    }

    #[test]
    fn invalid_json_is_a_bad_response() {
        assert!(matches!(
            events("data: nonsense\n\n").next_event::<u8>(),
            Err(ClientError::BadResponse { .. })
        ));
    }
}
