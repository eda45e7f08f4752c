//! The rows of the polled tables that make statements fail.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::model::ErrorClass;
use crate::source::memory::MemorySource;
use crate::source::poll::{RowId, TableMapping};
use crate::source::{DatabaseError, RowFailure};

pub(super) const KEY: &str = "outboxd.message.key";
pub(super) const HEADER: &str = "outboxd.message.header.tenant";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::simulation) enum RowFault {
    Locked,
    Refused,
    Key,
    Header,
}

impl RowFault {
    /// Returns the option whose expression fails, unless the fault concerns writes.
    const fn option(self) -> Option<&'static str> {
        match self {
            Self::Key => Some(KEY),
            Self::Header => Some(HEADER),
            Self::Locked | Self::Refused => None,
        }
    }

    fn to_error(self) -> DatabaseError {
        let (class, failure) = match self {
            Self::Locked => (ErrorClass::Retry, RowFailure::Locked),
            _ => (ErrorClass::Fatal, RowFailure::Refused(format!("{self:?}"))),
        };
        DatabaseError::new(class, "a row has failed").with_row_failure(Some(failure))
    }
}

/// The end of each fault, by the ID of its event.
#[derive(Default)]
pub(super) struct RowFaults(Mutex<BTreeMap<(String, RowFault), Instant>>);

impl RowFaults {
    pub(super) fn set(&self, id: &str, fault: RowFault, until: Instant) {
        self.0.lock().insert((id.to_owned(), fault), until);
    }

    /// Fails if one of the rows has a fault that matters to the statement.
    fn check<'r>(
        &self,
        table: &MemorySource,
        rows: impl Iterator<Item = &'r RowId>,
        matters: impl Fn(&RowId, RowFault) -> bool,
    ) -> Result<(), DatabaseError> {
        let mut faults = self.0.lock();
        faults.retain(|_, until| *until > Instant::now());
        if faults.is_empty() {
            return Ok(());
        }

        let mut unmarked = table.unmarked_rows();
        let rows = Vec::from_iter(rows);
        unmarked.retain(|(row, _)| rows.contains(&row));
        for (row, id) in unmarked {
            let mut faults = faults.keys();
            if let Some((_, fault)) = faults.find(|(of, fault)| *of == id && matters(&row, *fault))
            {
                return Err(fault.to_error());
            }
        }
        Ok(())
    }

    pub(super) fn check_write<'r>(
        &self,
        table: &MemorySource,
        rows: impl Iterator<Item = &'r RowId>,
    ) -> Result<(), DatabaseError> {
        self.check(table, rows, |_, fault| fault.option().is_none())
    }

    pub(super) fn check_read<'r>(
        &self,
        table: &MemorySource,
        mapping: &TableMapping,
        rows: impl Iterator<Item = &'r RowId>,
    ) -> Result<(), DatabaseError> {
        let is_masked = |row: &RowId, option| {
            let mask = mapping.failing_rows().mask(option);
            mask.is_some_and(|mask| mask.contains(&format!("{row:?}")))
        };
        self.check(table, rows, |row, fault| {
            fault.option().is_some_and(|option| !is_masked(row, option))
        })
    }

    pub(super) fn check_expressions(
        &self,
        table: &MemorySource,
        rows: &[RowId],
        options: &[String],
    ) -> Result<(), DatabaseError> {
        self.check(table, rows.iter(), |_, fault| {
            options.iter().any(|option| fault.option() == Some(option))
        })
    }
}
