//! Synthetic customers of a network of zones, for benchmarks and tests.

use super::setup::{DEPOSIT_TOKEN, ISSUER, MIRROR_TOKEN};
use super::{Zone, ZoneNetwork};
use kanjo_cli_devnet::load::{self, LoadOptions, PreparedRequest, on_all_cores};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::OPERATOR;
use kanjo_client::TransactionBuilder;
use kanjo_client::zones::{OrderRequest, ZonePair};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::zone::order::Payee;
use kanjo_types::{Access, Amount, Operation, SignedTransaction, UserId, WalletId};

/// Number of customers whose setup shares a transaction or a request.
const CHUNK: usize = 1_000;

/// A customer of the bank who has bound its wallet to a business zone.
pub struct Customer {
    /// Its id in the financial zone.
    pub user: UserId,
    /// Its home wallet.
    pub wallet: WalletId,
    /// The two ledgers.
    pub zones: ZonePair,
    key: SecretKey,
}

impl Customer {
    /// Derives customer `number`. Its key is public.
    fn new(zones: ZonePair, number: usize) -> CliResult<Self> {
        let mut seed = zones.business.0.0;
        seed.iter_mut().zip(number.to_le_bytes()).for_each(|(to, from)| *to = from);
        let key =
            SecretKey::from_seed(KeyKind::Ed25519, seed).map_err(|it| CliError::new("key", it))?;
        let user = UserId::derive(zones.financial, &Access::Single(key.public()), 0);
        Ok(Self { user, wallet: WalletId::derive(zones.financial, user, 0), zones, key })
    }

    /// Signs a transaction for the financial zone.
    ///
    /// # Errors
    /// Fails if the operations are invalid.
    pub fn sign(&self, operations: Vec<Operation>) -> CliResult<SignedTransaction> {
        let builder = TransactionBuilder::new(self.zones.financial, self.user);
        Ok(builder.operations(operations).sign(&self.key)?)
    }

    /// Signs an order for the business zone.
    ///
    /// # Errors
    /// Fails if the order is invalid.
    pub fn order(
        &self,
        payee: Payee,
        amount: Amount,
        max_fee: Amount,
    ) -> CliResult<SignedTransaction> {
        let order = OrderRequest::new(MIRROR_TOKEN, self.user, payee, amount).max_fee(max_fee);
        let builder =
            TransactionBuilder::new(self.zones.business, self.zones.mirror_user(self.user));
        Ok(builder.operation(order.into()).sign(&self.key)?)
    }
}

impl ZoneNetwork {
    /// Creates `count` customers, each with `balance` in its home wallet and as much charged into
    /// `business`. Does not wait for a relayer.
    ///
    /// # Errors
    /// Fails if a transaction does, for example because the customers exist.
    pub fn add_customers(
        &self,
        business: &Zone,
        count: usize,
        balance: Amount,
    ) -> CliResult<Vec<Customer>> {
        let (zones, token, amount) = (self.pair(business), DEPOSIT_TOKEN, Amount(2 * balance.0));
        let customers = on_all_cores(count, |number| Customer::new(zones, number))?;
        for chunk in customers.chunks(CHUNK) {
            let open = |it: &Customer| {
                let user =
                    Operation::CreateUser { access: Access::Single(it.key.public()), number: 0 };
                [user, Operation::CreateWallet { owner: it.user, number: 0 }]
            };
            self.submit(&self.financial, &[OPERATOR], chunk.iter().flat_map(open).collect())?;
            let issues = chunk.iter().map(|it| Operation::Issue { token, to: it.wallet, amount });
            self.submit(&self.financial, &[ISSUER], issues.collect())?;
            let bind = |it: &Customer| {
                it.sign(vec![zones.bind(token, it.wallet), zones.charge(token, it.user, balance)])
            };
            let request =
                PreparedRequest::of(&chunk.iter().map(bind).collect::<CliResult<Vec<_>>>()?);
            let options =
                LoadOptions { clients: &[self.financial.client()?], connections: 1, pace: None };
            if let Some(failure) = load::run(&options, [request].as_slice(), &|_| {})?.first_failure
            {
                return Err(CliError::new("setup", format!("a binding failed: {failure}")));
            }
        }
        Ok(customers)
    }
}
