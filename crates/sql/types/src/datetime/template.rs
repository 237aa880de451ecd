//! The templates of `to_char`, `to_date` and `to_timestamp` (section 9.8 of the PostgreSQL manual),
//! and `to_char` itself. Names are English, as in the C locale.

use super::BAD_FORMAT;
use super::template_input::read;
use super::value::{
    Civil, HOUR, Interval, JULIAN_DAYS, MINUTE, MONTHS, Moment, SECOND, WEEKDAYS, iso_year_start,
    weekday,
};
use super::zone::offset_text;
use crate::function::{Call, Function};
use crate::number::{check_template, take_literal};
use crate::{Datum, Result, SqlError, Type};

/// The patterns; a longer one precedes its prefix. They may also be written in lower case, and the
/// first four capitalized.
const PATTERNS: &[&str] = &[
    "MONTH", "MON", "DAY", "DY", "A.D.", "A.M.", "AD", "AM", "B.C.", "BC", "CC", "DDD", "DD", "D",
    "FF1", "FF2", "FF3", "FF4", "FF5", "FF6", "FX", "HH24", "HH12", "HH", "IDDD", "ID", "IW",
    "IYYY", "IYY", "IY", "I", "J", "MI", "MM", "MS", "OF", "P.M.", "PM", "Q", "RM", "SSSSS",
    "SSSS", "SS", "TZH", "TZM", "TZ", "US", "WW", "W", "Y,YYY", "YYYY", "YYY", "YY", "Y",
];

const ROMAN_MONTHS: [&str; 12] =
    ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    Upper,
    Lower,
    Capitalized,
}

impl Case {
    /// Returns the case in which `written` spells a keyword, if it does.
    fn of(written: &str, keyword: &str) -> Option<Self> {
        let cases = [Self::Upper, Self::Lower, Self::Capitalized];
        let is_name = PATTERNS.iter().take(4).any(|name| *name == keyword);
        let count =
            if written.eq_ignore_ascii_case(keyword) { 2 + usize::from(is_name) } else { 0 };
        cases.into_iter().take(count).find(|case| case.apply(keyword) == written)
    }

    fn apply(self, text: &str) -> String {
        let capitals = match self {
            Self::Upper => usize::MAX,
            Self::Lower => 0,
            Self::Capitalized => 1,
        };
        let convert = |(index, letter): (usize, char)| match index < capitals {
            true => letter.to_ascii_uppercase(),
            false => letter.to_ascii_lowercase(),
        };
        text.chars().enumerate().map(convert).collect()
    }
}

#[derive(Clone, Copy)]
pub(super) struct Pattern {
    pub name: &'static str,
    case: Case,
    /// The prefix `FM` or `TM`.
    pub prefix: Option<&'static str>,
    /// The case of the suffix `TH`, if there is one.
    ordinal: Option<Case>,
}

impl Pattern {
    pub fn is_ordinal(self) -> bool {
        self.ordinal.is_some()
    }

    pub fn refusal(self, context: &str) -> SqlError {
        SqlError::not_supported(format!(
            "the format pattern \"{}\" is not supported {context}",
            self.name
        ))
    }
}

pub(super) enum Item {
    Pattern(Pattern),
    /// A blank or an ASCII punctuation mark outside quotes.
    Separator(char),
    Literal(char),
}

