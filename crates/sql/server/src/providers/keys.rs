//! The keys of the built-in tables: converts values of their columns into ranges of row keys.

use kanjo_sql_engine::catalog::KeyRange;
use kanjo_sql_types::Datum;
use kanjo_types::bridge::BridgeDirection;
use kanjo_types::label::LabelSubject;
use kanjo_types::record::RowKey;
use kanjo_types::{
    ActionId, Address, BridgeId, BundleId, ClaimId, ClientId, Hash, NettingId, PaymentRequestId,
    PendingId, ScheduleId, UserId, WalletId,
};
use std::ops::Bound;
use std::str::FromStr;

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
    PaymentRequest,
    Netting,
    Client,
    /// The part of a client id that the key of a binding has.
    ClientPrefix,
    /// A user or a wallet.
    LabelSubject,
    Payment,
    Bridge,
    /// The direction of a transfer over a bridge.
    Direction,
    /// An address, as the key of its EVM account.
    Account,
    /// An address, as the first half of a storage key.
    Address,
    /// A word, as the second half of a storage key.
    Slot,
    /// `0x` and 64 hexadecimal digits.
    Word,
    /// 2 bytes, big-endian.
    Number16,
    /// 4 bytes, big-endian.
    Number32,
    /// 8 bytes, big-endian.
    Number64,
}

/// An inclusive range of keys.
pub(crate) type Range = (RowKey, RowKey);

/// Parses an id in canonical form only. Columns compare as text, so other spellings match no row.
pub(crate) fn id<T: FromStr + ToString>(value: &Datum) -> Option<T> {
    let Datum::Text(text) = value else { return None };
    text.parse::<T>().ok().filter(|id| id.to_string() == **text)
}

fn word(value: &Datum) -> Option<Hash> {
    id(&Datum::Text(id::<String>(value)?.strip_prefix("0x")?.into()))
}

/// Returns the least and the greatest number up to `max` within two bounds, if there is any.
pub(crate) fn numbers(lower: Bound<&Datum>, upper: Bound<&Datum>, max: u64) -> Option<(u64, u64)> {
    let number = |bound, step: i128| match bound {
        Bound::Included(&Datum::Int(number)) => Some(i128::from(number)),
        Bound::Excluded(&Datum::Int(number)) => Some(i128::from(number) + step),
        _ => None,
    };
    let low = number(lower, 1).map_or(0, |low| low.max(0));
    let high = number(upper, -1).map_or(max.into(), |high| high.min(max.into()));
    Some((u64::try_from(low).ok()?, u64::try_from(high).ok()?)).filter(|(low, high)| low <= high)
}

impl KeyEncoding {
    /// Returns the width of a number in bytes, or `None` for an id.
    pub(crate) fn number_bytes(self) -> Option<usize> {
        match self {
            Self::Number16 => Some(2),
            Self::Number32 => Some(4),
            Self::Number64 => Some(8),
            _ => None,
        }
    }

    /// Encodes a value, unless no row can have it.
    fn bytes(self, value: &Datum) -> Option<Vec<u8>> {
        let id = match self {
            Self::User => id::<UserId>(value)?.0,
            Self::Wallet => id::<WalletId>(value)?.0,
            Self::Pending => id::<PendingId>(value)?.0,
            Self::Bundle => id::<BundleId>(value)?.0,
            Self::Schedule => id::<ScheduleId>(value)?.0,
            Self::Action => id::<ActionId>(value)?.0,
            Self::PaymentRequest => id::<PaymentRequestId>(value)?.0,
            Self::Claim => id::<ClaimId>(value)?.0,
            Self::Netting => id::<NettingId>(value)?.0,
            Self::Client => id::<ClientId>(value)?.0,
            Self::Bridge => id::<BridgeId>(value)?.0,
            Self::Direction => {
                let mut both = [BridgeDirection::Outbound, BridgeDirection::Inbound].into_iter();
                let name = id::<String>(value)?;
                return both.find(|it| it.name() == name).map(|it| vec![it as u8]);
            }
            Self::Account => return Some(RowKey::evm_account(id(value)?).0.0.to_vec()),
            Self::Address => *RowKey::evm_account(id(value)?).0.0.first_chunk()?,
            Self::Slot => *RowKey::evm_storage(Address::ZERO, word(value)?).0.0.last_chunk()?,
            Self::Word => return Some(word(value)?.0.to_vec()),
            Self::ClientPrefix => {
                return Some(id::<ClientId>(value)?.0.first_chunk::<12>()?.to_vec());
            }
            Self::LabelSubject => {
                let subject = id(value)
                    .map(LabelSubject::User)
                    .or_else(|| id(value).map(LabelSubject::Wallet));
                return Some(RowKey::label(subject?).0.0.to_vec());
            }
            Self::Payment => return Some(RowKey::refund(id(value)?).0.0.to_vec()),
            Self::Number16 | Self::Number32 | Self::Number64 => {
                let value = Some(value).filter(|value| matches!(value, Datum::Int(_)))?;
                return self
                    .bounds(Bound::Included(value), Bound::Included(value))
                    .map(|[bytes, _]| bytes);
            }
        };
        Some(id.to_vec())
    }

    /// Encodes two bounds as inclusive ones, unless nothing lies between them. Those of an id are
    /// ignored, because its text does not sort like its bytes.
    fn bounds(self, lower: Bound<&Datum>, upper: Bound<&Datum>) -> Option<[Vec<u8>; 2]> {
        let Some(width) = self.number_bytes() else { return Some(Default::default()) };
        let (low, high) = numbers(lower, upper, u64::MAX >> (64 - 8 * width))?;
        Some([low, high].map(|number| number.to_be_bytes().into_iter().skip(8 - width).collect()))
    }
}

fn padded(prefix: &[u8], rest: &[u8], fill: u8) -> RowKey {
    let mut key = [fill; 32];
    key.iter_mut().zip(prefix.iter().chain(rest)).for_each(|(to, from)| *to = *from);
    RowKey(Hash(key))
}

/// Returns the row keys for a range of values, unless it can contain no row.
pub(crate) fn range(parts: &[KeyPart], range: &KeyRange) -> Option<Range> {
    let prefix = parts.iter().zip(&range.prefix).map(|(part, value)| part.encoding.bytes(value));
    let prefix = prefix.collect::<Option<Vec<_>>>()?.concat();
    let [low, high] = match parts.get(range.prefix.len()) {
        Some(part) if (&range.lower, &range.upper) != (&Bound::Unbounded, &Bound::Unbounded) => {
            part.encoding.bounds(range.lower.as_ref(), range.upper.as_ref())?
        }
        _ => Default::default(),
    };
    Some((padded(&prefix, &low, 0), padded(&prefix, &high, 0xff)))
}

/// Sorts ranges and joins those that overlap.
pub(crate) fn merged(ranges: impl IntoIterator<Item = Range>) -> Vec<Range> {
    let mut ranges: Vec<Range> = ranges.into_iter().filter(|(from, to)| from <= to).collect();
    ranges.sort_unstable();
    ranges.dedup_by(|next, last| {
        let overlaps = next.0 <= last.1;
        last.1 = if overlaps { last.1.max(next.1) } else { last.1 };
        overlaps
    });
    ranges
}
