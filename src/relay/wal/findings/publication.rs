//! Findings about the publication.

use super::alteration::{create_with_setup, is_created_on_startup, publish, replica_identity_sql};
use super::isolation::{ErrorScope, ScopedFindings};
use super::new_outboxes::NewOutboxes;
use super::operations::{check_addable, check_omitted_operations, check_publishable};
use super::published;
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, FindingSubject};
use crate::model::{Operations, advice};
use crate::relay::gaps::wal::Stored;
use crate::relay::recovery_command;
use crate::relay::wal::findings::slot_use::sql_with_recovery_hint;
use crate::source::postgres::{
    PublicationAutocreate, SnapshotMode, SourceOptions, StreamFacts, publication_addition,
    publication_creation,
};
use crate::source::table::OutboxFacts;

fn missed_events_advice(config: &PostgresSettings) -> String {
    let command = recovery_command::missing_events_command(config, None);
    format!("then check which events were missed: {command}")
}

/// Checks that the publication publishes the inserts of every outbox (rule R8).
pub(super) fn findings(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
) -> ScopedFindings {
    let source = &config.source;
    let mut findings = ScopedFindings::default();
    let check_published = |outbox| published::findings(outbox, stream, config);
    let Some(publication) = &stream.publication else {
        // The table check reports the case where there is no outbox table.
        if !stream.tables.is_empty() || source.has_messages_only() {
            findings.add(
                ErrorScope::Connector,
                [missing_publication_finding(stream, config)],
            );
            findings.add(
                ErrorScope::BlockedOutbox,
                stream.tables.iter().flat_map(check_published),
            );
        }
        return findings;
    };
    let name = &source.publication;
    if !publication.inserts {
        let finding = Finding::error(
            format!("Publication {name} does not publish inserts, so no events will be sent."),
            sql_with_recovery_hint(
                publish(source, publication, Operations::INSERTS),
                stream,
                &missed_events_advice(config),
            ),
        );
        findings.add(ErrorScope::Connector, [finding]);
    }
    findings.add(
        ErrorScope::Connector,
        check_omitted_operations(stream, source),
    );
    let new_outboxes = NewOutboxes::find(stream, stored, config);
    for outbox in &stream.tables {
        match new_outboxes.contains(outbox) {
            true => findings.add(ErrorScope::Connector, [new_table_finding(outbox, source)]),
            false => findings.add(
                ErrorScope::ExcludedOutbox,
                check_membership(outbox, stream, config),
            ),
        }
        if new_outboxes.may_have_lost_filter(outbox) {
            findings.add(ErrorScope::Connector, [lost_filter_finding(outbox)]);
        }
        findings.add(ErrorScope::BlockedOutbox, check_published(outbox));
    }
    // The slot's marker says that the publication predates it.
    if publication.older_than_slot == Some(false) && !stored.is_marked {
        findings.add(ErrorScope::Connector, [newer_than_slot_finding(source)]);
    }
    if findings.0.is_empty() {
        let others = source.wanted_operations(&stream.tables).describe_others();
        let others = others.map_or_else(String::new, |others| format!(", and also {others}"));
        let message =
            format!("Publication {name} publishes inserts for every outbox table{others}.");
        findings.add(ErrorScope::Connector, [Finding::ok(message)]);
    }
    findings
}

