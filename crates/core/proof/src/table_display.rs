//! Human-readable display of verified rows of user-defined tables. Column names come from the table
//! definition in the same proof.

use crate::display::{MoneyFormat, RecordLine};
use crate::ranges::{PrimaryKeyFilter, VerifiedRange};
use crate::utc::{Utc, UtcDate};
use kanjo_types::record::Record;
use kanjo_types::relation::{ColumnState, ColumnType, Definition, RelationRecord};
use kanjo_types::row::{
    DAY_MICROSECONDS, RowRecord, Value, ordered_key, relation_bounds, relation_of_key,
};
use kanjo_types::{RelationId, Table};
use std::fmt::{self, Display, Formatter};

/// Longer text values are truncated. The JSON form contains them in full.
const TEXT_SHOWN_MAX: usize = 100;
/// Maximum number of rows listed. Further rows are only counted.
const ROWS_SHOWN_MAX: usize = 20;

/// Displays the ranges verified at one header.
pub(crate) struct RangesDisplay<'a>(pub &'a [VerifiedRange], pub MoneyFormat<'a>);

impl Display for RangesDisplay<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        // Definitions only supply column names, so they are shown only if the proof has no table
        // rows.
        let has_rows = self.0.iter().any(|list| list.table == Table::Rows);
        let shown = self.0.iter().filter(|list| !has_rows || list.table != Table::Relations);
        for (number, list) in shown.enumerate() {
            if number > 0 {
                writeln!(f)?;
            }
            match self.definition(relation_of_key(list.from)) {
                Some((relation, table)) if list.table == Table::Rows => {
                    write_rows(f, list, relation, table)?;
                }
                _ => {
                    let (count, table) = (list.records.len(), list.table);
                    write!(f, "{count} rows of {table:?} from {} to {}", list.from.0, list.to.0)?;
                    write_all(f, list.records.iter().map(|it| RecordLine(it, self.1)))?;
                }
            }
        }
        Ok(())
    }
}

impl RangesDisplay<'_> {
    fn definition(&self, number: RelationId) -> Option<(&RelationRecord, &Definition)> {
        let mut relations = self.0.iter().flat_map(|list| &list.records);
        relations.find_map(|record| match record {
            Record::Relation(relation) if relation.number == number => {
                Some((relation.as_ref(), relation.table()?))
            }
            _ => None,
        })
    }
}

fn write_all<T: Display>(
    f: &mut Formatter<'_>,
    lines: impl ExactSizeIterator<Item = T>,
) -> fmt::Result {
    let count = lines.len();
    for line in lines.take(ROWS_SHOWN_MAX) {
        write!(f, "\n  {line}")?;
    }
    match count.saturating_sub(ROWS_SHOWN_MAX) {
        0 => Ok(()),
        rest => write!(f, "\n  … and {rest} more"),
    }
}

fn write_rows(
    f: &mut Formatter<'_>,
    list: &VerifiedRange,
    relation: &RelationRecord,
    table: &Definition,
) -> fmt::Result {
    let name = match relation.schema.as_str() {
        "public" => relation.name.clone(),
        schema => format!("{schema}.{}", relation.name),
    };
    let rows = list.records.iter().filter_map(|record| match record {
        Record::Row(row) => Some((row.as_ref(), row.visible(relation)?)),
        _ => None,
    });
    // Near its ends, the key range can include rows that merely share a key prefix.
    let rows = rows.filter(|(_, values)| matches_filter(list.filter.as_ref(), table, values));
    let rows: Vec<RowLine<'_>> = rows.map(|(row, values)| RowLine { row, values, table }).collect();
    match (&list.filter, rows.as_slice()) {
        (Some(PrimaryKeyFilter::Key(key)), []) => {
            write!(f, "there is no row of table {name} with {}", KeyLine(key, table))
        }
        (Some(PrimaryKeyFilter::Key(_)), [row]) => {
            write!(f, "row of table {name}: {row} is current")
        }
        (Some(PrimaryKeyFilter::Between(from, to)), _) => {
            let (count, from, to) = (rows.len(), KeyLine(from, table), KeyLine(to, table));
            write!(f, "{count} rows of table {name} from {from} to {to}, none left out")?;
            write_all(f, rows.iter())
        }
        _ if (list.from, list.to) == relation_bounds(relation.number) => {
            write!(f, "all {} rows of table {name}", rows.len())?;
            write_all(f, rows.iter())
        }
        _ => {
            let (count, from, to) = (rows.len(), list.from.0, list.to.0);
            write!(f, "{count} rows of table {name} with keys from {from} to {to}")?;
            write_all(f, rows.iter())
        }
    }?;
    // The proof has only the present definition, so it cannot show that no column was renamed.
    if relation.links.version > 1 && !rows.is_empty() {
        write!(f, "\n  The table has been altered. Its columns may have had other names before.")?;
    }
    Ok(())
}

/// Returns whether the row matches the primary key filter.
fn matches_filter(filter: Option<&PrimaryKeyFilter>, table: &Definition, values: &[Value]) -> bool {
    let Some(PrimaryKeyFilter::Between(from, to)) = filter else { return true };
    let key = table.key.iter().map(|at| table.value(values, *at));
    let keys = (ordered_key(key), ordered_key(from), ordered_key(to));
    let (Some(key), Some(from), Some(to)) = keys else { return true };
    key >= from && (key <= to || key.starts_with(&to))
}

