//! Definitions of the SQL tables and columns that expose the ledger's built-in row tables.

use super::keys::{KeyEncoding, KeyPart};
use super::values::{Kind, Value};
use crate::error::{SqlError, code};
use kanjo_api::journal::booked_balance;
use kanjo_api::keys::split_key;
use kanjo_mvcc::{Content, Version};
use kanjo_types::journal::Balances;
use kanjo_types::money::{FreezeTarget, Scope};
use kanjo_types::quota::Resource;
use kanjo_types::record::auxiliary::PendingStatus;
use kanjo_types::record::{Record, RowKey, StateExtra, Table};
use kanjo_types::stored::Row as Stored;
use kanjo_types::{Amount, Hash, TokenId, UserId, WalletId};
use std::collections::BTreeMap;

/// The symbol and decimal places of each token that a scan has encountered.
pub type TokenCache = BTreeMap<TokenId, (String, u8)>;

/// The data from which the columns of one row are computed.
pub struct Cell<'a> {
    pub key: &'a RowKey,
    pub version: &'a Version,
    /// The full row from the block log, if a column needs it.
    pub stored: Option<&'a Stored>,
    pub tokens: &'a TokenCache,
}

/// The data that a column needs in addition to the row in the MVCC store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dependency {
    Nothing,
    /// The full row from the block log, because the MVCC store omits its hash links.
    Log,
    /// The row's token.
    Token,
}

/// A column of a built-in table.
pub struct Column {
    pub name: &'static str,
    pub kind: Kind,
    pub nullable: bool,
    pub(crate) needs: Dependency,
    pub get: fn(&Cell<'_>) -> Result<Value, SqlError>,
}

/// An SQL table that exposes one of the ledger's tables.
pub struct RowTable {
    pub name: &'static str,
    pub table: Table,
    /// The columns that form a prefix of the key.
    pub(crate) key: &'static [KeyPart],
    pub columns: Vec<Column>,
}

fn table_mismatch() -> SqlError {
    SqlError::new(code::INTERNAL, "a row's content does not match its table")
}

impl Cell<'_> {
    fn bytes<const N: usize>(&self, from: usize) -> [u8; N] {
        let bytes = self.key.0.0.get(from..).and_then(|rest| rest.first_chunk::<N>());
        bytes.copied().unwrap_or([0; N])
    }

    fn id(&self) -> [u8; 16] {
        self.bytes(0)
    }

    fn token(&self) -> TokenId {
        TokenId(u32::from_be_bytes(self.bytes(16)))
    }

    fn record(&self) -> Result<&Record, SqlError> {
        match (&self.version.content, self.stored) {
            (Content::Record(record), _) => Ok(record),
            (_, Some(stored)) => Ok(&stored.record),
            _ => Err(table_mismatch()),
        }
    }

    fn state(&self) -> Result<(u128, StateExtra), SqlError> {
        match &self.version.content {
            Content::State(balance, extra) => {
                Ok((u128::from_le_bytes(*balance), extra.as_deref().copied().unwrap_or_default()))
            }
            _ => Err(table_mismatch()),
        }
    }

    fn decimals(&self) -> Result<u8, SqlError> {
        Ok(self.tokens.get(&self.token()).ok_or_else(table_mismatch)?.1)
    }

    fn display(&self, units: u128) -> Result<Value, SqlError> {
        Ok(Value::Display(units, self.decimals()?))
    }
}

/// Returns the token from a key that consists of a wallet and a token.
pub fn token_of(key: &RowKey) -> TokenId {
    split_key(*key).1
}

fn column(name: &'static str, kind: Kind, get: fn(&Cell<'_>) -> Result<Value, SqlError>) -> Column {
    Column { name, kind, nullable: false, needs: Dependency::Nothing, get }
}

