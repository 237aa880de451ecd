//! The ledger as the EVM's host. A contract's payment is [`Ledger::pay`], like any other.

use crate::execute::context::ExecutionContext;
use crate::execute::work::OPERATION;
use crate::execute::write_set::Savepoint;
use crate::ledger::Ledger;
use kanjo_evm::{Fee, Host, Order, Transfer, facade};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::zone::payload::OrderOutcome;
use kanjo_types::{Address, Amount, OrderId, ResultCode, TokenId};

struct LedgerHost<'a> {
    ledger: &'a mut Ledger,
    ctx: &'a ExecutionContext<'a>,
    /// The contract that the operation calls or deploys.
    contract: Address,
    savepoints: Vec<Savepoint>,
    /// The number of orders so far, including those that were rolled back.
    orders: u32,
}

impl Ledger {
    pub(super) fn with_host<T>(
        &mut self,
        ctx: &ExecutionContext<'_>,
        contract: Address,
        run: impl FnOnce(&mut dyn Host) -> T,
    ) -> T {
        // Contracts cannot change these, and every savepoint would copy them.
        let relations = std::mem::take(&mut self.write_set.relations);
        let symbols = std::mem::take(&mut self.write_set.new_symbols);
        let mut host =
            LedgerHost { ledger: self, ctx, contract, savepoints: Vec::new(), orders: 0 };
        let result = run(&mut host);
        if let Some(outermost) = host.savepoints.first().copied() {
            self.write_set.release(outermost);
        }
        (self.write_set.relations, self.write_set.new_symbols) = (relations, symbols);
        result
    }

    /// Lets contracts read the outcome of an order, if it was made through a facade.
    pub(crate) fn publish_outcome(&mut self, order: OrderId, outcome: OrderOutcome) {
        let slot = facade::order_slot(order);
        if self.contracts.is_some() && !self.storage(Address::LEDGER, slot).is_zero() {
            self.stage_auxiliary(facade::order_record(order, Some(outcome)));
        }
    }
}

impl Host for LedgerHost<'_> {
    fn read(&self, table: Table, key: RowKey) -> Option<&Record> {
        self.ledger.auxiliary_record(table, key)
    }

    fn write(&mut self, record: Record) {
        self.ledger.stage_auxiliary(record);
    }

    fn token(&self, token: TokenId) -> Option<&TokenRecord> {
        self.ledger.token_record(token)
    }

    fn balance(&self, token: TokenId, owner: Address) -> Amount {
        let wallet = self.ledger.wallet_at_address(owner);
        wallet.map_or(Amount::ZERO, |wallet| self.ledger.current_state(wallet, token).0)
    }

    fn pay(&mut self, transfer: Transfer, to_contract: bool) -> Result<Fee, ResultCode> {
        let (ledger, ctx) = (&mut *self.ledger, self.ctx);
        ledger.write_set.work.charge(OPERATION)?;
        let from = ledger.wallet_at_address(transfer.from).ok_or(ResultCode::InsufficientFunds)?;
        let to = ledger.open_address(ctx, transfer.to, to_contract).map_err(|code| match code {
            ResultCode::NotPermitted => ResultCode::UnknownTargetWallet,
            other => other,
        })?;
        let payment = ledger.payment(transfer.token, from, to, transfer.amount)?;
        // An allowance must not outlast the right to sign.
        if ledger.is_suspended(payment.from_owner) {
            return Err(ResultCode::UserSuspended);
        }
        let posting =
            payment.posting(PostingKind::Payment).with_item(Item::Contract(self.contract));
        ledger.add_posting(ctx, posting);
        ledger.pay(ctx, &payment)?;
        let fee = ledger.write_set.postings.last().filter(|last| last.kind == PostingKind::Fee);
        Ok(fee.map_or_else(Fee::default, |fee| {
            let receiver = fee.to.wallet().and_then(|wallet| ledger.current_address_of(wallet));
            Fee { amount: fee.amount, receiver: guaranteed(receiver, "a wallet receives the fee") }
        }))
    }

    fn order(&mut self, order: Order) -> Result<OrderId, ResultCode> {
        let Order { transfer: Transfer { token, from, to, amount }, max_fee, reference } = order;
        let ledger = &mut *self.ledger;
        ledger.mirror_token(token).ok_or(ResultCode::NotMirrored)?;
        let mirror = |address| {
            let wallet = ledger.wallet_at_address(address)?;
            let mirror =
                ledger.mirror(ledger.owner_of(wallet)?).filter(|it| it.wallet == wallet)?;
            Some((mirror.user, mirror.owner))
        };
        let (user, payer) = mirror(from).ok_or(ResultCode::NotBound)?;
        let payee = Payee::User(mirror(to).ok_or(ResultCode::PayeeNotBound)?.1);
        if ledger.is_suspended(user) {
            return Err(ResultCode::UserSuspended);
        }
        let goods = Vec::new();
        let order = ZoneOperation::Order { token, payer, payee, amount, max_fee, reference, goods };
        let id = OrderId::derive(self.ctx.id, self.ctx.number, self.orders);
        self.orders += 1;
        // The payer's allowance, which the facade has checked, stands for its signature.
        ledger.accept_order(&ExecutionContext { parties: &[user], ..*self.ctx }, id, &order)?;
        Ok(id)
    }

    fn savepoint(&mut self) {
        self.savepoints.push(self.ledger.write_set.savepoint());
    }

    fn keep_savepoints(&mut self, count: usize) {
        if let Some(first_undone) = self.savepoints.get(count).copied() {
            self.ledger.write_set.rollback_to(first_undone);
            self.ledger.write_set.release(first_undone);
            self.savepoints.truncate(count);
        }
    }
}
