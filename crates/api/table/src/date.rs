//! Dates as people and programs write them: `2026-03-07`, `7.3.2026`, `Mar 7, 2026 2:30 PM`.

use crate::error::CellFault;
use crate::{DateOrder, digits, narrowed};
use jiff::civil::{self, Time};
use jiff::tz::{Offset, TimeZone};
use kanjo_types::Date;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
/// Two digits from this on are a year of the last century, as in POSIX.
const FIRST_YEAR_OF_1900S: i16 = 69;

/// A date, taken apart.
struct Spelling {
    /// The days that it can be, each with the order that gives it.
    readings: Vec<(DateOrder, civil::Date)>,
    /// The time of day, if it has one with an offset from UTC.
    moment: Option<(Time, Offset)>,
}

fn month(text: &str) -> Option<i8> {
    let is_named = |name: &&str| text.len() >= 3 && name.starts_with(text);
    digits(text).or_else(|| (1..).zip(MONTHS).find(|it| is_named(&it.1)).map(|it| it.0))
}

fn year(text: &str) -> Option<i16> {
    match (digits(text)?, text.len()) {
        (year, 4) => Some(year),
        (year @ FIRST_YEAR_OF_1900S.., 2) => Some(1900 + year),
        (year, 2) => Some(2000 + year),
        _ => None,
    }
}

fn readings(text: &str) -> Option<Vec<(DateOrder, civil::Date)>> {
    let is_gap = |it| matches!(it, '-' | '/' | '.' | ' ' | ',' | '年' | '月' | '日');
    let parts: Vec<&str> = text.split(is_gap).filter(|it| !it.is_empty()).collect();
    let [a, b, c] = match parts[..] {
        [all] if all.len() == 8 => [all.get(..4)?, all.get(4..6)?, all.get(6..)?],
        [a, b, c] => [a, b, c],
        _ => return None,
    };
    let read = |(order, [y, m, d]): (DateOrder, [&str; 3])| {
        let day = digits(d).filter(|_| d.len() <= 2)?;
        Some((order, civil::Date::new(year(y)?, month(m).filter(|_| m.len() <= 9)?, day).ok()?))
    };
    // Beside the name of a month, as in Excel's 07-Mar-26, a short year comes last.
    let is_year_first = a.len() == 4 || digits::<u8>(b).is_some();
    let orders = [(DateOrder::Dmy, [c, b, a]), (DateOrder::Mdy, [c, a, b])].into_iter();
    let orders = orders.chain(is_year_first.then_some((DateOrder::Ymd, [a, b, c])));
    Some(orders.filter_map(read).collect())
}

/// Parses an offset such as `z`, `utc`, `+09`, `-0500` or `+05:30`.
fn offset(text: &str) -> Option<Offset> {
    let text = ["z", "utc", "gmt"].iter().find_map(|it| text.strip_prefix(it)).unwrap_or(text);
    let Some((sign, number)) = text.split_at_checked(1) else { return Some(Offset::UTC) };
    let number = number.replacen(':', "", 1);
    let (hours, minutes) = match number.len() {
        1 | 2 => (number.as_str(), "0"),
        length => number.split_at_checked(length.checked_sub(2)?)?,
    };
    let seconds = i32::from(digits::<u8>(hours)?) * 3_600 + i32::from(digits::<u8>(minutes)?) * 60;
    let sign = [("+", 1), ("-", -1)].into_iter().find(|it| it.0 == sign)?.1;
    Offset::from_seconds(sign * seconds).ok()
}

