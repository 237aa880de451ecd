//! The ledger as the EVM's host. A contract's payment follows the token's rules like any other.

use crate::ops::contract::address::{current_address_of, open_address, wallet_at_address};
use crate::ops::contract::may_deploy;
use crate::ops::money::transfer::Payment;
use crate::ops::zone::client::find_client;
use crate::ops::zone::mirror::find_mirror;
use crate::ops::zone::order::{FacadeRequest, accept_order, release_prepayment};
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{Delegate, Movement};
use crate::transaction::write_set::Savepoint;
use crate::transaction::{OperationResult, Transaction};
use crate::work::OPERATION;
use kanjo_evm::{Host, Order, Paid, Privacy, Transfer, facade};
use kanjo_evm_abi::signature::address_of;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, Item, PostingKind};
use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::zone::binding::contract_user;
use kanjo_types::zone::order::{OrderKind, Payee, ZoneOperation};
use kanjo_types::zone::payload::OrderOutcome;
use kanjo_types::{Access, Address, Amount, OrderId, ResultCode, TokenId, WalletId};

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
    caller: Address,
    contract: Address,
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
    /// Returns who acts at an address for `payer`, unless it is the payer. An address without a
    /// wallet is left out, because nobody can have frozen it.
    fn delegate(&self, address: Address, payer: Address) -> Option<Delegate> {
        let wallet = wallet_at_address(self.tx, Some(address).filter(|it| *it != payer)?)?;
        Some(Delegate { user: self.tx.owner_of(wallet)?, wallet: Some(wallet) })
    }

    /// Returns the wallet of a payee, which is opened if the registration rules allow.
    fn open_payee(&mut self, transfer: &Transfer) -> Result<WalletId, ResultCode> {
        open_address(self.tx, transfer.to, transfer.to_contract).map_err(|code| match code {
            ResultCode::NotPermitted => ResultCode::UnknownTargetWallet,
            other => other,
        })
    }
}

