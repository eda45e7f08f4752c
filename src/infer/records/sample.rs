//! The delivered rows, on which candidates are evaluated.

use std::cmp::Reverse;

use super::fit::Fit;
use super::reference::{FilteredReference, Reference};
use super::target::{ExpressionUse, Target};
use crate::convert::Role;
use crate::convert::comparison::fresh::{self, Freshness, FreshnessEvidence};
use crate::infer::dialect::SqlFlavour;
use crate::model::{Relation, Row, Value, WorkerRecord};
use crate::router::{Expression, NOW, RANDOM_ID};

/// A candidate that fits none of this many first records is abandoned, unless every record counts.
const PROBED_RECORDS: usize = 5;

pub(super) struct RecordSample<'s> {
    pub(super) relation: &'s Relation,
    records: &'s [WorkerRecord],
    pub(super) references: Vec<Reference>,
    pub(super) now: Reference,
    pub(super) random_id: Reference,
    pub(super) dialect: SqlFlavour,
}

/// An expression that can be evaluated on each row.
pub(super) struct Candidate<'c> {
    sample: &'c RecordSample<'c>,
    expression: Expression,
    place: ExpressionUse,
}

impl<'s> RecordSample<'s> {
    pub(super) fn new(
        relation: &'s Relation,
        records: &'s [WorkerRecord],
        dialect: SqlFlavour,
    ) -> Self {
        Self {
            relation,
            records,
            references: Reference::list(relation, records, dialect),
            now: Reference::fresh(NOW),
            random_id: Reference::fresh(RANDOM_ID),
            dialect,
        }
    }

    pub(super) fn row_count(&self) -> usize {
        self.records.len()
    }

    /// Returns what the records show about whether the worker makes the target as it sends.
    pub(super) fn freshness(&self, target: &Target<'_>) -> Freshness {
        let mut evidence = FreshnessEvidence::default();
        for (record, value) in self.records.iter().zip(&target.values) {
            if let Some(value) = value.and_then(fresh::parse) {
                evidence.add(&value, &record.row, record.timestamp);
            }
        }
        evidence.freshness()
    }

    /// Returns every term, those that suit the target best first.
    pub(super) fn terms_for(&self, target: &Target<'_>) -> Vec<FilteredReference<'_>> {
        let mut references = Vec::from_iter(&self.references);
        // Unlike a field, a column exists in the events of every type.
        references
            .sort_by_cached_key(|it| (it.is_field(), Reverse(target.affinity(it)), it.is_state));
        references.into_iter().flat_map(Reference::terms).collect()
    }

    /// Parses an expression. Returns `None` if it is not valid in this place.
    pub(super) fn parse(&self, place: ExpressionUse, text: &str) -> Option<Candidate<'_>> {
        let expression = match place {
            ExpressionUse::Member => Expression::parse(place.option(), &format!("[{text}]")),
            _ => Expression::parse(place.option(), text),
        };
        Some(Candidate {
            sample: self,
            expression: expression.ok().filter(|it| it.sql().is_none())?,
            place,
        })
    }

    pub(super) fn candidate(
        &self,
        place: ExpressionUse,
        term: FilteredReference<'_>,
    ) -> Option<Candidate<'_>> {
        self.parse(place, &place.spell(term))
    }

    /// Compares an expression with the target. Returns `None` if more than `tolerance` records differ.
    pub(super) fn fit(&self, text: &str, target: &Target<'_>, tolerance: usize) -> Option<Fit> {
        let candidate = self.parse(target.place, text)?;
        let role = match target.place {
            ExpressionUse::Topic | ExpressionUse::Key => Role::Key,
            ExpressionUse::Value | ExpressionUse::Member => Role::Value,
            ExpressionUse::Text => Role::Header,
        };

        let mut fit = Fit::default();
        for (index, &expected) in target.values.iter().enumerate() {
            match candidate.evaluate(index) {
                Some(result) => fit.add(role, result.as_deref(), expected),
                None => fit.different += 1,
            }
            let is_hopeless = index + 1 == PROBED_RECORDS && fit.different == PROBED_RECORDS;
            if fit.different > tolerance || is_hopeless && tolerance < self.row_count() {
                return None;
            }
        }
        Some(fit)
    }

    /// Finds the plausible term that fits the target best when `spell` writes it.
    pub(super) fn best_term(
        &self,
        target: &Target<'_>,
        tolerance: usize,
        spell: impl Fn(FilteredReference<'_>) -> String,
    ) -> Option<(FilteredReference<'_>, Fit)> {
        let mut terms = self.terms_for(target);
        terms.retain(|term| target.is_plausible(term.reference));
        let fits = terms.into_iter().filter_map(|term| {
            let fit = self.fit(&spell(term), target, tolerance)?;
            Some((term, fit))
        });
        fits.min_by_key(|(_, fit)| (fit.different, Reverse(fit.equal), fit.distance))
    }
}

impl Candidate<'_> {
    /// Returns the result for a row, or `None` if the expression cannot be applied to it.
    pub(super) fn evaluate(&self, index: usize) -> Option<Option<Vec<u8>>> {
        let values = self
            .sample
            .records
            .get(index)?
            .row
            .iter()
            .map(Option::as_ref);
        let row =
            Row::new(values.map(|it| it.map_or(Value::Null, |it| Value::Text(it.as_bytes()))));
        let result = self.expression.evaluate(self.sample.relation, &row).ok()?;
        Some(match (self.place, result.as_deref()) {
            (ExpressionUse::Member, Some([_, element @ .., _])) => Some(element.to_vec()),
            _ => result,
        })
    }

    /// Returns the result for each row, unless one fails or `accepts` rejects it.
    pub(super) fn evaluate_all(
        &self,
        mut accepts: impl FnMut(usize, Option<&[u8]>) -> bool,
    ) -> Option<Vec<Option<Vec<u8>>>> {
        let indexes = 0..self.sample.row_count();
        indexes
            .map(|index| {
                self.evaluate(index)
                    .filter(|it| accepts(index, it.as_deref()))
            })
            .collect()
    }
}
