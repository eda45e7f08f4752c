//! Finds SQL for a part that has different sources in different rows, or that is not text.

use std::collections::BTreeMap;

use super::reference::{FilteredReference, Reference};
use super::remarks::Remarks;
use super::sample::RecordSample;
use super::sql;
use super::target::{Affinity, DESTINATION, ExpressionUse, TYPE, Target};
use super::values::is_volatile;
use crate::infer::dialect::SqlFlavour;
use crate::model::quantity;
use crate::source::table::survey::ColumnKind;

const MAX_ALTERNATIVES: usize = 6;
const MAX_CASES: usize = 50;
/// The length above which a value is not considered as an alternative.
const MAX_LENGTH: usize = 300;
/// The rows per value that show a dependency on a column whose name does not suggest one.
const ROWS_PER_CASE: usize = 10;

/// A term that SQL can state, with its text in each row.
struct Source<'r> {
    term: FilteredReference<'r>,
    values: Vec<Option<Vec<u8>>>,
}

/// The indexes of the rows with each value of a column.
type Groups<'g> = BTreeMap<Option<&'g [u8]>, Vec<usize>>;

impl Source<'_> {
    fn value(&self, row: usize) -> Option<&[u8]> {
        self.values.get(row)?.as_deref()
    }
}

fn expected<'t>(target: &Target<'t>, row: usize) -> Option<&'t [u8]> {
    target.values.get(row).copied().flatten()
}

/// Returns a `COALESCE` or a `CASE` that gives the target's text.
pub(super) fn text(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    remarks: &mut Remarks,
) -> Option<String> {
    if target.place == ExpressionUse::Value || target.is_constant() {
        return None;
    }
    let read = |term| {
        let candidate = sample.candidate(ExpressionUse::Text, term)?;
        let values = candidate.evaluate_all(|_, it| it.is_none_or(|it| it.len() <= MAX_LENGTH))?;
        Some(Source { term, values })
    };
    let mut terms = sample.terms_for(target);
    terms.retain(|FilteredReference { reference, filters }| {
        let is_case = *filters == "lower" && reference.kind == ColumnKind::Uuid;
        (filters.is_empty() || is_case) && !reference.is_document && !reference.is_state
    });
    let sources = Vec::from_iter(terms.into_iter().filter_map(read));
    first_present(sample, target, &sources).or_else(|| lookup(sample, target, &sources, remarks))
}

/// Finds terms of which the worker takes the first that is not NULL or empty.
fn first_present(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    sources: &[Source<'_>],
) -> Option<String> {
    let (mut rows, mut alternatives) = (Vec::from_iter(0..sample.row_count()), Vec::new());
    while rows.iter().any(|&row| expected(target, row).is_some()) {
        let covers = |source: &Source<'_>, row| {
            source
                .value(row)
                .is_some_and(|it| !it.is_empty() && Some(it) == expected(target, row))
        };
        let counts = sources.iter().filter_map(|source| {
            let is_unset = |row| source.value(row).is_none_or(<[u8]>::is_empty);
            let fits = rows.iter().all(|&row| covers(source, row) || is_unset(row));
            let count = rows.iter().filter(|&&row| covers(source, row)).count();
            // Any unique value of a single row is in some field.
            let is_related = target.affinity(source.term.reference) > Affinity::None;
            (fits && count > usize::from(!is_related)).then_some((source, count))
        });
        let best = counts.min_by_key(|(_, count)| std::cmp::Reverse(*count));
        let Some((source, _)) = best.filter(|_| alternatives.len() < MAX_ALTERNATIVES) else {
            alternatives.first()?;
            alternatives.push(literal(sample.dialect, target, &rows)?);
            break;
        };
        let value = sql::text(sample.dialect, source.term);
        alternatives.push(
            match rows
                .iter()
                .any(|&row| source.value(row).is_some_and(<[u8]>::is_empty))
            {
                true => format!("NULLIF({value}, '')"),
                false => value,
            },
        );
        rows.retain(|&row| !covers(source, row));
    }
    match alternatives.as_slice() {
        [only] => Some(format!("({only})")),
        _ => Some(format!("COALESCE({})", alternatives.join(", "))),
    }
}

/// Returns the constant that these rows share.
fn literal(dialect: SqlFlavour, target: &Target<'_>, rows: &[usize]) -> Option<String> {
    let value = expected(target, *rows.first()?)?;
    let is_shared = rows.iter().all(|&row| expected(target, row) == Some(value));
    let is_stable = value.len() <= MAX_LENGTH && !is_volatile(value, rows.len());
    (is_shared && is_stable).then_some(dialect.literal(str::from_utf8(value).ok()?))
}

