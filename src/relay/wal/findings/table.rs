//! Findings about the outbox tables and their columns.

use super::isolation::{ErrorScope, ScopedFindings};
use super::unrouted;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Relation, TableKind, TableName, UnmatchedEntry, advice};
use crate::relay::event::translation;
use crate::relay::recovery_command;
use crate::relay::wal::findings::slot_use::sql_with_recovery_hint;
use crate::router::{self, MissingColumn};
use crate::source::postgres::{Database, OtherTable, StreamFacts, quoted};
use crate::source::table::{OutboxFacts, Partition, Storage};
use crate::translate::EventTranslator;

/// Checks that the outbox tables exist and match the router and converter options.
pub(super) fn findings(stream: &StreamFacts, config: &PostgresSettings) -> ScopedFindings {
    let mut findings = ScopedFindings::default();
    if stream.tables.is_empty() {
        let is_unsupported = |other: &OtherTable| {
            matches!(other.kind, TableKind::SentAsItIs | TableKind::Unreadable)
        };
        // One of these tables is the intended outbox, and another finding reports its problem.
        if stream.others.iter().any(is_unsupported) {
            return findings;
        }
        let finding = match config.source.has_messages_only() {
            true => Finding::ok(
                "Events are logical decoding messages (pg_logical_emit_message); no table is an outbox.",
            ),
            false => no_outbox_finding(stream, config),
        };
        findings.add(ErrorScope::Connector, [finding]);
        return findings;
    }
    let entry = |entry| unmatched_entry_finding(entry, stream, config);
    findings.add(ErrorScope::Connector, stream.unmatched.iter().map(entry));
    for outbox in &stream.tables {
        let initial_len = findings.0.len();
        findings.add(
            ErrorScope::ExcludedOutbox,
            check_wal_logging(outbox, stream, config),
        );
        findings.add(ErrorScope::BlockedOutbox, check_structure(outbox, config));
        if findings.0.len() == initial_len {
            let name = &outbox.table.name;
            let message = if config.source.tables.is_unrouted(name) {
                format!(
                    "Table {name} is sent without the event router, and its columns can be converted."
                )
            } else {
                format!("Table {name} has every column that the router and the converters need.")
            };
            findings.add(ErrorScope::Connector, [Finding::ok(message)]);
        }
    }
    findings
}

/// Checks one outbox, regardless of the publication.
pub(super) fn check_outbox(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    let mut findings = check_wal_logging(outbox, stream, config);
    findings.extend(check_structure(outbox, config));
    findings
}

fn check_structure(outbox: &OutboxFacts, config: &PostgresSettings) -> Vec<Finding> {
    let mut findings = Vec::new();
    if config.source.tables.is_unrouted(&outbox.table.name) {
        let fix = "correct the transforms or the converters, or list a column that no consumer needs in \
                   column.exclude.list";
        findings.extend(check_translation(outbox, config, fix));
        findings.extend(unrouted::check_key(outbox, config));
        findings.extend(unrouted::check_snapshot_key(outbox, config));
    } else {
        findings.extend(check_columns(outbox, config));
        findings.extend(check_primary_key(outbox, config));
    }
    findings
}

pub(super) fn no_outbox_finding(stream: &StreamFacts, config: &PostgresSettings) -> Finding {
    let source = &config.source;
    let has_router = source.tables.has_router();
    if !has_router && !stream.others.is_empty() {
        return Finding::error(
            "Every table that table.include.list matches is ignored, so there is nothing to send.",
            advice("correct table.include.list, outboxd.tables.ignored or the transforms"),
        );
    }
    if !stream.others.is_empty() || !source.tables.has_include_list() {
        return Finding::error(
            format!(
                "No captured table in database {} has the outbox columns. The event router requires {}.",
                source.database,
                describe_event_columns(&config.router)
            ),
            advice(
                "set these options to your outbox table's column names; if you do not have an outbox table yet, \
                 set table.include.list=public.outbox and run `outboxd setup` to print the table definition",
            ),
        );
    }
    Finding::error(
        format!(
            "No table in database {} matches table.include.list (as schema.table, case-insensitive), so \
             there is no outbox to read.{}",
            source.database,
            rename_hint(stream, config)
        ),
        advice(if has_router {
            "create the table (`outboxd setup` prints the SQL), or correct table.include.list"
        } else {
            "create the table, or correct table.include.list"
        }),
    )
}

