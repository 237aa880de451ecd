//! The declaration of every table: its record, key, texts, index, visibility and retirement.
//!
//! [`tables!`] explains the entries. `cargo xtask types` reads them too, for the SDKs.
//!
//! # Invariants
//! - A new table is appended, because the order determines the encoding of [`Record`].
//! - `key_visibility`, `concerns` and `is_also_shown_to` decide who may read what. A change to them
//!   is a change to the security rules.

use super::declaration::tables;
use super::{
    Audience, AuxiliaryRecord, IndexSubject, KeyForm, KeyVisibility, Retirement, SubjectKind,
    TableDescriptor, TokenRecord, TransactionRecord, UnknownRow, UserRecord, WalletRecord,
    WalletStateRecord,
};
use crate::books::{AccrualRecord, BooksRecord, CategoryRecord, ClassificationRecord, CloseRecord};
use crate::bridge::{BridgeRecord, BridgeTokenRecord, BridgeTransferRecord};
use crate::carry::OriginRecord;
use crate::contract::{EvmAccountRecord, EvmCodeRecord, EvmReceiptRecord, EvmStorageRecord};
use crate::crossing::{ChannelPacketRecord, ChannelRecord, RouteRecord};
use crate::hash::Hash;
use crate::id::{
    ActionId, BundleId, ClaimId, ClientId, NettingId, PaymentRequestId, PendingId, ScheduleId,
    TokenId, UserId,
};
use crate::interbank::{InterbankRecord, WalletBankRecord};
use crate::label::{ExternalIdRecord, LabelRecord, LabelSubject};
use crate::membership::Membership;
use crate::money::{AdminAction, FreezeTarget, Role, Scope};
use crate::netting::{NettingAccount, NettingLimit, NettingRecord};
use crate::outcome::ResultCode;
use crate::quota::{QuotaRecord, SuspensionRecord};
use crate::record::auxiliary::{
    ActionRecord, ActionStatus, AttributeRecord, AuthorityRecord, BundleRecord, BundleStatus,
    ClaimRecord, ClosureRecord, FreezeRecord, PaymentRequestRecord, PaymentRequestStatus,
    PendingRecord, PendingStatus, RefundRecord, ReversalRecord, RevocationRecord, ScheduleRecord,
    ScheduleStatus, TermsRecord,
};
use crate::relation::RelationRecord;
use crate::row::{RowOrigin, RowRecord};
use crate::row_key::{KeyPart as _, Links, RowKey};
use crate::zone::binding::{BindingRecord, MirrorRecord, MirrorTokenRecord, ZonePermitRecord};
use crate::zone::client::ClientRecord;
use crate::zone::packet::{PacketReceipt, PacketRecord};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

