//! The content of an import's files, with the checks that need no ledger.

use super::table::{Origin, Problems, Reader, Row, Sample};
use clap::Args;
use kanjo_cli_kit::error::CliResult;
use kanjo_client::TransactionBuilder;
use kanjo_table::{Column, Content, Options, Schema, Unit};
use kanjo_types::books::{CATEGORY_PATH_BYTES_MAX, ImportedEntry, OPENING_REFERENCE};
use kanjo_types::hash::{TAG_ITEM, digest_of};
use kanjo_types::journal::Side;
use kanjo_types::label::EXTERNAL_ID_BYTES_MAX;
use kanjo_types::transaction::REFERENCE_BYTES_MAX;
use kanjo_types::{
    Access, Amount, ChainId, Date, Hash, Operation, PublicKey, Refusal, SignedAmount, TokenId,
    UserId, WalletId,
};
use std::collections::HashMap;
use std::path::PathBuf;

const CATEGORIES: Schema = Schema {
    columns: &[Column::new("category", Content::Text), Column::new("normal_side", Content::Text)],
    required: &[&["category"], &["normal_side"]],
    ignored: &[],
};
const CUSTOMERS: Schema = Schema {
    columns: &[
        Column::new("external_id", Content::Text),
        Column::new("category", Content::Text),
        Column::new("public_key", Content::Text),
    ],
    required: &[&["external_id"]],
    ignored: &[],
};
const BALANCES: Schema = Schema {
    columns: &[
        Column::new("account", Content::Text),
        Column::new("date", Content::Date),
        Column::new("balance", Content::Amount),
        Column::new("currency", Content::Text),
    ],
    required: &[&["account"], &["date"], &["balance"]],
    ignored: &[],
};
const ENTRIES: Schema = Schema {
    columns: &[
        Column::new("date", Content::Date),
        Column::new("account", Content::Text),
        Column::new("from", Content::Text),
        Column::new("to", Content::Text),
        Column::new("amount", Content::Amount),
        Column::new("debit", Content::Amount),
        Column::new("credit", Content::Amount),
        Column::new("currency", Content::Text),
        Column::new("reference", Content::Text),
        Column::new("id", Content::Text),
    ],
    required: &[
        &["date"],
        &["amount", "debit", "credit"],
        &["account", "from"],
        &["account", "to"],
    ],
    ignored: &[],
};

/// The files of an import.
#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// Categories to add to the chart. Columns: category, normal_side.
    #[arg(long, value_name = "FILE")]
    categories: Option<PathBuf>,
    /// Customers. Columns: external_id, and optionally public_key and category.
    #[arg(long, value_name = "FILE")]
    customers: Option<PathBuf>,
    /// Opening balances. Columns: account, date, balance.
    #[arg(long, value_name = "FILE")]
    balances: Option<PathBuf>,
    /// History; can be repeated. Columns: date, amount (or debit and credit), account (or from
    /// and to), and optionally reference and id.
    #[arg(long, value_name = "FILE")]
    entries: Vec<PathBuf>,
}

/// A category that the files define.
pub(super) struct Category {
    pub origin: Origin,
    pub name: String,
    pub normal_side: Side,
}

/// A customer, or another account that a row names.
pub(super) struct Account {
    /// The first row that names it.
    pub origin: Origin,
    pub name: String,
    pub is_customer: bool,
    pub key: Option<Box<PublicKey>>,
    pub category: Option<String>,
    pub opening: Option<(Date, Origin)>,
    /// Whether one of its rows is unreadable, so that its balance is unknown.
    pub is_incomplete: bool,
}

/// An opening balance, an entry, or one side of a transfer.
pub(super) struct Entry {
    pub origin: Origin,
    /// Index of the account.
    pub account: usize,
    pub entry: ImportedEntry,
}

/// Returns the credits less the debits. Amounts are below 2^95.
pub(super) fn net(entries: &[Entry]) -> i128 {
    let signed = |it: &ImportedEntry| match it.side {
        Side::Credit => it.amount.0.cast_signed(),
        Side::Debit => -it.amount.0.cast_signed(),
    };
    entries.iter().map(|it| signed(&it.entry)).sum()
}

/// Extends a digest by entries.
fn digest_entries(mut digest: Hash, entries: &[Entry]) -> Hash {
    for entries in entries.chunks(4_096) {
        let rows = entries.iter().map(|it| (it.account as u64, &it.entry));
        digest = digest_of(TAG_ITEM, &(digest, "entries", rows.collect::<Vec<_>>()));
    }
    digest
}

/// Converts a sum for display.
pub(super) fn signed(sum: i128) -> SignedAmount {
    let amount = SignedAmount::from(Amount(sum.unsigned_abs()));
    if sum < 0 { amount.negated() } else { amount }
}

/// Returns whether an operation passes the ledger's stateless validation.
pub(super) fn is_valid(operation: Operation) -> bool {
    let builder = TransactionBuilder::new(ChainId(Hash::ZERO), UserId([1; 16]));
    builder.operation(operation).body_with_salt(0).validate().is_ok()
}

