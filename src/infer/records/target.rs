//! One part of the worker's records, and how well a reference's name suits it.

use std::collections::BTreeMap;

use super::reference::{FilteredReference, Reference};
use crate::infer::words::{FILLER, WordList, Words};
use crate::router::MessageOptions;

pub(super) const PAYLOAD: WordList = "payload body content data";
pub(super) const DESTINATION: WordList = "topic destination queue channel subject";
pub(super) const TYPE: WordList = "type kind class event name action aggregate entity routing";
/// A value of this length does not equal a column by chance.
const DISTINCTIVE_LENGTH: usize = 12;

/// Where an expression is used, which determines how a reference is written and evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExpressionUse {
    Topic,
    Key,
    Value,
    /// A header, or any other text.
    Text,
    /// A value within JSON.
    Member,
}

/// The similarity of two names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Affinity {
    None,
    /// They share a word.
    Related,
    /// One has all words of the other.
    Close,
    Same,
}

pub(super) struct Target<'t> {
    pub(super) place: ExpressionUse,
    /// The header's or member's name, or else the part's, as the subject of a sentence.
    pub(super) name: String,
    pub(super) words: Words,
    /// The value in each record.
    pub(super) values: Vec<Option<&'t [u8]>>,
}

impl ExpressionUse {
    pub(super) fn option(self) -> &'static str {
        match self {
            Self::Topic => MessageOptions::TOPIC,
            Self::Value => MessageOptions::VALUE,
            Self::Key => MessageOptions::KEY,
            Self::Text | Self::Member => MessageOptions::HEADER,
        }
    }

    /// Returns the place of a template's references.
    pub(super) fn of_parts(self) -> Self {
        match self {
            Self::Topic => Self::Topic,
            _ => Self::Text,
        }
    }

    /// Writes a reference that stands alone.
    pub(super) fn spell(self, term: FilteredReference<'_>) -> String {
        match self {
            Self::Topic | Self::Member => format!("{{{term}}}"),
            Self::Key | Self::Value | Self::Text => term.to_string(),
        }
    }
}

impl<'t> Target<'t> {
    pub(super) fn new(
        place: ExpressionUse,
        name: &str,
        values: impl Iterator<Item = Option<&'t [u8]>>,
    ) -> Self {
        Self {
            place,
            name: name.to_owned(),
            // Prefixes of custom headers and of CloudEvents attributes.
            words: Words::of(name).without("x ce"),
            values: values.collect(),
        }
    }

    pub(super) fn present(&self) -> impl Iterator<Item = &'t [u8]> {
        let is_member = self.place == ExpressionUse::Member;
        let values = self.values.iter().copied().flatten();
        values.filter(move |value| !is_member || *value != b"null")
    }

    /// Returns whether there are values, and each passes the test.
    pub(super) fn all_present(&self, test: impl Fn(&[u8]) -> bool) -> bool {
        self.present().next().is_some() && self.present().all(test)
    }

    /// Returns the number of records that differ from the most common value.
    pub(super) fn variety(&self) -> usize {
        let mut counts: BTreeMap<_, usize> = BTreeMap::new();
        for value in &self.values {
            *counts.entry(value).or_default() += 1;
        }
        self.values.len() - counts.into_values().max().unwrap_or_default()
    }

    pub(super) fn is_constant(&self) -> bool {
        self.values.iter().all(|it| Some(it) == self.values.first())
    }

    pub(super) fn affinity(&self, reference: &Reference) -> Affinity {
        let words = &reference.words;
        let is_key = || {
            words
                .without(FILLER)
                .without("partition record ordering")
                .joined()
                == "key"
        };
        match self.place {
            ExpressionUse::Topic if words.has(DESTINATION) => Affinity::Close,
            ExpressionUse::Topic if words.has(TYPE) => Affinity::Related,
            ExpressionUse::Key if is_key() => Affinity::Same,
            ExpressionUse::Key if words.has("aggregate entity stream") => Affinity::Close,
            ExpressionUse::Key if words.has("id uuid key") => Affinity::Related,
            ExpressionUse::Value if words.has(PAYLOAD) => Affinity::Close,
            ExpressionUse::Value if !reference.is_state => Affinity::Related,
            ExpressionUse::Topic | ExpressionUse::Key | ExpressionUse::Value => Affinity::None,
            _ if words.joined() == self.words.joined() => Affinity::Same,
            _ if words.has(PAYLOAD) && self.words.has(PAYLOAD) => Affinity::Close,
            _ => match self.words.count_shared(words) {
                0 => Affinity::None,
                shared if shared >= words.len().min(self.words.len()) => Affinity::Close,
                _ => Affinity::Related,
            },
        }
    }

    /// Returns whether it would be more than a coincidence if the reference equalled the target.
    pub(super) fn is_plausible(&self, reference: &Reference) -> bool {
        if !self.is_constant() {
            return true;
        }
        let affinity = self.affinity(reference);
        let Some(value) = self.present().next() else {
            return affinity == Affinity::Same;
        };
        let is_own = !reference.is_field() && !reference.is_state;
        let is_word = value.iter().any(u8::is_ascii_alphabetic);
        match (affinity, self.place) {
            (Affinity::Same | Affinity::Close, _) => true,
            (Affinity::Related, ExpressionUse::Key | ExpressionUse::Value) => true,
            (Affinity::Related, _) if is_word => is_own,
            _ => is_own && value.len() >= DISTINCTIVE_LENGTH,
        }
    }
}