fn optional(
    name: &'static str,
    kind: Kind,
    get: fn(&Cell<'_>) -> Result<Value, SqlError>,
) -> Column {
    Column { nullable: true, ..column(name, kind, get) }
}

impl Column {
    fn needs(self, needs: Dependency) -> Self {
        Self { needs, ..self }
    }
}

/// Builds a column accessor for a table whose rows are full records.
macro_rules! of {
    ($variant:ident, $record:ident => $value:expr) => {
        |cell| match cell.record()? {
            Record::$variant($record) => Ok($value),
            _ => Err(table_mismatch()),
        }
    };
}

mod books;
mod contracts;
mod labels;
mod zones;

/// Appends the columns that every table has: version, location, hash and hash links.
fn with_links(mut columns: Vec<Column>, links_in_log: bool) -> Vec<Column> {
    let needs = if links_in_log { Dependency::Log } else { Dependency::Nothing };
    columns.extend([
        column("version", Kind::Bigint, |cell| Ok(Value::Bigint(cell.version.number))),
        column("height", Kind::Bigint, |cell| Ok(Value::Bigint(cell.version.at().height))),
        column("position", Kind::Bigint, |cell| {
            Ok(Value::Bigint(u64::from(cell.version.at().position)))
        }),
        column("record_hash", Kind::Text, |cell| Ok(Value::text(cell.version.hash))),
        optional("previous", Kind::Text, |cell| Ok(Value::hash(cell.record()?.previous())))
            .needs(needs),
        optional("transaction_hash", Kind::Text, |cell| {
            Ok(Value::hash(cell.record()?.transaction()))
        })
        .needs(needs),
    ]);
    columns
}

pub(super) const WALLET_AND_TOKEN: &[KeyPart] = &[
    KeyPart { column: "wallet", encoding: KeyEncoding::Wallet },
    KeyPart { column: "token", encoding: KeyEncoding::Number32 },
];

/// Returns all built-in row tables.
pub(crate) fn tables() -> Vec<RowTable> {
    let others = [
        users(),
        wallets(),
        tokens(),
        wallet_states(),
        balances(),
        pending_payments(),
        bundles(),
        schedules(),
        authorities(),
        actions(),
        terms(),
        freezes(),
        reversals(),
        claims(),
        attributes(),
        memberships(),
        nettings(),
        netting_accounts(),
        netting_limits(),
        quotas(),
        suspensions(),
        revocations(),
        payment_requests(),
        labels::labels(),
        labels::external_ids(),
        labels::refunds(),
        labels::closures(),
        labels::wallet_banks(),
    ];
    others
        .into_iter()
        .chain(zones::tables())
        .chain(contracts::tables())
        .chain(books::tables())
        .collect()
}

fn users() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, |cell| Ok(Value::text(UserId(cell.id())))),
        column("keys", Kind::Text, |cell| match &cell.version.content {
            Content::User(user) => Ok(Value::json(&user.0)),
            _ => Err(table_mismatch()),
        }),
        column("sponsor", Kind::Text, |cell| match &cell.version.content {
            Content::User(user) => Ok(Value::text(user.1)),
            _ => Err(table_mismatch()),
        }),
    ];
    RowTable {
        name: "users",
        table: Table::Users,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::User }],
        columns: with_links(columns, true),
    }
}

fn wallets() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, |cell| Ok(Value::text(WalletId(cell.id())))),
        column("owner", Kind::Text, |cell| match &cell.version.content {
            Content::Wallet(owner) => Ok(Value::text(owner)),
            _ => Err(table_mismatch()),
        }),
        column("number", Kind::Bigint, of!(Wallet, wallet => Value::Bigint(wallet.number)))
            .needs(Dependency::Log),
        column("owner_record", Kind::Text, of!(Wallet, wallet => Value::text(wallet.owner_record)))
            .needs(Dependency::Log),
    ];
    RowTable {
        name: "wallets",
        table: Table::Wallets,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::Wallet }],
        columns: with_links(columns, true),
    }
}