/// What the files hold.
#[derive(Default)]
pub(super) struct Source {
    /// Each parent before its children.
    pub categories: Vec<Category>,
    pub accounts: Vec<Account>,
    /// By account and then by date.
    pub entries: Vec<Entry>,
    /// The index of each account's name.
    pub names: HashMap<String, usize>,
    pub samples: Vec<Sample>,
}

impl Source {
    pub(super) fn read(
        files: &FileArgs,
        unit: &Unit,
        options: &Options,
        problems: &mut Problems,
    ) -> CliResult<Self> {
        let mut it = Self::default();
        let schemas = [CATEGORIES, CUSTOMERS, BALANCES, ENTRIES];
        let mut reader = Reader::new(&schemas, unit, options, problems)?;
        if let Some(path) = &files.categories {
            let mut seen = HashMap::new();
            reader.read(path, CATEGORIES, |row| it.add_category(row, &mut seen))?;
        }
        if let Some(path) = &files.customers {
            let mut keys = HashMap::new();
            reader.read(path, CUSTOMERS, |row| it.add_customer(row, &mut keys))?;
        }
        if let Some(path) = &files.balances {
            reader.read(path, BALANCES, |row| it.add_opening(row))?;
        }
        let mut ids = HashMap::new();
        let mut contents = HashMap::new();
        for path in &files.entries {
            let start = it.entries.len();
            let known_ids = ids.len();
            reader.read(path, ENTRIES, |row| it.add_entry(row, &mut ids))?;
            let added = it.entries.get(start..).unwrap_or_default();
            let digest = digest_entries(Hash::ZERO, added);
            // Rows with new ids are other entries, even if they look the same.
            if !added.is_empty()
                && let Some(other) = contents.insert(digest, path)
                && ids.len() == known_ids
            {
                let path = path.display();
                let other = other.display();
                reader.problems.add(None, format!("{path} has the same entries as {other}"));
                it.entries.truncate(start);
            }
        }
        it.samples = reader.finish();
        it.categories.sort_by(|a, b| a.name.cmp(&b.name));
        it.entries.sort_unstable_by_key(|it| (it.account, it.entry.date, it.origin));
        Ok(it)
    }

    /// Returns a digest of the content, which does not depend on the files' names or encoding.
    pub(super) fn digest(&self, token: TokenId) -> Hash {
        let chart: Vec<_> = self.categories.iter().map(|it| (&it.name, it.normal_side)).collect();
        let mut digest = digest_of(TAG_ITEM, &("import", token, chart));
        for accounts in self.accounts.chunks(4_096) {
            let rows = accounts.iter().map(|it| (&it.name, it.is_customer, &it.key, &it.category));
            digest = digest_of(TAG_ITEM, &(digest, "accounts", rows.collect::<Vec<_>>()));
        }
        digest_entries(digest, &self.entries)
    }

    fn add_category(
        &mut self,
        row: &mut Row<'_>,
        seen: &mut HashMap<String, Origin>,
    ) -> Option<()> {
        let name = row.name("category", CATEGORY_PATH_BYTES_MAX);
        let is_named = |it: &Side| it.name().eq_ignore_ascii_case(row.cell("normal_side"));
        let side = [Side::Debit, Side::Credit].into_iter().find(is_named);
        let normal_side = side.or_else(|| row.reject("normal_side", "write debit or credit"));
        let (name, normal_side) = name.zip(normal_side)?;
        let define =
            Operation::DefineCategory { token: TokenId(1), category: name.clone(), normal_side };
        if !is_valid(define) {
            return row.reject("category", Refusal::InvalidCategory.message());
        }
        check_unique(row, "category", name.clone(), seen)?;
        self.categories.push(Category { origin: row.origin, name, normal_side });
        Some(())
    }

    /// Returns the index of the account that a cell names, which is added if it is new.
    fn account(&mut self, row: &mut Row<'_>, column: &'static str) -> Option<usize> {
        let name = row.name(column, EXTERNAL_ID_BYTES_MAX)?;
        let index = self.names.entry(name).or_insert_with_key(|name| {
            self.accounts.push(Account {
                origin: row.origin,
                name: name.clone(),
                is_customer: false,
                key: None,
                category: None,
                opening: None,
                is_incomplete: false,
            });
            self.accounts.len() - 1
        });
        Some(*index)
    }

    fn add_customer(
        &mut self,
        row: &mut Row<'_>,
        keys: &mut HashMap<PublicKey, Origin>,
    ) -> Option<()> {
        let category = row.text("category", CATEGORY_PATH_BYTES_MAX).filter(|it| !it.is_empty());
        let key = match row.cell("public_key") {
            "" => None,
            text => match text.parse().ok().filter(|key| Access::Single(*key).check().is_ok()) {
                Some(key) => check_unique(row, "public_key", key, keys).map(|()| key),
                None => row.reject("public_key", "it is not a public key, such as ed25519:…"),
            },
        };
        let index = self.account(row, "external_id")?;
        let account = self.accounts.get_mut(index)?;
        if account.is_customer {
            return reject_duplicate(row, "external_id", account.origin);
        }
        (account.is_customer, account.key, account.category) = (true, key.map(Box::new), category);
        let name = &account.name;
        let is_id = name.starts_with("kj")
            && (name.parse::<UserId>().is_ok() || name.parse::<WalletId>().is_ok());
        if is_id || name == "treasury" {
            return row
                .reject("external_id", "the Wallets Manager would take it for another party");
        }
        Some(())
    }

