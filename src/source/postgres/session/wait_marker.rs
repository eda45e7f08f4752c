//! The empty publication that marks a first start which has waited for its table without a position.
//!
//! The connector's own publication does not exist during that wait, so nothing else can store this.

use postgres_protocol::escape::escape_identifier;

use super::publication::execute_publication_change;
use crate::model::Xid;
use crate::source::postgres::{Database, SourceError, SourceOptions};

/// The marker's comment, which ends with the oldest transaction that was open when the wait began.
const COMMENT_PREFIX: &str =
    "outboxd drops this once it has sent the rows written since transaction ";

fn quoted_name(options: &SourceOptions) -> String {
    escape_identifier(options.slot.wait_marker().as_str())
}

impl Database {
    /// Returns the transaction with which the wait began, if there is a marker.
    pub(crate) async fn read_wait_marker(
        &self,
        options: &SourceOptions,
    ) -> Result<Option<Xid>, SourceError> {
        const OPERATION: &str = "looking for an earlier wait for the table";
        let name = options.slot.wait_marker();
        let sql = "SELECT pg_catalog.obj_description(oid, 'pg_publication') AS wait_marker
                   FROM pg_catalog.pg_publication WHERE pubname = $1";
        let rows = self.query(OPERATION, sql, &[&name.as_str()]).await?;
        let Some(row) = rows.first() else {
            return Ok(None);
        };

        let comment: Option<&str> = row.get(0);
        let xid = comment.and_then(|text| text.strip_prefix(COMMENT_PREFIX)?.parse().ok());
        let damaged = || {
            SourceError::Unusable(format!(
                "the comment of publication {} no longer says since when the connector has waited for its \
                 table; drop that publication, and start with snapshot.mode=initial to send all rows",
                name.as_str()
            ))
        };
        xid.map(|xid| Some(Xid(xid))).ok_or_else(damaged)
    }

    /// Creates the marker. It publishes nothing, so it cannot affect the application.
    pub(crate) async fn create_wait_marker(
        &self,
        options: &SourceOptions,
        since: Xid,
    ) -> Result<(), SourceError> {
        let name = quoted_name(options);
        let sql = format!(
            "CREATE PUBLICATION {name} WITH (publish = ''); COMMENT ON PUBLICATION {name} IS '{COMMENT_PREFIX}{}'",
            since.0
        );
        execute_publication_change(self, options, "recording the wait for the table", &sql).await
    }

    pub(crate) async fn drop_wait_marker(
        &self,
        options: &SourceOptions,
    ) -> Result<(), SourceError> {
        let sql = format!("DROP PUBLICATION IF EXISTS {}", quoted_name(options));
        execute_publication_change(self, options, "ending the wait for the table", &sql).await
    }
}
