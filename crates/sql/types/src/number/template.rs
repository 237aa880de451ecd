//! `to_char` and `to_number` for numbers (section 9.8 of the PostgreSQL manual), in the C locale.
#![allow(clippy::float_arithmetic, reason = "the pattern V scales a float")]

use super::integer::narrow;
use super::numeric::{Numeric, Rounding, power_of_ten};
use super::{float, invalid_argument, mismatch};
use crate::function::{Call, Function};
use crate::{Datum, Result, SqlError, Type, code};

/// The length limit of a template, which bounds the size of the result.
const TEMPLATE_BYTES_MAX: usize = 8192;

/// The patterns; a longer one precedes its prefix. They may also be written in lower case.
const PATTERNS: [&str; 20] = [
    "9", "0", ".", ",", "D", "G", "L", "V", "FM", "MI", "PL", "PR", "SG", "B", "C", "EEEE", "RN",
    "SP", "TH", "S",
];

pub(crate) fn check_template(template: &str) -> Result<()> {
    match template.len() > TEMPLATE_BYTES_MAX {
        true => invalid_argument(code::LIMIT_EXCEEDED, "the format template is too long"),
        false => Ok(()),
    }
}

/// Takes one character of a template, or text in double quotes, in which a backslash escapes.
pub(crate) fn take_literal(rest: &mut &str) -> String {
    let mut characters = rest.chars();
    let mut text = String::new();
    match characters.next() {
        Some('"') => {
            while let Some(next) = characters.next().filter(|next| *next != '"') {
                text.push(if next == '\\' { characters.next().unwrap_or(next) } else { next });
            }
        }
        Some('\\') if characters.as_str().starts_with('"') => text.extend(characters.next()),
        other => text.extend(other),
    }
    *rest = characters.as_str();
    text
}

enum Item {
    Pattern(&'static str),
    Literal(String),
}

/// How the sign is shown.
#[derive(Clone, Copy, Default, PartialEq)]
enum SignStyle {
    /// A minus or a blank before the first digit.
    #[default]
    Plain,
    /// `S` before the first digit.
    Leading,
    /// `S` after the last digit.
    Trailing,
    /// `PR`: angle brackets around a negative number.
    Brackets,
    /// `MI` or `SG`, at a fixed position.
    Positioned,
}

#[derive(Default)]
struct Template {
    items: Vec<Item>,
    /// The digit positions before the decimal point, including those after `V`.
    whole: usize,
    /// The digit positions after the decimal point, if there is a point.
    fraction: Option<usize>,
    /// The digit positions after `V`.
    shift: Option<usize>,
    /// The position from which leading zeros are shown.
    first_zero: Option<usize>,
    /// The number of digit positions up to the last `0`.
    zeros_end: usize,
    sign: SignStyle,
    has_plus: bool,
    /// Whether `FM` suppresses padding.
    is_compact: bool,
}

impl Template {
    fn parse(mut rest: &str) -> Result<Self> {
        check_template(rest)?;
        let (mut template, mut whole_at_sign) = (Self::default(), None);
        while !rest.is_empty() {
            let strip = |pattern: &'static str| {
                let lower = || rest.strip_prefix(&pattern.to_ascii_lowercase());
                Some((pattern, rest.strip_prefix(pattern).or_else(lower)?))
            };
            let Some((pattern, after)) = PATTERNS.into_iter().find_map(strip) else {
                template.items.push(Item::Literal(take_literal(&mut rest)));
                continue;
            };
            template.add(pattern)?;
            if pattern == "S" {
                whole_at_sign = Some(template.whole - template.shift.unwrap_or(0));
            }
            rest = after;
        }
        if whole_at_sign == Some(template.whole) {
            template.sign = SignStyle::Trailing;
        }
        Ok(template)
    }

