//! Reads the row of an insert without a payload, if the stream cannot show whether an update followed.

use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio::time::{Instant, sleep};

use super::visibility::{POLL_INTERVAL, VISIBILITY_TIMEOUT};
use crate::model::{PublicationName, TableName, Xid};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::settings::TEXT_FORMAT;
use crate::source::postgres::{Database, SourceError, quoted};
use crate::source::table::StoredRow;

const OPERATION: &str = "reading the row of an event without a payload";

/// The row that a streamed transaction has inserted without a payload.
pub(crate) struct RowSearch {
    pub(crate) table: TableName,
    /// The columns to read, with `None` for those that are to be NULL.
    pub(crate) columns: Vec<Option<String>>,
    pub(crate) payload_column: String,
    /// The names and values of the columns that identify the row.
    pub(crate) identity: Vec<(String, String)>,
    pub(crate) transaction: Xid,
    /// The publication, if any updates that it has sent have been applied to the row.
    pub(crate) publication: Option<PublicationName>,
}

/// What the table shows about such a row.
pub(crate) enum RowCompletion {
    /// The row still has no payload, is gone, or has one from a later transaction.
    None,
    /// The transaction has committed these values.
    Committed(StoredRow),
    /// The row has a payload, which a savepoint of the transaction or another one has written.
    Uncertain,
    /// The server refuses the query, with this SQLSTATE.
    Unreadable(String),
}

impl Database {
    /// # Errors
    /// Fails with a retryable error if the transaction's commit is not yet visible.
    pub(crate) async fn find_completion(
        &self,
        search: &RowSearch,
    ) -> Result<RowCompletion, SourceError> {
        self.wait_for_commit(search.transaction).await?;

        let doubt = match self.query_text_rows(OPERATION, &search.to_sql()).await {
            Ok(rows) => {
                let Some(mut row) = rows.into_iter().next().map(StoredRow::new) else {
                    return Ok(RowCompletion::None);
                };
                if row.pop() == Some(search.transaction.0) {
                    return Ok(RowCompletion::Committed(row));
                }
                RowCompletion::Uncertain
            }
            Err(error) if is_out_of_reach(&error) => {
                RowCompletion::Unreadable(error.sqlstate().unwrap_or_default().to_owned())
            }
            Err(error) => return Err(error),
        };

        if self.has_published_updates(search).await? {
            Ok(RowCompletion::None)
        } else {
            Ok(doubt)
        }
    }

    /// Returns whether the publication has had updates since before the transaction, so that the stream
    /// has shown all of them.
    async fn has_published_updates(&self, search: &RowSearch) -> Result<bool, SourceError> {
        let Some(publication) = &search.publication else {
            return Ok(false);
        };

        let sql = format!(
            "SELECT 1 FROM pg_catalog.pg_publication WHERE pubname = {} AND pubupdate AND {} > {}",
            escape_literal(publication.as_str()),
            age_sql("xmin"),
            search.transaction.age_sql()
        );
        Ok(!self.query_text_rows(OPERATION, &sql).await?.is_empty())
    }

    /// Waits until a streamed transaction has ended for other sessions too. It holds the lock on its
    /// own ID until then.
    async fn wait_for_commit(&self, xid: Xid) -> Result<(), SourceError> {
        let sql = format!(
            "SELECT 1 FROM pg_catalog.pg_locks \
             WHERE transactionid = '{}'::pg_catalog.xid AND mode = 'ExclusiveLock' AND granted",
            xid.0
        );

        let deadline = Instant::now() + VISIBILITY_TIMEOUT;
        while !self.query_text_rows(OPERATION, &sql).await?.is_empty() {
            if Instant::now() >= deadline {
                return Err(SourceError::NotYet(format!(
                    "the commit of transaction {} is not yet visible to other sessions; check that the \
                     servers in synchronous_standby_names are replicating",
                    xid.0
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// Returns whether the role lacks a privilege, or a migration has changed a name or the key's type.
fn is_out_of_reach(error: &SourceError) -> bool {
    let classes = ["22", "3F", "42"];
    let code = error.sqlstate().unwrap_or_default();
    classes.iter().any(|class| code.starts_with(class))
}

impl RowSearch {
    fn to_sql(&self) -> String {
        let set = |(name, value): &(&str, &str)| format!("SET LOCAL {name} = '{value}'; ");
        let settings = String::from_iter(TEXT_FORMAT.iter().map(set));

        let select = |name: &Option<String>| match name {
            Some(name) => escape_identifier(name),
            None => "NULL".to_owned(),
        };
        let columns = Vec::from_iter(self.columns.iter().map(select)).join(", ");

        let equals = |(name, value): &(String, String)| {
            format!(
                "{} = {} AND ",
                escape_identifier(name),
                escape_literal(value)
            )
        };
        let conditions = String::from_iter(self.identity.iter().map(equals));

        // A policy that could hide the row then causes an error.
        format!(
            "{settings}SET LOCAL row_security = off; \
             SELECT {columns}, xmin FROM {} WHERE {conditions}{} IS NOT NULL LIMIT 1",
            quoted(&self.table),
            escape_identifier(&self.payload_column)
        )
    }
}
