//! Finds the outbox among a database's tables.

use std::cmp::Reverse;

use super::dialect::SqlFlavour;
use super::frameworks::Framework;
use super::words::{WordList, Words};
use super::{CandidateTable, Resemblance};
use crate::model::{ColumnType, Relation, TableName, WorkTable};
use crate::source::table::survey::{ColumnKind, ServerClock, SurveyColumn, TableSurvey};

/// Words in the name of a table that accompanies an outbox.
const COMPANION: WordList = "dead dlq dlt deadletter letter letters inbox archive archived archives \
    history state failed failures errors poison backup bak old copy lock locks offset offsets \
    cursor audit attempts consumer consumers processed log logs";
const EVENTS: WordList = "event events message messages";
/// Words that, with one of [`EVENTS`], name an outbox.
const OUTGOING: WordList = "integration domain outgoing outbound pending publication publications publish queue transactional";

/// The reason to take a table for the outbox, the weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    Companion,
    /// It is named outbox, but its payload cannot be recognised without its rows.
    NameOnly,
    MarkedEvents,
    EventColumns,
    RefusedFramework,
    GeneralName,
    /// It is named outbox, or belongs to a supported framework.
    Name,
}

/// Returns the table with this name. The schema may be omitted if it is the default.
pub(crate) fn find_named<'t>(
    tables: &'t [Relation],
    name: &str,
    default_schema: &str,
) -> Result<&'t Relation, String> {
    let is_named = |table: &&Relation| {
        table.table.to_string() == name
            || table.table.schema == default_schema && table.table.name == name
    };
    tables
        .iter()
        .find(is_named)
        .ok_or_else(|| format!("table {name} does not exist"))
}

/// Returns the outbox, or `None` if no table looks like one.
///
/// # Errors
/// Fails if several tables are equally likely.
pub(crate) fn find_outbox(
    tables: &[Relation],
    dialect: SqlFlavour,
) -> Result<Option<&Relation>, String> {
    let tables = tables
        .iter()
        .filter(|table| WorkTable::recognize(&table.table).is_none());
    let mut candidates: Vec<_> = tables
        .filter_map(|table| Some((classify(table, dialect)?, table)))
        .collect();
    let best = candidates.iter().map(|(reason, _)| *reason).max();
    candidates.retain(|(reason, _)| Some(*reason) == best);
    match candidates.as_slice() {
        [] => Ok(None),
        // Tables of one framework are all refused for the same reason.
        [(_, table)] | [(Match::RefusedFramework, table), ..] => Ok(Some(table)),
        _ => {
            let names: Vec<String> = candidates
                .iter()
                .map(|(_, table)| table.table.to_string())
                .collect();
            Err(format!(
                "several tables look like an outbox: {}; select one with --table",
                names.join(", ")
            ))
        }
    }
}

/// Returns the tables that may hold events although [`find_outbox`] passes over them, the most
/// likely first.
pub(crate) fn find_near_matches(tables: &[Relation], dialect: SqlFlavour) -> Vec<&TableName> {
    let rank = |relation: &Relation| {
        let resemblance = CandidateTable::new(&outline(relation), dialect).resemblance();
        let is_named_events = Words::of(&relation.table.name).has(EVENTS);
        let least = match is_named_events {
            true => Resemblance::Payload,
            false => Resemblance::UnmarkedEvents,
        };
        let is_own = WorkTable::recognize(&relation.table).is_some();
        (resemblance >= least && !is_own).then_some(Reverse((is_named_events, resemblance)))
    };
    let ranked = tables.iter().filter_map(|it| Some((rank(it)?, &it.table)));
    let mut ranked = Vec::from_iter(ranked);
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, name)| name).collect()
}

fn classify(relation: &Relation, dialect: SqlFlavour) -> Option<Match> {
    let survey = outline(relation);
    let words = Words::of(&relation.table.name);
    let is_companion = words.has(COMPANION);
    let is_named_outbox = words.joined().contains("outbox");
    match Framework::recognise(&survey) {
        Some(framework) if framework.refusal.is_some() => return Some(Match::RefusedFramework),
        Some(framework) if !is_companion || framework.is_own_name(&words) => {
            return Some(Match::Name);
        }
        _ => {}
    }
    let is_in_outbox_schema = relation.table.schema.to_lowercase().contains("outbox");
    let is_named_events = words.has(EVENTS);
    Some(match CandidateTable::new(&survey, dialect).resemblance() {
        Resemblance::None => (is_named_outbox && !is_companion).then_some(Match::NameOnly)?,
        _ if is_named_outbox && !is_companion => Match::Name,
        _ if words.has("inbox incoming inbound received") && !is_named_outbox => return None,
        _ if is_companion && !words.has("log logs") => {
            is_named_outbox.then_some(Match::Companion)?
        }
        _ if is_named_outbox || is_in_outbox_schema || is_named_events && words.has(OUTGOING) => {
            Match::GeneralName
        }
        Resemblance::Events => Match::EventColumns,
        Resemblance::MarkedEvents if is_named_events => Match::MarkedEvents,
        Resemblance::MarkedEvents | Resemblance::UnmarkedEvents | Resemblance::Payload => {
            return None;
        }
    })
}

