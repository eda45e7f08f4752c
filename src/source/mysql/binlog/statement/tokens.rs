//! Splits a logged statement into words, names and symbols.

/// The bits of `sql_mode` that change how text is quoted.
const ANSI_QUOTES: u64 = 1 << 2;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;

/// A part of a statement. It has no `Debug`, because it can hold a payload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StatementToken<'s> {
    /// A keyword, a number, or a name without quotes.
    Word(&'s [u8]),
    /// A name in quotes: the quote, and what stands between the quotes.
    Quoted(u8, &'s [u8]),
    /// A string, in the same form.
    Text(u8, &'s [u8]),
    Symbol(u8),
    /// A quote or comment without an end, so the statement was not split as the server did.
    Unterminated,
}

impl StatementToken<'_> {
    pub(super) fn is(self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword.as_bytes()))
    }

    pub(super) fn is_any(self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is(keyword))
    }

    /// Returns the token as a name, unless it is none or is not UTF-8.
    pub(super) fn to_name(self) -> Option<String> {
        match self {
            Self::Word(word) => str::from_utf8(word).ok().map(str::to_owned),
            Self::Quoted(quote, name) => unquote(quote, name),
            _ => None,
        }
    }

    /// Returns the token as a string, unless it is none or has a backslash.
    pub(super) fn to_text(self) -> Option<String> {
        match self {
            Self::Text(quote, text) if !text.contains(&b'\\') => unquote(quote, text),
            _ => None,
        }
    }
}

fn unquote(quote: u8, text: &[u8]) -> Option<String> {
    let quote = char::from(quote).to_string();
    Some(str::from_utf8(text).ok()?.replace(&quote.repeat(2), &quote))
}

/// The tokens of a statement, without its comments.
///
/// The contents of `/*! … */` count as code whatever their version, because the server logs those
/// that it did not run as ordinary comments.
#[derive(Clone)]
pub(super) struct StatementTokens<'s> {
    rest: &'s [u8],
    sql_mode: u64,
    is_in_versioned_comment: bool,
}

impl<'s> StatementTokens<'s> {
    pub(super) const fn new(sql: &'s [u8], sql_mode: u64) -> Self {
        Self {
            rest: sql,
            sql_mode,
            is_in_versioned_comment: false,
        }
    }

    fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'s [u8] {
        let length = self.rest.iter().take_while(|byte| accepts(**byte)).count();
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    /// Takes the text up to the closing quote, and that quote.
    fn take_quoted(&mut self, quote: u8, has_escapes: bool) -> Option<&'s [u8]> {
        let text = std::mem::take(&mut self.rest);
        let mut length = 0;
        loop {
            length += match text.get(length..)? {
                [] => return None,
                [b'\\', ..] if has_escapes => 2,
                [first, second, ..] if *first == quote && *second == quote => 2,
                [first, rest @ ..] if *first == quote => {
                    self.rest = rest;
                    return text.get(..length);
                }
                _ => 1,
            };
        }
    }

    fn take_after_quote(&mut self, quote: u8) -> Option<StatementToken<'s>> {
        if quote == b'`' || quote == b'"' && self.sql_mode & ANSI_QUOTES != 0 {
            return Some(StatementToken::Quoted(
                quote,
                self.take_quoted(quote, false)?,
            ));
        }
        let has_escapes = self.sql_mode & NO_BACKSLASH_ESCAPES == 0;
        Some(StatementToken::Text(
            quote,
            self.take_quoted(quote, has_escapes)?,
        ))
    }
}

impl<'s> Iterator for StatementTokens<'s> {
    type Item = StatementToken<'s>;

    fn next(&mut self) -> Option<StatementToken<'s>> {
        loop {
            match self.rest {
                [] => return None,
                [0..=b' ', rest @ ..] => self.rest = rest,
                [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ', ..] => {
                    self.take_while(|byte| byte != b'\n');
                }
                [b'/', b'*', b'!', rest @ ..] => {
                    self.is_in_versioned_comment = true;
                    self.rest = rest;
                    if self.take_while(|byte| byte.is_ascii_digit()).len() < 5 {
                        self.rest = rest;
                    }
                }
                [b'*', b'/', rest @ ..] if self.is_in_versioned_comment => {
                    self.is_in_versioned_comment = false;
                    self.rest = rest;
                }
                [b'/', b'*', rest @ ..] => {
                    let end = rest.windows(2).position(|pair| pair == b"*/");
                    self.rest = end.and_then(|end| rest.get(end + 2..)).unwrap_or_default();
                    if end.is_none() {
                        return Some(StatementToken::Unterminated);
                    }
                }
                [quote @ (b'`' | b'"' | b'\''), rest @ ..] => {
                    self.rest = rest;
                    return Some(
                        self.take_after_quote(*quote)
                            .unwrap_or(StatementToken::Unterminated),
                    );
                }
                [first, ..] if is_in_word(*first) => {
                    return Some(StatementToken::Word(self.take_while(is_in_word)));
                }
                [symbol, rest @ ..] => {
                    self.rest = rest;
                    return Some(StatementToken::Symbol(*symbol));
                }
            }
        }
    }
}

const fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}
