//! Payments between random payers and random payees, and the balances that they must leave.

use crate::bench::accounts::{self, Workload, WorkloadConfig};
use crate::bench::prepare;
use indicatif::ProgressBar;
use kanjo::error::{CliError, CliResult};
use kanjo::load::on_all_cores;
use kanjo_api::TokenRef;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::policy::Fee;
use kanjo_types::signature::SecretKey;
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{Amount, ChainId, Genesis, Operation, Policy, TokenId, UserId, WalletId};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use serde::Serialize;

/// Account n starts with n times this balance, which no run can spend.
const BALANCE_UNIT: u64 = 1 << 32;
/// Number of accounts whose balance is checked.
const CHECKED_MAX: usize = 1_000;
/// The token with a fee, which follows the two of the genesis, and its fee in smallest units.
const FEE_TOKEN: TokenId = TokenId(3);
const FEE: u128 = 1;
/// Number of accounts that one transaction funds with that token.
const ISSUES_PER_TRANSACTION: usize = 2_000;

/// The kind of a random payer's payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PaymentKind {
    /// To a random payee.
    Plain,
    /// To the first account.
    HotWallet,
    /// To a random payee, with a fee for the first account. It needs
    /// [`RandomPayments::create_fee_token`].
    Fee,
}

struct Account {
    key: SecretKey,
    user: UserId,
    wallet: WalletId,
    balance: u128,
    /// The balance in the token with a fee; 0 until that exists.
    fee_token_balance: u128,
}

/// Funded accounts, and a seeded generator of payments between them.
pub struct RandomPayments {
    chain: ChainId,
    accounts: Vec<Account>,
    rng: ChaCha8Rng,
}

/// Returns `count` pairs of different numbers below `accounts`, which must be at least 2.
pub fn pairs(rng: &mut ChaCha8Rng, accounts: usize, count: usize) -> Vec<(usize, usize)> {
    let mut below = |bound: usize| rng.next_u32() as usize % bound;
    let pair = |_| {
        let payer = below(accounts);
        (payer, (payer + 1 + below(accounts - 1)) % accounts)
    };
    (0..count).map(pair).collect()
}

impl RandomPayments {
    /// Creates and funds `count` accounts.
    pub fn create(genesis: &Genesis, client: &Client, count: usize) -> CliResult<Self> {
        let config = WorkloadConfig {
            accounts: count as u64,
            payments: 0,
            times: BALANCE_UNIT,
            batch_size: None,
            payments_per_request: 1,
            receivers: 1,
        };
        let workload = Workload::new(genesis, accounts::operator()?, &config)?;
        prepare::accounts(&workload, client, &ProgressBar::hidden())?;
        let accounts = on_all_cores(count, |index| {
            let number = index as u64 + 1;
            let (key, user, wallet) = workload.payer(number)?;
            Ok(Account {
                key,
                user,
                wallet,
                balance: workload.balance(number).0,
                fee_token_balance: 0,
            })
        })?;
        Ok(Self { chain: workload.chain, accounts, rng: ChaCha8Rng::seed_from_u64(0) })
    }

    /// Creates the token with a fee, and funds every account with it.
    pub fn create_fee_token(&mut self, genesis: &Genesis, client: &Client) -> CliResult {
        let fee = |it: &Account| Fee { flat: Amount(FEE), basis_points: 0, receiver: it.wallet };
        let create = Operation::CreateToken {
            symbol: "FEE".to_owned(),
            name: "Token with a fee".to_owned(),
            decimals: 0,
            issuer: accounts::operator_id(genesis)?,
            policy: Box::new(Policy { fee: self.accounts.first().map(fee), ..Policy::default() }),
            grants: Vec::new(),
        };
        prepare::submit(client, &accounts::operator_frame(genesis, [create])?)?;
        let amount = Amount(BALANCE_UNIT.into());
        let issue = |it: &Account| Operation::Issue { token: FEE_TOKEN, to: it.wallet, amount };
        for chunk in self.accounts.chunks_mut(ISSUES_PER_TRANSACTION) {
            prepare::submit(client, &accounts::operator_frame(genesis, chunk.iter().map(issue))?)?;
            chunk.iter_mut().for_each(|account| account.fee_token_balance = amount.0);
        }
        Ok(())
    }

