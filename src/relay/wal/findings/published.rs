//! Findings about how an outbox table is published.

mod columns;
mod identity;

use super::alteration::{has_only_outboxes, publish_only_inserts, set_option};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{advice, sql};
use crate::relay::wal::partition_topics::check_partition_topics;
use crate::source::postgres::{Database, PublicationFacts, PublishedTable, StreamFacts, quoted};
use crate::source::table::OutboxFacts;
use columns::{affected_statements, check_unpublished_columns};
use identity::{check_identity_columns, check_missing_identity};

/// Checks an outbox's published name, column list and row filter, and whether the publication
/// causes the application's own statements to fail.
pub(super) fn findings(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    let mut findings = check_unpublished_columns(outbox, stream, config);
    findings.extend(check_partition_topics(outbox, stream, config));
    let Some(publication) = &stream.publication else {
        return findings;
    };
    let tables = publication.published_as(outbox).unwrap_or_default();
    findings.extend(check_partitions(outbox, publication, stream, config));
    if outbox.lacks_identity_for(publication) {
        findings.extend(check_missing_identity(outbox, publication, stream, config));
    } else {
        let check_identity =
            |table: &&PublishedTable| check_identity_columns(table, outbox, publication, config);
        findings.extend(tables.iter().find_map(check_identity));
    }
    let check_filter =
        |table: &&PublishedTable| check_row_filter(table, outbox, publication, stream, config);
    findings.extend(tables.iter().find_map(check_filter));
    findings
}

/// Checks for partitions that the include list does not match.
///
/// Rows arrive under their partition's name unless they are published via the root, as in
/// publications that outboxd creates. A partition can be traced to its parent table only while it
/// is attached.
fn check_partitions(
    outbox: &OutboxFacts,
    publication: &PublicationFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    if publication.via_root {
        return None;
    }
    let tables = &config.source.tables;
    let mut partition_names = outbox.partitions.iter().map(|partition| &partition.name);
    let unmatched_name = partition_names.find(|name| matches!(tables.includes(name), Ok(false)))?;
    let name = &config.source.publication;
    let fix = match has_only_outboxes(publication, stream) {
        true => sql(set_option(
            &config.source,
            "publish_via_partition_root = true",
        )),
        false => advice("add the partitions to table.include.list"),
    };
    Some(Finding::warning(
        format!(
            "Table {} is partitioned, and publication {name} publishes its rows under the partitions' names, \
             such as {unmatched_name}, which table.include.list does not match. The events will be sent, but a partition \
             that is detached or dropped before its events are read may not be recognised.",
            outbox.table.name
        ),
        fix,
    ))
}

fn check_row_filter(
    table: &PublishedTable,
    outbox: &OutboxFacts,
    publication: &PublicationFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let filter = table.row_filter.as_ref()?;
    let non_identity_column = outbox.identity.as_ref().and_then(|identity| {
        let mut columns = table.filter_columns.iter();
        columns.find(|column| !identity.contains(column))
    });
    let side_effect = match (affected_statements(publication), non_identity_column) {
        (Some(statements), Some(column)) => format!(
            " The application's own {statements} statements on the table will also fail because filter column \
             '{column}' is not in its replica identity."
        ),
        _ => String::new(),
    };
    let wanted = config.source.wanted_operations(&stream.tables);
    // The filter may be one of several shards, so no fix removes it.
    let fix = if side_effect.is_empty() {
        advice("check that another connector sends the other rows")
    } else if wanted.is_inserts_only() && has_only_outboxes(publication, stream)
        || outbox.table.partitioned
        || table.has_column_list
        || outbox.refused_identity_columns().next().is_some()
    {
        publish_only_inserts(publication, stream, &config.source)
    } else {
        let statement = format!("ALTER TABLE {} REPLICA IDENTITY FULL;", quoted(&table.name));
        sql(Database::with_lock_timeout(&statement))
    };
    Some(Finding::warning(
        format!(
            "Publication {} publishes only the rows of table {} WHERE {filter}; other events will not be sent.{side_effect}",
            config.source.publication, table.name
        ),
        fix,
    ))
}

#[cfg(test)]
mod tests {
    use super::super::samples::{self, assert_single_finding};
    use super::*;
    use crate::model::TableName;
    use crate::model::finding::Severity;
    use crate::source::table::{Generated, Partition, Storage};

    fn findings_with(change: impl FnOnce(&mut StreamFacts)) -> Vec<Finding> {
        let mut stream = samples::facts().stream;
        change(&mut stream);
        findings(&stream.tables[0], &stream, &samples::config())
    }

    fn table_name(name: &str) -> TableName {
        TableName {
            schema: "public".to_owned(),
            name: name.to_owned(),
        }
    }

    /// Adds another subscriber's table to the publication.
    fn share_publication(stream: &mut StreamFacts) {
        let tables = &mut stream.publication.as_mut().unwrap().tables;
        tables.push(PublishedTable {
            name: table_name("other"),
            ..tables[0].clone()
        });
    }

