//! Counts stranded rows among those without the mark, which an index finds however many have it.

use std::time::Duration;

use super::{QueueSql, TextRow};
use crate::model::MappingOptions;
use crate::source::poll::{SqlCondition, StrandedRows};

/// With this many unmarked rows or states, the table is read in pages instead.
const MAX_ROWS: usize = 500_000;
const MAX_GROUPS: usize = 100;

impl QueueSql<'_> {
    /// Returns the condition for stranded rows, or `None` if there can be none.
    pub(in crate::source) fn stranded_condition(&self) -> Option<String> {
        let accounted = self.mapping.accounted_condition()?;

        if let Some((column, None)) = find_mark(&accounted)
            && let Some(pending) = self.mapping.states.predicate(MappingOptions::PENDING)
            && self.mapping.due.is_none()
        {
            let is_pending =
                |name: &str| format!("{name} IS NULL").eq_ignore_ascii_case(pending.text());
            if is_pending(column) || is_pending(&self.dialect.quote(column)) {
                return None;
            }
        }
        Some(self.dialect.is_not_true(&self.render(&accounted)))
    }
}

/// A search of the rows that lack the mark. The database supplies the condition for them, in the form
/// for which it uses an index.
pub(in crate::source) struct UnmarkedSearch<'t> {
    sql: QueueSql<'t>,
    is_stranded: String,
    /// The name of the column that has the mark.
    pub(in crate::source) column: String,
    /// The mark as SQL, or `None` if it is any value but NULL.
    pub(in crate::source) mark: Option<String>,
}

impl<'t> UnmarkedSearch<'t> {
    pub(in crate::source) const TIME_LIMIT: Duration = Duration::from_secs(5);

    /// Returns `None` unless one column shows that a row is not stranded.
    pub(in crate::source) fn new(sql: QueueSql<'t>) -> Option<Self> {
        let accounted = sql.mapping.accounted_condition()?;
        let (column, mark) = find_mark(&accounted)?;
        Some(Self {
            sql,
            is_stranded: sql.stranded_condition()?,
            column: column.to_owned(),
            mark: mark.map(str::to_owned),
        })
    }

    /// Returns the condition for the unmarked rows. `differs` compares the quoted column with the mark.
    pub(in crate::source) fn condition(&self, differs: impl Fn(&str, &str) -> String) -> String {
        let quoted = self.sql.dialect.quote(&self.column);
        let table = &self.sql.mapping.table;
        let mut columns = table.relation.columns.iter();
        let is_nullable =
            columns.any(|column| column.name == self.column && table.is_nullable(column));

        match &self.mark {
            None => format!("{quoted} IS NULL"),
            Some(mark) if is_nullable => format!("{} OR {quoted} IS NULL", differs(&quoted, mark)),
            Some(mark) => differs(&quoted, mark),
        }
    }

    /// Returns the query. `source` is the table with any hints.
    pub(in crate::source) fn query(&self, source: &str, is_unmarked: &str) -> String {
        let dialect = self.sql.dialect;
        let mapping = self.sql.mapping;
        let state = mapping.status_column().map_or("''".to_owned(), |name| {
            let text = dialect.cast_to_text(&dialect.text(&mapping.table, &dialect.quote(name)));
            format!("LEFT({text}, {})", StrandedRows::MAX_STATE_LENGTH + 1)
        });

        let rows = format!(
            "SELECT CASE WHEN {} THEN 1 ELSE 0 END AS is_stranded, {state} AS row_state FROM {source} WHERE {is_unmarked}",
            self.is_stranded
        );
        let groups = format!(
            "SELECT is_stranded, row_state, COUNT(*) FROM ({}) AS unmarked GROUP BY is_stranded, row_state ORDER BY COUNT(*) DESC",
            dialect.limit(&rows, MAX_ROWS)
        );
        dialect.limit(&groups, MAX_GROUPS)
    }

    /// Reads the query's result. Returns `None` if a limit may have hidden rows.
    pub(in crate::source) fn read(&self, groups: &[TextRow]) -> Option<StrandedRows> {
        read_groups(self.sql.mapping.status_column(), groups)
    }
}

fn read_groups(column: Option<&str>, groups: &[TextRow]) -> Option<StrandedRows> {
    let mut rows = StrandedRows::by_column(column);
    let mut examined = 0;
    for group in groups {
        let [Some(is_stranded), state, Some(count)] = group.as_slice() else {
            return None;
        };
        let count: u64 = count.parse().ok()?;
        examined += count;
        if is_stranded != "0" {
            rows.add(state.as_deref(), count);
        }
    }
    (examined < MAX_ROWS as u64 && groups.len() < MAX_GROUPS).then_some(rows)
}

/// Finds a column and its mark that alone make the condition true.
fn find_mark(condition: &SqlCondition) -> Option<(&str, Option<&str>)> {
    match condition {
        SqlCondition::Test(column, test) if test == "IS NOT NULL" => Some((column, None)),
        SqlCondition::Test(column, test) => Some((column, Some(test.strip_prefix("= ")?))),
        SqlCondition::Any(terms) => terms.iter().find_map(find_mark),
        SqlCondition::All(terms) if terms.len() == 1 => find_mark(terms.first()?),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_that_reaches_a_limit_is_not_complete() {
        let count = |groups: usize, rows: usize| {
            let group = vec![Some("1".to_owned()), None, Some(rows.to_string())];
            read_groups(None, &vec![group; groups]).map(|found| found.count)
        };
        assert_eq!(count(2, 3), Some(6));
        assert_eq!(count(2, MAX_ROWS / 2), None);
        assert_eq!(count(MAX_GROUPS, 1), None);
    }
}
