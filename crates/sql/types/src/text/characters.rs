//! Case and character classes, as the C library has them in the locale `C.utf8`.

/// Maps a character to upper case. Unlike Unicode's full mapping, the result is one character.
pub(super) fn to_upper(character: char) -> char {
    let shifted = |by| char::from_u32(u32::from(character) + by).unwrap_or(character);
    match character {
        // Greek letters with a subscript iota, whose full mapping has two characters.
        '\u{1f80}'..='\u{1f87}' | '\u{1f90}'..='\u{1f97}' | '\u{1fa0}'..='\u{1fa7}' => shifted(8),
        '\u{1fb3}' | '\u{1fc3}' | '\u{1ff3}' => shifted(9),
        _ => {
            let mut upper = character.to_uppercase();
            upper.next().filter(|_| upper.next().is_none()).unwrap_or(character)
        }
    }
}

/// Maps a character to lower case.
pub(super) fn to_lower(character: char) -> char {
    character.to_lowercase().next().unwrap_or(character)
}

/// Returns whether a character is a letter or a digit.
pub(super) fn is_alphanumeric(character: char) -> bool {
    character.is_alphabetic() || is_decimal_digit(character)
}

/// Returns whether a character belongs to a word, for `\w` and word boundaries.
pub(super) fn is_word(character: char) -> bool {
    character == '_' || is_alphanumeric(character)
}

/// Returns the test for a POSIX character class, such as `alpha`.
pub(super) fn class(name: &str) -> Option<fn(char) -> bool> {
    Some(match name {
        "alnum" => is_alphanumeric,
        // Only ASCII digits are digits: those of other scripts count as letters.
        "alpha" => |c| is_alphanumeric(c) && !c.is_ascii_digit(),
        "ascii" => |c| c.is_ascii(),
        "blank" => |c| matches!(c, ' ' | '\t'),
        "cntrl" => char::is_control,
        "digit" => |c| c.is_ascii_digit(),
        "graph" => is_graphic,
        "lower" => |c| c.is_lowercase() || matches!(c, 'ǅ' | 'ǈ' | 'ǋ' | 'ǲ'),
        "print" => is_printable,
        "punct" => |c| is_graphic(c) && !is_alphanumeric(c),
        "space" => is_space,
        "upper" => |c| c.is_uppercase() || to_lower(c) != c,
        "word" => is_word,
        "xdigit" => |c| c.is_ascii_hexdigit(),
        _ => return None,
    })
}

/// No-break spaces are not white space.
pub(super) fn is_space(character: char) -> bool {
    character.is_whitespace() && !matches!(character, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

fn is_printable(character: char) -> bool {
    !character.is_control() && !matches!(character, '\u{2028}' | '\u{2029}')
}

fn is_graphic(character: char) -> bool {
    is_printable(character) && !is_space(character)
}

/// Returns whether a character is in Unicode's category Nd, unlike `²` and `①`.
fn is_decimal_digit(character: char) -> bool {
    /// The digit zero of each script, which the other nine digits follow.
    const ZEROS: &[u32] = &[
        0x30, 0x660, 0x6f0, 0x7c0, 0x966, 0x9e6, 0xa66, 0xae6, 0xb66, 0xbe6, 0xc66, 0xce6, 0xd66,
        0xde6, 0xe50, 0xed0, 0xf20, 0x1040, 0x1090, 0x17e0, 0x1810, 0x1946, 0x19d0, 0x1a80, 0x1a90,
        0x1b50, 0x1bb0, 0x1c40, 0x1c50, 0xa620, 0xa8d0, 0xa900, 0xa9d0, 0xa9f0, 0xaa50, 0xabf0,
        0xff10, 0x104a0, 0x10d30, 0x11066, 0x110f0, 0x11136, 0x111d0, 0x112f0, 0x11450, 0x114d0,
        0x11650, 0x116c0, 0x11730, 0x118e0, 0x11950, 0x11c50, 0x11d50, 0x11da0, 0x16a60, 0x16ac0,
        0x16b50, 0x1d7ce, 0x1d7d8, 0x1d7e2, 0x1d7ec, 0x1d7f6, 0x1e140, 0x1e2f0, 0x1e950, 0x1fbf0,
    ];
    character.is_numeric()
        && ZEROS.iter().any(|zero| (*zero..zero + 10).contains(&character.into()))
}
