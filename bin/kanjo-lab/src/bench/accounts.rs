//! Workload generator for the benchmarks: accounts, receivers and payments.
//!
//! Everything derives from fixed seeds (same genesis, chain id and wallet ids), so signed payments
//! cached in a file remain valid for the next run.

use kanjo_api::frames;
use kanjo_cli_devnet::load::PreparedRequest;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::grouped;
use kanjo_cli_operate::init::{GenesisPlan, vsm_and_jpy};
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::membership::MembershipChange;
use kanjo_types::quorum::Quorum;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::OPERATIONS_MAX;
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Operation, PublicKey, SignedTransaction, TokenId,
    TransactionBody, UserId, WalletId, codec,
};
use std::ops::Range;
use std::time::Duration;
use zeroize::Zeroizing;

/// The token that is transferred: VSM, the first token of the genesis.
pub const TOKEN: TokenId = TokenId(1);
/// The ledger's deduplication window for transaction ids.
const WINDOW: Duration = Duration::from_secs(7 * 86_400);
/// Validity period of signed payments.
pub const VALID_FOR: Duration = Duration::from_secs(6 * 86_400);
/// Genesis time: 2026-01-01.
const GENESIS_MS: u64 = 1_767_225_600_000;
// Creating an account takes two or three operations, which must not straddle two transactions.
const _: () = assert!(OPERATIONS_MAX.is_multiple_of(2) && OPERATIONS_MAX.is_multiple_of(3));
/// With `--batch`, the operator's wallets from this number up are accounts. Lower numbers are
/// receivers.
const FIRST_ACCOUNT_NUMBER: u64 = 1_000_000;
/// Domain separators for key seeds.
const SEED_OPERATOR: u8 = 1;
const SEED_ACCOUNT: u8 = 2;
const SEED_VOTE: u8 = 3;

/// Parameters of a benchmark workload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkloadConfig {
    /// Number of accounts.
    pub accounts: u64,
    /// Number of accounts that pay.
    pub payments: u64,
    /// Payments per paying account. The initial balance is multiplied by the same factor.
    pub times: u64,
    /// Payments per transaction (one signature), if payments are batched.
    pub batch_size: Option<u64>,
    /// Approximate number of payments per request.
    pub payments_per_request: u64,
    /// Number of receiving wallets.
    pub receivers: u64,
}

impl WorkloadConfig {
    /// Returns the workload in which each of `accounts` accounts signs one payment to one receiver.
    pub fn new(accounts: u64) -> Self {
        Self {
            accounts,
            payments: accounts,
            times: 1,
            batch_size: None,
            payments_per_request: 1_000,
            receivers: 1,
        }
    }

    /// Returns the number of accounts that are created, and whose payments are signed, as one unit:
    /// as many as one transaction can create or, with batching, as many whole batches as fit in
    /// `OPERATIONS_MAX`.
    pub fn chunk_size(&self) -> u64 {
        let operations = OPERATIONS_MAX as u64;
        match self.batch_size {
            None => operations / 3,
            Some(legs) => operations / legs.clamp(1, operations) * legs.clamp(1, operations),
        }
    }

    /// Returns the number of chunks.
    pub fn chunk_count(&self) -> u64 {
        self.accounts.div_ceil(self.chunk_size())
    }

    /// Returns the total number of payments.
    pub fn total_payments(&self) -> u64 {
        self.payments * self.times
    }

    /// Returns the total amount paid: (1 + 2 + … + paying accounts) × payments per account.
    pub fn sum(&self) -> u128 {
        let n = u128::from(self.payments);
        n * (n + 1) / 2 * u128::from(self.times)
    }

    /// Formats [`WorkloadConfig::sum`] as an equation for the report.
    pub fn sum_equation(&self) -> String {
        let last = grouped(self.payments);
        let sum = grouped(self.sum());
        match self.times {
            1 => format!("1 + 2 + … + {last} = {sum}"),
            times => format!("{times} × (1 + 2 + … + {last}) = {sum}"),
        }
    }
}

fn seed(kind: u8, number: u64) -> [u8; 32] {
    let mut seed = [kind; 32];
    seed.iter_mut().zip(number.to_le_bytes()).for_each(|(to, from)| *to = from);
    seed
}

fn key(kind: u8, number: u64) -> CliResult<SecretKey> {
    let key = SecretKey::from_seed(KeyKind::Ed25519, seed(kind, number));
    key.map_err(|error| CliError::new("key", error))
}

/// Returns the operator's key.
pub fn operator() -> CliResult<SecretKey> {
    key(SEED_OPERATOR, 0)
}

/// Returns the key of an account that has one of its own.
pub fn account_key(number: u64) -> CliResult<SecretKey> {
    key(SEED_ACCOUNT, number)
}

