//! The authorisation rule: which rows and operations a client may read. Lookups, listings, streams,
//! proofs and SQL all ask here.
//!
//! | data | [`Reach::Own`] | [`Reach::Ledger`] | [`Reach::Everything`] |
//! |---|---|---|---|
//! | tokens, their roles and freezes, memberships, zones, bridges | all | all | all |
//! | the totals of a bank's deposit token, and so its row | for an officer | all | all |
//! | other built-in tables, transactions | those that concern its users | all | all |
//! | the rows and operations of one token | all, for an officer | all | all |
//! | a user table's rows, and operations that hold them | with SELECT | with SELECT | all |
//!
//! An *officer* holds a role of a token: see [`Viewer::may_read_token`].
//! A credential can also name zones, whose rows it then reads: see [`Viewer::may_read_zone`].
//!
//! # Invariants
//! - The rule is pure, and judges old versions by the current grants.
//! - Each table and operation declares in `kanjo-types` what [`Reach::Own`] sees of it, and
//!   `officers.rs` says to which token it belongs. Whatever these do not permit is hidden.

mod officers;
mod zones;

pub use officers::token_of_row;

use kanjo_types::money::{Condition, ReversalEvidence, Role, Scope};
use kanjo_types::record::{Audience, KeyVisibility, Record, RowKey, Table};
use kanjo_types::relation::{RIGHT_INSERT, RIGHT_SELECT, RelationRecord};
use kanjo_types::row::relation_of_key;
use kanjo_types::transaction::Disclosure;
use kanjo_types::zone::binding::mirror_user;
use kanjo_types::{
    ClientId, NettingId, Operation, RelationId, TokenId, TransactionBody, UserId, WalletId,
};
use std::borrow::Cow;

/// The current rows of a ledger, as far as the rule needs them.
pub trait Rows {
    /// Returns the owner of a wallet.
    fn owner(&self, wallet: WalletId) -> Option<UserId>;

    /// Returns a row of an auxiliary table.
    fn record(&self, table: Table, key: RowKey) -> Option<Cow<'_, Record>>;

    /// Returns the client of the zone with this name. Only viewers with zones need it.
    fn zone(&self, _name: &str) -> Option<ClientId> {
        None
    }

    /// Returns whether the totals of a token are kept from the public.
    fn hides_totals(&self, _token: TokenId) -> bool {
        false
    }

    /// Returns the user that a token names as its issuer.
    fn issuer(&self, token: TokenId) -> Option<UserId> {
        let found = self.record(Table::Tokens, RowKey::token(token))?;
        if let Record::Token(it) = &*found { Some(it.issuer) } else { None }
    }

    /// Returns whether one of `users` is an officer of a token. As in the ledger, a role that has
    /// never been granted is the issuer's.
    fn has_officer(&self, token: TokenId, users: &[UserId]) -> bool {
        let is_issuer = self.issuer(token).is_some_and(|it| users.contains(&it));
        officers::OFFICER_ROLES.into_iter().any(|role| {
            let key = RowKey::authority(Scope::Token(token), role);
            match self.record(Table::Authorities, key).as_deref() {
                Some(Record::Authority(it)) => it.holders.iter().any(|user| users.contains(user)),
                _ => is_issuer,
            }
        })
    }
}

/// How much of the ledger a client reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// Public data, and what concerns its users.
    Own,
    /// All built-in tables.
    Ledger,
    /// Also every user table, whatever its grants.
    Everything,
}

/// A client's right to read.
#[derive(Debug, Clone, Copy)]
pub struct Viewer<'a> {
    /// How much it reads.
    pub reach: Reach,
    /// The users for whom it reads.
    pub users: &'a [UserId],
    /// The names of the zones for which it reads, as a relayer does.
    pub zones: &'a [String],
}

/// Returns whether PUBLIC or one of `users` has all of `rights` on a relation.
#[must_use]
pub fn has_rights(relation: &RelationRecord, users: &[UserId], rights: u8) -> bool {
    let public = relation.grants.iter().filter(|grant| grant.to.is_none());
    public.fold(0, |all, grant| all | grant.rights) & rights == rights
        || users.iter().any(|user| relation.permits(user, rights))
}

