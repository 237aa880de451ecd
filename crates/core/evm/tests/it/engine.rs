//! Execution of creation code on an empty ledger.

use alloy_primitives::hex;
use kanjo_evm::{Environment, GasBudget, Host, Message, Order, Outcome, Paid, Transfer};
use kanjo_types::contract::ContractRules;
use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::{Address, Amount, OrderId, ResultCode, TokenId};

/// A ledger without rows or tokens.
#[derive(Default)]
struct EmptyHost {
    /// The last bytes of the slot and the value of each storage write.
    storage_writes: Vec<(u8, u8)>,
}

impl Host for EmptyHost {
    fn protocol(&self) -> u8 {
        kanjo_types::protocol::NEWEST
    }

    fn privacy(&self) -> Option<&dyn kanjo_evm::Privacy> {
        None
    }

    fn read(&self, _: Table, _: RowKey) -> Option<&Record> {
        None
    }
    fn write(&mut self, record: Record) {
        if let Record::EvmStorage(row) = record {
            self.storage_writes.push((row.slot.0[31], row.value.0[31]));
        }
    }
    fn token(&self, _: TokenId) -> Option<&TokenRecord> {
        None
    }
    fn balance(&self, _: TokenId, _: Address) -> Amount {
        Amount::ZERO
    }
    fn revocations(&self, _: Address) -> u64 {
        0
    }
    fn is_mirror(&self, _: TokenId) -> bool {
        false
    }
    fn may_deploy(&self, _: Address) -> bool {
        true
    }
    fn signs_for(&self, _: Address, _: Address) -> bool {
        false
    }
    fn check_allowance(&self, _: TokenId, _: Address, _: Address) -> Result<(), ResultCode> {
        Err(ResultCode::UnknownToken)
    }
    fn release(&mut self, _: Transfer, _: OrderId) -> Result<(), ResultCode> {
        Err(ResultCode::UnknownToken)
    }
    fn check_incoming(&self, _: TokenId, _: Address) -> Result<(), ResultCode> {
        Err(ResultCode::UnknownToken)
    }
    fn check_caller(&self, _: TokenId, _: Address) -> Result<(), ResultCode> {
        Err(ResultCode::UnknownToken)
    }
    fn pay(&mut self, _: Transfer) -> Result<Paid, ResultCode> {
        Err(ResultCode::UnknownToken)
    }
    fn order(&mut self, _: Order) -> Result<OrderId, ResultCode> {
        Err(ResultCode::UnknownToken)
    }
    fn savepoint(&mut self) {}
    fn keep_savepoints(&mut self, _: usize) {}
}

fn deploy(code: &[u8], budget: &mut GasBudget) -> (Outcome, Vec<(u8, u8)>) {
    let (from, input, mut host) = (Address([7; 20]), code.to_vec().into(), EmptyHost::default());
    let environment = Environment::new(&ContractRules::open(9), 5, 12_999);
    let outcome =
        environment.run(&mut host, Message { from, input, ..Message::default() }, budget, None);
    (outcome, host.storage_writes)
}

#[test]
fn a_contract_sees_its_block_and_its_writes_are_ordered_by_slot() {
    // Stores TIMESTAMP in slot 3, NUMBER in slot 1 and CHAINID in slot 2.
    let (outcome, writes) =
        deploy(&hex!("42600355" "43600155" "46600255"), &mut GasBudget::new(200_000));
    assert_eq!((outcome.result, writes), (ResultCode::Ok, vec![(1, 5), (2, 9), (3, 12)]));
}

#[test]
fn each_failure_has_its_result_code_and_writes_no_storage() {
    // Each stores NUMBER in slot 1, and then runs REVERT, INVALID or an endless loop.
    for (code, result) in [
        (&hex!("43600155" "5f5ffd")[..], ResultCode::Reverted),
        (&hex!("43600155" "fe"), ResultCode::ContractHalted),
        (&hex!("43600155" "5b600456"), ResultCode::OutOfGas),
    ] {
        let (outcome, writes) = deploy(code, &mut GasBudget::new(200_000));
        assert_eq!((outcome.result, writes), (result, vec![]));
    }
}

#[test]
fn the_calls_of_a_transaction_share_one_gas_budget() {
    let mut budget = GasBudget::new(100_000);
    assert_eq!(deploy(&[], &mut budget).0.gas_used, 53_000);
    assert_eq!(deploy(&[], &mut budget).0.result, ResultCode::OutOfGas);
    assert_eq!(budget.spent(), 100_000);
}