    /// Signs the next `count` plain payments.
    pub fn sign(&mut self, count: usize) -> CliResult<Vec<SignedTransaction>> {
        self.sign_kind(PaymentKind::Plain, count)
    }

    /// Signs the next `count` payments, each of one smallest unit.
    pub fn sign_kind(
        &mut self,
        kind: PaymentKind,
        count: usize,
    ) -> CliResult<Vec<SignedTransaction>> {
        let mut pairs = pairs(&mut self.rng, self.accounts.len(), count);
        if kind == PaymentKind::HotWallet {
            pairs.iter_mut().for_each(|it| *it = (if it.0 == 0 { it.1 } else { it.0 }, 0));
        }
        let token = if kind == PaymentKind::Fee { FEE_TOKEN } else { accounts::TOKEN };
        let first_salt = self.rng.next_u64();
        #[allow(clippy::indexing_slicing, reason = "the pairs are indexes of accounts")]
        {
            for (payer, payee) in &pairs {
                if kind == PaymentKind::Fee {
                    self.accounts[*payer].fee_token_balance -= 1 + FEE;
                    self.accounts[*payee].fee_token_balance += 1;
                    self.accounts[0].fee_token_balance += FEE;
                } else {
                    self.accounts[*payer].balance -= 1;
                    self.accounts[*payee].balance += 1;
                }
            }
            on_all_cores(count, |index| {
                let (payer, payee) =
                    (&self.accounts[pairs[index].0], &self.accounts[pairs[index].1]);
                let transfer = Operation::Transfer {
                    token,
                    from: payer.wallet,
                    to: payee.wallet,
                    amount: Amount(1),
                    reference: String::new(),
                };
                let builder = TransactionBuilder::new(self.chain, payer.user).operation(transfer);
                let salt = first_salt.wrapping_add(index as u64);
                Ok(builder.valid_for(accounts::VALID_FOR).body_with_salt(salt).sign(&payer.key))
            })
        }
    }

    /// Returns every wallet, with the VSM that the payments signed so far must leave it.
    pub fn balances(&self) -> impl Iterator<Item = (WalletId, u128)> {
        self.accounts.iter().map(|account| (account.wallet, account.balance))
    }

    /// Returns whether each token's supply, and the sum of all its balances, is the amount issued.
    pub fn is_supply_exact(&self, client: &Client) -> CliResult<bool> {
        let sum = |of: fn(&Account) -> u128| Amount(self.accounts.iter().map(of).sum());
        let sums =
            [(accounts::TOKEN, sum(|it| it.balance)), (FEE_TOKEN, sum(|it| it.fee_token_balance))];
        for (token, issued) in sums.into_iter().filter(|(_, issued)| *issued != Amount::ZERO) {
            let trial = client.trial_balance(&TokenRef::Number(token))?;
            if [client.token(token)?.supply, trial.total_debit, trial.total_credit] != [issued; 3] {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Checks that the first accounts hold what the payments signed so far must leave them.
    pub fn check(&self, client: &Client) -> CliResult {
        for Account { wallet, balance, fee_token_balance, .. } in
            self.accounts.iter().take(CHECKED_MAX)
        {
            let balances = client.wallet(*wallet)?.balances;
            let of =
                |token| balances.iter().find(|it| it.token == token).map_or(0, |it| it.balance.0);
            let (held, expected) =
                ([accounts::TOKEN, FEE_TOKEN].map(of), [*balance, *fee_token_balance]);
            if held != expected {
                let message = format!("wallet {wallet} holds {held:?} instead of {expected:?}");
                return Err(CliError::new("wrong_balance", message));
            }
        }
        Ok(())
    }
}
