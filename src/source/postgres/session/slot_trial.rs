//! Tries whether pgoutput yields every event that waits in a slot, on temporary copies of it.
//!
//! The server applies a publication as it was when each row was written. If it did not exist then,
//! PostgreSQL 17 and earlier fail, and 18 warns, also for the rows of other tables. If it lacked the
//! row's table, every version omits the row silently. The result is therefore compared with that of
//! `test_decoding`, which needs no publication.

use std::sync::atomic::Ordering;
use std::time::Duration;

use postgres_protocol::escape::escape_identifier;
use tokio::time::{Instant, sleep};
use tokio_postgres::Row;
use tokio_postgres::types::{PgLsn, ToSql};

use super::temporary_copy::TemporaryCopy;
use crate::model::SlotName;
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, Server, SourceError, SourceOptions};
use crate::source::table::OutboxFacts;

const OPERATION: &str = "reading a temporary copy of the replication slot";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const UNDEFINED_OBJECT: &str = "42704";

/// The transactions that have written to this database and have not ended. Every role can see them.
const OPEN_TRANSACTIONS_QUERY: &str = "
SELECT backend_xid::text, 'the transaction of server process ' || pid FROM pg_catalog.pg_stat_activity
WHERE datname = pg_catalog.current_database() AND backend_xid IS NOT NULL
UNION ALL
SELECT transaction::text, 'prepared transaction ' || transaction FROM pg_catalog.pg_prepared_xacts
WHERE database = pg_catalog.current_database()";

/// Each of these two queries consumes a batch, and returns its size and the positions of its events.
/// Batches limit the server's temporary files.
const PUBLISHED_EVENTS_QUERY: &str = "
SELECT count(*), coalesce(array_agg(lsn) FILTER (WHERE strpos($4, chr(get_byte(data, 0))) > 0), '{}')
FROM pg_catalog.pg_logical_slot_get_binary_changes($1::text::name, $2, 50000,
    'proto_version', '1', 'publication_names', $3)";

/// `test_decoding` prints a change as `table SCHEMA.NAME: KEYWORD: VALUES`.
const OUTBOX_EVENTS_QUERY: &str = "
SELECT count(*), coalesce(array_agg(lsn) FILTER (WHERE data LIKE 'table %' AND EXISTS (
    SELECT FROM unnest($6::text[]) AS operation, split_part(data, ': ' || operation || ':', 1) AS head
    WHERE (head, operation) IN (SELECT format('table %I.%I', schema, name), keyword
                                FROM unnest($3::text[], $4::text[], $5::text[]) AS wanted (schema, name, keyword))
       OR $7::boolean AND head <> data AND head NOT IN (SELECT unnest($8::text[])))), '{}')
FROM pg_catalog.pg_logical_slot_get_changes($1::text::name, $2, 50000)";

/// Returns the query for the tables that are unaltered since before a slot's oldest change, as
/// `test_decoding` names them.
fn unaltered_tables_query() -> String {
    let table_age = age_sql("c.xmin");
    let schema_age = age_sql("n.xmin");
    let slot_age = age_sql("s.catalog_xmin");
    format!(
        "
SELECT coalesce(array_agg(format('table %I.%I', n.nspname, c.relname)), '{{}}')
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN pg_catalog.pg_replication_slots s ON s.slot_name = $1
WHERE c.relkind IN ('r', 'm')
  AND {table_age} > {slot_age}
  AND {schema_age} > {slot_age}"
    )
}

/// What pgoutput makes of the WAL after a slot's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decoding {
    Complete,
    /// The stream would stop at a change from before the publication existed.
    Fails,
    /// It leaves out an event.
    OmitsEvents,
}

/// A session with at most one temporary slot, which the server drops if the trial fails or is cancelled.
pub(crate) struct SlotTrial<'o> {
    session: Database,
    options: &'o SourceOptions,
    counts_former_tables: bool,
}

impl<'o> SlotTrial<'o> {
    pub(crate) async fn open(
        options: &'o SourceOptions,
        server: &Server,
        statement_timeout: Duration,
    ) -> Result<Self, SourceError> {
        let session = Database::connect_to(options, server).await?;
        session
            .execute(OPERATION, "SET client_min_messages = warning")
            .await?;
        session.limit_statements(statement_timeout).await?;

        Ok(Self {
            session,
            options,
            counts_former_tables: false,
        })
    }

    /// Also takes a change for an event unless its table is known to have been no outbox.
    /// `test_decoding` prints only the name at that time. That may be the name of an outbox or partition
    /// that has since been renamed, detached or dropped, even if another table has it now.
    pub(crate) const fn count_former_tables(&mut self) {
        self.counts_former_tables = true;
    }