/// Finds a column, such as the event's type, whose value selects a constant or a term.
fn lookup(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    sources: &[Source<'_>],
    remarks: &mut Remarks,
) -> Option<String> {
    let (dialect, count) = (sample.dialect, sample.row_count());
    let lookups = sources.iter().filter_map(|selector| {
        let mut groups = Groups::new();
        for row in 0..count {
            groups.entry(selector.value(row)).or_default().push(row);
        }
        let is_named = names_a_type(selector.term.reference);
        let is_proven =
            !selector.term.reference.is_field() && groups.len() * ROWS_PER_CASE <= count;
        if !(2..=MAX_CASES).contains(&groups.len()) || !is_named && !is_proven {
            return None;
        }
        let cases = cases(dialect, target, sources, &groups)?;
        Some((selector.term, is_named, groups.len(), cases))
    });
    // The fewer values it has, the more likely it is that the sample has them all.
    let (term, _, seen, cases) = lookups
        .min_by_key(|(term, is_named, seen, _)| (!is_named, term.reference.is_field(), *seen))?;
    let otherwise = match target.place {
        ExpressionUse::Topic => "is not sent until you add its case",
        _ => "gets no such value until you add its case",
    };
    let values = quantity(seen, "value", "values");
    let sentence = format!(
        "{} is known only for the {values} of {term} in these rows. A row with another {otherwise}.",
        target.name
    );
    match seen * 2 > count {
        true => remarks.doubt(sentence),
        false => remarks.add(sentence),
    }
    Some(format!("CASE {} {cases} END", sql::text(dialect, term)))
}

fn names_a_type(reference: &Reference) -> bool {
    let words = &reference.words;
    (words.has(TYPE) || words.has(DESTINATION))
        && !words.has("id uuid version")
        && (!reference.is_field() || words.has("type event"))
}

/// Returns a `WHEN` clause for each group that has a value.
fn cases(
    dialect: SqlFlavour,
    target: &Target<'_>,
    sources: &[Source<'_>],
    groups: &Groups<'_>,
) -> Option<String> {
    let mut groups = Vec::from_iter(groups);
    groups.retain(|(_, rows)| rows.iter().any(|&row| expected(target, row).is_some()));
    let term = |rows: &[usize]| {
        let fits = |it: &&Source<'_>| {
            rows.iter()
                .all(|&row| it.value(row) == expected(target, row))
        };
        Some(sql::text(dialect, sources.iter().find(fits)?.term))
    };
    // A group can have one value only because it is small.
    let is_variable = target.place == ExpressionUse::Key
        || groups
            .iter()
            .any(|(_, rows)| literal(dialect, target, rows).is_none());
    let cases = groups.iter().map(|(value, rows)| {
        let constant = literal(dialect, target, rows).filter(|_| !is_variable || rows.len() > 1);
        let result = is_variable.then(|| term(rows)).flatten().or(constant)?;
        let value = dialect.literal(str::from_utf8((**value)?).ok()?);
        Some(format!("WHEN {value} THEN {result}"))
    });
    Some(cases.collect::<Option<Vec<_>>>()?.join(" "))
}

/// Finds a number or UUID that is sent as bytes, as by Java's `LongSerializer`.
pub(super) fn binary(sample: &RecordSample<'_>, target: &Target<'_>) -> Option<String> {
    let length = target.present().next()?.len();
    let call = match (sample.dialect, target.place, length) {
        (SqlFlavour::SqlServer | SqlFlavour::MySql, ..)
        | (_, ExpressionUse::Topic | ExpressionUse::Value, _) => {
            return None;
        }
        (.., 4) => ("int4send", "int"),
        (.., 8) => ("int8send", "bigint"),
        (.., 16) => ("uuid_send", "uuid"),
        _ => return None,
    };
    let encode = |text: &[u8]| {
        let text = str::from_utf8(text).ok()?;
        Some(match length {
            4 => text.parse::<i32>().ok()?.to_be_bytes().to_vec(),
            8 => text.parse::<i64>().ok()?.to_be_bytes().to_vec(),
            _ => uuid::Uuid::try_parse(text).ok()?.as_bytes().to_vec(),
        })
    };
    let fits = |term: &FilteredReference<'_>| {
        let is_equal =
            |row, it: Option<&[u8]>| it.and_then(encode).as_deref() == expected(target, row);
        let candidate = sample.candidate(ExpressionUse::Text, *term);
        term.filters.is_empty() && candidate.is_some_and(|it| it.evaluate_all(is_equal).is_some())
    };
    let term = sample.terms_for(target).into_iter().find(fits)?;
    let ((function, sql_type), value) = (call, sql::text(sample.dialect, term));
    Some(format!("{function}(({value})::{sql_type})"))
}