/// Checks the only balance of a wallet.
pub fn check(client: &Client, wallet: WalletId, expected: u128) -> CliResult {
    let held = client.wallet(wallet)?.balances.first().map(|held| held.balance.gain());
    if held != Some(expected) {
        let message = format!("wallet {wallet} holds {held:?} instead of {expected}");
        return Err(CliError::new("wrong_balance", message));
    }
    Ok(())
}

/// Returns the seed of the operator's key, for a SQL server that holds it as a custodial key.
pub fn operator_seed() -> Zeroizing<[u8; 32]> {
    Zeroizing::new(seed(SEED_OPERATOR, 0))
}

/// Returns the genesis plan of the benchmark ledger. Its keys are public, so use it only for
/// benchmarks.
pub fn plan(operator: &SecretKey) -> CliResult<GenesisPlan> {
    let access = Access::Single(operator.public());
    let mut plan = GenesisPlan::development("Kanjo bench", vec![("operator".to_owned(), access)])?;
    plan.replay_window = WINDOW;
    plan.quotas.log_bytes = kanjo_types::quota::QUOTA_MAX;
    plan.time_ms = GENESIS_MS;
    plan.vote_secret = Zeroizing::new([SEED_VOTE; 32]);
    plan.tokens = vsm_and_jpy("operator");
    Ok(plan)
}

/// Returns [`VALID_FOR`], or less on a ledger with a shorter window.
fn valid_for(genesis: &Genesis) -> Duration {
    VALID_FOR.min(Duration::from_millis(genesis.rules.replay_window_ms) * 9 / 10)
}

/// Returns the operator's user id.
pub fn operator_id(genesis: &Genesis) -> CliResult<UserId> {
    genesis.user_id("operator").ok_or_else(|| CliError::new("genesis", "no operator"))
}

/// Generates the transactions of a benchmark.
pub struct Workload {
    /// Chain id of the ledger.
    pub chain: ChainId,
    /// Validity period of its transactions.
    pub valid_for: Duration,
    /// Workload parameters.
    pub config: WorkloadConfig,
    operator: SecretKey,
    operator_id: UserId,
}

/// The transactions for one chunk of accounts.
pub struct Chunk {
    /// Frames that create and fund the accounts.
    pub setup: Vec<u8>,
    /// Signed payments, grouped into requests. Empty unless requested.
    pub payments: Vec<PreparedRequest>,
    /// Number of accounts in the chunk.
    pub accounts: u64,
}

impl Workload {
    /// Creates the generator for the ledger defined by `genesis`.
    pub fn new(genesis: &Genesis, operator: SecretKey, config: &WorkloadConfig) -> CliResult<Self> {
        let operator_id = operator_id(genesis)?;
        let config = config.clone();
        Ok(Self {
            chain: genesis.chain_id(),
            valid_for: valid_for(genesis),
            config,
            operator,
            operator_id,
        })
    }

    /// Returns the id of receiving wallet `number`, modulo the number of receivers.
    pub fn receiver(&self, number: u64) -> WalletId {
        WalletId::derive(self.chain, self.operator_id, number % self.config.receivers)
    }

    /// Returns the wallet id of an account in batch mode, where the operator owns all accounts.
    pub fn account(&self, number: u64) -> WalletId {
        WalletId::derive(self.chain, self.operator_id, FIRST_ACCOUNT_NUMBER + number)
    }

    /// Returns one frame that creates all receiving wallets.
    pub fn receivers(&self) -> Vec<u8> {
        let open = |number| Operation::CreateWallet { owner: self.operator_id, number };
        let operations: Vec<Operation> = (0..self.config.receivers).map(open).collect();
        self.setup(&operations, u64::MAX)
    }

    /// Returns one frame in which the operator, as the governor, sets the quorum floor.
    pub fn set_floor(&self, floor: Quorum, reason: &str) -> Vec<u8> {
        let change = MembershipChange::SetFloor { floor: Some(floor), reason: reason.to_owned() };
        self.setup(&[Operation::ChangeMembership { change }], u64::MAX)
    }

    /// Packs `operations` into as many framed operator transactions as needed. An account is never
    /// split: its two or three operations divide `OPERATIONS_MAX`.
    fn setup(&self, operations: &[Operation], salt: u64) -> Vec<u8> {
        let mut out = Vec::new();
        for part in operations.chunks(OPERATIONS_MAX) {
            let draft = TransactionBuilder::new(self.chain, self.operator_id)
                .operations(part.iter().cloned());
            let body = draft.valid_for(self.valid_for).body_with_salt(salt);
            frames::append(&codec::to_bytes(&body.sign(&self.operator)), &mut out);
        }
        out
    }

