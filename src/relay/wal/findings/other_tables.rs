//! Findings about captured tables that are not outboxes.

use std::collections::BTreeMap;

use super::isolation::{ErrorScope, ScopedFindings};
use super::table::describe_event_columns;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{IgnoreReason, MAX_LISTED_NAMES, TableKind, WorkTable, advice, list_names};
use crate::source::postgres::{OtherTable, StreamFacts};
use crate::source::table::OutboxFacts;

/// Checks the captured tables that are not outboxes, and reports which of them can be ignored.
pub(super) fn findings(stream: &StreamFacts, config: &PostgresSettings) -> ScopedFindings {
    let mut findings = ScopedFindings::default();
    let notes = describe_ignored_tables(stream).into_iter();
    findings.add(ErrorScope::Connector, notes.map(Finding::ok));
    for (kind, others) in group_by_kind(stream) {
        match kind {
            TableKind::Outbox | TableKind::Foreign | TableKind::PassedOver(_) => {}
            TableKind::SentAsItIs => {
                let (outboxes, others): (Vec<_>, Vec<_>) = others
                    .into_iter()
                    .partition(|table| resembles_outbox(table, config));
                findings.add(
                    ErrorScope::Connector,
                    unmatched_predicate_finding(&outboxes, config),
                );
                findings.add(
                    ErrorScope::Connector,
                    unrouted_tables_finding(&others, config),
                );
            }
            TableKind::Unreadable => findings.add(
                ErrorScope::UnreadableTables,
                [unreadable_tables_finding(&others, config)],
            ),
        }
    }
    findings
}

/// Returns whether each table that lacks outbox columns has the name of one of these outboxes in
/// another schema, as while a tenant is being migrated.
pub(super) fn are_incomplete_outboxes(stream: &StreamFacts, outboxes: &[&OutboxFacts]) -> bool {
    let is_unreadable = |other: &&OtherTable| other.kind == TableKind::Unreadable;
    let has_sibling = |other: &OtherTable| {
        let mut names = outboxes.iter().map(|outbox| &outbox.table.name.name);
        names.any(|name| *name == other.name.name)
    };
    stream.others.iter().filter(is_unreadable).all(has_sibling)
}

/// Describes the ignored tables, with one line per reason.
pub(crate) fn describe_ignored_tables(stream: &StreamFacts) -> Vec<String> {
    let lines = group_by_kind(stream).into_iter();
    let lines = lines.flat_map(|(kind, others)| {
        let TableKind::PassedOver(reason) = kind else {
            return [None, None];
        };
        let (work_tables, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|other| {
            reason == IgnoreReason::AsSaid && WorkTable::recognize(&other.name).is_some()
        });
        [
            (!others.is_empty()).then(|| format_ignored(&others, reason)),
            (!work_tables.is_empty()).then(|| format_work_tables(&work_tables)),
        ]
    });
    lines.flatten().collect()
}

fn format_work_tables(tables: &[&OtherTable]) -> String {
    format!(
        "Ignoring {} because maintenance tools use such names for their work tables. An outbox with such a name \
         must be listed by name in table.include.list.",
        names(tables)
    )
}

fn group_by_kind(stream: &StreamFacts) -> BTreeMap<TableKind, Vec<&OtherTable>> {
    let mut groups: BTreeMap<TableKind, Vec<&OtherTable>> = BTreeMap::new();
    for other in &stream.others {
        groups.entry(other.kind).or_default().push(other);
    }
    groups
}

fn format_ignored(others: &[&OtherTable], reason: IgnoreReason) -> String {
    let reason = match reason {
        IgnoreReason::AsSaid => "of the outboxd.tables.ignored setting",
        IgnoreReason::Heartbeats => {
            "heartbeats only serve to advance Debezium's slot, and outboxd does not need them"
        }
        IgnoreReason::Signals => "outboxd does not act on Debezium signals",
        IgnoreReason::Dropped => "a transform drops the changes",
        IgnoreReason::Unpublished => "non-outbox tables outside the publication are not read",
    };
    format!("Ignoring {} because {reason}.", names(others))
}