    fn add_opening(&mut self, row: &mut Row<'_>) -> Option<()> {
        let date = row.date("date");
        let amount = row.amount("balance");
        let index = self.account(row, "account")?;
        let account = self.accounts.get_mut(index)?;
        if let Some((_, first)) = account.opening {
            return reject_duplicate(row, "account", first);
        }
        account.is_incomplete |= date.zip(amount).is_none();
        account.opening = Some((date?, row.origin));
        self.push(row.origin, index, date?, amount?, OPENING_REFERENCE.to_owned());
        Some(())
    }

    fn add_entry(&mut self, row: &mut Row<'_>, ids: &mut HashMap<String, Origin>) -> Option<()> {
        let date = row.date("date");
        let reference = row.text("reference", REFERENCE_BYTES_MAX);
        let is_transfer = !(row.cell("from").is_empty() && row.cell("to").is_empty());
        let amount = change_of(row).and_then(|amount| match amount.gain() {
            0 if is_transfer => row.reject("amount", "that of a transfer must be above zero"),
            0 if amount.is_zero() => row.reject("amount", "it must not be zero"),
            _ => Some(amount),
        });
        let is_unique = row.text("id", EXTERNAL_ID_BYTES_MAX).and_then(|id| match id.is_empty() {
            true => Some(()),
            false => check_unique(row, "id", id, ids),
        });
        let from = if is_transfer { self.account(row, "from") } else { None };
        let to = self.account(row, if is_transfer { "to" } else { "account" });
        let mut content = is_unique.and(date).zip(amount).zip(reference);
        if is_transfer && !row.cell("account").is_empty() {
            content = row.reject("account", "name either an account, or from and to");
        } else if from.is_some() && from == to {
            content = row.reject("to", "it is the same account as from");
        }
        for (index, is_payer) in [(from, true), (to, false)] {
            let Some((index, account)) =
                index.and_then(|it| Some((it, self.accounts.get_mut(it)?)))
            else {
                continue;
            };
            let Some(((date, amount), reference)) = content.clone() else {
                account.is_incomplete = true;
                continue;
            };
            if let Some((opened, _)) = account.opening.filter(|(opened, _)| date < *opened) {
                let name = &account.name;
                row.reject::<()>(
                    "date",
                    format_args!("the opening balance of {name:?} on {opened} includes it"),
                );
            }
            let change = if is_payer { amount.negated() } else { amount };
            self.push(row.origin, index, date, change, reference);
        }
        Some(())
    }

    fn push(
        &mut self,
        origin: Origin,
        account: usize,
        date: Date,
        change: SignedAmount,
        reference: String,
    ) {
        let (side, amount) = match change.gain() {
            0 => (Side::Debit, Amount(change.loss())),
            gain => (Side::Credit, Amount(gain)),
        };
        if amount != Amount::ZERO {
            let entry = ImportedEntry { date, side, amount, reference };
            self.entries.push(Entry { origin, account, entry });
        }
    }
}

/// Returns an entry's `amount`, or else its `credit` less its `debit`, as a bank's export has them.
fn change_of(row: &mut Row<'_>) -> Option<SignedAmount> {
    if row.cell("debit").is_empty() && row.cell("credit").is_empty() {
        return row.amount("amount");
    }
    if !row.cell("amount").is_empty() {
        return row.reject("amount", "write either an amount, or a debit or credit");
    }
    let [debit, credit] = ["debit", "credit"].map(|column| match row.cell(column) {
        "" => Some(SignedAmount::default()),
        // Some banks put a minus before every debit, and others before a cancelled one.
        _ => match row.amount(column)? {
            amount if amount.loss() == 0 => Some(amount),
            _ => row.reject(column, "a minus is ambiguous here; remove it, or use a signed amount"),
        },
    });
    match (debit?, credit?) {
        (debit, credit) if debit.is_zero() || credit.is_zero() => credit.checked_sub(debit),
        _ => row.reject("credit", "the row has a debit too; if a comma split it, put it in quotes"),
    }
}

fn check_unique<T: Eq + std::hash::Hash>(
    row: &mut Row<'_>,
    column: &str,
    value: T,
    seen: &mut HashMap<T, Origin>,
) -> Option<()> {
    let first = *seen.entry(value).or_insert(row.origin);
    if first == row.origin { Some(()) } else { reject_duplicate(row, column, first) }
}

fn reject_duplicate(row: &mut Row<'_>, column: &str, first: Origin) -> Option<()> {
    let place = row.problems.place(first);
    row.reject(column, format_args!("it is a duplicate of {place}"))
}
