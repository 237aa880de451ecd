//! Zone wallets in the financial zone: permits, bindings, charges and recalls.
//!
//! Two functions keep all other rules away from zone money. Every ordinary way of paying calls
//! [`Ledger::check_not_zone_money`]. Whatever else moves money in a zone wallet (a charge, recall,
//! reversal, claim or interest) is found among the operation's postings by
//! [`Ledger::add_postings_to_bindings`].
//!
//! # Invariants
//! - A zone wallet's balance is its binding's `put_in − taken_out`, plus what its zone's orders
//!   paid to it, less what they paid from it.
//! - A zone wallet has no terms, so no credit, and never has reserved funds.
//! - Nothing here needs a free slot or an active client.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::ROW_SCANNED;
use crate::execute::write_set::WalletWrite;
use crate::ledger::Ledger;
use crate::ops::money::payment::Payment;
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::zone::binding::{
    BINDINGS_MAX, BindingRecord, SyncStatus, ZonePermitRecord, ZoneTotals, is_zone_wallet_number,
    zone_wallet, zone_wallet_number,
};
use kanjo_types::{Amount, ClientId, TokenId, UserId, WalletId};

impl Ledger {
    /// Checks that the token is no mirror and none of the wallets is a zone wallet.
    pub(crate) fn check_not_zone_money(
        &self,
        token: TokenId,
        wallets: &[WalletId],
    ) -> OperationResult {
        if self.may_have_rows(Table::MirrorTokens) && self.mirror_token(token).is_some() {
            return Err(ResultCode::MirrorToken);
        }
        wallets.iter().try_for_each(|wallet| self.check_not_zone_wallet(*wallet))
    }

    pub(crate) fn check_not_zone_wallet(&self, wallet: WalletId) -> OperationResult {
        let is_zone_wallet = self.may_have_rows(Table::Bindings) && self.is_zone_wallet(wallet);
        if is_zone_wallet { Err(ResultCode::ZoneWallet) } else { Ok(()) }
    }

    fn may_have_rows(&self, table: Table) -> bool {
        !self.auxiliary(table).is_empty() || !self.write_set.auxiliary.is_empty()
    }

    /// The wallets of a transfer are already resolved, so for them this reads no row.
    fn is_zone_wallet(&self, wallet: WalletId) -> bool {
        if let Some(resolved) = self.write_set.resolved_wallets.get(&wallet) {
            return resolved.is_zone_wallet;
        }
        match self.write_set.wallets.get(&wallet) {
            Some(write) => is_zone_wallet_number(write.number),
            None => self.wallets.get(&wallet).is_some_and(|row| row.is_zone_wallet),
        }
    }

    pub(super) fn allow_zone(
        &mut self,
        ctx: &ExecutionContext<'_>,
        client: ClientId,
        token: TokenId,
        allowed: bool,
    ) -> OperationResult {
        self.client(client)?;
        self.check_issuer(ctx, token)?;
        self.check_not_zone_money(token, &[])?;
        let permit = ZonePermitRecord { client, token, links: Links::default(), allowed };
        self.stage_auxiliary(Record::ZonePermit(Box::new(permit)));
        Ok(())
    }

    pub(super) fn check_zone_allowed(&self, client: ClientId, token: TokenId) -> OperationResult {
        match self.auxiliary_record(Table::ZonePermits, RowKey::zone_permit(client, token)) {
            Some(Record::ZonePermit(permit)) if permit.allowed => Ok(()),
            _ => Err(ResultCode::ZoneNotAllowed),
        }
    }

