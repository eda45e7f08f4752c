//! The connector that a slot belongs to: the one that reads it, and the one on record.
//!
//! The record is the part `outboxd connector of SLOT: IDENTITY` of a publication's comment. It
//! protects the slot while its connector is not running.

use std::sync::Arc;

use postgres_protocol::escape::escape_literal;

use super::identity;
use super::publication::{publication_lock_sql, wrap_in_do_block};
use crate::model::{ConnectorIdentity, PublicationName, SlotName};
use crate::source::postgres::{APPLICATION_NAME, Database, SourceError, SourceOptions};

/// What the database shows about a slot's connector. It is empty if the slot does not exist.
#[derive(Debug, Clone, Default)]
pub(crate) struct SlotOwner {
    /// The server process that streams the slot to an outboxd instance.
    pub(crate) reader_pid: Option<i32>,
    /// That instance's connector, if it shows one.
    pub(crate) reader: Option<ConnectorIdentity>,
    /// The connector on record, and a description of the place that has the record.
    pub(crate) recorded: Option<(ConnectorIdentity, String)>,
    /// Set by a caller whose own identity is on record, down to the spelling of its settings.
    pub(crate) is_recorded_exactly: bool,
}

/// A slot whose connector is on record. The slot may no longer exist.
#[derive(Debug, Clone)]
pub(crate) struct RecordedSlot {
    pub(crate) name: SlotName,
    pub(crate) owner: ConnectorIdentity,
    pub(crate) publication: PublicationName,
    /// The publication's whole comment.
    pub(crate) comment: Arc<str>,
}

const RECORD_START: &str = "outboxd connector of ";

pub(crate) fn owner_record_prefix(slot: &SlotName) -> String {
    format!("{RECORD_START}{slot}: ")
}

fn parse_record(part: &str) -> Option<(SlotName, ConnectorIdentity)> {
    let (slot, owner) = part.trim().strip_prefix(RECORD_START)?.split_once(": ")?;
    Some((SlotName::new(slot).ok()?, ConnectorIdentity::parse(owner)?))
}

/// Returns the slots whose connector a comment has on record.
pub(crate) fn recorded_owners(comment: &str) -> Vec<(SlotName, ConnectorIdentity)> {
    comment
        .split([';', '\n'])
        .filter_map(parse_record)
        .collect()
}

/// Returns the statement that records a slot's connector in the publication's comment.
pub(crate) fn owner_record_sql(options: &SourceOptions, owner: &ConnectorIdentity) -> String {
    let prefix = owner_record_prefix(&options.slot);
    wrap_in_do_block(&format!(
        "DECLARE recording text;
BEGIN
  PERFORM {lock};
  FOR recording IN
    SELECT format('COMMENT ON PUBLICATION %I IS %L', pubname, concat_ws('; ', nullif(ltrim(kept, '; '), ''), '{prefix}{owner}'))
    FROM pg_catalog.pg_publication, pg_catalog.obj_description(oid, 'pg_publication') AS comment,
         pg_catalog.regexp_replace(comment, '(; )?{prefix}[^;[:space:]]*', '', 'g') AS kept
    WHERE pubname = {publication}
  LOOP EXECUTE recording; END LOOP;
END",
        lock = publication_lock_sql(options),
        publication = escape_literal(options.publication.as_str()),
        ))
}

impl Database {
    /// Looks up the slot's connector. A copied file can name another publication, so all are
    /// searched, the configured one first.
    pub(crate) async fn slot_owner(
        &self,
        options: &SourceOptions,
    ) -> Result<SlotOwner, SourceError> {
        let sql = format!(
            "SELECT r.pid, (SELECT {} FROM pg_catalog.pg_locks WHERE pid = r.pid), p.owner, p.pubname::text
             FROM pg_catalog.pg_replication_slots s
             LEFT JOIN pg_catalog.pg_stat_replication r ON r.pid = s.active_pid AND r.application_name = '{APPLICATION_NAME}'
             LEFT JOIN (SELECT pubname, substring(pg_catalog.obj_description(oid, 'pg_publication'), $2::text) AS owner
                        FROM pg_catalog.pg_publication) p ON p.owner IS NOT NULL
             WHERE s.slot_name = $1 AND s.database = pg_catalog.current_database()
             ORDER BY p.pubname <> $3, p.pubname LIMIT 1",
            identity::keys_sql(identity::IDENTITY)
        );
        let pattern = format!("{}([^;[:space:]]*)", owner_record_prefix(&options.slot));
        let (slot, publication) = (options.slot.as_str(), options.publication.as_str());
        let operation = "looking up the connector of the replication slot";
        let rows = self
            .query(operation, &sql, &[&slot, &pattern, &publication])
            .await?;
        let owner = rows.first().map(|row| SlotOwner {
            reader_pid: row.get(0),
            reader: identity::decode(row.get(1)),
            recorded: (row.get::<_, Option<&str>>(2))
                .and_then(ConnectorIdentity::parse)
                .zip(
                    row.get::<_, Option<&str>>(3)
                        .map(|name| format!("the comment on publication {name}")),
                ),
            is_recorded_exactly: false,
        });
        Ok(owner.unwrap_or_default())
    }

    /// Returns the records in the comments of all publications of the database.
    pub(crate) async fn recorded_slots(&self) -> Result<Vec<RecordedSlot>, SourceError> {
        let sql = "SELECT pubname::text, comment
                   FROM pg_catalog.pg_publication p, coalesce(
                       (SELECT description FROM pg_catalog.pg_description WHERE objoid = p.oid AND classoid = p.tableoid), '') AS comment
                   WHERE pg_catalog.strpos(comment, $1) > 0 ORDER BY pubname";
        let operation = "looking up the connectors on record";

        let mut slots = Vec::new();
        for row in self
            .query_repeated(operation, sql, &[Some(RECORD_START)])
            .await?
        {
            let Ok(publication) = PublicationName::new(row.get::<_, &str>(0)) else {
                continue;
            };
            let comment = Arc::<str>::from(row.get::<_, &str>(1));
            let records = recorded_owners(&comment).into_iter();
            slots.extend(records.map(|(name, owner)| RecordedSlot {
                name,
                owner,
                publication: publication.clone(),
                comment: Arc::clone(&comment),
            }));
        }
        Ok(slots)
    }

    /// Returns this database's `pgoutput` slots that have no reader.
    pub(crate) async fn idle_slots(&self) -> Result<Vec<SlotName>, SourceError> {
        let sql = "SELECT slot_name::text FROM pg_catalog.pg_replication_slots
                   WHERE NOT active AND plugin = 'pgoutput' AND database = pg_catalog.current_database() ORDER BY 1";
        let rows = self
            .query_repeated("looking for slots without a reader", sql, &[])
            .await?;
        Ok(rows
            .iter()
            .filter_map(|row| SlotName::new(row.get::<_, &str>(0)).ok())
            .collect())
    }
}
