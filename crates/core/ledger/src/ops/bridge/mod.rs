//! Bridges to EVM chains: their registration, their tokens, and outbound transfers.
//!
//! | | outbound | inbound |
//! |---|---|---|
//! | own token | into the escrow | out of the escrow |
//! | guest token | into the escrow, and redeemed once acknowledged | issued |
//!
//! # Invariants
//! - The escrow is the *reserved* funds of a wallet without a key, which no payment, reversal or
//!   claim can reach.
//! - It always covers the transfers in flight, and bridged tokens have no overdrafts, so a refund
//!   cannot fail.

mod relay;

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::ROW_SCANNED;
use crate::ledger::Ledger;
use crate::ops::money::payment::PaymentRules;
use kanjo_evm::bridge::GUEST_PREFIX;
use kanjo_types::bridge::{
    BRIDGES_MAX, BridgeCounters, BridgeDirection, BridgeLimits, BridgeOperation, BridgeRecord,
    BridgeSigners, BridgeTokenRecord, BridgeTransferRecord, BridgeUsage, GUESTS_MAX, escrow_owner,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, Item, Posting, PostingKind};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Address, Amount, BridgeId, Policy, ResultCode, TokenId, WalletId};

fn posting(of: &BridgeTransferRecord, token: TokenId, accounts: (Account, Account)) -> Posting {
    let posting = Posting::new(PostingKind::Bridge, token, accounts, of.amount);
    let reference = format!("{} {}", of.direction.name(), of.sequence);
    posting.with_reference(&reference).with_item(Item::Bridge(of.bridge))
}

fn new_token(bridge: BridgeId, token: TokenId, limits: BridgeLimits) -> BridgeTokenRecord {
    let (links, unused) = (Links::default(), BridgeUsage::default());
    let (outbound, inbound, in_flight) = (unused, unused, Amount::ZERO);
    BridgeTokenRecord { bridge, token, links, guest: None, limits, outbound, inbound, in_flight }
}

impl Ledger {
    fn bridge(&self, id: BridgeId) -> Result<Box<BridgeRecord>, ResultCode> {
        match self.auxiliary_record(Table::Bridges, RowKey::item(id.0)) {
            Some(Record::Bridge(bridge)) => Ok(bridge.clone()),
            _ => Err(ResultCode::UnknownBridge),
        }
    }

    fn bridged(&self, bridge: BridgeId, token: TokenId) -> Option<Box<BridgeTokenRecord>> {
        match self.auxiliary_record(Table::BridgeTokens, RowKey::bridge_token(bridge, token))? {
            Record::BridgeToken(bridged) => Some(bridged.clone()),
            _ => None,
        }
    }

    fn guest(&self, bridge: &BridgeRecord, contract: Address) -> Option<Box<BridgeTokenRecord>> {
        self.write_set.work.add(ROW_SCANNED * bridge.guests.len());
        let mut guests = bridge.guests.iter().filter_map(|token| self.bridged(bridge.id, *token));
        guests.find(|bridged| bridged.guest == Some(contract))
    }

    pub(crate) fn apply_bridge(
        &mut self,
        ctx: &ExecutionContext<'_>,
        operation: &BridgeOperation,
    ) -> OperationResult {
        match operation {
            BridgeOperation::Register { name, chain_id, contract, signers } => {
                self.register_bridge(ctx, name, (*chain_id, *contract), signers)
            }
            BridgeOperation::SetSigners { bridge, signers } => {
                let mut bridge = self.bridge(*bridge)?;
                self.check_zone_governors(ctx)?;
                (bridge.signers, bridge.head) = (signers.clone(), None);
                self.stage_auxiliary(Record::Bridge(bridge));
                Ok(())
            }
            BridgeOperation::Allow { bridge, token, limits } => {
                self.allow_bridge(ctx, *bridge, *token, *limits)
            }
            BridgeOperation::ListGuest { bridge, contract, symbol, name, decimals, limits } => {
                self.list_guest(ctx, (*bridge, *contract), (symbol, name, *decimals), *limits)
            }
            &BridgeOperation::Send { bridge, token, from, to, amount, timeout_s } => {
                self.send_outbound(ctx, (bridge, token), (from, to), amount, timeout_s)
            }
            BridgeOperation::Relay { bridge, batch, signatures } => {
                self.relay_batch(ctx, *bridge, batch, signatures)
            }
        }
    }

    fn register_bridge(
        &mut self,
        ctx: &ExecutionContext<'_>,
        name: &str,
        (chain_id, contract): (u64, Address),
        signers: &BridgeSigners,
    ) -> OperationResult {
        self.check_zone_governors(ctx)?;
        let id = BridgeId::derive(self.chain(), name);
        // Two bridges to one contract would both accept its packets. They would share an escrow.
        let escrow = self.stage_keyless_user(contract, chain_id);
        let escrow = escrow.filter(|_| self.bridge(id).is_err()).ok_or(ResultCode::BridgeExists)?;
        let staged = self.write_set.auxiliary.iter();
        let new = staged.filter(|((table, _), it)| *table == Table::Bridges && it.version() == 1);
        if self.auxiliary(Table::Bridges).len() + new.count() >= BRIDGES_MAX {
            return Err(ResultCode::TooManyBridges);
        }
        // An ordinary payment to the escrow could never leave it.
        self.stage_closure(ctx, escrow, true);
        self.stage_auxiliary(Record::Bridge(Box::new(BridgeRecord {
            id,
            links: Links::default(),
            name: name.to_owned(),
            chain_id,
            contract,
            escrow,
            signers: signers.clone(),
            head: None,
            counters: BridgeCounters::default(),
            guests: Vec::new(),
        })));
        Ok(())
    }

