//! The part of the polling loop that marks delivered rows.
//!
//! Marking takes the database longer than reading. It is therefore queued behind the next read, and
//! runs while that read's rows are being sent.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::maybe_done;

use super::{Marking, PollLoop};
use crate::clock;
use crate::relay::delivery::exactly_once::RowJournal;
use crate::relay::error::Failure;
use crate::relay::poll::table::PolledTable;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{RowHandle, TableMapping};

/// The delivered rows of one table.
struct Marks {
    table: Arc<TableMapping>,
    rows: Vec<RowHandle>,
    /// The number of rows that were marked and the time that took, once it has succeeded.
    outcome: Option<(u64, Duration)>,
}

async fn write_marks(session: &dyn PollSession, marks: &mut [Marks]) -> Result<(), Failure> {
    for marks in marks {
        let started = clock::now();
        let count = session.mark_delivered(&marks.table, &marks.rows).await?;
        marks.outcome = Some((count, clock::elapsed(started)));
    }
    Ok(())
}

impl PollLoop<'_, '_> {
    /// Returns whether any delivered rows belong to a table of which this instance has a share.
    pub(super) fn has_rows_to_mark(&self) -> bool {
        let mut tables = self.tables.iter();
        tables.any(|table| !table.share.is_empty() && self.unmarked.has_delivered(table.id()))
    }

    /// Marks the delivered rows if `should_mark` is set, and reads and sends the next rows of the
    /// table with index `next`.
    pub(super) async fn mark_and_send(
        &mut self,
        should_mark: bool,
        next: Option<usize>,
    ) -> Result<(), Failure> {
        let mut marks = Vec::new();
        // Without a share, another instance has taken over and decides what is delivered.
        for table in self
            .tables
            .iter()
            .filter(|it| should_mark && !it.share.is_empty())
        {
            let rows = self.unmarked.take_delivered(table.id());
            marks.extend((!rows.is_empty()).then(|| Marks {
                table: Arc::clone(&table.mapping),
                rows,
                outcome: None,
            }));
        }
        let mut table = next.map(|index| self.tables.swap_remove(index));
        let outcome = self.run_concurrently(&mut marks, table.as_mut()).await;
        self.tables.extend(table);
        self.on_marks_written(marks);
        outcome
    }

    async fn run_concurrently(
        &mut self,
        marks: &mut [Marks],
        table: Option<&mut PolledTable>,
    ) -> Result<(), Failure> {
        let can_overlap = self.marking == Marking::Overlapping;
        let timeout = self.session.stall_timeout();
        let mut write = pin!(maybe_done(Box::pin(write_marks(self.session, marks))));
        if !can_overlap {
            let watched = self.health.watch_stall(timeout, write.as_mut());
            self.delivery.commit_during(watched).await?;
            write.as_mut().take_output().transpose()?;
        }
        let mut sent = Ok(());
        if let Some(table) = table {
            let mut send = Box::pin(self.read_and_send(table));
            // The read is polled first, so that the database runs it first.
            sent = poll_fn(|context| {
                let progress = send.as_mut().poll(context);
                if can_overlap {
                    let _ = write.as_mut().poll(context);
                }
                progress
            })
            .await;
        }
        if can_overlap {
            let watched = self.health.watch_stall(timeout, write.as_mut());
            self.delivery.commit_during(watched).await?;
            write.take_output().transpose()?;
        }
        sent
    }

    async fn read_and_send(&mut self, table: &mut PolledTable) -> Result<(), Failure> {
        let max_bytes = self.delivery.limits().max_read_bytes();
        table.fetch_size.set_max_bytes(max_bytes);
        let limit = self.delivery.capacity_for(table.fetch_size.rows());
        // Rows that are being marked count as in flight, since the read may not see their mark.
        let in_flight = self.unmarked.rows(table.id());
        let read = table.read(self.session, limit, in_flight, self.held_topics.routes());
        let read = self.health.watch_stall(self.session.stall_timeout(), read);
        let rows = self.delivery.commit_during(read).await??;
        if table.share.locks_rows() {
            self.marking = Marking::Locked;
        }
        self.send_all(table, rows).await
    }

    fn on_marks_written(&mut self, marks: Vec<Marks>) {
        let mut has_released_topic = false;
        for Marks {
            table,
            rows,
            outcome,
        } in marks
        {
            let id = table.relation().id;
            let table = self.tables.iter_mut().find(|table| table.id() == id);
            let Some((table, (count, duration))) = table.zip(outcome) else {
                self.unmarked.restore_delivered(id, rows);
                continue;
            };
            *self.has_marked = true;
            self.first_delivery.on_marked(&table.mapping, &rows);
            self.marking = self.marking.after_mark(count);
            table.on_marked(&rows, count, duration);
            self.unmarked.on_marked(id, &rows);
            if let Some(journal) = self.delivery.journal::<RowJournal>() {
                let has_missed = count < rows.len() as u64;
                rows.iter()
                    .for_each(|row| journal.on_marked(id, row.id(), has_missed));
            }
            has_released_topic |= self.held_topics.on_delivered(id, &rows);
        }
        if has_released_topic {
            let now = clock::now();
            self.tables.iter_mut().for_each(|table| table.restart(now));
        }
    }
}