/// Reports tables for which Debezium sends raw changes, which consumers would no longer receive.
fn unrouted_tables_finding(others: &[&OtherTable], config: &PostgresSettings) -> Option<Finding> {
    let option = config
        .source
        .tables
        .unsupported_option(&others.first()?.name);
    let reason = match option.filter(|_| config.source.tables.has_include_list()) {
        Some(option) => {
            format!("outboxd does not support this value of {option} without the event router")
        }
        None => "outboxd does so only for the tables in table.include.list".to_owned(),
    };
    let finding = Finding::error(
        format!(
            "Debezium sends every change to {} unmodified (topics {}), but {reason}.",
            names(others),
            topics(others, config)
        ),
        advice(format!(
            "{}; consumers of these topics still need a Debezium connector",
            exclusion_advice(others, config)
        )),
    );
    Some(finding.defer_to_stream())
}

/// Reports outboxes whose rows Debezium does not treat as events.
fn unmatched_predicate_finding(
    outboxes: &[&OtherTable],
    config: &PostgresSettings,
) -> Option<Finding> {
    let finding = Finding::error(
        format!(
            "The event router's predicate does not match changes to {} (topics {}), although the outbox columns \
             are present, so Debezium sends raw changes instead of events.",
            names(outboxes),
            topics(outboxes, config)
        ),
        advice(format!(
            "correct the predicate; if this is not an outbox, {}",
            exclusion_advice(outboxes, config)
        )),
    );
    (!outboxes.is_empty()).then(|| finding.defer_to_stream())
}

fn resembles_outbox(other: &OtherTable, config: &PostgresSettings) -> bool {
    let has_column = |name: &str| other.columns.iter().any(|column| column == name);
    config.source.tables.has_router() && config.source.tables.resembles_outbox(has_column)
}

/// Returns the topic names before routing.
fn topics(others: &[&OtherTable], config: &PostgresSettings) -> String {
    let topic = |other: &&OtherTable| format!("{}.{}", config.topic_prefix, other.name);
    list_names(others.iter().map(topic))
}

/// Reports tables that the router cannot read. Debezium's task fails on their first row.
pub(super) fn unreadable_tables_finding(
    others: &[&OtherTable],
    config: &PostgresSettings,
) -> Finding {
    let actual_columns = match others {
        [other] => format!(". Available columns: {}", other.columns.join(", ")),
        _ => String::new(),
    };
    Finding::error(
        format!(
            "Cannot read outbox events from captured {}. The event router requires the columns {}{actual_columns}.",
            names(others),
            describe_event_columns(&config.router)
        ),
        advice(format!(
            "if this is an outbox table, set these options to the matching column names; only if its rows are not \
             events, {}",
            exclusion_advice(others, config)
        )),
    )
    .defer_to_stream()
}

/// Returns advice on how to exclude these tables.
fn exclusion_advice(others: &[&OtherTable], config: &PostgresSettings) -> String {
    let patterns: Vec<String> = others.iter().map(|other| other.name.to_pattern()).collect();
    let setting = match others.len() {
        0..=MAX_LISTED_NAMES => format!("outboxd.tables.ignored={}", patterns.join(",")),
        _ => "outboxd.tables.ignored to a pattern that matches them".to_owned(),
    };
    let noun = match others.len() {
        1 => "the table",
        _ => "the tables",
    };
    match config.source.tables.has_include_list() {
        true => format!("remove {noun} from table.include.list, or set {setting}"),
        false => format!("list the outbox in table.include.list, or set {setting}"),
    }
}

fn names(others: &[&OtherTable]) -> String {
    let noun = match others.len() {
        1 => "table",
        _ => "tables",
    };
    let names = list_names(others.iter().map(|other| &other.name));
    format!("{noun} {names}")
}

