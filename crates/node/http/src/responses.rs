//! API representations of wallets and tokens, under the rules currently in force.

use kanjo_api::accounts::LabelView;
use kanjo_api::books::CategoryView;
use kanjo_api::journal::booked_balance;
use kanjo_api::{
    AuthorityView, BalanceView, FreezeScope, FreezeView, QuotasView, SuspensionView, TermsView,
    TokenView,
};
use kanjo_auth::policy::Viewer;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::rows::{StateRow, TokenRow};
use kanjo_ledger::state::table::Row as _;
use kanjo_node_data::query::rows::LedgerRows;
use kanjo_types::books::ClassificationRecord;
use kanjo_types::journal::Balances;
use kanjo_types::label::LabelSubject;
use kanjo_types::money::{Direction, FreezeTarget, Role, Scope};
use kanjo_types::policy::Policy;
use kanjo_types::quota::SuspensionRecord;
use kanjo_types::record::auxiliary::{Freeze, FreezeRecord};
use kanjo_types::record::{AuxiliaryRecord, RowKey, Table};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Record, TokenId, UserId, WalletId};

/// A table reader that tracks the newest block from which it has read anything.
pub(super) struct TrackedReader<'a> {
    pub ledger: &'a Ledger,
    time_ms: u64,
    pub newest: u64,
}

impl<'a> TrackedReader<'a> {
    pub(super) fn new(ledger: &'a Ledger, time_ms: u64) -> Self {
        Self { ledger, time_ms, newest: 0 }
    }

    pub(super) fn track(&mut self, at: Location) {
        self.newest = self.newest.max(at.height);
    }

    /// Returns the rows of a table whose keys start with a token, each with its location.
    pub(super) fn rows_of_token<R: AuxiliaryRecord>(
        &mut self,
        token: TokenId,
    ) -> Vec<(&'a R, Location)> {
        let (first, last) = RowKey::range_of_token(token);
        let rows = self.ledger.auxiliary(R::TABLE).range(&first, &last);
        let rows = rows.filter_map(|row| Some((R::from_record(&row.record)?, row.location())));
        rows.inspect(|(_, at)| self.track(*at)).collect()
    }

