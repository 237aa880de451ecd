//! Functions of text.

use super::evaluate::count;
use super::pattern::is_like;
use super::{ILL_TYPED, ValueResult, WorkBudget, regex};
use kanjo_types::expression::Step;
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::ColumnType;
use kanjo_types::row::Value;

/// Applies a step whose first operand is `text`. No operand is null.
pub(super) fn apply(step: &Step, text: &str, others: &[&Value], work: &WorkBudget) -> ValueResult {
    let result = match (step, others) {
        (Step::Cast(kind), []) => return cast(text, *kind),
        (Step::CharLength, []) => return Ok(count(text.chars().count())),
        (Step::OctetLength, []) => return Ok(count(text.len())),
        (Step::Like, [Value::Text(pattern)]) => {
            return is_like(text, pattern, work).map(Value::Boolean);
        }
        (Step::Matches { pattern, ignore_case }, []) => {
            return regex::matches(text, pattern, *ignore_case, work).map(Value::Boolean);
        }
        (Step::Position, [Value::Text(part)]) => {
            let before = text.split_once(part.as_str()).map(|(before, _)| before.chars().count());
            return Ok(count(before.map_or(0, |before| before + 1)));
        }
        (Step::Lower, []) => {
            text.chars().map(|letter| Ok(cases(letter)?.0)).collect::<Result<_, _>>()?
        }
        (Step::Upper, []) => {
            text.chars().map(|letter| Ok(cases(letter)?.1)).collect::<Result<_, _>>()?
        }
        (Step::TrimStart | Step::TrimEnd, [Value::Text(trimmed)]) => {
            work.charge(text.len().saturating_mul(trimmed.len()) / 16)?;
            let is_trimmed = |character| trimmed.contains(character);
            let is_start = *step == Step::TrimStart;
            if is_start {
                text.trim_start_matches(is_trimmed)
            } else {
                text.trim_end_matches(is_trimmed)
            }
            .to_owned()
        }
        (Step::Concatenate, [Value::Text(other)]) => [text, other].concat(),
        (Step::Substring, [Value::Integer(from), Value::Integer(length @ 0..)]) => {
            let positions = *from..from.saturating_add(*length);
            (1..)
                .zip(text.chars())
                .filter(|(at, _)| positions.contains(at))
                .map(|(_, character)| character)
                .collect()
        }
        (Step::Substring, [Value::Integer(_), Value::Integer(_)]) => {
            return Err(ResultCode::NotComputable);
        }
        (Step::Pad(length), []) => {
            work.charge(usize::from(*length))?;
            text.to_owned() + &" ".repeat(usize::from(*length).saturating_sub(text.chars().count()))
        }
        _ => return Err(ILL_TYPED),
    };
    Ok(Value::Text(result))
}

pub(super) fn cast(text: &str, kind: ColumnType) -> ValueResult {
    let prefix = |length: u32| text.chars().take(length as usize).collect::<String>();
    Ok(Value::Text(match kind {
        ColumnType::Text | ColumnType::Varchar(None) => text.to_owned(),
        ColumnType::Varchar(Some(length)) => prefix(length),
        ColumnType::Char(length) => prefix(length).trim_end_matches(' ').to_owned(),
        _ => return Err(ILL_TYPED),
    }))
}

/// Returns a character in lower and in upper case, if it is in Latin-1 or in a Unicode block that
/// has no cases. The mappings of other letters depend on the version of Unicode.
pub(super) fn cases(character: char) -> Result<(char, char), ResultCode> {
    match u8::try_from(character) {
        // The upper cases of µ and ÿ are outside Latin-1.
        Ok(0xb5 | 0xff) => Err(ResultCode::NotComputable),
        Ok(
            byte @ (b'A'..=b'Z'
            | b'a'..=b'z'
            | 0xc0..=0xd6
            | 0xd8..=0xde
            | 0xe0..=0xf6
            | 0xf8..=0xfe),
        ) => Ok((char::from(byte | 0x20), char::from(byte & !0x20))),
        Ok(_) => Ok((character, character)),
        Err(_) => match u32::from(character) {
            // Hebrew to Myanmar; punctuation and currency signs; CJK; Hangul; emoji; more CJK.
            0x0590..=0x109f
            | 0x2000..=0x20ff
            | 0x2e00..=0xa63f
            | 0xac00..=0xd7ff
            | 0x1_f000..=0x3_ffff => Ok((character, character)),
            _ => Err(ResultCode::NotComputable),
        },
    }
}
