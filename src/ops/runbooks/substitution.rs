//! Shell-safe substitution of variables in runbook commands.

use super::RunbookVariables;
use crate::model::shell_word;

/// The quoting context at a position in a shell command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum QuoteContext {
    Unquoted,
    /// Inside single quotes, where the shell does not expand variables.
    Single,
    /// Inside double quotes.
    Double,
    /// Inside an SQL string literal within double quotes.
    Sql,
}

/// Replaces the variables in a command with their values, escaped for the quoting context. Unknown
/// variables are left unchanged.
pub(super) fn substitute(text: &str, variables: &RunbookVariables) -> String {
    let mut output = String::new();
    let mut context = QuoteContext::Unquoted;
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        if character == '$'
            && context != QuoteContext::Single
            && let Some((name, tail)) = split_variable(rest)
            && let Some(value) = variables.get(name)
        {
            output.push_str(&escape(value, context));
            rest = tail;
            continue;
        }
        context = match (context, character) {
            // Copy a comment verbatim.
            (QuoteContext::Unquoted, '#') if output.ends_with([' ', '\n']) || output.is_empty() => {
                let (comment, tail) = rest.split_at(rest.find('\n').unwrap_or(rest.len()));
                output.push_str(comment);
                rest = tail;
                continue;
            }
            (QuoteContext::Unquoted, '\'') => QuoteContext::Single,
            (QuoteContext::Single, '\'') => QuoteContext::Unquoted,
            (QuoteContext::Unquoted, '"') => QuoteContext::Double,
            (QuoteContext::Double | QuoteContext::Sql, '"') => QuoteContext::Unquoted,
            (QuoteContext::Double, '\'') => QuoteContext::Sql,
            (QuoteContext::Sql, '\'') => QuoteContext::Double,
            (context, _) => context,
        };
        let (first, tail) = rest.split_at(character.len_utf8());
        output.push_str(first);
        rest = tail;
    }
    output
}

/// Replaces the variables in an SQL statement. Their values are already quoted for the database.
pub(super) fn substitute_sql(text: &str, variables: &RunbookVariables) -> String {
    let fill = |word: &str| {
        let (head, rest) = word.split_at(word.find('$')?);
        let (name, tail) = split_variable(rest)?;
        Some(format!("{head}{}{tail}", variables.get(name)?))
    };
    let words = text.split_inclusive(char::is_whitespace);
    words
        .map(|word| fill(word).unwrap_or_else(|| word.to_owned()))
        .collect()
}

/// Splits a leading `$VARIABLE` or `${VARIABLE}` into its name and the remaining text.
fn split_variable(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('$')?;
    if let Some(braced) = text.strip_prefix('{') {
        return braced.split_once('}');
    }
    let is_name_char = |c: char| c.is_ascii_uppercase() || c == '_';
    let end = text.find(|c| !is_name_char(c)).unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

fn escape(value: &str, context: QuoteContext) -> String {
    let value = match context {
        QuoteContext::Unquoted | QuoteContext::Single => return shell_word(value).into_owned(),
        QuoteContext::Double => value.to_owned(),
        QuoteContext::Sql => value.replace('\'', "''"),
    };
    let mut text = String::new();
    for character in value.chars() {
        match character {
            '\\' | '"' | '$' | '`' => text.extend(['\\', character]),
            // An interactive shell applies history expansion to `!` outside single quotes.
            '!' => text.push_str("\"'!'\""),
            other => text.push(other),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn values_round_trip_through_the_shell() {
        for value in [
            "claims",
            "it's",
            "a b",
            r#"$(date) `date` \ " $HOME !x"#,
            "ü\nx",
        ] {
            let variables = RunbookVariables::from([("NAME", value.to_owned())]);
            let sql = value.replace('\'', "''");
            for (text, expected) in [
                ("printf %s $NAME", value.to_owned()),
                ("printf %s \"$NAME\"", value.to_owned()),
                (
                    "printf %s \"= '$NAME' $NAME\"",
                    format!("= '{sql}' {value}"),
                ),
                ("printf %s \"${NAME}_a\"", format!("{value}_a")),
                ("printf %s '$NAME'", "$NAME".to_owned()),
                ("printf %s x # $NAME", "x".to_owned()),
                ("true # it's\nprintf %s $NAME", value.to_owned()),
            ] {
                let command = substitute(text, &variables);
                let output = Command::new("bash")
                    .args(["-c", &command])
                    .output()
                    .unwrap();
                assert_eq!(
                    String::from_utf8(output.stdout).unwrap(),
                    expected,
                    "{command}"
                );
            }
        }
    }

    #[test]
    fn unknown_variables_are_unchanged() {
        let text = "psql -v password=\"${NEW_PASSWORD:?}\" \"$SINCE\" $";
        assert_eq!(substitute(text, &RunbookVariables::new()), text);
    }
}