fn tokens() -> RowTable {
    let columns = vec![
        column("id", Kind::Bigint, of!(Token, token => Value::Bigint(u64::from(token.id.0)))),
        column("symbol", Kind::Text, of!(Token, token => Value::text(&token.symbol))),
        column("name", Kind::Text, of!(Token, token => Value::text(&token.name))),
        column(
            "decimals",
            Kind::Bigint,
            of!(Token, token => Value::Bigint(u64::from(token.decimals))),
        ),
        column("issuer", Kind::Text, of!(Token, token => Value::text(token.issuer))),
        column("issued_minor", Kind::Units, of!(Token, token => Value::units(token.issued))),
        column("redeemed_minor", Kind::Units, of!(Token, token => Value::units(token.redeemed))),
        optional(
            "rules",
            Kind::Text,
            of!(Token, token => Value::option(token.rules.as_ref(), Value::json)),
        ),
        column("issuer_record", Kind::Text, of!(Token, token => Value::text(token.issuer_record))),
    ];
    RowTable {
        name: "tokens",
        table: Table::Tokens,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::Number32 }],
        columns: with_links(columns, false),
    }
}

fn state_keys() -> Vec<Column> {
    vec![
        column("wallet", Kind::Text, |cell| Ok(Value::text(WalletId(cell.id())))),
        column("token", Kind::Bigint, |cell| Ok(Value::Bigint(u64::from(cell.token().0)))),
    ]
}

fn wallet_states() -> RowTable {
    let mut columns = state_keys();
    columns.extend([
        column("balance_minor", Kind::Units, |cell| Ok(Value::Number(cell.state()?.0))),
        column("reserved_minor", Kind::Units, |cell| Ok(Value::units(cell.state()?.1.reserved))),
        column("overdraft_minor", Kind::Units, |cell| Ok(Value::units(cell.state()?.1.overdraft))),
        column("claims_minor", Kind::Units, |cell| Ok(Value::units(cell.state()?.1.claims))),
        column(
            "wallet_record",
            Kind::Text,
            of!(WalletState, state => Value::text(state.wallet_record)),
        )
        .needs(Dependency::Log),
    ]);
    RowTable {
        name: "wallet_states",
        table: Table::WalletStates,
        key: WALLET_AND_TOKEN,
        columns: with_links(columns, true),
    }
}

fn balances() -> RowTable {
    let mut columns = state_keys();
    columns.extend([
        column("symbol", Kind::Text, |cell| {
            let (symbol, _) = cell.tokens.get(&cell.token()).ok_or_else(table_mismatch)?;
            Ok(Value::text(symbol))
        })
        .needs(Dependency::Token),
        column("amount", Kind::Display, |cell| cell.display(cell.state()?.0))
            .needs(Dependency::Token),
        column("reserved", Kind::Display, |cell| cell.display(cell.state()?.1.reserved.0))
            .needs(Dependency::Token),
        column("overdraft", Kind::Display, |cell| cell.display(cell.state()?.1.overdraft.0))
            .needs(Dependency::Token),
        column("booked", Kind::Display, |cell| {
            let (balance, extra) = cell.state()?;
            let booked = booked_balance(Balances::new(Amount(balance), &extra));
            Ok(Value::Signed(booked, cell.decimals()?))
        })
        .needs(Dependency::Token),
    ]);
    RowTable {
        name: "balances",
        table: Table::WalletStates,
        key: WALLET_AND_TOKEN,
        columns: with_links(columns, true),
    }
}