    pub(super) fn bind(
        &mut self,
        ctx: &ExecutionContext<'_>,
        client: ClientId,
        token: TokenId,
        home: WalletId,
    ) -> OperationResult {
        self.client(client)?;
        self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let owner = self.owner_of(home).ok_or(ResultCode::UnknownWallet)?;
        if !ctx.signed_by(&owner) {
            return Err(ResultCode::NotWalletOwner);
        }
        self.check_zone_allowed(client, token)?;
        self.check_open(token, &[home])?;
        self.check_not_mirror_user(owner)?;
        let wallet = zone_wallet(self.chain(), client, owner);
        if self.binding(client, owner, token).is_some() {
            return Err(ResultCode::AlreadyBound);
        }
        if self.count_bindings(owner)? >= BINDINGS_MAX {
            return Err(ResultCode::TooManyBindings);
        }
        if self.owner_of(wallet).is_none() {
            self.stage_wallet(wallet, WalletWrite { owner, number: zone_wallet_number(client) });
        }
        self.stage_binding(BindingRecord {
            client,
            owner,
            token,
            links: Links::default(),
            wallet,
            home,
            totals: ZoneTotals::default(),
            status: SyncStatus::Due(0),
            failures: 0,
            error: None,
        });
        Ok(())
    }

    pub(super) fn charge_zone(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (client, owner, token): (ClientId, UserId, TokenId),
        amount: Amount,
    ) -> OperationResult {
        let binding = self.own_binding(ctx, client, owner, token)?;
        self.check_zone_allowed(client, token)?;
        self.check_open(token, &[binding.home])?;
        self.move_own_money(ctx, PostingKind::Charge, &binding, amount)
    }

    pub(super) fn recall(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (client, owner, token): (ClientId, UserId, TokenId),
        amount: Option<Amount>,
    ) -> OperationResult {
        let binding = self.own_binding(ctx, client, owner, token)?;
        let amount = amount.unwrap_or(self.current_state(binding.wallet, token).0);
        if amount == Amount::ZERO {
            return Err(ResultCode::InsufficientFunds);
        }
        self.reopen(ctx, binding.home);
        self.move_own_money(ctx, PostingKind::Recall, &binding, amount)
    }

    fn own_binding(
        &self,
        ctx: &ExecutionContext<'_>,
        client: ClientId,
        owner: UserId,
        token: TokenId,
    ) -> Result<BindingRecord, ResultCode> {
        self.client(client)?;
        self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let binding = self.binding(client, owner, token).ok_or(ResultCode::NotBound)?;
        if ctx.signed_by(&owner) { Ok(binding.clone()) } else { Err(ResultCode::NotWalletOwner) }
    }

    /// Charges or recalls. The money changes no hands, so there is no fee, approval or limit on
    /// payments: those apply when an order spends it.
    fn move_own_money(
        &mut self,
        ctx: &ExecutionContext<'_>,
        kind: PostingKind,
        binding: &BindingRecord,
        amount: Amount,
    ) -> OperationResult {
        let BindingRecord { owner, token, wallet, home, .. } = *binding;
        let (from, to) = if kind == PostingKind::Charge { (home, wallet) } else { (wallet, home) };
        let payment = Payment { token, from, from_owner: owner, to, to_owner: owner, amount };
        self.check_freezes_and_claims(ctx, &payment)?;
        self.add_posting(ctx, payment.posting(kind));
        self.charge(ctx, from, token, amount)?;
        self.credit(to, token, amount)?;
        self.check_room((to, home), token, ctx.time_ms(), Amount::ZERO)
    }

    /// Like [`Ledger::check_can_pay`], without the allow-list, on which no zone wallet is.
    pub(super) fn check_freezes_and_claims(
        &self,
        ctx: &ExecutionContext<'_>,
        payment: &Payment,
    ) -> OperationResult {
        let Some(mut rules) = self.rules(payment.token, ctx.time_ms()) else { return Ok(()) };
        rules.allow_list = false;
        self.check_can_pay(ctx, rules, payment)
    }

