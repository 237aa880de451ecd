//! The demo's scenario: its tokens, users and generated payments.

use crate::load::{PreparedRequest, on_all_cores};
use kanjo_api::{SubmitOutcome, frames};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::{Client, TransactionBuilder, now_ms};
use kanjo_types::label::LabelTarget;
use kanjo_types::policy::{ClawbackPolicy, Policy, ReversalRule};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Operation, TokenId, TransactionId, UserId, WalletId, codec,
};
use std::time::Duration;
use zeroize::Zeroizing;

/// Number of payments per request.
pub const PAYMENTS_PER_REQUEST: usize = 1_000;
/// Validity period of the signed payments.
const VALID_FOR: Duration = Duration::from_secs(3_600);

/// A token of the demo.
pub struct DemoToken {
    /// Token id.
    pub id: TokenId,
    /// Symbol.
    pub symbol: &'static str,
    name: &'static str,
    /// Decimal places.
    pub decimals: u8,
    /// Initial balance of every user, in smallest units.
    funding: u128,
    /// Whether the policy permits freezes and reversals.
    is_regulated: bool,
}

impl DemoToken {
    fn policy(&self) -> Policy {
        if !self.is_regulated {
            return Policy::default();
        }
        let window_ms = 24 * 3_600_000;
        Policy {
            freezable: true,
            reversal: Some(ReversalRule { window_ms, clawback: ClawbackPolicy::Claim }),
            ..Policy::default()
        }
    }
}

/// The demo's tokens: VSM, which has a plain policy and carries the load, and JPY, which its issuer
/// can freeze and reverse.
pub const TOKENS: [DemoToken; 2] = [
    DemoToken {
        id: TokenId(1),
        symbol: "VSM",
        name: "Versum",
        decimals: 6,
        funding: 10_000_000_000,
        is_regulated: false,
    },
    DemoToken {
        id: TokenId(2),
        symbol: "JPY",
        name: "Japanese yen deposit",
        decimals: 0,
        funding: 1_000_000,
        is_regulated: true,
    },
];

/// Amount that the operator issues to itself and partly redeems, so that the redeemed total is not
/// zero.
const ISSUED_TO_OPERATOR: u128 = 500_000;
const REDEEMED: u128 = 200_000;

/// A user of the demo.
pub struct DemoUser {
    /// The user's signing key.
    pub key: SecretKey,
    /// User id.
    pub user: UserId,
    /// The user's wallet.
    pub wallet: WalletId,
}

/// A payment in VSM.
struct Payment {
    from: usize,
    to: usize,
    amount: u128,
}

/// All participants, the payments to make and the expected balances.
pub struct Scenario {
    /// Chain id of the ledger.
    pub chain: ChainId,
    /// The operator's key.
    pub operator: SecretKey,
    /// The operator: issuer of both tokens, and holder of every role.
    pub operator_id: UserId,
    /// The operator's wallet.
    pub operator_wallet: WalletId,
    /// The users.
    pub people: Vec<DemoUser>,
    payments: Vec<Payment>,
    /// Expected final balances, indexed by user and then by token.
    pub expected: Vec<[u128; TOKENS.len()]>,
}

/// Generates a random Ed25519 key, for the operator or a user.
pub fn operator() -> CliResult<SecretKey> {
    let mut seed = Zeroizing::new([0u8; 32]);
    getrandom::fill(seed.as_mut_slice()).map_err(|error| CliError::new("randomness", error))?;
    SecretKey::from_seed(KeyKind::Ed25519, *seed).map_err(|error| CliError::new("key", error))
}

/// SplitMix64 generator. The payments need to be reproducible, not unpredictable.
pub struct SplitMix64(pub u64);

impl SplitMix64 {
    /// Returns a number below `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound.max(1)
    }
}

impl Scenario {
    /// Generates the users' keys and the payments.
    pub fn new(
        genesis: &Genesis,
        operator: SecretKey,
        users: u16,
        payments: u64,
    ) -> CliResult<Self> {
        let chain = genesis.chain_id();
        let operator_id =
            genesis.user_id("operator").ok_or_else(|| CliError::new("genesis", "no operator"))?;
        let people = on_all_cores(usize::from(users), |_| {
            let key = self::operator()?;
            let user = UserId::derive(chain, &Access::Single(key.public()), 0);
            Ok(DemoUser { key, user, wallet: WalletId::derive(chain, user, 0) })
        })?;
        let payments = generate_payments(u64::from(users), payments);
        let mut expected: Vec<[u128; TOKENS.len()]> =
            vec![TOKENS.map(|token| token.funding); people.len()];
        for payment in &payments {
            move_expected(&mut expected, payment.from, payment.to, 0, payment.amount)?;
        }
        let operator_wallet = WalletId::derive(chain, operator_id, 0);
        Ok(Self { chain, operator, operator_id, operator_wallet, people, payments, expected })
    }

    /// Creates tokens, users and wallets, and funds them.
    pub fn create(&mut self, client: &Client) -> CliResult {
        let tokens = TOKENS.map(|token| {
            Operation::CreateToken(CreateToken {
                symbol: token.symbol.to_owned(),
                name: token.name.to_owned(),
                decimals: token.decimals,
                issuer: self.operator_id,
                policy: Box::new(token.policy()),
                grants: Vec::new(),
            })
        });
        self.submit(client, tokens.to_vec())?;
        let mut operations = Vec::with_capacity(self.people.len() * 4);
        for person in &self.people {
            let access = Access::Single(person.key.public());
            operations.push(Operation::CreateUser { access, number: 0 });
            operations.push(Operation::CreateWallet { owner: person.user, number: 0 });
            operations.extend(TOKENS.iter().map(|token| Operation::Issue {
                token: token.id,
                to: person.wallet,
                amount: Amount(token.funding),
            }));
        }
        // Each user takes four operations, so a chunk holds whole users. A transaction allows at
        // most 8,190 operations.
        for chunk in operations.chunks(8_000) {
            self.submit(client, chunk.to_vec())?;
        }
        let (token, wallet) = (TokenId(2), self.operator_wallet);
        let own = vec![
            Operation::CreateWallet { owner: self.operator_id, number: 0 },
            Operation::Issue { token, to: wallet, amount: Amount(ISSUED_TO_OPERATOR) },
            Operation::Redeem { token, from: wallet, amount: Amount(REDEEMED) },
        ];
        self.submit(client, own)
    }

