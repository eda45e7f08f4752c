//! Keeps `setup` from turning a misspelt name into a table.
//!
//! The application would go on writing to its own table, while the new one stays empty and passes
//! every check.

use strsim::osa_distance;

use crate::model::TableName;

/// Names shorter than this must match within one edit, because two can yield a different word.
const SHORT_NAME_LENGTH: usize = 8;
/// The length of a word that only labels one of a series, such as `eu` or `b`.
const MAX_LABEL_LENGTH: usize = 2;
/// The schemas that a file names if its author did not think of one.
const DEFAULT_SCHEMAS: [&str; 2] = ["public", "dbo"];
/// The number of similar tables that a message names.
const MAX_LISTED: usize = 5;

/// Returns why a table should not be created, and what to do, if it may be a misspelling of one of
/// the existing tables. `option` is the option that names it.
pub(in crate::driver) fn check_new_table(
    new: &TableName,
    option: &str,
    existing: &[TableName],
) -> Option<String> {
    if existing.contains(new) {
        return None;
    }
    let similar = existing.iter().filter(|table| is_similar(new, table));
    let names: Vec<String> = similar.take(MAX_LISTED).map(ToString::to_string).collect();
    let fix = match names
        .iter()
        .any(|name| name.eq_ignore_ascii_case(&new.to_string()))
    {
        true => "run `outboxd check` to see why outboxd does not use it".to_owned(),
        false => format!("correct {option}"),
    };
    (!names.is_empty()).then(|| {
        format!(
            "table {new} does not exist, but its name is nearly that of {}. If you meant the existing table, \
             {fix}. To create {new} as a new, empty table, run the SQL that `outboxd setup` prints without --apply",
            names.join(" and ")
        )
    })
}

fn is_similar(new: &TableName, table: &TableName) -> bool {
    let is_system = table.schema.starts_with("pg_") || table.schema == "information_schema";
    // Tenants and services have tables with the same name in schemas of their own.
    let may_be_meant =
        DEFAULT_SCHEMAS.contains(&&*new.schema) || is_near(&new.schema, &table.schema);
    !is_system && may_be_meant && is_near(&new.name, &table.name)
}

fn is_near(one: &str, other: &str) -> bool {
    if is_series(one, other) {
        return false;
    }
    let (one, other) = (fold(one), fold(other));
    let limit = match one.len().min(other.len()) < SHORT_NAME_LENGTH {
        true => 1,
        false => 2,
    };
    osa_distance(&one, &other) <= limit || stem(&one) == stem(&other)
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

/// Removes a plural ending, and a general noun after `outbox`.
fn stem(name: &str) -> &str {
    let mut endings = ["ies", "es", "s", "e", "y"].iter();
    let singular = endings
        .find_map(|ending| name.strip_suffix(ending))
        .unwrap_or(name);
    let mut nouns = ["event", "messag", "entr", "record", "item", "tabl"].iter();
    let outbox = nouns.find_map(|noun| singular.strip_suffix(noun));
    outbox
        .filter(|rest| rest.ends_with("outbox"))
        .unwrap_or(singular)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspellings_are_told_from_deliberate_names() {
        let table = |text: &str| {
            let (schema, name) = text.split_once('.').unwrap();
            TableName {
                schema: schema.to_owned(),
                name: name.to_owned(),
            }
        };
        for (new, existing, is_refused) in [
            ("fleet.TripEvent", "fleet.TripEvents", true),
            ("fleet.trip_events", "fleet.TripEvents", true),
            ("fleet.tripevents", "fleet.TripEvents", true),
            ("flete.TripEvents", "fleet.TripEvents", true),
            ("public.TripEvents", "fleet.TripEvents", true),
            ("public.otubox", "public.outbox", true),
            ("public.outboxes", "public.outbox", true),
            ("public.outbox", "public.OutboxMessages", true),
            ("public.outbox_entry", "public.outbox_entries", true),
            ("public.outbox2", "public.outbox", true),
            ("public.outbox", "public.outbox", false),
            ("public.outbox", "public.inbox", false),
            ("public.outbox_events", "public.inbox_events", false),
            ("public.trip_events", "public.trips", false),
            ("public.outbox_10", "public.outbox_9", false),
            ("public.eu_outbox", "public.us_outbox", false),
            ("tenant_b.outbox", "tenant_a.outbox", false),
            ("billing.outbox", "public.outbox", false),
            ("public.sql_part", "information_schema.sql_parts", false),
        ] {
            let problem = check_new_table(&table(new), "the list", &[table(existing)]);
            assert_eq!(problem.is_some(), is_refused, "{new}, {existing}");
        }
    }
}
