//! Creation and modification of the publication and its slot marker.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::model::Operations;
use crate::source::postgres::session::inspect::slot_mark;
use crate::source::postgres::{Database, PublicationAutocreate, SourceError, SourceOptions};
use crate::source::table::OutboxFacts;

/// Returns the statement that creates the publication, following Debezium's semantics for
/// `publication.autocreate.mode` (`PostgresReplicationConnection.initPublication`).
///
/// Publishing updates or deletes for a table without a replica identity makes the application's
/// statements fail. They are therefore published only for a list of tables that all have one.
pub fn publication_creation(options: &SourceOptions, tables: &[OutboxFacts]) -> String {
    options.publication_creation_for(&format_table_list(tables), tables)
}

impl SourceOptions {
    /// Like [`publication_creation`], for a list of `members` that need not exist yet.
    pub(crate) fn publication_creation_for(
        &self,
        members: &str,
        outboxes: &[OutboxFacts],
    ) -> String {
        let name = escape_identifier(self.publication.as_str());
        if self.publishes_all_tables(outboxes) {
            let via_root = self.via_root_parameter(outboxes);
            return format!(
                "CREATE PUBLICATION {name} FOR ALL TABLES WITH (publish = 'insert'{via_root});"
            );
        }

        // Logical decoding messages do not need a table in the publication.
        if members.is_empty() {
            return format!("CREATE PUBLICATION {name};");
        }
        let parameters = self.publication_parameters(outboxes);
        format!("CREATE PUBLICATION {name} FOR TABLE {members} WITH ({parameters});")
    }

    /// Returns whether a new publication is FOR ALL TABLES, instead of listing these outboxes.
    pub(crate) fn publishes_all_tables(&self, outboxes: &[OutboxFacts]) -> bool {
        self.autocreate == PublicationAutocreate::AllTables
            && self.wanted_operations(outboxes).is_inserts_only()
    }

    /// Returns the parameters of a new publication that lists these outboxes.
    fn publication_parameters(&self, outboxes: &[OutboxFacts]) -> String {
        let mut operations = Operations::INSERTS;
        if outboxes.iter().all(OutboxFacts::can_publish_updates) {
            operations = self.wanted_operations(outboxes);
            // The router warns about updates.
            operations.updates |= self.tables.has_router();
        }

        let via_root = self.via_root_parameter(outboxes);
        format!("publish = '{}'{via_root}", operations.publish_list())
    }

    fn via_root_parameter(&self, outboxes: &[OutboxFacts]) -> &'static str {
        if self.publishes_via_root(outboxes) {
            ", publish_via_partition_root = true"
        } else {
            ""
        }
    }

    /// Returns whether a new publication has the rows of partitions under their root's name. It does
    /// unless Debezium would send each partition to a topic of its own.
    pub(crate) fn publishes_via_root(&self, outboxes: &[OutboxFacts]) -> bool {
        let tables = &self.tables;
        let is_requested = tables
            .unrouted()
            .is_some_and(|rules| rules.publishes_via_root);
        let has_own_topics = |outbox: &OutboxFacts| {
            let mut partitions = outbox.partitions.iter();
            !is_requested
                && tables.is_unrouted(&outbox.table.name)
                && partitions.any(|partition| tables.includes(&partition.name) == Ok(true))
        };

        let mut partitioned = outboxes.iter().filter(|outbox| outbox.table.partitioned);
        !partitioned.all(has_own_topics)
    }
}

/// Returns the statement that adds tables to the publication.
pub fn publication_addition(options: &SourceOptions, tables: &[&OutboxFacts]) -> String {
    format!(
        "ALTER PUBLICATION {} ADD TABLE {};",
        escape_identifier(options.publication.as_str()),
        format_table_list(tables.iter().copied())
    )
}

fn format_table_list<'o>(tables: impl IntoIterator<Item = &'o OutboxFacts>) -> String {
    let names = tables.into_iter().map(OutboxFacts::member);
    names.collect::<Vec<_>>().join(", ")
}

