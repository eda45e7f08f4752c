//! Recognition of constant default expressions.

/// Returns the text of a default expression, as printed by `pg_get_expr`, if it is a literal with
/// an optional cast.
pub(super) fn parse_constant(expression: &str) -> Option<String> {
    let inner = expression
        .strip_prefix('(')
        .and_then(|rest| rest.strip_suffix(')'))
        .unwrap_or(expression);
    let (literal, rest) = match inner
        .strip_prefix(['B', 'b'])
        .unwrap_or(inner)
        .strip_prefix('\'')
    {
        Some(literal_body) => unquote(literal_body)?,
        None => {
            let end = inner.find("::").unwrap_or(inner.len());
            let (literal, rest) = inner.split_at(end);
            let is_number = literal
                .trim_start_matches('-')
                .starts_with(|c: char| c.is_ascii_digit())
                && literal
                    .chars()
                    .all(|c| c.is_ascii_digit() || "-+.eE".contains(c));
            if !is_number && !matches!(literal, "true" | "false") {
                return None;
            }
            (literal.to_owned(), rest)
        }
    };
    let is_cast = rest
        .chars()
        .all(|c| c.is_alphanumeric() || ":_ ().,[]\"".contains(c));
    is_cast.then_some(literal)
}

/// Parses a string literal after its opening quote. Returns its text and the remaining input.
fn unquote(literal_body: &str) -> Option<(String, &str)> {
    let mut text = String::new();
    let mut rest = literal_body;
    loop {
        let (segment, after) = rest.split_once('\'')?;
        text.push_str(segment);
        match after.strip_prefix('\'') {
            Some(remainder) => {
                text.push('\'');
                rest = remainder;
            }
            None => return Some((text, after)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_are_distinguished_from_function_calls() {
        for (expression, literal) in [
            ("'new'::text", "new"),
            ("7", "7"),
            ("'-1'::integer", "-1"),
            ("(-1)", "-1"),
            ("true", "true"),
            ("'a(b'::text", "a(b"),
            ("'it''s'::character varying(10)", "it's"),
            ("B'101'::\"bit\"", "101"),
            ("1.50", "1.50"),
            ("1.5::double precision", "1.5"),
        ] {
            assert_eq!(
                parse_constant(expression).as_deref(),
                Some(literal),
                "{expression}"
            );
        }
        for call in [
            "gen_random_uuid()",
            "now()",
            "nextval('s'::regclass)",
            "CURRENT_TIMESTAMP",
            "",
            "NULL::text",
            "('a'::text || 'b'::text)",
            "(1 + 2)",
        ] {
            assert_eq!(parse_constant(call), None, "{call}");
        }
    }
}
