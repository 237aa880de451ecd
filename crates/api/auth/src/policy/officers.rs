//! The authorisation rule for officers: what the holders of a token's roles read.
//!
//! # Invariants
//! - Anyone can create a token, issue it to any wallet and name any user as its officer. A role
//!   therefore opens only the rows and operations of its token, and none of a wallet or a user.
//! - A role does not open a range of keys that start with a wallet, because the proof of such a
//!   range names the wallet's other tokens and the wallets next to it.

use super::{Rows, Viewer};
use kanjo_types::journal::Posting;
use kanjo_types::money::{Role, Scope};
use kanjo_types::record::{KeyForm, Record, RowKey, Table};
use kanjo_types::transaction::{PayInterest, PayRequest, Refund, RequestPayment};
use kanjo_types::transaction::{Reserve, Schedule, Split};
use kanjo_types::{Operation, TokenId, TransactionBody, WalletId};
use std::collections::BTreeSet;

/// The roles whose holders read their token. A governor decides only on its policy and its roles,
/// which are public.
pub(super) const OFFICER_ROLES: [Role; 6] =
    [Role::Issuer, Role::Freezer, Role::Reverser, Role::Approver, Role::Auditor, Role::Accountant];

/// The tables whose rows are listed by token, and all belong to that token.
const TOKEN_LISTS: [Table; 14] = [
    Table::PendingPayments,
    Table::Schedules,
    Table::Actions,
    Table::Terms,
    Table::Freezes,
    Table::Reversals,
    Table::Claims,
    Table::NettingLimits,
    Table::Refunds,
    Table::PaymentRequests,
    Table::Categories,
    Table::Closes,
    Table::InterbankAgreements,
    Table::Channels,
];

/// Returns the token whose number starts at byte `offset` of a key.
fn token_at(key: RowKey, offset: usize) -> TokenId {
    let number = key.0.0.get(offset..).and_then(<[u8]>::first_chunk).copied();
    TokenId(u32::from_be_bytes(number.unwrap_or_default()))
}

fn token_of_scope(scope: Scope) -> Option<TokenId> {
    if let Scope::Token(token) = scope { Some(token) } else { None }
}

/// Returns whether `key` is that of a role of a token, whose holders are public.
pub(super) fn is_token_role(key: RowKey) -> bool {
    let scope = Scope::Token(token_at(key, 0));
    Role::TOKEN_ROLES.into_iter().any(|role| RowKey::authority(scope, role) == key)
}

/// Returns the token to which a row belongs, and whose officers read it.
#[must_use]
pub fn token_of_row(record: &Record) -> Option<TokenId> {
    match record {
        Record::WalletState(it) => Some(it.token),
        Record::Token(it) => Some(it.id),
        Record::Pending(it) => Some(it.token),
        Record::Schedule(it) => Some(it.token),
        Record::Authority(it) => token_of_scope(it.scope),
        Record::Action(it) => token_of_scope(it.action.scope()),
        Record::Terms(it) => Some(it.token),
        Record::Freeze(it) => Some(it.token),
        Record::Reversal(it) => Some(it.token),
        Record::Claim(it) => Some(it.token),
        Record::NettingLimit(it) => Some(it.token),
        Record::Refund(it) => Some(it.token),
        Record::PaymentRequest(it) => Some(it.token),
        Record::Books(it) => Some(it.token),
        Record::Category(it) => Some(it.token),
        Record::Classification(it) => Some(it.token),
        Record::Accrual(it) => Some(it.token),
        Record::Close(it) => Some(it.token),
        Record::Interbank(it) => Some(it.token),
        Record::Channel(it) => Some(it.token),
        Record::ChannelPacket(it) => Some(it.token),
        // These can have a token, but also show other tokens, users or their further wallets.
        Record::Bundle(_)
        | Record::Netting(_)
        | Record::NettingAccount(_)
        | Record::Binding(_)
        | Record::BridgeTransfer(_)
        | Record::WalletBank(_)
        | Record::Origin(_)
        | Record::Route(_)
        | Record::User(_)
        | Record::Wallet(_)
        | Record::Transaction(_)
        | Record::Attribute(_)
        | Record::Membership(_)
        | Record::Relation(_)
        | Record::Row(_)
        | Record::Quota(_)
        | Record::Suspension(_)
        | Record::Label(_)
        | Record::ExternalId(_)
        | Record::Closure(_)
        | Record::ZoneClient(_)
        | Record::ZonePacket(_)
        | Record::ZoneReceipt(_)
        | Record::ZonePermit(_)
        | Record::MirrorToken(_)
        | Record::Mirror(_)
        | Record::EvmAccount(_)
        | Record::EvmCode(_)
        | Record::EvmStorage(_)
        | Record::EvmReceipt(_)
        | Record::Bridge(_)
        | Record::BridgeToken(_)
        | Record::Revocation(_) => None,
    }
}

