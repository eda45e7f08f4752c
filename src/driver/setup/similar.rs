//! Keeps `setup` from turning a misspelt name into a table.
//!
//! The application would go on writing to its own table, while the new one stays empty and passes
//! every check.

use crate::driver::similar_names::is_similar;
use crate::model::TableName;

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
