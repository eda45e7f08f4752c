//! A character scanner for Java patterns.

use super::PatternError;

/// A pattern character. A character quoted by `\Q…\E` has no special meaning.
#[derive(Clone, Copy)]
pub(super) struct Symbol {
    pub(super) c: char,
    pub(super) quoted: bool,
    position: usize,
}

/// Resolves `\Q…\E` quoting, which Java does before any other parsing.
fn unquote(pattern: &str) -> Vec<Symbol> {
    let mut symbols = Vec::with_capacity(pattern.len());
    let mut quoted = false;
    let mut chars = pattern.chars().enumerate().peekable();
    while let Some((index, c)) = chars.next() {
        let symbol = |c, index| Symbol {
            c,
            quoted,
            position: index + 1,
        };
        let next = chars.peek().map(|(_, next)| *next);
        match (c, next) {
            ('\\', Some('E')) if quoted => {
                chars.next();
                quoted = false;
            }
            ('\\', Some('Q')) if !quoted => {
                chars.next();
                quoted = true;
            }
            // Keep escape pairs together, so that \\Q does not start a quotation.
            ('\\', Some(next)) if !quoted => {
                chars.next();
                symbols.extend([symbol(c, index), symbol(next, index + 1)]);
            }
            _ => symbols.push(symbol(c, index)),
        }
    }
    symbols
}

/// A cursor over the characters of a pattern.
pub(super) struct Scanner {
    symbols: Vec<Symbol>,
    index: usize,
}

impl Scanner {
    pub(super) fn new(pattern: &str) -> Self {
        Self {
            symbols: unquote(pattern),
            index: 0,
        }
    }

    pub(super) fn peek(&self) -> Option<Symbol> {
        self.symbols.get(self.index).copied()
    }

    /// Returns the character `ahead` positions after the next one, unless it is quoted.
    pub(super) fn peek_unquoted(&self, ahead: usize) -> Option<char> {
        let symbol = self.symbols.get(self.index + ahead)?;
        (!symbol.quoted).then_some(symbol.c)
    }

    pub(super) fn next(&mut self) -> Option<Symbol> {
        let symbol = self.peek()?;
        self.index += 1;
        Some(symbol)
    }

    /// Consumes `c` if it is the next character and is not quoted.
    pub(super) fn eat(&mut self, c: char) -> bool {
        let is_match = self.peek_unquoted(0) == Some(c);
        if is_match {
            self.index += 1;
        }
        is_match
    }

    /// Creates an error at the position of the last consumed character.
    pub(super) fn error(&self, reason: impl Into<String>) -> PatternError {
        let last = self.symbols.get(self.index.saturating_sub(1));
        PatternError {
            reason: reason.into(),
            position: last.map_or(1, |symbol| symbol.position),
        }
    }

    /// Consumes up to `max` unquoted characters that satisfy the predicate.
    pub(super) fn take_while(&mut self, max: usize, predicate: impl Fn(&char) -> bool) -> String {
        let mut consumed = String::new();
        while consumed.len() < max
            && let Some(c) = self.peek_unquoted(0).filter(&predicate)
        {
            consumed.push(c);
            self.index += 1;
        }
        consumed
    }

    /// Consumes one character.
    pub(super) fn skip(&mut self) {
        self.index += 1;
    }
}
