//! Workloads for [`kanjo_cli_devnet::load`].

use crate::Harness;
use kanjo_api::{SubmitOutcome, frames};
use kanjo_cli_devnet::load::{self, LoadOptions, Request, Source};
use kanjo_cli_kit::error::CliResult;
use kanjo_client::{Client, ClientError, Limits, TransactionBuilder};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{
    Amount, ChainId, Genesis, Operation, SignedTransaction, TokenId, TransactionBody, UserId,
    WalletId, codec,
};
use serde_json::Value;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Default number of payments per request.
const PAYMENTS_PER_REQUEST: usize = 500;
/// Number of requests in flight.
const CONNECTIONS: usize = 4;

/// Closed-loop load: concurrent payments of one base unit from the operator to one wallet.
pub struct Load {
    client: Client,
    key: SecretKey,
    chain: ChainId,
    operator: UserId,
    from: WalletId,
    to: WalletId,
    salt: AtomicU64,
    /// Number of payments per request.
    batch: usize,
    /// Number of acknowledged payments.
    pub paid: AtomicU64,
}

impl Load {
    /// Prepares payments from a cluster's operator to the wallet `to`, sent through any
    /// of the comma-separated `apis`.
    pub fn new(harness: &Harness, apis: &str, to: &Value) -> Self {
        let limits = Limits { submit: Duration::from_secs(120), ..Limits::default() };
        let client = Client::with_auth(apis, limits, &harness.auth()).expect("addresses");
        let genesis: Genesis = client.genesis().expect("a genesis");
        let file = std::fs::read_to_string(harness.home.join("keys/operator.json")).expect("a key");
        let file: Value = serde_json::from_str(&file).expect("JSON");
        let mut seed = [0u8; 32];
        let secret = file["secret"]["plain"].as_str().expect("not encrypted");
        hex::decode_to_slice(secret, &mut seed).expect("hexadecimal");
        let to = to.as_str().expect("a wallet").parse().expect("a wallet id");
        Self {
            client,
            key: SecretKey::from_seed(KeyKind::Ed25519, seed).expect("a key"),
            chain: genesis.chain_id(),
            operator: genesis.user_id("operator").expect("an operator"),
            from: genesis.wallet_id("operator", 0).expect("a wallet"),
            to,
            salt: AtomicU64::new(0),
            batch: PAYMENTS_PER_REQUEST,
            paid: AtomicU64::new(0),
        }
    }

    /// Sets the number of payments per request. A small one makes many blocks with little work.
    #[must_use]
    pub fn with_batch(self, batch: usize) -> Self {
        Self { batch, ..self }
    }

    /// Signs a new payment of `amount` base units.
    pub fn payment(&self, amount: u128) -> SignedTransaction {
        let transfer = Operation::Transfer {
            token: TokenId(1),
            from: self.from,
            to: self.to,
            amount: Amount(amount),
            reference: String::new(),
        };
        let draft = TransactionBuilder::new(self.chain, self.operator).operation(transfer);
        // It may wait in a queue while a broker restarts.
        let draft = draft.valid_for(Duration::from_secs(600));
        draft.body_with_salt(self.salt.fetch_add(1, Ordering::Relaxed)).sign(&self.key)
    }

    /// Submits a payment of one base unit whose body has the given version.
    ///
    /// # Errors
    /// Fails if it is refused.
    pub fn submit_in_version(&self, version: u8) -> Result<SubmitOutcome, ClientError> {
        let body = TransactionBody { version, ..self.payment(1).body };
        let outcome = self.client.submit(&body.sign(&self.key))?;
        let is_paid = matches!(&outcome, SubmitOutcome::Recorded { result, .. } if result.is_ok());
        self.paid.fetch_add(is_paid.into(), Ordering::Relaxed);
        Ok(outcome)
    }

    fn frame(&self) -> Vec<u8> {
        let mut out = Vec::new();
        (0..self.batch).for_each(|_| frames::append(&codec::to_bytes(&self.payment(1)), &mut out));
        out
    }

    /// Makes payments until `should_stop` returns true, asserting that each one succeeds.
    pub fn run(&self, should_stop: impl Fn() -> bool + Sync) {
        let clients = std::slice::from_ref(&self.client);
        let options = LoadOptions { clients, connections: CONNECTIONS, pace: None };
        let outcome = load::run(&options, &Until(self, should_stop), &|response| {
            self.paid.fetch_add(response.payments, Ordering::Relaxed);
        });
        assert_eq!(outcome.expect("every request is answered").first_failure, None);
    }
}

/// The requests of a load, until the function returns true.
struct Until<'a, F>(&'a Load, F);

impl<F: Fn() -> bool + Sync> Source for Until<'_, F> {
    fn request(&self, _position: usize) -> CliResult<Option<Request<'_>>> {
        let Self(load, should_stop) = self;
        Ok((!should_stop()).then(|| Request {
            bytes: load.frame().into(),
            transactions: load.batch,
            payments: load.batch as u64,
        }))
    }
}
