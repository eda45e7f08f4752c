//! Finds the template of JSON that a worker builds from several parts of the row.
//!
//! Each value is also written in PostgreSQL's SQL, which replaces the template if one value has none.

mod container;

use super::reference::{FilteredReference, TemplatePiece};
use super::remarks::Remarks;
use super::sample::RecordSample;
use super::target::{ExpressionUse, Target};
use super::values::{is_any_time, is_time, is_volatile};
use super::{choice, guess, sql, text};
use crate::infer::dialect::SqlFlavour;
use crate::model::JsonPath;

/// The depth to which nested objects and arrays are taken apart.
const MAX_DEPTH: usize = 6;

/// A JSON value in both forms.
struct Json {
    template: Option<String>,
    sql: String,
    is_constant: bool,
}

impl Json {
    fn of_term(term: FilteredReference<'_>) -> Self {
        Self {
            template: Some(ExpressionUse::Member.spell(term)),
            ..Self::of_sql(sql::json(term))
        }
    }

    fn of_sql(sql: String) -> Self {
        Self {
            template: None,
            sql,
            is_constant: false,
        }
    }

    fn constant(json: &str) -> Self {
        let sql = match json {
            "null" => "NULL".to_owned(),
            _ => format!("{}::jsonb", SqlFlavour::Postgres.literal(json)),
        };
        Self {
            template: Some(json.to_owned()),
            sql,
            is_constant: true,
        }
    }
}

/// Returns the expression for a target whose values are JSON objects or arrays.
pub(super) fn expression(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    remarks: &mut Remarks,
) -> Option<String> {
    let mut own = remarks.clone();
    let json = container::derive(sample, &as_member(target)?, 0, &mut own)?;
    if target.place == ExpressionUse::Value && json.is_constant {
        return None;
    }
    let expression = match json.template {
        Some(template) => sample
            .parse(target.place, &template)
            .map(|_| template.clone())?,
        // Other spaces would select another partition.
        None if target.place == ExpressionUse::Key => return None,
        None => {
            own.add("The result is equal as JSON, but not byte for byte.".to_owned());
            format!("({})", json.sql)
        }
    };
    *remarks = own;
    Some(expression)
}

/// Returns SQL for a column that is sent as one JSON string, as a JSON serialiser does with text.
pub(super) fn quoted_expression(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    remarks: &mut Remarks,
) -> Option<String> {
    if sample.dialect != SqlFlavour::Postgres || !target.all_present(|it| it.starts_with(b"\"")) {
        return None;
    }
    let (term, _) =
        sample.best_term(&as_member(target)?, 0, |it| ExpressionUse::Member.spell(it))?;
    remarks.add(format!(
        "Your worker sends {} as a quoted JSON string.",
        term.reference.column
    ));
    Some(format!("to_json({})", sql::json(term)))
}

fn as_member<'t>(target: &Target<'t>) -> Option<Target<'t>> {
    let values = target.values.iter().map(|it| it.map(<[u8]>::trim_ascii));
    let member = Target::new(ExpressionUse::Member, &target.name, values);
    member.values.iter().all(Option::is_some).then_some(member)
}

/// Derives one value within the JSON. Returns `None` if nothing comes close.
fn member(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    depth: usize,
    remarks: &mut Remarks,
) -> Option<Json> {
    if let Some((term, _)) = sample.best_term(target, 0, |term| ExpressionUse::Member.spell(term)) {
        return Some(Json::of_term(term));
    }
    // Unlike the filter `string`, quotes turn NULL into an empty string.
    let quote = |term: FilteredReference<'_>| format!("\"{{{term}}}\"");
    if let Some((term, _)) = sample.best_term(target, 0, quote) {
        return Some(Json {
            template: Some(quote(term)),
            ..Json::of_sql(sql::concatenation(&[TemplatePiece::Term(term)]))
        });
    }
    let mut own = remarks.clone();
    let is_nested = depth < MAX_DEPTH && !target.all_present(is_any_time);
    let exact = match target.present().next() {
        Some([b'"', ..]) => string(sample, target, &mut own),
        Some([b'{' | b'[', ..]) if is_nested => container::derive(sample, target, depth, &mut own),
        _ => scalar(target),
    };
    if exact.is_some() {
        *remarks = own;
        return exact;
    }
    if let Some((term, fit)) = guess::nearest_term(sample, target) {
        let (name, count) = (&target.name, fit.different);
        remarks.doubt(format!(
            "{name} differs from {term} in {count} of the records."
        ));
        return Some(Json::of_term(term));
    }
    guess::substitute(sample, target, remarks).map(Json::of_term)
}

fn scalar(target: &Target<'_>) -> Option<Json> {
    let value = (*target.values.first()?)?;
    let is_stable = target.is_constant() && !is_volatile(value, target.values.len());
    is_stable.then_some(Json::constant(str::from_utf8(value).ok()?))
}

/// Derives a value that is a string, or null in some records.
fn string(sample: &RecordSample<'_>, target: &Target<'_>, remarks: &mut Remarks) -> Option<Json> {
    let mut contents = Vec::new();
    for &value in &target.values {
        let value = JsonPath::default().find(value?).ok()??;
        if !value.is_string() && !value.is_null() {
            return None;
        }
        contents.push(value.to_text().ok()?);
    }
    let texts = contents.iter().map(|it| it.as_deref().map(str::as_bytes));
    let content = Target::new(ExpressionUse::Text, &target.name, texts);
    let is_never_null = contents.iter().all(Option::is_some);
    if let Some(pieces) = text::pieces(sample, &content).filter(|_| is_never_null) {
        let escape = |text: &str| {
            let quoted = serde_json::Value::from(text).to_string();
            let escaped = quoted.get(1..quoted.len() - 1).unwrap_or_default();
            // A brace would start a reference.
            escaped.replace('{', "\\u007b")
        };
        let is_constant = text::is_literal(&pieces);
        // The worker's own escapes give equal bytes.
        let verbatim = scalar(target).and_then(|json| json.template);
        let verbatim = verbatim.filter(|json| is_constant && !json.contains('{'));
        return Some(Json {
            template: verbatim.or_else(|| Some(format!("\"{}\"", text::spell(&pieces, escape)))),
            sql: sql::concatenation(&pieces),
            is_constant,
        });
    }
    if sample.dialect != SqlFlavour::Postgres {
        return None;
    }
    let sql = time_with_space(sample, &content).or_else(|| choice::text(sample, &content, remarks));
    sql.map(Json::of_sql)
}

/// Finds a time that has a space instead of the T, as Python's `str` and PHP's libraries write it.
fn time_with_space(sample: &RecordSample<'_>, target: &Target<'_>) -> Option<String> {
    if !target.all_present(|it| is_time(it) && it.contains(&b' ')) {
        return None;
    }
    let respell = |time: &[u8]| String::from_utf8_lossy(time).replacen(' ', "T", 1);
    let times = Vec::from_iter(target.values.iter().map(|it| it.map(respell)));
    let times = times.iter().map(|it| it.as_deref().map(str::as_bytes));
    let iso = Target::new(ExpressionUse::Text, &target.name, times);
    let (term, _) = sample.best_term(&iso, 0, |term| term.to_string())?;
    Some(sql::text(SqlFlavour::Postgres, term).replace("DD\"T\"HH24", "DD HH24"))
}