#[cfg(test)]
mod tests {
    use super::super::samples::{self, assert_single_finding};
    use super::*;
    use crate::model::TableName;
    use crate::model::finding::Severity;
    use crate::relay::error::PreflightError;

    fn findings_for(tables: &[(&str, TableKind)]) -> Vec<Finding> {
        let mut stream = samples::facts().stream;
        let other = |(name, kind): &(&str, TableKind)| OtherTable {
            name: TableName {
                schema: "public".to_owned(),
                name: (*name).to_owned(),
            },
            kind: *kind,
            columns: vec!["id".to_owned(), "total".to_owned()],
        };
        stream.others = tables.iter().map(other).collect();
        findings(&stream, &samples::config()).into_findings()
    }

    #[test]
    fn ignored_tables_are_reported_without_error() {
        let findings = findings_for(&[
            (
                "debezium_heartbeat",
                TableKind::PassedOver(IgnoreReason::Heartbeats),
            ),
            ("old", TableKind::PassedOver(IgnoreReason::AsSaid)),
        ]);
        assert_eq!(findings.len(), 2, "{findings:#?}");
        assert_eq!(PreflightError::from_findings(&findings), None);
        assert_single_finding(
            &findings[1..],
            Severity::Ok,
            &["Ignoring table public.debezium_heartbeat because heartbeats"],
        );
    }

    #[test]
    fn suggested_pattern_matches_only_its_table() {
        let table = |schema: &str, name: &str| TableName {
            schema: schema.to_owned(),
            name: name.to_owned(),
        };
        for name in ["a_b", "a.b", "a,b (c) $[d]\\^-é "] {
            let list = crate::model::PatternList::new(&table("app", name).to_pattern()).unwrap();
            assert_eq!(list.matches(&format!("app.{name}")), Ok(true), "{name}");
            assert_eq!(list.matches("app_a.b"), Ok(false), "{name}");
        }
    }

    #[test]
    fn unsupported_tables_are_rejected_with_exclusion_advice() {
        assert_single_finding(
            &findings_for(&[
                ("orders", TableKind::SentAsItIs),
                ("order-lines", TableKind::SentAsItIs),
            ]),
            Severity::Error,
            &[
                "every change to tables public.orders, public.order-lines unmodified",
                "remove the tables from table.include.list",
                "outboxd.tables.ignored=public[.]orders,public[.]order-lines",
            ],
        );
        let findings = findings_for(&[("orders", TableKind::Unreadable)]);
        assert_single_finding(
            &findings,
            Severity::Error,
            &[
                "aggregate_type (route.by.field)",
                "Available columns: id, total",
                "outboxd.tables.ignored=public[.]orders",
            ],
        );
        assert!(!findings[0].to_string().contains("add "), "{}", findings[0]);
        let table_names: Vec<String> = (0..9).map(|n| format!("t{n}")).collect();
        let table_names = table_names
            .iter()
            .map(|name| (name.as_str(), TableKind::SentAsItIs));
        assert_single_finding(
            &findings_for(&table_names.collect::<Vec<_>>()),
            Severity::Error,
            &["public.t4 and 4 more", "to a pattern that matches them"],
        );
    }

    #[test]
    fn outbox_that_the_predicate_excludes_is_rejected() {
        let mut stream = samples::facts().stream;
        let columns = stream.tables[0].columns.iter();
        stream.others = vec![OtherTable {
            name: TableName {
                schema: "public".to_owned(),
                name: "audit".to_owned(),
            },
            kind: TableKind::SentAsItIs,
            columns: columns.map(|it| it.column.name.clone()).collect(),
        }];
        assert_single_finding(
            &findings(&stream, &samples::config()).into_findings(),
            Severity::Error,
            &[
                "predicate does not match changes to table public.audit (topics claims-db.public.audit)",
                "remove the table from table.include.list",
            ],
        );
    }
}