    /// Waits until the transactions that are open now can be decoded, because they may have written
    /// before the publication was created. Returns a description of one that outlasts the limit.
    pub(crate) async fn wait_for_open_transactions(
        &self,
        limit: Duration,
    ) -> Result<Option<String>, SourceError> {
        let deadline = Instant::now() + limit;
        let mut open = self.query(OPEN_TRANSACTIONS_QUERY, &[]).await?;
        let awaited: Vec<String> = open.iter().map(|row| row.get(0)).collect();
        while let Some(transaction) = open.first() {
            if Instant::now() > deadline {
                return Ok(Some(transaction.get(1)));
            }
            sleep(POLL_INTERVAL).await;
            open = self.query(OPEN_TRANSACTIONS_QUERY, &[]).await?;
            open.retain(|row| awaited.contains(&row.get::<_, String>(0)));
        }

        // Only flushed WAL is decoded, and a commit can be asynchronous. Taking a transaction ID adds
        // a commit record, after which the server flushes promptly.
        let sql =
            "SELECT pg_catalog.pg_current_wal_insert_lsn(), pg_catalog.pg_current_xact_id()::text";
        let written: PgLsn = self.session.query_one(OPERATION, sql, &[]).await?.get(0);
        while self.flushed_position().await? < written {
            sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    }

    /// Decodes the slot with pgoutput, and checks that this yields every event of `outboxes`.
    pub(crate) async fn decode(
        &self,
        slot: &SlotName,
        outboxes: &[OutboxFacts],
    ) -> Result<Decoding, SourceError> {
        let end = self.flushed_position().await?;
        let publication = escape_identifier(self.options.publication.as_str());
        let wanted = self.options.wanted_operations(outboxes);
        let message_types = String::from_iter(wanted.message_types());

        // This copy comes first, so that it has everything that the second has if the slot is moving.
        let copy = TemporaryCopy::create(&self.session, slot, "pgoutput").await?;
        let published = self
            .consume_copy(
                PUBLISHED_EVENTS_QUERY,
                &[&copy.name.as_str(), &end, &publication, &message_types],
            )
            .await;
        let mut published = match copy.finish(published).await {
            Err(error) if error.sqlstate() == Some(UNDEFINED_OBJECT) => return Ok(Decoding::Fails),
            result => result?,
        };
        // The warning precedes the response to the statement that has dropped the copy.
        if self.session.has_skipped_publication.load(Ordering::SeqCst) {
            return Ok(Decoding::Fails);
        }
        if outboxes.is_empty() {
            return Ok(Decoding::Complete);
        }

        let copy = TemporaryCopy::create(&self.session, slot, "test_decoding").await?;
        let events = self.find_events(copy.name.as_str(), end, outboxes).await;
        let events = copy.finish(events).await?;

        published.sort_unstable();
        if events
            .iter()
            .all(|event| published.binary_search(event).is_ok())
        {
            Ok(Decoding::Complete)
        } else {
            Ok(Decoding::OmitsEvents)
        }
    }

    /// Returns the positions of the events in a `test_decoding` copy.
    async fn find_events(
        &self,
        copy: &str,
        end: PgLsn,
        outboxes: &[OutboxFacts],
    ) -> Result<Vec<PgLsn>, SourceError> {
        let wanted = WantedChanges::new(self.options, outboxes);
        let operations = self.options.wanted_operations(outboxes).keywords();
        // Consuming the copy moves its `catalog_xmin`, so this comes first.
        let unaltered: Vec<String> = self
            .session
            .query_one(OPERATION, &unaltered_tables_query(), &[&copy])
            .await?
            .get(0);

        self.consume_copy(
            OUTBOX_EVENTS_QUERY,
            &[
                &copy,
                &end,
                &wanted.schemas,
                &wanted.names,
                &wanted.keywords,
                &operations,
                &self.counts_former_tables,
                &unaltered,
            ],
        )
        .await
    }

    /// Returns the positions that `sql` selects from the whole copy.
    async fn consume_copy(
        &self,
        sql: &str,
        parameters: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<PgLsn>, SourceError> {
        let mut positions = Vec::new();
        loop {
            let batch = self.session.query_one(OPERATION, sql, parameters).await?;
            if batch.get::<_, i64>(0) == 0 {
                return Ok(positions);
            }
            positions.extend(batch.get::<_, Vec<PgLsn>>(1));
        }
    }

    async fn flushed_position(&self) -> Result<PgLsn, SourceError> {
        let sql = "SELECT pg_catalog.pg_current_wal_flush_lsn()";
        Ok(self.session.query_one(OPERATION, sql, &[]).await?.get(0))
    }

    async fn query(
        &self,
        sql: &str,
        parameters: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<Row>, SourceError> {
        self.session.query(OPERATION, sql, parameters).await
    }
}

/// Each wanted operation on each outbox and partition, as parallel arrays.
#[derive(Default)]
struct WantedChanges<'t> {
    schemas: Vec<&'t str>,
    names: Vec<&'t str>,
    keywords: Vec<&'static str>,
}

impl<'t> WantedChanges<'t> {
    fn new(options: &SourceOptions, outboxes: &'t [OutboxFacts]) -> Self {
        let mut changes = Self::default();
        for outbox in outboxes {
            let operations = options.tables.wanted_operations(&outbox.table.name);
            let partitions = outbox.partitions.iter().map(|partition| &partition.name);
            for table in partitions.chain([&outbox.table.name]) {
                for keyword in operations.keywords() {
                    changes.schemas.push(&table.schema);
                    changes.names.push(&table.name);
                    changes.keywords.push(keyword);
                }
            }
        }
        changes
    }
}