    fn submit(&self, client: &Client, operations: Vec<Operation>) -> CliResult {
        let draft = TransactionBuilder::new(self.chain, self.operator_id).operations(operations);
        require_success(client.submit(&draft.sign(&self.operator)?)?).map(|_| ())
    }

    /// Adds a transfer made outside the generated load to the expected balances.
    pub fn expect_transfer(
        &mut self,
        from: usize,
        to: usize,
        token: usize,
        amount: u128,
    ) -> CliResult {
        move_expected(&mut self.expected, from, to, token, amount)
    }

    /// Signs every payment with its payer's key, in parallel, and groups them into requests of
    /// [`PAYMENTS_PER_REQUEST`].
    pub fn sign(&self) -> CliResult<Vec<PreparedRequest>> {
        let now = now_ms();
        let count = self.payments.len().div_ceil(PAYMENTS_PER_REQUEST);
        on_all_cores(count, |position| {
            let first = position * PAYMENTS_PER_REQUEST;
            let payments = self.payments.iter().enumerate().skip(first).take(PAYMENTS_PER_REQUEST);
            let mut ready = PreparedRequest { bytes: Vec::new(), transactions: 0, payments: 0 };
            for (salt, payment) in payments {
                let signed = self.signed(payment, salt as u64, now)?;
                frames::append(&signed, &mut ready.bytes);
                ready.transactions += 1;
                ready.payments += 1;
            }
            Ok(ready)
        })
    }

    fn signed(&self, payment: &Payment, salt: u64, now: u64) -> CliResult<Vec<u8>> {
        let missing = || CliError::new("demo", "a payment refers to an unknown user");
        let from = self.people.get(payment.from).ok_or_else(missing)?;
        let to = self.people.get(payment.to).ok_or_else(missing)?;
        let token = TOKENS.first().ok_or_else(missing)?;
        // As in a real application, each payment has an order number, and is safe to repeat.
        let order = format!("order-{salt}");
        let body = TransactionBuilder::new(self.chain, from.user)
            .idempotency_key(&order)
            .at(now)
            .valid_for(VALID_FOR)
            .operation(Operation::Transfer {
                token: token.id,
                from: from.wallet,
                to: to.wallet,
                amount: Amount(payment.amount),
                reference: String::new(),
            })
            .operation(Operation::Label {
                target: LabelTarget::Operation(0),
                external_id: Some(order),
                category: None,
                metadata: Default::default(),
            })
            .body_with_salt(salt);
        Ok(codec::to_bytes(&body.sign(&from.key)))
    }
}

/// Returns the id of a transaction that succeeded, or its failure or refusal as an error.
pub fn require_success(outcome: SubmitOutcome) -> CliResult<TransactionId> {
    match outcome {
        SubmitOutcome::Recorded { id, result, .. } if result.is_ok() => Ok(id),
        SubmitOutcome::Recorded { result, .. } => Err(CliError::new(result.code(), result)),
        SubmitOutcome::Refused { refusal, .. } => Err(CliError::new(refusal.code(), refusal)),
    }
}

fn move_expected(
    expected: &mut [[u128; TOKENS.len()]],
    from: usize,
    to: usize,
    token: usize,
    amount: u128,
) -> CliResult {
    let too_much = || CliError::new("demo", "a payment exceeds the payer's initial balance");
    let mut change = |row: usize, change: &dyn Fn(u128) -> Option<u128>| {
        let slot = expected.get_mut(row).and_then(|held| held.get_mut(token));
        let slot = slot.ok_or_else(too_much)?;
        *slot = change(*slot).ok_or_else(too_much)?;
        Ok(())
    };
    change(from, &|held| held.checked_sub(amount))?;
    change(to, &|held| held.checked_add(amount))
}

/// Generates VSM payments. Users pay in round-robin order to random other users, and never more in
/// total than their initial balance.
fn generate_payments(users: u64, payments: u64) -> Vec<Payment> {
    let mut rng = SplitMix64(2026);
    let each = payments.div_ceil(users).max(1);
    let one = |number: u64| {
        let from = number % users;
        let to = (from + 1 + rng.below(users - 1)) % users;
        let funding = TOKENS.first().map_or(0, |token| token.funding);
        let amount_max = u64::try_from(funding / u128::from(each)).unwrap_or(u64::MAX).max(1);
        let amount = u128::from(1 + rng.below(amount_max));
        Payment { from: from as usize, to: to as usize, amount }
    };
    (0..payments).map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn no_user_pays_more_than_their_initial_balance() {
        for (users, count) in [(2, 1), (2, 1_000), (7, 100), (1_000, 100_000)] {
            let payments = generate_payments(users, count);
            assert_eq!(payments.len() as u64, count);
            let mut spent: BTreeMap<usize, u128> = BTreeMap::new();
            for payment in payments {
                assert_ne!(payment.from, payment.to);
                assert!(payment.amount > 0);
                *spent.entry(payment.from).or_default() += payment.amount;
            }
            assert!(spent.values().all(|amount| *amount <= TOKENS[0].funding));
        }
    }
}
