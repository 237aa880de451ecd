//! The host interface between the EVM and a ledger.

use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::{Address, Amount, OrderId, ResultCode, TokenId};

/// A movement of money that a facade asks for. The facade has checked the authorization.
#[derive(Debug, Clone, Copy)]
pub struct Transfer {
    /// The token.
    pub token: TokenId,
    /// The payer.
    pub from: Address,
    /// The payee, which is not the payer.
    pub to: Address,
    /// The amount, which is positive.
    pub amount: Amount,
    /// The caller of the facade: the payer, or the holder of an allowance.
    pub spender: Address,
}

/// The fee that a payment cost on top of its amount.
#[derive(Debug, Clone, Copy, Default)]
pub struct Fee {
    /// The amount; zero if there was no fee.
    pub amount: Amount,
    /// Its receiver.
    pub receiver: Address,
}

/// An order to pay mirror money in the financial zone.
#[derive(Debug, Clone)]
pub struct Order {
    /// The payment.
    pub transfer: Transfer,
    /// The greatest fee that the payer accepts.
    pub max_fee: Amount,
    /// The payment reference.
    pub reference: String,
}

/// A ledger in the middle of a transaction. Reads include that transaction's writes.
pub trait Host {
    /// Returns a row of one of the EVM's tables.
    fn read(&self, table: Table, key: RowKey) -> Option<&Record>;

    /// Stages a new version of such a row.
    fn write(&mut self, record: Record);

    /// Returns a token.
    fn token(&self, token: TokenId) -> Option<&TokenRecord>;

    /// Returns the balance of an address, without reserved funds.
    fn balance(&self, token: TokenId, owner: Address) -> Amount;

    /// Returns how often the owner of an address has revoked its standing authority. A facade keeps
    /// allowances under this number, so a revocation ends all of them.
    fn revocations(&self, owner: Address) -> u64;

    /// Pays under the token's rules. `to_contract` tells whether the payee is a contract, which may
    /// not be in the tables yet.
    ///
    /// # Errors
    /// The rule that forbids the payment. The caller must then roll back.
    fn pay(&mut self, transfer: Transfer, to_contract: bool) -> Result<Fee, ResultCode>;

    /// Reserves mirror money and sends an order.
    ///
    /// # Errors
    /// Like [`Host::pay`].
    fn order(&mut self, order: Order) -> Result<OrderId, ResultCode>;

    /// Opens a savepoint inside those that are open.
    fn savepoint(&mut self);

    /// Undoes and closes all savepoints but the first `count`.
    fn keep_savepoints(&mut self, count: usize);
}
