//! The next rows of a scan: the first ones whole, and the others by their identities (rule R5).

use std::collections::VecDeque;

use crate::source::mysql::catalog::ColumnDefinition;
use crate::source::mysql::connection::TextRow;
use crate::source::mysql::queue::Identity;
use crate::source::mysql::values::ResultDecoder;
use crate::source::poll::RowId;
use crate::source::table::StoredRow;

/// The form of a result that has a row's identity, and then its values.
pub(super) struct RowForm {
    pub(super) identity: Identity,
    /// The converter for the table's own columns, which precede the computed values.
    cells: ResultDecoder,
    /// The place among the selected values of each requested one, unless they are in that order.
    places: Option<Vec<usize>>,
}

/// The part of a result that has been received.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) rows: Vec<StoredRow>,
    /// The rows that follow those.
    pub(super) ids: VecDeque<RowId>,
    pub(super) last: Option<TextRow>,
    /// Whether a row has no identity.
    pub(super) has_null: bool,
    free_bytes: usize,
}

impl RowForm {
    pub(super) fn new(
        identity: Identity,
        columns: &[&ColumnDefinition],
        places: Option<Vec<usize>>,
    ) -> Self {
        Self {
            identity,
            cells: ResultDecoder::new(columns.iter().copied()),
            places,
        }
    }

    pub(super) fn convert(&self, row: &TextRow) -> StoredRow {
        let row = self.cells.read_from(row, self.identity.key.len());
        let Some(places) = &self.places else {
            return row;
        };
        let value = |place: &usize| Some(row.get(*place).ok()??.to_owned());
        StoredRow::from_texts(places.iter().map(value).collect())
    }
}

impl Listing {
    /// Creates a listing that keeps the values up to the row that reaches `max_bytes`. The default one
    /// keeps none.
    pub(super) fn with_values(max_bytes: usize) -> Self {
        Self {
            free_bytes: max_bytes,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, form: &RowForm, row: TextRow) {
        match form.identity.read(&row) {
            None => self.has_null = true,
            Some(_) if self.free_bytes > 0 => {
                let values = form.convert(&row);
                self.free_bytes = self.free_bytes.saturating_sub(values.size());
                self.rows.push(values);
            }
            Some(id) => self.ids.push_back(id),
        }
        self.last = Some(row);
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len() + self.ids.len()
    }
}
