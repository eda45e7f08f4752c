//! The clauses with which a statement reaches exactly the row versions that were sent (rule R13).

use postgres_protocol::escape::escape_literal;

use super::dialect::array_literal;
use crate::source::poll::numbered::NumberedRow;
use crate::source::poll::{RowHandle, RowId, TableMapping};

/// The separator of the values in a row's signature.
const SEPARATOR: &str = "\x1f";

/// A set of rows, as parts of a statement.
pub(super) struct Targets {
    /// The FROM item that lists the rows, if the conditions need one.
    pub(super) source: Option<String>,
    /// The condition that selects the rows, in any version.
    pub(super) rows: String,
    /// The condition that a selected row is the version that was sent.
    pub(super) is_unchanged: String,
}

impl Targets {
    /// Makes a write of this many rows fail instead of waiting for a row lock.
    pub(super) fn without_waiting(mut self, rows: usize) -> Self {
        self.is_unchanged += &format!(" AND {}", limit_lock_waits(rows));
        self
    }
}

/// Returns a condition that is true, and that sets `lock_timeout` until the transaction ends or
/// [`WAIT_FOR_LOCKS`] follows. The statement has its table locks by then, so it still waits for a migration.
pub(super) fn limit_lock_waits(rows: usize) -> String {
    // In milliseconds. This is less than it would take to repeat the write.
    let timeout = 1 + rows / 200;
    format!("(SELECT pg_catalog.set_config('lock_timeout', '{timeout}', true)) IS NOT NULL")
}

pub(super) const WAIT_FOR_LOCKS: &str = "; SET LOCAL lock_timeout = 0";

impl TableMapping {
    /// Selects rows by their identity.
    pub(super) fn targets(&self, rows: &[RowHandle]) -> Targets {
        if self.keys.is_numbered {
            return self.targets_by_number(&mut NumberedRow::from_handles(rows));
        }
        let (version, version_type) = self.version();
        let (arrays, aliases) = self.identity_arrays(rows.iter().map(RowHandle::id));
        Targets {
            source: Some(format!(
                "unnest({arrays}, {}) AS outboxd_sent ({aliases}, outboxd_version)",
                format_array(rows.iter().map(RowHandle::version), version_type)
            )),
            rows: format!("({}) = ({aliases})", self.identity_list()),
            is_unchanged: format!(
                "{version} = outboxd_version AND (SELECT {})",
                self.numbering
            ),
        }
    }

    /// Returns the arguments for which `unnest` lists these rows' identities, and names for its columns.
    pub(super) fn identity_arrays<'r>(
        &self,
        rows: impl Iterator<Item = &'r RowId> + Clone,
    ) -> (String, String) {
        let arrays = self.identity_types.iter().enumerate().map(|(index, name)| {
            let values = rows.clone().filter_map(|row| row.values().nth(index));
            format!("{}::{name}[]", array_literal(values))
        });
        let aliases = (0..self.identity_types.len()).map(|index| format!("outboxd_{index}"));
        (
            Vec::from_iter(arrays).join(", "),
            Vec::from_iter(aliases).join(", "),
        )
    }

    /// Selects rows at the place where they were read, which saves an index lookup for each. Rows
    /// that a table rewrite has moved are missed. The table must not be partitioned.
    pub(super) fn targets_by_location(&self, rows: &[RowHandle]) -> Targets {
        let locations = rows.iter().map(|row| format_ctid(row.location()));
        let signatures = rows
            .iter()
            .map(|row| format!("{}{SEPARATOR}{}", row.version(), signature(row.id())));
        let columns = format!("xmin, {}", self.identity_list());
        Targets {
            source: None,
            rows: format!("ctid = ANY ({})", array_literal(locations)),
            is_unchanged: format!(
                "{} AND (SELECT {})",
                has_signature(&columns, signatures),
                self.numbering
            ),
        }
    }

    /// Selects numbered rows, with one index scan for each run of consecutive numbers.
    pub(super) fn targets_by_number(&self, rows: &mut [NumberedRow]) -> Targets {
        rows.sort_unstable();
        let (runs, order) = (runs(rows), self.sql().order_column());
        let (version, version_type) = self.version();
        let versions = format_array(rows.iter().map(|row| row.version), version_type);
        let is_unchanged = format!(
            "(SELECT {}) AND {version} = ({versions})[{order} - outboxd_first + outboxd_index + 1]",
            self.numbering
        );
        Targets {
            source: Some(format!(
                "unnest({}, {}, {}) AS outboxd_run (outboxd_first, outboxd_last, outboxd_index)",
                format_array(runs.iter().map(|run| run.first), "bigint"),
                format_array(runs.iter().map(|run| run.last), "bigint"),
                format_array(runs.iter().map(|run| run.index), "bigint")
            )),
            rows: format!("{order} BETWEEN outboxd_first AND outboxd_last"),
            is_unchanged,
        }
    }

    /// Returns the condition that a row is one of these, of which there must be some.
    pub(super) fn is_one_of(&self, rows: &[RowId]) -> String {
        let tuples = rows.iter().map(|row| {
            let values = Vec::from_iter(row.values().map(|value| escape_literal(&value)));
            format!("({})", values.join(", "))
        });
        let tuples = Vec::from_iter(tuples).join(", ");
        format!("({}) IN ({tuples})", self.identity_list())
    }

    /// Returns the condition that a row is none of these, or `None` if there are none.
    pub(super) fn exclusion(&self, rows: impl Iterator<Item = RowId>) -> Option<String> {
        let mut signatures = rows.map(|row| signature(&row)).peekable();
        signatures.peek()?;
        Some(format!(
            "NOT {}",
            has_signature(&self.identity_list(), signatures)
        ))
    }
}