    #[test]
    fn fix_for_unpublished_column_keeps_published_columns() {
        assert_eq!(findings_with(|_| ()), []);
        let findings_for_unpublished = |generated: Option<Generated>, is_shared: bool| {
            findings_with(|stream| {
                stream.tables[0].columns[4].published = false;
                stream.tables[0].columns[4].generated = generated.clone();
                if is_shared {
                    share_publication(stream);
                }
                let table = &mut stream.publication.as_mut().unwrap().tables[0];
                table.has_column_list = generated.is_none();
                table
                    .columns
                    .as_mut()
                    .unwrap()
                    .retain(|name| name != "payload");
                table.row_filter = Some("(n > 1)".to_owned());
                table.row_filter = table.row_filter.take().filter(|_| generated.is_none());
            })
        };
        let findings = findings_for_unpublished(None, true);
        assert_eq!(findings.len(), 2, "{findings:#?}");
        let add_table_sql = r#"ADD TABLE ONLY "public"."outbox" ("id", "aggregate_type", "aggregate_id", "type", "payload")"#;
        for expected in [
            "'payload' of table public.outbox, specified by table.field.event.payload, is not in the column list",
            &format!("{add_table_sql} WHERE ((n > 1));"),
        ] {
            assert!(
                findings[0].to_string().contains(expected),
                "{}",
                findings[0]
            );
        }
        let filter_warning = findings[1].to_string();
        assert!(filter_warning.contains("only the rows of table"));
        assert!(!filter_warning.contains("ADD TABLE"), "{filter_warning}");

        assert_single_finding(
            &findings_for_unpublished(Some(Generated::Publishable), false),
            Severity::Error,
            &[
                "is a generated column",
                "SET (publish_generated_columns = stored);",
            ],
        );
        assert_single_finding(
            &findings_for_unpublished(Some(Generated::Publishable), true),
            Severity::Error,
            &["is a generated column", add_table_sql],
        );
        assert_single_finding(
            &findings_for_unpublished(Some(Generated::Unpublishable), false),
            Severity::Error,
            &["only in version 18 and later"],
        );
        let stored = r#"payload text GENERATED ALWAYS AS ('x'::text) STORED"#.to_owned();
        assert_single_finding(
            &findings_for_unpublished(Some(Generated::Virtual { stored }), false),
            Severity::Error,
            &[
                "is a virtual generated column",
                "set table.field.event.payload to a column that is not generated",
            ],
        );
    }

    #[test]
    fn warns_on_unmatched_partition_unless_published_via_root() {
        let findings_for_partitioned = |change: fn(&mut StreamFacts)| {
            findings_with(|stream| {
                let outbox = &mut stream.tables[0];
                outbox.table.partitioned = true;
                outbox.partitions = vec![Partition {
                    name: table_name("outbox_2026"),
                    storage: Storage::Logged,
                }];
                outbox.facts.partition_identities = vec![outbox.identity.clone()];
                change(stream);
            })
        };
        let partition_message = "under the partitions' names, such as public.outbox_2026";
        assert_single_finding(
            &findings_for_partitioned(|_| ()),
            Severity::Warning,
            &[partition_message, "publish_via_partition_root = true"],
        );
        assert_single_finding(
            &findings_for_partitioned(share_publication),
            Severity::Warning,
            &[
                partition_message,
                "add the partitions to table.include.list",
            ],
        );
        assert_eq!(
            findings_for_partitioned(|stream| stream.publication = None),
            []
        );
        let via_root = |stream: &mut StreamFacts| {
            stream.publication.as_mut().unwrap().via_root = true;
        };
        assert_eq!(findings_for_partitioned(via_root), []);
    }

    #[test]
    fn publication_that_breaks_application_statements_is_reported() {
        let without_identity = |change: fn(&mut StreamFacts)| {
            findings_with(|stream| {
                stream.tables[0].table.usable_identity = false;
                stream.tables[0].primary_key = false;
                stream.tables[0].identity = Some(Vec::new());
                stream.publication.as_mut().unwrap().deletes = true;
                change(stream);
            })
        };
        for (change, fix) in [
            (
                (|_| ()) as fn(&mut StreamFacts),
                "SET (publish = 'insert');",
            ),
            (share_publication, "REPLICA IDENTITY FULL;"),
            (
                |stream| stream.tables[0].primary_key = true,
                "REPLICA IDENTITY DEFAULT;",
            ),
        ] {
            assert_single_finding(
                &without_identity(change),
                Severity::Warning,
                &["UPDATE and DELETE statements on the table will fail", fix],
            );
        }

        assert_single_finding(
            &findings_with(|stream| {
                let table = &mut stream.publication.as_mut().unwrap().tables[0];
                table.row_filter = Some("(type = 'a')".to_owned());
                table.filter_columns = vec!["type".to_owned()];
            }),
            Severity::Warning,
            &[
                "only the rows of table public.outbox WHERE (type = 'a')",
                "filter column 'type'",
                "own UPDATE statements on the table will also fail",
            ],
        );
        assert_single_finding(
            &findings_with(|stream| {
                stream.tables[0].identity = Some(vec!["id".to_owned(), "n".to_owned()]);
                stream.publication.as_mut().unwrap().tables[0].has_column_list = true;
            }),
            Severity::Warning,
            &[
                "without column 'n' of its replica identity",
                r#""payload", "n");"#,
            ],
        );
    }
}
