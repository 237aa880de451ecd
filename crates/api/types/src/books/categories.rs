//! The category of a wallet at a point in the past: that of its classification or, without one, of
//! its label or its owner's.
//!
//! Most rows have not changed since, and are resolved from the current rows. The others are
//! looked up in their history afterwards. A classification repeats the one before it, so that no
//! block from before the point is needed.

use crate::history::{LinkedVersion, VersionLink, walk_back};
use kanjo_types::label::LabelSubject;
use kanjo_types::record::RowKey;
use kanjo_types::stored::Location;
use kanjo_types::{Date, Record, Table, TokenId, UserId, WalletId};
use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Number of label categories that are told apart. Users choose them, so there is no other bound.
const LABELS_MAX: usize = 10_000;
/// The category of the labels beyond [`LABELS_MAX`].
const OTHER_LABELS: &str = "(other)";
/// The category of an optional label whose version is pruned.
const UNKNOWN_LABEL: &str = "(unknown)";

/// Where a wallet is in the trial balance.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Category {
    /// Its category in the chart, if it is classified.
    pub classified: Option<Arc<str>>,
    /// Otherwise, the category of its label.
    pub(super) label: Option<Arc<str>>,
}

/// What the current rows say about a wallet's category.
pub struct Lookup {
    /// The rows whose earlier versions may have it, in order of precedence.
    pub earlier: Vec<VersionLink>,
    /// The category if none of those does.
    otherwise: Category,
}

impl Lookup {
    /// Returns the category if no earlier version is needed.
    #[must_use]
    pub fn known(&self) -> Option<&Category> {
        self.earlier.is_empty().then_some(&self.otherwise)
    }
}

/// The versions of labels that count. They cannot be back-dated. The default is none.
#[derive(Clone, Copy, Debug, Default)]
pub struct LabelCutoff {
    /// Those of earlier blocks count.
    pub(super) height: u64,
    /// Below this height, a version is from another ledger, and older than its block.
    pub(super) carried_until: u64,
    /// Such a version counts if it is older than this.
    pub(super) time_ms: u64,
}

/// Finds the categories of one token's wallets.
pub struct Categories {
    token: TokenId,
    /// The last block whose classifications count.
    height: u64,
    /// The last date whose classifications count.
    date: Option<Date>,
    labels_until: LabelCutoff,
    /// Whether labels only subdivide a category of the books, which is right without them.
    pub(super) are_labels_optional: bool,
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
    #[must_use]
    pub fn new(token: TokenId, height: u64, date: Option<Date>, labels_until: LabelCutoff) -> Self {
        Self {
            token,
            height,
            date,
            labels_until,
            are_labels_optional: false,
            chart: BTreeSet::new(),
            labels: BTreeSet::new(),
        }
    }

    fn counts(&self, record: &Record, height: u64) -> bool {
        if let Record::Classification(it) = record {
            return height <= self.height && self.date.is_none_or(|date| it.since <= date);
        }
        height < self.labels_until.height
    }

    fn counts_version(&self, LinkedVersion { view, .. }: &LinkedVersion) -> bool {
        let LabelCutoff { carried_until, time_ms, .. } = self.labels_until;
        let is_carried = matches!(view.record, Record::Label(_)) && view.height < carried_until;
        self.counts(&view.record, view.height) || is_carried && view.time_ms < time_ms
    }

    /// Returns whether a label has a category that counts or not by a time that only the log has.
    fn needs_time(&self, record: &Record, height: u64) -> bool {
        let has_category = matches!(record, Record::Label(it) if it.category.is_some());
        has_category && height < self.labels_until.carried_until
    }

