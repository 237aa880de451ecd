//! The ledger as the EVM's host. A contract's payment follows the token's rules like any other.

use crate::ops::contract::address::{current_address_of, open_address, wallet_at_address};
use crate::ops::money::transfer::Payment;
use crate::ops::zone::mirror::find_mirror;
use crate::ops::zone::order::{Allowance, accept_order};
use crate::transaction::Transaction;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{Delegate, Movement};
use crate::transaction::write_set::Savepoint;
use crate::work::OPERATION;
use kanjo_evm::{Fee, Host, Order, Transfer, facade};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::zone::payload::OrderOutcome;
use kanjo_types::{Address, Amount, OrderId, ResultCode, TokenId};

struct LedgerHost<'a, 'state> {
    tx: &'a mut Transaction<'state>,
    /// The contract that the operation calls or deploys.
    contract: Address,
    /// The sender of the operation's call.
    caller: Address,
    savepoints: Vec<Savepoint>,
    /// The number of orders so far, including those that were rolled back.
    orders: u32,
}

pub(super) fn with_host<T>(
    tx: &mut Transaction<'_>,
    (caller, contract): (Address, Address),
    run: impl FnOnce(&mut dyn Host) -> T,
) -> T {
    // Contracts cannot change these, and every savepoint would copy them.
    let relations = std::mem::take(&mut tx.writes.relations);
    let symbols = std::mem::take(&mut tx.writes.new_symbols);
    let mut host = LedgerHost { tx, contract, caller, savepoints: Vec::new(), orders: 0 };
    let result = run(&mut host);
    if let Some(outermost) = host.savepoints.first().copied() {
        tx.writes.release(outermost);
    }
    (tx.writes.relations, tx.writes.new_symbols) = (relations, symbols);
    result
}

/// Lets contracts read the outcome of an order, if it was made through a facade.
pub(crate) fn publish_outcome(tx: &mut Transaction<'_>, order: OrderId, outcome: OrderOutcome) {
    let slot = facade::order_slot(order);
    if tx.settings().contracts.is_some() && !tx.committed().storage(Address::LEDGER, slot).is_zero()
    {
        tx.put(facade::order_record(order, Some(outcome)));
    }
}

impl LedgerHost<'_, '_> {
    /// Returns the spender and the caller of a transfer, unless they are its payer. An address
    /// without a wallet is left out, because nobody can have frozen it.
    fn delegates(&self, transfer: &Transfer) -> [Option<Delegate>; 2] {
        [transfer.spender, self.caller].map(|address| {
            let wallet =
                wallet_at_address(self.tx, Some(address).filter(|it| *it != transfer.from)?)?;
            Some(Delegate { user: self.tx.owner_of(wallet)?, wallet: Some(wallet) })
        })
    }
}

impl Host for LedgerHost<'_, '_> {
    fn read(&self, table: Table, key: RowKey) -> Option<&Record> {
        self.tx.auxiliary_record(table, key)
    }

    fn write(&mut self, record: Record) {
        self.tx.put(record);
    }

    fn token(&self, token: TokenId) -> Option<&TokenRecord> {
        self.tx.token_record(token)
    }

    fn balance(&self, token: TokenId, owner: Address) -> Amount {
        let wallet = wallet_at_address(self.tx, owner);
        wallet.map_or(Amount::ZERO, |wallet| self.tx.current_state(wallet, token).0)
    }

    fn revocations(&self, owner: Address) -> u64 {
        let user = wallet_at_address(self.tx, owner).and_then(|wallet| self.tx.owner_of(wallet));
        user.map_or(0, |user| self.tx.revocations(user))
    }

    fn pay(&mut self, transfer: Transfer, to_contract: bool) -> Result<Fee, ResultCode> {
        let [delegate, caller] = self.delegates(&transfer);
        let tx = &mut *self.tx;
        tx.charge_work(OPERATION)?;
        let from = wallet_at_address(tx, transfer.from).ok_or(ResultCode::InsufficientFunds)?;
        let to = open_address(tx, transfer.to, to_contract).map_err(|code| match code {
            ResultCode::NotPermitted => ResultCode::UnknownTargetWallet,
            other => other,
        })?;
        let payment = Payment::now(tx, transfer.token, from, to, transfer.amount)?;
        let posting =
            payment.posting(PostingKind::Payment).with_item(Item::Contract(self.contract));
        let movement =
            Movement { delegate, caller, ..Movement::new(MoveReason::Contract, posting) };
        let fee = tx.move_money(movement)?;
        let receiver = fee.receiver.filter(|_| fee.amount > Amount::ZERO);
        Ok(receiver.map_or_else(Fee::default, |wallet| {
            let receiver = current_address_of(tx, wallet);
            Fee { amount: fee.amount, receiver: guaranteed(receiver, "a wallet receives the fee") }
        }))
    }

    fn order(&mut self, order: Order) -> Result<OrderId, ResultCode> {
        let [spender, caller] = self.delegates(&order.transfer);
        let Order { transfer: Transfer { token, from, to, amount, .. }, max_fee, reference } =
            order;
        let tx = &mut *self.tx;
        tx.mirror_token(token).ok_or(ResultCode::NotMirrored)?;
        let mirror = |address| {
            let wallet = wallet_at_address(tx, address)?;
            let mirror = find_mirror(tx, tx.owner_of(wallet)?).filter(|it| it.wallet == wallet)?;
            Some(mirror.owner)
        };
        let payer = mirror(from).ok_or(ResultCode::NotBound)?;
        let payee = Payee::User(mirror(to).ok_or(ResultCode::PayeeNotBound)?);
        let (goods, payee_token) = (Vec::new(), None);
        let order = ZoneOperation::Order {
            token,
            payer,
            payee,
            amount,
            max_fee,
            reference,
            goods,
            payee_token,
        };
        let id = OrderId::derive(tx.id(), tx.operation(), self.orders);
        self.orders += 1;
        // The payer's allowance, which the facade has checked, stands for its signature.
        accept_order(tx, id, &order, Some(Allowance { spender, caller }))?;
        Ok(id)
    }

    fn savepoint(&mut self) {
        self.savepoints.push(self.tx.writes.savepoint());
    }

    fn keep_savepoints(&mut self, count: usize) {
        if let Some(first_undone) = self.savepoints.get(count).copied() {
            self.tx.writes.rollback_to(first_undone);
            self.tx.writes.release(first_undone);
            self.savepoints.truncate(count);
        }
    }
}
