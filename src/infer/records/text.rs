//! Finds a template of constant text and references, such as `shop.{aggregate_type|lower}.{type}`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::reference::{FilteredReference, TemplatePiece};
use super::sample::RecordSample;
use super::sql;
use super::target::{Affinity, DESTINATION, ExpressionUse, TYPE, Target};
use super::values::is_volatile;
use crate::infer::dialect::SqlFlavour;

/// The number of positions after which the search is abandoned. It also limits the recursion.
const MAX_STEPS: usize = 400;

/// A term whose value occurs in each of the texts.
struct Atom<'r> {
    term: FilteredReference<'r>,
    values: Vec<String>,
    is_constant: bool,
}

/// Matches all texts at once, from left to right.
struct Matcher<'m, 'r> {
    texts: &'m [&'m str],
    atoms: Vec<Atom<'r>>,
    /// The offsets in the texts from which a match has been tried.
    visited: BTreeSet<Vec<usize>>,
}

/// Returns the constant or the text template that gives the target.
pub(super) fn expression(sample: &RecordSample<'_>, target: &Target<'_>) -> Option<String> {
    let pieces = pieces(sample, target)?;
    if target.place == ExpressionUse::Value && is_literal(&pieces) {
        return None;
    }
    let text = spell(&pieces, |text| text.replace('{', "{{").replace('}', "}}"));
    let text = match target.place {
        ExpressionUse::Topic => text,
        _ => format!("'{text}'"),
    };
    sample.fit(&text, target, 0)?;
    match has_placeholder(&text) && sample.dialect == SqlFlavour::Postgres {
        true => Some(format!("({})", sql::concatenation(&pieces))),
        false => Some(text),
    }
}

/// Returns whether the configuration loader would take a part of the text for a variable.
pub(super) fn has_placeholder(text: &str) -> bool {
    ["${", "#{", "{{"].iter().any(|start| text.contains(start))
}

pub(super) fn is_literal(pieces: &[TemplatePiece<'_>]) -> bool {
    pieces
        .iter()
        .all(|it| matches!(it, TemplatePiece::Literal(_)))
}

pub(super) fn spell(pieces: &[TemplatePiece<'_>], escape: impl Fn(&str) -> String) -> String {
    let pieces = pieces.iter().map(|piece| match piece {
        TemplatePiece::Literal(text) => escape(text),
        TemplatePiece::Term(term) => format!("{{{term}}}"),
    });
    pieces.collect()
}

/// Splits the target into constant text and terms. Records without a value are left out.
pub(super) fn pieces<'s>(
    sample: &'s RecordSample<'_>,
    target: &Target<'_>,
) -> Option<Vec<TemplatePiece<'s>>> {
    let texts = target.present().map(|it| str::from_utf8(it).ok());
    let texts: Vec<&str> = texts.collect::<Option<_>>()?;
    let terms = sample.terms_for(target).into_iter();
    let mut atoms = Vec::from_iter(terms.filter_map(|term| Atom::new(sample, target, term)));
    atoms.sort_by_key(|atom| Reverse(atom.values.iter().map(String::len).sum::<usize>()));
    let mut matcher = Matcher {
        texts: &texts,
        atoms,
        visited: BTreeSet::new(),
    };
    let pieces = matcher.complete(vec![0; texts.len()])?;
    let is_unique = |text: &&str| is_volatile(text.as_bytes(), texts.len());
    (!is_literal(&pieces) || !texts.iter().any(is_unique)).then_some(pieces)
}

impl<'r> Atom<'r> {
    fn new(
        sample: &RecordSample<'_>,
        target: &Target<'_>,
        term: FilteredReference<'r>,
    ) -> Option<Self> {
        let candidate = sample.candidate(target.place.of_parts(), term)?;
        let mut values = Vec::new();
        for (index, text) in target.values.iter().enumerate() {
            let Some(text) = text else { continue };
            let value = String::from_utf8(candidate.evaluate(index)??).ok()?;
            if !str::from_utf8(text).ok()?.contains(&value) {
                return None;
            }
            values.push(value);
        }
        let first = values.first()?;
        let is_constant = values.iter().all(|value| value == first);
        // A term that is all of a constant has already been rejected as a coincidence.
        let is_whole = target.all_present(|text| text == first.as_bytes());
        (!is_constant || !is_whole && is_plausible_part(target, term, first)).then_some(Self {
            term,
            values,
            is_constant,
        })
    }
}

/// Returns whether a term that is the same in all rows is more likely than the same constant text.
fn is_plausible_part(target: &Target<'_>, term: FilteredReference<'_>, value: &str) -> bool {
    let reference = term.reference;
    if value.is_empty() || reference.is_field() || reference.is_state {
        return false;
    }
    if reference.words.has(DESTINATION) {
        return true;
    }
    let is_entity =
        target.place == ExpressionUse::Key && target.affinity(reference) >= Affinity::Close;
    // `order` in `order-events` proves nothing, unlike `OrderPaid` or `order.paid`.
    let is_distinctive = term.filters.is_empty() && !value.chars().all(char::is_lowercase);
    let is_type = reference.words.has(TYPE) && value.contains(char::is_alphabetic);
    is_entity || is_type && (is_distinctive || !target.is_constant())
}

impl<'r> Matcher<'_, 'r> {
    /// Returns the pieces that match the texts from these offsets on.
    fn complete(&mut self, offsets: Vec<usize>) -> Option<Vec<TemplatePiece<'r>>> {
        let texts = self.texts.iter().zip(&offsets);
        let halves = texts.map(|(text, offset)| text.split_at_checked(*offset));
        let halves: Vec<(&str, &str)> = halves.collect::<Option<_>>()?;
        if halves.iter().all(|(_, rest)| rest.is_empty()) {
            return Some(Vec::new());
        }
        if self.visited.len() >= MAX_STEPS || !self.visited.insert(offsets.clone()) {
            return None;
        }
        let steps = self.atoms.iter().filter_map(|atom| {
            let places = halves.iter().zip(&atom.values);
            let ends = places.map(|((before, rest), value)| {
                let after = rest.strip_prefix(value.as_str())?;
                let is_word = !before.ends_with(char::is_alphanumeric)
                    && !after.starts_with(char::is_alphanumeric);
                // A type may be the start of a class name, as in `OrderPaidEvent`.
                let is_name =
                    value.contains(char::is_uppercase) && after.starts_with(char::is_uppercase);
                (!atom.is_constant || is_word || is_name).then_some(before.len() + value.len())
            });
            Some((atom.term, ends.collect::<Option<Vec<usize>>>()?))
        });
        for (term, ends) in Vec::from_iter(steps) {
            if let Some(mut pieces) = self.complete(ends) {
                pieces.insert(0, TemplatePiece::Term(term));
                return Some(pieces);
            }
        }
        let next = halves.first()?.1.chars().next()?;
        if next.is_control() || !halves.iter().all(|(_, rest)| rest.starts_with(next)) {
            return None;
        }
        let mut pieces = self.complete(offsets.iter().map(|it| it + next.len_utf8()).collect())?;
        match pieces.first_mut() {
            Some(TemplatePiece::Literal(text)) => text.insert(0, next),
            _ => pieces.insert(0, TemplatePiece::Literal(next.into())),
        }
        Some(pieces)
    }
}
