//! The continuation of delivery from the position that Debezium has reached.

use super::gaps::{find_gaps, is_gap};
use super::window::ChangeWindow;
use super::{ChangeTableSession, LogPosition, StoredPosition};
use crate::model::finding::Finding;
use crate::source::changes::{ChangeContext, Result};
use crate::source::sqlserver::{literal, quoted};
use crate::source::table::FetchSize;

impl ChangeTableSession {
    /// Returns the statements that make the connector start after `position`. In `findings`, the
    /// gaps after that position replace those after an older position of outboxd.
    pub(crate) async fn plan_takeover(
        &self,
        position: LogPosition,
        findings: &mut Vec<Finding>,
        context: &mut dyn ChangeContext,
    ) -> Result<String> {
        let (log, source, tables) = (&self.log, &self.source, &self.tables);
        let rows = Vec::from_iter(tables.oldest().map(|instance| StoredPosition {
            table: instance.source,
            position,
        }));
        findings.retain(|finding| !is_gap(finding));
        findings.extend(find_gaps(log, source, tables, &rows, position, context).await?);
        let (position_table, connector) =
            (quoted(&source.position_table), literal(&source.connector));
        let rows = rows.iter().map(|StoredPosition { table, position }| {
            format!("({connector}, {}, {})", table.0, position.literal())
        });
        Ok(format!(
            "DELETE FROM {position_table} WHERE connector = {connector};\nINSERT INTO {position_table} (connector, table_id, commit_lsn) VALUES {};",
            rows.collect::<Vec<_>>().join(", ")
        ))
    }

    /// Counts the events of the transaction that commits at `commit`, up to the change `last`.
    pub(crate) async fn count_changes(
        &self,
        commit: LogPosition,
        last: LogPosition,
    ) -> Result<u64> {
        let after = commit.previous();
        let mut window = ChangeWindow::new(&self.tables, after, commit, FetchSize::MAX_BYTES);
        let mut count = 0;
        while window.needs_fetch() {
            window.fetch(&self.log).await?;
            while let Some((_, change)) = window.pop() {
                count += u64::from(change.place.sequence <= last);
            }
        }
        Ok(count)
    }
}
