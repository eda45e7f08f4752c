//! Lookup of the WAL position at which a publication was created.

use super::temporary_copy::TemporaryCopy;
use crate::model::Lsn;
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError, SourceOptions};

impl Database {
    /// Returns the end LSN of the transaction that created the publication, if it is after the
    /// slot's position. The slot cannot deliver anything written before that LSN.
    ///
    /// The catalog records the transaction id but not its LSN, so this decodes a temporary copy of
    /// the slot up to that commit with `test_decoding`, which reports every transaction.
    ///
    /// # Errors
    /// Fails if the server lacks `test_decoding` or a free slot.
    pub async fn publication_begins_at(
        &self,
        options: &SourceOptions,
    ) -> Result<Option<Lsn>, SourceError> {
        const OPERATION: &str = "looking up the WAL position at which the publication was created";
        // ALTER PUBLICATION rewrites the publication's row, but not the rows for its tables.
        let age = age_sql("made_by");
        let sql = format!(
            "WITH publication AS (SELECT oid, xmin FROM pg_catalog.pg_publication WHERE pubname = $1)
             SELECT made_by::text FROM (
                 SELECT xmin AS made_by FROM publication
               UNION ALL
                 SELECT d.xmin FROM publication p JOIN pg_catalog.pg_depend d
                     ON d.refclassid = 'pg_catalog.pg_publication'::regclass AND d.refobjid = p.oid
             ) AS parts ORDER BY {age} DESC LIMIT 1"
        );
        let creating_xid = self
            .query(OPERATION, &sql, &[&options.publication.as_str()])
            .await?;
        let Some(creating_xid) = creating_xid.first() else {
            return Ok(None);
        };
        let commit = format!("COMMIT {}", creating_xid.get::<_, &str>(0));

        let copy = TemporaryCopy::create(self, &options.slot, "test_decoding").await?;
        let commit_end = self
            .find_commit_end(OPERATION, copy.name.as_str(), &commit)
            .await;
        copy.finish(commit_end).await
    }

    /// Consumes the slot up to the given commit and returns the commit's end LSN.
    async fn find_commit_end(
        &self,
        operation: &'static str,
        slot: &str,
        commit: &str,
    ) -> Result<Option<Lsn>, SourceError> {
        loop {
            let row = self
                .query_one(
                    operation,
                    "SELECT (max(lsn) FILTER (WHERE data = $2))::text, count(*)
                     FROM pg_catalog.pg_logical_slot_get_changes($1::text::name, NULL, 10000,
                         'include-xids', 'true', 'skip-empty-xacts', 'false')",
                    &[&slot, &commit],
                )
                .await?;
            match (row.get::<_, Option<&str>>(0), row.get::<_, i64>(1)) {
                (Some(end), _) => {
                    let end = end.parse().map_err(|error| SourceError::Protocol {
                        doing: operation,
                        what: format!("{error}"),
                    })?;
                    return Ok(Some(end));
                }
                (None, 0) => return Ok(None),
                (None, _) => {}
            }
        }
    }
}
