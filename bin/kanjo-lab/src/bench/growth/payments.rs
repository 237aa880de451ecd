//! Uniformly random payments. Keys and wallet ids derive from account numbers, so the generator's
//! memory does not depend on the number of accounts.

use crate::bench::accounts::{self, Workload};
use crate::bench::apps::payments::{Order, pairs};
use kanjo_cli_devnet::load::{PreparedRequest, on_all_cores};
use kanjo_cli_kit::error::CliResult;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::Amount;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;

/// Payments in a request, unless one transaction has more.
pub const PER_REQUEST: u64 = 1_000;
/// The balances of this many accounts, the oldest, are checked.
const CHECKED: usize = 500;

/// A kind of payment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only a transfer.
    Plain,
    /// A transfer with an external id and an idempotency key.
    Order,
}

/// A seeded generator of payments, each of one smallest unit.
pub struct Generator {
    /// The accounts that exist.
    pub workload: Workload,
    /// Number of payments signed so far.
    signed: u64,
    /// What those payments add to each checked balance.
    changes: [i128; CHECKED],
}

impl Generator {
    /// Creates a generator for a ledger without payments.
    pub fn new(workload: Workload) -> Self {
        Self { workload, signed: 0, changes: [0; CHECKED] }
    }

    /// Signs the next `count` payments.
    pub fn sign(&mut self, kind: Kind, count: u64) -> CliResult<Vec<PreparedRequest>> {
        let config = &self.workload.config;
        let legs = config.batch_size.filter(|_| kind == Kind::Plain).unwrap_or(1) as usize;
        let per_request = legs * (PER_REQUEST as usize / legs).max(1);
        let mut rng = ChaCha8Rng::seed_from_u64(self.signed);
        let pairs = pairs(&mut rng, config.accounts as usize, count as usize);
        for (index, change) in pairs.iter().flat_map(|(from, to)| [(*from, -1), (*to, 1)]) {
            if let Some(total) = self.changes.get_mut(index) {
                *total += change;
            }
        }
        let requests = on_all_cores(pairs.len().div_ceil(per_request), |position| {
            let pairs = pairs.chunks(per_request).nth(position).unwrap_or_default();
            self.request(kind, self.signed + (position * per_request) as u64, pairs, legs)
        })?;
        self.signed += count;
        Ok(requests)
    }

    /// Signs the payments numbered from `first`, between the accounts with the given indexes.
    fn request(
        &self,
        kind: Kind,
        first: u64,
        pairs: &[(usize, usize)],
        legs: usize,
    ) -> CliResult<PreparedRequest> {
        let workload = &self.workload;
        let wallet = |index: usize| workload.wallet(index as u64 + 1);
        let mut rng = ChaCha8Rng::seed_from_u64(!first);
        let mut signed = Vec::new();
        for (number, legs) in (first..).zip(pairs.chunks(legs)) {
            let Some(((payer, payee), others)) = legs.split_first() else { continue };
            let (key, user, from) = workload.owner(*payer as u64 + 1)?;
            let mut builder = TransactionBuilder::new(workload.chain, user)
                .operation(accounts::transfer(from, wallet(*payee)?, Amount(1)));
            for (payer, payee) in others {
                let transfer = accounts::transfer(wallet(*payer)?, wallet(*payee)?, Amount(1));
                builder = builder.operation(transfer);
            }
            if kind == Kind::Order {
                builder = Order::new(&mut rng, number as usize).identify(builder);
            }
            signed.push(builder.valid_for(workload.valid_for).body_with_salt(number).sign(&key));
        }
        Ok(PreparedRequest { payments: pairs.len() as u64, ..PreparedRequest::of(&signed) })
    }

    /// Checks that the oldest accounts hold what the payments signed so far must leave them.
    pub fn check(&self, client: &Client) -> CliResult {
        for (number, change) in (1..=self.workload.config.accounts).zip(self.changes) {
            let wallet = self.workload.wallet(number)?;
            let expected = self.workload.balance(number).0.saturating_add_signed(change);
            accounts::check(client, wallet, expected)?;
        }
        Ok(())
    }
}
