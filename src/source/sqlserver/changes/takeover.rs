//! The continuation of delivery from the position that Debezium has reached.

use super::window::ChangeWindow;
use super::{ChangeTableSession, LogPosition, ResumePoint};
use crate::source::changes::Result;
use crate::source::sqlserver::{literal, quoted};
use crate::source::table::FetchSize;

impl ChangeTableSession {
    /// Returns the statements that make the connector start after `position`.
    pub(crate) fn takeover_statements(&self, position: LogPosition) -> String {
        let position_table = quoted(&self.source.position_table);
        let connector = literal(&self.source.connector);
        let rows = self.tables.oldest().map(|instance| {
            let table = instance.source.0;
            format!("({connector}, {table}, {})", position.literal())
        });
        format!(
            "DELETE FROM {position_table} WHERE connector = {connector};\nINSERT INTO {position_table} (connector, table_id, commit_lsn) VALUES {};",
            rows.collect::<Vec<_>>().join(", ")
        )
    }

    /// Describes the gap after the position that Debezium has reached, if there is one.
    pub(crate) async fn describe_gap_after(&self, position: LogPosition) -> Result<Option<String>> {
        let point = self.tables.assume_read_until(position);
        let found = self
            .find_discontinuity(&point, self.newest().await?)
            .await?;
        Ok(found.map(|discontinuity| discontinuity.describe(position)))
    }

    /// Counts the events of the transaction that commits at `commit`, up to the change `last`.
    pub(crate) async fn count_changes(
        &self,
        commit: LogPosition,
        last: LogPosition,
    ) -> Result<u64> {
        let after = commit.previous();
        let until = ResumePoint::at(commit);
        let mut window = ChangeWindow::new(&self.tables, after, until, FetchSize::MAX_BYTES);
        let mut count = 0;
        while window.needs_fetch() {
            window.fetch(&self.log).await?;
            while let Some((_, change)) = window.pop() {
                count += u64::from(!change.is_update && change.insert.place.sequence <= last);
            }
        }
        Ok(count)
    }
}
