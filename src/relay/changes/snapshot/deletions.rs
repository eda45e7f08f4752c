//! Notices that rows of an interrupted snapshot have been deleted, so that no attempt can send them.
//!
//! New rows make up for deleted ones in a count, so the first row is also looked for again. If the table
//! records an order, that is the oldest, which a cleanup job takes first.

use super::SnapshotTables;
use crate::model::short_digest;
use crate::relay::changes::planner::ChangePlanner;
use crate::relay::error::Failure;
use crate::relay::event::scan::RowScan;
use crate::relay::gaps::changes::ChangeLedger;
use crate::relay::gaps::ledger::OwedRows;
use crate::source::changes::ChangeSource;
use crate::source::table::{RowSelection, Table};

impl SnapshotTables {
    /// Records the rows that are to be sent, and opens a gap if those of an earlier attempt are gone.
    pub(super) async fn note_owed_rows(
        &self,
        total: Option<u64>,
        source: &dyn ChangeSource,
        planner: &mut ChangePlanner<'_>,
        ledger: &ChangeLedger,
    ) -> Result<(), Failure> {
        let lists = source.origin().tables;
        let first = self.outboxes.first();
        let conditions = first.map(|(_, selection)| selection.conditions.as_slice());
        let settings =
            OwedRows::hash_settings(planner.settings, lists, conditions.unwrap_or_default());

        // Consumers that learn of a row's deletion need not have seen the row.
        let mut outboxes = Vec::from_iter(self.outboxes.iter().map(|(table, rows)| (table, rows)));
        outboxes.retain(|(table, _)| !lists.wanted_operations(table.name()).deletes);
        let count = if outboxes.len() == self.outboxes.len() {
            total
        } else {
            self.count_rows(&outboxes).await?
        };

        let earlier = ledger.owed_rows().filter(|owed| owed.settings == settings);
        if let Some(earlier) = earlier
            && count.is_none_or(|count| count >= earlier.count)
            && self
                .find_row(&outboxes, earlier.first_id, planner)
                .await?
                .is_some()
        {
            return Ok(());
        }

        let first_id = self.find_row(&outboxes, None, planner).await?;
        ledger.change(|record| {
            if earlier.is_some() {
                let tables = outboxes.iter().map(|(table, _)| table.name().to_string());
                record.on_snapshot_rows_deleted(tables.collect());
            }
            record.owed_rows = first_id.is_some().then_some(OwedRows {
                settings,
                count: count.unwrap_or_default(),
                next_xid: None,
                first_id,
            });
        });
        ledger.wait_until_stored().await;
        Ok(())
    }

    /// Returns the hash of a row's ID: the `wanted` one if its row exists, or without that the first.
    async fn find_row(
        &self,
        outboxes: &[(&Table, &RowSelection)],
        wanted: Option<u32>,
        planner: &mut ChangePlanner<'_>,
    ) -> Result<Option<u32>, Failure> {
        let limits = planner.settings.delivery;
        let mut rows = RowScan::new(&*self.rows, outboxes.iter().copied(), limits);
        if wanted.is_none() {
            rows = rows.first(1);
        }

        while let Some(row) = rows.next(&mut planner.translator).await? {
            let event = row.event().ok();
            let id = event.and_then(|event| planner.translator.row_id(&event));
            let text = id.unwrap_or_default().escape_ascii().to_string();
            let hash = u32::from_be_bytes(short_digest(&text));

            if wanted.is_none_or(|wanted| wanted == hash) {
                self.rows.close().await?;
                return Ok(Some(hash));
            }
        }
        Ok(None)
    }
}