    /// Generates the chunk at `position`. Account n (counted from 1) is funded with n base units
    /// per payment, and pays n to receiver n mod `receivers`.
    pub fn chunk(&self, position: u64, with_payments: bool) -> CliResult<Chunk> {
        self.chunk_from(position * self.config.chunk_size() + 1, with_payments)
    }

    /// Generates the chunk that starts with the account `first`.
    pub fn chunk_from(&self, first: u64, with_payments: bool) -> CliResult<Chunk> {
        let size = self.config.chunk_size();
        let last = (first + size - 1).min(self.config.accounts);
        if self.config.batch_size.is_some() {
            return Ok(self.batch_chunk(first, last, with_payments));
        }
        let accounts = last + 1 - first;
        let mut operations = Vec::with_capacity(3 * size as usize);
        let paying = (self.config.payments + 1).saturating_sub(first).min(accounts);
        // Split into requests of roughly equal size.
        let paying = paying * self.config.times;
        let requests = paying.div_ceil(self.config.payments_per_request).max(1);
        let per_request = paying.div_ceil(requests).max(1);
        let mut payments: Vec<PreparedRequest> = Vec::new();
        let mut payers = Vec::new();
        for number in first..=last {
            let payer = self.payer(number)?;
            operations.extend(self.creation(number, payer.0.public()));
            if with_payments && number <= self.config.payments {
                payers.push((number, payer));
            }
        }
        for time in (0..self.config.times).take_while(|_| !payers.is_empty()) {
            for (number, payer) in &payers {
                let signed = self.sign_payment(*number, payer, time);
                append(&mut payments, &codec::to_bytes(&signed), 1, per_request);
            }
        }
        let setup = self.setup(&operations, first);
        Ok(Chunk { setup, payments, accounts })
    }

    /// Returns the operations that create and fund account `number`, which has `key`.
    fn creation(&self, number: u64, key: PublicKey) -> [Operation; 3] {
        let access = Access::Single(key);
        let owner = UserId::derive(self.chain, &access, 0);
        let to = WalletId::derive(self.chain, owner, 0);
        let amount = self.balance(number);
        [
            Operation::CreateUser { access, number: 0 },
            Operation::CreateWallet { owner, number: 0 },
            Operation::Issue { token: TOKEN, to, amount },
        ]
    }

    /// Returns frames that create and fund the accounts with these numbers and keys.
    pub fn create(&self, accounts: &[(u64, PublicKey)]) -> Vec<u8> {
        let operations = accounts.iter().flat_map(|(number, key)| self.creation(*number, *key));
        self.setup(&operations.collect::<Vec<_>>(), 0)
    }

    /// Signs the payment of account `number` that has the index `time`.
    fn sign_payment(
        &self,
        number: u64,
        (key, user, wallet): &(SecretKey, UserId, WalletId),
        time: u64,
    ) -> SignedTransaction {
        let draft = TransactionBuilder::new(self.chain, *user)
            .operation(self.payment(*wallet, number))
            .valid_for(self.valid_for);
        draft.body_with_salt(time * self.config.accounts + number).sign(key)
    }

    /// Signs the first payment of each of these accounts, as one request. With the same
    /// `valid_until_ms` these are the same transactions, so sending them again pays nothing twice.
    pub fn sign_payments(
        &self,
        numbers: Range<u64>,
        valid_until_ms: u64,
    ) -> CliResult<PreparedRequest> {
        let sign = |number| {
            let (key, user, wallet) = self.payer(number)?;
            let draft = TransactionBuilder::new(self.chain, user);
            let body = draft.operation(self.payment(wallet, number)).body_with_salt(number);
            Ok(TransactionBody { valid_until_ms, ..body }.sign(&key))
        };
        Ok(PreparedRequest::of(&numbers.map(sign).collect::<CliResult<Vec<_>>>()?))
    }

    /// Returns the key, user and wallet of account `number`, counted from 1.
    pub fn payer(&self, number: u64) -> CliResult<(SecretKey, UserId, WalletId)> {
        let key = account_key(number)?;
        let user = UserId::derive(self.chain, &Access::Single(key.public()), 0);
        Ok((key, user, WalletId::derive(self.chain, user, 0)))
    }

    /// Returns the wallet of account `number`, with or without batching.
    pub fn wallet(&self, number: u64) -> CliResult<WalletId> {
        match self.config.batch_size {
            Some(_) => Ok(self.account(number)),
            None => self.payer(number).map(|(_, _, wallet)| wallet),
        }
    }

    /// Returns the key and user that sign for account `number`, and its wallet, with or without
    /// batching.
    pub fn owner(&self, number: u64) -> CliResult<(SecretKey, UserId, WalletId)> {
        match self.config.batch_size {
            Some(_) => Ok((operator()?, self.operator_id, self.account(number))),
            None => self.payer(number),
        }
    }

