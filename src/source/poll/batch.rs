//! Types exchanged between the polling loop and a source.
//!
//! Each row has a handle, an identity and a version, which the loop can only compare. The version
//! is `xmin` on PostgreSQL, and a hash of the event's columns on SQL Server and Cosmos DB. A row
//! that has changed stays pending. A mark that would leave its row pending is rolled back and stops
//! delivery (rule R13).
//!
//! Row IDs are opaque to the loop, which can only compare and hash them.

mod number_set;

use std::borrow::Cow;
use std::convert::Infallible;
use std::sync::Arc;

use foldhash::HashSet;
use smallvec::SmallVec;

use super::HeldRows;
use crate::source::table::{FetchSize, StoredRow};
use number_set::NumberSet;

/// The end of a value in an encoded key. This byte never occurs in UTF-8.
const VALUE_TERMINATOR: u8 = 0xff;

/// The value of a row's unique key. It does not imply any order.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct RowId(RowKey);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum RowKey {
    /// An integer key needs no allocation, and sets of them compress into runs.
    Number(i64),
    /// Any other key, of one column or several, in an encoding that the source chooses.
    Encoded(Arc<[u8]>),
}

impl RowId {
    /// Creates the ID of a row whose key the source has encoded as these bytes.
    pub fn from_bytes(key: &[u8]) -> Self {
        Self(RowKey::Encoded(key.into()))
    }

    /// Creates the ID of a row from the text of its key columns.
    pub(in crate::source) fn from_values<'v>(values: impl IntoIterator<Item = &'v str>) -> Self {
        let Ok(id) = Self::try_from_values(values.into_iter().map(Ok::<_, Infallible>));
        id
    }

    pub(super) fn try_from_values<'v, E>(
        values: impl Iterator<Item = Result<&'v str, E>>,
    ) -> Result<Self, E> {
        let mut key = SmallVec::<[u8; 128]>::new();
        for value in values {
            key.extend_from_slice(value?.as_bytes());
            key.push(VALUE_TERMINATOR);
        }
        Ok(Self::from_bytes(&key))
    }

    /// Returns the text of each key column.
    pub(in crate::source) fn values(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let key = match &self.0 {
            RowKey::Number(_) => &[][..],
            RowKey::Encoded(key) => key,
        };
        let values = key.split_inclusive(|byte| *byte == VALUE_TERMINATOR);
        let values = values.filter_map(|value| value.strip_suffix(&[VALUE_TERMINATOR]));
        let values = values.map(String::from_utf8_lossy);
        values.chain(self.number().map(|number| number.to_string().into()))
    }

    pub(in crate::source) const fn from_number(number: i64) -> Self {
        Self(RowKey::Number(number))
    }

    pub(in crate::source) const fn number(&self) -> Option<i64> {
        match self.0 {
            RowKey::Number(number) => Some(number),
            RowKey::Encoded(_) => None,
        }
    }
}

/// A specific version of a row (rule R13). An ID alone is not enough: the row can be updated while
/// it is in flight, and its key can be reused after a sequence reset, a restore or a table swap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowHandle {
    id: RowId,
    /// A source-defined value that changes whenever the event may have changed.
    version: i64,
    location: u64,
}

impl RowHandle {
    pub(crate) const fn new(id: RowId, version: i64) -> Self {
        Self {
            id,
            version,
            location: 0,
        }
    }

    pub(super) fn at(self, location: u64) -> Self {
        Self { location, ..self }
    }

    /// Returns the source-defined place at which the row was stored. It speeds up the mark, but the
    /// row may have moved.
    pub(in crate::source) const fn location(&self) -> u64 {
        self.location
    }

    pub const fn id(&self) -> &RowId {
        &self.id
    }

    /// Returns the low half of the version. On PostgreSQL, that is the row's transaction ID.
    pub(crate) const fn short_version(&self) -> u32 {
        self.version as u32
    }

    pub(in crate::source) const fn version(&self) -> i64 {
        self.version
    }
}