/// Returns whether a relation exists and passes `test`.
fn relation_is(rows: &dyn Rows, id: RelationId, test: impl Fn(&RelationRecord) -> bool) -> bool {
    let found = rows.record(Table::Relations, RowKey::relation(id));
    matches!(found.as_deref(), Some(Record::Relation(relation)) if test(relation))
}

/// Returns the user or wallet id with which a key starts.
fn leading_id(key: RowKey) -> [u8; 16] {
    key.0.0.first_chunk().copied().unwrap_or_default()
}

/// Returns the namespace with which the key of an external id ends.
fn trailing_id(key: RowKey) -> [u8; 16] {
    key.0.0.last_chunk().copied().unwrap_or_default()
}

fn signers(body: &TransactionBody) -> impl Iterator<Item = UserId> + '_ {
    std::iter::once(body.author).chain(body.parties().iter().copied())
}

impl Viewer<'_> {
    fn is(self, user: UserId) -> bool {
        self.users.contains(&user)
    }

    fn owns(self, rows: &dyn Rows, wallet: WalletId) -> bool {
        rows.owner(wallet).is_some_and(|owner| self.is(owner))
    }

    /// Returns whether the client may read every row of the built-in tables.
    #[must_use]
    pub fn reads_ledger(self) -> bool {
        self.reach >= Reach::Ledger
    }

    /// Returns whether the client may read a user and what belongs to it.
    #[must_use]
    pub fn may_read_user(self, user: UserId) -> bool {
        self.reads_ledger() || self.is(user)
    }

    /// Returns whether the client may read a wallet, its balances and its events.
    #[must_use]
    pub fn may_read_wallet(self, rows: &dyn Rows, wallet: WalletId) -> bool {
        self.reads_ledger() || self.owns(rows, wallet)
    }

    /// Returns whether the client may read the position of the bank that issues `token`. `wallets`
    /// are the settlement wallets of its agreements.
    #[must_use]
    pub fn may_read_position(self, rows: &dyn Rows, token: TokenId, wallets: &[WalletId]) -> bool {
        self.may_read_token(rows, token)
            || (!wallets.is_empty() && wallets.iter().all(|it| self.owns(rows, *it)))
    }

    /// Returns whether the client may read the rows of a user table.
    #[must_use]
    pub fn may_select(self, rows: &dyn Rows, relation: RelationId) -> bool {
        self.reach == Reach::Everything
            || relation_is(rows, relation, |it| has_rights(it, self.users, RIGHT_SELECT))
    }

    /// Returns whether the client may learn all rows with keys from `from` to `to`, and that there
    /// are no others. The answer does not depend on which of them exist.
    #[must_use]
    pub fn may_read_range(self, rows: &dyn Rows, table: Table, from: RowKey, to: RowKey) -> bool {
        let id = Some(leading_id(from)).filter(|id| *id == leading_id(to));
        let is_user = || id.is_some_and(|id| self.is(UserId(id)));
        let is_owner = || id.is_some_and(|id| self.owns(rows, WalletId(id)));
        let by_content =
            || from == to && rows.record(table, from).is_some_and(|it| self.may_read(rows, &it));
        match table.descriptor().key_visibility {
            _ if self.reach == Reach::Everything => true,
            KeyVisibility::Grants => {
                let relation = relation_of_key(from);
                relation == relation_of_key(to) && self.may_select(rows, relation)
            }
            _ if self.reads_ledger() => true,
            KeyVisibility::Public if table == Table::Tokens => {
                self.may_read_token_rows(rows, from, to)
            }
            KeyVisibility::Public => true,
            KeyVisibility::Content => {
                by_content()
                    || table == Table::InterbankAgreements
                        && self.may_read_agreements(rows, from, to)
            }
            KeyVisibility::User => is_user(),
            KeyVisibility::UserOrContent => is_user() || by_content(),
            KeyVisibility::Wallet => is_owner(),
            KeyVisibility::WalletOrZone => {
                is_owner() || from == to && self.is_zone_balance(rows, from)
            }
            KeyVisibility::OwnerOrContent => is_user() || is_owner() || by_content(),
            KeyVisibility::Namespace => from == to && self.is(UserId(trailing_id(from))),
            KeyVisibility::Zone => id.is_some_and(|id| self.may_read_zone(rows, ClientId(id))),
            KeyVisibility::Binding => self.may_read_bindings(rows, from, to),
        }
    }

    /// Returns whether the client may read the row with `key`, with its history, or learn that it
    /// is absent.
    #[must_use]
    pub fn may_read_key(self, rows: &dyn Rows, table: Table, key: RowKey) -> bool {
        // A custodian reads the attributes that it keeps for other users.
        let kept = || rows.record(table, key).is_some_and(|it| self.may_read(rows, &it));
        self.may_read_range(rows, table, key, key)
            || table == Table::Attributes && kept()
            || self.reads_token_in(rows, table, key)
    }

    /// Returns whether the client may read a version of a row.
    #[must_use]
    pub fn may_read(self, rows: &dyn Rows, record: &Record) -> bool {
        if let Record::Row(row) = record {
            return self.may_select(rows, row.relation);
        } else if let Record::Token(token) = record {
            return self.may_read_totals(rows, token.id);
        }
        let audience = ViewerAudience { viewer: self, rows };
        self.reads_ledger()
            || record.is_also_shown_to(&audience)
            || record.concerns(&audience)
            || self.reads_token_of(rows, record)
    }

    /// Returns whether the client may know of a transaction that wrote the rows `written`. What it
    /// sees of it is decided by [`Self::may_read_operation`] and [`Self::may_read`].
    #[must_use]
    pub fn may_know_of<'r>(
        self,
        rows: &dyn Rows,
        body: &TransactionBody,
        mut written: impl Iterator<Item = &'r Record>,
    ) -> bool {
        self.reads_ledger()
            || signers(body).any(|signer| self.is(signer))
            || written.any(|record| match record {
                Record::Row(row) => self.may_select(rows, row.relation),
                // A user knows of its suspension, but may not read the row with the reason.
                Record::Suspension(it) => self.is(it.user),
                _ => {
                    record.concerns(&ViewerAudience { viewer: self, rows })
                        || self.reads_token_of(rows, record)
                }
            })
    }

    /// Returns whether the client may read an operation of a transaction that it may know of. A
    /// payee thus sees its own line of a payroll, and not the others.
    #[must_use]
    pub fn may_read_operation(
        self,
        rows: &dyn Rows,
        body: &TransactionBody,
        succeeded: bool,
        operation: &Operation,
    ) -> bool {
        let is_signer = || signers(body).any(|signer| self.is(signer));
        let shows_table = |condition: &Condition| match condition {
            Condition::RowIs { relation, .. } => self.may_select(rows, *relation),
            _ => true,
        };
        // A failed operation may name a table that did not exist, whose number another has now.
        let shows_rows = |relation| self.may_select(rows, relation) && (succeeded || is_signer());
        let is_permitted = match operation.discloses() {
            _ if self.reach == Reach::Everything => return true,
            Disclosure::Rows(relation) => return shows_rows(relation),
            Disclosure::Selection(relation, _) => shows_rows(relation),
            Disclosure::Conditions { conditions, .. } => conditions.iter().all(shows_table),
            Disclosure::Evidence(evidence) => {
                evidence.iter().all(|evidence| self.may_read_evidence(rows, evidence))
            }
            Disclosure::Nothing => true,
        };
        let audience = ViewerAudience { viewer: self, rows };
        let is_officer = || {
            officers::token_of_operation(rows, operation)
                .is_some_and(|it| self.may_read_token(rows, it))
        };
        is_permitted
            && (self.reads_ledger() || is_signer() || operation.names(&audience) || is_officer())
    }

    /// Returns whether the client may read all wallet states in the evidence for a reversal, and so
    /// their postings.
    #[must_use]
    pub fn may_read_evidence(self, rows: &dyn Rows, evidence: &ReversalEvidence) -> bool {
        evidence.states.iter().all(|it| self.may_read_state(rows, it.state.wallet, it.state.token))
    }

    /// Returns the index of the first operation with a condition on something that neither the
    /// client nor a signer may read. The outcome of such a transaction would reveal it bit by bit.
    #[must_use]
    pub fn forbidden_condition(self, rows: &dyn Rows, body: &TransactionBody) -> Option<usize> {
        if self.reach == Reach::Everything {
            return None;
        }
        let users_with = |agreeing: &[UserId]| -> Vec<UserId> {
            signers(body).chain(self.users.iter().chain(agreeing).copied()).collect()
        };
        // An insert reveals as well whether a key is taken.
        let is_hidden = |relation, users: &[UserId], is_by_key: bool| {
            relation_is(rows, relation, |it| {
                !(has_rights(it, users, RIGHT_SELECT)
                    || is_by_key && has_rights(it, users, RIGHT_INSERT))
            })
        };
        let is_forbidden = |condition: &Condition, agreeing: &[UserId]| {
            let users = users_with(agreeing);
            match *condition {
                Condition::BalanceAtLeast { wallet, token, .. }
                | Condition::BalanceAtMost { wallet, token, .. }
                | Condition::StateIs { wallet, token, .. } => {
                    rows.owner(wallet).is_none_or(|it| !users.contains(&it))
                        && !self.may_read_token(rows, token)
                }
                Condition::UserIs { user, .. } => !self.reads_ledger() && !users.contains(&user),
                Condition::RowIs { relation, .. } => is_hidden(relation, &users, true),
                Condition::Unchanged { table, from, to, .. } => {
                    // An officer's draft of new terms or holders has a condition on their row.
                    let is_role = table == Table::Authorities && officers::is_token_role(from);
                    let is_readable =
                        from == to && (is_role || self.reads_token_in(rows, table, from));
                    !self.reads_ledger() && table != Table::Tokens && !is_readable
                }
                _ => false,
            }
        };
        body.operations.iter().position(|operation| match operation.discloses() {
            Disclosure::Conditions { conditions, agreeing } => {
                conditions.iter().any(|condition| is_forbidden(condition, agreeing))
            }
            Disclosure::Selection(relation, rows) => {
                let is_by_key = rows.iter().all(|selection| selection.single_keys().is_some());
                is_hidden(relation, &users_with(&[]), is_by_key)
            }
            Disclosure::Nothing | Disclosure::Rows(_) | Disclosure::Evidence(_) => false,
        })
    }
}

