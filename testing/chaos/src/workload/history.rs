//! The history of a run: every payment that was sent, and what its client was told.

use super::{failure, lock};
use kanjo_api::SubmitOutcome;
use kanjo_cli_kit::error::CliResult;
use kanjo_client::ClientError;
use kanjo_types::{Operation, ResultCode, SignedTransaction, TransactionId, WalletId};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

/// Where a transaction is recorded, and with which result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// The transaction's id.
    pub id: TransactionId,
    /// The height of its block.
    pub height: u64,
    /// Its position in the block.
    pub position: u32,
    /// Its result.
    pub result: ResultCode,
}

impl Receipt {
    /// Returns the receipt in `outcome`, unless that is a refusal.
    pub(crate) fn of(outcome: &SubmitOutcome) -> Option<Self> {
        let &SubmitOutcome::Recorded { id, height, position, result, .. } = outcome else {
            return None;
        };
        Some(Self { id, height, position, result })
    }

    /// Fails unless the result is the expected one.
    pub fn require(self, expected: ResultCode) -> CliResult<Self> {
        if self.result == expected {
            return Ok(self);
        }
        let result = self.result.code();
        Err(failure(format!(
            "transaction {} has the result {result}, not {}",
            self.id,
            expected.code()
        )))
    }
}

/// What a client was told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    /// The payment is final.
    Acknowledged(Receipt),
    /// The payment will never be recorded, for the reason with this code.
    Refused(String),
    /// The payment may or may not be recorded, for this reason.
    Unknown(String),
}

impl Response {
    /// Classifies a node's answer to the transaction `id`.
    pub(super) fn of(id: TransactionId, outcome: &SubmitOutcome) -> Self {
        match *outcome {
            SubmitOutcome::Recorded { id: other, .. } if other != id => {
                Self::Unknown(format!("a response for another transaction, {other}"))
            }
            SubmitOutcome::Recorded { height, position, result, .. } => {
                Self::Acknowledged(Receipt { id, height, position, result })
            }
            SubmitOutcome::Refused { refusal, .. } => Self::Refused(refusal.code().to_owned()),
        }
    }

    /// Classifies an error. Every error but an unknown outcome claims that nothing was recorded.
    pub(super) fn of_error(error: &ClientError) -> Self {
        let code = error.code().unwrap_or("unreachable").to_owned();
        match error {
            ClientError::OutcomeUnknown { .. } => Self::Unknown(code),
            _ => Self::Refused(code),
        }
    }

    /// Returns the receipt, if the payment was acknowledged.
    pub fn receipt(&self) -> Option<Receipt> {
        match self {
            Self::Acknowledged(receipt) => Some(*receipt),
            Self::Refused(_) | Self::Unknown(_) => None,
        }
    }
}

/// One leg of a payment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Transfer {
    pub(crate) from: WalletId,
    pub(crate) to: WalletId,
    pub(crate) amount: u128,
}

impl Transfer {
    pub(super) fn of(operation: &Operation) -> Option<Self> {
        let &Operation::Transfer { from, to, amount, .. } = operation else { return None };
        Some(Self { from, to, amount: amount.0 })
    }
}

/// One transaction, as its client saw it.
#[derive(Debug)]
pub struct Payment {
    /// The transaction's id.
    pub id: TransactionId,
    /// The site of the client and of the nodes that it calls; 0 if there is only one.
    pub site: u8,
    /// When it was first sent.
    pub sent_at: Instant,
    /// When the client had its response, after all retries.
    pub answered_at: Instant,
    /// That response.
    pub response: Response,
    pub(crate) transfers: Vec<Transfer>,
}

impl Payment {
    /// Returns whether the client received a receipt, whatever its result.
    pub fn is_acknowledged(&self) -> bool {
        self.response.receipt().is_some()
    }
}

/// The payments of all clients.
#[derive(Debug, Default)]
pub struct History(Mutex<Vec<Payment>>);

impl History {
    /// Returns the payments, in the order of their responses. No client can add one meanwhile.
    pub fn payments(&self) -> MutexGuard<'_, Vec<Payment>> {
        lock(&self.0)
    }

    pub(super) fn record(
        &self,
        signed: &SignedTransaction,
        site: u8,
        sent_at: Instant,
        response: Response,
    ) {
        let id = signed.body.id();
        let transfers = signed.body.operations.iter().filter_map(Transfer::of).collect();
        // The time is read under the lock, so that it never decreases along the list.
        let mut payments = self.payments();
        payments.push(Payment {
            id,
            site,
            sent_at,
            answered_at: Instant::now(),
            response,
            transfers,
        });
    }

    /// Returns the number of acknowledged payments.
    pub fn acknowledged(&self) -> u64 {
        self.payments().iter().filter(|payment| payment.is_acknowledged()).count() as u64
    }

    /// Returns the periods without an acknowledgement from `since` until now.
    pub fn gaps(&self, since: Instant) -> Vec<Range<Instant>> {
        let payments = self.payments();
        let acknowledged = payments.iter().filter(|it| it.is_acknowledged());
        let times = acknowledged.map(|it| it.answered_at).filter(|at| *at > since);
        let starts = [since].into_iter().chain(times.clone());
        starts.zip(times.chain([Instant::now()])).map(|(start, end)| start..end).collect()
    }
}