tables! {
    /// A table of the ledger that has a state tree.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[derive(BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
    #[borsh(use_discriminant = true)]
    #[serde(rename_all = "snake_case")]
    #[repr(u8)]
    pub enum Table;

    /// A version of a row of any table.
    #[derive(Debug, PartialEq, Eq)]
    #[derive(BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
    #[serde(remote = "Self", tag = "table", rename_all = "snake_case")]
    pub enum Record;

    core {
        /// Users by id.
        Users = 0, "users", User(UserRecord) {
            key: [id],
            key_form: KeyForm::User,
            plural: "users", row_text: Some("user {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownUser),
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::User,
            concerns: |it, who| who.is(it.id),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Wallets by id.
        Wallets = 1, "wallets", Wallet(WalletRecord) {
            key: [id],
            key_form: KeyForm::Wallet,
            plural: "wallets", row_text: Some("wallet {0}"),
            unknown: UnknownRow::Wallet,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Wallet,
            concerns: |it, who| who.is(it.owner),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Tokens by number.
        Tokens = 2, "tokens", Token(Box<TokenRecord>) {
            key: [id],
            key_form: KeyForm::Token,
            plural: "tokens", row_text: Some("token {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownToken),
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Wallet states by wallet id and token number.
        WalletStates = 3, "wallet_states", WalletState(WalletStateRecord) {
            key: [wallet, token],
            key_form: KeyForm::Balance,
            plural: "wallet states", row_text: Some("token {1} in wallet {0}"),
            unknown: UnknownRow::WalletState,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::WalletOrZone,
            concerns: |it, who| who.owns(it.wallet),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }
    }

    /// A row of `transactions`.
    Transaction(Box<TransactionRecord>);

    auxiliary {
        /// Holds by id.
        PendingPayments = 4, "pending_payments", Pending(PendingRecord) {
            key: [id],
            key_form: KeyForm::Item(PendingId::FORMAT),
            plural: "holds", row_text: Some("hold {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownPending),
            subjects: |it| { Wallet: [it.from, it.to], Token: [it.token], User: it.agent },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.owns(it.from) || who.owns(it.to) || who.is_any(&it.agent),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Item,
            is_finished: |it| it.status != PendingStatus::Open,
        }

        /// On-ledger bundles by id.
        Bundles = 5, "bundles", Bundle(BundleRecord) {
            key: [id],
            key_form: KeyForm::Item(BundleId::FORMAT),
            plural: "bundles", row_text: Some("bundle {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownBundle),
            subjects: |it| { User: it.parties.iter().map(|party| party.user) },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| it.parties.iter().any(|party| who.is(party.user)),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Item,
            is_finished: |it| it.status != BundleStatus::Open,
        }

        /// Scheduled and recurring payments by id.
        Schedules = 6, "schedules", Schedule(ScheduleRecord) {
            key: [id],
            key_form: KeyForm::Item(ScheduleId::FORMAT),
            plural: "scheduled payments", row_text: Some("scheduled payment {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownSchedule),
            subjects: |it| { Wallet: [it.from, it.to], Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.owns(it.from) || who.owns(it.to),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Item,
            is_finished: |it| {
                !matches!(it.status, ScheduleStatus::Active | ScheduleStatus::Waiting)
            },
        }

        /// Holders of roles by scope and role.
        Authorities = 7, "authorities", Authority(AuthorityRecord) {
            key: (|it| RowKey::authority(it.scope, it.role)),
            key_form: KeyForm::Authority,
            plural: "authorities", row_text: Some("authority record for {0}"),
            unknown: UnknownRow::Record,
            subjects: |it| {
                Token: it.scope.token(),
                User: it.holders.iter().copied().chain(it.scope.user()),
            },
            subjects_can_change: true,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.is_any(&it.scope.user()) || who.is_any(&it.holders),
            is_also_shown_to: |it, _| it.scope.token().is_some(),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Administrative actions by id.
        Actions = 8, "actions", Action(ActionRecord) {
            key: [id],
            key_form: KeyForm::Item(ActionId::FORMAT),
            plural: "administrative actions", row_text: Some("action {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownAction),
            subjects: |it| {
                Token: it.action.scope().token(),
                User: it.users(),
                Wallet: it.target().and_then(FreezeTarget::wallet),
                Proposals: it.proposal_lists(),
            },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| it.concerns(who),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Item,
            is_finished: |it| match it.status {
                // The proof of a reversal shows its action in the state, and the reason for a
                // freeze must outlast pruning.
                ActionStatus::Done => {
                    !matches!(it.action, AdminAction::Reverse { .. } | AdminAction::Freeze { .. })
                }
                ActionStatus::Rejected | ActionStatus::Expired => true,
                ActionStatus::Proposed | ActionStatus::Waiting(_) => false,
            },
        }

        /// Wallet terms by wallet id and token number.
        Terms = 9, "terms", Terms(TermsRecord) {
            key: [wallet, token],
            key_form: KeyForm::Balance,
            plural: "terms", row_text: Some("terms record for wallet {0} in token {1}"),
            unknown: UnknownRow::Record,
            subjects: |it| { Wallet: [it.wallet], Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Wallet,
            concerns: |it, who| who.owns(it.wallet),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Freezes by target and token number.
        Freezes = 10, "freezes", Freeze(FreezeRecord) {
            key: (|it| RowKey::freeze(it.token, it.target)),
            key_form: KeyForm::Freeze,
            plural: "freezes", row_text: Some("freeze of {0}"),
            unknown: UnknownRow::Record,
            subjects: |it| {
                Token: [it.token],
                User: it.target.user(),
                Wallet: it.target.wallet(),
            },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| it.target.concerns(who),
            is_also_shown_to: |it, _| it.target == FreezeTarget::Token,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Reversed transactions, by a digest of the transaction id and token.
        Reversals = 11, "reversals", Reversal(ReversalRecord) {
            key: (|it| RowKey::reversal(it.original, it.token)),
            key_form: KeyForm::Reversal,
            plural: "reversals", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Token: [it.token], Wallet: it.moves.iter().map(|moved| moved.wallet) },
            subjects_can_change: true,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| {
                let own = it.moves.iter().filter(|moved| who.owns(moved.wallet)).count();
                // With more than one other wallet, it would show what third parties were paid.
                own > 0 && it.moves.len() <= own + 1
            },
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Claims by id.
        Claims = 12, "claims", Claim(ClaimRecord) {
            key: [id],
            key_form: KeyForm::Item(ClaimId::FORMAT),
            plural: "claims", row_text: Some("claim {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownClaim),
            subjects: |it| { Wallet: [it.debtor, it.creditor], Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.owns(it.debtor) || who.owns(it.creditor),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Item,
            is_finished: |it| it.outstanding().0 == 0,
        }

        /// Commitments to personal attributes, by user id and a digest of the name.
        Attributes = 13, "attributes", Attribute(AttributeRecord) {
            key: (|it| RowKey::attribute(it.user, &it.name)),
            key_form: KeyForm::Attribute,
            plural: "attributes", row_text: Some("attribute of user {0} with key {1}"),
            unknown: UnknownRow::Code(ResultCode::UnknownAttribute),
            subjects: |it| { User: [it.user, it.custodian] },
            subjects_can_change: true,
            key_visibility: KeyVisibility::User,
            concerns: |it, who| who.is(it.user) || who.is(it.custodian),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// The membership of the cluster by epoch.
        Memberships = 14, "memberships", Membership(Membership) {
            key: [epoch],
            key_form: KeyForm::Epoch,
            plural: "memberships", row_text: Some("membership of epoch {0}"),
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// User-defined tables and views by number.
        Relations = 15, "relations", Relation(RelationRecord) {
            key: [number],
            key_form: KeyForm::Relation,
            plural: "tables and views", row_text: Some("table or view {0}"),
            unknown: UnknownRow::Code(ResultCode::NoSuchRelation),
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |it, who| {
                let is_granted = |to: Option<UserId>| to.is_none_or(|to| who.is(to));
                who.is(it.owner) || it.grants.iter().any(|grant| is_granted(grant.to))
            },
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Rows of user-defined tables, by a key derived from the primary key ([`crate::row`]).
        Rows = 16, "rows", Row(RowRecord) {
            key: [key],
            key_form: KeyForm::UserRow,
            plural: "table rows", row_text: Some("row of table {0} with key {1}"),
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Grants,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| false,
            retirement: Retirement::DeletedRow,
            is_finished: |it| {
                // An aborted lease undoes a staged deletion.
                it.values.is_none() && !matches!(it.origin, RowOrigin::Staged { .. })
            },
        }

        /// Nettings by id.
        Nettings = 17, "nettings", Netting(NettingRecord) {
            key: [id],
            key_form: KeyForm::Item(NettingId::FORMAT),
            plural: "nettings", row_text: Some("netting {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownNetting),
            subjects: |it| { Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.is_member(it.id),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Netting accounts by netting id and member number.
        NettingAccounts = 18, "netting_accounts", NettingAccount(NettingAccount) {
            key: [netting, number],
            key_form: KeyForm::NettingAccount,
            plural: "netting accounts", row_text: Some("member {1} of netting {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownNetting),
            subjects: |it| { User: [it.member.user] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.is_member(it.netting),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Netting limits, by a digest of both wallets and the token.
        NettingLimits = 19, "netting_limits", NettingLimit(NettingLimit) {
            key: (|it| RowKey::netting_limit(it.token, it.from, it.to)),
            key_form: KeyForm::Opaque,
            plural: "netting limits", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Token: [it.token], Wallet: [it.from].into_iter().chain(it.to) },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.owns(it.from),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Usage and individual limits by user id.
        Quotas = 20, "quotas", Quota(QuotaRecord) {
            key: [user],
            key_form: KeyForm::User,
            plural: "quotas", row_text: Some("quota record of user {0}"),
            unknown: UnknownRow::Record,
            subjects: |it| { User: [it.user] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::User,
            // Others' transactions change it, but that gives no right to know of them.
            concerns: |_, _| false,
            is_also_shown_to: |it, who| who.is(it.user),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Suspensions by user id.
        Suspensions = 21, "suspensions", Suspension(SuspensionRecord) {
            key: [user],
            key_form: KeyForm::User,
            plural: "suspensions", row_text: Some("suspension of user {0}"),
            unknown: UnknownRow::Record,
            subjects: |it| { User: [it.user] },
            subjects_can_change: false,
            // The row has the reason, so its user must not read it.
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Labels of users and wallets, by their id and kind.
        Labels = 22, "labels", Label(LabelRecord) {
            key: (|it| RowKey::label(it.subject)),
            key_form: KeyForm::Label,
            plural: "labels", row_text: Some("label of {0}"),
            unknown: UnknownRow::Record,
            subjects: |it| { User: [it.namespace] },
            subjects_can_change: true,
            key_visibility: KeyVisibility::OwnerOrContent,
            concerns: |it, who| match it.subject {
                _ if who.is(it.namespace) => true,
                LabelSubject::User(user) => who.is(user),
                LabelSubject::Wallet(wallet) => who.owns(wallet),
                LabelSubject::Payment { .. } => false,
            },
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// External ids, by a digest of the kind and the id, and then by namespace.
        ExternalIds = 23, "external_ids", ExternalId(ExternalIdRecord) {
            key: (|it| RowKey::external_id(it.subject.kind(), &it.external_id, it.namespace)),
            key_form: KeyForm::ExternalId,
            plural: "external ids", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { User: [it.namespace] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Namespace,
            concerns: |it, who| who.is(it.namespace),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// What has gone back of payments, by payment id.
        Refunds = 24, "refunds", Refund(RefundRecord) {
            key: (|it| RowKey::refund(it.payment)),
            key_form: KeyForm::Payment,
            plural: "refunds", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Wallet: [it.payer, it.payee], Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.owns(it.payer) || who.owns(it.payee),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Closures by wallet id.
        Closures = 25, "closures", Closure(ClosureRecord) {
            key: [wallet],
            key_form: KeyForm::Wallet,
            plural: "closures", row_text: Some("closure of wallet {0}"),
            unknown: UnknownRow::Record,
            subjects: |it| { Wallet: [it.wallet] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Wallet,
            concerns: |it, who| who.owns(it.wallet),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Light clients of other zones by id.
        ZoneClients = 26, "zone_clients", ZoneClient(ClientRecord) {
            key: [id],
            key_form: KeyForm::Item(ClientId::FORMAT),
            plural: "zone clients", row_text: Some("zone {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownZone),
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Packets sent to other zones, by client id and slot.
        ZonePackets = 27, "zone_packets", ZonePacket(PacketRecord) {
            key: [packet.source_client, slot],
            key_form: KeyForm::Opaque,
            plural: "zone packets", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Zone,
            concerns: |it, who| it.concerns(who),
            is_also_shown_to: |it, who| who.reads_zone(it.packet.source_client),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Receipts of packets from other zones, by client id and slot.
        ZoneReceipts = 28, "zone_receipts", ZoneReceipt(PacketReceipt) {
            key: [packet.destination_client, slot],
            key_form: KeyForm::Opaque,
            plural: "zone receipts", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Zone,
            concerns: |it, who| it.concerns(who),
            is_also_shown_to: |it, who| who.reads_zone(it.packet.destination_client),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Issuers' permits by client id and token number.
        ZonePermits = 29, "zone_permits", ZonePermit(ZonePermitRecord) {
            key: [client, token],
            key_form: KeyForm::Opaque,
            plural: "zone permits", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Bindings by client id, owner and token number.
        Bindings = 30, "bindings", Binding(BindingRecord) {
            key: (|it| RowKey::binding(it.client, it.owner, it.token)),
            key_form: KeyForm::Opaque,
            plural: "bindings", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { User: [it.owner], Wallet: [it.home, it.wallet], Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Binding,
            concerns: |it, who| who.is(it.owner),
            is_also_shown_to: |it, who| who.reads_zone(it.client),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Mirror tokens by token number.
        MirrorTokens = 31, "mirror_tokens", MirrorToken(MirrorTokenRecord) {
            key: [token],
            key_form: KeyForm::Token,
            plural: "mirror tokens", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Mirror users by user id.
        Mirrors = 32, "mirrors", Mirror(MirrorRecord) {
            key: [user],
            key_form: KeyForm::User,
            plural: "mirrors", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::UserOrContent,
            concerns: |it, who| who.is(it.user),
            is_also_shown_to: |it, who| who.reads_zone(it.client),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// EVM accounts, by a digest of the address.
        EvmAccounts = 33, "evm_accounts", EvmAccount(EvmAccountRecord) {
            key: (|it| RowKey::evm_account(it.address)),
            key_form: KeyForm::EvmAccount,
            plural: "EVM accounts", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { All: it.code_hash.map(|_| ()) },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Code of contracts by its Keccak-256.
        EvmCode = 34, "evm_code", EvmCode(EvmCodeRecord) {
            key: [code_hash],
            key_form: KeyForm::EvmHash,
            plural: "EVM code", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Storage of contracts, by digests of the address and the slot.
        EvmStorage = 35, "evm_storage", EvmStorage(EvmStorageRecord) {
            key: (|it| RowKey::evm_storage(it.address, it.slot)),
            key_form: KeyForm::EvmStorage,
            plural: "EVM storage", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Address: [it.address] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Calls and logs, by Ethereum hash or transaction id.
        EvmReceipts = 36, "evm_receipts", EvmReceipt(EvmReceiptRecord) {
            key: [hash],
            key_form: KeyForm::EvmHash,
            plural: "EVM receipts", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Address: it.addresses(), All: [()] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| it.calling_wallets().any(|wallet| who.owns(wallet)),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Item,
            is_finished: |_| true,
        }

        /// Bridges by id.
        Bridges = 37, "bridges", Bridge(BridgeRecord) {
            key: [id],
            key_form: KeyForm::Bridge,
            plural: "bridges", row_text: None,
            unknown: UnknownRow::Code(ResultCode::UnknownBridge),
            subjects: |_| { All: [()] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Tokens that may cross, by bridge id and token number.
        BridgeTokens = 38, "bridge_tokens", BridgeToken(BridgeTokenRecord) {
            key: [bridge, token],
            key_form: KeyForm::BridgeToken,
            plural: "bridge tokens", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Bridge: [it.bridge], Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Transfers by bridge id, direction and sequence.
        BridgeTransfers = 39, "bridge_transfers", BridgeTransfer(BridgeTransferRecord) {
            key: [bridge, direction, sequence],
            key_form: KeyForm::BridgeTransfer,
            plural: "bridge transfers", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Bridge: [it.bridge], Wallet: it.wallet, Token: it.token },
            // After a rewind, another deposit takes the number of an erased one.
            subjects_can_change: true,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| it.wallet.is_some_and(|wallet| who.owns(wallet)),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Revocations of standing authority by user id.
        Revocations = 40, "revocations", Revocation(RevocationRecord) {
            key: [user],
            key_form: KeyForm::User,
            plural: "revocations", row_text: Some("revocation of user {0}"),
            unknown: UnknownRow::Record,
            subjects: |it| { User: [it.user] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::User,
            concerns: |it, who| who.is(it.user),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Payment requests by id.
        PaymentRequests = 41, "payment_requests", PaymentRequest(PaymentRequestRecord) {
            key: [id],
            key_form: KeyForm::Item(PaymentRequestId::FORMAT),
            plural: "payment requests", row_text: Some("payment request {0}"),
            unknown: UnknownRow::Code(ResultCode::UnknownPaymentRequest),
            subjects: |it| { Wallet: [it.to], Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |it, who| who.owns(it.to) || it.from.is_some_and(|from| who.owns(from)),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Item,
            is_finished: |it| it.status != PaymentRequestStatus::Open,
        }

        /// Books by token number.
        Books = 42, "books", Books(BooksRecord) {
            key: [token],
            key_form: KeyForm::Token,
            plural: "books", row_text: Some("books of token {0}"),
            unknown: UnknownRow::Code(ResultCode::NoBooks),
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// The charts, by token number and a digest of the category.
        Categories = 43, "categories", Category(CategoryRecord) {
            key: (|it| RowKey::category(it.token, &it.category)),
            key_form: KeyForm::Opaque,
            plural: "categories", row_text: None,
            unknown: UnknownRow::Code(ResultCode::UnknownCategory),
            subjects: |it| { Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |it, who| who.holds(Scope::Token(it.token), Role::Accountant),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// The categories of wallets, by wallet id and token number.
        Classifications = 44, "classifications", Classification(ClassificationRecord) {
            key: [wallet, token],
            key_form: KeyForm::Balance,
            plural: "classifications", row_text: Some("category of wallet {0} in token {1}"),
            unknown: UnknownRow::Record,
            subjects: |it| { Wallet: [it.wallet], Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Wallet,
            concerns: |it, who| who.owns(it.wallet),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Interest, debts and imports of wallets, by wallet id and token number.
        Accruals = 45, "accruals", Accrual(AccrualRecord) {
            key: [wallet, token],
            key_form: KeyForm::Balance,
            plural: "accruals", row_text: Some("accrual of wallet {0} in token {1}"),
            unknown: UnknownRow::Record,
            subjects: |it| { Wallet: [it.wallet] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Wallet,
            concerns: |it, who| who.owns(it.wallet),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Closed periods, by token number and last date.
        Closes = 46, "closes", Close(CloseRecord) {
            key: (|it| RowKey::close(it.token, it.through)),
            key_form: KeyForm::Opaque,
            plural: "closed periods", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |it| { Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |it, who| who.holds(Scope::Token(it.token), Role::Accountant),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Each bank's side of its agreements, by its token number and the other bank's.
        InterbankAgreements = 47, "interbank_agreements", Interbank(InterbankRecord) {
            key: [token, other],
            key_form: KeyForm::Opaque,
            plural: "interbank agreements", row_text: None,
            unknown: UnknownRow::Code(ResultCode::NoInterbankAgreement),
            subjects: |it| { Token: [it.token] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |it, who| who.owns(it.terms.wallet),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// The banks that wallets have named, by wallet id.
        WalletBanks = 48, "wallet_banks", WalletBank(WalletBankRecord) {
            key: [wallet],
            key_form: KeyForm::Wallet,
            plural: "banks of wallets", row_text: Some("bank of wallet {0}"),
            unknown: UnknownRow::Record,
            subjects: |it| { Wallet: [it.wallet] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Wallet,
            concerns: |it, who| who.owns(it.wallet),
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// The ledger from which this one was carried, by its number.
        Origins = 49, "origins", Origin(OriginRecord) {
            key: [number],
            key_form: KeyForm::Opaque,
            plural: "origins", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |_| { All: [()] },
            subjects_can_change: false,
            key_visibility: KeyVisibility::Public,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| true,
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// Channels to other ledgers, by token number and client id.
        Channels = 50, "channels", Channel(ChannelRecord) {
            key: [token, client],
            key_form: KeyForm::Opaque,
            plural: "channels", row_text: None,
            unknown: UnknownRow::Code(ResultCode::NoChannel),
            subjects: |it| { Token: [it.token], All: [()] },
            subjects_can_change: false,
            // On a quiet channel, the sums show each payment.
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |it, who| who.reads_zone(it.client),
            retirement: Retirement::Never, is_finished: |_| false,
        }

        /// The packets of channels, by client id, token number and the number of the last message.
        ChannelPackets = 51, "channel_packets", ChannelPacket(ChannelPacketRecord) {
            key: [client, token, last],
            key_form: KeyForm::Opaque,
            plural: "packets of channels", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Zone,
            concerns: |_, _| false,
            is_also_shown_to: |it, who| who.reads_zone(it.client),
            retirement: Retirement::Item,
            is_finished: |it| it.messages.is_empty(),
        }

        /// The other ledgers of holds, schedules, payments and users, by a digest of those.
        Routes = 52, "routes", Route(RouteRecord) {
            key: [key],
            key_form: KeyForm::Opaque,
            plural: "routes", row_text: None,
            unknown: UnknownRow::Record,
            subjects: |_| {},
            subjects_can_change: false,
            key_visibility: KeyVisibility::Content,
            concerns: |_, _| false,
            is_also_shown_to: |_, _| false,
            retirement: Retirement::Never, is_finished: |_| false,
        }
    }
}

crate::compiled_once!(Record);

impl ActionRecord {
    /// Returns what the action freezes, unfreezes, sets terms for or seizes from.
    fn target(&self) -> Option<FreezeTarget> {
        match self.action {
            AdminAction::Freeze { target, .. } | AdminAction::Unfreeze { target, .. } => {
                Some(target)
            }
            AdminAction::SetTerms { wallet, .. } | AdminAction::Seize { from: wallet, .. } => {
                Some(FreezeTarget::Wallet(wallet))
            }
            AdminAction::Issue { .. }
            | AdminAction::Redeem { .. }
            | AdminAction::Reverse { .. }
            | AdminAction::Reinstate { .. }
            | AdminAction::CancelClaim { .. }
            | AdminAction::SetPolicy { .. }
            | AdminAction::SetRole { .. }
            | AdminAction::Recover { .. }
            | AdminAction::SetGuardians { .. }
            | AdminAction::ClosePeriod { .. }
            | AdminAction::Book { .. }
            | AdminAction::Audit { .. } => None,
        }
    }

    /// Returns the maker, and the user whom the action recovers, freezes or unfreezes.
    fn users(&self) -> impl Iterator<Item = UserId> {
        let target = self.target().and_then(FreezeTarget::user);
        [Some(self.maker), self.action.scope().user(), target].into_iter().flatten()
    }

    /// Returns the lists of [`IndexSubject::Proposals`] that hold this version.
    fn proposal_lists(&self) -> impl Iterator<Item = Option<TokenId>> {
        let lists = [None].into_iter().chain(self.action.scope().token().map(Some));
        lists.filter(|_| self.status != ActionStatus::Done)
    }
}