fn pending_payments() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, of!(Pending, pending => Value::text(pending.id))),
        column(
            "token",
            Kind::Bigint,
            of!(Pending, pending => Value::Bigint(pending.token.0.into())),
        ),
        column("from_wallet", Kind::Text, of!(Pending, pending => Value::text(pending.from))),
        column("to_wallet", Kind::Text, of!(Pending, pending => Value::text(pending.to))),
        column("amount_minor", Kind::Units, of!(Pending, pending => Value::units(pending.amount))),
        column("fee_minor", Kind::Units, of!(Pending, pending => Value::units(pending.fee))),
        column("status", Kind::Text, of!(Pending, pending => Value::name(&pending.status))),
        optional(
            "posted_minor",
            Kind::Units,
            of!(Pending, pending => match pending.status {
                PendingStatus::Posted { amount } => Value::units(amount),
                _ => Value::Null,
            }),
        ),
        column("created", Kind::Time, of!(Pending, pending => Value::Time(pending.created_ms))),
        optional("expires", Kind::Time, of!(Pending, pending => Value::Time(pending.expires_ms))),
        optional(
            "agent",
            Kind::Text,
            of!(Pending, pending => Value::option(pending.agent, Value::text)),
        ),
        column("chain", Kind::Text, of!(Pending, pending => Value::text(pending.chain))),
        column("members", Kind::Text, of!(Pending, pending => Value::json(&pending.members))),
        column("reference", Kind::Text, of!(Pending, pending => Value::text(&pending.reference))),
        column(
            "captured_minor",
            Kind::Units,
            of!(Pending, pending => Value::units(pending.captured)),
        ),
        column(
            "remaining_minor",
            Kind::Units,
            of!(Pending, pending => Value::units(pending.remaining())),
        ),
        column(
            "tolerance_minor",
            Kind::Units,
            of!(Pending, pending => Value::units(pending.tolerance)),
        ),
        column("taken_minor", Kind::Units, of!(Pending, pending => Value::units(pending.taken))),
    ];
    RowTable {
        name: "pending_payments",
        table: Table::PendingPayments,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::Pending }],
        columns: with_links(columns, false),
    }
}

fn payment_requests() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, of!(PaymentRequest, it => Value::text(it.id))),
        column("token", Kind::Bigint, of!(PaymentRequest, it => Value::Bigint(it.token.0.into()))),
        optional(
            "from_wallet",
            Kind::Text,
            of!(PaymentRequest, it => Value::option(it.from, Value::text)),
        ),
        column("to_wallet", Kind::Text, of!(PaymentRequest, it => Value::text(it.to))),
        column("amount_minor", Kind::Units, of!(PaymentRequest, it => Value::units(it.amount))),
        column("status", Kind::Text, of!(PaymentRequest, it => Value::name(&it.status))),
        optional(
            "payment_id",
            Kind::Text,
            of!(PaymentRequest, it => Value::option(it.payment, Value::text)),
        ),
        column("created", Kind::Time, of!(PaymentRequest, it => Value::Time(it.created_ms))),
        optional("expires", Kind::Time, of!(PaymentRequest, it => Value::Time(it.expires_ms))),
        column("reference", Kind::Text, of!(PaymentRequest, it => Value::text(&it.reference))),
    ];
    RowTable {
        name: "payment_requests",
        table: Table::PaymentRequests,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::PaymentRequest }],
        columns: with_links(columns, false),
    }
}

fn bundles() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, of!(Bundle, bundle => Value::text(bundle.id))),
        column("status", Kind::Text, of!(Bundle, bundle => Value::name(&bundle.status))),
        column("parties", Kind::Text, of!(Bundle, bundle => Value::json(&bundle.parties))),
        column("conditions", Kind::Text, of!(Bundle, bundle => Value::json(&bundle.conditions))),
        column("legs", Kind::Text, of!(Bundle, bundle => Value::json(&bundle.legs))),
        column("proposer", Kind::Text, of!(Bundle, bundle => Value::text(bundle.proposer))),
        optional("expires", Kind::Time, of!(Bundle, bundle => Value::Time(bundle.expires_ms))),
    ];
    RowTable {
        name: "bundles",
        table: Table::Bundles,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::Bundle }],
        columns: with_links(columns, false),
    }
}