    /// Returns the category that a classification has replaced, if that one counts.
    fn replaced_in<'v>(&self, version: &'v LinkedVersion) -> Option<&'v str> {
        let Record::Classification(it) = &version.view.record else { return None };
        let replaced = it.replaced.as_ref()?;
        let counts = version.previous?.at.height <= self.height
            && self.date.is_none_or(|date| replaced.since <= date);
        counts.then_some(&replaced.category)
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

    /// Looks a wallet up with `current`, which returns a row's newest version and its location.
    /// The `owner` may be left out if the ledger has no labels.
    ///
    /// # Errors
    /// Fails if `current` does.
    pub fn look_up<R: Borrow<Record>, E>(
        &mut self,
        wallet: WalletId,
        owner: Option<UserId>,
        mut current: impl FnMut(Table, RowKey) -> Result<Option<(R, Location)>, E>,
    ) -> Result<Lookup, E> {
        let classification = (Table::Classifications, RowKey::wallet_state(wallet, self.token));
        let subjects = [Some(LabelSubject::Wallet(wallet)), owner.map(LabelSubject::User)];
        let has_labels = self.labels_until.height.max(self.labels_until.carried_until) > 0;
        let subjects = subjects.into_iter().flatten().filter(|_| has_labels);
        let labels = subjects.map(|subject| (Table::Labels, RowKey::label(subject)));
        let mut earlier = Vec::new();
        for (table, key) in std::iter::once(classification).chain(labels) {
            let Some((record, at)) = current(table, key)? else { continue };
            let record = record.borrow();
            if self.counts(record, at.height) {
                if let Some(otherwise) = self.category_in(record) {
                    return Ok(Lookup { earlier, otherwise });
                }
            } else if record.version() > 1 || self.needs_time(record, at.height) {
                earlier.push(VersionLink::new(table, key, at));
            }
        }
        Ok(Lookup { earlier, otherwise: Category::default() })
    }

    /// Completes a look-up. The versions that it names must be final.
    ///
    /// # Errors
    /// Fails if `read` does.
    pub fn resolve<E>(
        &mut self,
        lookup: Lookup,
        mut read: impl FnMut(VersionLink) -> Result<LinkedVersion, E>,
    ) -> Result<Category, E> {
        for newest in lookup.earlier {
            let counts = |it: &LinkedVersion| self.counts_version(it);
            let is_wanted = |it: &LinkedVersion| counts(it) || self.replaced_in(it).is_some();
            let found = match walk_back(newest, &mut read, is_wanted) {
                Err(_) if newest.table == Table::Labels && self.are_labels_optional => {
                    let label = Some(intern(&mut self.labels, UNKNOWN_LABEL));
                    return Ok(Category { classified: None, label });
                }
                found => found?,
            };
            let Some(found) = found else { continue };
            if let Some(replaced) = self.replaced_in(&found).filter(|_| !counts(&found)) {
                let classified = Some(intern(&mut self.chart, replaced));
                return Ok(Category { classified, label: None });
            }
            if let Some(category) = self.category_in(&found.view.record) {
                return Ok(category);
            }
        }
        Ok(lookup.otherwise)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;
    use kanjo_types::label::LabelRecord;
    use kanjo_types::record::auxiliary::Links;
    use std::collections::BTreeMap;
    use std::convert::Infallible;

    const WALLET: WalletId = WalletId([1; 16]);
    const OWNER: UserId = UserId([2; 16]);
    const BEFORE_6: LabelCutoff = LabelCutoff { height: 6, carried_until: 0, time_ms: 0 };

    fn label(subject: LabelSubject, version: u64, category: &str) -> Record {
        Record::Label(Box::new(LabelRecord {
            subject,
            links: Links { version, previous: Hash::ZERO, transaction: Hash::ZERO },
            namespace: OWNER,
            external_id: None,
            category: Some(category.to_owned()),
            metadata: BTreeMap::new(),
        }))
    }

    /// Looks the wallet up among rows, each with the height at which it was written.
    fn look_up(categories: &mut Categories, rows: &[(Record, u64)]) -> Lookup {
        let Ok(lookup) = categories.look_up(WALLET, Some(OWNER), |table, key| {
            let row = rows.iter().find(|(it, _)| it.table_and_key() == Some((table, key)));
            Ok::<_, Infallible>(
                row.map(|(it, height)| (it, Location { height: *height, position: 0 })),
            )
        });
        lookup
    }

    #[test]
    fn labels_beyond_the_limit_share_a_category() {
        let mut categories = Categories::new(TokenId(1), 5, None, BEFORE_6);
        let mut label_of = |number: usize| {
            let row = label(LabelSubject::Wallet(WALLET), 1, &number.to_string());
            look_up(&mut categories, &[(row, 1)]).known().unwrap().label.clone().unwrap()
        };
        (0..LABELS_MAX).for_each(|number| assert_eq!(*label_of(number), number.to_string()));
        assert_eq!(&*label_of(LABELS_MAX), OTHER_LABELS);
        assert_eq!(&*label_of(7), "7");
    }

    #[test]
    fn a_current_row_that_counts_is_not_read_from_the_log() {
        let rows = [
            (label(LabelSubject::Wallet(WALLET), 2, "later"), 9),
            (label(LabelSubject::User(OWNER), 1, "retail"), 1),
        ];
        let lookup = look_up(&mut Categories::new(TokenId(1), 5, None, BEFORE_6), &rows);
        assert_eq!(lookup.earlier.iter().map(|it| it.at.height).collect::<Vec<_>>(), [9]);
        assert_eq!(lookup.otherwise.label.as_deref(), Some("retail"));
    }
}