    fn add(&mut self, pattern: &'static str) -> Result<()> {
        use SignStyle::{Brackets, Leading, Plain, Positioned};
        let has_point_or_shift = self.fraction.is_some() || self.shift.is_some();
        match (pattern, self.sign) {
            ("0", _) if self.shift.is_some() => return Err(refusal("0 after V")),
            ("9" | "0", sign) if sign != Brackets => {
                if pattern == "0" && self.fraction.is_none() {
                    self.first_zero.get_or_insert(self.whole);
                }
                *self.fraction.as_mut().unwrap_or(&mut self.whole) += 1;
                self.shift = self.shift.map(|shift| shift + 1);
                if pattern == "0" {
                    self.zeros_end = self.whole + self.fraction.unwrap_or(0);
                }
            }
            ("." | "D", _) if !has_point_or_shift => self.fraction = Some(0),
            ("V", _) if !has_point_or_shift => self.shift = Some(0),
            ("FM", _) => self.is_compact = true,
            ("S", Plain) if !self.has_plus => self.sign = Leading,
            ("PR", Plain | Brackets) if !self.has_plus => self.sign = Brackets,
            ("MI" | "SG", Plain | Positioned) => self.sign = Positioned,
            ("PL", Plain | Positioned) => self.has_plus = true,
            ("," | "G" | "L", _) => {}
            ("B" | "C" | "EEEE" | "RN" | "SP" | "TH", _) => return Err(refusal(pattern)),
            _ => {
                let message = format!("\"{pattern}\" conflicts with an earlier pattern");
                return Err(SqlError::new(code::SYNTAX, message));
            }
        }
        self.items.push(Item::Pattern(pattern));
        Ok(())
    }

    /// Returns the text of a number, rounded to the template. A float reduces the digit positions
    /// after the point to those that are significant.
    fn digits(&mut self, value: &Datum, ty: Type) -> Result<String> {
        let (places, shift) = (self.fraction.unwrap_or(0), self.shift.unwrap_or(0));
        let exact = |value: &Numeric| {
            let factor = Numeric::from_big(power_of_ten(shift as u32), 0);
            value.times(&factor).round(places as i32, Rounding::Nearest)
        };
        Ok(match value {
            Datum::Numeric(value) => exact(value).to_string(),
            Datum::Int(value) => {
                let scaled = exact(&(*value).into());
                narrow(scaled.to_scaled(0).unwrap_or(i128::MAX), ty)?;
                scaled.to_string()
            }
            Datum::Float(value) => {
                let scaled = value * 10_f64.powf(shift as f64);
                let value = float::checked(scaled, ty, value.is_infinite(), true)?;
                let text = |places: usize| match value.is_finite() {
                    true => format!("{value:.places$}"),
                    false => float::to_text(value, ty, 0),
                };
                let whole = text(0).trim_start_matches('-').len();
                let places = places.min((float::exact_digits(ty) as usize).saturating_sub(whole));
                self.fraction = self.fraction.map(|_| places);
                text(places)
            }
            _ => return Err(mismatch(ty)),
        })
    }
}

fn refusal(pattern: &str) -> SqlError {
    SqlError::not_supported(format!("the number format pattern \"{pattern}\" is not supported"))
}

/// Fills the digit positions of a template from left to right.
struct Writer<'a> {
    template: &'a Template,
    /// The digits and the point, or `#` in place of the digits if they do not fit.
    digits: Vec<u8>,
    is_negative: bool,
    /// The number of positions before the first digit.
    padding: usize,
    /// With `FM`, the index of the last character of `digits` that must be shown.
    last_shown: Option<usize>,
    /// The position that a trailing sign follows, plus one.
    end: usize,
    position: usize,
    needs_sign: bool,
    follows_digit: bool,
    out: String,
}

impl<'a> Writer<'a> {
    fn new(template: &'a Template, number: &str) -> Self {
        let (is_negative, places) = (number.starts_with('-'), template.fraction.unwrap_or(0));
        let mut digits = number.trim_start_matches('-').to_owned();
        let whole = digits.find('.').unwrap_or(digits.len());
        if whole > template.whole {
            digits = format!("{}.{}", "#".repeat(template.whole), "#".repeat(places));
        }
        let padding = template.whole.saturating_sub(whole);
        let trims = template.is_compact && template.fraction.is_some() && digits.contains('.');
        let last_zero = template.zeros_end.saturating_sub(padding).min(digits.len() - 1);
        let last_shown = trims.then(|| (digits.trim_end_matches('0').len() - 1).max(last_zero));
        let needs_sign = match template.sign {
            SignStyle::Positioned => false,
            SignStyle::Leading | SignStyle::Trailing => true,
            SignStyle::Plain | SignStyle::Brackets => is_negative || !template.is_compact,
        };
        let end = template.whole + places + usize::from(template.fraction.is_some());
        let (digits, out) = (digits.into_bytes(), String::new());
        let (position, follows_digit) = (0, false);
        Self {
            template,
            digits,
            is_negative,
            padding,
            last_shown,
            end,
            position,
            needs_sign,
            follows_digit,
            out,
        }
    }