fn missing_publication_finding(stream: &StreamFacts, config: &PostgresSettings) -> Finding {
    let source = &config.source;
    let name = &source.publication;
    if let Some(refusal) = check_publishable(stream, source) {
        return refusal;
    }
    if stream.slot.is_some() {
        let slot = &source.slot;
        return Finding::error(
            format!(
                "Publication {name} does not exist, although replication slot {slot} does. The slot sees the \
                 publication as it was at each WAL position, so a publication created now will be newer than the \
                 slot's position, and events written in between will not be sent."
            ),
            sql_with_recovery_hint(
                publication_creation(source, &stream.tables),
                stream,
                &missed_events_advice(config),
            ),
        );
    }
    if is_created_on_startup(stream, source) {
        return Finding::ok(format!(
            "Publication {name} does not exist; `run` will create it on the first start."
        ))
        .about(FindingSubject::PublicationAtFirstStart);
    }
    let reason = match source.autocreate {
        PublicationAutocreate::NoTables => {
            "publication.autocreate.mode=no_tables would create it without the outbox, so no events would be sent"
        }
        _ => "publication.autocreate.mode=disabled",
    };
    Finding::error(
        format!("Publication {name} does not exist, and {reason}."),
        create_with_setup(config),
    )
}

fn new_table_finding(outbox: &OutboxFacts, source: &SourceOptions) -> Finding {
    let history = match source.snapshot {
        SnapshotMode::NoData => {
            "it had before it became an outbox (snapshot.mode=no_data) or that were restored or copied from an earlier outbox"
        }
        _ => "were restored or copied from an earlier outbox",
    };
    Finding::warning(
        format!(
            "Publication {} does not include the new table {}; `run` will add the table and send its rows, \
             except for those that {history}. Rows that are deleted before then cannot be sent.",
            source.publication, outbox.table.name
        ),
        advice(
            "if the application deletes its events, publish each outbox in the transaction that creates it",
        ),
    )
}

fn lost_filter_finding(outbox: &OutboxFacts) -> Finding {
    Finding::warning(
        format!(
            "Table {} has replaced an outbox that may have been published with a row filter or a column list, so \
             `run` does not add it to the publication.",
            outbox.table.name
        ),
        advice("add the table yourself, with the row filter and the column list that it needs"),
    )
}

/// Reports an outbox that the existing publication does not include.
pub(super) fn check_membership(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let publication = stream.publication.as_ref();
    let publication = publication.filter(|it| it.published_as(outbox).is_none())?;
    let source = &config.source;
    let (name, table) = (&source.publication, &outbox.table.name);
    if publication.all_tables {
        return outbox.table.logged.then(|| {
            Finding::error(
                format!("Publication {name} is FOR ALL TABLES but excludes table {table}, so the table's events will not be sent."),
                advice("remove the exclusion, or create a dedicated publication and specify it in publication.name"),
            )
        });
    }
    let root = outbox.roots.iter().find(|root| publication.has(root));
    if let Some(root) = root.filter(|_| publication.via_root) {
        return Some(Finding::error(
            format!(
                "Publication {name} publishes the rows of partition {table} under its root table {root}, which \
                 table.include.list does not match, so the partition's events will not be sent."
            ),
            advice(format!("add {root} to table.include.list")),
        ));
    }
    if let Some(refusal) = check_addable(outbox, stream, source) {
        return Some(refusal);
    }

    // Adding the table loses no events as long as the slot does not exist, but `run` alters no table.
    let identity = replica_identity_sql(outbox, publication);
    if source.autocreate == PublicationAutocreate::Filtered
        && stream.slot.is_none()
        && identity.is_none()
    {
        return Some(Finding::warning(
            format!(
                "Publication {name} does not include table {table}; `run` will add the table on the first start."
            ),
            advice(
                "the publication's other subscribers, if there are any, will receive the table too",
            ),
        ).about(FindingSubject::PublicationAtFirstStart));
    }

    let mut statements = Vec::from_iter(identity);
    statements.push(publication_addition(source, &[outbox]));
    Some(Finding::error(
        format!(
            "Publication {name} does not include table {table}, so the table's events will not be sent. Adding \
             the table will not recover earlier events."
        ),
        sql_with_recovery_hint(statements.join("\n"), stream, &missed_events_advice(config)),
    ))
}

