//! Generates regular expressions, `LIKE` patterns, array literals and JSON documents: the small
//! languages inside string arguments, which the grammar of statements does not reach.

use super::samples::{Dice, quote};
use super::{Servers, Verdict};

/// Joins up to `count_max` pieces.
fn some(
    dice: &mut Dice,
    count_max: usize,
    separator: &str,
    mut piece: impl FnMut(&mut Dice) -> String,
) -> String {
    (0..dice.below(count_max + 1)).map(|_| piece(dice)).collect::<Vec<_>>().join(separator)
}

fn soup(dice: &mut Dice, tokens: &str) -> String {
    some(dice, 7, "", |dice| dice.word(tokens).to_owned())
}

fn regex(dice: &mut Dice, depth: usize) -> String {
    some(dice, 4, "", |dice| {
        let quantifier = dice.word("¦¦*¦+¦?¦*?¦+?¦??¦{2}¦{1,2}¦{0,2}¦{1,1}?¦{0,2}?¦{0}");
        match dice.below(12) {
            0..=2 if depth > 0 => {
                format!("{}{}){quantifier}", dice.word("(¦(¦(?:"), regex(dice, depth - 1))
            }
            3 if depth > 0 => format!("{}{})", dice.word("(?=¦(?!¦(?<=¦(?<!"), regex(dice, 0)),
            4 => dice.word("|¦|¦^¦$¦\\m¦\\M¦\\y").to_owned(),
            _ => format!("{}{quantifier}", dice.word("a¦b¦.¦é¦[ab]¦[^a]¦\\w¦\\s")),
        }
    })
}

fn json(dice: &mut Dice, depth: usize) -> String {
    let member =
        |dice: &mut Dice| format!("\"{}\" :{}", dice.word("a¦b¦aa¦0"), json(dice, depth - 1));
    match dice.below(4) {
        0 if depth > 0 => format!("[{}]", some(dice, 3, ", ", |dice| json(dice, depth - 1))),
        1 | 2 if depth > 0 => format!("{{{}}}", some(dice, 3, ",", member)),
        _ => dice.word("1¦1.0¦\"a\"¦null¦true").to_owned(),
    }
}

fn expression(dice: &mut Dice) -> String {
    let (text, pattern) = (quote(&soup(dice, "a¦b¦a¦é¦ ")), quote(&regex(dice, 2)));
    let (left, right) = (quote(&json(dice, 2)), quote(&json(dice, 2)));
    let path = some(dice, 3, ",", |dice| dice.word("a¦0¦b¦-1¦1¦4¦-4¦NULL").to_owned());
    match dice.below(11) {
        0..=2 => format!("regexp_match({text}, {pattern})"),
        3 => format!(
            "regexp_replace({text}, {pattern}, '<\\1|\\2>', 'g'), regexp_split_to_array({text}, {pattern})"
        ),
        4 => format!(
            "regexp_match({text}, '{}')",
            soup(dice, "a¦[¦]¦(¦)¦-¦^¦{¦1¦,¦}¦?¦*¦|¦\\w¦[:alpha:]")
        ),
        5 => format!(
            "{text} {} '{}'",
            dice.word("LIKE¦ILIKE¦SIMILAR TO"),
            soup(dice, "%¦_¦a¦b¦É¦\\%")
        ),
        6 => format!("'{{{}}}'::text[]", soup(dice, "a¦,¦\"¦ ¦\\¦null")),
        7 => format!(
            "'{}'::{}",
            soup(dice, "[¦]¦1¦,¦{¦}¦\"a\"¦:¦0¦-¦.¦e¦ "),
            dice.word("json¦jsonb")
        ),
        8 => format!("{left}::jsonb {} {right}", dice.word("@>¦<¦||")),
        9 => format!(
            "{left}::json #> '{{{path}}}', {left}::jsonb #>> '{{{path}}}', {left}::jsonb #- '{{{path}}}'"
        ),
        _ => format!(
            "{}({left}, '{{{path}}}', {right}, {})",
            dice.word("jsonb_set¦jsonb_insert"),
            dice.one_in(2)
        ),
    }
}

#[test]
fn patterns_and_documents_agree_with_postgresql() {
    const STATEMENTS: usize = 1500;
    let (servers, mut dice) = (Servers::start(), Dice::new(3));
    let (mut pair, mut answered) = (servers.connect(), 0);
    for _ in 0..STATEMENTS {
        let outcome = pair.run(&format!("SELECT {}", expression(&mut dice)));
        assert!(matches!(outcome.verdict(), Verdict::Same | Verdict::SameError), "{outcome}");
        answered += usize::from(outcome.verdict() == Verdict::Same);
    }
    assert!(answered > STATEMENTS / 2, "only {answered} statements had an answer");
}
