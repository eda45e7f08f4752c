//! Text extracted from a document, with a map back to its source lines.

use std::ops::Range;

use super::document::{Diagnostic, DocumentValue};

/// A fragment of a document after unquoting, unindenting and variable expansion. It tracks the
/// source line of each byte and the ranges that came from outside the document.
#[derive(Default, Clone)]
pub(super) struct Excerpt {
    text: String,
    /// Pairs of start offset and source line number.
    lines: Vec<(usize, usize)>,
    external: Vec<Range<usize>>,
    /// Warnings about this fragment.
    warnings: Vec<Diagnostic>,
    /// The values that only another program can evaluate, in order.
    unknown: Vec<Missing>,
}

#[derive(Clone)]
struct Missing {
    offset: usize,
    cause: Diagnostic,
    /// Set if the text at the offset is the only value that the document offers.
    assumption: Option<Assumption>,
}

/// The value that a variable is assumed to have.
#[derive(Clone)]
pub(super) struct Assumption {
    pub(super) variable: String,
    pub(super) text: String,
}

impl Missing {
    fn at(&self, offset: usize) -> Self {
        Self {
            offset,
            ..self.clone()
        }
    }
}

impl Excerpt {
    /// Creates an excerpt from text that starts at `first_line`.
    pub(super) fn new(text: &str, first_line: usize) -> Self {
        let mut excerpt = Self::default();
        for (part, line) in text.split_inclusive('\n').zip(first_line..) {
            excerpt.push_str(part, line);
        }
        excerpt
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn push(&mut self, c: char, line: usize) {
        self.mark_line(line);
        self.text.push(c);
    }

    pub(super) fn push_str(&mut self, text: &str, line: usize) {
        self.mark_line(line);
        self.text.push_str(text);
    }

    /// Appends text from outside the document. Such text is never displayed.
    pub(super) fn push_external(&mut self, text: &str, line: usize) {
        let start = self.text.len();
        self.push_str(text, line);
        self.external.push(start..self.text.len());
    }

    /// Records a warning.
    pub(super) fn add_warning(&mut self, warning: Diagnostic) {
        self.warnings.push(warning);
    }

    /// Marks the current offset as the position of a value that only another program can evaluate.
    pub(super) fn mark_missing(&mut self, diagnostic: Diagnostic) {
        self.unknown.push(Missing {
            offset: self.text.len(),
            cause: diagnostic,
            assumption: None,
        });
    }

    /// Appends the value that a variable has unless something outside the document changes it.
    pub(super) fn append_assumed(&mut self, variable: &str, value: &Self, cause: Diagnostic) {
        self.unknown.push(Missing {
            offset: self.text.len(),
            cause,
            assumption: Some(Assumption {
                variable: variable.to_owned(),
                text: value.text.clone(),
            }),
        });
        self.append(value);
    }

    /// Makes the assumed values unknown if `is_wrong` holds for them.
    pub(super) fn withdraw_assumptions(&mut self, is_wrong: impl Fn(&Assumption) -> bool) {
        for missing in &mut self.unknown {
            missing
                .assumption
                .take_if(|assumption| is_wrong(assumption));
        }
    }

    /// Returns the excerpt without its first `bytes` bytes.
    pub(super) fn skip(&self, bytes: usize) -> Self {
        let line = (bytes.min(self.text.len()), self.line_at(bytes));
        let lines = self.lines.iter().filter(|(from, _)| *from > bytes);
        let shift = |(from, line): (usize, usize)| (from.saturating_sub(bytes), line);
        let external = self.external.iter().filter(|range| range.end > bytes);
        let unknown = self.unknown.iter().filter(|it| it.offset >= bytes);
        Self {
            text: self.text.get(bytes..).unwrap_or_default().to_owned(),
            lines: std::iter::once(line)
                .chain(lines.copied())
                .map(shift)
                .collect(),
            external: external
                .map(|range| range.start.saturating_sub(bytes)..range.end - bytes)
                .collect(),
            warnings: self.warnings.clone(),
            unknown: unknown.map(|it| it.at(it.offset - bytes)).collect(),
        }
    }

    /// Appends another excerpt, preserving its source information.
    pub(super) fn append(&mut self, other: &Self) {
        let start = self.text.len();
        self.text.push_str(&other.text);
        let shifted = other.lines.iter().map(|(at, line)| (start + at, *line));
        self.lines.extend(shifted);
        let shifted = other.external.iter();
        self.external
            .extend(shifted.map(|range| start + range.start..start + range.end));
        self.warnings.extend_from_slice(&other.warnings);
        let shifted = other.unknown.iter();
        self.unknown
            .extend(shifted.map(|it| it.at(start + it.offset)));
    }

    /// Returns the source line of the byte at `offset`.
    pub(super) fn line_at(&self, offset: usize) -> usize {
        let next_index = self.lines.partition_point(|(from, _)| *from <= offset);
        let entry = next_index.checked_sub(1).and_then(|at| self.lines.get(at));
        entry.map_or(1, |(_, line)| *line)
    }

    /// Returns whether any part of the range came from outside the document.
    fn is_external(&self, part: &Range<usize>) -> bool {
        let index = self
            .external
            .partition_point(|range| range.end <= part.start);
        let range = self.external.get(index);
        range.is_some_and(|range| range.start < part.end)
    }

    /// Returns the diagnostic for the first missing value in the range.
    pub(super) fn missing_in(&self, part: &Range<usize>) -> Option<&Diagnostic> {
        self.missing_values(part).first().map(|it| &it.cause)
    }

    fn missing_values(&self, part: &Range<usize>) -> &[Missing] {
        let index = |offset| self.unknown.partition_point(|it| it.offset < offset);
        let values = self.unknown.get(index(part.start)..index(part.end));
        values.unwrap_or_default()
    }

    /// Returns whether no value is missing.
    pub(super) fn is_complete(&self) -> bool {
        self.unknown.is_empty()
    }

    /// Iterates over the missing values and their offsets, in order.
    pub(super) fn missing(&self) -> impl Iterator<Item = (usize, &Diagnostic)> {
        self.unknown.iter().map(|it| (it.offset, &it.cause))
    }

    /// Returns the approximate cost of a copy, in bytes.
    pub(super) fn size(&self) -> usize {
        let diagnostics = self.unknown.len() + self.warnings.len();
        let assumptions = self.unknown.iter().filter_map(|it| it.assumption.as_ref());
        let assumed: usize = assumptions.map(|it| it.text.len()).sum();
        self.text.len() + self.external.len() + assumed + diagnostics * size_of::<Diagnostic>()
    }

    /// Returns the value that the range represents.
    pub(super) fn value(&self, part: &Range<usize>, text: String) -> DocumentValue {
        let missing = self.missing_values(part);
        if let Some(Missing { cause, .. }) = missing.iter().find(|it| it.assumption.is_none()) {
            return DocumentValue::unknown(&cause.message, &cause.fix);
        }
        let value = match self.is_external(part) {
            true => DocumentValue::External(text),
            false => DocumentValue::Text(text),
        };
        match missing.first() {
            Some(Missing { cause, .. }) => DocumentValue::assumed(Some(value), cause),
            None => value,
        }
    }

    /// Returns the recorded warnings.
    pub(super) fn warnings(&self) -> &[Diagnostic] {
        &self.warnings
    }

    fn mark_line(&mut self, line: usize) {
        if self.lines.last().is_none_or(|(_, last)| *last != line) {
            self.lines.push((self.text.len(), line));
        }
    }
}