fn schedules() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, of!(Schedule, order => Value::text(order.id))),
        column("token", Kind::Bigint, of!(Schedule, order => Value::Bigint(order.token.0.into()))),
        column("from_wallet", Kind::Text, of!(Schedule, order => Value::text(order.from))),
        column("to_wallet", Kind::Text, of!(Schedule, order => Value::text(order.to))),
        column("amount_minor", Kind::Units, of!(Schedule, order => Value::units(order.amount))),
        column("status", Kind::Text, of!(Schedule, order => Value::name(&order.status))),
        optional("first", Kind::Time, of!(Schedule, order => Value::Time(order.first_ms))),
        optional("next", Kind::Time, of!(Schedule, order => Value::Time(order.next_ms))),
        optional(
            "every",
            Kind::Text,
            of!(Schedule, order => {
                Value::option(order.every.as_ref(), Value::json)
            }),
        ),
        optional(
            "times",
            Kind::Bigint,
            of!(Schedule, order => {
                Value::option(order.times, |times| Value::Bigint(times.into()))
            }),
        ),
        column("paid", Kind::Bigint, of!(Schedule, order => Value::Bigint(order.paid.into()))),
        column(
            "on_insufficient_funds",
            Kind::Text,
            of!(Schedule, order => Value::json(&order.on_insufficient_funds)),
        ),
        optional(
            "last_attempt",
            Kind::Text,
            of!(Schedule, order => {
                Value::option(order.last_attempt.as_ref(), Value::json)
            }),
        ),
        column("reference", Kind::Text, of!(Schedule, order => Value::text(&order.reference))),
        column("payer", Kind::Text, of!(Schedule, order => Value::text(order.payer))),
        column(
            "failures",
            Kind::Bigint,
            of!(Schedule, order => Value::Bigint(order.failures.into())),
        ),
    ];
    RowTable {
        name: "schedules",
        table: Table::Schedules,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::Schedule }],
        columns: with_links(columns, false),
    }
}

fn authorities() -> RowTable {
    let columns = vec![
        optional(
            "token",
            Kind::Bigint,
            of!(Authority, authority => match authority.scope {
                Scope::Token(token) => Value::Bigint(token.0.into()),
                Scope::User(_) => Value::Null,
            }),
        ),
        optional(
            "user_id",
            Kind::Text,
            of!(Authority, authority => match authority.scope {
                Scope::Token(_) => Value::Null,
                Scope::User(user) => Value::text(user),
            }),
        ),
        column("role", Kind::Text, of!(Authority, authority => Value::name(&authority.role))),
        column("holders", Kind::Text, of!(Authority, authority => Value::json(&authority.holders))),
        column(
            "threshold",
            Kind::Bigint,
            of!(Authority, authority => {
                Value::Bigint(authority.threshold.into())
            }),
        ),
        column(
            "delay_ms",
            Kind::Bigint,
            of!(Authority, authority => Value::Bigint(authority.delay_ms)),
        ),
    ];
    RowTable {
        name: "authorities",
        table: Table::Authorities,
        key: &[],
        columns: with_links(columns, false),
    }
}

fn actions() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, of!(Action, action => Value::text(action.id))),
        column("action", Kind::Text, of!(Action, action => Value::json(&action.action))),
        column("reason_code", Kind::Text, of!(Action, action => Value::text(&action.reason.code))),
        column(
            "reason_reference",
            Kind::Text,
            of!(Action, action => Value::text(&action.reason.reference)),
        ),
        column("maker", Kind::Text, of!(Action, action => Value::text(action.maker))),
        column("approved_by", Kind::Text, of!(Action, action => Value::json(&action.approved_by))),
        optional(
            "rejected_by",
            Kind::Text,
            of!(Action, action => Value::option(action.rejected_by, Value::text)),
        ),
        column("status", Kind::Text, of!(Action, action => Value::name(&action.status))),
        optional("expires", Kind::Time, of!(Action, action => Value::Time(action.expires_ms))),
        optional("authority", Kind::Text, of!(Action, action => Value::hash(action.authority))),
        optional(
            "token_record",
            Kind::Text,
            of!(Action, action => Value::hash(action.token_record)),
        ),
    ];
    RowTable {
        name: "actions",
        table: Table::Actions,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::Action }],
        columns: with_links(columns, false),
    }
}

fn terms() -> RowTable {
    let mut columns = state_keys();
    columns.extend([
        column("approved", Kind::Boolean, of!(Terms, terms => Value::Boolean(terms.approved))),
        column("class", Kind::Bigint, of!(Terms, terms => Value::Bigint(terms.class.into()))),
        column("credit_minor", Kind::Units, of!(Terms, terms => Value::units(terms.credit))),
        column("floor_minor", Kind::Units, of!(Terms, terms => Value::units(terms.floor))),
        column("action", Kind::Text, of!(Terms, terms => Value::text(terms.action))),
    ]);
    RowTable {
        name: "terms",
        table: Table::Terms,
        key: WALLET_AND_TOKEN,
        columns: with_links(columns, false),
    }
}

