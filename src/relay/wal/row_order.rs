//! Chooses the order in which stored rows are sent, as close to commit order as possible.

use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{TableName, advice, list_names};
use crate::source::postgres::{OrderFacts, OutboxFacts, SlotReader, SourceError};
use crate::source::table::{RowSelection, Table};

/// The order of one table's rows.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::relay) struct RowOrder {
    pub(in crate::relay) order_by: Vec<String>,
    /// What the order is based on, if it is a guess.
    pub(in crate::relay) guess: Option<String>,
    /// Whether it follows a column or the commit times. Transaction IDs alone record no order, because an
    /// update or a restore replaces them.
    pub(in crate::relay) is_recorded: bool,
}

impl RowOrder {
    /// Returns the best order for the selected rows of one table.
    pub(in crate::relay) async fn for_rows(
        reader: &dyn SlotReader,
        (table, selection): (&Table, &RowSelection),
        configured: &[String],
        mut facts: OrderFacts,
        time_column: Option<&str>,
    ) -> Result<Self, SourceError> {
        if Self::choose(configured, &facts, time_column).needs_commit_times() {
            facts.has_commit_times = reader.has_all_commit_times(table, selection).await?;
        }
        Ok(Self::choose(configured, &facts, time_column))
    }

    /// Returns the best order that the table supports. `configured` takes precedence.
    pub(super) fn choose(
        configured: &[String],
        facts: &OrderFacts,
        time_column: Option<&str>,
    ) -> Self {
        let sequence = facts.sequence_column.as_deref();
        let (transaction, statement) = (OrderFacts::TRANSACTION, OrderFacts::STATEMENT);
        let (keys, guess) = match (sequence, time_column) {
            _ if !configured.is_empty() => (configured.iter().map(String::as_str).collect(), None),
            _ if facts.has_commit_times && !facts.has_updates => {
                // A restore or a rewrite gives all rows one commit time and one statement.
                let within_transaction = sequence.or(time_column);
                let keys = [OrderFacts::COMMIT].into_iter().chain(within_transaction);
                (keys.chain([statement]).collect(), None)
            }
            (Some(sequence), _) => (vec![sequence], None),
            (None, Some(time)) if facts.has_updates => (
                vec![time, transaction, statement],
                Some(format!("column {time}")),
            ),
            (None, time) => {
                let keys = [transaction].into_iter().chain(time).chain([statement]);
                (keys.collect(), Some("transaction ids".to_owned()))
            }
        };
        Self {
            order_by: keys.into_iter().map(str::to_owned).collect(),
            is_recorded: guess.is_none() || time_column.is_some(),
            guess,
        }
    }

    /// Returns the configured order, or else the best one that an index has, or else the physical one.
    pub(super) fn without_sorting(
        configured: &[String],
        facts: &OrderFacts,
        time_column: Option<&str>,
    ) -> Self {
        let mut columns = facts
            .sequence_column
            .as_deref()
            .into_iter()
            .chain(time_column);
        let indexed = columns.find(|column| facts.indexed_columns.iter().any(|it| it == column));
        let order_by = match indexed {
            Some(column) if configured.is_empty() => {
                vec![column.to_owned(), OrderFacts::INDEX.to_owned()]
            }
            _ => configured.to_vec(),
        };
        Self {
            is_recorded: !order_by.is_empty(),
            order_by,
            guess: None,
        }
    }

    /// Returns whether the order requires every row to have a commit time.
    fn needs_commit_times(&self) -> bool {
        self.order_by.iter().any(|key| key == OrderFacts::COMMIT)
    }
}

/// Returns the column that has the creation time of an outbox's rows.
pub(in crate::relay) fn time_column(
    config: &PostgresSettings,
    outbox: &OutboxFacts,
) -> Option<String> {
    let router = config.router.with_detected_columns(&outbox.relation());
    let is_routed = !config.source.tables.is_unrouted(&outbox.table.name);
    let configured = router.timestamp_column.clone().filter(|_| is_routed);
    configured.or_else(|| outbox.sole_timestamp_column())
}

