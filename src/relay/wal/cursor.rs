//! Follows a stream's transactions, to give each event its position and origin.

use std::sync::Arc;

use crate::model::{Begin, Lsn};
use crate::translate::{Position, ReplicationOrigin};

/// The place in the stream of one connection.
#[derive(Default)]
pub(super) struct StreamCursor {
    /// The position of the next event, while a transaction is open.
    position: Option<Position>,
    origin: Option<Arc<ReplicationOrigin>>,
    previous_end: Option<Lsn>,
}

impl StreamCursor {
    pub(super) const fn position(&self) -> Option<Position> {
        self.position
    }

    pub(super) fn transaction(&self) -> Option<Begin> {
        self.position.as_ref().map(|position| position.begin)
    }

    pub(super) fn origin(&self) -> Option<Arc<ReplicationOrigin>> {
        self.origin.clone()
    }

    pub(super) const fn begin(&mut self, begin: Begin) {
        self.position = Some(Position {
            previous_end: self.previous_end,
            ..Position::at_begin(begin)
        });
    }

    pub(super) fn set_origin(&mut self, name: &str, lsn: Lsn) {
        let name = name.to_owned();
        self.origin = Some(Arc::new(ReplicationOrigin { name, lsn }));
    }

    /// Moves to the row whose WAL record is at this position.
    pub(super) const fn move_to_row(&mut self, lsn: Lsn) {
        if let Some(position) = &mut self.position {
            position.lsn = lsn;
        }
    }

    /// Moves on to the transaction's next event.
    pub(super) const fn count_event(&mut self) {
        if let Some(position) = &mut self.position {
            position.sequence += 1;
        }
    }

    pub(super) fn commit(&mut self, end: Lsn) {
        self.position = None;
        self.origin = None;
        self.previous_end = Some(end);
    }
}
