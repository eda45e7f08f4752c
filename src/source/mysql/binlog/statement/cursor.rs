//! Matches keywords, names and lists at the front of a statement's tokens.

use super::tokens::StatementToken;
use crate::model::TableName;

/// The tokens that remain of a statement, or of one of its clauses.
#[derive(Clone, Copy)]
pub(super) struct TokenCursor<'t> {
    pub(super) tokens: &'t [StatementToken<'t>],
    /// The database of table names without one.
    pub(super) database: &'t str,
}

impl<'t> TokenCursor<'t> {
    pub(super) fn take(&mut self) -> Option<StatementToken<'t>> {
        self.tokens.split_off_first().copied()
    }

    pub(super) fn is_at(&self, keywords: &[&str]) -> bool {
        self.tokens.first().is_some_and(|it| it.is_any(keywords))
    }

    /// Takes a sequence of keywords if all of them follow.
    pub(super) fn eat(&mut self, keywords: &[&str]) -> bool {
        let mut rest = *self;
        let is_match = (keywords.iter()).all(|word| rest.take().is_some_and(|it| it.is(word)));
        if is_match {
            *self = rest;
        }
        is_match
    }

    pub(super) fn eat_symbol(&mut self, symbol: u8) -> bool {
        self.tokens.first() == Some(&StatementToken::Symbol(symbol)) && self.take().is_some()
    }

    /// Takes any number of these keywords.
    pub(super) fn skip(&mut self, keywords: &[&str]) {
        while self.is_at(keywords) {
            self.take();
        }
    }

    pub(super) fn take_name(&mut self) -> Option<String> {
        self.take()?.to_name()
    }

    pub(super) fn take_table(&mut self) -> Option<TableName> {
        let first = self.take_name()?;
        let (schema, name) = match self.eat_symbol(b'.') {
            true => (first, self.take_name()?),
            false => (self.database.to_owned(), first),
        };
        Some(TableName { schema, name })
    }

    /// Takes parentheses, and returns their contents.
    pub(super) fn take_group(&mut self) -> Option<Self> {
        if self.tokens.first() != Some(&StatementToken::Symbol(b'(')) {
            return None;
        }
        let (end, _) = self.outer().nth(1)?;
        let tokens = self.tokens.get(1..end)?;
        self.tokens = self.tokens.get(end + 1..)?;
        Some(Self { tokens, ..*self })
    }

    /// Returns the tokens that no parentheses enclose, with their indexes.
    pub(super) fn outer(&self) -> impl Iterator<Item = (usize, StatementToken<'t>)> + use<'t> {
        let mut depth = 0_usize;
        let tokens = self.tokens.iter().copied().enumerate();
        tokens.filter(move |(_, token)| {
            depth = depth.saturating_sub(usize::from(*token == StatementToken::Symbol(b')')));
            let is_outer = depth == 0;
            depth += usize::from(*token == StatementToken::Symbol(b'('));
            is_outer
        })
    }

    /// Returns the parts between the separators that no parentheses enclose.
    pub(super) fn split(self, separator: u8) -> Vec<Self> {
        let ends = self
            .outer()
            .filter(|it| it.1 == StatementToken::Symbol(separator));
        let ends = ends.map(|(index, _)| index).chain([self.tokens.len()]);
        let mut start = 0;
        let parts =
            ends.filter_map(|end| self.tokens.get(std::mem::replace(&mut start, end + 1)..end));
        let parts = parts.filter(|tokens| !tokens.is_empty());
        parts.map(|tokens| Self { tokens, ..self }).collect()
    }
}
