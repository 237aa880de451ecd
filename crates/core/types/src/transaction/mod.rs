//! Transactions: a signed body of one or more operations that execute atomically.

mod declaration;
mod fields;
mod operations;
pub mod signing;
mod validate;

pub use crate::field::{
    DECIMALS_MAX, NAME_BYTES_MAX, NUMBER_MAX, REFERENCE_BYTES_MAX, RefusalError, SYMBOL_CHARS_MAX,
    check_token,
};
pub use declaration::{Cost, Disclosure, NewItem};
pub use fields::{
    CreateToken, PayInterest, PayRequest, Refund, RequestPayment, Reserve, Schedule, Split,
};

use crate::access::{Access, KeySignature};
use crate::amount::Amount;
use crate::books::ImportedEntry;
use crate::bridge::BridgeOperation;
use crate::carry::{CarriedTransaction, CarryStep};
use crate::codec::{self, read_ascending};
use crate::contract::{Address, ContractOperation};
use crate::date::Date;
use crate::hash::{self, Hash, TAG_CONTENT, TAG_TRANSACTION, TAG_WITNESS};
use crate::id::{
    ActionId, BundleId, ChainId, ClaimId, ClientId, NettingId, PaymentRequestId, PendingId,
    RelationId, ScheduleId, TokenId, TransactionId, UserId, WalletId, first_16,
};
use crate::idempotency::ShortDigest;
use crate::interbank::InterbankTerms;
use crate::label::{Label, LabelTarget};
use crate::membership::{MembershipChange, Notice, NoticeSignature};
use crate::money::{ActionRequest, Condition, Grant, Leg, Reason, ReversalEvidence};
use crate::netting::{NettingMember, NettingTimeouts};
use crate::posting::Side;
use crate::quota::Resource;
use crate::relation::{RelationChange, StagingStep};
use crate::row::{RowChange, RowSelection};
use crate::signature::SecretKey;
use crate::zone::client::ClientTrust;
use crate::zone::order::ZoneOperation;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The version of a transaction that every ledger accepts.
pub const BODY_VERSION: u8 = 1;
/// Maximum number of operations in one transaction.
pub const OPERATIONS_MAX: usize = 8_190;
/// Maximum number of public keys in the operations of one transaction. It bounds the cost of
/// validating them as curve points.
pub const KEYS_MAX: usize = 8_190;
/// Maximum size of a signed transaction, in bytes; enough for a full batch of the largest common
/// operation.
pub const TRANSACTION_BYTES_MAX: usize = 2 << 20;
/// Maximum size of a transaction that carries evidence for a reversal or refund, in bytes. The
/// records that a large batch creates are bigger than the batch, which must remain reversible.
pub const REVERSAL_BYTES_MAX: usize = 24 << 20;
/// Maximum [decoded size](codec) of a signed transaction, in bytes; enough for the evidence about
/// a full batch that also wrote as many rows as it may.
pub const TRANSACTION_DECODED_BYTES_MAX: usize = 48 << 20;

