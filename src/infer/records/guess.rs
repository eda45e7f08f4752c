//! Finds a substitute for a value that no column gives, or asks where it comes from.

use std::cmp::Reverse;

use super::fit::Fit;
use super::reference::{FilteredReference, Reference};
use super::remarks::Remarks;
use super::sample::RecordSample;
use super::target::{Affinity, ExpressionUse, PAYLOAD, Target};
use super::values::{is_any_time, is_epoch, is_uuid};
use crate::convert::comparison::fresh::{self, Freshness};
use crate::router::format_time;
use crate::source::table::survey::ColumnKind;

/// One in this many records may differ from a guess, because a row was edited or paired wrongly.
const OUTLIER_RATIO: usize = 10;

/// Finds a term that fits all but a few records.
pub(super) fn nearest_term<'s>(
    sample: &'s RecordSample<'_>,
    target: &Target<'_>,
) -> Option<(FilteredReference<'s>, Fit)> {
    // Any constant column fits the records that have the most common value.
    let tolerance = target.variety() / OUTLIER_RATIO;
    sample.best_term(target, tolerance, |term| target.place.spell(term))
}

/// Finds a term that can stand in for a time, a random id or a rewritten payload.
pub(super) fn substitute<'s>(
    sample: &'s RecordSample<'_>,
    target: &Target<'_>,
    remarks: &mut Remarks,
) -> Option<FilteredReference<'s>> {
    match target.place {
        ExpressionUse::Topic | ExpressionUse::Value => None,
        _ if target.all_present(is_any_time) => substitute_time(sample, target, remarks),
        _ if target.all_present(is_uuid) => substitute_id(sample, target, remarks),
        ExpressionUse::Member if target.words.has(PAYLOAD) => {
            let term = payload(sample)?;
            remarks.doubt(format!(
                "{} differs from every column, so {} is sent.",
                target.name, term.reference.column
            ));
            Some(term)
        }
        _ => None,
    }
}

fn substitute_id<'s>(
    sample: &'s RecordSample<'_>,
    target: &Target<'_>,
    remarks: &mut Remarks,
) -> Option<FilteredReference<'s>> {
    let name = &target.name;
    if sample.freshness(target) == Freshness::Refuted {
        remarks.ask(format!(
            "{name} is an id that no column gives, and that is not random."
        ));
        return None;
    }

    remarks.ask(format!(
        "{name} is an id that the row does not have. Replace it with another only if your \
         worker's code makes a random one each time that it sends."
    ));
    match target.place {
        // A key must be the same each time that its row is sent.
        ExpressionUse::Key => id(sample),
        _ => Some(sample.random_id.with("")),
    }
}

fn substitute_time<'s>(
    sample: &'s RecordSample<'_>,
    target: &Target<'_>,
    remarks: &mut Remarks,
) -> Option<FilteredReference<'s>> {
    let name = &target.name;
    if let Some(reference) = time_column(sample, target) {
        remarks.doubt(format!(
            "{name} is a time that no column gives in this form, so {} is sent.",
            reference.column
        ));
        return nearest_format(reference, target);
    }
    if target.place == ExpressionUse::Key {
        remarks.ask(format!("{name} is a time that the row does not have."));
        return None;
    }

    if sample.freshness(target) == Freshness::Proven {
        remarks.doubt(format!(
            "{name} is the time of sending, as the records' timestamps show, so now() is sent in the nearest format."
        ));
    } else {
        remarks.ask(format!(
            "{name} is a time that a pending row does not have. Use now() only if your \
             worker's code reads the clock as it sends."
        ));
    }
    nearest_format(&sample.now, target)
}

/// Returns whether the target is a column's time, apart from its zone and precision.
fn is_shifted(sample: &RecordSample<'_>, target: &Target<'_>, reference: &Reference) -> bool {
    /// The offset of every time zone is a multiple of this many microseconds.
    const ZONE_STEP: i64 = 15 * 60 * 1_000_000;
    let fits = |index: usize, stored: Option<&[u8]>| {
        let sent = target
            .values
            .get(index)
            .copied()
            .flatten()
            .and_then(parse_time);
        match (sent, stored.and_then(parse_time)) {
            (Some(sent), Some(stored)) => {
                let precision = if sent % 1_000_000 == 0 {
                    1_000_000
                } else {
                    1000
                };
                (stored - sent).rem_euclid(ZONE_STEP) < precision
            }
            (sent, stored) => sent == stored,
        }
    };
    let candidate = sample.candidate(ExpressionUse::Text, reference.with("iso"));
    candidate.is_some_and(|it| it.evaluate_all(fits).is_some())
}

/// Returns the column that has the target's time.
fn time_column<'s>(sample: &'s RecordSample<'_>, target: &Target<'_>) -> Option<&'s Reference> {
    let times = sample.references.iter();
    let times = times.filter(|column| column.is_timestamp() && is_shifted(sample, target, column));
    times.min_by_key(|column| {
        let is_named = target.affinity(column) >= Affinity::Close && !column.is_state;
        (!is_named, !column.is_creation_time, column.is_state)
    })
}

fn nearest_format<'r>(
    reference: &'r Reference,
    target: &Target<'_>,
) -> Option<FilteredReference<'r>> {
    // The worker's own format writes each of its times as it is.
    let distance = |term: &FilteredReference<'_>| {
        let distances = target.present().map(|value| {
            let expected = unquote(value);
            let result = format_time(term.filters, parse_time(value).unwrap_or_default());
            let result = result.unwrap_or_default().into_bytes();
            let is_other_form = usize::from(time_form(&result) != time_form(expected));
            100 * is_other_form + result.len().abs_diff(expected.len())
        });
        distances.sum::<usize>()
    };
    // The shortest form also fits times that merely happen to end in another digit than zero.
    (reference.terms()).min_by_key(|it| (distance(it), it.filters.split('|').next() == Some("iso")))
}

fn unquote(value: &[u8]) -> &[u8] {
    match value {
        [b'"', content @ .., b'"'] => content,
        _ => value,
    }
}

fn parse_time(value: &[u8]) -> Option<i64> {
    fresh::parse_time(&fresh::parse(value)?)
}

/// Returns whether a time is a number, is an array, ends with Z, and has an offset.
fn time_form(value: &[u8]) -> [bool; 4] {
    let has_offset = value
        .iter()
        .skip("0000-00-00T".len())
        .any(|it| b"+-".contains(it));
    [
        is_epoch(value),
        value.starts_with(b"["),
        value.contains(&b'Z'),
        has_offset,
    ]
}

fn id<'s>(sample: &'s RecordSample<'_>) -> Option<FilteredReference<'s>> {
    let ids = sample.references.iter().filter(|it| {
        let is_named = it.words.rank("id uuid eventid messageid").is_some();
        !it.is_field() && (it.is_row_key || is_named)
    });
    let id = ids.min_by_key(|it| (it.kind != ColumnKind::Uuid, it.kind != ColumnKind::Text))?;
    Some(id.with(match id.kind {
        ColumnKind::Integer => "string",
        ColumnKind::Binary => "uuid",
        _ => "lower",
    }))
}

fn payload<'s>(sample: &'s RecordSample<'_>) -> Option<FilteredReference<'s>> {
    let documents = sample.references.iter();
    let documents = documents.filter(|it| it.is_document && !it.is_field());
    Some(
        documents
            .min_by_key(|it| Reverse(it.words.has(PAYLOAD)))?
            .with("json"),
    )
}
