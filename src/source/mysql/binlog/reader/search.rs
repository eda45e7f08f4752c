//! Finds outcomes on a second connection, when the assembler cannot hold its rows any longer.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::assembler::Assembler;
use crate::source::mysql::binlog::event::{BinlogEvent, Body};
use crate::source::mysql::binlog::lookahead::{Lookahead, LookaheadProgress};
use crate::source::mysql::binlog::position::TransactionMark;
use crate::source::mysql::binlog::transaction::{
    BinlogTransaction, Ending, Outcome, is_boundary, to_statement,
};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;

/// The shortest and the longest pause before the log is searched again for an XA decision.
const XA_PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(1));

/// The search for outcomes, which for prepared transactions can be still to come.
pub(super) struct OutcomeSearch {
    lookahead: Lookahead,
    finder: OutcomeFinder,
    /// The time at which the end of the log was first reached.
    waiting_since: Option<Instant>,
    next_read: Instant,
}

/// Finds the outcomes of the assembler's prepared transactions or, if it has none, that of its open
/// one. The events must start with the transaction that its need names.
#[derive(Default)]
pub(super) struct OutcomeFinder {
    transaction: Option<BinlogTransaction>,
    /// Whether the first transaction's `XA PREPARE` has been passed.
    is_prepared: bool,
}

impl OutcomeSearch {
    pub(super) fn new(assembler: &Assembler, first: TransactionMark) -> Self {
        let prepared = assembler.output.last_prepared();
        let position = prepared.map_or(assembler.position(), |prepared| &prepared.position);
        Self {
            lookahead: Lookahead::new(position, first),
            finder: OutcomeFinder::default(),
            waiting_since: None,
            next_read: Instant::now(),
        }
    }

    /// Returns whether the log has been read to its end without an answer.
    pub(super) const fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    /// Searches until the deadline, and passes what it finds to the assembler.
    pub(super) async fn advance(
        &mut self,
        assembler: &mut Assembler,
        options: &MySqlOptions,
        deadline: Instant,
    ) -> Result<(), MySqlError> {
        if self.next_read > Instant::now() {
            sleep_until(self.next_read.min(deadline)).await;
            return Ok(());
        }

        let visit = |_: &str, event: &BinlogEvent<'_>| self.finder.visit(event, assembler);
        let progress = self.lookahead.read(options, deadline, visit).await?;
        match progress {
            LookaheadProgress::Found | LookaheadProgress::Unfinished => {}
            LookaheadProgress::Damaged if assembler.output.first_prepared().is_some() => {
                assembler.output.abandon_undecided();
            }
            LookaheadProgress::Damaged => assembler.on_outcome(Outcome::Unfinished),
            LookaheadProgress::EndOfLog => {
                let now = Instant::now();
                let waited = now - *self.waiting_since.get_or_insert(now);
                self.next_read = now + (waited / 2).clamp(XA_PAUSES.0, XA_PAUSES.1);
            }
        }
        Ok(())
    }
}

impl OutcomeFinder {
    /// Returns whether the search is complete.
    pub(super) fn visit(&mut self, event: &BinlogEvent<'_>, assembler: &mut Assembler) -> bool {
        if assembler.output.first_prepared().is_some() {
            if !self.is_prepared {
                self.is_prepared = matches!(event.body, Body::XaPrepare { .. });
            } else if let Some(statement) = to_statement(&event.body) {
                assembler.output.decide(&statement);
            }
            return assembler.output.first_prepared().is_none();
        }

        let Some(outcome) = self.follow_open_transaction(event) else {
            return false;
        };
        assembler.on_outcome(outcome);
        true
    }

    fn follow_open_transaction(&mut self, event: &BinlogEvent<'_>) -> Option<Outcome> {
        if !self.is_prepared && self.transaction.is_some() && is_boundary(&event.body) {
            return Some(Outcome::Unfinished);
        }

        let statement = to_statement(&event.body);
        let transaction = self
            .transaction
            .get_or_insert_with(|| BinlogTransaction::new(event));
        if !self.is_prepared {
            match transaction.advance(event, statement.as_ref())? {
                Ending::Decided(outcome) => return Some(outcome),
                Ending::Prepared => self.is_prepared = true,
            }
        }
        transaction.decide(&statement?)
    }
}
