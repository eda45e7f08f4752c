//! Tells a misspelt table name from a deliberately different one.

use strsim::osa_distance;

use crate::model::TableName;

/// Names shorter than this must match within one edit, because two can yield a different word.
const SHORT_NAME_LENGTH: usize = 8;
/// The length of a word that only labels one of a series, such as `eu` or `b`.
const MAX_LABEL_LENGTH: usize = 2;
/// The schemas that a file names if its author did not think of one.
const DEFAULT_SCHEMAS: [&str; 2] = ["public", "dbo"];

/// Returns whether somebody who wrote `written` may have meant this table.
pub(super) fn is_similar(written: &TableName, table: &TableName) -> bool {
    let is_system = table.schema.starts_with("pg_") || table.schema == "information_schema";
    // Tenants and services have tables with the same name in schemas of their own.
    let may_be_meant =
        DEFAULT_SCHEMAS.contains(&&*written.schema) || is_near(&written.schema, &table.schema);
    !is_system && may_be_meant && is_near(&written.name, &table.name)
}

/// Returns whether one name is a misspelling of the other, or another usual name for the same outbox.
fn is_near(one: &str, other: &str) -> bool {
    is_misspelling(one, other) || !is_series(one, other) && stem(&fold(one)) == stem(&fold(other))
}

/// Returns whether two unqualified names differ only by a slip, or as singular and plural.
pub(super) fn is_misspelling(one: &str, other: &str) -> bool {
    if is_series(one, other) {
        return false;
    }
    let (one, other) = (fold(one), fold(other));
    let limit = match one.len().min(other.len()) < SHORT_NAME_LENGTH {
        true => 1,
        false => 2,
    };
    osa_distance(&one, &other) <= limit || singular(&one) == singular(&other)
}

/// Returns whether the names differ only in a number or a label, as those of shards do.
fn is_series(one: &str, other: &str) -> bool {
    let digits = |name: &str| name.replace(|c: char| !c.is_ascii_digit(), "");
    let letters = |name: &str| name.replace(|c: char| c.is_ascii_digit(), "");
    let numbers = [digits(one), digits(other)];
    let is_numbered = letters(one) == letters(other) && !numbers.contains(&String::new());
    let is_labelled = one.split('_').count() == other.split('_').count()
        && (one.split('_').zip(other.split('_')))
            .all(|(one, other)| one == other || one.len().max(other.len()) <= MAX_LABEL_LENGTH);
    (is_numbered || is_labelled) && !one.eq_ignore_ascii_case(other)
}

/// Removes case and separators.
fn fold(name: &str) -> String {
    name.to_lowercase()
        .replace(|c: char| !c.is_alphanumeric(), "")
}

/// Removes a plural ending, or the letter that one would replace.
fn singular(name: &str) -> &str {
    let mut endings = ["ies", "es", "s", "e", "y"].iter();
    endings
        .find_map(|ending| name.strip_suffix(ending))
        .unwrap_or(name)
}

/// Removes a plural ending, and a general noun after `outbox`.
fn stem(name: &str) -> &str {
    let singular = singular(name);
    let mut nouns = ["event", "messag", "entr", "record", "item", "tabl"].iter();
    let outbox = nouns.find_map(|noun| singular.strip_suffix(noun));
    outbox
        .filter(|rest| rest.ends_with("outbox"))
        .unwrap_or(singular)
}
