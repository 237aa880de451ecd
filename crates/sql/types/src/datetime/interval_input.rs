//! The text input of `interval` (section 8.5.4 of the PostgreSQL manual): PostgreSQL's own form,
//! that of the SQL standard, and that of ISO 8601 with designators.
#![allow(clippy::float_arithmetic, reason = "PostgreSQL spills fractions as floats")]

use super::token::{self, Invalid, Kind, Parsed, Token, Unit, integer, require};
use super::value::{DAY, Interval};
use crate::{Result, SqlError, Type};

/// A field in the qualifier of an interval literal, such as `DAY` in `INTERVAL '3' DAY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are SQL's keywords")]
pub enum IntervalField {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

impl Interval {
    /// Reads the text form.
    ///
    /// # Errors
    /// 22007 for invalid text; 22015 or 22008 if a field is out of range.
    pub fn parse(text: &str) -> Result<Self> {
        Self::parse_qualified(text, IntervalField::Second, IntervalField::Second)
    }

    /// Reads `INTERVAL 'text' first TO last`; for a single field, both are the same. A number
    /// without a unit counts `last`, and anything smaller than that is dropped.
    ///
    /// # Errors
    /// As [`Interval::parse`].
    pub fn parse_qualified(text: &str, first: IntervalField, last: IntervalField) -> Result<Self> {
        let unit = match last {
            IntervalField::Year => Unit::Year,
            IntervalField::Month => Unit::Month,
            IntervalField::Day => Unit::Day,
            IntervalField::Hour => Unit::Hour,
            IntervalField::Minute => Unit::Minute,
            IntervalField::Second => Unit::Second,
        };
        let mut sum = Sum::default();
        match text.strip_prefix('P') {
            Some(designated) => sum.read_iso(designated),
            None => sum.read(text, unit, first == IntervalField::Minute && unit == Unit::Second),
        }
        .map_err(|invalid| invalid.into_error(Type::INTERVAL, text))?;
        let interval = Self::new(sum.months, sum.days, sum.micros)?;
        Ok(interval.truncate(unit).filter(|_| unit != Unit::Second).unwrap_or(interval))
    }
}

#[derive(Default)]
struct Sum {
    months: i128,
    days: i128,
    micros: i128,
    /// The units that were given, as a set of bits.
    given: u32,
}

impl Sum {
    /// Adds a quantity. The fraction of a year spills into months, and that of other units into
    /// days and microseconds.
    fn add(&mut self, whole: i128, fraction: f64, unit: Unit) -> Parsed<()> {
        let mut spill_days = |days: f64| {
            self.days += days as i128;
            days.fract() * DAY as f64
        };
        let mut count = whole;
        let micros = match (unit, unit.micros(), unit.months()) {
            (_, Some(length), _) => {
                self.micros += std::mem::take(&mut count) * i128::from(length);
                fraction * length as f64
            }
            (Unit::Day | Unit::Week, ..) => {
                let length: i32 = if unit == Unit::Day { 1 } else { 7 };
                let micros = spill_days(fraction * f64::from(length));
                self.days += whole * i128::from(length);
                micros
            }
            (Unit::Month, ..) => {
                self.months += whole;
                spill_days(fraction * 30.0)
            }
            (_, _, Some(length)) if unit != Unit::Quarter => {
                let months = (fraction * (length / 12) as f64 * 12.0).round_ties_even();
                self.months += whole * i128::from(length) + months as i128;
                0.0
            }
            _ => return Err(Invalid::Syntax),
        };
        // Exactly half a microsecond is dropped.
        self.micros += if micros.fract().abs() > 0.5 { micros.round() } else { micros } as i128;
        let fits = i32::try_from(count).is_ok() && Interval::new(0, self.days, self.micros).is_ok();
        require(fits, Invalid::Field)
    }

