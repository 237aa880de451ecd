//! Filter pushdown for built-in tables: converts predicates on key columns into key ranges.

use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use kanjo_types::record::RowKey;
use kanjo_types::{
    ActionId, BundleId, ClaimId, Hash, NettingId, PendingId, ScheduleId, UserId, WalletId,
};

/// One component of a key: a column and its byte encoding.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyPart {
    pub column: &'static str,
    pub encoding: KeyEncoding,
}

/// The encoding of a column value in a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyEncoding {
    User,
    Wallet,
    Pending,
    Bundle,
    Schedule,
    Action,
    Claim,
    Netting,
    /// 2 bytes, big-endian.
    Number16,
    /// 4 bytes, big-endian.
    Number32,
    /// 8 bytes, big-endian.
    Number64,
}

/// An inclusive range of keys.
pub(crate) type Range = (RowKey, RowKey);

/// Maximum number of ranges per scan. A filter that would produce more is not pushed down.
const RANGES_MAX: usize = 1_024;

/// The key ranges that a statement's filters select.
#[derive(Debug, Clone)]
pub(crate) struct KeyRanges {
    /// Sorted and non-overlapping.
    pub ranges: Vec<Range>,
    /// For each filter, whether the ranges apply it exactly.
    pub exact: Vec<bool>,
}

/// A predicate on one key column, over encoded values.
enum ColumnPredicate {
    /// The column equals one of these values.
    OneOf(Vec<Vec<u8>>),
    /// The column lies in this inclusive range.
    Between(Vec<u8>, Vec<u8>),
}

/// Parses an id in canonical form only. Columns compare as text, so other spellings match no row.
fn id<T: std::str::FromStr + ToString>(text: &str, bytes: impl Fn(T) -> [u8; 16]) -> Vec<Vec<u8>> {
    let parsed = text.parse::<T>().ok().filter(|id| id.to_string() == text);
    parsed.map(|id| bytes(id).to_vec()).into_iter().collect()
}

impl KeyEncoding {
    /// Encodes a value. Returns an empty list if no row can have it, or `None` if it has the wrong
    /// type.
    fn bytes(self, value: &ScalarValue) -> Option<Vec<Vec<u8>>> {
        match self {
            Self::Number16 | Self::Number32 | Self::Number64 => {
                let ScalarValue::Int64(Some(number)) = value else { return None };
                Some(self.number(i128::from(*number)).into_iter().collect())
            }
            _ => {
                let text = value.try_as_str()??;
                Some(match self {
                    Self::User => id(text, |id: UserId| id.0),
                    Self::Wallet => id(text, |id: WalletId| id.0),
                    Self::Pending => id(text, |id: PendingId| id.0),
                    Self::Bundle => id(text, |id: BundleId| id.0),
                    Self::Schedule => id(text, |id: ScheduleId| id.0),
                    Self::Action => id(text, |id: ActionId| id.0),
                    Self::Claim => id(text, |id: ClaimId| id.0),
                    Self::Netting => id(text, |id: NettingId| id.0),
                    Self::Number16 | Self::Number32 | Self::Number64 => Vec::new(),
                })
            }
        }
    }

    fn number(self, number: i128) -> Option<Vec<u8>> {
        match self {
            Self::Number16 => Some(u16::try_from(number).ok()?.to_be_bytes().to_vec()),
            Self::Number32 => Some(u32::try_from(number).ok()?.to_be_bytes().to_vec()),
            Self::Number64 => Some(u64::try_from(number).ok()?.to_be_bytes().to_vec()),
            _ => None,
        }
    }

    fn number_max(self) -> i128 {
        match self {
            Self::Number16 => i128::from(u16::MAX),
            Self::Number32 => i128::from(u32::MAX),
            _ => i128::from(u64::MAX),
        }
    }

    /// Converts a comparison with a literal. Only numbers support ranges, because the text of an id
    /// does not sort like its bytes.
    fn comparison(self, operator: Operator, value: &ScalarValue) -> Option<ColumnPredicate> {
        if operator == Operator::Eq {
            return Some(ColumnPredicate::OneOf(self.bytes(value)?));
        }
        let ScalarValue::Int64(Some(number)) = value else { return None };
        if !matches!(self, Self::Number16 | Self::Number32 | Self::Number64) {
            return None;
        }
        let number = i128::from(*number);
        let (low, high) = match operator {
            Operator::Gt => (number + 1, self.number_max()),
            Operator::GtEq => (number, self.number_max()),
            Operator::Lt => (0, number - 1),
            Operator::LtEq => (0, number),
            _ => return None,
        };
        let (low, high) = (low.max(0), high.min(self.number_max()));
        let none = ColumnPredicate::OneOf(Vec::new());
        if low > high {
            return Some(none);
        }
        Some(ColumnPredicate::Between(self.number(low)?, self.number(high)?))
    }
}

