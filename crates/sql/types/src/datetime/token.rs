//! The tokens and keywords that the input of dates, times and intervals has in common (appendix B
//! of the PostgreSQL manual).
#![allow(clippy::float_arithmetic, reason = "PostgreSQL rounds fractions of a second as floats")]

use super::value::{HOUR, MINUTE, MONTHS, SECOND, WEEKDAYS};
use super::{BAD_FORMAT, FIELD_OVERFLOW};
use crate::number::is_space;
use crate::{SqlError, Type};

/// PostgreSQL's limit on the number of tokens.
const TOKENS_MAX: usize = 25;

/// Why an input is invalid.
pub(super) enum Invalid {
    Syntax,
    Field,
    Offset,
    Other(SqlError),
}

pub(super) type Parsed<T> = Result<T, Invalid>;

impl From<SqlError> for Invalid {
    fn from(error: SqlError) -> Self {
        Self::Other(error)
    }
}

impl Invalid {
    pub fn into_error(self, ty: Type, text: &str) -> SqlError {
        let (code, problem) = match self {
            Self::Syntax => (BAD_FORMAT, format!("invalid input syntax for type {ty}")),
            Self::Field if ty == Type::INTERVAL => {
                ("22015", "interval field value out of range".into())
            }
            Self::Field => (FIELD_OVERFLOW, "date/time field value out of range".into()),
            Self::Offset => ("22009", "time zone displacement out of range".into()),
            Self::Other(error) => return error,
        };
        SqlError::new(code, format!("{problem}: \"{text}\""))
    }
}

pub(super) fn require(condition: bool, otherwise: Invalid) -> Parsed<()> {
    if condition { Ok(()) } else { Err(otherwise) }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Digits with at most one point.
    Number,
    /// Parts joined by punctuation: a date, or the name of a zone.
    Compound,
    /// Digits with colons.
    Clock,
    /// Digits after a sign: an offset, or a part of an interval.
    Signed,
    /// Letters.
    Word,
}

/// A token, in lower case and without its sign.
#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    pub text: &'a str,
    pub is_negative: bool,
}

/// Splits text that is in lower case. `bytes_max` limits the tokens' lengths, plus one for each.
pub(super) fn tokenize(mut rest: &str, bytes_max: usize) -> Parsed<Vec<Token<'_>>> {
    let (mut tokens, mut bytes) = (Vec::new(), 0);
    loop {
        let is_skipped = |c: char| is_space(c) || (c.is_ascii_punctuation() && !"+-.".contains(c));
        rest = rest.trim_start_matches(is_skipped);
        if rest.is_empty() {
            return Ok(tokens);
        }
        let is_negative = rest.starts_with('-');
        let (kind, after) = match rest.strip_prefix(['+', '-']) {
            Some(unsigned) => {
                rest = unsigned.trim_start_matches(is_space);
                match rest.starts_with(|c: char| c.is_ascii_digit()) {
                    true => (Kind::Signed, skip(rest, char::is_ascii_digit, ":.-")),
                    false if is_negative && rest.trim_end() == "infinity" => scan(rest),
                    false => return Err(Invalid::Syntax),
                }
            }
            None => scan(rest),
        };
        let (text, _) = rest.split_at(rest.len() - after.len());
        bytes += text.len() + 1;
        require(
            !text.is_empty() && tokens.len() < TOKENS_MAX && bytes <= bytes_max,
            Invalid::Syntax,
        )?;
        tokens.push(Token { kind, text, is_negative });
        rest = after;
    }
}

fn skip<'a>(text: &'a str, class: fn(&char) -> bool, others: &str) -> &'a str {
    text.trim_start_matches(|next| class(&next) || others.contains(next))
}

/// Returns the kind of the unsigned token at the start, and the text after it.
fn scan(text: &str) -> (Kind, &str) {
    let digits = |text, others| skip(text, char::is_ascii_digit, others);
    let after = skip(text, char::is_ascii_alphabetic, "");
    if let Some(word) = text.strip_suffix(after).filter(|word| !word.is_empty()) {
        let is_keyword = ["t", "y", "m", "d", "h", "s", "am", "pm"].contains(&word)
            || month(word).is_some()
            || is_weekday(word);
        return match after.bytes().next() {
            Some(b'+' | b'0'..=b'9') if is_keyword => (Kind::Word, after),
            Some(b'+' | b'0'..=b'9' | b'-' | b'/' | b'.') => {
                (Kind::Compound, skip(after, char::is_ascii_alphanumeric, "+-/_.:"))
            }
            _ => (Kind::Word, after),
        };
    } else if let Some(fraction) = text.strip_prefix('.') {
        return (Kind::Number, digits(fraction, ""));
    }
    let after = digits(text, "");
    match after.split_at_checked(1) {
        Some((":", _)) => (Kind::Clock, digits(after, ":.")),
        Some((mark @ ("-" | "/" | "."), second)) => match digits(second, "") {
            third if third == second => {
                (Kind::Compound, skip(second, char::is_ascii_alphanumeric, mark))
            }
            third if third.starts_with(mark) => (Kind::Compound, digits(third, mark)),
            third => (if mark == "." { Kind::Number } else { Kind::Compound }, third),
        },
        _ => (Kind::Number, after),
    }
}