    fn pad(&mut self) {
        if !self.template.is_compact {
            self.out.push(' ');
        }
    }

    fn signed(&mut self, negative: char, positive: char) {
        match if self.is_negative { negative } else { positive } {
            ' ' => self.pad(),
            sign => self.out.push(sign),
        }
    }

    /// Fills a digit position or the decimal point.
    fn digit(&mut self, is_zero_pattern: bool) {
        let Template { first_zero, fraction, sign, .. } = *self.template;
        let index = self.position.checked_sub(self.padding);
        let is_zero_padded = first_zero.is_some_and(|first| first <= self.position);
        // The zero of `0.5` is not shown, unless `FM` would leave only the point.
        let is_lone_zero = first_zero.is_none()
            && index.unwrap_or(0) == 0
            && self.digits.starts_with(b"0")
            && fraction.unwrap_or(0) > 0;
        let is_hidden = is_lone_zero && self.last_shown != Some(1);
        if self.needs_sign && (index.is_some() || is_zero_padded) && !is_hidden {
            self.needs_sign = false;
            match sign {
                SignStyle::Leading => self.signed('-', '+'),
                SignStyle::Brackets => self.signed('<', ' '),
                SignStyle::Plain => self.signed('-', ' '),
                SignStyle::Trailing | SignStyle::Positioned => {}
            }
        }
        self.follows_digit = false;
        let is_trimmed = self.last_shown.is_some() && index > self.last_shown && !is_zero_pattern;
        match index.map(|index| self.digits.get(index).copied().unwrap_or(0)) {
            None if !is_zero_padded => self.pad(),
            Some(b'.') => self.out.push('.'),
            Some(_) if is_trimmed => {}
            Some(_) if is_hidden => self.pad(),
            digit => {
                self.out.push(digit.unwrap_or(b'0').into());
                self.follows_digit = !is_lone_zero;
            }
        }
        self.position += 1;
        let is_before_last = self.last_shown == Some(self.position.saturating_sub(self.padding));
        match sign {
            _ if self.position != self.end || is_before_last => {}
            SignStyle::Brackets if !self.needs_sign => self.signed('>', ' '),
            SignStyle::Trailing => self.signed('-', '+'),
            _ => {}
        }
    }

    fn write(mut self) -> String {
        for item in &self.template.items {
            match item {
                Item::Literal(text) => self.out.push_str(text),
                Item::Pattern(pattern @ ("9" | "0" | "." | "D")) => self.digit(*pattern == "0"),
                Item::Pattern("," | "G") if self.follows_digit => self.out.push(','),
                Item::Pattern("," | "G") => self.pad(),
                Item::Pattern("L") => self.out.push(' '),
                Item::Pattern("MI") => self.signed('-', ' '),
                Item::Pattern("PL") => self.signed(' ', '+'),
                Item::Pattern("SG") => self.signed('-', '+'),
                Item::Pattern(_) => {}
            }
        }
        // PostgreSQL's output ends at the first position for which there is no digit.
        self.out.truncate(self.out.find('\0').unwrap_or(self.out.len()));
        self.out
    }
}

fn to_char(call: &Call<'_>) -> Result<Datum> {
    let mut template = Template::parse(call.text(1)?)?;
    let ty = call.ty(0)?;
    let number = template.digits(call.arg(0)?, ty)?;
    Ok(Writer::new(&template, &number).write().into())
}

/// Collects the sign and the digits of a text. Each pattern consumes about one character, and what
/// does not belong to a number is skipped.
struct Reader<'a> {
    template: &'a Template,
    rest: &'a [u8],
    sign: Option<u8>,
    digits: String,
}