/// Returns a survey that has only the names and types of the columns, and the primary key.
pub(crate) fn outline(relation: &Relation) -> TableSurvey {
    let columns = relation.columns.iter().map(|column| SurveyColumn {
        name: column.name.clone(),
        kind: ColumnKind::of(column.type_oid),
        column_type: ColumnType::from_oid(column.type_oid, column.type_modifier),
        is_nullable: !column.is_key,
        is_auto_increment: false,
        is_computed: false,
        default: None,
        labels: Vec::new(),
        checks: Vec::new(),
    });
    let key = relation.columns.iter().filter(|column| column.is_key);
    TableSurvey {
        table: relation.table.clone(),
        is_partitioned: false,
        columns: columns.collect(),
        unique_keys: vec![key.map(|column| column.name.clone()).collect()],
        index_predicates: Vec::new(),
        clock: ServerClock {
            now: 0,
            zone: String::new(),
            utc_offset: 0,
            is_utc: true,
        },
        rows: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Column, RelationId, TypeOid};

    const EVENT: &str = "id aggregate_id type payload";

    fn relations(tables: &[(&str, &str)]) -> Vec<Relation> {
        let relation = |(name, columns): &(&str, &str)| Relation {
            id: RelationId(1),
            table: TableName {
                schema: "public".to_owned(),
                name: (*name).to_owned(),
            },
            columns: Vec::from_iter(columns.split(' ').map(|name| Column {
                name: name.to_owned(),
                type_oid: if name.ends_with("_at") {
                    TypeOid::TIMESTAMPTZ
                } else {
                    TypeOid::TEXT
                },
                type_modifier: -1,
                is_key: name == "id",
            })),
        };
        tables.iter().map(relation).collect()
    }

    fn find(tables: &[(&str, &str)]) -> String {
        match find_outbox(&relations(tables), SqlFlavour::Postgres) {
            Ok(table) => table.map_or("none".to_owned(), |table| table.table.name.clone()),
            Err(message) => message,
        }
    }

    #[test]
    fn outbox_is_preferred_to_its_companions() {
        for companion in [
            "outbox_dead_letters",
            "OutboxArchive",
            "inbox",
            "outbox_log",
            "domain_events",
            "events",
        ] {
            assert_eq!(
                find(&[(companion, EVENT), ("OutboxEvent", "id payload")]),
                "OutboxEvent"
            );
        }
    }

    #[test]
    fn general_names_and_event_columns_are_found() {
        for table in [
            ("domain_events", "id data"),
            ("IntegrationEventLogs", "id content"),
            ("outbox_log", "id payload"),
            ("journal", EVENT),
            ("outbox", "id nachricht"),
            ("events", "id topic body sent_at"),
        ] {
            assert_eq!(find(&[("posts", "id body"), table]), table.0);
        }
    }

    #[test]
    fn application_tables_are_not_taken_for_an_outbox() {
        let tables = [
            ("posts", "id type body published_at"),
            ("messages", "id body sent_at"),
            ("inbox", EVENT),
        ];
        assert_eq!(find(&tables), "none");
    }

    #[test]
    fn tables_that_may_hold_events_are_near_matches() {
        let tables = [
            ("comments", "id body"),
            ("jobs", "id type payload"),
            ("events", "id topic data created_at"),
        ];
        assert_eq!(find(&tables), "none");
        let tables = relations(&tables);
        let names = find_near_matches(&tables, SqlFlavour::Postgres).into_iter();
        assert_eq!(Vec::from_iter(names.map(|it| &it.name)), ["events", "jobs"]);
    }

    #[test]
    fn equal_candidates_are_ambiguous() {
        let message = find(&[("outbox", EVENT), ("claims_outbox", "id payload")]);
        assert!(
            message.contains("public.outbox, public.claims_outbox; select one with --table"),
            "{message}"
        );
    }
}
