//! Chooses the order in which stored rows are sent, as close to commit order as possible.

use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{TableName, advice, list_names};
use crate::source::postgres::{OrderFacts, SlotReader, SourceError};
use crate::source::table::{OutboxFacts, RowSelection, Table};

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
        let has_commit_order = facts.has_commit_times && !facts.has_updates;

        let mut order_by = configured.to_vec();
        if configured.is_empty() {
            // A restore or a rewrite gives all rows one commit time, so the column still follows.
            let keys = [
                has_commit_order.then_some(OrderFacts::COMMIT),
                sequence.or(time_column),
            ];
            order_by.extend(keys.into_iter().flatten().map(str::to_owned));
        }
        let is_recorded = !order_by.is_empty();
        if !configured.is_empty() || sequence.is_none() {
            order_by.push(RowSelection::WRITE_ORDER.to_owned());
        }

        let is_exact = !configured.is_empty() || has_commit_order || sequence.is_some();
        let basis = time_column.map_or("transaction ids".to_owned(), |time| {
            format!("column {time}")
        });
        Self {
            order_by,
            guess: (!is_exact).then_some(basis),
            is_recorded,
        }
    }

    /// Returns whether the order requires every row to have a commit time.
    fn needs_commit_times(&self) -> bool {
        self.order_by.iter().any(|key| key == OrderFacts::COMMIT)
    }
}

/// Returns the column by which an outbox's rows are sorted if no sequence numbers them.
pub(in crate::relay) fn creation_time(
    config: &PostgresSettings,
    outbox: &OutboxFacts,
) -> Option<String> {
    let event_time = event_time(config, outbox);
    outbox
        .to_table()
        .creation_time_column(event_time.as_deref())
}

/// Returns the column that has the time of an outbox's events, if the router has one.
pub(in crate::relay) fn event_time(
    config: &PostgresSettings,
    outbox: &OutboxFacts,
) -> Option<String> {
    let router = config.router.with_detected_columns(&outbox.relation());
    let is_routed = !config.source.tables.is_unrouted(&outbox.table.name);
    router.timestamp_column.clone().filter(|_| is_routed)
}

/// Returns the one warning for a snapshot's tables whose order is not recorded. Without
/// the router, a row is the state of its key, so it has no order to keep.
pub(super) fn describe_lack_of_order(
    config: &PostgresSettings,
    mut tables: Vec<&TableName>,
) -> Option<Finding> {
    tables.retain(|table| !config.source.tables.is_unrouted(table));
    if tables.is_empty() {
        return None;
    }

    Some(Finding::warning(
        format!(
            "No column records the order in which the rows of {} were written, so the snapshot may send a \
             key's existing events out of order.",
            list_names(tables)
        ),
        advice(
            "if a column increases with each event of a key, name it in outboxd.snapshot.order.by",
        ),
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
        let written = RowSelection::WRITE_ORDER;
        // Commit times, updates, sequence column, time column; the order, and whether it is a guess.
        #[rustfmt::skip]
        let cases = [
            (true, false, Some("n"), None, vec![commit, "n"], false),
            (true, false, None, Some("at"), vec![commit, "at", written], false),
            (true, true, Some("n"), Some("at"), vec!["n"], false),
            (false, false, None, Some("at"), vec!["at", written], true),
            (false, true, None, Some("at"), vec!["at", written], true),
            (true, true, None, None, vec![written], true),
        ];
        for (has_commit_times, has_updates, sequence, time, expected, is_guess) in cases {
            let facts = OrderFacts {
                has_commit_times,
                has_updates,
                sequence_column: sequence.map(str::to_owned),
            };
            let order = RowOrder::choose(&[], &facts, time);
            assert_eq!(order.order_by, expected, "{facts:?}");
            assert_eq!(order.guess.is_some(), is_guess, "{facts:?}");
            assert_eq!(order.is_recorded, !is_guess || time.is_some(), "{facts:?}");

            let configured = RowOrder::choose(&["version".to_owned()], &facts, time);
            assert_eq!(configured.order_by, ["version", written]);
            assert_eq!(configured.guess, None);
        }
    }
}
