//! Gives the rows of a snapshot Debezium's markers, for which it reads one row ahead.

use super::{RowScan, ScannedRow};
use crate::model::RelationId;
use crate::relay::error::Failure;
use crate::translate::{EventTranslator, SnapshotMarker};

pub(super) struct SnapshotMarkers {
    /// The snapshot's first table. If that is empty, no row is marked as the first.
    first_table: RelationId,
    /// The table of the last row that was returned.
    previous_table: Option<RelationId>,
    ahead: Option<ScannedRow>,
}

impl SnapshotMarkers {
    pub(super) const fn new(first_table: RelationId) -> Self {
        Self {
            first_table,
            previous_table: None,
            ahead: None,
        }
    }

    /// Returns the number of rows that were read, but not returned yet.
    pub(super) fn rows_ahead(&self) -> usize {
        self.ahead.iter().len()
    }

    /// Returns the scan's next row with its marker. Not cancel-safe.
    pub(super) async fn next(
        &mut self,
        rows: &mut RowScan<'_>,
        translator: &mut EventTranslator,
    ) -> Result<Option<ScannedRow>, Failure> {
        if self.previous_table.is_none() {
            self.ahead = rows.next(translator).await?;
        }
        let Some(mut row) = self.ahead.take() else {
            return Ok(None);
        };
        self.ahead = rows.next(translator).await?;

        let next_table = self.ahead.as_ref().map(|next| next.relation);
        row.marker = Some(self.mark(row.relation, next_table));
        Ok(Some(row))
    }

    fn mark(&mut self, table: RelationId, next_table: Option<RelationId>) -> SnapshotMarker {
        let starts_table = self.previous_table.replace(table) != Some(table);
        match next_table {
            None => SnapshotMarker::Last,
            Some(_) if starts_table && table == self.first_table => SnapshotMarker::First,
            Some(next) if next != table => SnapshotMarker::LastInTable,
            Some(_) if starts_table => SnapshotMarker::FirstInTable,
            Some(_) => SnapshotMarker::Within,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SnapshotMarker::*;
    use super::*;

    fn mark(tables: &[u32]) -> Vec<SnapshotMarker> {
        let mut markers = SnapshotMarkers::new(RelationId(1));
        let mark = |(index, table): (usize, &u32)| {
            let next = tables.get(index + 1).copied().map(RelationId);
            markers.mark(RelationId(*table), next)
        };
        tables.iter().enumerate().map(mark).collect()
    }

    #[test]
    fn single_rows_and_empty_tables_are_marked_like_debeziums() {
        assert_eq!(mark(&[1]), [Last]);
        assert_eq!(mark(&[1, 2, 3]), [First, LastInTable, Last]);
        assert_eq!(mark(&[2, 2, 2]), [FirstInTable, Within, Last]);
    }
}
