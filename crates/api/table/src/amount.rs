//! Amounts as people and programs write them: `1,820.40`, `1.820,40 €`, `(250)`, `¥1500`.

use crate::error::CellFault;
use crate::schema::Unit;
use crate::{DecimalMark, narrowed};
use kanjo_types::{Amount, SignedAmount};

/// The currencies that a sign can stand for, the commonest first. Shift_JIS has the yen sign in the
/// place of the backslash.
const SIGNS: [(&str, &[&str]); 8] = [
    ("US$", &["USD"]),
    ("$", &["USD", "CAD", "AUD", "NZD", "SGD", "HKD", "MXN", "TWD"]),
    ("¥", &["JPY", "CNY"]),
    ("\\", &["JPY"]),
    ("円", &["JPY"]),
    ("€", &["EUR"]),
    ("£", &["GBP"]),
    ("₹", &["INR"]),
];
/// Minus signs. Japanese books have triangles.
const MINUS: [char; 5] = ['-', '−', '–', '△', '▲'];
/// The characters other than a point or a comma that group digits.
const SPACERS: [char; 3] = [' ', '\'', '’'];

impl DecimalMark {
    fn of(mark: char) -> Self {
        if mark == '.' { Self::Point } else { Self::Comma }
    }

    fn other(self) -> Self {
        if self == Self::Point { Self::Comma } else { Self::Point }
    }

    fn char(self) -> char {
        if self == Self::Point { '.' } else { ',' }
    }
}

/// An amount, taken apart.
struct Spelling<'a> {
    is_negative: bool,
    /// The sign or code of a currency, or nothing.
    currency: &'a str,
    /// Digits and marks.
    number: &'a str,
}

impl<'a> Spelling<'a> {
    fn of(text: &'a str) -> Option<Self> {
        let bracketed = text.strip_prefix('(').and_then(|it| it.strip_suffix(')'));
        let text = bracketed.unwrap_or(text);
        let start = text.find(|it: char| it.is_ascii_digit() || it == '.' || it == ',')?;
        let end = text.rfind(|it: char| it.is_ascii_digit() || it == '.' || it == ',')? + 1;
        let (before, number, after) = (text.get(..start)?, text.get(start..end)?, text.get(end..)?);
        // A dash right after the mark stands for no cents, as in the Swiss 1'500.-
        let after =
            if number.ends_with(['.', ',']) { after.trim_start_matches(MINUS) } else { after };
        let is_sign = |it: char| it == '+' || MINUS.contains(&it);
        // An accounting format puts the brackets after the currency: $ (250.00)
        let inner = before.trim_end().strip_suffix('(').zip(after.strip_prefix(')'));
        let (before, after) = inner.unwrap_or((before, after));
        let signs = before.chars().chain(after.chars()).filter(|it| is_sign(*it));
        let brackets = [bracketed.is_some(), inner.is_some()].into_iter().filter(|it| *it);
        let mut signs = signs.map(|it| it != '+').chain(brackets);
        let is_negative = signs.next().unwrap_or(false);
        let currency =
            match [before, after].map(|it| it.trim_matches(|it| it == ' ' || is_sign(it))) {
                [currency, ""] | ["", currency] => currency,
                _ => return None,
            };
        let is_currency = currency.is_empty()
            || SIGNS.iter().any(|(sign, _)| *sign == currency)
            || (currency.len() >= 3 && currency.bytes().all(|it| it.is_ascii_alphabetic()));
        (is_currency && signs.next().is_none()).then_some(Self { is_negative, currency, number })
    }

    /// Returns the digits before and after the mark, if the number is well-formed with that mark.
    fn digits(&self, mark: DecimalMark) -> Option<(String, &'a str)> {
        let (whole, fraction) = self.number.split_once(mark.char()).unwrap_or((self.number, ""));
        let spacer = whole.chars().find(|it| *it == mark.other().char() || SPACERS.contains(it));
        let groups: Vec<&str> = spacer.map_or(vec![whole], |it| whole.split(it).collect());
        let is_grouped = match groups[..] {
            // In India, the groups before the last have two digits.
            [first, ref middle @ .., last] => {
                is_first_group(first)
                    && last.len() == 3
                    && [3, 2].iter().any(|width| middle.iter().all(|it| it.len() == *width))
            }
            _ => !whole.is_empty() || !fraction.is_empty(),
        };
        let is_digits = |text: &&str| text.bytes().all(|it| it.is_ascii_digit());
        (is_grouped && groups.iter().all(is_digits) && is_digits(&fraction))
            .then(|| (groups.concat(), fraction))
    }

    fn is_number(&self) -> bool {
        [DecimalMark::Point, DecimalMark::Comma].iter().any(|mark| self.digits(*mark).is_some())
    }

    /// Returns the mark, if the number is well-formed with only one of the two.
    fn only_mark(&self) -> Option<DecimalMark> {
        match [DecimalMark::Point, DecimalMark::Comma].map(|it| self.digits(it).map(|_| it)) {
            [Some(mark), None] | [None, Some(mark)] => Some(mark),
            _ => None,
        }
    }
}

fn is_first_group(digits: &str) -> bool {
    (1..=3).contains(&digits.len()) && !digits.starts_with('0')
}