/// Parses a time of day such as `2:30 pm` or `14:30:05.123+09:00`, with its offset if it has one.
fn time(text: &str) -> Option<(Time, Option<Offset>)> {
    let end = text.find(|it: char| !matches!(it, '0'..='9' | ':' | '.')).unwrap_or(text.len());
    let (clock, rest) = (text.get(..end)?, text.get(end..)?.trim_start());
    let mut numbers = clock.split('.').next()?.split(':').map(digits::<i8>);
    let (hour, minute) = (numbers.next()??, numbers.next()??);
    let (hour, rest) = match (rest.strip_prefix("am"), rest.strip_prefix("pm")) {
        (Some(rest), _) => (hour % 12, rest.trim_start()),
        (_, Some(rest)) => (hour % 12 + 12, rest.trim_start()),
        _ => (hour, rest),
    };
    let time = Time::new(hour, minute, numbers.next().unwrap_or(Some(0))?, 0).ok()?;
    Some((time, if rest.is_empty() { None } else { Some(offset(rest)?) }))
}

impl Spelling {
    fn of(cell: &str) -> Option<Self> {
        let text = narrowed(cell).to_ascii_lowercase();
        let Some((before, _)) = text.split_once(':') else {
            return Some(Self { readings: readings(&text)?, moment: None });
        };
        let day = before.trim_end_matches(|it: char| it.is_ascii_digit());
        let (time, offset) = time(text.get(day.len()..)?)?;
        let readings = readings(day.strip_suffix(['t', ' '])?)?;
        Some(Self { readings, moment: offset.map(|offset| (time, offset)) })
    }
}

/// Returns whether a cell has the form of a date.
pub(crate) fn is_date(cell: &str) -> bool {
    Spelling::of(cell).is_some_and(|it| !it.readings.is_empty())
}

/// Returns the first character of a date that is no digit. People who write `3/17` and people who
/// write `17.3.` can share a file, so only dates with the same one tell about each other.
fn gap(cell: &str) -> char {
    cell.chars().find(|it| !it.is_numeric()).unwrap_or_default()
}

/// Returns a cell's [`gap`], with the order that it is sure to be written in.
///
/// A date such as `2026-03-07` or `7 March 2026` says nothing about how its author would write one
/// in digits alone.
pub(crate) fn shown_order(cell: &str) -> Option<(char, DateOrder)> {
    let is_numeric = !cell.split(':').next()?.contains(|it: char| it.is_alphabetic() && it != 'T');
    match Spelling::of(cell)?.readings[..] {
        [(order, _)] if is_numeric && order != DateOrder::Ymd => Some((gap(cell), order)),
        _ => None,
    }
}

/// Parses a cell that is not empty. `shown` returns the orders that the file's other dates show.
pub(crate) fn parse(
    cell: &str,
    zone: &TimeZone,
    given: Option<DateOrder>,
    shown: impl FnOnce() -> Vec<(char, DateOrder)>,
) -> Result<Date, CellFault> {
    // Most files have this form, and a million rows of it.
    if let Ok(date) = cell.parse() {
        return Ok(date);
    }
    let Spelling { readings, moment } = Spelling::of(cell).ok_or(CellFault::NotDate)?;
    let in_order = |order| readings.iter().find(|it| it.0 == order).map(|it| it.1);
    let day = match (&readings[..], given) {
        ([], _) => return Err(CellFault::NotDate),
        // A day that only the other order has shows that the option is wrong for this file.
        (_, Some(order)) if readings.len() > 1 || shown_order(cell).is_some() => {
            in_order(order).ok_or(CellFault::OtherOrder)?
        }
        ([(_, first), others @ ..], _) if others.iter().all(|it| it.1 == *first) => *first,
        _ => match Vec::from_iter(shown().into_iter().filter(|it| it.0 == gap(cell)))[..] {
            [(_, order)] => in_order(order).ok_or(CellFault::AmbiguousDate)?,
            _ => return Err(CellFault::AmbiguousDate),
        },
    };
    // Programs write a bare date as its midnight in UTC, which is the day before in the west.
    let day = match moment.filter(|(time, _)| *time != Time::midnight()) {
        Some((time, offset)) => {
            let moment = offset.to_timestamp(day.to_datetime(time));
            zone.to_datetime(moment.map_err(|_| CellFault::NotDate)?).date()
        }
        None => day,
    };
    day.try_into().map_err(|_| CellFault::NotDate)
}