/// Returns the index of a name, given in full or as its first three letters.
fn position(names: &[&str], word: &str) -> Option<usize> {
    let matches = |name: &str| name.eq_ignore_ascii_case(word);
    names.iter().position(|name| matches(name) || name.get(..3).is_some_and(matches))
}

pub(super) fn month(word: &str) -> Option<i64> {
    position(&MONTHS, if word == "sept" { "sep" } else { word }).map(|index| index as i64 + 1)
}

pub(super) fn is_weekday(word: &str) -> bool {
    position(&WEEKDAYS, word).is_some() || ["tues", "weds", "thur", "thurs"].contains(&word)
}

/// Reads digits without a sign.
pub(super) fn integer(digits: &str) -> Parsed<i64> {
    require(
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()),
        Invalid::Syntax,
    )?;
    digits.parse().map_err(|_| Invalid::Field)
}

/// Reads the digits after a decimal point.
pub(super) fn fraction(digits: &str) -> Parsed<f64> {
    require(digits.bytes().all(|byte| byte.is_ascii_digit()), Invalid::Syntax)?;
    format!("0.{digits}").parse().map_err(|_| Invalid::Syntax)
}

/// Rounds seconds to microseconds, saturating.
pub(super) fn to_micros(seconds: f64) -> i64 {
    (seconds * 1e6).round_ties_even() as i64
}

/// Reads `h:m`, `h:m:s`, `h:m:s.f` or `m:s.f` as microseconds. With `prefers_minutes`, two parts
/// are always minutes and seconds.
pub(super) fn clock(text: &str, prefers_minutes: bool) -> Parsed<i128> {
    let (whole, digits) = text.split_once('.').unwrap_or((text, ""));
    let parts = whole.split(':').map(integer).collect::<Parsed<Vec<_>>>()?;
    let (hours, minutes, seconds) = match *parts {
        [minutes, seconds] if prefers_minutes || whole != text => (0, minutes, seconds),
        [hours, minutes] => (hours, minutes, 0),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return Err(Invalid::Syntax),
    };
    let micros = to_micros(fraction(digits)?);
    require(minutes < 60 && seconds <= 60, Invalid::Field)?;
    Ok(i128::from(hours) * i128::from(HOUR)
        + i128::from(minutes * MINUTE + seconds * SECOND + micros))
}

/// A unit of time or a field of a date, as intervals, `extract` and `date_trunc` name them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
    Century,
    Millennium,
    Zone,
    ZoneHour,
    ZoneMinute,
    DayOfWeek,
    IsoDayOfWeek,
    DayOfYear,
    IsoYear,
    Julian,
    Epoch,
}

impl Unit {
    /// Reads a name in lower case. Only its first ten letters count.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name.get(..10).unwrap_or(name) {
            "microsecon" | "us" | "usec" | "usecs" | "usecond" | "useconds" => Self::Microsecond,
            "millisecon" | "ms" | "msec" | "msecs" | "msecond" | "mseconds" => Self::Millisecond,
            "second" | "seconds" | "s" | "sec" | "secs" => Self::Second,
            "minute" | "minutes" | "m" | "min" | "mins" => Self::Minute,
            "hour" | "hours" | "h" | "hr" | "hrs" => Self::Hour,
            "day" | "days" | "d" => Self::Day,
            "week" | "weeks" | "w" => Self::Week,
            "month" | "months" | "mon" | "mons" => Self::Month,
            "quarter" | "qtr" => Self::Quarter,
            "year" | "years" | "y" | "yr" | "yrs" => Self::Year,
            "decade" | "decades" | "dec" | "decs" => Self::Decade,
            "century" | "centuries" | "c" | "cent" => Self::Century,
            "millennium" | "millennia" | "mil" | "mils" => Self::Millennium,
            "timezone" => Self::Zone,
            "timezone_h" => Self::ZoneHour,
            "timezone_m" => Self::ZoneMinute,
            "dow" => Self::DayOfWeek,
            "isodow" => Self::IsoDayOfWeek,
            "doy" => Self::DayOfYear,
            "isoyear" => Self::IsoYear,
            "julian" | "j" | "jd" => Self::Julian,
            "epoch" => Self::Epoch,
            _ => return None,
        })
    }

    /// Returns the length of a unit that is shorter than a day.
    pub fn micros(self) -> Option<i64> {
        Some(match self {
            Self::Microsecond => 1,
            Self::Millisecond => 1000,
            Self::Second => SECOND,
            Self::Minute => MINUTE,
            Self::Hour => HOUR,
            _ => return None,
        })
    }

    /// Returns the length of a unit that consists of months.
    pub fn months(self) -> Option<i64> {
        Some(match self {
            Self::Month => 1,
            Self::Quarter => 3,
            Self::Year => 12,
            Self::Decade => 120,
            Self::Century => 1200,
            Self::Millennium => 12_000,
            _ => return None,
        })
    }
}