fn take_keyword(rest: &mut &str, keywords: &[&'static str]) -> Option<(&'static str, Case)> {
    keywords.iter().find_map(|keyword| {
        let (written, after) = rest.split_at_checked(keyword.len())?;
        let case = Case::of(written, keyword)?;
        *rest = after;
        Some((*keyword, case))
    })
}

pub(super) fn parse(mut rest: &str) -> Result<Vec<Item>> {
    check_template(rest)?;
    let mut items = Vec::new();
    while !rest.is_empty() {
        let prefix = take_keyword(&mut rest, &["FM", "TM"]).map(|(prefix, _)| prefix);
        if let Some((name, case)) = take_keyword(&mut rest, PATTERNS) {
            let ordinal = take_keyword(&mut rest, &["TH"]).map(|(_, case)| case);
            if ordinal.is_none() {
                rest = rest.strip_prefix("SP").unwrap_or(rest);
            }
            items.push(Item::Pattern(Pattern { name, case, prefix, ordinal }));
        } else {
            let is_separator = rest.starts_with(|first| first != '"' && is_separator(first));
            let item = if is_separator { Item::Separator } else { Item::Literal };
            items.extend(take_literal(&mut rest).chars().map(item));
        }
    }
    Ok(items)
}

pub(super) fn is_separator(character: char) -> bool {
    character.is_ascii_punctuation() || crate::number::is_space(character)
}

/// What a pattern stands for.
enum Piece {
    /// A number and its width with leading zeros, which `FM` drops.
    Number(i64, usize),
    /// A name, in the case of the pattern, and its width with trailing blanks.
    Name(String, usize),
    Text(String),
}

/// Returns a number whose width does not count its sign.
fn digits(value: i64, width: usize) -> Piece {
    Piece::Number(value, width + usize::from(value < 0))
}

fn name(text: &str) -> Piece {
    Piece::Name(text.into(), 0)
}

/// Returns the piece for a year: the whole of it, or as many last digits as the pattern is long.
fn year_piece(year: i64, pattern: &str) -> Piece {
    let width = pattern.len();
    let value = if width == 4 { year } else { year % 10_i64.pow(width as u32) };
    Piece::Number(value, if width == 1 { 0 } else { width + usize::from(year < 0) })
}

fn clock_piece(micros: i64, pattern: &str) -> Option<Piece> {
    let (hour, is_pm) = (micros / HOUR, micros / HOUR % 24 >= 12);
    let fraction = |width: usize| {
        Piece::Text(format!("{:0width$}", micros % SECOND / 10_i64.pow(6 - width as u32)))
    };
    Some(match pattern {
        "HH24" => digits(hour, 2),
        "HH" | "HH12" => {
            Piece::Number(if hour % 12 == 0 { 12 } else { hour % 12 }, 2 + usize::from(hour < 0))
        }
        "MI" => digits(micros / MINUTE % 60, 2),
        "SS" => digits(micros / SECOND % 60, 2),
        "SSSS" | "SSSSS" => digits(micros / SECOND, 0),
        "MS" => fraction(3),
        "US" => fraction(6),
        "AM" | "PM" => name(if is_pm { "PM" } else { "AM" }),
        "A.M." | "P.M." => name(if is_pm { "P.M." } else { "A.M." }),
        "FX" => name(""),
        _ => fraction(pattern.strip_prefix("FF")?.parse().ok()?),
    })
}

fn date_piece(days: i64, pattern: &str) -> Option<Piece> {
    let civil = Civil::from_days(days);
    let (year, is_ad) = (civil.era_year(), civil.year > 0);
    let (month, day) = (civil.month as usize - 1, weekday(days) as usize);
    Some(match pattern {
        "YYYY" | "YYY" | "YY" | "Y" => year_piece(year, pattern),
        "IYYY" | "IYY" | "IY" | "I" => {
            year_piece(Civil::new_year(civil.iso_week().0).era_year(), pattern)
        }
        "Y,YYY" => Piece::Text(format!("{},{:03}", year / 1000, year % 1000)),
        "CC" => digits(((year - 1) / 100 + 1) * if is_ad { 1 } else { -1 }, 2),
        "AD" | "BC" => name(if is_ad { "AD" } else { "BC" }),
        "A.D." | "B.C." => name(if is_ad { "A.D." } else { "B.C." }),
        "Q" => digits((civil.month + 2) / 3, 0),
        "MM" => digits(civil.month, 2),
        "MONTH" => Piece::Name((*MONTHS.get(month)?).into(), 9),
        "MON" => name(MONTHS.get(month)?.get(..3)?),
        "RM" => Piece::Name((*ROMAN_MONTHS.get(month)?).into(), 4),
        "WW" => digits((civil.day_of_year() + 6) / 7, 2),
        "IW" => digits(civil.iso_week().1, 2),
        "W" => digits((civil.day + 6) / 7, 0),
        "DDD" => digits(civil.day_of_year(), 3),
        "IDDD" => digits(days - iso_year_start(civil.iso_week().0) + 1, 3),
        "DD" => digits(civil.day, 2),
        "D" => digits(weekday(days) + 1, 0),
        "ID" => digits(weekday(days - 1) + 1, 0),
        "DAY" => Piece::Name((*WEEKDAYS.get(day)?).into(), 9),
        "DY" => name(WEEKDAYS.get(day)?.get(..3)?),
        "J" => digits(days + JULIAN_DAYS, 0),
        _ => return None,
    })
}

fn timestamp_piece(utc: Moment, pattern: Pattern, call: &Call<'_>) -> Result<Piece> {
    let zone = (call.ty(0)? == Type::TIMESTAMPTZ).then(|| call.env.time_zone());
    let offset = zone.as_ref().map_or(0, |zone| zone.rules.offset(utc));
    let (local, sign) = (utc.plus(offset * SECOND), if offset < 0 { '-' } else { '+' });
    let (hours, minutes) = (offset.abs() / 3600, offset.abs() / 60 % 60);
    Ok(match pattern.name {
        "TZ" => {
            let abbreviation = zone.map(|zone| zone.abbreviation(utc)).unwrap_or_default();
            if pattern.case == Case::Lower {
                name(&abbreviation)
            } else {
                Piece::Text(abbreviation)
            }
        }
        "TZH" => name(&format!("{sign}{hours:02}")),
        "TZM" => name(&format!("{minutes:02}")),
        "OF" if pattern.prefix == Some("FM") => return Err(pattern.refusal("with FM")),
        "OF" => name(&offset_text(offset / 60 * 60, offset % 3600 != 0)),
        other => (clock_piece(local.time(), other).or_else(|| date_piece(local.days(), other)))
            .ok_or_else(|| pattern.refusal("for timestamps"))?,
    })
}

fn interval_piece(interval: Interval, pattern: Pattern) -> Result<Piece> {
    let months = i64::from(interval.months);
    Ok(match pattern.name {
        "YYYY" | "YYY" | "YY" | "Y" => year_piece(months / 12, pattern.name),
        "MM" => digits(months % 12, 2),
        "DD" => Piece::Number(interval.days.into(), 2),
        "DDD" => Piece::Number(months * 30 + i64::from(interval.days), 3),
        "MONTH" | "MON" | "DAY" | "DY" | "D" | "ID" | "TZ" | "TZH" | "TZM" | "OF" => {
            return Err(SqlError::new(
                BAD_FORMAT,
                "invalid format specification for an interval value",
            ));
        }
        other => {
            clock_piece(interval.micros, other).ok_or_else(|| pattern.refusal("for intervals"))?
        }
    })
}

fn ordinal_suffix(number: &str) -> &'static str {
    match number.as_bytes() {
        [.., b'1', _] => "TH",
        [.., b'1'] => "ST",
        [.., b'2'] => "ND",
        [.., b'3'] => "RD",
        _ => "TH",
    }
}