/// Returns the one warning for a snapshot's tables whose order is not recorded, or not indexed. Without
/// the router, a row is the state of its key, so it has no order to keep.
pub(super) fn describe_lack_of_order(
    config: &PostgresSettings,
    mut tables: Vec<&TableName>,
    needs_index: bool,
) -> Option<Finding> {
    tables.retain(|table| !config.source.tables.is_unrouted(table));
    if tables.is_empty() {
        return None;
    }

    let names = list_names(tables);
    let (lack, fix) = if needs_index {
        (
            format!(
                "The rows of {names} are too many to sort, and no index has the order in which they were written"
            ),
            "before the snapshot, create an ascending index on only a serial column or the creation time",
        )
    } else {
        (
            format!("No column records the order in which the rows of {names} were written"),
            "if a column increases with each event of a key, name it in outboxd.snapshot.order.by",
        )
    };
    Some(Finding::warning(
        format!("{lack}, so the snapshot may send a key's existing events out of order."),
        advice(fix),
    ))
}

/// Returns the note for the user if the order of any table is a guess.
pub(in crate::relay) fn describe_guesses(mut guesses: Vec<String>) -> Option<String> {
    guesses.sort();
    guesses.dedup();
    (!guesses.is_empty()).then(|| {
        format!(
            "The order is a guess, based on {}; for an exact order, set outboxd.snapshot.order.by to a \
             column that increases with each event of a key.",
            guesses.join(" and ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn best_available_order_is_chosen() {
        let commit = OrderFacts::COMMIT;
        // Commit times, updates, sequence column, time column; the order, and whether it is a guess.
        for (has_commit_times, has_updates, sequence, time, expected, is_guess) in [
            (
                true,
                false,
                Some("n"),
                None,
                vec![commit, "n", "cmin"],
                false,
            ),
            (
                true,
                false,
                None,
                Some("at"),
                vec![commit, "at", "cmin"],
                false,
            ),
            (true, true, Some("n"), Some("at"), vec!["n"], false),
            (
                false,
                false,
                None,
                Some("at"),
                vec!["xmin", "at", "cmin"],
                true,
            ),
            (true, true, None, None, vec!["xmin", "cmin"], true),
            (
                false,
                true,
                None,
                Some("at"),
                vec!["at", "xmin", "cmin"],
                true,
            ),
        ] {
            let facts = OrderFacts {
                has_commit_times,
                has_updates,
                sequence_column: sequence.map(str::to_owned),
                ..OrderFacts::default()
            };
            let order = RowOrder::choose(&[], &facts, time);
            assert_eq!(order.order_by, expected, "{facts:?}");
            assert_eq!(order.guess.is_some(), is_guess, "{facts:?}");
            assert_eq!(order.is_recorded, !is_guess || time.is_some(), "{facts:?}");
            let configured = RowOrder::choose(&["version".to_owned()], &facts, time);
            assert_eq!(configured.order_by, ["version"]);
            assert_eq!(configured.guess, None);
        }
    }

    #[test]
    fn without_sorting_only_an_index_on_the_sequence_or_the_time_gives_an_order() {
        let index = OrderFacts::INDEX;
        for (indexed, expected) in [
            (vec!["id", "at", "n"], vec!["n", index]),
            (vec!["id", "at"], vec!["at", index]),
            (vec!["id"], vec![]),
        ] {
            let facts = OrderFacts {
                sequence_column: Some("n".to_owned()),
                indexed_columns: indexed.into_iter().map(str::to_owned).collect(),
                ..OrderFacts::default()
            };
            let order = RowOrder::without_sorting(&[], &facts, Some("at"));
            assert_eq!(order.order_by, expected);
            assert_eq!(order.is_recorded, !expected.is_empty());

            let configured = RowOrder::without_sorting(&["version".to_owned()], &facts, Some("at"));
            assert_eq!(configured.order_by, ["version"]);
        }
    }
}
