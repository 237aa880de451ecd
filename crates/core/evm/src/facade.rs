//! The ERC-20 and ERC-223 facade that every token has at a fixed address.

use crate::engine::stored_log;
use crate::predeploy::{account_of, code_of};
use alloy_primitives::{Log, U256};
use alloy_sol_types::SolEvent as _;
use kanjo_evm_abi::{IKanjoToken, to_alloy, word};
use kanjo_types::contract::{EvmLog, EvmStorageRecord};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::zone::payload::OrderOutcome;
use kanjo_types::{Address, Amount, Hash, OrderId, Record, ResultCode, TokenId, protocol};
use revm::state::AccountInfo;
use std::sync::LazyLock;

static ACCOUNT: LazyLock<AccountInfo> = LazyLock::new(|| {
    account_of(include_str!("../../../../contracts/artifacts/TokenFacade.runtime.hex"))
});
static FIRST_ACCOUNT: LazyLock<AccountInfo> = LazyLock::new(|| {
    account_of(include_str!("../../../../contracts/released/TokenFacade.protocol-1.runtime.hex"))
});

/// Returns the account of every facade under a protocol version.
pub(crate) fn account(protocol: u8) -> &'static AccountInfo {
    if protocol == protocol::FIRST { &FIRST_ACCOUNT } else { &ACCOUNT }
}

/// Returns the runtime code of every facade under a protocol version.
#[must_use]
pub fn code(protocol: u8) -> Vec<u8> {
    code_of(account(protocol))
}

/// Returns the ERC-20 event of a transfer.
#[must_use]
pub fn transfer_log(token: TokenId, from: Address, to: Address, amount: Amount) -> EvmLog {
    let (from, to, value) = (to_alloy(from), to_alloy(to), U256::from(amount.0));
    let data = IKanjoToken::Transfer { from, to, value }.encode_log_data();
    stored_log(&Log { address: to_alloy(Address::of_token(token)), data })
}

/// Returns the precompile's slot for the status of an order.
#[must_use]
pub fn order_slot(order: OrderId) -> Hash {
    word(U256::from_be_slice(&order.0))
}

/// Returns the row from which contracts read an order's outcome, which is `None` while in flight.
#[must_use]
pub fn order_record(order: OrderId, outcome: Option<OrderOutcome>) -> Record {
    let (status, code, fee) = match outcome {
        None => (1, ResultCode::Ok, Amount::ZERO),
        Some(OrderOutcome::Settled { fee }) => (2, ResultCode::Ok, fee),
        Some(OrderOutcome::Refused(code)) => (3, code, Amount::ZERO),
    };
    let mut value = word(U256::from(fee.0));
    (value.0[0], value.0[1]) = (status, code as u8);
    let (address, slot, links) = (Address::LEDGER, order_slot(order), Links::default());
    Record::EvmStorage(Box::new(EvmStorageRecord { address, slot, links, value }))
}