    /// Adds the postings from number `first` on to the totals of the zone wallets that they touch,
    /// except those of orders, which the business zone books itself.
    pub(crate) fn add_postings_to_bindings(&mut self, first: usize) -> OperationResult {
        if first == self.write_set.postings.len() || !self.may_have_rows(Table::Bindings) {
            return Ok(());
        }
        let mut changes = Vec::new();
        for posting in self.write_set.postings.iter().skip(first) {
            // No zone wallet receives fees, and only an order makes one pay a fee.
            if !matches!(posting.kind, PostingKind::Order | PostingKind::Fee) {
                let sides = posting.sides().into_iter();
                let wallets = sides.filter_map(|(side, account)| Some((side, account.wallet()?)));
                let bound = wallets.filter(|(_, wallet)| self.is_zone_wallet(*wallet));
                changes.extend(bound.map(|(side, it)| (it, posting.token, side, posting.amount)));
            }
        }
        for (wallet, token, side, amount) in changes {
            let mut binding = self.binding_of_wallet(wallet, token)?.clone();
            let ZoneTotals { put_in, taken_out } = &mut binding.totals;
            let total = if side == Side::Credit { put_in } else { taken_out };
            total.0 = total.0.wrapping_add(amount.0);
            self.stage_changed_binding(binding);
        }
        Ok(())
    }

    /// Makes a sync due for each of a user's bindings, after its keys or suspension changed. That
    /// of a new binding is due anyway.
    pub(crate) fn touch_bindings_of(&mut self, owner: UserId) -> OperationResult {
        let bindings: Vec<_> = self.earlier_bindings(owner)?.into_iter().cloned().collect();
        bindings.into_iter().for_each(|binding| self.stage_changed_binding(binding));
        Ok(())
    }

    fn stage_changed_binding(&mut self, binding: BindingRecord) {
        self.stage_binding(BindingRecord { status: SyncStatus::Due(0), ..binding });
    }

    pub(super) fn stage_binding(&mut self, binding: BindingRecord) {
        self.stage_auxiliary(Record::Binding(Box::new(binding)));
    }

    pub(super) fn binding(
        &self,
        client: ClientId,
        owner: UserId,
        token: TokenId,
    ) -> Option<&BindingRecord> {
        self.auxiliary_record(Table::Bindings, RowKey::binding(client, owner, token))
            .and_then(as_binding)
    }

    /// Returns the binding of a zone wallet.
    fn binding_of_wallet(
        &self,
        wallet: WalletId,
        token: TokenId,
    ) -> Result<&BindingRecord, ResultCode> {
        let owner = self.owner_of(wallet).ok_or(ResultCode::UnknownWallet)?;
        let clients = self.clients().into_iter();
        let mut bindings = clients.filter_map(|client| self.binding(client.id, owner, token));
        bindings.find(|binding| binding.wallet == wallet).ok_or(ResultCode::ZoneWallet)
    }

    /// Returns the latest versions of a user's bindings from earlier transactions, in all zones.
    fn earlier_bindings(&self, owner: UserId) -> Result<Vec<&BindingRecord>, ResultCode> {
        let rows = self.auxiliary(Table::Bindings);
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let rows = self.clients().into_iter().flat_map(|client| {
            let key = |token| RowKey::binding(client.id, owner, TokenId(token));
            rows.range(&key(0), &key(u32::MAX))
        });
        let latest = rows.filter_map(|row| self.auxiliary_record(Table::Bindings, row.key));
        Ok(latest.filter_map(as_binding).collect())
    }

    /// Returns the number of a user's bindings, including those of this transaction.
    fn count_bindings(&self, owner: UserId) -> Result<usize, ResultCode> {
        let writes = || self.write_set.auxiliary.iter();
        let new = writes().filter_map(|(_, record)| as_binding(record));
        let new = new.filter(|it| it.owner == owner && it.links.version == 1);
        self.write_set.work.charge(ROW_SCANNED * (BINDINGS_MAX + writes().count()))?;
        Ok(self.earlier_bindings(owner)?.len() + new.count())
    }
}

fn as_binding(record: &Record) -> Option<&BindingRecord> {
    match record {
        Record::Binding(binding) => Some(binding),
        _ => None,
    }
}
