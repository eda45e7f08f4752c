//! Holds a transaction's events until its commit, so that they have the committed values.
//!
//! An application can insert a row and complete it with an update, for example once the database has
//! generated an ID that the payload needs. The update is applied to the held insert, which keeps its
//! place. Everything after that insert is held too, so a loop sees the same changes in the same order
//! as without a hold, only later, and resumes by the same counts (rules R3 and R4).
//!
//! A large transaction's oldest changes are released early (rule R5). Delivery then stops rather than
//! send an insert that still lacks its payload, or ignore a change to an event that has left and is
//! still remembered.

use std::collections::VecDeque;
use std::hash::{BuildHasher, Hash, Hasher};
use std::iter::once;

use foldhash::HashMap;
use foldhash::quality::RandomState;

use crate::config::DeliveryOptions;
use crate::model::{RelationId, Row, Value};
use crate::relay::error::Failure;
use crate::source::table::StoredRow;
use crate::translate::{Event, EventRow, EventTranslator};

/// An estimate of the memory that a held change takes besides its values.
const ENTRY_BYTES: usize = 192;
/// An estimate of the memory that remembering a released event takes.
const RELEASED_BYTES: usize = 96;
/// The number of changes for which room is kept between transactions.
const RETAINED_ENTRIES: usize = 1024;

const RAISE_LIMIT: &str = "raise max.queue.size.in.bytes, and also outboxd.memory.budget.bytes if that is \
    set or this is a worker, and restart outboxd";

/// A change as its log has delivered it.
pub(crate) trait HeldChange {
    /// Returns the table, if the change has one.
    fn relation(&self) -> Option<RelationId>;

    /// Returns the row that the change adds to its table, or gives a new key.
    fn new_row(&self) -> Option<Row<'_>>;

    /// Replaces the values of that row.
    fn replace_row(&mut self, row: StoredRow);

    /// Returns the size of its values in bytes.
    fn size(&self) -> usize;
}

/// The changes that are to leave the hold.
#[derive(Clone, Copy)]
pub(crate) enum Release {
    /// Those that exceed these limits.
    Excess(DeliveryOptions),
    /// All, although the transaction goes on.
    Early,
    /// All, because the transaction has ended.
    Commit,
}

/// The unsent changes of the open transaction, in the order of the log.
pub(crate) struct TransactionHold<C> {
    changes: VecDeque<C>,
    bytes: usize,
    /// The number of the first held change, counted from the transaction's start.
    first: usize,
    /// The numbers of the held rows with each identity's hash. Only an update fills this, so that an
    /// ordinary transaction does no hashing.
    index: HashMap<u64, Vec<usize>>,
    /// The number of the first change that is not in the index.
    indexed: usize,
    /// The hashes of the identity and of each used value of the events that were released early.
    released: HashMap<u64, Box<[u64]>>,
    hasher: RandomState,
}

impl<C> Default for TransactionHold<C> {
    fn default() -> Self {
        Self {
            changes: VecDeque::new(),
            bytes: 0,
            first: 0,
            index: HashMap::default(),
            indexed: 0,
            released: HashMap::default(),
            hasher: RandomState::default(),
        }
    }
}

/// The hashes by which a row is recognised.
#[derive(Clone, Copy)]
struct RowHasher<'h> {
    state: &'h RandomState,
    translator: &'h EventTranslator,
}

impl RowHasher<'_> {
    /// Returns `None` if the row is not from a routed outbox.
    fn identity(self, relation: RelationId, row: &Row<'_>) -> Option<u64> {
        let columns = self.translator.row_identity(relation)?;
        Some(self.hash(relation, row, columns.iter().copied()))
    }

    /// Returns the columns from which the row's record is built.
    fn used_columns(self, relation: RelationId, row: &Row<'_>) -> Vec<usize> {
        let plan = self.translator.plan(relation);
        let is_used = |index: &usize| plan.is_some_and(|plan| plan.uses_column(*index));
        (0..row.len()).filter(is_used).collect()
    }

    /// Hashes each used value separately, because an update can omit any of them.
    fn content(self, relation: RelationId, row: &Row<'_>) -> Box<[u64]> {
        let columns = self.used_columns(relation, row).into_iter();
        columns
            .map(|index| self.hash(relation, row, once(index)))
            .collect()
    }

    /// Returns whether an update keeps the values that have this [content](Self::content).
    fn keeps(self, content: &[u64], relation: RelationId, update: &Row<'_>) -> bool {
        let columns = self.used_columns(relation, update);
        columns.into_iter().zip(content).all(|(index, former)| {
            update.get(index) == Some(Value::Unchanged)
                || self.hash(relation, update, once(index)) == *former
        })
    }

    fn hash(
        self,
        relation: RelationId,
        row: &Row<'_>,
        columns: impl Iterator<Item = usize>,
    ) -> u64 {
        let mut hasher = self.state.build_hasher();
        relation.hash(&mut hasher);
        for value in columns.filter_map(|index| row.get(index)) {
            std::mem::discriminant(&value).hash(&mut hasher);
            if let Value::Text(text) = value {
                text.hash(&mut hasher);
            }
        }
        hasher.finish()
    }
}

impl<C: HeldChange> TransactionHold<C> {
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns an estimate of the memory in use, which counts against the limit on bytes in flight.
    pub(crate) fn size(&self) -> usize {
        self.bytes + self.released.len() * RELEASED_BYTES
    }

    pub(crate) fn has_changes_of(&self, relation: RelationId) -> bool {
        let mut changes = self.changes.iter();
        changes.any(|change| change.relation() == Some(relation))
    }

    pub(crate) fn push(&mut self, change: C) {
        self.bytes += change.size() + ENTRY_BYTES;
        self.changes.push_back(change);
    }

