//! The rows that a lost slot may have had.
//!
//! They are those of every transaction that was open at the gap's start, or began later. An update would move
//! a row beyond the gap's last transaction, so only a creation time can end the period. Without one, the
//! stream repeats the later rows.

use crate::model::{TypeOid, Xid, list_names};
use crate::relay::error::Failure;
use crate::relay::wal::debt::GapDebt;
use crate::relay::wal::row_order::creation_time;
use crate::relay::wal::stored_rows::OutboxRows;
use crate::source::postgres::{
    Observation, dated_since, written_or_dated_before, written_or_ordered_since,
};
use crate::source::table::{OutboxFacts, RowCondition};

/// The number of transactions before the period that are searched for rows which follow one of its own.
const ORDER_MARGIN: u32 = 100_000;
/// The time by which a row of the period can be dated before its start, as after a long transaction.
const TIME_MARGIN_MS: i64 = 60 * 60 * 1000;
/// The time by which it can be dated after the period's end, by another clock.
const CLOCK_MARGIN_MS: i64 = 60 * 1000;
/// Both margins if neither the column's time zone nor the session's is known.
const LOCAL_TIME_MARGIN_MS: i64 = 29 * TIME_MARGIN_MS;

pub(super) struct Period<'p> {
    debt: GapDebt<'p>,
    /// The oldest transaction. If that is unknown, every row counts.
    first: Option<Xid>,
}

impl<'p> Period<'p> {
    pub(super) fn new(debt: GapDebt<'p>) -> Self {
        Self {
            first: debt.gap.since.xid.map(Xid),
            debt,
        }
    }

    /// Returns the outboxes that may have rows. One that is unpublished or awaits its backfill has a gap of
    /// its own, whose older rows must come first.
    async fn outboxes(&self) -> Result<Vec<&'p OutboxFacts>, Failure> {
        let GapDebt { stream, stored, .. } = self.debt;
        let session = self.debt.reader.session();
        let mut outboxes = session.outboxes_with_data(&stream.tables).await?;

        let backfilled = Vec::from_iter(stored.gaps.backfilled_tables());
        outboxes.retain(|outbox| {
            let mut publication = stream.publication.iter();
            publication.any(|publication| publication.published_as(outbox).is_some())
                && !backfilled.contains(&&outbox.table.name.to_string())
        });
        Ok(outboxes)
    }

    /// Returns the rows to send, and whether possible copies were left out.
    ///
    /// A transaction can get its ID before another, and yet write the later event of a key. If only the
    /// other one were in the period, that key would end on a copy of its earlier event. The rows that follow
    /// the period's first one are therefore included.
    pub(super) async fn select_in_order(&self) -> Result<(Vec<OutboxRows<'p>>, bool), Failure> {
        let config = self.debt.gaps.store().config();
        let outboxes = self.outboxes().await?;
        let ids = Vec::from_iter(outboxes.iter().map(|outbox| outbox.table.id));
        let mut facts = self.debt.reader.session().order_facts(&ids).await?;

        let mut selected = Vec::new();
        let mut has_copies = false;
        for outbox in outboxes {
            let facts = facts.remove(&outbox.table.id).unwrap_or_default();
            let column = facts.sequence_column.or(creation_time(config, outbox));
            let mut conditions = match (self.first, column) {
                (Some(first), Some(column)) => vec![
                    RowCondition::SinceTransaction(Xid(first.0.wrapping_sub(ORDER_MARGIN))),
                    written_or_ordered_since(&outbox.to_table(), first, &column),
                ],
                (first, _) => Vec::from_iter(first.map(RowCondition::SinceTransaction)),
            };
            conditions.extend(self.before_end(outbox));

            let (rows, may_have_copies) = self.debt.select(outbox, conditions).await?;
            selected.push(rows);
            has_copies |= may_have_copies;
        }
        Ok((selected, has_copies))
    }

    pub(super) async fn count(&self) -> Result<u64, Failure> {
        let mut total = 0;
        for rows in self.select_in_order().await?.0 {
            total += self.debt.reader.count(&rows.table, &rows.selection).await?;
        }
        Ok(total)
    }

    /// Returns a reason to think that the selection has rows from before the period. A rewrite, an update or
    /// a wraparound gives an old row a recent transaction ID.
    pub(super) async fn find_older_rows(
        &self,
        now: &Observation,
    ) -> Result<Option<String>, Failure> {
        let reader = self.debt.reader;
        let since = &self.debt.gap.since;
        let (Some(first), Some(time), Some(before)) = (self.first, since.time, &since.activity)
        else {
            return Ok(Some("its start is unknown".to_owned()));
        };

        let mut has_rows = false;
        let mut undated = Vec::new();
        for outbox in self.outboxes().await? {
            let period = vec![RowCondition::SinceTransaction(first)];
            let (mut rows, _) = self.debt.select(outbox, period).await?;
            let count = reader.count(&rows.table, &rows.selection).await?;
            if count == 0 {
                continue;
            }
            has_rows = true;

            let name = &outbox.table.name;
            let Some((column, margin)) = self.time_column(outbox, TIME_MARGIN_MS) else {
                undated.push(name);
                continue;
            };
            let is_recent = dated_since(&column, time - margin);
            rows.selection.conditions.push(is_recent);
            if reader.count(&rows.table, &rows.selection).await? < count {
                return Ok(Some(format!("some rows of {name} are dated before it")));
            }
        }
        if !has_rows {
            return Ok(None);
        }

        // A failover resets the statistics, so they miss the updates between the gap's start and that time.
        let is_reset = before.since != now.activity.since;
        let earlier_updates = if is_reset { 0 } else { before.updated };
        let may_miss_signs = now.has_wrapped || is_reset && before.updated > 0;

        Ok(if before.files != now.activity.files {
            Some("an outbox has been added, rewritten or truncated since it began".to_owned())
        } else if now.activity.updated > earlier_updates {
            Some("rows have been updated since it began".to_owned())
        } else if may_miss_signs && !undated.is_empty() {
            let names = list_names(undated);
            Some(format!(
                "no creation time tells them from older rows of {names}"
            ))
        } else {
            None
        })
    }

    /// Returns the condition that leaves the later rows to the stream. They could otherwise overtake earlier
    /// events that only the recovery slot still has.
    fn before_end(&self, outbox: &OutboxFacts) -> Option<RowCondition> {
        let gap = self.debt.gap;
        let (column, margin) = self.time_column(outbox, CLOCK_MARGIN_MS)?;
        let time = gap.until_time? + margin;
        Some(written_or_dated_before(Xid(gap.until_xid), &column, time))
    }

    /// Returns the column with the rows' creation time, and this margin or a wider one for its type.
    fn time_column(&self, outbox: &OutboxFacts, margin: i64) -> Option<(String, i64)> {
        let name = creation_time(self.debt.gaps.store().config(), outbox)?;
        let mut columns = outbox.columns.iter().map(|column| &column.column);
        match columns.find(|column| column.name == name)?.type_oid {
            TypeOid::TIMESTAMPTZ => Some((name, margin)),
            TypeOid::TIMESTAMP => Some((name, LOCAL_TIME_MARGIN_MS)),
            _ => None,
        }
    }
}
