//! Pattern matching for SQL `LIKE`.

use super::WorkBudget;
use kanjo_types::outcome::ResultCode;

/// One element of a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    /// `%`: any sequence of characters.
    Any,
    /// `_`: any single character.
    One,
    /// A literal character.
    Literal(char),
}

fn parts(pattern: &str) -> Option<Vec<Part>> {
    let mut characters = pattern.chars();
    let mut parts = Vec::with_capacity(pattern.len());
    while let Some(character) = characters.next() {
        parts.push(match character {
            '%' => Part::Any,
            '_' => Part::One,
            '\\' => Part::Literal(characters.next()?),
            _ => Part::Literal(character),
        });
    }
    Some(parts)
}

/// Returns whether the whole text matches the pattern. On a mismatch it backtracks only to the last
/// `%`, which then consumes one more character; earlier ones never need to. Each comparison costs
/// one unit of work.
pub(super) fn is_like(text: &str, pattern: &str, work: &WorkBudget) -> Result<bool, ResultCode> {
    work.charge(text.len() + pattern.len())?;
    let text: Vec<char> = text.chars().collect();
    // Whether PostgreSQL rejects a trailing backslash depends on the text.
    let parts = parts(pattern).ok_or(ResultCode::NotComputable)?;
    let (mut at, mut part) = (0, 0);
    // The backtrack point: the pattern position after the last `%`, and the text position tried for
    // it.
    let mut retry: Option<(usize, usize)> = None;
    while let Some(character) = text.get(at) {
        work.charge(1)?;
        match parts.get(part) {
            Some(Part::Any) => {
                part += 1;
                retry = Some((part, at));
                continue;
            }
            Some(Part::One) => part += 1,
            Some(Part::Literal(wanted)) if wanted == character => part += 1,
            _ => {
                let Some((after, from)) = retry else { return Ok(false) };
                retry = Some((after, from + 1));
                (part, at) = (after, from + 1);
                continue;
            }
        }
        at += 1;
    }
    Ok(parts.iter().skip(part).all(|part| *part == Part::Any))
}