pub(crate) fn column_of(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Column(column) => Some(column),
        _ => None,
    }
}

pub(crate) fn literal_of(expr: &Expr) -> Option<&ScalarValue> {
    match expr {
        Expr::Literal(value, _) => Some(value),
        _ => None,
    }
}

/// Extracts the predicate from `filter`, if it involves only the column of `part`.
fn predicate(filter: &Expr, part: KeyPart) -> Option<ColumnPredicate> {
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            match (predicate(left, part)?, predicate(right, part)?) {
                (ColumnPredicate::OneOf(mut left), ColumnPredicate::OneOf(right)) => {
                    left.extend(right);
                    Some(ColumnPredicate::OneOf(left))
                }
                _ => None,
            }
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let (column, op, value) = match (column_of(left), literal_of(right)) {
                (Some(column), Some(value)) => (column, *op, value),
                _ => (column_of(right)?, op.swap()?, literal_of(left)?),
            };
            if column.name != part.column {
                return None;
            }
            part.encoding.comparison(op, value)
        }
        Expr::InList(list) if !list.negated => {
            if column_of(&list.expr)?.name != part.column {
                return None;
            }
            let mut all = Vec::new();
            for item in &list.list {
                all.extend(part.encoding.bytes(literal_of(item)?)?);
            }
            Some(ColumnPredicate::OneOf(all))
        }
        _ => None,
    }
}

fn padded(bytes: &[u8], fill: u8) -> RowKey {
    let mut key = [fill; 32];
    key.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
    RowKey(Hash(key))
}

fn intersect(low: RowKey, high: RowKey, range: &Range) -> Option<Range> {
    let (low, high) = (low.max(range.0), high.min(range.1));
    (low <= high).then_some((low, high))
}

/// Returns the key ranges that satisfy all `filters`.
pub(crate) fn ranges(filters: &[&Expr], parts: &[KeyPart]) -> KeyRanges {
    let mut exact = vec![false; filters.len()];
    let mut ranges: Vec<Range> = vec![(RowKey::MIN, RowKey::MAX)];
    // The key prefixes that are fully determined so far.
    let mut prefixes: Vec<Vec<u8>> = vec![Vec::new()];
    for part in parts {
        let mut longer: Option<Vec<Vec<u8>>> = None;
        for (filter, exact) in filters.iter().zip(&mut exact) {
            let Some(predicate) = predicate(filter, *part) else { continue };
            let is_exact = matches!(predicate, ColumnPredicate::OneOf(_));
            let spans: Vec<(Vec<u8>, Vec<u8>)> = match predicate {
                ColumnPredicate::OneOf(values) => {
                    values.into_iter().map(|value| (value.clone(), value)).collect()
                }
                ColumnPredicate::Between(low, high) => vec![(low, high)],
            };
            let Some(new) = narrow(&prefixes, &spans, &ranges) else { continue };
            ranges = new;
            *exact = true;
            if is_exact && longer.is_none() {
                let with = |prefix: &Vec<u8>, value: &Vec<u8>| [&prefix[..], &value[..]].concat();
                let all = prefixes
                    .iter()
                    .flat_map(|prefix| spans.iter().map(move |(value, _)| with(prefix, value)));
                longer = Some(all.collect());
            }
        }
        match longer {
            Some(longer) => prefixes = longer,
            None => break,
        }
    }
    KeyRanges { ranges, exact }
}

/// Intersects `ranges` with the keys whose next component lies in one of `spans`. Returns `None` if
/// that gives too many ranges.
fn narrow(
    prefixes: &[Vec<u8>],
    spans: &[(Vec<u8>, Vec<u8>)],
    ranges: &[Range],
) -> Option<Vec<Range>> {
    if prefixes.len().checked_mul(spans.len())?.checked_mul(ranges.len())? > RANGES_MAX * 8 {
        return None;
    }
    let mut left = Vec::new();
    for prefix in prefixes {
        for (low, high) in spans {
            let low = padded(&[&prefix[..], &low[..]].concat(), 0);
            let high = padded(&[&prefix[..], &high[..]].concat(), 0xff);
            left.extend(ranges.iter().filter_map(|range| intersect(low, high, range)));
        }
    }
    left.sort_unstable();
    left.dedup();
    (left.len() <= RANGES_MAX).then_some(left)
}
