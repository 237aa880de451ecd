//! `to_date` and `to_timestamp` with a template (section 9.8 of the PostgreSQL manual).
//!
//! As in PostgreSQL, a field that is zero counts as absent, the input may end before the template,
//! and what follows the template is ignored.

use super::template::{self, Item, Pattern, is_separator};
use super::token::{Invalid, Parsed, require};
use super::value::{
    Civil, Date, HOUR, JULIAN_DAYS, MINUTE, MONTHS, Moment, SECOND, Timestamp, WEEKDAYS,
    iso_year_start,
};
use super::zone::Rules;
use crate::function::Call;
use crate::number::is_space;
use crate::{Datum, Modifier, Result, Type};

/// The patterns whose text does not start with a digit.
const WORDS: [&str; 14] = [
    "MONTH", "MON", "DAY", "DY", "AM", "PM", "A.M.", "P.M.", "AD", "BC", "A.D.", "B.C.", "TZH",
    "TZ",
];

#[derive(Default)]
struct Fields {
    year: i64,
    month: i64,
    day: i64,
    day_of_year: i64,
    iso_week: i64,
    /// From 1 for Monday.
    weekday: i64,
    julian: i64,
    hour: i64,
    minute: i64,
    second: i64,
    millis: i64,
    micros: i64,
    is_pm: i64,
    is_bc: i64,
    zone_sign: i64,
    zone_hour: i64,
    zone_minute: i64,
    has_twelve_hours: bool,
    /// Whether the date is given by ISO 8601 weeks, which cannot be mixed with months.
    is_iso: Option<bool>,
    precision: Modifier,
}

struct Reader<'a> {
    rest: &'a str,
    /// The characters skipped since the last field, less those that the template asked for.
    skipped: i64,
    /// Whether the last of them was a minus sign.
    follows_minus: bool,
    fields: Fields,
}

