//! Regroups pre-signed payments into requests sized for a target rate.

use kanjo_api::frames;
use kanjo_cli_devnet::load::{PreparedRequest, Source};
use kanjo_cli_kit::error::{CliError, CliResult};
use std::collections::VecDeque;

/// A queue of pre-signed payments that can be taken in requests of any size.
pub struct PaymentQueue {
    source: Box<dyn Source>,
    position: usize,
    frames: VecDeque<Vec<u8>>,
}

impl PaymentQueue {
    /// Wraps `source`, in which every transaction must be exactly one payment.
    pub fn new(source: Box<dyn Source>) -> Self {
        Self { source, position: 0, frames: VecDeque::new() }
    }

    /// Takes the next `count` payments, or all that remain, in requests of `per_request`.
    pub fn take(&mut self, count: u64, per_request: u64) -> CliResult<Vec<PreparedRequest>> {
        let mut requests: Vec<PreparedRequest> = Vec::new();
        for _ in 0..count {
            let Some(frame) = self.next()? else { break };
            let fits = requests.last().is_some_and(|last| last.payments < per_request.max(1));
            if !fits {
                requests.push(PreparedRequest { bytes: Vec::new(), transactions: 0, payments: 0 });
            }
            if let Some(last) = requests.last_mut() {
                frames::append(&frame, &mut last.bytes);
                last.transactions += 1;
                last.payments += 1;
            }
        }
        Ok(requests)
    }

    fn next(&mut self) -> CliResult<Option<Vec<u8>>> {
        if self.frames.is_empty() {
            let Some(request) = self.source.request(self.position)? else { return Ok(None) };
            self.position += 1;
            let ranges = frames::split(&request.bytes)
                .map_err(|error| CliError::new("bench", format!("{error:?}")))?;
            let slices = ranges.into_iter().filter_map(|range| request.bytes.get(range));
            self.frames.extend(slices.map(<[u8]>::to_vec));
        }
        Ok(self.frames.pop_front())
    }
}
