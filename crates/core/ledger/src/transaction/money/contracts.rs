//! The rules that keep a contract's balance exact: it falls by what the contract sends, and rises
//! by what the contract is sent. Vaults and pools lose other people's money otherwise.
//!
//! # Invariants
//! - A contract pays no fee on top of an amount, bears none when it is paid, and has no credit.
//! - No rule of a fee stops a contract's payment, so a new fee traps nothing.

use crate::transaction::money::reason::Rule;
use crate::transaction::money::{FeeCharge, Movement};
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::contract::EvmAccountRecord;
use kanjo_types::journal::Posting;
use kanjo_types::policy::ContractFeePolicy;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Address, Amount, ResultCode, WalletId};

impl Transaction<'_> {
    /// Returns whether a contract has been deployed at `address`.
    pub(crate) fn has_code(&self, address: Address) -> bool {
        let account = self.get::<EvmAccountRecord>(RowKey::evm_account(address));
        account.is_some_and(|account| account.code_hash.is_some())
    }

    /// Returns whether a wallet holds the money of a contract of this ledger or a business zone.
    pub(crate) fn is_contract_wallet(&self, wallet: WalletId) -> bool {
        if !self.may_have_rows(Table::EvmCode) && !self.may_have_rows(Table::Bindings) {
            return false;
        }
        let keys = self.owner_of(wallet).and_then(|owner| self.keys_of(owner));
        let Some(address) = keys.and_then(Address::of_keyless) else { return false };
        self.is_zone_wallet(wallet)
            || (self.has_code(address) && address.wallet(self.chain()) == wallet)
    }

    /// Makes a movement a contract's payment, whose fee is deducted from its amount. The payee gets
    /// at least one unit, because a payment smaller than the fee must be possible too.
    pub(crate) fn paid_by_contract(&self, mut movement: Movement) -> Movement {
        let Posting { token, from, amount, .. } = movement.posting;
        let tariff = self.policy(token, self.time_ms()).and_then(|policy| policy.fee);
        let tariff = tariff
            .filter(|fee| fee.contracts != ContractFeePolicy::Exempt && !movement.to_contract);
        let fee = from.wallet().and_then(|from| self.fee_amount(tariff, from, amount));
        let fee = fee.unwrap_or(amount).min(Amount(amount.0.saturating_sub(1)));
        movement.posting.amount.0 -= fee.0;
        let held_fee = FeeCharge { amount: fee, receiver: tariff.map(|fee| fee.receiver) };
        Movement { from_contract: true, held_fee, ..movement }
    }

    /// Checks that a payment does not bring money into contracts, between which it would move free
    /// of charge.
    pub(super) fn check_not_to_contract(&self, movement: &Movement, fee: Rule) -> OperationResult {
        let payee = movement.payee_under(fee).filter(|_| !movement.from_contract);
        if payee.is_some_and(|it| movement.to_contract || self.is_contract_wallet(it.wallet)) {
            return Err(ResultCode::FeeRefusesContracts);
        }
        Ok(())
    }
}
