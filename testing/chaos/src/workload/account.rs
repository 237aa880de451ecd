//! The accounts of a workload, and the transactions that they draft.

use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::TransactionBuilder;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{
    Access, Amount, ChainId, Operation, PublicKey, SignedTransaction, TokenId, UserId, WalletId,
};
use std::time::Duration;

fn key(seed: [u8; 32]) -> CliResult<SecretKey> {
    SecretKey::from_seed(KeyKind::Ed25519, seed).map_err(|error| CliError::new("key", error))
}

/// Returns the key of the operator of a workload's ledger.
pub(super) fn operator_key() -> CliResult<SecretKey> {
    key([77; 32])
}

fn user_of(chain: ChainId, key: PublicKey) -> UserId {
    UserId::derive(chain, &Access::Single(key), 0)
}

/// Returns the wallet that [`opening`] creates for `key`.
pub fn wallet_of(chain: ChainId, key: PublicKey) -> WalletId {
    WalletId::derive(chain, user_of(chain, key), 0)
}

/// Returns the operator's operations that register the user with `key` and issue it `funds`.
pub fn opening(chain: ChainId, key: PublicKey, token: TokenId, funds: u64) -> [Operation; 3] {
    [
        Operation::CreateUser { access: Access::Single(key), number: 0 },
        Operation::CreateWallet { owner: user_of(chain, key), number: 0 },
        Operation::Issue { token, to: wallet_of(chain, key), amount: Amount(funds.into()) },
    ]
}

/// A user with one key and one wallet.
pub struct Account {
    /// The user's id.
    pub user: UserId,
    /// The user's wallet 0.
    pub wallet: WalletId,
    /// The key that signs for the user.
    pub key: SecretKey,
}

impl Account {
    /// Derives account `number` of a ledger. Anyone can derive its key.
    pub fn derive(chain: ChainId, number: usize) -> CliResult<Self> {
        let mut seed = chain.0.0;
        seed.iter_mut().zip(number.to_le_bytes()).for_each(|(to, from)| *to = from);
        let key = key(seed)?;
        Ok(Self { user: user_of(chain, key.public()), wallet: wallet_of(chain, key.public()), key })
    }

    /// Returns a transaction of this user.
    pub fn draft(&self, operations: impl IntoIterator<Item = Operation>) -> Draft<'_> {
        let operations = operations.into_iter().collect();
        Draft { author: self.user, key: &self.key, operations, idempotency_key: None }
    }
}

/// A transaction that can be signed again once an earlier signature has expired.
pub struct Draft<'a> {
    /// The user in whose name it is signed.
    pub author: UserId,
    /// The author's key.
    pub key: &'a SecretKey,
    /// The operations, in order.
    pub operations: Vec<Operation>,
    /// The key by which the ledger recognises a repeat.
    pub idempotency_key: Option<String>,
}

impl Draft<'_> {
    /// Signs the draft. Each call gives a transaction with a new id.
    pub(super) fn sign(&self, chain: ChainId, valid_for: Duration) -> CliResult<SignedTransaction> {
        let mut builder = TransactionBuilder::new(chain, self.author);
        if let Some(key) = &self.idempotency_key {
            builder = builder.idempotency_key(key);
        }
        Ok(builder.operations(self.operations.clone()).valid_for(valid_for).sign(self.key)?)
    }
}