impl Reader<'_> {
    fn skip_if(&mut self, wanted: fn(char) -> bool) -> bool {
        let Some(after) = self.rest.strip_prefix(wanted) else { return false };
        (self.follows_minus, self.rest) = (self.rest.starts_with('-'), after);
        true
    }

    fn skip_blanks(&mut self) {
        while self.skip_if(is_space) {
            self.skipped += 1;
        }
    }

    /// Reads an integer of any length, or exactly `width` characters. Returns its length too.
    fn integer(&mut self, width: Option<usize>) -> Parsed<(i64, usize)> {
        let unsigned = self.rest.strip_prefix(['+', '-']).unwrap_or(self.rest);
        let length =
            self.rest.len() - unsigned.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        require(width.is_none_or(|width| width <= length), Invalid::Syntax)?;
        let (digits, after) = self.rest.split_at(width.unwrap_or(length));
        require(digits.ends_with(|last: char| last.is_ascii_digit()), Invalid::Syntax)?;
        self.rest = after;
        Ok((digits.parse::<i32>().map_err(|_| Invalid::Field)?.into(), digits.len()))
    }

    /// Reads one of the names, cut to at most `length` letters, and returns its index.
    fn name(&mut self, names: &[&str], length: usize) -> Parsed<i64> {
        for (index, name) in (0..).zip(names) {
            let name = name.get(..length).unwrap_or(name);
            if let Some((written, after)) = self.rest.split_at_checked(name.len())
                && written.eq_ignore_ascii_case(name)
            {
                self.rest = after;
                return Ok(index);
            }
        }
        Err(Invalid::Syntax)
    }

    /// Reads the value of a pattern. A number has a fixed width only if a number follows directly.
    fn value(&mut self, pattern: Pattern, is_packed: bool) -> Parsed<i64> {
        let name = pattern.name;
        let width = match name {
            "MONTH" | "MON" => {
                return Ok(self.name(&MONTHS, if name == "MON" { 3 } else { 9 })? + 1);
            }
            "DAY" | "DY" => {
                return Ok((self.name(&WEEKDAYS, if name == "DY" { 3 } else { 9 })? + 6) % 7 + 1);
            }
            "AM" | "PM" => return self.name(&["am", "pm"], 2),
            "A.M." | "P.M." => return self.name(&["a.m.", "p.m."], 4),
            "AD" | "BC" => return self.name(&["ad", "bc"], 2),
            "A.D." | "B.C." => return self.name(&["a.d.", "b.c."], 4),
            "HH12" | "HH24" | "TZH" | "TZM" => 2,
            "MS" => 3,
            "US" => 6,
            "ID" => 1,
            _ => {
                name.strip_prefix("FF").and_then(|digits| digits.parse().ok()).unwrap_or(name.len())
            }
        };
        let is_fixed = is_packed && pattern.prefix != Some("FM") && !pattern.is_ordinal();
        let (value, length) = self.integer(is_fixed.then_some(width))?;
        if pattern.is_ordinal() {
            (0..2).for_each(|_| _ = self.skip_if(|_| true));
        }
        let fraction = |places: usize| value * 10_i64.pow(places.saturating_sub(length) as u32);
        Ok(match name {
            "ID" if !(1..=7).contains(&value) => return Err(Invalid::Field),
            "MS" => fraction(3),
            "US" | "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => fraction(6),
            // A short year is the one nearest to 2020.
            "YYY" | "YY" | "Y" | "IYY" | "IY" | "I" if length < 4 => match value {
                ..70 | 100..520 => value + 2000,
                70..100 => value + 1900,
                _ => value + 1000,
            },
            _ => value,
        })
    }

    fn field(&mut self, pattern: Pattern, is_packed: bool) -> Parsed<()> {
        let name = pattern.name;
        if pattern.is_ordinal() && (name == "TZM" || WORDS.contains(&name)) {
            return Err(pattern.refusal("with TH").into());
        } else if name == "TZH" {
            let was_skipped = self.skipped > 0 && self.follows_minus;
            let has_sign = self.skip_if(|sign| sign == '+' || sign == '-');
            let is_west = if has_sign { self.follows_minus } else { was_skipped };
            self.fields.zone_sign = if is_west { -1 } else { 1 };
        } else if name == "TZM" && self.fields.zone_sign == 0 {
            self.fields.zone_sign = 1;
        }
        let value = self.value(pattern, is_packed);
        let (fields, mut ignored) = (&mut self.fields, 0);
        fields.has_twelve_hours |= matches!(name, "HH" | "HH12" | "AM" | "PM" | "A.M." | "P.M.");
        if let Some(digits) = name.strip_prefix("FF") {
            fields.precision = digits.parse().map_or(Modifier::None, Modifier::Precision);
        }
        let (field, is_iso) = match name {
            "YYYY" | "YYY" | "YY" | "Y" => (&mut fields.year, Some(false)),
            "IYYY" | "IYY" | "IY" | "I" => (&mut fields.year, Some(true)),
            "MM" | "MON" | "MONTH" => (&mut fields.month, Some(false)),
            "DD" => (&mut fields.day, Some(false)),
            "DDD" => (&mut fields.day_of_year, Some(false)),
            "IW" => (&mut fields.iso_week, Some(true)),
            "ID" => (&mut fields.weekday, Some(true)),
            "DAY" | "DY" => (&mut fields.weekday, None),
            "J" => (&mut fields.julian, None),
            "Q" => (&mut ignored, None),
            "HH" | "HH12" | "HH24" => (&mut fields.hour, None),
            "MI" => (&mut fields.minute, None),
            "SS" => (&mut fields.second, None),
            "MS" => (&mut fields.millis, None),
            "US" | "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => (&mut fields.micros, None),
            "AM" | "PM" | "A.M." | "P.M." => (&mut fields.is_pm, None),
            "AD" | "BC" | "A.D." | "B.C." => (&mut fields.is_bc, None),
            "TZH" => (&mut fields.zone_hour, None),
            "TZM" => (&mut fields.zone_minute, None),
            _ => return Err(pattern.refusal("for input").into()),
        };
        let is_mixed = is_iso.is_some_and(|is_iso| fields.is_iso.replace(is_iso) == Some(!is_iso));
        let value = value?;
        require(!is_mixed, Invalid::Syntax)?;
        if *field != 0 {
            return Err(pattern.refusal("for a field that was already read").into());
        }
        *field = value;
        Ok(())
    }

    fn read(&mut self, items: &[Item]) -> Parsed<()> {
        for (index, item) in items.iter().enumerate() {
            if self.rest.is_empty() {
                break;
            } else if index == 0 || matches!(item, Item::Pattern(_)) {
                self.skip_blanks();
            }
            match item {
                Item::Separator(_) => self.skipped -= i64::from(!self.skip_if(is_separator)),
                Item::Literal(_) if self.skipped > 0 => self.skipped -= 1,
                Item::Literal(_) => _ = self.skip_if(|_| true),
                Item::Pattern(pattern) => {
                    self.field(*pattern, items.get(index + 1).is_some_and(starts_with_digit))?;
                    self.skipped = 0;
                    self.skip_blanks();
                }
            }
        }
        Ok(())
    }
}

