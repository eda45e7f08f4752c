//! Reads constants from the defaults, constraints and index predicates that a server prints.

use std::iter::Peekable;
use std::str::Chars;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Name(String),
    Constant(String),
    Operator(String),
}

/// Splits an expression into tokens, leaving out brackets and casts.
fn tokenize(sql: &str) -> Vec<Token> {
    fn take_while(chars: &mut Peekable<Chars<'_>>, test: impl Fn(char) -> bool) -> String {
        std::iter::from_fn(|| chars.next_if(|&c| test(c))).collect()
    }
    fn take_quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> String {
        let mut text = String::new();
        while let Some(character) = chars.next() {
            if character == quote && chars.next_if_eq(&quote).is_none() {
                break;
            }
            text.push(character);
        }
        text
    }
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    // In PostgreSQL, square brackets belong to arrays. In SQL Server, they quote names.
    let sql = sql
        .replace("ARRAY[", "(")
        .replace("[]", "")
        .replace(" varying", "");
    let (mut chars, mut tokens) = (sql.chars().peekable(), Vec::new());
    while let Some(first) = chars.next() {
        let mut starting_with_first =
            |test: &dyn Fn(char) -> bool| format!("{first}{}", take_while(&mut chars, test));
        tokens.push(match first {
            '<' | '>' | '=' | '!' => Token::Operator(starting_with_first(&|c| "<>=".contains(c))),
            '-' | '0'..='9' => Token::Constant(starting_with_first(&|c| c.is_ascii_digit())),
            _ if is_name(first) => match starting_with_first(&is_name) {
                // A string's prefix, such as `N` or `_utf8mb4`.
                name if (name == "N" || name.starts_with('_')) && chars.peek() == Some(&'\'') => {
                    continue;
                }
                name if name == "in" || name == "not" => Token::Name(name.to_uppercase()),
                name if name == "true" || name == "false" => Token::Constant(name[..1].to_owned()),
                name => Token::Name(name),
            },
            '\'' => Token::Constant(take_quoted(&mut chars, '\'')),
            '"' | '`' => Token::Name(take_quoted(&mut chars, first)),
            '[' => Token::Name(take_quoted(&mut chars, ']')),
            ':' => {
                take_while(&mut chars, |c| is_name(c) || ":.\"".contains(c));
                if chars.next_if_eq(&'(').is_some() {
                    take_while(&mut chars, |c| c != ')');
                }
                continue;
            }
            _ => continue,
        });
    }
    tokens
}

/// Returns the value of a default that is a constant.
pub(super) fn parse_constant(default: &str) -> Option<String> {
    let mut tokens = tokenize(default);
    // Entity Framework writes defaults such as `CONVERT([bit],(0))`.
    if tokens.first() == Some(&Token::Name("CONVERT".to_owned())) {
        tokens.drain(..2.min(tokens.len()));
    }
    match tokens.as_slice() {
        [Token::Constant(value)] => Some(value.clone()),
        _ => None,
    }
}

pub(super) fn mentions(sql: &str, column: &str) -> bool {
    tokenize(sql).contains(&Token::Name(column.to_owned()))
}

/// Returns the constants that an expression compares a column with, using the `wanted` operator.
/// `IN` counts as `=`, and `NOT IN` as `<>`.
pub(super) fn compared_values(sql: &str, column: &str, wanted: &str) -> Vec<String> {
    let (mut found, mut is_column, mut operator) = (Vec::new(), false, String::new());
    for token in tokenize(sql) {
        match token {
            Token::Name(name) if name == column => (is_column, operator) = (true, "=".to_owned()),
            Token::Name(name) if name == "NOT" => "<>".clone_into(&mut operator),
            Token::Name(name) => is_column &= ["ANY", "ALL", "IN"].contains(&name.as_str()),
            Token::Operator(text) => operator = text,
            Token::Constant(value) if is_column && operator == wanted => {
                let array = value
                    .strip_prefix('{')
                    .and_then(|rest| rest.strip_suffix('}'));
                let values = array.map_or(vec![value.as_str()], |list| list.split(',').collect());
                found.extend(values.into_iter().map(str::to_owned));
            }
            Token::Constant(_) => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_defaults_are_read_in_both_dialects() {
        for (default, expected) in [
            ("'it''s'::character varying", Some("it's")),
            ("'NEW'::app.\"OutboxStatus\"", Some("NEW")),
            ("'N'::character varying(1)", Some("N")),
            ("false", Some("f")),
            ("'-1'::integer", Some("-1")),
            ("((0))", Some("0")),
            ("(N'New')", Some("New")),
            ("(CONVERT([bit],(0)))", Some("0")),
            ("now()", None),
            ("timezone('utc'::text, now())", None),
        ] {
            assert_eq!(parse_constant(default).as_deref(), expected, "{default}");
        }
    }

    #[test]
    fn comparisons_belong_to_their_column() {
        for (sql, expected) in [
            (
                "(((status)::text = ANY ((ARRAY['A'::character varying, 'B'::character varying])::text[])) AND (tries < 5))",
                "=A =B",
            ),
            ("((kind = 'x'::text) AND (status <> 'A'::status))", "<>A"),
            ("(status = ANY ('{A,B}'::text[]))", "=A =B"),
            ("([status]=(0) OR [status]=(3))", "=0 =3"),
            ("([status] IN (N'A', N'B') AND [tries]<(5))", "=A =B"),
            ("(`status` in (_utf8mb4'A',_utf8mb4'B'))", "=A =B"),
            ("`status` not in ('A')", "<>A"),
            ("(status IS NULL)", ""),
        ] {
            let found = ["=", "<>", "<"].into_iter().flat_map(|operator| {
                let values = compared_values(sql, "status", operator).into_iter();
                values.map(move |value| format!("{operator}{value}"))
            });
            let found: Vec<_> = found.collect();
            assert_eq!(found.join(" "), expected, "{sql}");
        }
    }
}
