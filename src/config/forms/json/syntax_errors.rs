//! Translates JSON syntax errors into messages that describe the likely mistake.

use serde_json::error::Category;

use super::super::document::Diagnostic;
use super::super::excerpt::Excerpt;

/// Explains a parse error in a slice of the text. The text may contain secrets, so only single
/// JSON punctuation characters are quoted.
pub(super) fn explain(
    text: &Excerpt,
    start: usize,
    part: &str,
    error: &serde_json::Error,
) -> Diagnostic {
    let position = offset(part, error);
    let (before, after) = part.split_at_checked(position).unwrap_or((part, ""));
    let line = text.line_at(start + position.min(part.len().saturating_sub(1)));
    let (message, fix) = match error.classify() {
        Category::Eof => ("unexpected end of JSON", "add the missing \" or }"),
        Category::Data => (
            "connector JSON must be a single object of keys and values",
            "use a string, a number, true or false",
        ),
        Category::Syntax | Category::Io => {
            // These messages come from serde_json and contain no input text.
            let error_text = error.to_string();
            let specific_cause = if error_text.starts_with("control character") {
                Some(explain_control_character(after))
            } else if error_text.starts_with("invalid escape") {
                Some((
                    "invalid JSON escape sequence after a backslash",
                    "double the backslash, or remove it",
                ))
            } else if error_text.starts_with("expected `:`") && after.starts_with('"') {
                Some(("a colon is missing", "add a colon after the key"))
            } else {
                None
            };
            let explanation =
                specific_cause.or_else(|| explain_unexpected_character(before.trim_end(), after));
            match explanation {
                Some(explanation) => explanation,
                None => {
                    let message = format!("the text is not valid JSON (column {})", error.column());
                    return Diagnostic::new(
                        line,
                        message,
                        "fix the syntax at or just before that position",
                    );
                }
            }
        }
    };
    Diagnostic::new(line, message, fix)
}

type MessageAndFix = (&'static str, &'static str);

fn explain_control_character(after: &str) -> MessageAndFix {
    // The reported position is that of the preceding character.
    match after.chars().take(2).any(|c| c == '\t') {
        true => ("a string contains a tab", "use \\t or a space"),
        false => (
            "a string is not terminated on this line",
            "add the missing \", or use \\n for a line break",
        ),
    }
}

/// Explains an unexpected character where a `,`, a `:` or a value is expected.
fn explain_unexpected_character(before: &str, after: &str) -> Option<MessageAndFix> {
    let explanation = match after.chars().next()? {
        '/' | '#' => ("JSON does not allow comments", "remove the comment"),
        '\'' => (
            "JSON does not allow single quotes",
            "replace each ' with \"",
        ),
        '\u{201c}' | '\u{201d}' | '\u{201e}' | '\u{2018}' | '\u{2019}' | '\u{ab}' | '\u{bb}' => (
            "found typographic quotes, probably copied from a word processor or web page",
            "replace each with \"",
        ),
        '\u{a0}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | '\u{3000}' => (
            "found a Unicode space, probably copied from a web page",
            "replace it with a regular space",
        ),
        '`' => ("found a Markdown code fence", "remove the line"),
        '}' | ']' if before.ends_with(',') => (
            "found a trailing comma at the end of the object or list",
            "remove it",
        ),
        ',' => ("found an extra comma", "remove it"),
        '{' if before.ends_with('{') => (
            "found a template placeholder",
            "render the template and pass the result",
        ),
        '"' if before.ends_with(['"', '}', ']', 'e', 'l'])
            || before.ends_with(char::is_numeric) =>
        {
            ("a comma is missing", "add one after the previous value")
        }
        '$' | '<' => ("found an unquoted placeholder", "replace it with its value"),
        '=' => ("found = where a colon is expected", "replace it with :"),
        c if c.is_alphabetic() || c == '_' => {
            ("found an unquoted word", "enclose it in double quotes")
        }
        _ => return None,
    };
    Some(explanation)
}

/// Returns the offset in `part` of the character that caused the error.
fn offset(part: &str, error: &serde_json::Error) -> usize {
    let preceding_lines = error.line().saturating_sub(1);
    let lines = part.split_inclusive('\n').take(preceding_lines);
    let start: usize = lines.map(str::len).sum();
    let mut offset = (start + error.column()).saturating_sub(1).min(part.len());
    while !part.is_char_boundary(offset) {
        offset -= 1;
    }
    offset
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syntax_error_is_explained_with_line_number() {
        for (json, line, message) in [
            ("{\"a\": 1\n\"hunter2\": 2}", 2, "a comma is missing"),
            ("{\"a\": \"x\"\n\"hunter2\": 2}", 2, "a comma is missing"),
            ("{\"a\" \"hunter2\"}", 1, "a colon is missing"),
            ("{\"a\": \"hunter2\",\n\n", 2, "unexpected end"),
            ("{", 1, "unexpected end"),
            ("{\n\"a\": 1, // hunter2\n}", 2, "comment"),
            ("{\n# hunter2\n\"a\": 1}", 2, "comment"),
            ("{\n\"a\": /* hunter2 */ 1}", 2, "comment"),
            ("{\n\"a\": 1,\n}", 3, "trailing comma"),
            ("{\n\"a\": [1,]}", 2, "trailing comma"),
            ("{\"a\": 1,,\n\"b\": 1}", 1, "extra comma"),
            ("{\n'a': 'hunter2'}", 2, "single quotes"),
            ("{\n\"a\": 'hunter2'}", 2, "single quotes"),
            ("{\n“a”: “hunter2”}", 2, "typographic quotes"),
            ("{\n\"a\":\u{a0}\"hunter2\"}", 2, "Unicode space"),
            ("{}\n```\n", 2, "code fence"),
            ("{\"a\": \"hunter2\n\"}", 1, "not terminated on this line"),
            ("{\"a\": \"hunter2\t\"}", 1, "tab"),
            ("{\"a\": \"\\${hunter2}\"}", 1, "backslash"),
            ("{\n\"a\": {{ hunter2 }}}", 2, "template"),
            ("{\n\"a\": ${hunter2}}", 2, "placeholder"),
            ("{\n\"a\": True}", 2, "unquoted word"),
            ("{\na: 1}", 2, "unquoted word"),
            ("{\"a\" = 1}", 1, "a colon is expected"),
            ("{\"a\": ;}", 1, "not valid JSON (column 7)"),
            (
                "{\"config\": {\"a\":\n\"\\ud800 hunter2\"}}",
                2,
                "not valid JSON",
            ),
        ] {
            let error = super::super::parse(&Excerpt::new(json, 1)).unwrap_err();
            assert_eq!(error.line, line, "{json}: {error:?}");
            assert!(error.message.contains(message), "{json}: {error:?}");
            assert!(!format!("{error:?}").contains("hunter2"));
        }
    }
}
