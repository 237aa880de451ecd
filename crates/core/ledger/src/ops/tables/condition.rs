//! Conditions on user-defined tables: optimistic concurrency control over the rows that the
//! transaction's author has read.

use super::{READ_ROWS_MAX, live};
use crate::execute::OperationResult;
use crate::execute::work::{ROW_SCANNED, WorkBudget};
use crate::ledger::Ledger;
use crate::state::table::Row as _;
use kanjo_types::money::Condition;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::row::{RANGE_ROWS_MAX, range_digest, relation_bounds};
use kanjo_types::{Hash, RelationId};

impl Ledger {
    /// Checks a condition on user-defined tables. Fails for any other kind of condition.
    pub(crate) fn require_rows(&mut self, condition: &Condition) -> OperationResult {
        let (holds, otherwise) = match *condition {
            Condition::RelationIs { relation, hash } => {
                (self.relation_before(relation) == hash, ResultCode::DefinitionChanged)
            }
            Condition::RowIs { relation, key, hash } => {
                self.check_table(relation)?;
                let (first, last) = relation_bounds(relation);
                let row = self.row_before(key).filter(|_| (first..=last).contains(&key));
                let found = row.map_or(Hash::ZERO, |row| row.hash());
                (found == hash, ResultCode::RowChanged)
            }
            Condition::RangeIs { relation, from, to, digest } => {
                self.check_table(relation)?;
                (self.digest_of(relation, from, to)? == digest, ResultCode::RowChanged)
            }
            _ => return Err(ResultCode::NotPermitted),
        };
        if holds { Ok(()) } else { Err(otherwise) }
    }

    fn check_table(&self, relation: RelationId) -> OperationResult {
        let record = self.current_relation(relation).ok_or(ResultCode::NoSuchRelation)?;
        record.table().map(|_| ()).ok_or(ResultCode::NotATable)
    }

    fn digest_of(
        &mut self,
        relation: RelationId,
        from: RowKey,
        to: RowKey,
    ) -> Result<Hash, ResultCode> {
        let limit = READ_ROWS_MAX.saturating_sub(self.write_set.relations.read) + 1;
        let work = &self.write_set.work;
        let (digest, scanned) = self.digest_within(relation, (from, to), limit, work);
        self.write_set.relations.read(scanned)?;
        digest
    }

    /// Returns the digest that [`Condition::RangeIs`] must carry for the current rows of the range.
    ///
    /// # Errors
    /// [`ResultCode::LimitExceeded`] if the range has more than [`RANGE_ROWS_MAX`] live rows, or
    /// [`ResultCode::WorkLimit`] if it has too many deleted ones.
    pub fn range_digest(
        &self,
        relation: RelationId,
        from: RowKey,
        to: RowKey,
    ) -> Result<Hash, ResultCode> {
        self.digest_within(relation, (from, to), usize::MAX, &WorkBudget::default()).0
    }

    /// Returns the digest of a range, scanning at most `limit` rows, and the number of rows
    /// scanned.
    fn digest_within(
        &self,
        relation: RelationId,
        (from, to): (RowKey, RowKey),
        limit: usize,
        work: &WorkBudget,
    ) -> (Result<Hash, ResultCode>, usize) {
        let mut scanned = 0usize;
        let rows = self.rows_between(relation, from, to).take(limit).inspect(|_| scanned += 1);
        let rows = rows.take_while(|_| work.charge(ROW_SCANNED).is_ok());
        let found = rows.filter(|row| live(&row.record).is_some());
        let found: Vec<_> = found.take(RANGE_ROWS_MAX + 1).map(|row| (row.key, row.hash)).collect();
        if let Err(code) = work.check() {
            return (Err(code), scanned);
        }
        if found.len() > RANGE_ROWS_MAX {
            return (Err(ResultCode::LimitExceeded), scanned);
        }
        (Ok(range_digest(found.into_iter())), scanned)
    }
}