fn signature(row: &RowId) -> String {
    row.values().collect::<Vec<_>>().join(SEPARATOR)
}

/// Returns the condition that the text of these columns is one of the signatures. The server
/// evaluates it with a hash table, and `coalesce` keeps it out of the planner's estimates.
fn has_signature(columns: &str, signatures: impl Iterator<Item = String>) -> String {
    format!(
        "coalesce(pg_catalog.concat_ws({}, {columns}) COLLATE \"C\" = ANY ({}), false)",
        escape_literal(SEPARATOR),
        array_literal(signatures)
    )
}

/// Packs a `ctid`, such as `(7,2)`, into a row's location.
pub(super) fn parse_ctid(text: &str) -> Option<u64> {
    let (page, item) = text.trim_matches(['(', ')']).split_once(',')?;
    Some(page.parse::<u64>().ok()? << 16 | u64::from(item.parse::<u16>().ok()?))
}

fn format_ctid(location: u64) -> String {
    format!("({},{})", location >> 16, location & 0xffff)
}

/// A run of consecutive row numbers that a single index scan can cover.
#[derive(Debug, PartialEq, Eq)]
struct ConsecutiveRun {
    first: i64,
    last: i64,
    /// The index of the run's first row in the sorted input.
    index: i64,
}

fn runs(sorted_rows: &[NumberedRow]) -> Vec<ConsecutiveRun> {
    let mut runs: Vec<ConsecutiveRun> = Vec::new();
    for (index, &NumberedRow { number, .. }) in (0..).zip(sorted_rows) {
        match runs.last_mut() {
            Some(run) if run.last.checked_add(1) == Some(number) => run.last = number,
            _ => runs.push(ConsecutiveRun {
                first: number,
                last: number,
                index,
            }),
        }
    }
    runs
}

fn format_array(values: impl Iterator<Item = i64>, element_type: &str) -> String {
    let values: Vec<String> = values.map(|value| value.to_string()).collect();
    format!("'{{{}}}'::{element_type}[]", values.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_numbers_are_grouped_into_runs() {
        assert_eq!(runs(&[]), []);
        let rows = [1, 2, 3, 5, 7, 8, i64::MAX].map(|number| NumberedRow { number, version: 0 });
        let expected = [(1, 3, 0), (5, 5, 3), (7, 8, 4), (i64::MAX, i64::MAX, 6)];
        assert_eq!(
            runs(&rows),
            expected.map(|(first, last, index)| ConsecutiveRun { first, last, index })
        );
    }
}
