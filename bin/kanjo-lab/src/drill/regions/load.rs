//! The drill's clients.

use crate::drill::responses::{Payment, Response};
use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::{Pace, drive};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::{Client, ClientError, TransactionBuilder};
use kanjo_types::signature::SecretKey;
use kanjo_types::{Amount, Genesis, Operation, ResultCode, TokenId};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The user who pays from its wallet 0 to its wallet 1.
pub const OPERATOR: &str = "operator";
/// VSM, the first token of the genesis.
const TOKEN: TokenId = TokenId(1);
/// A payment that is this far behind its schedule is skipped, so that no burst follows an outage.
const LATENESS_MAX: Duration = Duration::from_secs(1);

/// The ledger's genesis, and the key of [`OPERATOR`].
pub type Signer<'a> = (&'a Genesis, &'a SecretKey);

/// The state that all clients share.
#[derive(Default)]
pub struct Load {
    pub stop: AtomicBool,
    payments: Mutex<Vec<Payment>>,
}

impl Load {
    /// Returns the payments that have been answered, in the order of the responses.
    pub fn payments(&self) -> MutexGuard<'_, Vec<Payment>> {
        self.payments.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends up to `rate` payments a second through the `clients` of `site`, until it is stopped.
    pub fn run(&self, signer: Signer<'_>, site: u8, clients: Vec<Client>, rate: u64) -> CliResult {
        let finished = drive(clients, Some(Pace { rate, each: 1 }), |client, turn| {
            let due = turn.wait();
            if self.stop.load(Ordering::Acquire) {
                return Ok(ControlFlow::Break(()));
            }
            if due.elapsed() <= LATENESS_MAX {
                self.pay(signer, site, client, format!("{site}-{}", turn.position))?;
            }
            Ok(ControlFlow::Continue(()))
        });
        finished.map(drop)
    }

    /// Sends one payment through a client of `site`, and records the response.
    pub fn pay(
        &self,
        (genesis, key): Signer<'_>,
        site: u8,
        client: &Client,
        reference: String,
    ) -> CliResult {
        let wallets = genesis.wallet_id(OPERATOR, 0).zip(genesis.wallet_id(OPERATOR, 1));
        let (user, (from, to)) = (genesis.user_id(OPERATOR).zip(wallets))
            .ok_or_else(|| CliError::new("genesis", "the operator or its wallets are missing"))?;
        let transfer = Operation::Transfer { token: TOKEN, from, to, amount: Amount(1), reference };
        let signed =
            TransactionBuilder::new(genesis.chain_id(), user).operation(transfer).sign(key);
        let signed = signed.map_err(|error| CliError::new("sign", error))?;
        let sent_at = Instant::now();
        let response = match client.submit(&signed) {
            Ok(SubmitOutcome::Recorded { result: ResultCode::Ok, height, .. }) => {
                Response::Acknowledged(height)
            }
            Ok(other) => return Err(CliError::new("payment", format!("it failed: {other:?}"))),
            Err(ClientError::OutcomeUnknown { .. }) => Response::Unknown,
            Err(_) => Response::Refused,
        };
        let (id, answered_at) = (signed.body.id(), Instant::now());
        self.payments().push(Payment { id, site, sent_at, answered_at, response });
        Ok(())
    }
}
