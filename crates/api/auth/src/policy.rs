//! The authorisation rule: which rows and operations a client may read. Lookups, listings, streams,
//! proofs and SQL all ask here.
//!
//! | data | [`Reach::Own`] | [`Reach::Ledger`] | [`Reach::Everything`] |
//! |---|---|---|---|
//! | tokens, their roles and freezes, memberships, zones, bridges | all | all | all |
//! | other built-in tables, transactions | those that concern its users | all | all |
//! | a user table's rows, and operations that hold them | with SELECT | with SELECT | all |
//!
//! A credential can also name zones, whose rows it then reads: see [`Viewer::may_read_zone`].
//!
//! # Invariants
//! - The rule is pure, and judges old versions by the current grants.
//! - What is not known to be permitted is hidden, so a new table or operation starts hidden from
//!   [`Reach::Own`].

mod zones;

use kanjo_types::label::{LabelSubject, LabelTarget};
use kanjo_types::money::{AdminAction, Condition, FreezeTarget, ReversalEvidence, Scope};
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{RIGHT_INSERT, RIGHT_SELECT, RelationRecord, StagingStep};
use kanjo_types::row::relation_of_key;
use kanjo_types::{ClientId, NettingId, Operation, RelationId, TransactionBody, UserId, WalletId};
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
        match table {
            _ if self.reach == Reach::Everything => true,
            Table::Rows => {
                let relation = relation_of_key(from);
                relation == relation_of_key(to) && self.may_select(rows, relation)
            }
            _ if self.reads_ledger() => true,
            Table::Tokens | Table::Memberships => true,
            Table::ZoneClients | Table::ZonePermits | Table::MirrorTokens => true,
            Table::Bridges | Table::BridgeTokens => true,
            // A slot's earlier versions are other users' packets, so its parties get no right to
            // it.
            Table::ZonePackets | Table::ZoneReceipts => {
                id.is_some_and(|id| self.may_read_zone(rows, ClientId(id)))
            }
            Table::Bindings => self.may_read_bindings(rows, from, to),
            Table::Mirrors if id.is_some_and(|id| self.is(UserId(id))) => true,
            Table::WalletStates if from == to && self.is_zone_balance(rows, from) => true,
            Table::Users | Table::Attributes | Table::Quotas | Table::Suspensions => {
                id.is_some_and(|id| self.is(UserId(id)))
            }
            Table::Wallets | Table::WalletStates | Table::Terms | Table::Closures => {
                id.is_some_and(|id| self.owns(rows, WalletId(id)))
            }
            Table::Labels if id.is_some_and(|id| self.is(UserId(id))) => true,
            Table::Labels if id.is_some_and(|id| self.owns(rows, WalletId(id))) => true,
            // The namespace alone decides, so that a key does not reveal whose id it is.
            Table::ExternalIds => from == to && self.is(UserId(trailing_id(from))),
            _ => from == to && rows.record(table, from).is_some_and(|it| self.may_read(rows, &it)),
        }
    }

    /// Returns whether the client may read the row with `key`, with its history, or learn that it
    /// is absent.
    #[must_use]
    pub fn may_read_key(self, rows: &dyn Rows, table: Table, key: RowKey) -> bool {
        // A custodian reads the attributes that it keeps for other users.
        let kept = || rows.record(table, key).is_some_and(|it| self.may_read(rows, &it));
        self.may_read_range(rows, table, key, key) || table == Table::Attributes && kept()
    }

    /// Returns whether the client may read a version of a row.
    #[must_use]
    pub fn may_read(self, rows: &dyn Rows, record: &Record) -> bool {
        match record {
            Record::Row(row) => self.may_select(rows, row.relation),
            _ if self.reads_ledger() => true,
            Record::Token(_) | Record::Membership(_) => true,
            Record::ZoneClient(_) | Record::ZonePermit(_) | Record::MirrorToken(_) => true,
            Record::Bridge(_) | Record::BridgeToken(_) => true,
            _ if self.is_of_own_zone(rows, record) => true,
            Record::Authority(it) if matches!(it.scope, Scope::Token(_)) => true,
            Record::Freeze(it) if it.target == FreezeTarget::Token => true,
            // Others' transactions change it, but that gives no right to know of them.
            Record::Quota(it) => self.is(it.user),
            Record::Relation(it) => {
                let is_granted = |to: Option<UserId>| to.is_none_or(|to| self.is(to));
                self.is(it.owner) || it.grants.iter().any(|grant| is_granted(grant.to))
            }
            _ => self.is_concerned(rows, record),
        }
    }

    /// Returns whether a row of a built-in table concerns one of the client's users.
    fn is_concerned(self, rows: &dyn Rows, record: &Record) -> bool {
        let owns = |wallet: WalletId| self.owns(rows, wallet);
        match record {
            Record::User(it) => self.is(it.id),
            Record::Wallet(it) => self.is(it.owner),
            Record::WalletState(it) => owns(it.wallet),
            Record::Terms(it) => owns(it.wallet),
            Record::Pending(it) => {
                owns(it.from) || owns(it.to) || it.agent.is_some_and(|agent| self.is(agent))
            }
            Record::Bundle(it) => it.parties.iter().any(|party| self.is(party.user)),
            Record::Schedule(it) => owns(it.from) || owns(it.to),
            Record::Claim(it) => owns(it.debtor) || owns(it.creditor),
            Record::Attribute(it) => self.is(it.user) || self.is(it.custodian),
            Record::Authority(it) => {
                matches!(it.scope, Scope::User(user) if self.is(user))
                    || it.holders.iter().any(|holder| self.is(*holder))
            }
            Record::Freeze(it) => self.is_target(rows, it.target),
            Record::Action(it) => self.is_party_to(rows, it),
            Record::Reversal(it) => {
                let own = it.moves.iter().filter(|moved| owns(moved.wallet)).count();
                // With more than one other wallet, it would show what third parties were paid.
                own > 0 && it.moves.len() <= own + 1
            }
            Record::Netting(it) => self.is_member(rows, it.id),
            Record::NettingAccount(it) => self.is_member(rows, it.netting),
            Record::NettingLimit(it) => owns(it.from),
            Record::Suspension(it) => self.is(it.user),
            Record::Label(it) => match it.subject {
                _ if self.is(it.namespace) => true,
                LabelSubject::User(user) => self.is(user),
                LabelSubject::Wallet(wallet) => owns(wallet),
                LabelSubject::Payment { .. } => false,
            },
            Record::ExternalId(it) => self.is(it.namespace),
            Record::Refund(it) => owns(it.payer) || owns(it.payee),
            Record::Closure(it) => owns(it.wallet),
            Record::Binding(it) => self.is(it.owner),
            Record::Mirror(it) => self.is(it.user),
            Record::BridgeTransfer(it) => it.wallet.is_some_and(owns),
            Record::ZonePacket(it) => self.is_party_to_sent(rows, it),
            Record::ZoneReceipt(it) => self.is_party_to_received(rows, &it.packet),
            _ => false,
        }
    }

    fn is_target(self, rows: &dyn Rows, target: FreezeTarget) -> bool {
        match target {
            FreezeTarget::Wallet(wallet) => self.owns(rows, wallet),
            FreezeTarget::User(user) => self.is(user),
            FreezeTarget::Token => false,
        }
    }

    /// Returns whether the client decides on an action, or is affected by it. A freeze that is only
    /// proposed is hidden from its target, whereas a user must see a recovery in order to veto it.
    fn is_party_to(self, rows: &dyn Rows, record: &ActionRecord) -> bool {
        let action = &record.action;
        let role =
            rows.record(Table::Authorities, RowKey::authority(action.scope(), action.role()));
        let holders = match role.as_deref() {
            Some(Record::Authority(role)) => role.holders.as_slice(),
            _ => &[],
        };
        let is_affected = match action {
            AdminAction::Recover { user, .. } => self.is(*user),
            _ if record.status != ActionStatus::Done => false,
            AdminAction::Issue { to: wallet, .. }
            | AdminAction::Redeem { from: wallet, .. }
            | AdminAction::SetTerms { wallet, .. } => self.owns(rows, *wallet),
            AdminAction::Freeze { target, .. } | AdminAction::Unfreeze { target, .. } => {
                self.is_target(rows, *target)
            }
            _ => false,
        };
        let mut deciders = holders.iter().chain(&record.approved_by).chain([&record.maker]);
        is_affected || deciders.any(|user| self.is(*user))
    }

    /// Returns whether one of the client's users is a member of a netting. Members read its whole
    /// bulletin board, on which amounts are commitments.
    fn is_member(self, rows: &dyn Rows, netting: NettingId) -> bool {
        let account =
            |at| rows.record(Table::NettingAccounts, RowKey::netting_account(netting, at));
        (0..=u16::MAX).map_while(account).any(
            |account| matches!(&*account, Record::NettingAccount(it) if self.is(it.member.user)),
        )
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
                _ => self.is_concerned(rows, record),
            })
    }

    /// Returns whether the client may read an operation of a transaction that it may know of. A
    /// payee thus sees its own line of a payroll, and not the others.
    #[must_use]
    pub fn may_read_operation(
        self,
        rows: &dyn Rows,
        (body, succeeded): (&TransactionBody, bool),
        operation: &Operation,
    ) -> bool {
        let is_signer = || signers(body).any(|signer| self.is(signer));
        let shows_table = |condition: &Condition| match condition {
            Condition::RowIs { relation, .. } => self.may_select(rows, *relation),
            _ => true,
        };
        // A failed operation may name a table that did not exist, whose number another has now.
        let shows_rows = |relation| self.may_select(rows, relation) && (succeeded || is_signer());
        let is_permitted = match operation {
            _ if self.reach == Reach::Everything => return true,
            Operation::Write { relation, .. } => return shows_rows(*relation),
            Operation::Stage { step } => match **step {
                StagingStep::Write { relation, .. } => return shows_rows(relation),
                _ => true,
            },
            Operation::RequireUnchanged { relation, .. } => shows_rows(*relation),
            Operation::Require { condition } => shows_table(condition),
            Operation::ProposeBundle { conditions, .. } => conditions.iter().all(shows_table),
            Operation::Action { evidence, .. } | Operation::ApproveAction { evidence, .. } => {
                evidence.iter().all(|evidence| self.may_read_evidence(rows, evidence))
            }
            _ => true,
        };
        is_permitted && (self.reads_ledger() || is_signer() || self.is_named_in(rows, operation))
    }

    /// Returns whether the client may read all rows in the evidence for a reversal.
    #[must_use]
    pub fn may_read_evidence(self, rows: &dyn Rows, evidence: &ReversalEvidence) -> bool {
        evidence.rows.iter().chain(&evidence.before).all(|record| self.may_read(rows, record))
    }

    /// Returns whether an operation that others signed concerns the client.
    fn is_named_in(self, rows: &dyn Rows, operation: &Operation) -> bool {
        let owns = |wallet: &WalletId| self.owns(rows, *wallet);
        let item = |table, id| self.may_read_key(rows, table, RowKey::item(id));
        match operation {
            Operation::Transfer { from, to, .. } | Operation::Schedule { from, to, .. } => {
                owns(from) || owns(to)
            }
            Operation::Reserve { from, to, agent, .. } => {
                owns(from) || owns(to) || agent.is_some_and(|agent| self.is(agent))
            }
            // The evidence for a refund shows the balance of the wallet that pays it.
            Operation::Refund { from: wallet, .. }
            | Operation::Issue { to: wallet, .. }
            | Operation::Redeem { from: wallet, .. }
            | Operation::Label { target: LabelTarget::Wallet(wallet), .. }
            | Operation::CloseWallet { wallet } => owns(wallet),
            Operation::PayInterest { to, .. } => to.iter().all(owns),
            Operation::CreateWallet { owner: user, .. }
            | Operation::Label { target: LabelTarget::User(user), .. }
            | Operation::RotateKeys { user, .. }
            | Operation::SetAttribute { user, .. }
            | Operation::SuspendUser { user, .. }
            | Operation::ResumeUser { user, .. }
            | Operation::CancelSchedules { payer: user }
            | Operation::EraseAttribute { user, .. } => self.is(*user),
            Operation::ProposeBundle { parties, .. } => parties.iter().any(|it| self.is(*it)),
            Operation::Post { pending, .. }
            | Operation::Void { pending }
            | Operation::ExpirePending { pending } => item(Table::PendingPayments, pending.0),
            Operation::AgreeBundle { bundle } | Operation::DeclineBundle { bundle } => {
                item(Table::Bundles, bundle.0)
            }
            Operation::RunSchedule { schedule, .. } | Operation::CancelSchedule { schedule } => {
                item(Table::Schedules, schedule.0)
            }
            Operation::Zone { operation } => self.is_named_in_order(rows, operation),
            Operation::SettleClaim { claim } => item(Table::Claims, claim.0),
            Operation::CreateNetting { members, .. } => members.iter().any(|it| self.is(it.user)),
            Operation::PayIntoNetting { netting, .. }
            | Operation::PayOutOfNetting { netting, .. }
            | Operation::OpenNettingRound { netting, .. }
            | Operation::PostToNetting { netting, .. }
            | Operation::SettleNetting { netting, .. } => self.is_member(rows, *netting),
            _ => false,
        }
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
                Condition::BalanceAtLeast { wallet, .. }
                | Condition::BalanceAtMost { wallet, .. }
                | Condition::StateIs { wallet, .. } => {
                    !self.reads_ledger() && rows.owner(wallet).is_none_or(|it| !users.contains(&it))
                }
                Condition::RowIs { relation, .. } => is_hidden(relation, &users, true),
                _ => false,
            }
        };
        body.operations.iter().position(|operation| match operation {
            Operation::Require { condition } => is_forbidden(condition, &[]),
            Operation::RequireUnchanged { relation, rows, .. } => {
                let is_by_key = rows.iter().all(|selection| selection.single_keys().is_some());
                is_hidden(*relation, &users_with(&[]), is_by_key)
            }
            // A contract can make its outcome depend on any balance.
            Operation::Contract { .. } => !self.reads_ledger(),
            // A bundle's conditions are evaluated only once all its parties have agreed.
            Operation::ProposeBundle { parties, conditions, .. } => {
                conditions.iter().any(|condition| is_forbidden(condition, parties))
            }
            _ => false,
        })
    }
}