    /// Applies an update to its row's event. Returns `false` if another transaction wrote that event,
    /// or it is no longer remembered. `before` needs only the row's identity.
    ///
    /// # Errors
    /// Fails if the update changes an event that was released early.
    pub(crate) fn apply_update(
        &mut self,
        relation: RelationId,
        before: &Row<'_>,
        after: &Row<'_>,
        translator: &EventTranslator,
    ) -> Result<bool, Failure> {
        self.extend_index(translator);
        let hasher = RowHasher {
            state: &self.hasher,
            translator,
        };
        let Some(identity) = hasher.identity(relation, before) else {
            return Ok(false);
        };

        // The latest row with this identity is the one that exists. Any earlier one was deleted.
        if let Some(number) = self.index.get_mut(&identity).and_then(Vec::pop)
            && let Some(change) = self.changes.get_mut(number - self.first)
            && let Some(updated) = change.new_row().map(|row| StoredRow::merge(&row, after))
        {
            let updated = updated?;
            let new_identity = hasher.identity(relation, &updated.to_row()?);
            let numbers = self.index.entry(new_identity.unwrap_or(identity));
            numbers.or_default().push(number);

            self.bytes -= change.size();
            change.replace_row(updated);
            self.bytes += change.size();
            return Ok(true);
        }

        let after = after.reborrow().with_values_from(&before.reborrow());
        match self.released.remove(&identity) {
            None => Ok(false),
            Some(content) if hasher.keeps(&content, relation, &after) => {
                let new_identity = hasher.identity(relation, &after).unwrap_or(identity);
                self.released.insert(new_identity, content);
                Ok(true)
            }
            Some(_) => Err(Failure::Uncommitted(format!(
                "{} was updated in a transaction that is too large to hold until its commit, and may \
                 have been sent without that update; to send the committed values, {RAISE_LIMIT}; to \
                 keep what was sent, set skipped.operations=u",
                describe(relation, after, translator)
            ))),
        }
    }

    fn extend_index(&mut self, translator: &EventTranslator) {
        let hasher = RowHasher {
            state: &self.hasher,
            translator,
        };
        let start = self.indexed.max(self.first);
        for (number, change) in (start..).zip(self.changes.range(start - self.first..)) {
            if let Some((relation, row)) = change.relation().zip(change.new_row())
                && let Some(identity) = hasher.identity(relation, &row)
            {
                self.index.entry(identity).or_default().push(number);
            }
        }
        self.indexed = self.first + self.changes.len();
    }

    /// Returns the oldest change, if it is among those to release. The caller repeats this until it
    /// gets `None`.
    ///
    /// # Errors
    /// Fails if an insert without a payload can be held no longer.
    pub(crate) fn pop(
        &mut self,
        release: Release,
        translator: &EventTranslator,
    ) -> Result<Option<C>, Failure> {
        let is_due = match release {
            Release::Excess(limits) if self.bytes <= limits.max_read_bytes() => false,
            Release::Excess(_) | Release::Early => self.release_first_early(release, translator)?,
            Release::Commit if self.changes.is_empty() => {
                self.end_transaction();
                false
            }
            Release::Commit => true,
        };
        let Some(change) = self.changes.pop_front_if(|_| is_due) else {
            return Ok(None);
        };

        self.bytes -= change.size() + ENTRY_BYTES;
        self.first += 1;
        Ok(Some(change))
    }

    /// Returns whether the oldest change can leave before the commit, and if so remembers its event.
    fn release_first_early(
        &mut self,
        release: Release,
        translator: &EventTranslator,
    ) -> Result<bool, Failure> {
        let hasher = RowHasher {
            state: &self.hasher,
            translator,
        };
        let first = self.changes.front();
        let Some((relation, row)) = first.and_then(|first| first.relation().zip(first.new_row()))
        else {
            return Ok(true);
        };
        let Some(identity) = hasher.identity(relation, &row) else {
            return Ok(true);
        };

        if translator.lacks_payload(relation, &row) {
            let reason = match release {
                Release::Excess(limits) if self.bytes <= limits.max_queue_bytes => {
                    return Ok(false);
                }
                Release::Excess(_) => {
                    format!("is too large to hold until its commit; {RAISE_LIMIT}")
                }
                Release::Early | Release::Commit => "alters a table before its commit".to_owned(),
            };
            return Err(Failure::Uncommitted(format!(
                "{} has no payload yet, and its transaction {reason}; to send every insert as it \
                 was written, and this one as a tombstone, set skipped.operations=u",
                describe(relation, row, translator)
            )));
        }

        if let Some(numbers) = self.index.get_mut(&identity) {
            numbers.retain(|number| *number != self.first);
            if numbers.is_empty() {
                self.index.remove(&identity);
            }
        }

        let is_full = matches!(release, Release::Excess(limits)
            if self.released.len() * RELEASED_BYTES >= limits.max_read_bytes());
        if !is_full {
            self.released
                .insert(identity, hasher.content(relation, &row));
        }
        Ok(true)
    }

    fn end_transaction(&mut self) {
        self.changes.shrink_to(RETAINED_ENTRIES);
        self.first = 0;

        if std::mem::take(&mut self.indexed) > 0 || self.released.capacity() > 0 {
            self.index = HashMap::default();
            self.released = HashMap::default();
        }
    }
}

/// Names a row's event, as the subject of a sentence.
fn describe(relation: RelationId, row: Row<'_>, translator: &EventTranslator) -> String {
    match translator.identify(&Event::Row(EventRow::inserted(relation, row))) {
        Some((id, outbox)) => format!("event {id} from {outbox}"),
        None => "an event".to_owned(),
    }
}