/// A pending row.
pub struct PolledRow {
    pub handle: RowHandle,
    /// The value of each column of the table; NULL for columns that are not read.
    pub values: StoredRow,
}

impl PolledRow {
    pub(in crate::source) const fn new(handle: RowHandle, values: StoredRow) -> Self {
        Self { handle, values }
    }

    pub const fn id(&self) -> &RowId {
        self.handle.id()
    }
}

/// A set of rows of one table.
#[derive(Debug, Default)]
pub struct RowSet {
    numbers: NumberSet,
    encoded: HashSet<Arc<[u8]>>,
}

impl RowSet {
    pub fn insert(&mut self, row: &RowId) {
        match &row.0 {
            RowKey::Number(number) => self.numbers.insert(*number),
            RowKey::Encoded(key) => drop(self.encoded.insert(Arc::clone(key))),
        }
    }

    pub(crate) fn remove(&mut self, row: &RowId) {
        match &row.0 {
            RowKey::Number(number) => self.numbers.remove(*number),
            RowKey::Encoded(key) => drop(self.encoded.remove(key)),
        }
    }

    pub(crate) fn contains(&self, row: &RowId) -> bool {
        match &row.0 {
            RowKey::Number(number) => self.numbers.contains(*number),
            RowKey::Encoded(key) => self.encoded.contains(key),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.numbers.len() + self.encoded.len()
    }

    /// Returns the rows whose key is not a number.
    pub(in crate::source) fn encoded_ids(&self) -> impl Iterator<Item = RowId> {
        let keys = self.encoded.iter();
        keys.map(|key| RowId(RowKey::Encoded(Arc::clone(key))))
    }

    /// Returns the first and last number of each run of at least `min` consecutive numbers.
    pub(super) fn runs(&self, min: u64) -> impl Iterator<Item = (i64, i64)> {
        self.numbers.runs_with_min_len(min)
    }
}

/// A request for the oldest pending rows, with exclusions.
pub struct ReadRequest<'r> {
    /// The number of rows that the loop has capacity for.
    pub limit: usize,
    /// The size at which the batch ends. The row that reaches it is included.
    pub max_bytes: usize,
    /// Rows that were returned before and are not marked yet.
    pub in_flight: &'r RowSet,
    /// Rejected rows that are waiting to be retried.
    pub blocked_rows: Vec<&'r RowId>,
    /// Keys that are blocked by a rejected or dead row.
    pub blocked_keys: Vec<&'r str>,
    pub held: HeldRows<'r>,
}

impl<'r> ReadRequest<'r> {
    /// Creates a request with no blocked rows or keys.
    pub fn new(limit: usize, in_flight: &'r RowSet) -> Self {
        Self {
            limit,
            max_bytes: FetchSize::MAX_BYTES,
            in_flight,
            blocked_rows: Vec::new(),
            blocked_keys: Vec::new(),
            held: HeldRows::default(),
        }
    }
}

/// The result of a read.
pub enum Batch {
    Rows {
        /// The rows, in delivery order.
        rows: Vec<PolledRow>,
        /// Whether an immediate second read may return more rows.
        has_more: bool,
    },
    /// A row changed since an earlier read. The caller waits until nothing is in flight, then
    /// resets the cursor.
    Stale,
}

/// The rejection of a row's event.
#[derive(Debug, Clone, Copy)]
pub struct Rejection<'r> {
    pub reason: &'r str,
    /// The number of times that this process saw the row rejected, including this one. Row states
    /// configured as SQL use it, because the table's own count may include other workers' attempts.
    pub count: i32,
}

/// Whether retention deletes expired rows, or only counts them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purge {
    Count,
    Delete,
}

/// The result of purging one page of rows.
#[derive(Debug, Default)]
pub struct PurgedPage {
    /// The row after which the next page starts; `None` at the end of a pass.
    pub resume_after: Option<RowId>,
    /// The number of rows deleted or counted.
    pub rows: u64,
}
