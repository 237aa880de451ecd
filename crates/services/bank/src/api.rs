//! The requests and responses of the bank link's HTTP API. Amounts are decimal strings in the
//! currency's unit.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_api::schema;
use kanjo_bank_files::Decimal;
use kanjo_types::{TransactionId, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Defines an enum whose JSON form is also its text. `utoipa` would overlook a text captured
/// as a `literal`.
macro_rules! named {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $text:tt,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ToSchema)]
        #[derive(Serialize, Deserialize, BorshSerialize, BorshDeserialize)]
        pub enum $name { $($(#[$about])* #[serde(rename = $text)] $variant,)* }

        impl $name {
            /// Returns the name, as in JSON.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
        }
    };
}

named! {
    /// What a request does.
    RequestKind {
        /// Turns a deposit into tokens.
        Issue = "issue",
        /// Turns tokens into a deposit.
        Redemption = "redemption",
        /// Pays the transfers of a file.
        File = "file",
        /// Moves tokens into a zone wallet, by a rule of the company.
        Charge = "charge",
        /// Moves tokens out of a zone wallet, by a rule of the company.
        Sweep = "sweep",
    }
}

named! {
    /// The state of a request or of one of its items. The first three are open, the others final.
    State {
        /// It needs more approvals.
        AwaitingApproval = "awaiting_approval",
        /// It waits for its execution date.
        Scheduled = "scheduled",
        /// It is being executed.
        Processing = "processing",
        /// The money has moved.
        Completed = "completed",
        /// Some transfers of the file were paid, and the others never will be.
        PartlyCompleted = "partly_completed",
        /// It was refused, and the money is where it was before.
        Failed = "failed",
        /// A person cancelled it before it started.
        Cancelled = "cancelled",
        /// Neither the deposit account nor the wallet took the money. It is in the bank's suspense
        /// account.
        InSuspense = "in_suspense",
        /// The transfer repeats an earlier one, or the file has such a transfer. Nothing was paid.
        Duplicate = "duplicate",
    }
}

impl State {
    /// Returns whether the state can still change.
    #[must_use]
    pub fn is_open(self) -> bool {
        self <= Self::Processing
    }
}

named! {
    /// The format of a statement.
    StatementFormat {
        /// ISO 20022 account report, which also lists open holds as pending.
        Camt052 = "camt.052",
        /// ISO 20022 statement.
        Camt053 = "camt.053",
        /// ISO 20022 debit and credit notification.
        Camt054 = "camt.054",
        /// Zengin statement (type 03), in Shift_JIS.
        Zengin = "zengin",
    }
}

/// An issue or a redemption.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Conversion {
    /// The company's deposit account.
    #[schema(examples("0001-001-1234567"))]
    pub account: String,
    /// The amount.
    #[schema(value_type = String, examples("50000"))]
    pub amount: Decimal,
}

/// A request, with its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RequestView {
    /// The request's id.
    #[schema(examples("5f0c8a1d9b3e4c72"))]
    pub id: String,
    /// The company.
    pub company: String,
    /// What it does.
    pub kind: RequestKind,
    /// The state of all its items together.
    pub state: State,
    /// The sum of its items.
    pub amount: String,
    /// The ISO 4217 code.
    pub currency: String,
    /// The person who made it; null for a charge or a sweep.
    pub maker: Option<String>,
    /// The number of approvals that it needs.
    pub approvals_required: u8,
    /// The people who have approved it.
    pub approved_by: Vec<String>,
    /// The person who cancelled the items that had not started.
    pub cancelled_by: Option<String>,
    /// When it was made, in milliseconds since 1970-01-01 UTC.
    pub created_ms: u64,
    /// Whether this response is about an earlier request with the same `Idempotency-Key`.
    pub replayed: bool,
    /// The number of items.
    pub item_count: usize,
    /// The items: one, unless the request is a file. A listing leaves them out.
    pub items: Vec<ItemView>,
}

/// One movement of money.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ItemView {
    /// The line of the file, or the record of a Zengin file.
    pub line: Option<u32>,
    /// The company's deposit account, or the zone of a charge or a sweep.
    pub account: String,
    /// The payee's account.
    pub payee: Option<String>,
    /// The payee's wallet.
    #[schema(value_type = Option<schema::WalletId>)]
    pub payee_wallet: Option<WalletId>,
    /// The amount.
    pub amount: String,
    /// The execution date.
    pub date: Option<String>,
    /// The reference that is public on the ledger. It is shortened to 64 bytes.
    pub reference: Option<String>,
    /// The transfer that a `duplicate` repeats.
    pub duplicate_of: Option<Original>,
    /// The state.
    pub state: State,
    /// The step at which it is while it is `processing`, such as `debit`.
    pub step: Option<String>,
    /// The code of the ledger or the core banking system that refused it.
    pub reason: Option<String>,
    /// Why the step is being repeated, if it is.
    pub delay: Option<String>,
    /// The transaction that issued, redeemed or paid, or failed to.
    #[schema(value_type = Option<schema::TransactionId>)]
    pub transaction_id: Option<TransactionId>,
}