    pub(super) fn get<R: AuxiliaryRecord>(&mut self, key: RowKey) -> Option<&'a R> {
        self.auxiliary_record(R::TABLE, key).and_then(R::from_record)
    }

    fn auxiliary_record(&mut self, table: Table, key: RowKey) -> Option<&'a Record> {
        let row = self.ledger.auxiliary(table).get(&key)?;
        self.track(row.location());
        Some(&row.record)
    }

    /// Returns a user's usage and limits, or `None` for an operator.
    pub(super) fn quotas(&mut self, user: UserId) -> Option<QuotasView> {
        // The response must wait until this version is final.
        self.auxiliary_record(Table::Quotas, RowKey::user(user));
        let (used, limits) = self.ledger.quotas_at(user, self.time_ms);
        (!self.ledger.is_operator(&user)).then_some(QuotasView { used, limits })
    }

    /// Returns the label of a user or wallet.
    pub(super) fn label(&mut self, subject: LabelSubject) -> Option<LabelView> {
        match self.auxiliary_record(Table::Labels, RowKey::label(subject))? {
            Record::Label(record) => Some(LabelView::from(record.as_ref())),
            _ => None,
        }
    }

    pub(super) fn banks_of(&mut self, wallet: WalletId) -> Vec<TokenId> {
        // The response must wait until the row that decides them is final.
        self.auxiliary_record(Table::WalletBanks, RowKey::wallet(wallet));
        self.ledger.banks_of(wallet)
    }

    pub(super) fn is_closed(&mut self, wallet: WalletId) -> bool {
        let closure = self.auxiliary_record(Table::Closures, RowKey::wallet(wallet));
        matches!(closure, Some(Record::Closure(closure)) if closure.closed)
    }

    /// Returns the suspension of a user that is in force, with its reason if `shows_reason`.
    pub(super) fn suspension(
        &mut self,
        user: UserId,
        shows_reason: bool,
    ) -> Option<SuspensionView> {
        let record = self.get::<SuspensionRecord>(RowKey::user(user)).filter(|it| it.suspended)?;
        let reason = shows_reason.then(|| record.reason.clone());
        Some(SuspensionView { since_ms: record.since_ms, operator: record.operator, reason })
    }

    fn policy(&self, row: &'a TokenRow) -> Option<&'a Policy> {
        row.record.rules.as_deref().map(|rules| rules.at(self.time_ms))
    }

    fn terms(&mut self, state: &StateRow) -> Option<TermsView> {
        match self.auxiliary_record(Table::Terms, RowKey::wallet_state(state.wallet, state.token)) {
            Some(Record::Terms(terms)) => Some(TermsView {
                approved: terms.approved,
                class: terms.class,
                credit: terms.credit,
                floor: terms.floor,
            }),
            _ => None,
        }
    }

    fn category(&mut self, state: &StateRow) -> Option<CategoryView> {
        let key = RowKey::wallet_state(state.wallet, state.token);
        let it = self.get::<ClassificationRecord>(key)?;
        Some(CategoryView { category: it.category.clone(), normal_side: it.normal_side })
    }

    /// Returns the freezes that currently block a wallet's payments.
    fn freezes(&mut self, state: &StateRow, owner: UserId) -> Vec<FreezeView> {
        let targets = [
            (FreezeScope::Wallet, FreezeTarget::Wallet(state.wallet)),
            (FreezeScope::User, FreezeTarget::User(owner)),
            (FreezeScope::Token, FreezeTarget::Token),
        ];
        let mut views = Vec::new();
        for (scope, target) in targets {
            let record = self.get::<FreezeRecord>(RowKey::freeze(state.token, target));
            let inherited = match scope {
                FreezeScope::Wallet => self.ledger.inherited_freezes(state.token, state.wallet),
                FreezeScope::User | FreezeScope::Token => Vec::new(),
            };
            for freeze in record.into_iter().flat_map(|it| it.at(self.time_ms)).chain(inherited) {
                let Freeze { action, direction, until_ms } = freeze;
                // A freeze of the token also binds the other side of each payment.
                let direction =
                    if scope == FreezeScope::Token { Direction::Both } else { direction };
                views.push(FreezeView { action, scope, direction, until_ms });
            }
        }
        views
    }

    /// Returns a wallet's balance in one token.
    pub(super) fn balance(&mut self, state: &StateRow, owner: UserId) -> BalanceView {
        self.track(state.location());
        let token = self.ledger.tokens().get(&state.token);
        // A token without rules needs no further lookups.
        let policy = token.and_then(|token| self.policy(token));
        let terms = policy.and_then(|_| self.terms(state));
        let rules = token.and_then(|token| token.record.rules.as_deref());
        let freezable = rules.is_some_and(|rules| rules.charter.freezable);
        let freezes = if freezable { self.freezes(state, owner) } else { Vec::new() };
        let frozen = freezes.iter().map(|freeze| freeze.direction).reduce(Direction::union);
        let extra = state.extra();
        let record = token.map(|token| &token.record);
        let balances = Balances::new(state.balance, &extra);
        BalanceView {
            token: state.token,
            symbol: record.map(|record| record.symbol.clone()).unwrap_or_default(),
            decimals: record.map_or(0, |record| record.decimals),
            balance: balances.balance,
            reserved: extra.reserved,
            overdraft: extra.overdraft,
            booked: booked_balance(balances),
            claims: extra.claims,
            available: available(state, policy, terms.as_ref()),
            frozen,
            freezes,
            terms,
            category: self.category(state),
            version: state.version,
            state: state.hash,
        }
    }

    /// Returns a token with its policy and role holders.
    pub(super) fn token(&mut self, row: &'a TokenRow, viewer: Viewer<'_>) -> TokenView {
        self.track(row.location());
        let record = &row.record;
        let rules = record.rules.as_deref();
        let scheduled = rules.and_then(|rules| rules.scheduled_policy.clone());
        let policy = self.policy(row).cloned().unwrap_or_default();
        let freezes = self.get::<FreezeRecord>(RowKey::freeze(record.id, FreezeTarget::Token));
        let frozen = freezes.and_then(|it| it.longest_at(self.time_ms));
        let totals_hidden = !viewer.may_read_totals(&LedgerRows(self.ledger), record.id);
        let shown = |amount| if totals_hidden { Amount::ZERO } else { amount };
        TokenView {
            id: record.id,
            symbol: record.symbol.clone(),
            name: record.name.clone(),
            decimals: record.decimals,
            issuer: record.issuer,
            issued: shown(record.issued),
            redeemed: shown(record.redeemed),
            supply: shown(record.issued.checked_sub(record.redeemed).unwrap_or_default()),
            credit: shown(rules.map_or(Amount::ZERO, |rules| rules.credit)),
            totals_hidden,
            policy,
            charter: rules.map(|rules| rules.charter.clone()).unwrap_or_default(),
            scheduled_policy: scheduled.filter(|scheduled| scheduled.from_ms > self.time_ms),
            authorities: Role::TOKEN_ROLES.map(|role| self.authority(row, role)).into(),
            frozen,
        }
    }

    fn authority(&mut self, row: &TokenRow, role: Role) -> AuthorityView {
        let key = RowKey::authority(Scope::Token(row.record.id), role);
        match self.auxiliary_record(Table::Authorities, key) {
            Some(Record::Authority(record)) => {
                let (holders, threshold) = (record.holders.clone(), record.threshold);
                AuthorityView { role, holders, threshold }
            }
            _ => AuthorityView { role, holders: vec![row.record.issuer], threshold: 1 },
        }
    }
}

/// Returns the amount that a wallet could pay, ignoring freezes and limits. Credit and floor apply
/// only if the current policy permits them.
fn available(state: &StateRow, policy: Option<&Policy>, terms: Option<&TermsView>) -> Amount {
    let extra = state.extra();
    if extra.claims > Amount::ZERO {
        return Amount::ZERO;
    }
    let held = |permits: fn(&Policy) -> bool, what: fn(&TermsView) -> Amount| {
        let terms = terms.filter(|_| policy.is_some_and(permits));
        terms.map_or(0, |terms| what(terms).0)
    };
    let floor = held(|policy| policy.floors, |terms| terms.floor);
    let credit = held(|policy| policy.credit, |terms| terms.credit);
    let own = state.balance.0.saturating_sub(floor);
    let borrowed = credit.saturating_sub(extra.overdraft.0);
    Amount(own.saturating_add(borrowed))
}