fn newer_than_slot_finding(source: &SourceOptions) -> Finding {
    let (name, slot) = (&source.publication, &source.slot);
    Finding::warning(
        format!(
            "Publication {name} may have been created or altered after the position of replication slot {slot}; \
              the catalog does not record when. Any problem will appear only when an affected row is read: in \
              PostgreSQL 17 and earlier the stream fails with 'publication \"{name}\" does not exist', and in 18 and \
              later the row is omitted."
        ),
        advice(
            "no action is needed now; outboxd will report the position and the affected events if it reaches such a row",
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::super::samples::{self, assert_single_finding};
    use super::*;
    use crate::model::finding::Severity;
    use crate::source::postgres::PublicationFacts;

    fn findings_with(change: impl FnOnce(&mut StreamFacts, &mut SourceOptions)) -> Vec<Finding> {
        let mut facts = samples::facts();
        let mut config = samples::config();
        change(&mut facts.stream, &mut config.source);
        findings(&facts.stream, &samples::stored(&facts.stream), &config).into_findings()
    }

    #[test]
    fn missing_publication_is_created_only_if_allowed_and_safe() {
        assert_single_finding(
            &findings_with(|stream, _| {
                stream.publication = None;
                stream.slot = None;
            }),
            Severity::Ok,
            &["first start"],
        );
        assert_single_finding(
            &findings_with(|stream, _| stream.publication = None),
            Severity::Error,
            &["newer than the slot", "CREATE PUBLICATION"],
        );
        assert_single_finding(
            &findings_with(|stream, source| {
                stream.publication = None;
                stream.slot = None;
                source.autocreate = PublicationAutocreate::Disabled;
            }),
            Severity::Error,
            &["outboxd setup", "--apply --as postgres://ADMIN@"],
        );
    }

    #[test]
    fn unpublished_operations_and_tables_are_reported() {
        let change = |change: fn(&mut PublicationFacts)| {
            findings_with(|stream, _| change(stream.publication.as_mut().unwrap()))
        };
        assert_single_finding(&change(|_| ()), Severity::Ok, &["inserts for every"]);
        assert_single_finding(
            &change(|publication| {
                publication.inserts = false;
                publication.truncates = true;
            }),
            Severity::Error,
            &[
                "does not publish inserts",
                "SET (publish = 'insert, update, truncate')",
            ],
        );
        assert_single_finding(
            &change(|publication| publication.tables.clear()),
            Severity::Error,
            &[r#"ADD TABLE "public"."outbox""#],
        );
        assert_single_finding(
            &change(|publication| {
                publication.older_than_slot = Some(false);
                publication.comment = None;
            }),
            Severity::Warning,
            &["in 18 and later the row is omitted"],
        );
    }

    #[test]
    fn no_autocreate_mode_changes_the_publication_of_an_existing_slot() {
        use PublicationAutocreate::{AllTables, Disabled, Filtered};
        for mode in [AllTables, Disabled, Filtered] {
            let missing = findings_with(|stream, source| {
                stream.publication = None;
                source.autocreate = mode;
            });
            assert_single_finding(
                &missing,
                Severity::Error,
                &["Publication claims_pub does not exist, although replication slot claims does"],
            );

            let without_outbox = findings_with(|stream, source| {
                stream.publication.as_mut().unwrap().tables.clear();
                source.autocreate = mode;
            });
            assert_single_finding(
                &without_outbox,
                Severity::Error,
                &[
                    "does not include table public.outbox",
                    r#"ADD TABLE "public"."outbox""#,
                ],
            );
        }
    }

    #[test]
    fn partition_published_via_root_suggests_listing_root() {
        assert_single_finding(
            &findings_with(|stream, _| {
                let publication = stream.publication.as_mut().unwrap();
                publication.via_root = true;
                let name = &mut publication.tables[0].name;
                name.name = "all_events".to_owned();
                stream.tables[0].roots = vec![name.clone()];
            }),
            Severity::Error,
            &[
                "the rows of partition public.outbox under its root table public.all_events",
                "add public.all_events to table.include.list",
            ],
        );
    }
}