/// The place of an earlier transfer.
#[derive(
    Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema, BorshSerialize, BorshDeserialize,
)]
pub struct Original {
    /// The id of its request; null if it is in the same file.
    pub request: Option<String>,
    /// Its line, or its record in a Zengin file.
    pub line: u32,
}

impl std::fmt::Display for Original {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "line {}", self.line)?;
        self.request.as_ref().map_or(Ok(()), |id| write!(f, " of request {id}"))
    }
}

/// A page of requests, newest first.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct RequestPage {
    /// The requests, without their items.
    pub requests: Vec<RequestView>,
    /// Pass as `before` to get the next page; null on the last one.
    pub next_before: Option<String>,
}

/// The options of an import.
#[derive(Debug, Clone, Copy, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ImportOptions {
    /// Only check the file, and report what would be paid.
    #[serde(default)]
    pub dry_run: bool,
    /// Pay transfers that equal an earlier one, even if all do. A `pain.001` needs a new `MsgId`.
    #[serde(default)]
    pub allow_duplicates: bool,
}

/// The result of an import.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ImportReport {
    /// The request. That of a dry run has an empty id. Null if the file has problems.
    pub request: Option<RequestView>,
    /// The reasons why a dry run would refuse the file.
    pub problems: Vec<LineProblem>,
}

/// A fault in a payment file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LineProblem {
    /// The line, or the record of a Zengin file.
    pub line: usize,
    /// What is wrong.
    pub message: String,
}

/// The parameters of a statement.
#[derive(Debug, Clone, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct StatementOptions {
    /// The format.
    #[param(inline)]
    pub format: StatementFormat,
    /// The first date, in the bank's time zone. By default the statement starts with the ledger.
    #[param(format = Date)]
    pub from: Option<String>,
    /// The last date. By default the statement ends now.
    #[param(format = Date)]
    pub to: Option<String>,
}

/// The bank link, as far as the caller may see it.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The caller.
    pub person: String,
    /// Whether the caller is one of the bank's operators.
    pub operator: bool,
    /// The symbol of the deposit token.
    pub token: String,
    /// The ISO 4217 code of the deposits.
    pub currency: String,
    /// The current date in the bank's time zone.
    pub today: String,
    /// The caller's companies; all of them for an operator.
    pub companies: Vec<CompanyView>,
    /// `ledger_unavailable`, `core_unavailable` or `journal_unavailable`, if requests are delayed.
    pub not_ready: Option<String>,
}

/// A company.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct CompanyView {
    /// Its name.
    pub name: String,
    /// Its deposit accounts.
    pub accounts: Vec<AccountView>,
    /// The number of its requests that need more approvals.
    pub awaiting_approval: usize,
    /// The number of its requests that wait for their date or are being executed.
    pub in_progress: usize,
    /// Why its zone rules cannot be applied at the moment.
    pub zone_problems: Vec<String>,
}

/// A deposit account and its wallet.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct AccountView {
    /// The deposit account.
    pub account: String,
    /// The wallet.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
}

/// A comparison of the control account with the token's supply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reconciliation {
    /// Whether `difference` is zero.
    pub balanced: bool,
    /// The date in the bank's time zone.
    pub date: String,
    /// The time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The symbol of the deposit token.
    pub token: String,
    /// The ISO 4217 code.
    pub currency: String,
    /// The balance of the control account.
    pub control_account: String,
    /// The number of the core banking system's latest booking in that balance.
    pub core_sequence: u64,
    /// The proven supply.
    pub supply: String,
    /// The block at which the supply is proven.
    pub height: u64,
    /// All that has come from other banks, less all that has gone to them, at the same block.
    pub net_position: String,
    /// The part of the net position that is not in the control account yet.
    pub unbooked: String,
    /// The code with which the core banking system has refused to book it, if it has.
    pub unbooked_reason: Option<String>,
    /// What the other banks owe this one, net; negative if this one is the debtor.
    pub unsettled: String,
    /// The banks for which this one has set terms.
    pub banks: Vec<BankPosition>,
    /// The sum of the open items: money in the control account for which no tokens exist.
    pub in_transit: String,
    /// The control account and `unbooked`, less the supply and the money in transit.
    pub difference: String,
    /// How much the control account holds beyond what the bank link's own bookings explain.
    pub unexplained_in_core: String,
    /// How much the supply exceeds what the bank link's own transactions and the net position
    /// explain.
    pub unexplained_on_ledger: String,
    /// The balance of the suspense account.
    pub suspense_account: String,
    /// The issues and redemptions whose money is in transit.
    pub open_items: Vec<OpenItem>,
}

/// The position towards one other bank.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BankPosition {
    /// The symbol of its token.
    pub token: String,
    /// All that has come from its customers, less all that has gone to them.
    pub net_position: String,
    /// What it owes this bank, net; negative if this one is the debtor.
    pub unsettled: String,
}

/// An issue or a redemption whose money is in transit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenItem {
    /// The request's id.
    pub request: String,
    /// The company.
    pub company: String,
    /// What it does.
    pub kind: RequestKind,
    /// The step at which it is.
    pub step: String,
    /// The amount.
    pub amount: String,
}