fn render(piece: Piece, pattern: Pattern) -> String {
    let is_padded = match (pattern.prefix, pattern.name) {
        (Some("FM"), _) | (Some(_), "MONTH" | "DAY") => 0,
        _ => 1,
    };
    let text = match piece {
        Piece::Number(value, width) => format!("{value:00$}", width * is_padded),
        Piece::Name(name, width) => {
            return format!("{:1$}", pattern.case.apply(&name), width * is_padded);
        }
        Piece::Text(text) => text,
    };
    match pattern.ordinal.filter(|_| pattern.name != "TZ") {
        Some(case) => format!("{text}{}", case.apply(ordinal_suffix(&text))),
        None => text,
    }
}

fn to_char(call: &Call<'_>) -> Result<Datum> {
    let (value, template) = (call.arg(0)?, call.text(1)?);
    if template.is_empty() || matches!(value, Datum::Timestamp(time) if !time.is_finite()) {
        return Ok(Datum::Null);
    }
    let mut out = String::new();
    for item in parse(template)? {
        match (item, value) {
            (Item::Separator(character) | Item::Literal(character), _) => out.push(character),
            (Item::Pattern(pattern), Datum::Interval(interval)) => {
                out += &render(interval_piece(*interval, pattern)?, pattern);
            }
            (Item::Pattern(pattern), _) => {
                out += &render(timestamp_piece(call.timestamp(0)?.into(), pattern, call)?, pattern);
            }
        }
    }
    Ok(out.into())
}

pub(super) fn functions() -> Vec<Function> {
    let writer = |ty| Function::scalar("to_char", &[ty, Type::TEXT], Type::TEXT, to_char);
    let reader = |(name, ty)| Function::scalar(name, &[Type::TEXT; 2], ty, read);
    let writers = [Type::TIMESTAMP, Type::TIMESTAMPTZ, Type::INTERVAL].map(writer);
    let readers = [("to_date", Type::DATE), ("to_timestamp", Type::TIMESTAMPTZ)].map(reader);
    writers.into_iter().chain(readers).map(Function::stable).collect()
}
