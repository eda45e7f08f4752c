//! Lists, retries and discards the dead rows of all tables of a polling connector.

use crate::driver::CommandError;
use crate::model::{TableName, list_names, shell_word};
use crate::relay::{Failure, PolledOutboxes, discard_row, find_tables_with_row};
use crate::source::poll::{DeadRow, DeadSelection};

/// A connection to the tables that can have dead rows.
pub(crate) struct DeadRows(pub(super) PolledOutboxes);

impl DeadRows {
    /// Passes up to `limit` rows of each table to `visit`.
    pub(crate) async fn list(
        &self,
        limit: usize,
        mut visit: impl FnMut(&TableName, &[DeadRow]),
    ) -> Result<(), Failure> {
        for table in &self.0.tables {
            let rows = self.0.session.dead_rows(table, &DeadSelection::All, limit);
            visit(table.name(), &rows.await?);
        }
        Ok(())
    }

    /// Makes the selected rows pending again, and returns them.
    pub(crate) async fn retry(&self, selection: &DeadSelection) -> Result<Vec<DeadRow>, Failure> {
        let mut affected_rows = Vec::new();
        for table in &self.0.tables {
            let rows = self.0.session.retry(table, selection).await?;
            for row in &rows {
                tracing::info!("Event {} in {} will be retried.", row.id, table.name());
            }
            affected_rows.extend(rows);
        }
        Ok(affected_rows)
    }

    /// Discards the undelivered row with this ID, unless there are several.
    pub(super) async fn discard_one(
        mut self,
        id: &str,
        table: Option<&str>,
        reason: &str,
    ) -> Result<String, CommandError> {
        let tables = &mut self.0.tables;
        tables.retain(|mapping| table.is_none_or(|name| mapping.name().to_string() == name));

        let discard = discard_row(&*self.0.session, tables, id, reason);
        discard.await.map_err(CommandError::failed)?;
        Ok(format!("Skipped event {id}; 1 event was not sent."))
    }

    /// Discards the selected rows without sending them, and returns them. An ID that several tables
    /// have is refused, because it would also discard an event that nobody has looked at.
    pub(crate) async fn discard(
        &self,
        selection: &DeadSelection,
        reason: &str,
    ) -> Result<Vec<DeadRow>, CommandError> {
        let (session, tables) = (&*self.0.session, &self.0.tables);
        if let (DeadSelection::Ids(ids), [_, _, ..]) = (selection, &tables[..]) {
            for id in ids {
                let owners = find_tables_with_row(session, tables, id).await;
                let owners = owners.map_err(Failure::from)?;
                if owners.len() > 1 {
                    return Err(CommandError::failed(format_args!(
                        "nothing was discarded, because {} each have an undelivered row with the id {id:?}; \
                         name the table with `outboxd skip FILE --id={} --table TABLE --reason TEXT`",
                        list_names(owners.iter().map(|table| table.name())),
                        shell_word(id)
                    )));
                }
            }
        }

        let mut affected_rows = Vec::new();
        for table in tables {
            let rows = session.discard(table, selection, reason, None).await;
            let rows = rows.map_err(Failure::from)?;
            for row in &rows {
                tracing::warn!(
                    "Event {} in {} was discarded and will never be sent: {reason}",
                    row.id,
                    table.name()
                );
            }
            affected_rows.extend(rows);
        }
        Ok(affected_rows)
    }
}