/// Returns the token whose officers read an operation. One on a hold, a schedule, a claim or a
/// request needs none, because it names all who read that item.
#[expect(clippy::too_many_lines, reason = "one line for each operation")]
pub(super) fn token_of_operation(rows: &dyn Rows, operation: &Operation) -> Option<TokenId> {
    match operation {
        Operation::Issue { token, .. }
        | Operation::Redeem { token, .. }
        | Operation::Transfer { token, .. }
        | Operation::Reserve(Reserve { token, .. })
        | Operation::Schedule(Schedule { token, .. })
        | Operation::Split(Split { token, .. })
        | Operation::Refund(Refund { token, .. })
        | Operation::RequestPayment(RequestPayment { token, .. })
        | Operation::PayRequest(PayRequest { token, .. })
        | Operation::PayInterest(PayInterest { token, .. })
        | Operation::NetPayments { token, .. }
        | Operation::LimitNetting { token, .. }
        | Operation::OpenBooks { token, .. }
        | Operation::DefineCategory { token, .. }
        | Operation::Classify { token, .. }
        | Operation::ImportEntries { token, .. }
        | Operation::SetInterbankTerms { token, .. }
        | Operation::OpenChannel { token, .. }
        | Operation::NetInterbank { token, .. }
        | Operation::ConfirmSettlement { token, .. }
        | Operation::PrefundInterbank { token, .. } => Some(*token),
        Operation::Action { request, .. } => token_of_scope(request.action.scope()),
        Operation::ApproveAction { action, .. }
        | Operation::RejectAction { action }
        | Operation::FinishAction { action } => {
            rows.record(Table::Actions, RowKey::item(action.0)).as_deref().and_then(token_of_row)
        }
        Operation::CreateUser { .. }
        | Operation::Carry { .. }
        | Operation::Locate { .. }
        | Operation::JoinToken { .. }
        | Operation::ShareUser { .. }
        | Operation::SendPackets { .. }
        | Operation::CreateWallet { .. }
        | Operation::CreateToken(_)
        | Operation::RotateKeys { .. }
        | Operation::Parties { .. }
        | Operation::Require { .. }
        | Operation::Post { .. }
        | Operation::Void { .. }
        | Operation::ProposeBundle { .. }
        | Operation::AgreeBundle { .. }
        | Operation::DeclineBundle { .. }
        | Operation::CancelSchedule { .. }
        | Operation::SetAttribute { .. }
        | Operation::EraseAttribute { .. }
        | Operation::SetGuardians { .. }
        | Operation::SettleClaim { .. }
        | Operation::ExpirePending { .. }
        | Operation::RunSchedule { .. }
        | Operation::ChangeMembership { .. }
        | Operation::ApplyNotice { .. }
        | Operation::Define { .. }
        | Operation::Write { .. }
        | Operation::CreateNetting { .. }
        | Operation::PayIntoNetting { .. }
        | Operation::PayOutOfNetting { .. }
        | Operation::OpenNettingRound { .. }
        | Operation::PostToNetting { .. }
        | Operation::SettleNetting { .. }
        | Operation::SetQuota { .. }
        | Operation::SuspendUser { .. }
        | Operation::ResumeUser { .. }
        | Operation::CancelSchedules { .. }
        | Operation::PurgeRelation { .. }
        | Operation::RequireUnchanged { .. }
        | Operation::Stage { .. }
        | Operation::Label { .. }
        | Operation::CloseWallet { .. }
        | Operation::RegisterZone { .. }
        | Operation::ReviveZone { .. }
        | Operation::RelayPackets { .. }
        | Operation::ReportMisbehaviour { .. }
        | Operation::Zone { .. }
        | Operation::Contract { .. }
        | Operation::Bridge { .. }
        | Operation::RevokeAuthority { .. }
        | Operation::WindDownNetting { .. }
        | Operation::CloseNettingAccount { .. }
        | Operation::IncreaseHold { .. }
        | Operation::DecreaseHold { .. }
        | Operation::ExtendHold { .. }
        | Operation::CancelRequest { .. }
        | Operation::ExpireRequest { .. }
        | Operation::ValueDate { .. }
        | Operation::SetBank { .. } => None,
    }
}