// A full batch of transfers with maximum-length references fits within the size limit.
const _: () = assert!(OPERATIONS_MAX * (57 + REFERENCE_BYTES_MAX) + 4_096 <= TRANSACTION_BYTES_MAX);

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum Operation {
    /// Registers a user, whose id is derived from the keys and the number. The author becomes its
    /// sponsor and may also open wallets for it.
    CreateUser {
        /// Keys of the new user.
        access: Access,
        /// Distinguishes several users with the same keys; 0 for the first.
        #[serde(with = "crate::wide_integer")]
        number: u64,
    },
    /// Opens a wallet. Signed by its owner or the owner's sponsor.
    CreateWallet {
        /// The owner of the wallet.
        owner: UserId,
        /// Distinguishes several wallets of one user; 0 for the first.
        #[serde(with = "crate::wide_integer")]
        number: u64,
    },
    /// Creates a token.
    CreateToken(CreateToken),
    /// Mints new money. Signed by the issuer.
    Issue {
        /// The token.
        token: TokenId,
        /// Receiving wallet.
        to: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Burns money. Signed by the issuer, who must own the wallet.
    Redeem {
        /// The token.
        token: TokenId,
        /// Paying wallet.
        from: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Transfers money between two wallets. A payee at another bank gets that bank's token, at par.
    /// Signed by the owner of the paying wallet.
    Transfer {
        /// The token.
        token: TokenId,
        /// Paying wallet.
        from: WalletId,
        /// Receiving wallet.
        to: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
        /// Payment reference of at most 64 bytes. It is public and permanent, so it must not
        /// contain personal data.
        #[serde(default)]
        reference: String,
    },
    /// Replaces a user's keys. Signed by that user with its current keys.
    RotateKeys {
        /// The user.
        user: UserId,
        /// The new keys, effective from the next transaction.
        access: Access,
    },
    /// Declares co-signers of the whole transaction; must be its first operation. Later operations
    /// may spend from the wallets of any signer.
    Parties {
        /// The 1 … 15 other signers in ascending order, excluding the author.
        users: Vec<UserId>,
    },
    /// Fails the whole transaction unless a condition holds at this point.
    Require {
        /// The condition.
        condition: Condition,
    },
    /// Creates a hold, which sets the funds aside. Signed by the owner of the paying
    /// wallet.
    Reserve(Reserve),
    /// Captures a hold and its whole chain. Signed by its agent.
    Post {
        /// The first payment of the chain.
        pending: PendingId,
        /// The amount to capture; all that is on hold if absent.
        #[serde(rename = "amount_minor", default)]
        amount: Option<Amount>,
        /// Keeps the rest on hold for further captures. By default it is released.
        #[serde(default)]
        keep_rest: bool,
    },
    /// Releases a hold and its whole chain. Signed by its agent.
    Void {
        /// The first payment of the chain.
        pending: PendingId,
    },
    /// Proposes a bundle on the ledger for the other parties to agree to.
    ProposeBundle {
        /// The 1 … 15 other parties in ascending order, excluding the author.
        parties: Vec<UserId>,
        /// The conditions that must hold when the bundle is paid.
        #[serde(default)]
        conditions: Vec<Condition>,
        /// The payments, in execution order.
        legs: Vec<Leg>,
        /// Last ledger time at which a party can agree.
        expires_ms: u64,
    },
    /// Agrees to a bundle; the last agreement executes it. Signed by a party.
    AgreeBundle {
        /// The bundle.
        bundle: BundleId,
    },
    /// Declines an open bundle. Signed by a party. As a system transaction, ends an expired one.
    DeclineBundle {
        /// The bundle.
        bundle: BundleId,
    },
    /// Schedules a one-off or recurring payment, which the ledger executes when due. Signed by the
    /// owner of the paying wallet.
    Schedule(Schedule),
    /// Cancels a scheduled payment. Signed by the payer, the payee or an operator.
    CancelSchedule {
        /// The schedule.
        schedule: ScheduleId,
    },
    /// Commits to a personal attribute that is stored off the ledger. Signed by the user or its
    /// sponsor.
    SetAttribute {
        /// The user.
        user: UserId,
        /// Name, such as `legal_name`: `a`-`z`, `0`-`9`, `_`.
        name: String,
        /// [`crate::money::attribute_commitment`].
        commitment: Hash,
    },
    /// Declares that an attribute was erased from its off-ledger storage. Signed by the user or by
    /// the custodian who committed to it.
    EraseAttribute {
        /// The user.
        user: UserId,
        /// The attribute name.
        name: String,
    },
    /// Appoints the guardians who can replace the author's keys. If it has guardians already, the
    /// change waits for their delay, and each of them can veto it, unless enough of them sign.
    SetGuardians {
        /// The holders and threshold of the role [`crate::money::Role::Guardian`]. Without holders,
        /// it removes the guardians.
        grant: Grant,
        /// Length of the user's veto period, in milliseconds.
        delay_ms: u64,
    },
    /// Requests an administrative action. Signed by holders of its role. The action executes
    /// immediately if enough of them sign; otherwise it becomes a proposal for the others to
    /// approve.
    Action {
        /// The action and its justification.
        request: Box<ActionRequest>,
        /// If the action names payments and executes immediately: a proof for each of their
        /// transactions, in the order in which it first names them.
        #[serde(default)]
        evidence: Vec<ReversalEvidence>,
    },
    /// Approves a proposed action, which executes once it has enough approvals. Signed by a holder
    /// of its role.
    ApproveAction {
        /// The action.
        action: ActionId,
        /// If the action names payments and this approval executes it: a proof for each of their
        /// transactions, in the order in which it first names them.
        #[serde(default)]
        evidence: Vec<ReversalEvidence>,
    },
    /// Rejects a proposed or delayed action. Signed by a holder of its role, by its proposer, or by
    /// the user whose keys it would replace. As a system transaction, ends an expired proposal.
    RejectAction {
        /// The action.
        action: ActionId,
    },
    /// Executes an action whose delay has passed. Anyone may submit this.
    FinishAction {
        /// The action.
        action: ActionId,
    },
    /// Pays a claim from the debtor's current balance. Anyone may submit this.
    SettleClaim {
        /// The claim.
        claim: ClaimId,
    },
    /// Pays the interest on a wallet's end-of-day balances, as a node has computed it. The period
    /// must be over, and begin after the wallet's last one. Signed by the issuer, and by the owner
    /// of the wallet that pays.
    PayInterest(PayInterest),
    /// System operation: releases an expired hold and its whole chain.
    ExpirePending {
        /// The first payment of the chain.
        pending: PendingId,
    },
    /// System operation: executes a scheduled payment.
    RunSchedule {
        /// The schedule.
        schedule: ScheduleId,
        /// Version of the schedule record that this run starts from, which gives each run a unique
        /// transaction id.
        version: u64,
    },
    /// Changes the cluster membership. Signed by as many governors as the genesis requires.
    ChangeMembership {
        /// The change.
        change: MembershipChange,
    },
    /// System operation: applies a membership notice that members have signed.
    ApplyNotice {
        /// The notice.
        notice: Box<Notice>,
        /// The members' signatures, in ascending order of member.
        signatures: Vec<NoticeSignature>,
    },
    /// Creates or alters a relation. Only its owner may alter it. Operators may create one, as may
    /// any user if token creation is open.
    Define {
        /// The relation. On creation, optionally the number that it must be assigned.
        #[serde(default)]
        relation: Option<RelationId>,
        /// Hash of the relation's record before the transaction; zero if this transaction creates
        /// it.
        expected: Hash,
        /// The schema change.
        change: Box<RelationChange>,
    },
    /// Changes rows of a user-defined table. Requires the corresponding permissions.
    Write {
        /// The table.
        relation: RelationId,
        /// Hash of the table record that the changes were planned against, as of before the
        /// transaction; zero if this transaction creates the table.
        definition: Hash,
        /// The changes, in order.
        changes: Vec<RowChange>,
    },
    /// Creates a netting among banks in one token (`docs/concepts/netting.md`). Signed by the
    /// token's issuer.
    CreateNetting {
        /// The token.
        token: TokenId,
        /// Digest of the members' off-ledger agreement.
        context: Hash,
        /// 2 … [`crate::netting::MEMBERS_MAX`] members, with distinct users.
        members: Vec<NettingMember>,
        /// Time limits of each round.
        timeouts: NettingTimeouts,
    },
    /// Deposits into a member's confidential balance. Signed by the member.
    PayIntoNetting {
        /// The netting.
        netting: NettingId,
        /// Number of the member.
        member: u16,
        /// Paying wallet, which must be that of the member's account.
        from: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Withdraws from a member's confidential balance. Signed by the member.
    PayOutOfNetting {
        /// The netting.
        netting: NettingId,
        /// Number of the member.
        member: u16,
        /// Receiving wallet, which must be that of the member's account.
        to: WalletId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
        /// Zero-knowledge proof that the balance covers the amount. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        proof: Vec<u8>,
    },
    /// Opens the next round of a netting. Signed by a member.
    OpenNettingRound {
        /// The netting.
        netting: NettingId,
        /// Number of the member.
        member: u16,
    },
    /// Broadcasts a message to all members in a netting round. Signed by a member.
    PostToNetting {
        /// The netting.
        netting: NettingId,
        /// Number of the member.
        member: u16,
        /// Number of the round.
        round: u64,
        /// At most [`crate::netting::MESSAGE_BYTES_MAX`] bytes. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        message: Vec<u8>,
    },
    /// Settles a round atomically for all members in the settlement. Signed by any member.
    SettleNetting {
        /// The netting.
        netting: NettingId,
        /// Number of the submitting member.
        member: u16,
        /// The settlement, with the consent and a proof of each member in it. JSON form:
        /// hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        settlement: Vec<u8>,
    },
    /// Settles as many of these queued payments as the payers' funds and netting limits allow,
    /// moving only each wallet's net amount. Every node computes the same subset (Bech and Soramäki
    /// 2001). Payments that are no longer queued are skipped. Anyone may submit this.
    NetPayments {
        /// The token.
        token: TokenId,
        /// 1 … [`crate::netting::NETTED_MAX`] payments, in ascending order.
        schedules: Vec<ScheduleId>,
    },
    /// Caps a wallet's net outflow through the netting of queued payments from now on. Signed by
    /// its owner.
    LimitNetting {
        /// The token.
        token: TokenId,
        /// Paying wallet.
        from: WalletId,
        /// The counterparty of a bilateral limit; absent for a multilateral limit.
        #[serde(default)]
        to: Option<WalletId>,
        /// The limit; absent to lift it.
        #[serde(rename = "max_amount_minor", default)]
        max_amount: Option<Amount>,
    },
    /// Sets one of a user's limits. Signed by an operator.
    SetQuota {
        /// The user.
        user: UserId,
        /// The resource.
        resource: Resource,
        /// The limit, at most [`crate::quota::QUOTA_MAX`]; absent for the default of the genesis.
        #[serde(default)]
        limit: Option<u64>,
    },
    /// Suspends a user, who can then sign no transaction. Signed by an operator.
    SuspendUser {
        /// The user, who must be neither an operator nor a governor of the cluster.
        user: UserId,
        /// The justification.
        reason: Reason,
    },
    /// Ends the suspension of a user. Signed by an operator.
    ResumeUser {
        /// The user.
        user: UserId,
        /// The justification.
        reason: Reason,
    },
    /// Cancels the active and waiting schedules of one payer, at most
    /// [`crate::money::CANCELLED_SCHEDULES_MAX`]. Signed by that user or an operator.
    CancelSchedules {
        /// The owner of the paying wallets.
        payer: UserId,
    },
    /// System operation: aborts an expired lease, or cleans up the next rows after a drop or a
    /// lease.
    PurgeRelation {
        /// The table.
        relation: RelationId,
        /// Version of the relation record that this step starts from, which gives each step a
        /// unique transaction id.
        version: u64,
    },
    /// Fails the whole transaction if, above `height` and before this transaction, a table's record
    /// or one of the selected rows changed. A row is selected by its key or by its latest values.
    RequireUnchanged {
        /// The table.
        relation: RelationId,
        /// The height at which the rows were read.
        height: u64,
        /// The rows. Anything but single keys or all rows needs the permission to read the table.
        rows: Vec<RowSelection>,
    },
    /// A step of a change that is too large for one transaction. A transaction has at most one.
    /// Unless it publishes, the other operations can only be `parties` and conditions.
    Stage {
        /// The step.
        step: Box<StagingStep>,
    },
    /// Labels a user, a wallet or a payment. Labels are permanent in the history, so they must not
    /// contain personal data. The author must be the user, the wallet's owner, or their sponsor.
    Label {
        /// What is labelled.
        target: LabelTarget,
        /// An id of at most 128 bytes from the author's own systems. It is unique among the
        /// author's ids for this kind of target, and cannot be changed. If absent, the target keeps
        /// the one that it has.
        #[serde(default)]
        external_id: Option<String>,
        /// A category of at most 64 bytes, which replaces the earlier one.
        #[serde(default)]
        category: Option<String>,
        /// At most 16 pairs, with keys of at most 64 bytes and values of at most 256, which replace
        /// the earlier ones.
        #[serde(default)]
        #[borsh(deserialize_with = "read_ascending")]
        metadata: BTreeMap<String, String>,
    },
    /// Closes a wallet that is empty in all tokens. Signed by its owner.
    CloseWallet {
        /// The wallet.
        wallet: WalletId,
    },
    /// Returns all or part of an earlier payment, without a fee. Signed by the owner of the wallet
    /// that received it.
    Refund(Refund),
    /// Creates the light client of another zone, whose id follows from the two chain ids. Signed by
    /// as many governors as the genesis requires, or by an operator if there are no governors.
    RegisterZone {
        /// A unique name of 1 to 32 characters of `a`-`z`, `0`-`9` and `-`, starting with a letter.
        name: String,
        /// Chain id of the other zone.
        peer: ChainId,
        /// The point from which the client follows it.
        trust: Box<ClientTrust>,
        /// Maximum number of packets in flight to it: 1 … 65,536, which is the default.
        #[serde(default)]
        slots: Option<u32>,
    },
    /// Replaces what a client trusts, and makes it active if it is frozen or expired. Its packets
    /// are unaffected. Signed like `register_zone`.
    ReviveZone {
        /// The client.
        client: ClientId,
        /// The point from which it follows its peer from now on.
        trust: Box<ClientTrust>,
    },
    /// Advances a client, and receives, acknowledges or times out the packets that the evidence
    /// decides. Anyone may submit this, as the first operation of a transaction.
    RelayPackets {
        /// The client of the zone that the evidence is from.
        client: ClientId,
        /// An encoded `PacketEvidence`. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        evidence: Vec<u8>,
    },
    /// Freezes a client whose peer has certified two headers of one height. Anyone may submit this,
    /// as the first operation of a transaction.
    ReportMisbehaviour {
        /// The client.
        client: ClientId,
        /// An encoded `Misbehaviour`. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        evidence: Vec<u8>,
    },
    /// Binds, charges, recalls or pays money in zones (`docs/guides/zones.md`).
    Zone {
        /// The operation.
        operation: Box<ZoneOperation>,
    },
    /// Deploys or calls a smart contract (`docs/guides/contracts.md`).
    Contract {
        /// The operation.
        operation: Box<ContractOperation>,
    },
    /// Sets up or uses a bridge to an EVM chain (`docs/guides/bridge.md`).
    Bridge {
        /// The operation.
        operation: Box<BridgeOperation>,
    },
    /// Ends all standing authority that a user has given so far: its schedules, allowances,
    /// table grants, and its consent to open bundles, proposals and holds. Sent together
    /// with `rotate_keys`, or after a recovery, if the old keys were compromised. The user signs.
    RevokeAuthority {
        /// The user.
        user: UserId,
    },
    /// Ends a netting's rounds and deposits for good, so that its accounts can be closed. Signed by
    /// the token's issuer.
    WindDownNetting {
        /// The netting.
        netting: NettingId,
    },
    /// Pays a member's whole balance in a wound-down netting to its wallet, even a frozen one.
    /// Anyone may submit this with the blinding factor, or for the last open account. Otherwise the
    /// issuer must sign, after [`crate::netting::CLOSING_PERIOD_MS`].
    CloseNettingAccount {
        /// The netting.
        netting: NettingId,
        /// Number of the member.
        member: u16,
        /// The member's balance, which can be zero.
        #[serde(rename = "amount_minor")]
        amount: Amount,
        /// The blinding factor with which `amount` opens the commitment to the balance.
        #[serde(default)]
        blinding: Option<Hash>,
    },
    /// Sets more money aside for an open hold. Signed by the owner of the paying wallet.
    IncreaseHold {
        /// The hold, which must not be in a chain.
        pending: PendingId,
        /// The hold's token.
        token: TokenId,
        /// The amount to add.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Releases a part of an open hold. Signed by its agent.
    DecreaseHold {
        /// The hold, which must not be in a chain.
        pending: PendingId,
        /// The amount to release. If nothing is left, the hold ends.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Postpones the expiry of an open hold and its whole chain. Signed by the owners of the paying
    /// wallets.
    ExtendHold {
        /// The first payment of the chain.
        pending: PendingId,
        /// The new last ledger time at which it can be captured.
        expires_ms: u64,
    },
    /// Pays several wallets at once. Each part is a payment with its own fee, and the limit per
    /// payment applies to their total. Signed by the owner of the paying wallet.
    Split(Split),
    /// Creates a payment request, which anyone who knows its id can pay once. Signed by the owner
    /// of the receiving wallet.
    RequestPayment(RequestPayment),
    /// Pays an open payment request. It repeats the request's terms, so that the payer signs what
    /// it pays. Signed by the owner of the paying wallet.
    PayRequest(PayRequest),
    /// Cancels an open payment request. Signed by the owner of the receiving wallet.
    CancelRequest {
        /// The request.
        request: PaymentRequestId,
    },
    /// System operation: ends a payment request that nobody has paid in time.
    ExpireRequest {
        /// The request.
        request: PaymentRequestId,
    },
    /// Opens the books of a token (`docs/concepts/books.md`). Signed by its accountant.
    OpenBooks {
        /// The token.
        token: TokenId,
        /// The POSIX TZ rule that decides when a day ends, such as `JST-9`. It is permanent.
        time_zone: String,
        /// The category of the wallets that are not classified, such as `liabilities:customers`. It
        /// is permanent. It and its ancestors are created with the normal side credit.
        default_category: String,
    },
    /// Adds a category to a token's chart, for good. Signed by the accountant.
    DefineCategory {
        /// The token.
        token: TokenId,
        /// 1 to 8 names joined by `:`, in at most 128 bytes. Its parent must exist.
        category: String,
        /// The side on which its balances normally are. Debit needs a policy that permits credit.
        normal_side: Side,
    },
    /// Puts a wallet into a category of the chart. Signed by the accountant. If the normal side is
    /// debit, the wallet can pay without having funds, so the token's approver must sign too.
    Classify {
        /// The token.
        token: TokenId,
        /// The wallet.
        wallet: WalletId,
        /// The category.
        category: String,
        /// The first date on which it applies; today if absent. It must not be in a closed period.
        /// It replaces the categories that the wallet had from then on.
        #[serde(default)]
        since: Option<Date>,
    },
    /// Sets the value date of the operations that follow, which can be transfers, splits,
    /// issuances, redemptions and interest payments. A date before today needs the signature of the
    /// token's accountant.
    ValueDate {
        /// The date, in the time zone of the token's books.
        date: Date,
    },
    /// Books a wallet's entries from another ledger against the issuance account, without fees or
    /// limits on payments. Signed by the issuer and the accountant. If the debits exceed the
    /// credits, the wallet's owner must sign too. Fails if another import has covered any day
    /// from the first entry to the last.
    ImportEntries {
        /// The token, which must have books.
        token: TokenId,
        /// The wallet.
        wallet: WalletId,
        /// 1 … [`crate::books::IMPORTED_ENTRIES_MAX`] entries.
        entries: Vec<ImportedEntry>,
        /// A number that the operations of one import share, so that they may have days in common.
        /// With 0, the operation is an import by itself.
        #[serde(default)]
        import: u64,
    },
    /// Sets one bank's terms for payments to and from another (`docs/concepts/interbank.md`).
    /// Signed by its token's issuer, and by the owner of its settlement wallet.
    SetInterbankTerms {
        /// This bank's token.
        token: TokenId,
        /// The other bank's token. It and the settlement token must have the same decimal places.
        other: TokenId,
        /// The terms.
        terms: InterbankTerms,
    },
    /// Names a wallet's bank. What the wallet is paid in another bank's token then arrives in that
    /// of its own, at par. Signed by the wallet's owner, or by its sponsor if this transaction
    /// opens the wallet, and by an issuer or approver of each bank that it joins or has on record.
    SetBank {
        /// The wallet.
        wallet: WalletId,
        /// The bank's token, or one for each currency; at most [`crate::interbank::BANKS_MAX`].
        /// With none, the wallet's bank is again the one whose token it has held.
        tokens: Vec<TokenId>,
    },
    /// Runs a netting round among a bank and all that netting agreements in one token connect to
    /// it. Each pays its net amount, as far as it can. Signed by the owner of the bank's settlement
    /// wallet.
    NetInterbank {
        /// The bank's token.
        token: TokenId,
        /// The settlement token.
        settlement_token: TokenId,
    },
    /// Confirms that another bank has settled elsewhere, such as in a confidential netting. Signed
    /// by the owner of the creditor's settlement wallet and, except in the mode `confidential`, by
    /// its issuer.
    ConfirmSettlement {
        /// The creditor's token.
        token: TokenId,
        /// The debtor's token.
        other: TokenId,
        /// The settled part of all that the creditor has ever received from the debtor. It is a
        /// running total, so a repeat cannot count twice.
        #[serde(rename = "settled_minor")]
        settled: Amount,
    },
    /// Sets how much of a bank's settlement wallet is on hold for another bank with which it nets.
    /// It may owe that much more than the other's limit, and a round draws on it if the bank does
    /// not pay. Signed by the owner of the wallet.
    PrefundInterbank {
        /// This bank's token.
        token: TokenId,
        /// The other bank's token.
        other: TokenId,
        /// The new total, in the settlement token. It cannot be lowered below what the bank owes.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Makes one step of carrying another ledger into this one, which must have been empty. An
    /// operator signs it, and it stands alone. `kanjo import` makes the steps from an export.
    Carry {
        /// The number of steps before this one.
        number: u64,
        /// The step.
        step: Box<CarryStep>,
    },
    /// Says on which other ledger a wallet is, so that later operations can pay it: transfers,
    /// splits, issuances, holds, schedules and payments of requests. It has no effect for a wallet
    /// of this ledger. If the other ledger does not have the wallet, the money comes back.
    Locate {
        /// The wallet.
        wallet: WalletId,
        /// This ledger's client of the other one.
        ledger: ClientId,
    },
    /// Opens a token's channel to another ledger, or sets its limit and ends its halt
    /// (`docs/guides/ledgers.md`). On the token's home ledger, the issuer signs. Elsewhere it is
    /// signed like `register_zone`.
    OpenChannel {
        /// The token.
        token: TokenId,
        /// This ledger's client of the other one.
        ledger: ClientId,
        /// The largest payment, and the most by which payments from the other ledger may exceed
        /// those to it in one UTC day. At most 2⁹⁰.
        #[serde(rename = "daily_limit_minor")]
        daily_limit: Amount,
    },
    /// Adds another ledger's token to this one, with a channel to that ledger, its home. The
    /// token's policy and roles arrive on that channel. Signed like `register_zone`.
    JoinToken {
        /// This ledger's client of the home ledger.
        ledger: ClientId,
        /// The token's number there.
        token: TokenId,
        /// Its symbol here.
        symbol: String,
        /// Its name here.
        name: String,
        /// Its decimal places, which must be those that it has there.
        decimals: u8,
        /// The limit of the channel, as in `open_channel`.
        #[serde(rename = "daily_limit_minor")]
        daily_limit: Amount,
    },
    /// Gives a user a copy on every ledger that has the token, as its officers have. The copy has
    /// the same id, and its keys follow those here. Signed like `register_zone`, on the token's
    /// home.
    ShareUser {
        /// The token, which must have a channel.
        token: TokenId,
        /// The user, such as that of a Wallets Manager. A token has at most 16.
        user: UserId,
    },
    /// System operation: puts the block's messages for other ledgers into packets. It is the last
    /// transaction of every block that has any.
    SendPackets {
        /// Height of the block, which gives each a unique transaction id.
        height: u64,
    },
}

crate::compiled_once!(Operation);

/// The author of system transactions. They carry no signatures, because every node computes the
/// same ones.
pub const LEDGER: UserId = UserId([0; 16]);

/// The signed part of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TransactionBody {
    /// The first protocol version that has everything in this transaction. A ledger refuses the
    /// transaction until that version is active.
    pub version: u8,
    /// Chain id of the ledger.
    pub chain: ChainId,
    /// The user who signs.
    pub author: UserId,
    /// Last ledger time at which the transaction can be accepted, in milliseconds since 1970-01-01
    /// UTC.
    pub valid_until_ms: u64,
    /// A random value that distinguishes otherwise identical transactions.
    #[serde(with = "crate::wide_integer")]
    pub salt: u64,
    /// 1 … [`OPERATIONS_MAX`] operations, executed atomically.
    pub operations: Vec<Operation>,
    /// 1 to 128 visible ASCII characters. Within the idempotency window, the ledger records only
    /// the first of the author's transactions that have this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<String>,
}

/// A body with its author's signatures.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedTransaction {
    /// The signed body.
    pub body: TransactionBody,
    /// Exactly as many signatures as the author's threshold, in ascending order of key position.
    /// With parties, key positions run through the author's keys and then each party's, and every
    /// signer must meet its own threshold. Empty if the author is [`LEDGER`], and in the envelope
    /// of an Ethereum transaction.
    pub signatures: Vec<KeySignature>,
}

/// Computes the transaction id from the canonical bytes of a body.
#[must_use]
pub fn id_of_body_bytes(body: &[u8]) -> TransactionId {
    TransactionId(hash::digest(TAG_TRANSACTION, &[body]))
}

impl TransactionBody {
    /// Returns the users other than the author who must sign.
    #[must_use]
    pub fn parties(&self) -> &[UserId] {
        match self.operations.first() {
            Some(Operation::Parties { users }) => users,
            _ => &[],
        }
    }

    /// Returns the number of proofs for reversals and refunds in all operations.
    #[must_use]
    pub fn evidence_count(&self) -> usize {
        self.operations.iter().map(Operation::proofs).sum()
    }

    /// Returns the number of public keys in all operations.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.operations.iter().map(|operation| operation.keys().count()).sum()
    }

    /// Returns the transaction id, which is the digest that the author signs.
    #[must_use]
    pub fn id(&self) -> TransactionId {
        id_of_body_bytes(&codec::to_bytes(self))
    }

    /// Returns the envelope of an Ethereum transaction. It is submitted without signatures.
    #[must_use]
    pub fn envelope(chain: ChainId, sender: Address, raw: Vec<u8>) -> Self {
        Self {
            version: BODY_VERSION,
            chain,
            author: sender.user(chain),
            valid_until_ms: 0,
            salt: 0,
            operations: vec![ContractOperation::Ethereum { sender, raw }.into()],
            idempotency_key: None,
        }
    }

    /// Returns the sender and the bytes of the Ethereum transaction, if this is an envelope.
    #[inline]
    #[must_use]
    pub fn ethereum(&self) -> Option<(Address, &[u8])> {
        // Deciding by the time spares other transactions a read of their operations.
        if self.valid_until_ms == 0 { self.operations.first()?.as_ethereum() } else { None }
    }

    /// Returns the digest of what a repeat must have in common with the first transaction: the
    /// operations, without the deadlines and the evidence that a client derives anew each time.
    #[must_use]
    pub fn content_digest(&self) -> ShortDigest {
        first_16(hash::digest_of(TAG_CONTENT, &self.content()))
    }

    /// Computes [`Self::content_digest`] for several bodies at a time.
    pub fn content_digests<'a>(
        bodies: impl Iterator<Item = &'a Self>,
    ) -> impl Iterator<Item = ShortDigest> {
        hash::digests_of(TAG_CONTENT, bodies.map(Self::content)).into_iter().map(first_16)
    }

    fn content(&self) -> Vec<Operation> {
        let mut operations = self.operations.clone();
        operations.iter_mut().for_each(Operation::clear_volatile);
        operations
    }

    /// Signs the body with a single key, at key position 0.
    #[must_use]
    pub fn sign(self, key: &SecretKey) -> SignedTransaction {
        let signature = key.sign(&self.id().0);
        SignedTransaction { body: self, signatures: vec![KeySignature::new(0, signature)] }
    }
}

impl SignedTransaction {
    /// Decodes a transaction whose decoded size is at most [`TRANSACTION_DECODED_BYTES_MAX`].
    ///
    /// # Errors
    /// See [`codec::from_bytes_within`].
    pub fn decode(raw: &[u8]) -> Result<Self, codec::DecodeError> {
        codec::from_bytes_within(raw, TRANSACTION_DECODED_BYTES_MAX).map(|(signed, _)| signed)
    }

    /// Returns the largest decoded size that [`Self::decode`] can reach on `length` bytes.
    #[must_use]
    pub fn decoded_bytes_max(length: usize) -> usize {
        length.saturating_mul(codec::FIELD_BYTES).min(TRANSACTION_DECODED_BYTES_MAX)
    }

    /// Returns the digest of the signatures. Together with the id, it commits to every byte of the
    /// transaction.
    #[must_use]
    pub fn witness(&self) -> Hash {
        let mut bytes = Vec::with_capacity(4 + KeySignature::PLAIN_BYTES * self.signatures.len());
        codec::append(&self.signatures, &mut bytes);
        hash::digest(TAG_WITNESS, &[&bytes])
    }
}

/// Returns the transaction that `operations` carry from another ledger, if they do.
#[must_use]
pub fn carried(operations: &[Operation]) -> Option<&CarriedTransaction> {
    let [operation] = operations else { return None };
    operation.as_carried()
}

impl Operation {
    /// Returns the transaction that the operation carries from another ledger, if it does.
    #[must_use]
    pub fn as_carried(&self) -> Option<&CarriedTransaction> {
        let Self::Carry { step, .. } = self else { return None };
        if let CarryStep::Transaction(it) = &**step { Some(it) } else { None }
    }

    /// Returns whether the operation only checks something.
    #[must_use]
    pub fn is_condition(&self) -> bool {
        matches!(self, Self::Require { .. } | Self::RequireUnchanged { .. })
    }

    /// Returns whether the operation can have a value date. One that involves held funds or another
    /// ledger cannot, because their history would not match.
    #[must_use]
    pub fn can_be_dated(&self) -> bool {
        matches!(
            self,
            Self::Transfer { .. }
                | Self::Split(_)
                | Self::Issue { .. }
                | Self::Redeem { .. }
                | Self::PayInterest(_)
        )
    }

    /// Returns the target and the content of a `label` operation.
    #[must_use]
    pub fn as_label(&self) -> Option<(LabelTarget, Label<'_>)> {
        let Self::Label { target, external_id, category, metadata } = self else { return None };
        Some((*target, Label::new(external_id, category, metadata)))
    }

    /// Returns the operation on contracts, if this is one.
    #[must_use]
    pub fn as_contract(&self) -> Option<&ContractOperation> {
        if let Self::Contract { operation } = self { Some(operation) } else { None }
    }

    fn as_ethereum(&self) -> Option<(Address, &[u8])> {
        match self.as_contract()? {
            ContractOperation::Ethereum { sender, raw } => Some((*sender, raw)),
            _ => None,
        }
    }

    /// Returns the wallet states that an issue, redemption or transfer changes, payer first. The
    /// states that other operations change depend on the ledger's rules, so their keys are stored
    /// with the rows ([`crate::stored`]).
    #[must_use]
    pub fn touches(&self) -> [Option<(WalletId, TokenId)>; 2] {
        match self {
            Self::Issue { token, to, .. } => [Some((*to, *token)), None],
            Self::Redeem { token, from, .. } => [Some((*from, *token)), None],
            Self::Transfer { token, from, to, .. } => [Some((*from, *token)), Some((*to, *token))],
            _ => [None, None],
        }
    }
}

impl From<ContractOperation> for Operation {
    fn from(operation: ContractOperation) -> Self {
        Self::Contract { operation: Box::new(operation) }
    }
}

impl From<BridgeOperation> for Operation {
    fn from(operation: BridgeOperation) -> Self {
        Self::Bridge { operation: Box::new(operation) }
    }
}