/// Answers, from the current rows, what the declarations of tables and operations ask of a viewer.
struct ViewerAudience<'a> {
    viewer: Viewer<'a>,
    rows: &'a dyn Rows,
}

impl Audience for ViewerAudience<'_> {
    fn is(&self, user: UserId) -> bool {
        self.viewer.is(user)
    }

    fn owns(&self, wallet: WalletId) -> bool {
        self.viewer.owns(self.rows, wallet)
    }

    fn holds(&self, scope: Scope, role: Role) -> bool {
        let found = self.rows.record(Table::Authorities, RowKey::authority(scope, role));
        matches!(found.as_deref(), Some(Record::Authority(it)) if self.is_any(&it.holders))
    }

    fn is_member(&self, netting: NettingId) -> bool {
        let account =
            |at| self.rows.record(Table::NettingAccounts, RowKey::netting_account(netting, at));
        (0..=u16::MAX).map_while(account).any(
            |account| matches!(&*account, Record::NettingAccount(it) if self.is(it.member.user)),
        )
    }

    fn is_mirror_of(&self, token: TokenId, user: UserId) -> bool {
        let mirror = self.rows.record(Table::MirrorTokens, RowKey::token(token));
        let Some(Record::MirrorToken(mirror)) = mirror.as_deref() else { return false };
        let zone = self.rows.record(Table::ZoneClients, RowKey::item(mirror.client.0));
        let Some(Record::ZoneClient(zone)) = zone.as_deref() else { return false };
        self.is(mirror_user(zone.peer, user))
    }

    fn reads_zone(&self, client: ClientId) -> bool {
        self.viewer.may_read_zone(self.rows, client)
    }

    fn reads_item(&self, table: Table, id: [u8; 16]) -> bool {
        self.viewer.may_read_key(self.rows, table, RowKey::item(id))
    }
}