/// Creates the publication.
///
/// # Errors
/// Fails if the server rejects the statement. The error is retryable after a lock timeout or if
/// another session created the publication first.
pub async fn create_publication(
    database: &Database,
    options: &SourceOptions,
    tables: &[OutboxFacts],
) -> Result<(), SourceError> {
    let sql = publication_creation(options, tables);
    let mut result =
        execute_publication_change(database, options, "creating the publication", &sql).await;
    if let Err(SourceError::Server { code, hint, .. }) = &mut result
        && code == "42501"
        && options.publishes_all_tables(tables)
    {
        *hint = "; this role may not publish all tables, so let a superuser create the publication with \
                 `outboxd setup FILE --apply --as URL`, or set publication.autocreate.mode=filtered"
            .to_owned();
    }
    result
}

/// Adds tables to the publication.
///
/// # Errors
/// See [`create_publication`].
pub async fn add_to_publication(
    database: &Database,
    options: &SourceOptions,
    tables: &[&OutboxFacts],
) -> Result<(), SourceError> {
    let sql = publication_addition(options, tables);
    execute_publication_change(database, options, "altering the publication", &sql).await
}

/// Ignores an update of the state that its store has refused for whatever reason, such as a ban on DDL,
/// or that has found it read-only or the publication locked. The update can be made later.
pub(crate) fn ignore_deferrable_error(result: Result<(), SourceError>) -> Result<(), SourceError> {
    match result {
        Err(SourceError::Unusable(_)) => Ok(()),
        Err(error) if matches!(error.sqlstate(), Some("25006" | "55P03")) => Ok(()),
        Err(error) if error.sqlstate().is_some() && !error.class().is_transient() => Ok(()),
        outcome => outcome,
    }
}

/// Returns the statement that adds the slot marker to the publication's comment if the slot exists.
/// Other text in the comment is preserved, including concurrent changes.
pub fn slot_marking(options: &SourceOptions) -> String {
    let publication = escape_literal(options.publication.as_str());
    let marker = escape_literal(&slot_mark(&options.slot));
    let body = format!(
        "DECLARE marking text;
BEGIN
  PERFORM {lock};
  FOR marking IN
    SELECT format('COMMENT ON PUBLICATION %I IS %L', pubname, concat_ws('; ', nullif(comment, ''), {marker}))
    FROM pg_publication, obj_description(oid, 'pg_publication') AS comment
    WHERE pubname = {publication}
      AND {marker} <> ALL (SELECT btrim(part) FROM regexp_split_to_table(coalesce(comment, ''), '[;\\n]') AS part)
      AND EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {slot} AND NOT temporary)
  LOOP EXECUTE marking; END LOOP;
END",
        lock = publication_lock_sql(options),
        slot = escape_literal(options.slot.as_str()),
    );
    wrap_in_do_block(&body)
}

/// Wraps a PL/pgSQL block in a DO statement.
pub(crate) fn wrap_in_do_block(body: &str) -> String {
    // An identifier could contain the dollar quote itself.
    let mut quote = "$".to_owned();
    while body.contains(&format!("{quote}$")) {
        quote.push('_');
    }
    format!("DO {quote}$\n{body}\n{quote}$;")
}

/// Returns the call that takes the transaction-level advisory lock for publication changes.
pub(crate) fn publication_lock_sql(options: &SourceOptions) -> String {
    let key = format!("outboxd publication={}", options.publication);
    format!(
        "pg_advisory_xact_lock(hashtextextended({}, 0))",
        escape_literal(&key)
    )
}

/// Changes the publication in one transaction, serialised across outboxd instances. The lock
/// timeout is short because other sessions queue behind a statement that waits for a table lock.
/// The transaction is explicitly READ WRITE because the role may default to read-only.
pub(super) async fn execute_publication_change(
    database: &Database,
    options: &SourceOptions,
    operation: &'static str,
    sql: &str,
) -> Result<(), SourceError> {
    let sql = format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED READ WRITE; SET LOCAL lock_timeout = '5s'; SELECT {}; {sql}",
        publication_lock_sql(options)
    );
    let result = database.execute(operation, &sql).await;
    result.map_err(SourceError::retry_on_conflict)
}