/// Returns whether a cell has the form of an amount in `unit`.
pub(crate) fn is_amount(cell: &str, unit: &Unit) -> bool {
    Spelling::of(&narrowed(cell)).is_some_and(|it| {
        it.is_number() && (it.currency.is_empty() || check_currency(it.currency, unit).is_ok())
    })
}

/// Returns the decimal mark that a cell is sure to be written with.
pub(crate) fn shown_mark(cell: &str) -> Option<DecimalMark> {
    Spelling::of(&narrowed(cell))?.only_mark()
}

/// Returns whether two cells would be one amount if the comma between them were part of it.
pub(crate) fn could_be_one(head: &str, tail: &str, decimals: u8) -> bool {
    let digits = tail.bytes().take_while(u8::is_ascii_digit).count();
    let is_cents = digits > 0 && digits == usize::from(decimals);
    head.ends_with(|it: char| it.is_ascii_digit()) && (digits == 3 || is_cents) && {
        let joined = format!("{head},{tail}");
        let mark = if digits == 3 { DecimalMark::Point } else { DecimalMark::Comma };
        // A word after the digits makes them the start of a reference, such as 100ABC.
        Spelling::of(&narrowed(&joined)).is_some_and(|it| {
            it.digits(mark).is_some() && !tail.ends_with(|it: char| it.is_ascii_alphabetic())
        })
    }
}

/// Checks that the sign or code of a currency can stand for that of `unit`.
pub(crate) fn check_currency(currency: &str, unit: &Unit) -> Result<(), CellFault> {
    let (code, symbol) = (currency.to_uppercase(), unit.currency.to_uppercase());
    let own = [code.as_str()];
    let codes = SIGNS.iter().find(|(sign, _)| *sign == code).map_or(&own[..], |(_, codes)| codes);
    if codes.iter().any(|code| *code == symbol || (code.len() == 3 && symbol.contains(code))) {
        return Ok(());
    }
    let found = crate::excerpt(codes.first().copied().unwrap_or_default());
    Err(CellFault::Currency(found, unit.currency.clone()))
}

/// What is known about the decimal mark of a file.
pub(crate) struct Marks<F> {
    /// The one that the user has named.
    pub given: Option<DecimalMark>,
    pub separator: u8,
    /// Returns the marks that the file's other amounts show.
    pub shown: F,
}

impl<F: FnOnce() -> Vec<DecimalMark>> Marks<F> {
    /// Chooses the mark of a number such as `1.500`, whose only one is `written`.
    fn choose(self, written: DecimalMark, decimals: u8) -> Option<DecimalMark> {
        let has_three_places = decimals >= 3;
        let mark = match ((self.shown)().as_slice(), self.separator) {
            ([only], _) => *only,
            ([], b',') => DecimalMark::Point,
            // Spreadsheets separate with a semicolon where the mark is a comma, but so do others.
            ([], b';') => return None,
            ([], _) if written == DecimalMark::Point || !has_three_places => DecimalMark::Point,
            _ => return None,
        };
        // Three places in a currency that has fewer are more likely a thousand than a fraction.
        (mark != written || has_three_places).then_some(mark)
    }
}

/// Parses a cell that is not empty.
pub(crate) fn parse(
    cell: &str,
    unit: &Unit,
    marks: Marks<impl FnOnce() -> Vec<DecimalMark>>,
) -> Result<SignedAmount, CellFault> {
    let text = narrowed(cell);
    // An accounting format shows zero as a dash: $ -
    let dashless = text.strip_suffix('-').map(str::trim_end);
    if dashless.is_some_and(|it| it.is_empty() || check_currency(it, unit).is_ok()) {
        return Ok(SignedAmount::default());
    }
    let spelling = Spelling::of(&text).ok_or(CellFault::NotAmount)?;
    let written = spelling.number.chars().find(|it| matches!(it, '.' | ',')).map(DecimalMark::of);
    let mark = match (marks.given, written) {
        (Some(mark), _) => mark,
        (None, None) => DecimalMark::Point,
        (None, Some(_)) if !spelling.is_number() => return Err(CellFault::NotAmount),
        (None, Some(written)) => match spelling.only_mark() {
            // In yen, "15,00" is a slip of the finger rather than fifteen.
            Some(DecimalMark::Comma) if marks.separator == b',' && unit.decimals == 0 => {
                return Err(CellFault::AmbiguousAmount);
            }
            Some(mark) => mark,
            None => marks.choose(written, unit.decimals).ok_or(CellFault::AmbiguousAmount)?,
        },
    };
    let unread = if spelling.is_number() { CellFault::OtherMark } else { CellFault::NotAmount };
    let (whole, fraction) = spelling.digits(mark).ok_or(unread)?;
    if !spelling.currency.is_empty() {
        // A longer word is a remark, such as "about", unless it is the token's symbol.
        let is_word = spelling.currency.len() > 3;
        check_currency(spelling.currency, unit)
            .map_err(|fault| if is_word { CellFault::NotAmount } else { fault })?;
    }
    let (fraction, places) = (fraction.trim_end_matches('0'), usize::from(unit.decimals));
    if fraction.len() > places {
        return Err(CellFault::TooPrecise(unit.decimals));
    }
    let units = format!("0{whole}{fraction:0<places$}").parse().map_err(|_| CellFault::TooLarge)?;
    let amount = SignedAmount::from(Amount(units));
    Ok(if spelling.is_negative { amount.negated() } else { amount })
}
