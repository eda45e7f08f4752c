//! Turns the binlog's events into changes.
//!
//! - `assembler` is the state machine. It is a function of the events, and asks for what they lack.
//! - `maps` remembers what each table ID stands for.
//! - `migrations` lists the changes to tables in the log ahead.
//! - `naming` answers the assembler's questions about columns, from the catalog and the log ahead.
//! - `output` withholds the changes that follow an undecided XA transaction.
//! - `reports` words the stops, the suspicions and the warnings.
//! - `search` answers the assembler's questions about outcomes, from the log ahead.

mod assembler;
mod maps;
mod migrations;
mod naming;
mod output;
mod reports;
mod search;
#[cfg(test)]
pub(super) mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::columns::Outboxes;
use super::position::{BinlogPosition, TransactionMark};
use super::resume::Located;
use super::server::LogEnd;
use super::source::BinlogSource;
use super::stream::EventStream;
use crate::model::{LogEnds, Problem, TableName, scale_interval};
use crate::source::DatabaseError;
use crate::source::changes::{ChangeBatch, ChangeContext, Result};
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;
use assembler::{Assembler, Need};
use naming::ColumnNamer;
use reports::describe_undecided;
use search::OutcomeSearch;

/// The time after which a read that waits for the server returns, so that the loop can attend to
/// acknowledgements and to its claim.
const TIME_SLICE: Duration = Duration::from_millis(50);
/// The size of a read that suggests a backlog, and the time for which its next part is awaited.
const BACKLOG_BYTES: u64 = 16 * 1024;
const BACKLOG_WAIT: Duration = Duration::from_millis(1);
/// The time for which a prepared XA transaction may stay undecided before that is reported.
const XA_PATIENCE: Duration = Duration::from_secs(30);

/// Reads the changes after a position from a stream that starts there.
pub(crate) struct BinlogReader {
    stream: EventStream,
    assembler: Assembler,
    naming: ColumnNamer,
    search: Option<Box<OutcomeSearch>>,
    /// The XA transaction whose decision was last awaited, and since when.
    undecided: Option<(TransactionMark, Instant)>,
    /// The problem of that transaction, while its decision is overdue.
    holdup: Option<Problem>,
    /// See [`Self::report_visible_at`].
    visible: Option<(LogEnd, Vec<TableName>)>,
    /// The ends of the log that the session has observed, and that reading has not reached.
    pub(super) log_ends: LogEnds<LogEnd>,
    /// Whether the stream can be read without waiting.
    is_ready: bool,
    /// Whether the caller waits for new changes, instead of reading to the end of the log.
    is_awaited: bool,
    /// The error that follows the changes that were returned last.
    error: Option<DatabaseError>,
}

impl BinlogReader {
    /// Takes over a stream. `connection` is to the same server, and serves for the catalog.
    pub(super) async fn open(
        source: &BinlogSource,
        connection: Arc<Connection>,
        start: &Located,
        stream: EventStream,
        max_bytes: usize,
    ) -> Result<Self> {
        let (outboxes, _) = Outboxes::read(&connection, &source.options).await?;
        let (table, names) = (source.position_table.as_ref(), source.column_names.clone());
        let mut assembler =
            Assembler::new(start.position.clone(), outboxes, table, names, max_bytes);
        if start.suspicion.is_none() {
            assembler.suspect_repeats();
        }

        Ok(Self {
            stream,
            assembler,
            naming: ColumnNamer::new(source.options.clone(), connection),
            search: None,
            undecided: None,
            holdup: None,
            visible: None,
            log_ends: LogEnds::default(),
            is_ready: false,
            is_awaited: false,
            error: None,
        })
    }

    pub(crate) const fn limit_batches(&mut self, max_bytes: usize) {
        // A higher limit would withdraw the question that a running search is answering.
        if self.search.is_none() {
            self.assembler.limit_batches(max_bytes);
        }
    }

    /// Returns the end of the last complete transaction, in the file that is being read.
    pub(crate) const fn position(&self) -> &BinlogPosition {
        self.assembler.position()
    }

    /// Reports the outboxes that were visible before `end` was read, once reading has come that far.
    /// It has then passed the creation of any that is new. An earlier report is not postponed.
    pub(super) fn report_visible_at(&mut self, end: LogEnd, outboxes: Vec<TableName>) {
        self.visible.get_or_insert((end, outboxes));
    }

    pub(super) const fn table_changes(&self) -> u64 {
        self.assembler.table_changes
    }

    pub(crate) fn holdup(&self) -> Option<Problem> {
        self.holdup.clone()
    }

    /// Returns the obstacle for the part of the log between [`Self::position`] and `next`, which
    /// the server has failed to send. The reader must then be replaced.
    pub(crate) fn report_damage(&mut self, next: &BinlogPosition) -> ChangeBatch {
        self.assembler.on_damage(next);
        ChangeBatch {
            has_more: true,
            ..self.assembler.take_batch()
        }
    }

