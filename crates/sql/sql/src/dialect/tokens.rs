//! Tokenizer fix for `x>-1`, which PostgreSQL reads as an operator and a sign, but the parser as
//! one custom operator. In PostgreSQL, a multi-character operator can end in `+` or `-` only if it
//! contains a special character such as one of `~!@#%^&|`.

use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, TokenizerError};

/// Tokenizes SQL text.
pub(crate) fn tokens(text: &str) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location()?;
    let mut split = Vec::with_capacity(tokens.len());
    for token in tokens {
        match &token.token {
            Token::CustomBinaryOperator(operator) => {
                let span = token.span;
                let of = |token| TokenWithSpan { token, span };
                split.extend(parts(operator).into_iter().map(of));
            }
            _ => split.push(token),
        }
    }
    Ok(split)
}

/// Splits trailing signs off an operator.
fn parts(operator: &str) -> Vec<Token> {
    let may_end_in_sign = operator.contains(|ch| "~!@#%^&|`?".contains(ch));
    let whole = match may_end_in_sign {
        true => operator,
        false => operator.trim_end_matches(['+', '-']),
    };
    // If it consists only of signs, the first one is the operator.
    let whole = if whole.is_empty() { operator.get(..1).unwrap_or_default() } else { whole };
    let first = match whole {
        "+" => Token::Plus,
        "-" => Token::Minus,
        "*" => Token::Mul,
        "/" => Token::Div,
        "=" => Token::Eq,
        "<" => Token::Lt,
        ">" => Token::Gt,
        "<=" => Token::LtEq,
        ">=" => Token::GtEq,
        "<>" => Token::Neq,
        "->" => Token::Arrow,
        "->>" => Token::LongArrow,
        other => Token::CustomBinaryOperator(other.to_owned()),
    };
    let signs = operator.get(whole.len()..).unwrap_or_default().chars();
    let signs = signs.map(|sign| if sign == '-' { Token::Minus } else { Token::Plus });
    std::iter::once(first).chain(signs).collect()
}

#[cfg(test)]
mod tests {
    use crate::dml::statement;

    #[test]
    fn a_sign_after_an_operator_is_a_separate_token() {
        for (written, expected) in [
            ("a>-b", "a > - b"),
            ("a<=-b AND c<>-b", "a <= - b AND c <> - b"),
            ("a*-b+c", "a * - b + c"),
            ("a->-b", "a -> - b"),
            ("a->>'b'", "a ->> 'b'"),
            ("a=-b", "a = - b"),
        ] {
            let of = |text: &str| statement(&format!("SELECT {text}")).unwrap().to_string();
            assert_eq!(of(written), of(expected), "{written}");
        }
    }
}