/// Displays a row with its column names. It marks the values that the version does not hold, and
/// those that the table no longer shows.
struct RowLine<'a> {
    row: &'a RowRecord,
    values: &'a [Value],
    table: &'a Definition,
}

impl Display for RowLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut comma = "";
        for (at, column) in (0..).zip(&self.table.columns) {
            let written = self.values.get(usize::from(at));
            let remark = match (column.state, written) {
                (ColumnState::Hidden, _) | (ColumnState::Dropped, None | Some(Value::Null)) => {
                    continue;
                }
                (ColumnState::Dropped, Some(_)) => " (written, but its column was dropped)",
                (ColumnState::Visible, None) => " (not written: the default of a later column)",
                (ColumnState::Visible, Some(_)) => "",
            };
            let value = ValueDisplay(self.table.value(self.values, at), column.kind);
            write!(f, "{comma}{} = {value}{remark}", column.name)?;
            comma = ", ";
        }
        write!(f, " (version {})", self.row.links.version)
    }
}

/// Displays the leading values of a primary key.
struct KeyLine<'a>(&'a [Value], &'a Definition);

impl Display for KeyLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let columns = self.1.key.iter().filter_map(|at| self.1.columns.get(usize::from(*at)));
        for (number, (value, column)) in self.0.iter().zip(columns).enumerate() {
            let comma = if number == 0 { "" } else { ", " };
            write!(f, "{comma}{} = {}", column.name, ValueDisplay(value, column.kind))?;
        }
        Ok(())
    }
}

/// Displays a column value.
struct ValueDisplay<'a>(&'a Value, ColumnType);

impl Display for ValueDisplay<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::Null => write!(f, "null"),
            Value::Boolean(value) => write!(f, "{value}"),
            Value::Integer(value) => write!(f, "{value}"),
            Value::Numeric(digits) => write!(f, "{}", digits.escape_default()),
            Value::Float(bits) => write!(f, "{:?}", f64::from_bits(*bits)),
            Value::Text(text) | Value::Json(text) => write_text(f, text),
            Value::Bytes(bytes) => {
                let shown = bytes.get(..TEXT_SHOWN_MAX / 2).unwrap_or(bytes);
                write!(f, "\\x")?;
                shown.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
                write!(f, "{}", if shown.len() < bytes.len() { "…" } else { "" })
            }
            Value::Uuid(bytes) => {
                for (at, byte) in bytes.iter().enumerate() {
                    let dash = if matches!(at, 4 | 6 | 8 | 10) { "-" } else { "" };
                    write!(f, "{dash}{byte:02x}")?;
                }
                Ok(())
            }
            Value::Date(i32::MIN) | Value::Timestamp(i64::MIN) => write!(f, "-infinity"),
            Value::Date(i32::MAX) | Value::Timestamp(i64::MAX) => write!(f, "infinity"),
            Value::Time(micros) => write_time(f, *micros),
            Value::Interval { months, days, micros } => {
                write!(f, "{months} months {days} days ")?;
                write_time(f, *micros)
            }
            Value::Array(array) => {
                write!(f, "[")?;
                for (number, element) in array.0.iter().take(ROWS_SHOWN_MAX).enumerate() {
                    write!(f, "{}{}", if number == 0 { "" } else { ", " }, Self(element, self.1))?;
                }
                write!(f, "{}]", if array.0.len() > ROWS_SHOWN_MAX { ", …" } else { "" })
            }
            Value::Date(days) => write!(f, "{}", UtcDate(i64::from(*days))),
            Value::Timestamp(micros) if matches!(self.1, ColumnType::Timestamp(_)) => {
                write!(f, "{} ", UtcDate(micros.div_euclid(DAY_MICROSECONDS)))?;
                write_time(f, micros.rem_euclid(DAY_MICROSECONDS))
            }
            Value::Timestamp(time_us) => match u64::try_from(*time_us) {
                Ok(time_us) => write!(f, "{}", Utc(time_us / 1_000)),
                Err(_) => write!(f, "{}", UtcDate(time_us.div_euclid(DAY_MICROSECONDS))),
            },
        }
    }
}

fn write_time(f: &mut Formatter<'_>, micros: i64) -> fmt::Result {
    let (sign, micros) = (if micros < 0 { "-" } else { "" }, micros.unsigned_abs());
    let (seconds, fraction) = (micros / 1_000_000, micros % 1_000_000);
    write!(
        f,
        "{sign}{:02}:{:02}:{:02}.{fraction:06}",
        seconds / 3_600,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// Writes quoted text with control characters escaped, so that a value cannot spoof other output.
fn write_text(f: &mut Formatter<'_>, text: &str) -> fmt::Result {
    write!(f, "'")?;
    let mut chars = text.chars();
    for ch in chars.by_ref().take(TEXT_SHOWN_MAX) {
        match ch {
            '\'' => write!(f, "''")?,
            ch if ch.is_control() => write!(f, "{}", ch.escape_default())?,
            ch => write!(f, "{ch}")?,
        }
    }
    write!(f, "{}'", if chars.next().is_some() { "…" } else { "" })
}