fn starts_with_digit(item: &Item) -> bool {
    match item {
        Item::Pattern(pattern) => !WORDS.contains(&pattern.name),
        Item::Separator(character) | Item::Literal(character) => character.is_ascii_digit(),
    }
}

impl Fields {
    fn days(&self) -> Parsed<i64> {
        let year = if self.is_bc == 1 { -self.year } else { self.year };
        let mut civil = Civil::new_year(year + i64::from(year < 0));
        if self.iso_week != 0 {
            return Ok(iso_year_start(civil.year)
                + 7 * (self.iso_week - 1)
                + (self.weekday - 1).max(0));
        } else if self.julian != 0 {
            civil = Civil::from_days(self.julian - JULIAN_DAYS);
        }
        if self.day_of_year != 0 {
            require(self.year != 0 && self.month == 0 && self.day == 0, Invalid::Syntax)?;
            let year = civil.year;
            civil = Civil::from_days(Civil::new_year(year).days() + self.day_of_year - 1);
            require(civil.year == year, Invalid::Field)?;
        }
        let given = |field: i64, default: i64| if field == 0 { default } else { field };
        civil = Civil {
            month: given(self.month, civil.month),
            day: given(self.day, civil.day),
            ..civil
        };
        require(civil.is_valid(), Invalid::Field)?;
        Ok(civil.days())
    }

    fn time(&self) -> Parsed<i64> {
        let mut hour = self.hour;
        if self.has_twelve_hours {
            require((1..=12).contains(&hour), Invalid::Syntax)?;
            hour = hour % 12 + 12 * self.is_pm;
        }
        let micros = self.millis * 1000 + self.micros;
        let limits = [(hour, 24), (self.minute, 60), (self.second, 60), (micros, SECOND)];
        require(limits.iter().all(|(value, limit)| (0..*limit).contains(value)), Invalid::Field)?;
        Ok(hour * HOUR + self.minute * MINUTE + self.second * SECOND + micros)
    }

    fn finish(&self, call: &Call<'_>) -> Parsed<Datum> {
        let (time, days) = (self.time()?, self.days()?);
        require(
            (0..16).contains(&self.zone_hour) && (0..60).contains(&self.zone_minute),
            Invalid::Offset,
        )?;
        if call.result == Type::DATE {
            return Ok(Date::new(days)?.into());
        }
        let rules = match self.zone_sign {
            0 => call.env.time_zone().rules,
            sign => Rules::Fixed(sign * (self.zone_hour * 3600 + self.zone_minute * 60)),
        };
        let time = Timestamp::new(rules.to_utc(Moment::new(days, time)).0)?;
        Ok(super::apply_modifier(time.into(), call.result, self.precision)?)
    }
}

pub(super) fn read(call: &Call<'_>) -> Result<Datum> {
    let (text, items) = (call.text(0)?, template::parse(call.text(1)?)?);
    let mut reader =
        Reader { rest: text, skipped: 0, follows_minus: false, fields: Fields::default() };
    let value = reader.read(&items).and_then(|()| reader.fields.finish(call));
    value.map_err(|invalid| invalid.into_error(call.result, text))
}