fn freezes() -> RowTable {
    let columns = vec![
        column("token", Kind::Bigint, of!(Freeze, freeze => Value::Bigint(freeze.token.0.into()))),
        optional(
            "wallet",
            Kind::Text,
            of!(Freeze, freeze => match freeze.target {
                FreezeTarget::Wallet(wallet) => Value::text(wallet),
                _ => Value::Null,
            }),
        ),
        optional(
            "user_id",
            Kind::Text,
            of!(Freeze, freeze => match freeze.target {
                FreezeTarget::User(user) => Value::text(user),
                _ => Value::Null,
            }),
        ),
        optional(
            "direction",
            Kind::Text,
            of!(Freeze, freeze => {
                Value::option(freeze.blocked_at(0), |direction| Value::name(&direction))
            }),
        ),
        optional(
            "until",
            Kind::Time,
            of!(Freeze, freeze => {
                Value::option(freeze.longest_at(0).and_then(|freeze| freeze.until_ms), Value::Time)
            }),
        ),
        column(
            "in_force",
            Kind::Boolean,
            of!(Freeze, freeze => Value::Boolean(!freeze.freezes.is_empty())),
        ),
        column("action", Kind::Text, of!(Freeze, freeze => Value::text(freeze.action))),
        column("freezes", Kind::Text, of!(Freeze, freeze => Value::json(&freeze.freezes))),
    ];
    RowTable {
        name: "freezes",
        table: Table::Freezes,
        key: &[],
        columns: with_links(columns, false),
    }
}

fn reversals() -> RowTable {
    let columns = vec![
        column("original", Kind::Text, of!(Reversal, reversal => Value::text(reversal.original))),
        column(
            "token",
            Kind::Bigint,
            of!(Reversal, reversal => Value::Bigint(reversal.token.0.into())),
        ),
        column(
            "original_record",
            Kind::Text,
            of!(Reversal, reversal => {
                Value::text(reversal.original_record)
            }),
        ),
        column(
            "token_record",
            Kind::Text,
            of!(Reversal, reversal => Value::text(reversal.token_record)),
        ),
        column("action", Kind::Text, of!(Reversal, reversal => Value::text(reversal.action))),
        column("moves", Kind::Text, of!(Reversal, reversal => Value::json(&reversal.moves))),
    ];
    RowTable {
        name: "reversals",
        table: Table::Reversals,
        key: &[],
        columns: with_links(columns, false),
    }
}

fn claims() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, of!(Claim, claim => Value::text(claim.id))),
        column("token", Kind::Bigint, of!(Claim, claim => Value::Bigint(claim.token.0.into()))),
        column("debtor", Kind::Text, of!(Claim, claim => Value::text(claim.debtor))),
        column("creditor", Kind::Text, of!(Claim, claim => Value::text(claim.creditor))),
        column("amount_minor", Kind::Units, of!(Claim, claim => Value::units(claim.amount))),
        column("paid_minor", Kind::Units, of!(Claim, claim => Value::units(claim.paid))),
        column("open_minor", Kind::Units, of!(Claim, claim => Value::units(claim.outstanding()))),
        column("action", Kind::Text, of!(Claim, claim => Value::text(claim.action))),
        column("cancelled_minor", Kind::Units, of!(Claim, claim => Value::units(claim.cancelled))),
        optional(
            "payment_id",
            Kind::Text,
            of!(Claim, it => Value::option(it.payment, Value::text)),
        ),
    ];
    RowTable {
        name: "claims",
        table: Table::Claims,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::Claim }],
        columns: with_links(columns, false),
    }
}

