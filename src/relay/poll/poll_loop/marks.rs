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
use crate::relay::delivery::exactly_once::RowJournal;
use crate::relay::error::Failure;
use crate::relay::poll::marking::{MarkOutcome, Marks, write_marks};
use crate::relay::poll::refused_marks::SentRow;
use crate::relay::poll::table::PolledTable;
use crate::source::poll::{RowHandle, TableMapping};

impl PollLoop<'_, '_> {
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
        let refused = self.unmarked.refused(table.id());
        let refused = refused.filter(|_| !self.marking.holds_locks()).into_iter();
        let has_backlog = !table.has_nothing_to_read();
        let rows = refused.flat_map(|refused| refused.due(clock::now(), has_backlog));
        rows.cloned().collect()
    }

    /// Marks the delivered rows if `should_mark` is set, and reads and sends the next rows of the
    /// table with index `next`.
    pub(super) async fn mark_and_send(
        &mut self,
        should_mark: bool,
        next: Option<usize>,
    ) -> Result<(), Failure> {
        let mut marks = if should_mark {
            self.take_marks()
        } else {
            Vec::new()
        };

        let mut table = next.map(|index| self.tables.swap_remove(index));
        let outcome = self.run_concurrently(&mut marks, table.as_mut()).await;
        self.tables.extend(table);

        for marks in marks {
            self.on_marks_written(marks);
        }
        outcome
    }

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
            marks.extend((!rows.is_empty()).then(|| marks_of(rows, false)));
            let retries = self.due_retries(table).into_iter();
            marks.extend(retries.map(|row| marks_of(vec![row], true)));
        }
        marks
    }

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
        let unmarked = self.unmarked.exclusions(table.id());
        let read = table.read(self.session, limit, unmarked, self.held_topics);
        let read = self.health.watch_stall(self.session.stall_timeout(), read);
        let rows = self.delivery.commit_during(read).await??;
        if table.share.locks_rows() {
            self.marking = Marking::Locked;
        }
        self.send_all(table, rows).await
    }

    fn on_marks_written(&mut self, mut marks: Marks) {
        let id = marks.table.relation().id;
        let Some(mut outcome) = marks.outcome.take() else {
            if !marks.is_retry {
                self.unmarked.restore_delivered(id, marks.rows);
            }
            return;
        };

        // A trial shows that its topic works, whether or not its row can be marked.
        let now = clock::now();
        if self
            .held_topics
            .on_delivered(id, marks.rows.iter().map(|row| row.handle.id()))
        {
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
                None => marked.extend(refused.hold_back(row).map(|row| row.handle)),
            }
        }

        if !marked.is_empty() {
            self.on_marked(&marks.table, &marked, &outcome, marks.is_retry);
        }
    }

    fn on_marked(
        &mut self,
        table: &TableMapping,
        rows: &[RowHandle],
        outcome: &MarkOutcome,
        is_key_released: bool,
    ) {
        let id = table.relation().id;
        *self.has_marked = true;
        self.first_delivery.on_marked(table, rows);
        self.marking = self.marking.after_mark(outcome.count);
        self.unmarked.on_marked(id, rows);

        if let Some(journal) = self.delivery.journal::<RowJournal>() {
            let has_missed = outcome.count < rows.len() as u64;
            for row in rows {
                journal.on_marked(id, row.id(), has_missed);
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
