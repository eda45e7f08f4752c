//! Chooses the order in which stored rows are sent, as close to commit order as possible.

use crate::source::postgres::{OrderFacts, SlotReader, SourceError};
use crate::source::table::{RowSelection, Table};

/// The order of one table's rows.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::relay) struct RowOrder {
    pub(in crate::relay) order_by: Vec<String>,
    /// What the order is based on, if it is a guess.
    pub(in crate::relay) guess: Option<String>,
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
    fn choose(configured: &[String], facts: &OrderFacts, time_column: Option<&str>) -> Self {
        let sequence = facts.sequence_column.as_deref();
        let (transaction, statement) = (OrderFacts::TRANSACTION, OrderFacts::STATEMENT);
        let (keys, guess) = match (sequence, time_column) {
            _ if !configured.is_empty() => (configured.iter().map(String::as_str).collect(), None),
            _ if facts.has_commit_times && !facts.has_updates => {
                let within_transaction = sequence.unwrap_or(statement);
                (vec![OrderFacts::COMMIT, within_transaction], None)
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
        let order_by = keys.into_iter().map(str::to_owned).collect();
        Self { order_by, guess }
    }

    /// Returns whether the order requires every row to have a commit time.
    fn needs_commit_times(&self) -> bool {
        self.order_by.iter().any(|key| key == OrderFacts::COMMIT)
    }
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
            (true, false, Some("n"), None, vec![commit, "n"], false),
            (true, false, None, Some("at"), vec![commit, "cmin"], false),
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
            };
            let order = RowOrder::choose(&[], &facts, time);
            assert_eq!(order.order_by, expected, "{facts:?}");
            assert_eq!(order.guess.is_some(), is_guess, "{facts:?}");
            let configured = RowOrder::choose(&["version".to_owned()], &facts, time);
            assert_eq!(configured.order_by, ["version"]);
            assert_eq!(configured.guess, None);
        }
    }
}
