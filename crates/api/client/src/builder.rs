//! The transaction builder.

use kanjo_types::signature::SecretKey;
use kanjo_types::transaction::{Operation, SignedTransaction, TransactionBody};
use kanjo_types::{ChainId, UserId};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Default validity period of a transaction.
pub const VALID_FOR_DEFAULT: Duration = Duration::from_secs(120);

/// Returns the system time in milliseconds since the Unix epoch.
#[must_use]
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// An error from building a transaction.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    /// The OS random number generator failed to provide a salt.
    #[error("the OS random number generator failed: {0}")]
    NoRandomness(String),
    /// The transaction fails stateless validation, so any ledger would refuse it.
    #[error(transparent)]
    Refused(#[from] kanjo_types::transaction::RefusalError),
}

/// Builds and signs a transaction.
///
/// The salt is random, and `valid_until_ms` is relative to the system clock unless
/// [`TransactionBuilder::at`] supplies the ledger's time.
#[derive(Debug, Clone)]
pub struct TransactionBuilder {
    chain: ChainId,
    author: UserId,
    valid_for: Duration,
    now_ms: Option<u64>,
    operations: Vec<Operation>,
    idempotency_key: Option<String>,
}

impl TransactionBuilder {
    /// Starts an empty transaction by `author` for the ledger `chain`.
    #[must_use]
    pub fn new(chain: ChainId, author: UserId) -> Self {
        Self {
            chain,
            author,
            valid_for: VALID_FOR_DEFAULT,
            now_ms: None,
            operations: Vec::with_capacity(1),
            idempotency_key: None,
        }
    }

    /// Adds an operation. A transaction's operations execute atomically.
    #[must_use]
    pub fn operation(mut self, operation: Operation) -> Self {
        self.operations.push(operation);
        self
    }

    /// Adds several operations.
    #[must_use]
    pub fn operations(mut self, operations: impl IntoIterator<Item = Operation>) -> Self {
        self.operations.extend(operations);
        self
    }

    /// Sets the idempotency key. The ledger executes only the author's first transaction with this
    /// key, and answers a rebuilt one with the first outcome.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Sets the validity period, which must not exceed the ledger's replay window.
    #[must_use]
    pub fn valid_for(mut self, valid_for: Duration) -> Self {
        self.valid_for = valid_for;
        self
    }

    /// Sets the current time, in milliseconds since the Unix epoch, instead of reading the system
    /// clock.
    #[must_use]
    pub fn at(mut self, now_ms: u64) -> Self {
        self.now_ms = Some(now_ms);
        self
    }

    /// Builds the unsigned body with a fresh random salt.
    ///
    /// # Errors
    /// [`BuildError`] if the body fails stateless validation or no random salt is available.
    pub fn body(self) -> Result<TransactionBody, BuildError> {
        let salt = getrandom::u64().map_err(|error| BuildError::NoRandomness(error.to_string()))?;
        let body = self.body_with_salt(salt);
        body.validate()?;
        Ok(body)
    }

    /// Builds the body with the given salt and without validation. Meant for load generators, which
    /// use a counter as the salt.
    #[must_use]
    pub fn body_with_salt(self, salt: u64) -> TransactionBody {
        let valid_for_ms = u64::try_from(self.valid_for.as_millis()).unwrap_or(u64::MAX);
        TransactionBody {
            version: TransactionBody::version_for(&self.operations),
            chain: self.chain,
            author: self.author,
            valid_until_ms: self.now_ms.unwrap_or_else(now_ms).saturating_add(valid_for_ms),
            salt,
            operations: self.operations,
            idempotency_key: self.idempotency_key,
        }
    }

    /// Builds and signs the transaction, for an author with a single key.
    ///
    /// # Errors
    /// See [`TransactionBuilder::body`].
    pub fn sign(self, key: &SecretKey) -> Result<SignedTransaction, BuildError> {
        Ok(self.body()?.sign(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::{Amount, TokenId, WalletId};

    fn transfer(amount: u128) -> Operation {
        Operation::Transfer {
            token: TokenId(1),
            from: WalletId([1; 16]),
            to: WalletId([2; 16]),
            amount: Amount(amount),
            reference: String::new(),
        }
    }

    #[test]
    fn equal_builders_give_different_ids_and_a_default_expiry() {
        let builder = TransactionBuilder::new(ChainId::default(), UserId::default()).at(1_000);
        let builder = builder.operation(transfer(5));
        let (a, b) = (builder.clone().body().expect("fine"), builder.body().expect("fine"));
        assert_ne!(a.id(), b.id());
        assert_eq!(a.valid_until_ms, 121_000);
    }

    #[test]
    fn invalid_bodies_are_refused_locally() {
        let builder = TransactionBuilder::new(ChainId::default(), UserId::default());
        assert!(builder.clone().body().is_err(), "no operations");
        assert!(builder.operation(transfer(0)).body().is_err(), "zero amount");
    }
}