    fn allow_bridge(
        &mut self,
        ctx: &ExecutionContext<'_>,
        bridge: BridgeId,
        token: TokenId,
        limits: BridgeLimits,
    ) -> OperationResult {
        if self.bridge(bridge)?.guests.contains(&token) {
            self.check_zone_governors(ctx)?;
        } else {
            // After signers' keys are stolen, the governors cannot wait for every issuer.
            let is_pause = limits.daily == Amount::ZERO && self.bridged(bridge, token).is_some();
            if !is_pause || self.check_zone_governors(ctx).is_err() {
                self.check_issuer(ctx, token)?;
            }
        }
        self.check_not_zone_money(token, &[])?;
        let rules = self.token_record(token).and_then(|record| record.rules.as_deref());
        if rules.is_some_and(|rules| rules.charter.credit) {
            return Err(ResultCode::PolicyForbids);
        }
        let old = self.bridged(bridge, token).map_or(new_token(bridge, token, limits), |it| *it);
        self.stage_auxiliary(Record::BridgeToken(Box::new(BridgeTokenRecord { limits, ..old })));
        Ok(())
    }

    fn list_guest(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (id, contract): (BridgeId, Address),
        description: (&str, &str, u8),
        limits: BridgeLimits,
    ) -> OperationResult {
        let mut bridge = self.bridge(id)?;
        self.check_zone_governors(ctx)?;
        if self.guest(&bridge, contract).is_some() {
            return Err(ResultCode::BridgeExists);
        }
        if bridge.guests.len() >= GUESTS_MAX {
            return Err(ResultCode::TooManyBridges);
        }
        let issuer = escrow_owner(self.chain(), bridge.chain_id, bridge.contract);
        let token = self.stage_new_token(description, issuer, &Policy::default())?;
        let record = BridgeTokenRecord { guest: Some(contract), ..new_token(id, token, limits) };
        bridge.guests.push(token);
        self.stage_auxiliary(Record::Bridge(bridge));
        self.stage_auxiliary(Record::BridgeToken(Box::new(record)));
        Ok(())
    }

    fn send_outbound(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (id, token): (BridgeId, TokenId),
        (from, to): (WalletId, Address),
        amount: Amount,
        timeout_s: u32,
    ) -> OperationResult {
        let mut bridge = self.bridge(id)?;
        let payment = self.payment(token, from, bridge.escrow, amount)?;
        if !ctx.signed_by(&payment.from_owner) {
            return Err(ResultCode::NotWalletOwner);
        }
        let mut bridged = self.bridged(id, token).ok_or(ResultCode::NotBridged)?;
        let BridgeLimits { daily, minimum } = bridged.limits;
        let usage = bridged.outbound.after(amount, daily, ctx.time_ms());
        bridged.outbound = usage.filter(|_| amount >= minimum).ok_or(ResultCode::BridgeLimit)?;
        bridge.counters.sent += 1;
        let symbol = || guaranteed(self.token_record(token), "the token exists").symbol.clone();
        let transfer = BridgeTransferRecord {
            bridge: id,
            direction: BridgeDirection::Outbound,
            sequence: bridge.counters.sent,
            links: Links::default(),
            denom: bridged.guest.map_or_else(symbol, |guest| format!("{GUEST_PREFIX}{guest}")),
            token: Some(token),
            wallet: Some(from),
            address: to,
            amount,
            timeout_s: ctx.time_ms() / 1_000 + u64::from(timeout_s),
            result: None,
        };
        let accounts = (Account::Balance(from), Account::Reserved(bridge.escrow));
        self.add_posting(ctx, posting(&transfer, token, accounts));
        // By allowing the bridge, the issuer has approved its escrow.
        let rules = self.rules(token, ctx.time_ms());
        let rules = rules.map(|rules| PaymentRules { allow_list: false, ..rules });
        self.check_open(token, &[from])?;
        let fee = self.charge_payer(ctx, rules, &payment)?;
        self.stage_state(bridge.escrow, token).extra.reserved.0 += amount.0;
        bridged.in_flight.0 += amount.0;
        self.collect_fee(token, rules.and_then(PaymentRules::fee_receiver), fee)?;
        self.stage_auxiliary(Record::Bridge(bridge));
        self.stage_auxiliary(Record::BridgeToken(bridged));
        self.stage_auxiliary(Record::BridgeTransfer(Box::new(transfer)));
        Ok(())
    }
}
