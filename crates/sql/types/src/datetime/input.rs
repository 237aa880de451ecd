//! The text input of `date`, `time`, `timestamp` and `timestamptz` (appendix B.1 of the PostgreSQL
//! manual). Each token fills a field, and a field that is given twice is an error.

use super::token::{self, Invalid, Kind, Parsed, Token, integer, require};
use super::value::{Civil, DAY, Date, HOUR, Moment, SECOND, Time, Timestamp, UNIX_DAYS};
use super::zone::{self, Rules};
use crate::{Datum, Environment, Type};

pub(super) fn parse(text: &str, ty: Type, env: &dyn Environment) -> Parsed<Datum> {
    let lower = text.to_ascii_lowercase();
    let tokens =
        token::tokenize(&lower, if ty == Type::DATE || ty == Type::TIME { 129 } else { 153 })?;
    if let [Token { text: word @ ("infinity" | "epoch" | "now"), is_negative, .. }] = *tokens {
        let (value, from) = match word {
            "now" => (env.transaction_time(), Type::TIMESTAMPTZ),
            _ if ty == Type::TIME => return Err(Invalid::Syntax),
            "epoch" if ty == Type::DATE => return Ok(Date(-UNIX_DAYS as i32).into()),
            "epoch" => (Timestamp::from_unix_micros(0), ty),
            _ if is_negative => (Timestamp::NEG_INFINITY, Type::TIMESTAMP),
            _ => (Timestamp::INFINITY, Type::TIMESTAMP),
        };
        return Ok(super::conversion::convert(&value.into(), from, ty, env)?);
    }
    let mut fields = Fields { is_time_only: ty == Type::TIME, ..Fields::default() };
    let starts_with_date = matches!(
        *tokens,
        [_, Token { kind: Kind::Clock, .. }, ..] | [_, .., Token { kind: Kind::Compound, .. }]
    );
    for (index, token) in tokens.iter().enumerate() {
        let next = tokens.get(index + 1).map(|token| token.kind);
        match token.kind {
            // A time may follow a date, which is then ignored.
            Kind::Compound if fields.is_time_only && index == 0 && starts_with_date => {
                fields.date(token.text)?;
            }
            Kind::Compound => fields.compound(token.text)?,
            Kind::Number => fields.number(token.text)?,
            Kind::Clock => fields.clock(token.text)?,
            Kind::Signed => set(&mut fields.zone, offset(token.text, token.is_negative)?)?,
            Kind::Word if token.text == "t" => {
                let precedes_time =
                    matches!(next, Some(Kind::Clock | Kind::Number | Kind::Compound));
                require(
                    precedes_time && (fields.is_time_only || fields.has_date()),
                    Invalid::Syntax,
                )?;
            }
            Kind::Word => fields.word(token.text, env)?,
        }
        require(fields.time.is_none_or(|time| time <= DAY.into()), Invalid::Field)?;
    }
    fields.finish(ty, env)
}

/// Reads an offset from UTC without its sign: `9`, `0930`, `09:30` or `09:18:59`.
pub(super) fn offset(text: &str, is_negative: bool) -> Parsed<Rules> {
    let parts = text.split(':').map(integer).collect::<Parsed<Vec<_>>>()?;
    let (hours, minutes, seconds) = match *parts {
        [both] if text.len() > 2 => (both / 100, both % 100, 0),
        [hours] => (hours, 0, 0),
        [hours, minutes] => (hours, minutes, 0),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return Err(Invalid::Syntax),
    };
    require(hours < 16 && minutes < 60 && seconds < 60, Invalid::Offset)?;
    let size = hours * 3600 + minutes * 60 + seconds;
    Ok(Rules::Fixed(if is_negative { -size } else { size }))
}

fn set<T>(field: &mut Option<T>, value: T) -> Parsed<()> {
    require(field.replace(value).is_none(), Invalid::Syntax)
}

