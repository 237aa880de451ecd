//! The category of a wallet at a point in the past: that of its classification or, without one, of
//! its label or its owner's.
//!
//! Most rows have not changed since, and are resolved under the ledger's lock. The others are
//! looked up in their history afterwards.

use crate::persist::blocks::HistoryError;
use crate::query::history::BlockCursor;
use kanjo_api::history::{LinkedVersion, VersionLink, walk_back};
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::Row as _;
use kanjo_types::books::BooksRecord;
use kanjo_types::label::LabelSubject;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey};
use kanjo_types::stored::Location;
use kanjo_types::{Date, Record, Table, TokenId, UserId, WalletId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Number of label categories that are told apart. Users choose them, so there is no other bound.
const LABELS_MAX: usize = 10_000;
/// The category of the labels beyond [`LABELS_MAX`].
const OTHER_LABELS: &str = "(other)";

pub(crate) fn books_of(ledger: &Ledger, token: TokenId) -> Option<&BooksRecord> {
    BooksRecord::from_record(&ledger.auxiliary(Table::Books).get(&RowKey::token(token))?.record)
}

/// Where a wallet is in the trial balance.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Category {
    /// Its category in the chart, if it is classified.
    pub classified: Option<Arc<str>>,
    /// Otherwise, the category of its label.
    pub(crate) label: Option<Arc<str>>,
}

/// A category, or the rows in whose history it is, in order of precedence.
pub enum Lookup {
    /// The current rows determine the category.
    Known(Category),
    /// Earlier versions of these rows must be read from the log.
    Earlier(Vec<(Table, RowKey, Location)>),
}

/// Finds the categories of one token's wallets.
pub struct Categories {
    token: TokenId,
    /// The last block whose classifications count.
    height: u64,
    /// The last date whose classifications count.
    date: Option<Date>,
    /// The first block whose labels do not count. They cannot be back-dated. With 0, they are not
    /// looked at.
    labels_before: u64,
    chart: BTreeSet<Arc<str>>,
    labels: BTreeSet<Arc<str>>,
}

fn intern(names: &mut BTreeSet<Arc<str>>, name: &str) -> Arc<str> {
    names.get(name).cloned().unwrap_or_else(|| {
        let name = Arc::<str>::from(name);
        names.insert(name.clone());
        name
    })
}

impl Categories {
    /// Begins the lookups for one token, as of a height and optionally a date.
    pub fn new(token: TokenId, (height, date): (u64, Option<Date>), labels_before: u64) -> Self {
        Self { token, height, date, labels_before, chart: BTreeSet::new(), labels: BTreeSet::new() }
    }

    fn counts(&self, record: &Record, height: u64) -> bool {
        if let Record::Classification(it) = record {
            return height <= self.height && self.date.is_none_or(|date| it.since <= date);
        }
        height < self.labels_before
    }

    fn category_in(&mut self, record: &Record) -> Option<Category> {
        if let Record::Classification(it) = record {
            return Some(Category {
                classified: Some(intern(&mut self.chart, &it.category)),
                label: None,
            });
        }
        let Record::Label(label) = record else { return None };
        let name = label.category.as_deref()?;
        let has_line = self.labels.len() < LABELS_MAX || self.labels.contains(name);
        let label = Some(intern(&mut self.labels, if has_line { name } else { OTHER_LABELS }));
        Some(Category { classified: None, label })
    }

    /// Looks a wallet up in the current rows.
    pub fn look_up(&mut self, ledger: &Ledger, wallet: WalletId, owner: UserId) -> Lookup {
        let keys = [
            (Table::Classifications, RowKey::wallet_state(wallet, self.token)),
            (Table::Labels, RowKey::label(LabelSubject::Wallet(wallet))),
            (Table::Labels, RowKey::label(LabelSubject::User(owner))),
        ];
        let mut earlier = Vec::new();
        let has_labels = self.labels_before > 0;
        for (table, key) in keys.into_iter().filter(|it| has_labels || it.0 != Table::Labels) {
            let rows = Some(ledger.auxiliary(table)).filter(|rows| !rows.is_empty());
            let Some(row) = rows.and_then(|rows| rows.get(&key)) else { continue };
            let counts = self.counts(&row.record, row.location().height);
            if counts && earlier.is_empty() {
                if let Some(category) = self.category_in(&row.record) {
                    return Lookup::Known(category);
                }
            } else if counts || row.record.version() > 1 {
                earlier.push((table, key, row.location()));
            }
        }
        if earlier.is_empty() {
            Lookup::Known(Category::default())
        } else {
            Lookup::Earlier(earlier)
        }
    }

    /// Completes a look-up. The versions that it names must be final.
    pub fn resolve(
        &mut self,
        cursor: &mut BlockCursor<'_>,
        lookup: Lookup,
    ) -> Result<Category, HistoryError> {
        let rows = match lookup {
            Lookup::Known(category) => return Ok(category),
            Lookup::Earlier(rows) => rows,
        };
        for (table, key, at) in rows {
            let counts = |it: &LinkedVersion| self.counts(&it.view.record, it.view.height);
            let found =
                walk_back(VersionLink::new(table, key, at), |it| cursor.version(it), counts)?;
            if let Some(category) = found.and_then(|it| self.category_in(&it.view.record)) {
                return Ok(category);
            }
        }
        Ok(Category::default())
    }
}