fn attributes() -> RowTable {
    let columns = vec![
        column("user_id", Kind::Text, of!(Attribute, attribute => Value::text(attribute.user))),
        column("name", Kind::Text, of!(Attribute, attribute => Value::text(&attribute.name))),
        column(
            "commitment",
            Kind::Text,
            of!(Attribute, attribute => Value::text(attribute.commitment)),
        ),
        column(
            "custodian",
            Kind::Text,
            of!(Attribute, attribute => Value::text(attribute.custodian)),
        ),
        optional(
            "erased",
            Kind::Time,
            of!(Attribute, attribute => {
                Value::option(attribute.erased_ms, Value::Time)
            }),
        ),
    ];
    RowTable {
        name: "attributes",
        table: Table::Attributes,
        key: &[KeyPart { column: "user_id", encoding: KeyEncoding::User }],
        columns: with_links(columns, false),
    }
}

fn memberships() -> RowTable {
    let columns = vec![
        column(
            "epoch",
            Kind::Bigint,
            of!(Membership, membership => Value::Bigint(membership.epoch)),
        ),
        column(
            "since",
            Kind::Bigint,
            of!(Membership, membership => Value::Bigint(membership.height)),
        ),
        column(
            "members",
            Kind::Text,
            of!(Membership, membership => Value::json(&membership.members)),
        ),
        column(
            "measurements",
            Kind::Text,
            of!(Membership, membership => {
                Value::json(&membership.measurements)
            }),
        ),
        column("rules", Kind::Text, of!(Membership, membership => Value::json(&membership.rules))),
        column("protocol", Kind::Bigint, of!(Membership, it => Value::Bigint(it.protocol.into()))),
    ];
    RowTable {
        name: "memberships",
        table: Table::Memberships,
        key: &[KeyPart { column: "epoch", encoding: KeyEncoding::Number64 }],
        columns: with_links(columns, false),
    }
}

fn nettings() -> RowTable {
    let columns = vec![
        column("id", Kind::Text, of!(Netting, netting => Value::text(netting.id))),
        column(
            "token",
            Kind::Bigint,
            of!(Netting, netting => Value::Bigint(netting.token.0.into())),
        ),
        column("roster", Kind::Text, of!(Netting, netting => Value::text(netting.roster))),
        column("context", Kind::Text, of!(Netting, netting => Value::text(netting.context))),
        column(
            "members",
            Kind::Bigint,
            of!(Netting, netting => Value::Bigint(netting.members.into())),
        ),
        column("timeouts", Kind::Text, of!(Netting, netting => Value::json(&netting.timeouts))),
        column("held_minor", Kind::Units, of!(Netting, netting => Value::units(netting.held))),
        column("round", Kind::Bigint, of!(Netting, netting => Value::Bigint(netting.round))),
        optional(
            "opened",
            Kind::Time,
            of!(Netting, netting => match netting.round {
                0 => Value::Null,
                _ => Value::Time(netting.opened_ms),
            }),
        ),
        column("settled", Kind::Bigint, of!(Netting, netting => Value::Bigint(netting.settled))),
        optional(
            "settlement",
            Kind::Text,
            of!(Netting, netting => Value::hash(netting.settlement)),
        ),
        optional(
            "wound_down",
            Kind::Time,
            of!(Netting, netting => Value::option(netting.wound_down_ms, Value::Time)),
        ),
    ];
    RowTable {
        name: "nettings",
        table: Table::Nettings,
        key: &[KeyPart { column: "id", encoding: KeyEncoding::Netting }],
        columns: with_links(columns, false),
    }
}

fn netting_accounts() -> RowTable {
    let columns = vec![
        column("netting", Kind::Text, of!(NettingAccount, account => Value::text(account.netting))),
        column(
            "number",
            Kind::Bigint,
            of!(NettingAccount, account => Value::Bigint(account.number.into())),
        ),
        column(
            "user_id",
            Kind::Text,
            of!(NettingAccount, account => Value::text(account.member.user)),
        ),
        column(
            "balance_commitment",
            Kind::Text,
            of!(NettingAccount, account => Value::text(Hash(account.balance.0))),
        ),
        column(
            "settled_obligations",
            Kind::Text,
            of!(NettingAccount, account => Value::json(&account.settled_obligations)),
        ),
        column("wallet", Kind::Text, of!(NettingAccount, account => Value::text(account.wallet))),
    ];
    RowTable {
        name: "netting_accounts",
        table: Table::NettingAccounts,
        key: &[
            KeyPart { column: "netting", encoding: KeyEncoding::Netting },
            KeyPart { column: "number", encoding: KeyEncoding::Number16 },
        ],
        columns: with_links(columns, false),
    }
}