#[derive(Default)]
struct Fields {
    is_time_only: bool,
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    /// Microseconds since midnight, before `AM` or `PM` is applied.
    time: Option<i128>,
    zone: Option<Rules>,
    is_pm: Option<bool>,
    is_bc: Option<bool>,
    weekday: Option<()>,
    has_month_name: bool,
    has_short_year: bool,
    /// Whether the fraction was rounded up to a second. The offset is that of the second before.
    is_rounded_up: bool,
}

impl Fields {
    fn has_date(&self) -> bool {
        self.year.is_some() && self.month.is_some() && self.day.is_some()
    }

    fn has_no_date(&self) -> bool {
        self.year.is_none() && self.month.is_none() && self.day.is_none()
    }

    fn compound(&mut self, text: &str) -> Parsed<()> {
        if !self.is_time_only && (self.month.is_none() || self.day.is_none()) {
            self.date(text)
        } else if text.starts_with(|first: char| first.is_ascii_digit()) {
            let (time, west) = text.split_once('-').ok_or(Invalid::Syntax)?;
            set(&mut self.zone, offset(west, true)?)?;
            self.packed(time)
        } else {
            set(&mut self.zone, Rules::from_name(text).ok_or_else(|| zone::unknown(text))?)
        }
    }

    /// Reads a date whose parts are joined by punctuation.
    fn date(&mut self, text: &str) -> Parsed<()> {
        let parts = text.split(|mark: char| !mark.is_ascii_alphanumeric());
        for month in parts.clone().filter_map(token::month) {
            set(&mut self.month, month)?;
            self.has_month_name = true;
        }
        for digits in parts.filter(|part| token::month(part).is_none()) {
            self.date_part(digits)?;
        }
        let is_first = self.time.is_none() && self.weekday.is_none() && self.is_bc.is_none();
        require(self.has_date() && is_first && self.is_pm.is_none(), Invalid::Syntax)
    }

    fn number(&mut self, text: &str) -> Parsed<()> {
        if self.is_time_only {
            self.packed(text)
        } else if text.contains('.') {
            if self.has_no_date() { self.date(text) } else { self.packed(text) }
        } else if text.len() >= 6 && (self.has_no_date() || self.time.is_none()) {
            self.packed(text)
        } else {
            self.date_part(text)
        }
    }

    /// Assigns a number to the next field of the date, in the order year, month, day if it starts
    /// with a year of more than two digits, and otherwise month, day, year.
    fn date_part(&mut self, digits: &str) -> Parsed<()> {
        let (value, is_long) = (integer(digits)?, digits.len() > 2);
        require(value <= i32::MAX.into(), Invalid::Field)?;
        match (self.year, self.month, self.day) {
            (Some(_), None, None) if digits.len() == 3 && (1..=366).contains(&value) => {
                (self.month, self.day, self.day_of_year) = (Some(1), Some(1), Some(value));
            }
            (None, None, None) if is_long => self.year = Some(value),
            (None, Some(_), None) if is_long && self.has_month_name => self.year = Some(value),
            (_, None, _) => self.month = Some(value),
            (_, _, None) => self.day = Some(value),
            (None, ..) => (self.year, self.has_short_year) = (Some(value), !is_long),
            _ => return self.packed(digits),
        }
        Ok(())
    }

    /// Reads `YYYYMMDD`, `YYMMDD`, `HHMMSS` or `HHMM`.
    fn packed(&mut self, text: &str) -> Parsed<()> {
        let (digits, fraction) = text.split_once('.').unwrap_or((text, "0"));
        let value = integer(digits)?;
        let (high, middle, low) = (value / 10_000, value / 100 % 100, value % 100);
        if digits == text && digits.len() >= 6 && !self.is_time_only && !self.has_date() {
            require(self.has_no_date(), Invalid::Syntax)?;
            require(high <= i32::MAX.into(), Invalid::Field)?;
            (self.year, self.month, self.day) = (Some(high), Some(middle), Some(low));
            self.has_short_year = digits.len() == 6;
            return Ok(());
        }
        let clock = match digits.len() {
            6 => format!("{high}:{middle}:{low}.{fraction}"),
            4 => format!("{middle}:{low}:0.{fraction}"),
            _ => return Err(Invalid::Syntax),
        };
        self.clock(&clock)
    }

