//! Cleanup findings for `outboxd check`.

use postgres_protocol::escape::escape_identifier;

use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::key_id::IdColumns;
use crate::model::{Column, TypeOid, advice, sql};
use crate::relay::event::translation;
use crate::source::postgres::{Database, SourceError, StreamFacts, quoted};
use crate::source::table::OutboxFacts;
use crate::translate::layout::RecordLayout;

/// Checks for problems that prevent cleanup, and for other jobs that delete outbox rows.
///
/// # Errors
/// Fails if the server cannot be queried.
pub(crate) async fn check_cleanup(
    database: &Database,
    config: &PostgresSettings,
    stream: &StreamFacts,
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    if config.capture.cleanup_after.is_none() {
        return Ok(findings);
    }
    if config.router.timestamp_column.is_some() {
        findings.push(Finding::warning(
            "table.field.event.timestamp is set, so record timestamps are not delivery times. The \
             outboxd.cleanup.after delay is therefore measured from when this process first saw each record, \
             and is reset by a restart.",
            advice("keep outboxd.cleanup.after shorter than the usual time between restarts"),
        ));
    }
    let role = &config.source.user;
    for outbox in &stream.tables {
        let table = &outbox.table.name;
        if !config.source.tables.allows_cleanup(table) {
            findings.push(Finding::warning(
                format!(
                    "outboxd.cleanup.after will not delete rows from {table}, which is sent without the event router."
                ),
                advice("if it is an outbox, give it a connector of its own, with d in skipped.operations"),
            ));
            continue;
        }

        let layout = unrouted_layout(config, outbox);
        if layout
            .as_ref()
            .is_some_and(|layout| layout.primary_key.is_empty())
        {
            findings.push(Finding::warning(
                format!(
                    "outboxd.cleanup.after will not delete rows from {table}: its records contain no primary key \
                     with a UUID, text or integer column."
                ),
                advice("delete old rows with sql/cleanup.sql"),
            ));
            continue;
        }
        let names_connector = config.context_headers.is_some()
            || layout.is_some_and(|layout| layout.has_source_topic || layout.connector.is_some());

        let id_columns = id_columns(config, outbox);
        let number_types = [
            TypeOid::INT2,
            TypeOid::INT4,
            TypeOid::INT8,
            TypeOid::NUMERIC,
        ];
        let mut types = id_columns.iter().map(|column| column.type_oid);
        let has_numeric_ids = types.all(|type_oid| number_types.contains(&type_oid));
        if !id_columns.is_empty() && has_numeric_ids && !names_connector {
            findings.push(Finding::warning(
                format!(
                    "outboxd.cleanup.after will not delete rows from {table}: the event ids are numbers and the records \
                     do not name their connector, so another producer's record could be mistaken for proof of delivery."
                ),
                advice("set extended.headers.enabled=true, or delete old rows with sql/cleanup.sql"),
            ));
        }
        // Cleanup selects rows by all of these columns, so an index on any of them will do.
        let mut has_index = false;
        for column in &id_columns {
            has_index |= database.has_lookup_index(outbox, &column.name).await?;
        }
        if let Some(id) = id_columns.first().filter(|_| !has_index) {
            // PostgreSQL cannot index a partitioned table concurrently.
            let (concurrently, caution) = if outbox.table.partitioned {
                ("", "  -- blocks the application's writes until it ends")
            } else {
                ("CONCURRENTLY ", "")
            };
            findings.push(Finding::warning(
                format!(
                    "Column {} of {table} has no index, so cleanup reads the whole table for each batch of records.",
                    id.name
                ),
                sql(format!(
                    "CREATE INDEX {concurrently}ON {} ({});{caution}",
                    quoted(table),
                    escape_identifier(&id.name)
                )),
            ));
        }
        let facts = database.cleaning_facts(outbox, role).await?;
        if !facts.may_delete {
            findings.push(Finding::warning(
                format!(
                    "Role {role} lacks the DELETE privilege on {table}, which outboxd.cleanup.after requires, so \
                     delivered rows will not be deleted."
                ),
                sql(format!(
                    "GRANT DELETE ON {} TO {};",
                    quoted(table),
                    escape_identifier(role)
                )),
            ));
        }
        if facts.jobs.is_none() {
            findings.push(Finding::unknown(
 format!("Role {role} cannot view pg_cron jobs. Make sure that no job deletes rows from {table}."),
 advice("an administrator can list the jobs with SELECT * FROM cron.job")));
        }
        for job in facts.jobs.into_iter().flatten() {
            findings.push(Finding::warning(
                format!(
                    "pg_cron job {job} deletes rows from {table} whether or not they were delivered. Deleted rows \
                     cannot be resent."
                ),
                sql(format!("SELECT cron.unschedule({job});  -- outboxd.cleanup.after deletes delivered rows")),
            ));
        }
    }
    Ok(findings)
}

/// Returns the columns by which cleanup finds a record's row.
fn id_columns(config: &PostgresSettings, outbox: &OutboxFacts) -> Vec<Column> {
    let relation = outbox.relation();
    let index_of = |name: &String| {
        relation
            .columns
            .iter()
            .position(|column| column.name == *name)
    };

    let indexes = if config.source.tables.is_unrouted(&outbox.table.name) {
        let primary_key = Vec::from_iter(outbox.facts.primary_key.iter().filter_map(index_of));
        IdColumns::new(&relation, &primary_key).indexes
    } else {
        let router = config.router.with_detected_columns(&relation);
        Vec::from_iter(index_of(&router.id_column))
    };
    let columns = indexes
        .iter()
        .filter_map(|index| relation.columns.get(*index));
    columns.cloned().collect()
}

/// Returns `None` for a routed table, and for one that another check reports as unusable.
fn unrouted_layout(config: &PostgresSettings, outbox: &OutboxFacts) -> Option<RecordLayout> {
    if !config.source.tables.is_unrouted(&outbox.table.name) {
        return None;
    }
    let mut translator = translation::translator(config, "").ok()?;
    translator
        .register_relation(&outbox.relation(), &outbox.facts)
        .ok()?;
    translator.layout(outbox.table.id)
}