fn netting_limits() -> RowTable {
    let columns = vec![
        column(
            "token",
            Kind::Bigint,
            of!(NettingLimit, limit => Value::Bigint(limit.token.0.into())),
        ),
        column("from_wallet", Kind::Text, of!(NettingLimit, limit => Value::text(limit.from))),
        optional(
            "to_wallet",
            Kind::Text,
            of!(NettingLimit, limit => Value::option(limit.to, Value::text)),
        ),
        optional(
            "max_amount_minor",
            Kind::Units,
            of!(NettingLimit, limit => Value::option(limit.max_amount, Value::units)),
        ),
        column(
            "remaining_minor",
            Kind::Units,
            of!(NettingLimit, limit => Value::units(limit.remaining)),
        ),
    ];
    RowTable {
        name: "netting_limits",
        table: Table::NettingLimits,
        key: &[],
        columns: with_links(columns, false),
    }
}

/// Builds the two columns of a resource: the usage, and the individual limit if there is one.
macro_rules! resource_columns {
    ($name:literal, $resource:ident) => {
        [
            column(
                concat!($name, "_used"),
                Kind::Bigint,
                of!(Quota, quota => Value::Bigint(quota.used.get(Resource::$resource))),
            ),
            optional(
                concat!($name, "_limit"),
                Kind::Bigint,
                of!(Quota, quota => {
                    let found = quota.overrides.iter().find(|one| one.resource == Resource::$resource);
                    Value::option(found, |one| Value::Bigint(one.limit))
                }),
            ),
        ]
    };
}

fn quotas() -> RowTable {
    let resources: [_; Resource::ALL.len()] = [
        resource_columns!("users", Users),
        resource_columns!("wallets", Wallets),
        resource_columns!("tokens", Tokens),
        resource_columns!("attributes", Attributes),
        resource_columns!("schedules", Schedules),
        resource_columns!("pending_payments", PendingPayments),
        resource_columns!("bundles", Bundles),
        resource_columns!("proposals", Proposals),
        resource_columns!("relations", Relations),
        resource_columns!("storage_bytes", StorageBytes),
        resource_columns!("log_bytes", LogBytes),
    ];
    let mut columns =
        vec![column("user_id", Kind::Text, of!(Quota, quota => Value::text(quota.user)))];
    columns.extend(resources.into_iter().flatten());
    RowTable {
        name: "quotas",
        table: Table::Quotas,
        key: &[KeyPart { column: "user_id", encoding: KeyEncoding::User }],
        columns: with_links(columns, false),
    }
}

fn suspensions() -> RowTable {
    let columns = vec![
        column("user_id", Kind::Text, of!(Suspension, it => Value::text(it.user))),
        column("suspended", Kind::Boolean, of!(Suspension, it => Value::Boolean(it.suspended))),
        optional("since", Kind::Time, of!(Suspension, it => Value::Time(it.since_ms))),
        column("operator", Kind::Text, of!(Suspension, it => Value::text(it.operator))),
        column("reason_code", Kind::Text, of!(Suspension, it => Value::text(&it.reason.code))),
        column(
            "reason_reference",
            Kind::Text,
            of!(Suspension, it => Value::text(&it.reason.reference)),
        ),
    ];
    RowTable {
        name: "suspensions",
        table: Table::Suspensions,
        key: &[KeyPart { column: "user_id", encoding: KeyEncoding::User }],
        columns: with_links(columns, false),
    }
}

fn revocations() -> RowTable {
    let columns = vec![
        column("user_id", Kind::Text, of!(Revocation, it => Value::text(it.user))),
        optional("revoked", Kind::Time, of!(Revocation, it => Value::Time(it.revoked_ms))),
    ];
    RowTable {
        name: "revocations",
        table: Table::Revocations,
        key: &[KeyPart { column: "user_id", encoding: KeyEncoding::User }],
        columns: with_links(columns, false),
    }
}