    fn clock(&mut self, text: &str) -> Parsed<()> {
        let time = token::clock(text, false)?;
        self.is_rounded_up = text.contains(".9") && time % i128::from(SECOND) == 0;
        set(&mut self.time, time)
    }

    fn word(&mut self, word: &str, env: &dyn Environment) -> Parsed<()> {
        if let Some(rules) = Rules::from_abbreviation(word)? {
            return set(&mut self.zone, rules);
        }
        match (word, token::month(word)) {
            ("at" | "on", _) => Ok(()),
            ("am" | "pm", _) => set(&mut self.is_pm, word == "pm"),
            ("ad" | "bc", _) => set(&mut self.is_bc, word == "bc"),
            ("allballs", _) => set(&mut self.time, 0).and(set(&mut self.zone, Rules::NONE)),
            _ if self.is_time_only => Err(Invalid::Syntax),
            ("yesterday" | "today" | "tomorrow", _) => {
                require(self.has_no_date(), Invalid::Syntax)?;
                let today = env.time_zone().rules.to_local(env.transaction_time().into()).days();
                let shift = i64::from(word == "tomorrow") - i64::from(word == "yesterday");
                let Civil { year, month, day } = Civil::from_days(today + shift);
                (self.year, self.month, self.day) = (Some(year), Some(month), Some(day));
                Ok(())
            }
            (_, Some(month)) => {
                // In `8 January`, the number was taken for the month.
                if !self.has_month_name && self.day.is_none() {
                    self.day = self.month.take_if(|day| (1..=31).contains(day));
                }
                self.has_month_name = true;
                set(&mut self.month, month)
            }
            _ if token::is_weekday(word) => set(&mut self.weekday, ()),
            _ => set(&mut self.zone, Rules::from_name(word).ok_or(Invalid::Syntax)?),
        }
    }

    fn days(&self) -> Parsed<i64> {
        let year = match self.year {
            Some(year) if self.is_bc == Some(true) && year > 0 => 1 - year,
            Some(year) if self.is_bc != Some(true) && self.has_short_year => {
                year + if year < 70 { 2000 } else { 1900 }
            }
            Some(0) => return Err(Invalid::Field),
            year => year.unwrap_or(0),
        };
        let civil = Civil { year, month: self.month.unwrap_or(1), day: self.day.unwrap_or(1) };
        require(civil.is_valid(), Invalid::Field)?;
        require(self.has_date(), Invalid::Syntax)?;
        Ok(civil.days() + self.day_of_year.unwrap_or(1) - 1)
    }

    fn finish(self, ty: Type, env: &dyn Environment) -> Parsed<Datum> {
        let mut time = self.time.unwrap_or(0) as i64;
        if let Some(is_pm) = self.is_pm {
            require(time < 13 * HOUR, Invalid::Field)?;
            time = time % (12 * HOUR) + if is_pm { 12 * HOUR } else { 0 };
        }
        if self.is_time_only {
            if self.has_date() || matches!(self.zone, Some(Rules::Changing(_))) {
                self.days()?;
            }
            return self.time.map(|_| Time(time).into()).ok_or(Invalid::Syntax);
        }
        let local = Moment::new(self.days()?, time);
        Ok(match ty {
            Type::DATE => Date::new(self.days()?)?.into(),
            Type::TIMESTAMP => Timestamp::new(local.0)?.into(),
            _ => {
                let rules = self.zone.unwrap_or_else(|| env.time_zone().rules);
                let carry = i64::from(self.is_rounded_up);
                Timestamp::new(rules.to_utc(local.plus(-carry)).plus(carry).0)?.into()
            }
        })
    }
}