impl Reader<'_> {
    fn take(&mut self, wanted: impl Fn(u8) -> bool) -> Option<u8> {
        let (first, rest) = self.rest.split_first().filter(|(first, _)| wanted(**first))?;
        self.rest = rest;
        Some(*first)
    }

    fn skip_character(&mut self) {
        self.take(|_| true);
        while self.take(|byte| byte & 0xC0 == 0x80).is_some() {}
    }

    fn skip_unless_numeric(&mut self) {
        if self.rest.first().is_some_and(|byte| !b"0123456789.,+-".contains(byte)) {
            self.skip_character();
        }
    }

    fn digit(&mut self, is_point: bool) {
        let Template { fraction, sign: style, has_plus, .. } = *self.template;
        let is_sign = |byte| byte == b'-' || byte == b'+';
        let has_digits = |digits: &str| !matches!(digits, "" | ".");
        self.take(|byte| byte == b' ');
        if self.sign.is_none() && !is_point && !has_digits(&self.digits) {
            self.sign =
                self.take(|byte| is_sign(byte) || (byte == b'<' && style == SignStyle::Brackets));
        }
        let places = self.digits.split_once('.').map(|(_, places)| places.len());
        let Some(next) = self.take(|_| true) else { return };
        let is_read =
            next.is_ascii_digit() || (next == b'.' && fraction.is_some() && places.is_none());
        if is_read && places.is_some() && places == fraction {
            return;
        } else if is_read {
            self.digits.push(next.into());
        }
        if self.sign.is_none() && has_digits(&self.digits) {
            self.sign = match style {
                SignStyle::Leading | SignStyle::Trailing if is_read => self.take(is_sign),
                _ if style == SignStyle::Positioned || has_plus => {
                    Some(next).filter(|byte| is_sign(*byte))
                }
                _ => None,
            };
        }
    }

    fn positioned_sign(&mut self, signs: &[u8]) {
        match self.take(|byte| signs.contains(&byte)) {
            None => self.skip_unless_numeric(),
            sign => self.sign = sign,
        }
    }
}

fn to_number(call: &Call<'_>) -> Result<Datum> {
    if call.text(1)?.is_empty() {
        return Ok(Datum::Null);
    }
    let template = &Template::parse(call.text(1)?)?;
    let rest = call.text(0)?.as_bytes();
    let mut reader = Reader { template, rest, sign: None, digits: String::new() };
    for item in &template.items {
        match item {
            Item::Literal(text) => text.chars().for_each(|_| reader.skip_character()),
            Item::Pattern("9" | "0") => reader.digit(false),
            Item::Pattern("." | "D") => reader.digit(true),
            Item::Pattern("," | "G") if !template.is_compact => {
                _ = reader.take(|byte| byte == b',')
            }
            Item::Pattern("L") => reader.skip_unless_numeric(),
            Item::Pattern("MI") => reader.positioned_sign(b"-"),
            Item::Pattern("PL") => reader.positioned_sign(b"+"),
            Item::Pattern("SG") => reader.positioned_sign(b"+-"),
            Item::Pattern("V") => return Err(refusal("V")),
            Item::Pattern(_) => {}
        }
    }
    let sign = if matches!(reader.sign, Some(b'-' | b'<')) { '-' } else { ' ' };
    let number = Numeric::parse(&format!("{sign}{}", reader.digits))?;
    if number.magnitude() >= Some(template.whole as i32) {
        return invalid_argument(code::OUT_OF_RANGE, "numeric field overflow");
    }
    Ok(number.into())
}

pub(super) fn functions() -> Vec<Function> {
    let types = [Type::INT4, Type::INT8, Type::FLOAT4, Type::FLOAT8, Type::NUMERIC];
    let writers =
        types.map(|ty| Function::scalar("to_char", &[ty, Type::TEXT], Type::TEXT, to_char));
    let reader = Function::scalar("to_number", &[Type::TEXT; 2], Type::NUMERIC, to_number);
    writers.into_iter().chain([reader]).map(Function::stable).collect()
}
