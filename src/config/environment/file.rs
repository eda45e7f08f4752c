//! Parser for env files (`NAME=value` lines) as used by Docker, Compose and shells.

use crate::config::text::{INVALID_UTF8, has_invalid_byte};

/// A syntax error in an env file. Never includes the file's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(in crate::config) enum LineError {
    #[error("invalid line: expected NAME=value")]
    InvalidAssignment { line: usize },
    #[error("unterminated quoted value")]
    UnclosedQuote { line: usize },
    #[error("{INVALID_UTF8}")]
    InvalidByte { line: usize },
}

impl LineError {
    pub(in crate::config) fn line(self) -> usize {
        match self {
            Self::InvalidAssignment { line }
            | Self::UnclosedQuote { line }
            | Self::InvalidByte { line } => line,
        }
    }
}

/// A variable definition in an env file.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::config) struct EnvLine {
    pub(in crate::config) name: String,
    /// `None` for a name without `=`, whose value is inherited from the process environment.
    pub(in crate::config) value: Option<String>,
    pub(in crate::config) number: usize,
    /// True for a single-quoted value, which is not subject to variable expansion.
    pub(in crate::config) is_literal: bool,
}

/// Omits the value, because it may be a secret.
impl std::fmt::Debug for EnvLine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (line {})", self.name, self.number)
    }
}

/// Parses an env file. Returns the variables in order, including duplicates; the last one wins.
///
/// # Errors
/// Fails on a malformed line, an unclosed quote, or an invalid byte outside a comment.
pub(in crate::config) fn parse(text: &str) -> Result<Vec<EnvLine>, LineError> {
    let text = text.trim_start_matches('\u{feff}');
    let mut variables = Vec::new();
    let mut lines = (1..).zip(text.lines());
    while let Some((number, line)) = lines.next() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.trim_start())),
            None => (line, None),
        };
        let name = name.trim_end();
        let name = match name.split_once(char::is_whitespace) {
            Some(("export", name)) => name.trim_start(),
            _ => name,
        };
        if has_invalid_byte(name) {
            return Err(LineError::InvalidByte { line: number });
        }
        let is_name_char = |c: char| c.is_alphanumeric() || "_.-[]%\"".contains(c);
        if name.is_empty() || !name.chars().all(is_name_char) {
            return Err(LineError::InvalidAssignment { line: number });
        }
        let quote = value.and_then(|value| value.chars().next());
        let quote = quote.filter(|quote| ['\'', '"'].contains(quote));
        let value = match (value, quote) {
            (None, _) => None,
            (Some(value), None) => {
                let value = value.split_once(" #").map_or(value, |(value, _)| value);
                Some(value.trim_end().to_owned())
            }
            (Some(value), Some(quote)) => {
                let mut quoted = QuotedValue::new(quote);
                let mut is_closed = quoted.push_line(value.get(1..).unwrap_or_default());
                while !is_closed {
                    let Some((_, next_line)) = lines.next() else {
                        return Err(LineError::UnclosedQuote { line: number });
                    };
                    quoted.text.push('\n');
                    is_closed = quoted.push_line(next_line);
                }
                Some(quoted.text)
            }
        };
        if value.as_deref().is_some_and(has_invalid_byte) {
            return Err(LineError::InvalidByte { line: number });
        }
        variables.push(EnvLine {
            name: name.to_owned(),
            value,
            number,
            is_literal: quote == Some('\''),
        });
    }
    Ok(variables)
}

/// A quoted value, which may span several lines.
struct QuotedValue {
    quote: char,
    text: String,
}

impl QuotedValue {
    fn new(quote: char) -> Self {
        let text = String::new();
        Self { quote, text }
    }

    /// Appends a line up to the closing quote. Returns whether the closing quote was found.
    fn push_line(&mut self, line: &str) -> bool {
        let mut chars = line.chars();
        while let Some(c) = chars.next() {
            if c == self.quote {
                return true;
            }
            if c != '\\' {
                self.text.push(c);
                continue;
            }
            match chars.next() {
                Some('n') if self.quote == '"' => self.text.push('\n'),
                Some('r') if self.quote == '"' => self.text.push('\r'),
                Some('t') if self.quote == '"' => self.text.push('\t'),
                Some('\\') if self.quote == '"' => self.text.push('\\'),
                Some(escaped) if escaped == self.quote => self.text.push(escaped),
                // Keep the backslash, so that an escaped `$` is not expanded later.
                Some(other) => self.text.extend(['\\', other]),
                None => self.text.push('\\'),
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_variables(text: &str) -> Vec<(String, Option<String>, usize)> {
        let lines = parse(text).unwrap();
        lines
            .into_iter()
            .map(|line| (line.name, line.value, line.number))
            .collect()
    }

    #[test]
    fn parses_docker_compose_and_shell_syntax() {
        let text = "\u{feff}# comment\r\nA=1\r\n\r\nexport B = two words # three\nC='x # \\n y' # c\nD=\"q\\\"r\\n\"\nE=\nF\nG=a#b=c\nH=\"two\nlines\"\nI=i";
        let expected = [
            ("A", Some("1"), 2),
            ("B", Some("two words"), 4),
            ("C", Some("x # \\n y"), 5),
            ("D", Some("q\"r\n"), 6),
            ("E", Some(""), 7),
            ("F", None, 8),
            ("G", Some("a#b=c"), 9),
            ("H", Some("two\nlines"), 10),
            ("I", Some("i"), 12),
        ];
        let expected =
            expected.map(|(name, value, line)| (name.to_owned(), value.map(str::to_owned), line));
        assert_eq!(parse_variables(text), expected);
    }

    #[test]
    fn invalid_line_is_reported_by_number() {
        for (text, line) in [("A=1\nhunter2 hunter3", 2), ("A=1\n\nB='hunter2\nC=1", 3)] {
            let error = parse(text).unwrap_err();
            assert_eq!(error.line(), line, "{error:?}");
        }
    }
}