impl Viewer<'_> {
    /// Returns whether the client may read all that concerns a token: it reads the ledger, or one
    /// of its users is an officer of the token now.
    #[must_use]
    pub fn may_read_token(self, rows: &dyn Rows, token: TokenId) -> bool {
        self.reads_ledger() || rows.has_officer(token, self.users)
    }

    /// Returns whether the client may learn how much of a token was issued and redeemed.
    #[must_use]
    pub fn may_read_totals(self, rows: &dyn Rows, token: TokenId) -> bool {
        self.reads_ledger() || !rows.hides_totals(token) || self.may_read_token(rows, token)
    }

    /// Returns whether the client may read the rows of all tokens in a range of keys.
    pub(super) fn may_read_token_rows(self, rows: &dyn Rows, from: RowKey, to: RowKey) -> bool {
        // Tokens are numbered from 1 without gaps.
        let tokens = (token_at(from, 0).0.max(1)..=token_at(to, 0).0).map(TokenId);
        tokens.take_while(|it| rows.issuer(*it).is_some()).all(|it| self.may_read_totals(rows, it))
    }

    /// Returns whether the client may read a wallet's balance and journal in one token.
    #[must_use]
    pub fn may_read_state(self, rows: &dyn Rows, wallet: WalletId, token: TokenId) -> bool {
        self.may_read_wallet(rows, wallet) || self.may_read_token(rows, token)
    }

    /// Returns whether the client may read every row that `table` lists under a token.
    #[must_use]
    pub fn may_list_by_token(self, rows: &dyn Rows, table: Table, token: TokenId) -> bool {
        self.reads_ledger()
            || table == Table::Authorities
            || TOKEN_LISTS.contains(&table) && self.may_read_token(rows, token)
    }

    /// Returns whether the client may read all interbank agreements in a range of keys.
    #[must_use]
    pub fn may_read_agreements(self, rows: &dyn Rows, from: RowKey, to: RowKey) -> bool {
        let token = token_at(from, 0);
        self.reads_ledger() || token == token_at(to, 0) && self.may_read_token(rows, token)
    }

    /// Returns the indexes of the operations that the client may read as the payee's bank. They are
    /// in the payer's token, but say no more than the posting that credits the payee.
    #[must_use]
    pub fn incoming_payments(
        self,
        rows: &dyn Rows,
        body: &TransactionBody,
        postings: &[Posting],
    ) -> BTreeSet<u32> {
        let is_incoming = |it: &&Posting| {
            let operation = body.operations.get(it.operation as usize);
            it.from.other_token().is_some()
                && matches!(operation, Some(Operation::Transfer { .. } | Operation::PayRequest(_)))
                && self.may_read_token(rows, it.token)
        };
        postings.iter().filter(is_incoming).map(|it| it.operation).collect()
    }

    /// Returns whether a row belongs to a token that the client reads.
    pub(super) fn reads_token_of(self, rows: &dyn Rows, record: &Record) -> bool {
        token_of_row(record).is_some_and(|token| self.may_read_token(rows, token))
    }

    /// Returns whether `key` is that of any wallet in a token that the client reads.
    pub(super) fn reads_token_in(self, rows: &dyn Rows, table: Table, key: RowKey) -> bool {
        table.descriptor().key_form == KeyForm::Balance
            && self.may_read_token(rows, token_at(key, size_of::<WalletId>()))
    }
}
