//! The host interface between the EVM and a ledger.

use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::zone::order::OrderKind;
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
    /// Whether the payer is a contract. One that is being created is not in the tables yet.
    pub from_contract: bool,
    /// Whether the payee is a contract.
    pub to_contract: bool,
}

/// What a facade needs to log a payment that was made.
#[derive(Debug, Clone, Copy, Default)]
pub struct Paid {
    /// The fee, or zero. It is part of the amount if a contract pays, and otherwise on top of it.
    pub fee: Amount,
    /// The receiver of the fee.
    pub fee_receiver: Address,
    /// Whether the amount was redeemed, because the payee gets the token of another bank.
    pub to_other_bank: bool,
}

/// An order to pay mirror money in the financial zone.
#[derive(Debug, Clone)]
pub struct Order {
    /// The payment.
    pub transfer: Transfer,
    /// Where its money comes from and goes to.
    pub kind: OrderKind,
    /// The sender of the call that first asked for it.
    pub caller: Address,
    /// The greatest fee that the payer accepts.
    pub max_fee: Amount,
    /// The payment reference.
    pub reference: String,
}

/// A ledger in the middle of a transaction. Reads include that transaction's writes.
pub trait Host {
    /// Returns the protocol version whose rules apply.
    fn protocol(&self) -> u8;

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

    /// Returns whether a token mirrors one of a financial zone.
    fn is_mirror(&self, token: TokenId) -> bool;

    /// Returns whether the CREATE2 deployer may create a contract for `creator`.
    fn may_deploy(&self, creator: Address) -> bool;

    /// Returns whether the Ethereum key `signer` can sign alone for `owner`.
    fn signs_for(&self, signer: Address, owner: Address) -> bool;

    /// Checks that neither party to an allowance is suspended, or frozen in the token.
    ///
    /// # Errors
    /// The rule that forbids its use.
    fn check_allowance(
        &self,
        token: TokenId,
        owner: Address,
        spender: Address,
    ) -> Result<(), ResultCode>;

    /// Checks that no freeze stops money that goes to an address.
    ///
    /// # Errors
    /// The freeze that does.
    fn check_incoming(&self, token: TokenId, payee: Address) -> Result<(), ResultCode>;

    /// Checks that the sender of the call, unless it is `payer`, is not frozen in a token.
    ///
    /// # Errors
    /// [`ResultCode::CallerFrozen`] if it is.
    fn check_caller(&self, token: TokenId, payer: Address) -> Result<(), ResultCode>;

    /// Pays under the token's rules.
    ///
    /// # Errors
    /// The rule that forbids the payment. The caller must then roll back.
    fn pay(&mut self, transfer: Transfer) -> Result<Paid, ResultCode>;

    /// Reserves mirror money and sends an order.
    ///
    /// # Errors
    /// Like [`Host::pay`].
    fn order(&mut self, order: Order) -> Result<OrderId, ResultCode>;

    /// Releases mirror money that the payer has prepaid, most recently with `order`, to the payee.
    ///
    /// # Errors
    /// Like [`Host::pay`].
    fn release(&mut self, transfer: Transfer, order: OrderId) -> Result<(), ResultCode>;

    /// Returns the rights of the client, unless it may read every wallet.
    fn privacy(&self) -> Option<&dyn crate::Privacy>;

    /// Opens a savepoint inside those that are open.
    fn savepoint(&mut self);

    /// Undoes and closes all savepoints but the first `count`.
    fn keep_savepoints(&mut self, count: usize);
}
