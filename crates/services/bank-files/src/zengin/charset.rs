//! The conversion of text to the Zengin character set.

use unicode_normalization::UnicodeNormalization;

/// The half-width katakana and voicing marks, in the order of their bytes from 0xA6.
const KANA: std::ops::RangeInclusive<char> = 'ｦ'..='ﾟ';
/// The small kana, long vowel mark and dashes that banks do not use, and their replacements.
const SMALL_KANA: &str = "ァィゥェォッャュョヮヵヶヰヱー・‐−";
const LARGE_KANA: &str = "アイウエオツヤユヨワカケイエ-.--";
/// The legal forms of companies, and the abbreviations that banks use for them.
const LEGAL_FORMS: [(&str, &str); 7] = [
    ("株式会社", "カ"),
    ("(株)", "カ"),
    ("有限会社", "ユ"),
    ("(有)", "ユ"),
    ("合同会社", "ド"),
    ("合名会社", "メ"),
    ("合資会社", "シ"),
];

/// Converts a decomposed character, if it has an equivalent.
fn half_width(letter: char) -> Option<u8> {
    let katakana = match letter {
        'ぁ'..='ゖ' => char::from_u32(u32::from(letter) + 0x60)?,
        _ => letter.to_ascii_uppercase(),
    };
    let large = SMALL_KANA.chars().zip(LARGE_KANA.chars()).find(|(small, _)| *small == katakana);
    match large.map_or(katakana, |(_, large)| large) {
        ascii @ ('0'..='9' | 'A'..='Z' | ' ' | '(' | ')' | '-' | '.' | '/') => Some(ascii as u8),
        other if other.is_ascii() => None,
        other => (0xa6..=0xdf).zip(KANA).find(|(_, kana)| kana.nfkd().eq([other])).map(|it| it.0),
    }
}

/// Converts text. A Latin letter loses its accent, and any other character without an equivalent
/// becomes a space.
pub(super) fn encode(text: &str) -> impl Iterator<Item = u8> {
    let letters = text.nfkd().filter(|letter| !matches!(letter, '\u{300}'..='\u{36f}'));
    letters.map(|letter| half_width(letter).unwrap_or(b' '))
}

/// Returns a name with its legal form abbreviated, unless [`encode`] would lose a letter of it.
/// Kanji have several readings, and a guess or a part of a name could name someone else.
pub(super) fn name(text: &str) -> Option<String> {
    let mut name: String = text.nfkd().collect();
    for (form, short) in LEGAL_FORMS {
        if let Some((before, after)) = name.split_once(form) {
            let (before, after) = (before.trim(), after.trim());
            let open = if before.is_empty() { "" } else { "(" };
            let close = if after.is_empty() { "" } else { ")" };
            name = [before, open, short, close, after].concat();
        }
    }
    let is_spelled = name.nfkd().all(|it| !it.is_alphanumeric() || half_width(it).is_some());
    (is_spelled && name.contains(char::is_alphanumeric)).then_some(name)
}