/// Returns a hint that names the published tables not matched by the table lists.
fn rename_hint(stream: &StreamFacts, config: &PostgresSettings) -> String {
    let published_tables = stream.publication.iter().flat_map(|p| &p.tables);
    let unlisted_tables = published_tables
        .filter(|table| matches!(config.source.tables.includes(&table.name), Ok(false)));
    let names: Vec<String> = unlisted_tables
        .map(|table| table.name.to_string())
        .collect();
    match (names.len(), names.join(", ")) {
        (1..=5, names) => format!(
            " Publication {} publishes {names}; was the outbox renamed?",
            config.source.publication
        ),
        _ => String::new(),
    }
}

/// Reports a list entry that has a typo or refers to a table that does not exist yet.
fn unmatched_entry_finding(
    entry: &UnmatchedEntry,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Finding {
    let UnmatchedEntry { list, entry } = entry;
    Finding::warning(
        format!(
            "Entry '{entry}' in {list} does not match any table in database {}, so events from the intended table will not be sent.{}",
            config.source.database,
            rename_hint(stream, config)
        ),
        advice(format!(
            "correct the entry or, if the table does not exist yet, add the table to publication {} when you \
             create it",
            config.source.publication
        )),
    )
}

/// Reports a table or partition whose rows never reach the stream.
pub(super) fn check_wal_logging(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    let name = &outbox.table.name;
    let recovery_hint = format!(
        "then check which earlier events were missed: {}",
        recovery_command::missing_events_command(config, None)
    );
    let unlogged_finding = |subject: String, table: &TableName| {
        Finding::error(
            format!(
                "{subject} is UNLOGGED: its rows are not written to the WAL, so its events will not be sent."
            ),
            sql_with_recovery_hint(
                Database::with_lock_timeout(&format!("ALTER TABLE {} SET LOGGED;", quoted(table))),
                stream,
                &recovery_hint,
            ),
        )
    };
    if !outbox.table.logged {
        return vec![unlogged_finding(format!("Table {name}"), name)];
    }
    let check_partition = |partition: &Partition| {
        let subject = format!("Partition {} of table {name}", partition.name);
        match partition.storage {
            Storage::Logged => None,
            Storage::Unlogged => Some(unlogged_finding(subject, &partition.name)),
            Storage::Foreign => Some(Finding::warning(
                format!(
                    "{subject} is a foreign table: its rows are in another server's WAL, so events inserted into it will not be sent."
                ),
                advice("insert events only into partitions stored on this server"),
            )),
        }
    };
    outbox
        .partitions
        .iter()
        .filter_map(check_partition)
        .collect()
}

/// Checks that every configured column exists. If all exist and are published, also checks that
/// they can be routed and converted.
fn check_columns(outbox: &OutboxFacts, config: &PostgresSettings) -> Vec<Finding> {
    let relation = outbox.relation();
    let router = config.router.with_detected_columns(&relation);
    let required = required_columns(&router);
    let missing_columns = check_missing_columns(outbox, config);
    let mut unpublished_columns = outbox.columns.iter().filter(|column| !column.published);
    if !missing_columns.is_empty()
        || unpublished_columns
            .any(|column| required.iter().any(|(name, _)| column.column.name == *name))
    {
        return missing_columns;
    }

    let fix = "configure the router to use a different column, or change the column's type together with the application";
    check_translation(outbox, config, fix)
}

/// Checks that the table's rows can become records. `fix` is the advice if they cannot.
fn check_translation(outbox: &OutboxFacts, config: &PostgresSettings, fix: &str) -> Vec<Finding> {
    let relation = outbox.relation();
    let translator = EventTranslator::new(translation::rules(config, &[]));
    // This error is not caused by the table, and `run` reports it separately.
    let Ok(translator) = translator else {
        return Vec::new();
    };
    let problems = translator.problems(&relation, &outbox.facts);
    if problems.is_empty() {
        let mut findings = translator.check_placeholders(&relation, &outbox.facts);
        let columns = translator.differing_defaults(&relation, &outbox.facts);
        findings.extend(columns.iter().map(|name| default_finding(&relation, name)));
        if !config.source.tables.is_unrouted(&relation.table) {
            findings.extend(translator.check_message_ids(&relation));
            findings.extend(translator.check_trace_columns(&relation));
        }
        return findings;
    }
    problems
        .into_iter()
        .map(|problem| Finding::error(format!("{problem}."), advice(fix)).defer_to_stream())
        .collect()
}

/// Reports each configured column that the table lacks.
pub(super) fn check_missing_columns(
    outbox: &OutboxFacts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    if config.source.tables.is_unrouted(&outbox.table.name) {
        return Vec::new();
    }

    let router = config.router.with_detected_columns(&outbox.relation());
    let has_column = |name: &str| {
        let mut columns = outbox.columns.iter();
        columns.any(|column| column.column.name == name)
    };

    required_columns(&router)
        .into_iter()
        .filter(|(name, _)| !has_column(name))
        .map(|(name, option)| missing_column_finding(outbox, name, option))
        .collect()
}

/// Warns about a default that Debezium converts in a way that outboxd does not reproduce.
fn default_finding(relation: &Relation, column: &str) -> Finding {
    Finding::warning(
        format!(
            "Debezium puts the default of column '{column}' of table {} into schemas and in place of NULL, but \
             outboxd cannot convert this default in the same way and omits it, so their records differ.",
            relation.table
        ),
        advice(
            "if consumers or partitioning depend on the exact bytes, compare the output of `outboxd peek` with Debezium's records before taking over",
        ),
    )
}

/// Lists the columns that every event is built from, each with the option that specifies it.
pub(super) fn describe_event_columns(router: &router::RouterSettings) -> String {
    let parts = router.part_columns();
    let columns = [parts.route, parts.key, Some(parts.payload), parts.headers];
    let columns = columns.into_iter().flatten();
    let columns = columns.map(|(column, option)| format!("{column} ({option})"));
    columns.collect::<Vec<_>>().join(", ")
}

/// Returns the columns that the router requires, each with the option that specifies it.
pub(super) fn required_columns(router: &router::RouterSettings) -> Vec<(&str, &'static str)> {
    let mut required = vec![(router.id_column.as_str(), "table.field.event.id")];
    required.extend(router.part_columns().iter());
    if router.missing_column == MissingColumn::Error {
        let placements = router.placements.iter();
        required
            .extend(placements.map(|p| (p.column.as_str(), "table.fields.additional.placement")));
    }
    let timestamp = router.timestamp_column.as_deref();
    required.extend(timestamp.map(|column| (column, "table.field.event.timestamp")));
    let version = router.version_column.as_deref();
    let version = version.filter(|_| router.has_envelope());
    required.extend(version.map(|column| (column, "table.field.event.schema.version")));
    required
}

fn missing_column_finding(outbox: &OutboxFacts, name: &str, option: &str) -> Finding {
    let table_columns = outbox.columns.iter();
    let names: Vec<&str> = table_columns
        .map(|column| column.column.name.as_str())
        .collect();
    Finding::error(
        format!(
            "Column '{name}' (specified by {option}) does not exist in table {}. Available columns: {}.",
            outbox.table.name,
            names.join(", ")
        ),
        advice(format!(
            "set {option} to one of these columns, or add the column"
        )),
    )
    .defer_to_stream()
}

fn check_primary_key(outbox: &OutboxFacts, config: &PostgresSettings) -> Option<Finding> {
    (!outbox.primary_key).then(|| {
        let router = config.router.with_detected_columns(&outbox.relation());
        Finding::warning(
            format!(
                "Table {} has no primary key, so two events could share an id. Consumers rely on the id to detect duplicates.",
                outbox.table.name
            ),
            advice(format!(
                "check that the application never repeats a value in column '{}'",
                router.id_column
            )),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::model::finding::Severity;
    use crate::model::{TableName, TypeOid};

    fn findings_with(change: impl FnOnce(&mut StreamFacts)) -> Vec<Finding> {
        let mut facts = samples::facts();
        change(&mut facts.stream);
        findings(&facts.stream, &samples::config()).into_findings()
    }

    #[track_caller]
    fn assert_findings(findings: &[Finding], severity: Severity, expected: &[&str]) {
        assert_eq!(findings.len(), expected.len(), "{findings:#?}");
        for (finding, expected) in findings.iter().zip(expected) {
            assert_eq!(finding.severity, severity, "{finding}");
            assert!(
                finding.to_string().contains(expected),
                "{expected}: {finding}"
            );
        }
    }

    #[test]
    fn all_missing_columns_are_reported_together() {
        assert_findings(&findings_with(|_| ()), Severity::Ok, &["every column"]);
        assert_findings(
            &findings_with(|stream| {
                stream.tables[0]
                    .columns
                    .retain(|column| !["id", "type"].contains(&column.column.name.as_str()));
            }),
            Severity::Error,
            &[
                "Column 'id' (specified by table.field.event.id) does not exist in table public.outbox. Available columns: aggregate_type,",
                "set table.fields.additional.placement to one of these",
            ],
        );
        assert_findings(
            &findings_with(|stream| stream.tables.clear()),
            Severity::Error,
            &["outboxd setup"],
        );
    }

    #[test]
    fn all_unsupported_types_are_reported_together() {
        assert_findings(
            &findings_with(|stream| {
                // Type `name`, which Debezium does not support.
                stream.tables[0].columns[0].column.type_oid = TypeOid(19);
                stream.tables[0].columns[4].column.type_oid = TypeOid(19);
            }),
            Severity::Error,
            &["column payload:", "column id:"],
        );
    }

    #[test]
    fn unlogged_and_foreign_tables_are_reported() {
        let table = |name: &str| TableName {
            schema: "public".to_owned(),
            name: name.to_owned(),
        };
        assert_findings(
            &findings_with(|stream| stream.tables[0].table.logged = false),
            Severity::Error,
            &[r#"ALTER TABLE "public"."outbox" SET LOGGED;"#],
        );
        let partition = |storage| {
            findings_with(|stream| {
                stream.tables[0].partitions = vec![Partition {
                    name: table("outbox_1"),
                    storage,
                }];
            })
        };
        assert_findings(
            &partition(Storage::Unlogged),
            Severity::Error,
            &[r#"ALTER TABLE "public"."outbox_1" SET LOGGED;"#],
        );
        assert_findings(
            &partition(Storage::Foreign),
            Severity::Warning,
            &["public.outbox_1 of table public.outbox is a foreign table"],
        );
        assert_findings(&partition(Storage::Logged), Severity::Ok, &["every column"]);
    }

    #[test]
    fn unmatched_entry_warning_suggests_renamed_table() {
        let results = findings_with(|stream| {
            stream.unmatched = vec![UnmatchedEntry {
                list: "table.include.list",
                entry: "public.claims_outbox".to_owned(),
            }];
            let tables = &mut stream.publication.as_mut().unwrap().tables;
            let mut renamed = tables[0].clone();
            renamed.name.name = "claims_outbox_old".to_owned();
            tables.push(renamed);
        });
        assert_eq!(results[0].severity, Severity::Warning);
        for expected in [
            "Entry 'public.claims_outbox' in table.include.list does not match any table",
            "publishes public.claims_outbox_old; was the outbox renamed?",
        ] {
            assert!(results[0].to_string().contains(expected), "{}", results[0]);
        }
    }

    #[test]
    fn missing_primary_key_produces_warning() {
        assert_findings(
            &findings_with(|stream| stream.tables[0].primary_key = false),
            Severity::Warning,
            &["never repeats a value in column 'id'"],
        );
    }
}
