//! The part of the polling loop that marks delivered rows.
//!
//! Marking takes the database longer than reading. It is therefore queued behind the next read, and
//! runs while that read's rows are being sent.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::maybe_done;

use super::{Marking, PollLoop};
use crate::clock;
use crate::relay::delivery::exactly_once::{RowJournal, RowMark};
use crate::relay::error::Failure;
use crate::relay::poll::marking::{MarkOutcome, Marks, write_marks};
use crate::relay::poll::refused_marks::SentRow;
use crate::relay::poll::table::PolledTable;
use crate::source::poll::{RowHandle, TableMapping};

impl PollLoop<'_, '_> {
    /// Marks the delivered rows if `should_mark` is set, and reads and sends the next rows of the
    /// table with the given index.
    pub(super) async fn mark_and_send(
        &mut self,
        should_mark: bool,
        table_to_read: Option<usize>,
    ) -> Result<(), Failure> {
        let mut marks = if should_mark {
            self.take_marks()
        } else {
            Vec::new()
        };

        // The table leaves the list meanwhile, so that it can be borrowed together with the loop.
        let mut table = table_to_read.map(|index| self.tables.swap_remove(index));
        let outcome = self.run_concurrently(&mut marks, table.as_mut()).await;
        self.tables.extend(table);

        // This must also happen after an error, or the rows that were taken would never be marked.
        for marks in marks {
            self.on_marks_written(marks);
        }
        outcome
    }

    /// Returns whether any delivered rows belong to a table of which this instance has a share.
    pub(super) fn has_rows_to_mark(&self) -> bool {
        let has_rows = |table: &PolledTable| {
            self.unmarked.has_delivered(table.id()) || !self.due_retries(table).is_empty()
        };
        let mut tables = self.tables.iter();
        tables.any(|table| !table.share.is_empty() && has_rows(table))
    }

    /// Returns the rows whose refused marks must be tried again. That waits while rows are locked,
    /// because another refusal would end their transaction.
    fn due_retries(&self, table: &PolledTable) -> Vec<SentRow> {
        match self.unmarked.refused(table.id()) {
            Some(refused) if !self.marking.holds_locks() => {
                let has_backlog = !table.has_nothing_to_read();
                refused.due(clock::now(), has_backlog).cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Takes the rows to mark: one group for each table, and one for each row that is retried.
    fn take_marks(&mut self) -> Vec<Marks> {
        let mut marks = Vec::new();
        // Without a share, another instance has taken over and decides what is delivered.
        for table in self.tables.iter().filter(|table| !table.share.is_empty()) {
            let expects_failures = self.unmarked.refused(table.id()).is_some();
            let marks_of = |rows, is_retry| Marks {
                table: Arc::clone(&table.mapping),
                rows,
                is_retry,
                expects_failures,
                holds_keys: table.blocked.blocks_keys(),
                is_proven: table.has_marked,
                outcome: None,
            };

            let rows = self.unmarked.take_delivered(table.id());
            if !rows.is_empty() {
                marks.push(marks_of(rows, false));
            }
            for row in self.due_retries(table) {
                marks.push(marks_of(vec![row], true));
            }
        }
        marks
    }

    /// Writes the marks, and reads and sends the table's next rows. The marks come first, unless
    /// they may [overlap](Marking::Overlapping) with that.
    async fn run_concurrently(
        &mut self,
        marks: &mut [Marks],
        table: Option<&mut PolledTable>,
    ) -> Result<(), Failure> {
        let can_overlap = self.marking == Marking::Overlapping;
        let timeout = self.session.stall_timeout();
        let follows_read = can_overlap && table.is_some() && !marks.is_empty();

        let write = write_marks(self.session, marks, self.marking.holds_locks());
        let write = async {
            if follows_read {
                // This lets the read go out, so that it runs while the mark's statement is being built.
                tokio::task::yield_now().await;
            }
            write.await
        };
        let mut write = pin!(maybe_done(Box::pin(write)));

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

        // The marks are completed even if the send has failed, which avoids duplicates (rule R4).
        if can_overlap {
            let watched = self.health.watch_stall(timeout, write.as_mut());
            self.delivery.commit_during(watched).await?;
            write.take_output().transpose()?;
        }
        sent
    }

    /// Records for each row whether it was marked, was refused, or must be marked later.
    fn on_marks_written(&mut self, mut marks: Marks) {
        let id = marks.table.relation().id;
        let Some(mut outcome) = marks.outcome.take() else {
            // The write did not finish. A retried row is still among the refused ones.
            if !marks.is_retry {
                self.unmarked.restore_delivered(id, marks.rows);
            }
            return;
        };

        // A trial shows that its topic works, whether or not its row can be marked.
        let now = clock::now();
        let delivered = marks.rows.iter().map(|row| row.handle.id());
        if self.held_topics.on_delivered(id, delivered) {
            self.tables.iter_mut().for_each(|table| table.restart(now));
        }

        let mut marked = Vec::with_capacity(marks.rows.len());
        for (index, row) in marks.rows.into_iter().enumerate() {
            let refused = self.unmarked.refused_mut(id);
            match outcome.failures.remove(&index) {
                Some(failure) if marks.is_retry => {
                    refused.on_refused_again(row.handle.id(), failure, now);
                }
                Some(failure) => refused.add(row, failure, marks.holds_keys, now),
                None if marks.is_retry => {
                    let waiting = refused.release(&row);
                    self.unmarked.restore_delivered(id, waiting);
                    marked.push(row.handle);
                }
                // A row that follows a refused one with its key was left out of the write.
                None => marked.extend(refused.hold_back(row).map(|row| row.handle)),
            }
        }

        if !marked.is_empty() {
            self.on_marked(&marks.table, &marked, &outcome, marks.is_retry);
        }
    }

    /// Stops tracking rows that have been marked, or that another session has changed.
    fn on_marked(
        &mut self,
        table: &TableMapping,
        rows: &[RowHandle],
        outcome: &MarkOutcome,
        is_key_released: bool,
    ) {
        let id = table.relation().id;
        self.status.progress().on_progress();
        self.marking = self.marking.after_mark(outcome.count);
        self.unmarked.on_marked(id, rows);

        if let Some(journal) = self.delivery.journal::<RowJournal>() {
            let mark = if outcome.count >= rows.len() as u64 {
                RowMark::Made
            } else if outcome.count == 0 && !outcome.was_repeated {
                RowMark::Missed
            } else {
                RowMark::Uncertain
            };
            for row in rows {
                journal.on_marked(id, row.id(), mark);
            }
        }

        if let Some(table) = self.tables.iter_mut().find(|table| table.id() == id) {
            table.on_marked(rows, outcome);
            if is_key_released {
                table.restart(clock::now());
            }
        }
    }
}