    /// Waits until [`Self::read`] may have something to do. Cancel-safe.
    pub(crate) async fn readable(&mut self) {
        self.is_awaited = true;
        self.wait_for_input().await;
    }

    async fn wait_for_input(&mut self) {
        if self.is_ready || self.error.is_some() || self.assembler.need().is_some() {
            return;
        }
        self.error = self.stream.readable().await.err().map(Into::into);
        self.is_ready = true;
    }

    /// Returns the next changes. An error comes only after all changes that precede it (rule R6).
    ///
    /// For a caller that waits with [`Self::readable`], `has_more` means that input has arrived, so
    /// that the last events are never kept back for it. For any other, it lasts until the log ends.
    pub(crate) async fn read(&mut self, context: &mut dyn ChangeContext) -> Result<ChangeBatch> {
        // Without a prior wait, a command that reads to the end would spin.
        if !self.is_ready {
            timeout(TIME_SLICE, self.wait_for_input()).await.ok();
        }
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        // A need is met only here, when all earlier changes have been returned. They may depend on
        // the definition that it replaces, and should not wait for it.
        if let Some(need) = self.assembler.need() {
            Box::pin(self.meet(need, context)).await?;
        }
        match self.pass_events() {
            Ok(..BACKLOG_BYTES) => {}
            Ok(_) => drop(timeout(BACKLOG_WAIT, self.wait_for_input()).await),
            Err(error) => self.error = Some(error),
        }
        self.watch_undecided();

        let position = self.assembler.position();
        self.log_ends
            .pass(|end| end.compare(position.file(), position.offset()).is_le());
        self.visible.take_if(|(end, outboxes)| {
            let position = self.assembler.position();
            end.compare(position.file(), position.offset()).is_le()
                && self.assembler.report_visible(outboxes)
        });

        let mut batch = self.assembler.take_batch();
        let is_held_up = self.error.is_some() || self.assembler.need().is_some();
        batch.has_more = match self.is_awaited {
            true => self.is_ready && !is_held_up,
            false => !self.stream.is_at_end() || is_held_up,
        };
        Ok(batch)
    }

    /// Passes the events that have arrived, and returns roughly their size. The stream limits that,
    /// and so the time.
    fn pass_events(&mut self) -> Result<u64> {
        let mut bytes = 0_u64;
        while self.assembler.wants_events() {
            let filter = |kind, table_id| self.assembler.on_large_rows(kind, table_id);
            let Some(event) = self.stream.try_next(filter)? else {
                self.is_ready = false;
                break;
            };
            bytes = bytes.saturating_add(event.end.saturating_sub(event.start));
            self.assembler.on_event(&event)?;
        }

        if self.stream.is_at_end() {
            self.assembler.on_end_of_stream();
        }
        Ok(bytes)
    }

    /// Reports an XA transaction that stays undecided. Delivery waits for it, and a command fails.
    fn watch_undecided(&mut self) {
        self.holdup = None;
        let is_search_waiting = self
            .search
            .as_deref()
            .is_some_and(OutcomeSearch::is_waiting);
        let (position, mark) = match (
            self.assembler.output.first_prepared(),
            self.assembler.need(),
        ) {
            (Some(first), _) => (&first.position, first.transaction.mark),
            (None, Some(Need::Outcome(mark))) if is_search_waiting => {
                (self.assembler.position(), mark)
            }
            _ => return,
        };

        self.undecided.take_if(|(awaited, _)| *awaited != mark);
        let (_, since) = self.undecided.get_or_insert_with(|| (mark, Instant::now()));
        if since.elapsed() < scale_interval(XA_PATIENCE) {
            return;
        }

        let problem = describe_undecided(&position.transaction_at(mark.start));
        if is_search_waiting && self.is_awaited {
            // Nothing reads the stream during a search, which can block commits (rule R11).
            self.stream
                .close("outboxd closed it while it waited for an XA transaction");
        } else if is_search_waiting {
            self.error = Some(MySqlError::NotYet(problem.to_string()).into());
        }
        self.holdup = Some(problem);
    }

    /// Works on the assembler's question for one slice of time.
    async fn meet(&mut self, need: Need, context: &mut dyn ChangeContext) -> Result<()> {
        let deadline = Instant::now() + TIME_SLICE;
        match need {
            Need::Columns => {
                let assembler = &mut self.assembler;
                self.naming.advance(assembler, context, deadline).await
            }
            Need::Outcome(transaction) => {
                let start = || Box::new(OutcomeSearch::new(&self.assembler, transaction));
                let search = self.search.get_or_insert_with(start);
                search
                    .advance(&mut self.assembler, self.naming.options(), deadline)
                    .await?;

                if self.assembler.need() != Some(need) {
                    self.search = None;
                }
                Ok(())
            }
        }
    }
}