    /// Marks the units from `smallest` to `largest` as given, which they must not be yet.
    fn claim(&mut self, smallest: Unit, largest: Unit) -> Parsed<()> {
        let units = (2 << largest as u32) - (1 << smallest as u32);
        require(self.given & units == 0, Invalid::Syntax)?;
        self.given |= units;
        Ok(())
    }

    /// Reads from right to left, so that each number's unit is known.
    fn read(&mut self, text: &str, default_unit: Unit, prefers_minutes: bool) -> Parsed<()> {
        let lower = text.to_ascii_lowercase();
        let (mut unit, mut is_ago) = (Some(default_unit), false);
        for Token { kind, text, is_negative } in token::tokenize(&lower, 256)?.into_iter().rev() {
            let sign: i8 = if is_negative { -1 } else { 1 };
            if kind == Kind::Word && text == "ago" {
                (unit, is_ago) = (None, true);
            } else if kind == Kind::Word {
                unit = Some(
                    Unit::from_name(text)
                        .filter(|unit| *unit < Unit::Zone)
                        .ok_or(Invalid::Syntax)?,
                );
            } else if text.contains(':') {
                // As in PostgreSQL, this replaces what a fraction to its right has spilled.
                self.micros = i128::from(sign) * token::clock(text, prefers_minutes)?;
                require(i64::try_from(self.micros).is_ok(), Invalid::Field)?;
                self.claim(Unit::Microsecond, Unit::Hour)?;
                unit = Some(Unit::Day);
            } else if let Some((years, months)) = text.split_once('-') {
                let (years, months) = (i128::from(integer(years)?), i128::from(integer(months)?));
                require(months < 12, Invalid::Field)?;
                self.add(i128::from(sign) * (years * 12 + months), 0.0, Unit::Month)?;
                self.claim(Unit::Month, Unit::Month)?;
                unit = Some(Unit::Month);
            } else {
                let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
                let whole =
                    if whole.is_empty() && !fraction.is_empty() { 0 } else { integer(whole)? };
                let (fraction, own) = (token::fraction(fraction)?, unit.ok_or(Invalid::Syntax)?);
                self.add(i128::from(sign) * i128::from(whole), f64::from(sign) * fraction, own)?;
                let has_subseconds = own == Unit::Second && fraction != 0.0;
                self.claim(if has_subseconds { Unit::Microsecond } else { own }, own)?;
                unit = Some(if own == Unit::Hour { Unit::Day } else { own });
            }
        }
        if is_ago {
            (self.months, self.days, self.micros) = (-self.months, -self.days, -self.micros);
        }
        require(self.given != 0, Invalid::Syntax)
    }

    /// Reads what follows the `P` of `P1Y2M3DT4H5M6S`.
    fn read_iso(&mut self, text: &str) -> Parsed<()> {
        require(!text.is_empty(), Invalid::Syntax)?;
        let (date, time) = text.split_once('T').unwrap_or((text, ""));
        let date_units =
            [('Y', Unit::Year), ('M', Unit::Month), ('W', Unit::Week), ('D', Unit::Day)];
        let time_units = [('H', Unit::Hour), ('M', Unit::Minute), ('S', Unit::Second)];
        for (part, units) in [(date, &date_units[..]), (time, &time_units[..])] {
            if part.ends_with(|last: char| last.is_ascii_digit()) {
                let message = "the alternative format of ISO 8601 intervals is not supported";
                return Err(SqlError::not_supported(message).into());
            }
            for quantity in part.split_inclusive(char::is_alphabetic) {
                let designated =
                    |(letter, unit): &(char, Unit)| Some((quantity.strip_suffix(*letter)?, *unit));
                let (number, unit) = units.iter().find_map(designated).ok_or(Invalid::Syntax)?;
                let value = number.parse::<f64>().ok().filter(|_| !number.starts_with('+'));
                let value = value.ok_or(Invalid::Syntax)?;
                require(value.abs() <= 1e15, Invalid::Field)?;
                self.add(value as i128, value.fract(), unit)?;
            }
        }
        Ok(())
    }
}
