//! Conditions that exclude held rows and the other rows with their keys.

use super::QueueSql;
use crate::source::poll::HeldRows;

impl QueueSql<'_> {
    /// Returns the conditions for the rows that are not held. `has_route` selects the rows of
    /// [`HeldRows::routes`] and is never unknown, and `is_last` selects [`HeldRows::up_to`].
    pub(in crate::source) fn hold_conditions(
        &self,
        held: &HeldRows<'_>,
        has_route: Option<String>,
        is_last: Option<String>,
    ) -> Vec<String> {
        let has_other_key = |rows: String| {
            let from_where = format!("{} WHERE {rows}", self.scan());
            Some(
                self.dialect
                    .has_other_key(&self.key_expression()?, &from_where),
            )
        };
        let dead = held.has_dead_keys.then(|| self.dead_condition()).flatten();
        let mut conditions = Vec::from_iter(dead.and_then(has_other_key));
        let is_early = is_last.map(|row| self.sorts_up_to(&row));
        for is_held in has_route.into_iter().chain(is_early) {
            conditions.push(format!("NOT {is_held}"));
            if held.blocks_keys {
                let rows = format!("{} AND {is_held}", self.ready_condition());
                conditions.extend(has_other_key(rows));
            }
        }
        conditions
    }

    /// Returns the condition that a row sorts no later than the selected one. It is never unknown.
    fn sorts_up_to(&self, row: &str) -> String {
        let mut items = Vec::new();
        let mut condition = "1 = 1".to_owned();
        for (index, column) in self.sort_keys().into_iter().enumerate().rev() {
            let bound = format!("outboxd_bound_{index}");
            items.push(format!("{column} AS {bound}"));
            let (null, other) = match self.dialect.sorts_nulls_first() {
                true => (&column, &bound),
                false => (&bound, &column),
            };
            condition = format!(
                "({column} < {bound} OR {null} IS NULL AND {other} IS NOT NULL \
                 OR ({column} = {bound} OR {column} IS NULL AND {bound} IS NULL) AND {condition})"
            );
        }
        format!(
            "EXISTS (SELECT * FROM (SELECT {} FROM {} WHERE {row}) AS outboxd_bound WHERE {condition})",
            items.join(", "),
            self.scan()
        )
    }
}
