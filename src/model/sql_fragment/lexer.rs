//! Splits a SQL fragment into tokens, far enough to embed it safely in a statement.

use crate::model::DatabaseKind;
use crate::model::source_kind::SqlSyntax;

/// The placeholder for the reason of a rejection.
const ERROR_PLACEHOLDER: &str = ":error";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// A keyword or an unquoted identifier.
    Word,
    QuotedIdentifier,
    /// A string or a number.
    Literal,
    ErrorPlaceholder,
    /// White space or a comment.
    Space,
    Symbol,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct SqlToken<'t> {
    pub(super) kind: TokenKind,
    pub(super) text: &'t str,
    /// The number of enclosing parentheses and brackets.
    pub(super) depth: usize,
}

impl SqlToken<'_> {
    /// Returns whether this is the keyword or symbol `text`, outside all parentheses.
    pub(super) fn is_top_level(&self, text: &str) -> bool {
        self.depth == 0 && self.text.eq_ignore_ascii_case(text)
    }
}

/// Returns the tokens, or the reason why the fragment would not stay within its clause.
pub(super) fn tokenize(
    sql: &str,
    database: DatabaseKind,
) -> Result<Vec<SqlToken<'_>>, &'static str> {
    const UNBALANCED: &str = "its parentheses are not balanced";
    let (mut tokens, mut rest, mut depth) = (Vec::new(), sql, 0_usize);
    while !rest.is_empty() {
        let (kind, length) = next_token(rest, database)?;
        let (text, remainder) = rest.split_at(length);
        match text {
            ";" => return Err("it contains a semicolon"),
            ")" | "]" => depth = depth.checked_sub(1).ok_or(UNBALANCED)?,
            _ => {}
        }
        let text = if kind == TokenKind::Space { " " } else { text };
        tokens.push(SqlToken { kind, text, depth });
        depth += usize::from(matches!(text, "(" | "["));
        rest = remainder;
    }
    (depth == 0).then_some(tokens).ok_or(UNBALANCED)
}

/// Returns the kind and length of the token at the start of `sql`.
fn next_token(sql: &str, database: DatabaseKind) -> Result<(TokenKind, usize), &'static str> {
    let syntax = database.sql_syntax();
    let span = |matches: fn(char) -> bool| sql.find(|c| !matches(c)).unwrap_or(sql.len());
    let mut characters = sql.chars();
    let first = characters.next().unwrap_or_default();
    if syntax == SqlSyntax::MySql
        && let Some(token) = next_mysql_token(sql)?
    {
        return Ok(token);
    }
    Ok(match (first, characters.next()) {
        ('\'', _) => (TokenKind::Literal, quoted_length(sql, 1, b'\'', false)?),
        ('N' | 'n', Some('\'')) => (TokenKind::Literal, quoted_length(sql, 2, b'\'', false)?),
        ('E' | 'e', Some('\'')) if syntax == SqlSyntax::Postgres => {
            (TokenKind::Literal, quoted_length(sql, 2, b'\'', true)?)
        }
        ('$', _) if syntax == SqlSyntax::Postgres => {
            (TokenKind::Literal, dollar_quoted_length(sql)?)
        }
        ('"', _) => (
            TokenKind::QuotedIdentifier,
            quoted_length(sql, 1, b'"', false)?,
        ),
        ('[', _) if syntax == SqlSyntax::Transact => (
            TokenKind::QuotedIdentifier,
            quoted_length(sql, 1, b']', false)?,
        ),
        ('-', Some('-')) => (TokenKind::Space, span(|c| !matches!(c, '\n' | '\r'))),
        ('/', Some('*')) => {
            let end = sql[2..].find("*/").ok_or("a comment is not closed")?;
            (TokenKind::Space, end + 4)
        }
        (':', Some(':')) => (TokenKind::Symbol, 2),
        (':', _) if is_placeholder(sql) => (TokenKind::ErrorPlaceholder, ERROR_PLACEHOLDER.len()),
        _ if first.is_whitespace() => (TokenKind::Space, span(char::is_whitespace)),
        _ if first.is_ascii_digit() => (
            TokenKind::Literal,
            span(|c| c.is_ascii_alphanumeric() || c == '.'),
        ),
        _ if is_word_character(first) => (TokenKind::Word, span(is_word_character)),
        _ => (TokenKind::Symbol, first.len_utf8()),
    })
}

/// Returns the token at the start of `sql` if MySQL reads it differently from other databases.
fn next_mysql_token(sql: &str) -> Result<Option<(TokenKind, usize)>, &'static str> {
    Ok(Some(match sql.as_bytes() {
        [b'\'', ..] => (TokenKind::Literal, quoted_length(sql, 1, b'\'', true)?),
        [b'N' | b'n' | b'B' | b'b' | b'X' | b'x', b'\'', ..] => {
            (TokenKind::Literal, quoted_length(sql, 2, b'\'', true)?)
        }
        [b'`', ..] => (
            TokenKind::QuotedIdentifier,
            quoted_length(sql, 1, b'`', false)?,
        ),
        // A name that was read as text would silently match no row.
        [b'"', ..] => {
            return Err(
                "the meaning of double quotes depends on sql_mode; use single quotes for text, and backticks for names",
            );
        }
        [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] => {
            return Err("it contains an executable comment");
        }
        [b'-', b'-', next, ..] if *next > b' ' => (TokenKind::Symbol, 1),
        [b'#', ..] => (TokenKind::Space, sql.find('\n').unwrap_or(sql.len())),
        _ => return Ok(None),
    }))
}

fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '$')
}

fn is_placeholder(sql: &str) -> bool {
    let rest = sql.strip_prefix(ERROR_PLACEHOLDER);
    rest.is_some_and(|rest| !rest.starts_with(is_word_character))
}

/// Returns the length of a quoted token whose content starts at `start`. A doubled closing quote
/// stands for itself.
fn quoted_length(
    sql: &str,
    start: usize,
    quote: u8,
    has_backslash_escapes: bool,
) -> Result<usize, &'static str> {
    let (bytes, mut index) = (sql.as_bytes(), start);
    while let Some(&byte) = bytes.get(index) {
        let is_escape = byte == b'\\' && has_backslash_escapes
            || byte == quote && bytes.get(index + 1) == Some(&quote);
        if byte == quote && !is_escape {
            return Ok(index + 1);
        }
        index += 1 + usize::from(is_escape);
    }
    Err("a quotation mark is not closed")
}

fn dollar_quoted_length(sql: &str) -> Result<usize, &'static str> {
    const INVALID: &str = "it contains a parameter or an unclosed dollar quote";
    let tag_end = sql[1..].find(|c: char| !c.is_alphanumeric() && c != '_');
    let tag = tag_end.and_then(|end| sql.get(..end + 2));
    let tag = tag.filter(|tag| tag.ends_with('$')).ok_or(INVALID)?;
    let content = sql[tag.len()..].find(tag).ok_or(INVALID)?;
    Ok(content + 2 * tag.len())
}
