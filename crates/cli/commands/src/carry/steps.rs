//! Sends the steps of an import in order, and finds those that an earlier run has sent.

use kanjo_api::{PAGE_MAX, SubmitOutcome, frames};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::{Client, Page};
use kanjo_types::record::RowKey;
use kanjo_types::{Refusal, SignedTransaction, Table, TransactionId, codec};
use std::ops::Range;

/// A request ends with the step that brings it to this many steps, or bytes.
const REQUEST_STEPS_MAX: usize = 1_024;
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// The steps of one request.
#[derive(Default)]
pub(super) struct Request {
    frames: Vec<u8>,
    /// For each step, where its frame starts, and its line in the export.
    steps: Vec<(usize, u64)>,
}

impl Request {
    pub(super) fn push(&mut self, line: u64, step: &SignedTransaction) {
        self.steps.push((self.frames.len(), line));
        frames::append(&codec::to_bytes(step), &mut self.frames);
    }

    pub(super) fn is_full(&self) -> bool {
        self.steps.len() >= REQUEST_STEPS_MAX || self.frames.len() >= REQUEST_BYTES_MAX
    }

    /// Returns once every step is final.
    pub(super) fn send(&self, client: &Client) -> CliResult {
        let mut next = 0;
        while let Some(&(start, line)) = self.steps.get(next) {
            let frames = self.frames.get(start..).unwrap_or_default();
            let outcomes = client.submit_frames(frames)?.outcomes;
            let made = outcomes.iter().take_while(|it| it.success().is_some()).count();
            next += made;
            let line = self.steps.get(next).map_or(line, |(_, line)| *line);
            let (code, message) = match outcomes.get(made) {
                None => continue,
                // A busy node has put off an earlier step, so that this one came too soon.
                Some(SubmitOutcome::Refused { refusal: Refusal::CarryOutOfOrder, .. })
                    if made > 0 =>
                {
                    continue;
                }
                Some(SubmitOutcome::Refused { refusal, field }) => {
                    (refusal.code(), format!("{} ({field})", refusal.message()))
                }
                Some(SubmitOutcome::Recorded { result, .. }) => {
                    (result.code(), result.message().to_owned())
                }
            };
            return Err(CliError::new(code, format!("line {line} was not imported: {message}")));
        }
        Ok(())
    }
}

/// The ids of the transactions that have made the steps so far, from the first line on.
pub(super) struct MadeSteps<'a> {
    client: &'a Client,
    /// The versions of the origin's row that have not been read. Line 1 has written version 2.
    versions: Range<u64>,
    /// The next ids, last first.
    ahead: Vec<TransactionId>,
}

impl<'a> MadeSteps<'a> {
    pub(super) fn new(client: &'a Client, steps: u64) -> Self {
        Self { client, versions: 2..steps + 1, ahead: Vec::new() }
    }

    pub(super) fn next(&mut self) -> CliResult<Option<TransactionId>> {
        if self.ahead.is_empty() {
            let first = self.versions.start;
            let mut before = self.versions.end.min(first + PAGE_MAX as u64);
            self.versions.start = before.max(first);
            while before > first {
                let page =
                    Page { before: Some(before), limit: usize::try_from(before - first).ok() };
                let found = self.client.record_history(Table::Origins, RowKey::origin(), page)?;
                if found.versions.is_empty() {
                    return Err(CliError::new("bad_response", "the node has lost earlier steps"));
                }
                before -= found.versions.len() as u64;
                self.ahead.extend(found.versions.iter().map(|it| it.transaction_id));
            }
        }
        Ok(self.ahead.pop())
    }
}
