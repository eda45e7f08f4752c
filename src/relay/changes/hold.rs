//! Passes a change log's entries through the hold that applies a transaction's own updates.

use std::vec;

use crate::config::DeliveryOptions;
use crate::model::{RelationId, Row};
use crate::relay::error::Failure;
use crate::relay::event::{HeldChange, Release, TransactionHold};
use crate::source::changes::Change;
use crate::source::table::StoredRow;
use crate::translate::EventTranslator;

/// The entries of one reading of the log that have been received, but not yet handled.
#[derive(Default)]
pub(super) struct ChangeHold {
    received: vec::IntoIter<Change>,
    hold: TransactionHold<HeldInsert>,
}

struct HeldInsert {
    relation: RelationId,
    row: StoredRow,
}

impl HeldChange for HeldInsert {
    fn relation(&self) -> Option<RelationId> {
        Some(self.relation)
    }

    fn new_row(&self) -> Option<Row<'_>> {
        // An invalid row fails when it is sent.
        self.row.to_row().ok()
    }

    fn replace_row(&mut self, row: StoredRow) {
        self.row.replace_values(row);
    }

    fn size(&self) -> usize {
        self.row.size()
    }
}

impl ChangeHold {
    /// See [`TransactionHold::size`].
    pub(super) fn size(&self) -> usize {
        self.hold.size()
    }

    /// Takes a batch, once [`Self::next_change`] has exhausted the previous one.
    pub(super) fn receive(&mut self, changes: Vec<Change>) {
        self.received = changes.into_iter();
    }

    /// Returns the next entry to handle, which is never an update, or `None` if that needs another batch.
    ///
    /// # Errors
    /// Fails if an event would not have its committed values. All earlier entries have been returned.
    pub(super) fn next_change(
        &mut self,
        translator: &EventTranslator,
        limits: DeliveryOptions,
    ) -> Result<Option<Change>, Failure> {
        if !translator.applies_updates() {
            return Ok(self.received.next());
        }

        loop {
            let release = match self.received.as_slice().first() {
                Some(Change::End(_)) => Release::Commit,
                _ => Release::Excess(limits),
            };
            if let Some(HeldInsert { relation, row }) = self.hold.pop(release, translator)? {
                return Ok(Some(Change::Insert(relation, row)));
            }

            match self.received.next() {
                Some(Change::Insert(relation, row)) => {
                    let has_new_key = row.old_key()?.is_some();
                    if !(has_new_key && self.apply_update(relation, &row, translator)?) {
                        self.hold.push(HeldInsert { relation, row });
                    }
                }
                Some(Change::Update(relation, row)) => {
                    self.apply_update(relation, &row, translator)?;
                }
                other => return Ok(other),
            }
        }
    }

    fn apply_update(
        &mut self,
        relation: RelationId,
        row: &StoredRow,
        translator: &EventTranslator,
    ) -> Result<bool, Failure> {
        let after = row.to_row()?;
        let old_key = row.old_key()?;
        let before = old_key.as_ref().unwrap_or(&after);
        self.hold.apply_update(relation, before, &after, translator)
    }
}
