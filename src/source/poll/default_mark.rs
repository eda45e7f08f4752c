//! Tables in which a row that has only its defaults looks delivered (rule R22).
//!
//! A mark then proves nothing, so no marked row is deleted. The application may still set the columns
//! explicitly. Only the newest rows can show that it does not.

use super::{Keep, TableMapping};
use crate::model::finding::Finding;
use crate::model::{Cause, Fix, advice};

/// What is known about a row of defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::source) enum DefaultRow {
    /// It does not look delivered.
    #[default]
    Harmless,
    /// It looks delivered because of these columns.
    LooksDelivered(String),
    Unknown {
        reason: String,
        fix: Fix,
    },
    /// The server has refused a query with this error, and may answer it later.
    Refused(String),
}

/// One of the newest rows of a table whose defaults may look delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewestRow {
    /// The value of the first order column.
    pub(crate) position: String,
    pub(crate) looks_delivered: bool,
    /// Whether the time of its delivery is exactly that of its creation, as two defaults make it.
    pub(crate) was_never_pending: bool,
}

impl TableMapping {
    pub(in crate::source) fn set_default_row(&mut self, row: DefaultRow) {
        self.default_row = row;
        if self.has_default_mark() && matches!(self.keep, Keep::Days(_)) {
            self.keep = Keep::Forever;
        }
    }

    /// Returns whether a row can look delivered although it has never been pending.
    pub(crate) fn has_default_mark(&self) -> bool {
        self.default_row != DefaultRow::Harmless
    }

    /// Returns whether another inspection may show that the defaults are harmless, without a migration.
    pub(crate) const fn has_unexamined_defaults(&self) -> bool {
        matches!(self.default_row, DefaultRow::Refused(_))
    }

    /// Returns the warning for a table that [has a default mark](Self::has_default_mark).
    pub(crate) fn default_mark_warning(&self) -> Option<Finding> {
        let name = self.name();
        let unknown = |reason: &str, fix| {
            let message = format!(
                "It is unknown whether a new row of table {name} looks delivered, so no marked row is deleted: {reason}."
            );
            Finding::warning(message, fix)
        };

        let finding = match &self.default_row {
            DefaultRow::Harmless => return None,
            DefaultRow::LooksDelivered(columns) => Finding::warning(
                format!(
                    "A new row of table {name} looks delivered unless the application sets {columns}. Only rows \
                     that override the default are sent, and no marked row is deleted."
                ),
                default_mark_advice(),
            ),
            DefaultRow::Unknown { reason, fix } => unknown(reason, fix.clone()),
            DefaultRow::Refused(reason) => unknown(
                reason,
                advice("correct that error; delivery continues meanwhile"),
            ),
        };
        Some(finding.with_cause(Cause::DefaultMark))
    }

    /// Reports that rows have been inserted with the mark.
    pub(crate) fn default_mark_in_effect(&self) -> Finding {
        let message = format!(
            "New rows of table {} are not sent, because their defaults make them look delivered.",
            self.name()
        );
        Finding::wait(message, default_mark_advice()).with_cause(Cause::RowStateUnclear)
    }
}

/// Rows look delivered until the default changes, and a running connector deletes them from then on.
fn default_mark_advice() -> Fix {
    advice(
        "stop outboxd, change the default to the value of a pending row, make the rows that were never sent \
         pending, and start outboxd, after which retention applies again; or correct the mapping",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::DatabaseKind;
    use crate::source::poll::snapshots::mapping;

    #[test]
    fn retention_applies_only_if_defaults_are_known_to_be_harmless() {
        let unknown = DefaultRow::Unknown {
            reason: String::new(),
            fix: advice(""),
        };
        for (row, keep) in [
            (DefaultRow::Harmless, Keep::Days(7)),
            (DefaultRow::LooksDelivered(String::new()), Keep::Forever),
            (unknown, Keep::Forever),
            (DefaultRow::Refused(String::new()), Keep::Forever),
        ] {
            let mut table = mapping(DatabaseKind::Postgres, "time");
            table.set_default_row(row.clone());

            assert_eq!(table.keep(), keep, "{row:?}");
            assert_eq!(table.has_default_mark(), keep == Keep::Forever);
            assert_eq!(
                table.default_mark_warning().is_some(),
                keep == Keep::Forever
            );
        }
    }
}