    /// Returns the initial balance of an account.
    pub fn balance(&self, number: u64) -> Amount {
        Amount(u128::from(number) * u128::from(self.config.times))
    }

    /// Returns one payment of an account: its balance divided by `times`.
    fn payment(&self, account: WalletId, number: u64) -> Operation {
        transfer(account, self.receiver(number), Amount(u128::from(number)))
    }

    /// Generates a chunk in batch mode, where accounts are wallets of the operator.
    fn batch_chunk(&self, first: u64, last: u64, with_payments: bool) -> Chunk {
        let legs = self.config.batch_size.unwrap_or(1).max(1);
        let mut operations = Vec::new();
        let mut batch = Vec::new();
        let mut payments: Vec<PreparedRequest> = Vec::new();
        for number in first..=last {
            let wallet_number = FIRST_ACCOUNT_NUMBER + number;
            let wallet = self.account(number);
            let owner = self.operator_id;
            let amount = self.balance(number);
            operations.push(Operation::CreateWallet { owner, number: wallet_number });
            operations.push(Operation::Issue { token: TOKEN, to: wallet, amount });
            let pays = with_payments && number <= self.config.payments;
            if pays {
                batch.push(self.payment(wallet, number));
            }
            let full = batch.len() as u64 >= legs || number == last;
            if full && !batch.is_empty() {
                let count = batch.len() as u64;
                let draft = TransactionBuilder::new(self.chain, self.operator_id)
                    .operations(std::mem::take(&mut batch))
                    .valid_for(self.valid_for);
                for time in 0..self.config.times {
                    let salt = (1 << 40) + time * self.config.accounts + number;
                    let draft = draft.clone();
                    let signed = draft.body_with_salt(salt);
                    let signed = codec::to_bytes(&signed.sign(&self.operator));
                    append(&mut payments, &signed, count, self.config.payments_per_request);
                }
            }
        }
        let setup = self.setup(&operations, first);
        Chunk { setup, payments, accounts: last + 1 - first }
    }
}

/// Returns a transfer of [`TOKEN`] without a reference.
pub fn transfer(from: WalletId, to: WalletId, amount: Amount) -> Operation {
    Operation::Transfer { token: TOKEN, from, to, amount, reference: String::new() }
}

/// Appends a transaction to the last request, or starts a new request if that would exceed
/// `max_payments`.
fn append(
    requests: &mut Vec<PreparedRequest>,
    transaction: &[u8],
    payments: u64,
    max_payments: u64,
) {
    let fits = requests.last().is_some_and(|last| last.payments + payments <= max_payments.max(1));
    if !fits {
        requests.push(PreparedRequest { bytes: Vec::new(), transactions: 0, payments: 0 });
    }
    if let Some(last) = requests.last_mut() {
        frames::append(transaction, &mut last.bytes);
        last.transactions += 1;
        last.payments += payments;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bench(config: &WorkloadConfig) -> Workload {
        let operator = operator().expect("key");
        let genesis = plan(&operator).expect("plan").genesis().expect("genesis");
        genesis.check().expect("valid");
        Workload::new(&genesis, operator, config).expect("bench")
    }

    #[test]
    fn every_account_pays_its_whole_balance_in_equal_parts() {
        for (legs, times) in [(None, 1), (None, 3), (Some(7), 1), (Some(7), 2), (Some(8_190), 1)] {
            let config = WorkloadConfig {
                payments: 4_500,
                times,
                batch_size: legs,
                receivers: 9,
                ..WorkloadConfig::new(5_000)
            };
            let bench = bench(&config);
            let mut sum = 0u128;
            let mut counted = 0u64;
            let mut ids = std::collections::BTreeSet::new();
            for position in 0..config.chunk_count() {
                let chunk = bench.chunk(position, true).expect("made");
                for request in chunk.payments {
                    let ranges = frames::split(&request.bytes).expect("frames");
                    assert_eq!(ranges.len(), request.transactions);
                    counted += request.payments;
                    for range in ranges {
                        let raw = &request.bytes[range];
                        let (signed, _) =
                            kanjo_types::stored::decode_signed(raw).expect("canonical");
                        signed.body.validate().expect("valid");
                        assert!(ids.insert(signed.body.id()), "transaction ids must be unique");
                        for operation in &signed.body.operations {
                            let Operation::Transfer { amount, .. } = operation else {
                                panic!("not a payment");
                            };
                            sum += amount.0;
                        }
                    }
                }
            }
            assert_eq!((counted, sum), (4_500 * times, config.sum()), "{legs:?}");
        }
    }

    #[test]
    fn the_ledger_is_the_same_on_every_run() {
        let config = WorkloadConfig::new(1);
        assert_eq!(bench(&config).chain, bench(&config).chain);
    }
}