impl Host for LedgerHost<'_, '_> {
    fn protocol(&self) -> u8 {
        self.tx.committed().protocol(self.tx.block())
    }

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
        let wallet = self.tx.reveal(owner).then(|| wallet_at_address(self.tx, owner)).flatten();
        wallet.map_or(Amount::ZERO, |wallet| self.tx.current_state(wallet, token).0)
    }

    fn revocations(&self, owner: Address) -> u64 {
        let user = wallet_at_address(self.tx, owner).and_then(|wallet| self.tx.owner_of(wallet));
        user.map_or(0, |user| self.tx.revocations(user))
    }

    fn is_mirror(&self, token: TokenId) -> bool {
        self.tx.mirror_token(token).is_some()
    }

    fn may_deploy(&self, creator: Address) -> bool {
        let tx = &*self.tx;
        // A contract that a deployer calls does not act for that deployer.
        tx.settings().contracts.as_ref().is_some_and(|rules| rules.open_deployment)
            || (creator == self.caller && may_deploy(tx, creator))
    }

    fn signs_for(&self, signer: Address, owner: Address) -> bool {
        if !owner.is_reserved() {
            return signer == owner;
        }
        let user = wallet_at_address(self.tx, owner).and_then(|wallet| self.tx.owner_of(wallet));
        let keys = user.and_then(|user| self.tx.keys_of(user));
        matches!(keys, Some(Access::Single(key)) if address_of(key) == Some(signer))
    }

    fn check_allowance(&self, token: TokenId, owner: Address, spender: Address) -> OperationResult {
        let wallet = wallet_at_address(self.tx, owner);
        self.tx.check_allowance(token, wallet, self.delegate(spender, owner))
    }

    fn check_incoming(&self, token: TokenId, payee: Address) -> OperationResult {
        wallet_at_address(self.tx, payee).map_or(Ok(()), |it| self.tx.check_incoming(token, it))
    }

    fn check_caller(&self, token: TokenId, payer: Address) -> OperationResult {
        self.tx.check_caller(token, self.delegate(self.caller, payer))
    }

    fn pay(&mut self, transfer: Transfer) -> Result<Paid, ResultCode> {
        let [delegate, caller] =
            [transfer.spender, self.caller].map(|it| self.delegate(it, transfer.from));
        self.tx.charge_work(OPERATION)?;
        let from =
            wallet_at_address(self.tx, transfer.from).ok_or(ResultCode::InsufficientFunds)?;
        let to = self.open_payee(&transfer)?;
        let tx = &mut *self.tx;
        let payment = Payment::now(tx, transfer.token, from, to, transfer.amount)?;
        let posting =
            payment.posting(PostingKind::Payment).with_item(Item::Contract(self.contract));
        let movement = Movement::new(MoveReason::Contract, posting);
        let movement = Movement { delegate, caller, to_contract: transfer.to_contract, ..movement };
        let movement =
            if transfer.from_contract { tx.paid_by_contract(movement) } else { movement };
        let earlier = tx.postings().len();
        let fee = tx.move_money(movement)?;
        let mut postings = tx.postings().iter().skip(earlier);
        let to_other_bank = postings.any(|it| matches!(it.to, Account::Interbank { .. }));
        let receiver = fee.receiver.filter(|_| fee.amount > Amount::ZERO);
        let fee_receiver = receiver.map_or(Address::ZERO, |wallet| {
            guaranteed(current_address_of(tx, wallet), "a wallet receives the fee")
        });
        Ok(Paid { fee: fee.amount, fee_receiver, to_other_bank })
    }

    fn order(&mut self, order: Order) -> Result<OrderId, ResultCode> {
        let Order { transfer, kind, caller, max_fee, reference } = order;
        let Transfer { token, from, to, amount, spender, to_contract, .. } = transfer;
        // A contract that has destroyed itself still owes what it has on hold.
        let from_contract = transfer.from_contract || kind == OrderKind::HeldPayout;
        let client = self.tx.mirror_token(token).ok_or(ResultCode::NotMirrored)?.client;
        if to_contract {
            self.open_payee(&transfer)?;
        } else if kind == OrderKind::Prepayment {
            return Err(ResultCode::UnknownContract);
        }
        let tx = &*self.tx;
        let zone = find_client(tx, client)?;
        let of_contract = |address| contract_user(zone.peer, zone.counterparty, address);
        let original = |address, is_contract: bool| {
            if is_contract {
                return Some(of_contract(address));
            }
            let wallet = wallet_at_address(tx, address)?;
            let mirror = find_mirror(tx, tx.owner_of(wallet)?).filter(|it| it.wallet == wallet)?;
            Some(mirror.owner)
        };
        let payer = original(from, from_contract).ok_or(ResultCode::NotBound)?;
        let payee = Payee::User(original(to, to_contract).ok_or(ResultCode::PayeeNotBound)?);
        let request = FacadeRequest {
            kind,
            spender: self.delegate(spender, from),
            caller: self.delegate(caller, from),
            payer_contract: from_contract.then_some(from),
            payee_contract: to_contract.then_some(to),
            spender_contract: (spender != from && !spender.is_reserved())
                .then(|| of_contract(spender)),
        };
        let goods = Vec::new();
        let order = ZoneOperation::Order { token, payer, payee, amount, max_fee, reference, goods };
        let id = OrderId::derive(tx.id(), tx.operation(), self.orders);
        self.orders += 1;
        accept_order(self.tx, id, &order, Some(request))?;
        Ok(id)
    }

    fn release(&mut self, transfer: Transfer, order: OrderId) -> OperationResult {
        let Transfer { token, from, to, amount, spender, .. } = transfer;
        self.tx.charge_work(OPERATION)?;
        self.check_allowance(token, from, spender)?;
        release_prepayment(self.tx, order, to, token, amount)
    }

    fn privacy(&self) -> Option<&dyn Privacy> {
        self.tx.restriction.map(|_| &*self.tx as &dyn Privacy)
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
