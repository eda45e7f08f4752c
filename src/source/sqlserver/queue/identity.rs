//! Conditions that select rows by their identity.

use super::dialect::{bracketed, literal};
use super::parameters::Parameters;
use crate::source::poll::{RowId, TableMapping};

/// The list lengths to which statements are padded. Fixed lengths limit the number of cached plans,
/// and larger batches could escalate to a table lock.
const BATCH_SIZES: [usize; 4] = [1, 10, 100, 500];
/// The share of a statement's 2,100 parameters that identities and versions may use.
const MAX_PARAMETERS: usize = 1500;

/// The columns of a unique key.
#[derive(Clone)]
pub(super) struct Identity {
    /// The quoted names.
    columns: Vec<String>,
    /// The type of each column, as [`CatalogColumn::declared_type`] returns it.
    ///
    /// [`CatalogColumn::declared_type`]: super::columns::CatalogColumn::declared_type
    types: Vec<String>,
}

impl Identity {
    pub(super) fn new(columns: &[&str], types: Vec<String>) -> Self {
        let columns = columns.iter().map(|name| bracketed(name)).collect();
        Self { columns, types }
    }

    pub(super) fn of(mapping: &TableMapping) -> Self {
        Self::new(&mapping.identity_columns(), mapping.identity_types.clone())
    }

    pub(super) fn len(&self) -> usize {
        self.columns.len()
    }

    /// Returns the columns, separated by commas.
    pub(super) fn list(&self) -> String {
        self.columns.join(", ")
    }

    /// Returns the expressions that read the columns, separated by commas. See
    /// [`select_expression`](crate::source::sqlserver::select_expression) for code pages.
    pub(super) fn select_list(&self) -> String {
        let columns = self.columns.iter().enumerate().map(|(index, column)| {
            match self
                .types
                .get(index)
                .is_some_and(|it| it.contains(" COLLATE "))
            {
                true => format!("CAST({column} AS nvarchar(4000))"),
                false => column.clone(),
            }
        });
        columns.collect::<Vec<_>>().join(", ")
    }

    /// Returns the sort keys for the reverse order.
    pub(super) fn descending_list(&self) -> String {
        self.columns.join(" DESC, ") + " DESC"
    }

    /// Returns the identity that a result row starts with, or `None` if it contains NULL.
    pub(super) fn read(&self, row: &[Option<String>]) -> Option<RowId> {
        let values = row.get(..self.len())?.iter().map(Option::as_deref);
        Some(RowId::from_values(values.collect::<Option<Vec<_>>>()?))
    }

    /// Returns the number of rows that one statement can list, with their versions.
    pub(super) fn max_rows(&self) -> usize {
        let mut sizes = BATCH_SIZES.into_iter();
        let size = sizes.rfind(|size| size * (self.len() + 1) <= MAX_PARAMETERS);
        size.unwrap_or(1)
    }

    /// Returns the condition for these rows, of which there must be 1 to [`Self::max_rows`].
    pub(super) fn is_one_of<'r>(
        &self,
        rows: impl ExactSizeIterator<Item = &'r RowId>,
        parameters: &mut Parameters,
    ) -> String {
        let rows = pad(rows).map(|row| self.values(row, parameters).join(", "));
        self.is_listed(&Vec::from_iter(rows))
    }

    /// Like [`Self::is_one_of`], with literals instead of parameters.
    pub(super) fn is_one_of_literals(&self, rows: &[RowId]) -> String {
        let to_literals = |row: &RowId| match row.number() {
            Some(number) => number.to_string(),
            None => {
                let values = row.values().zip(&self.types);
                let values = values.map(|(text, declared)| typed_value(&text, declared, literal));
                Vec::from_iter(values).join(", ")
            }
        };
        self.is_listed(&Vec::from_iter(rows.iter().map(to_literals)))
    }

    /// Returns the condition for the rows with these values, each row's separated by commas.
    fn is_listed(&self, rows: &[String]) -> String {
        if let [column] = &self.columns[..] {
            return format!("{column} IN ({})", rows.join(", "));
        }
        let aliases: Vec<String> = (0..self.len())
            .map(|index| format!("outboxd_{index}"))
            .collect();
        let matches = self.columns.iter().zip(&aliases);
        let matches: Vec<String> = matches
            .map(|(column, alias)| format!("{column} = {alias}"))
            .collect();
        format!(
            "EXISTS (SELECT * FROM (VALUES ({})) AS listed ({}) WHERE {})",
            rows.join("), ("),
            aliases.join(", "),
            matches.join(" AND ")
        )
    }

    /// Returns the condition for the rows that sort after this one.
    pub(super) fn is_after(&self, row: &RowId, parameters: &mut Parameters) -> String {
        self.compare(">", row, parameters)
    }

    /// Returns the condition that compares a row's identity with this one. `operator` is `<`, `<=`,
    /// `>` or `>=`.
    pub(super) fn compare(
        &self,
        operator: &str,
        row: &RowId,
        parameters: &mut Parameters,
    ) -> String {
        let strict = operator.trim_end_matches('=');
        let pairs = self.columns.iter().zip(self.values(row, parameters)).rev();
        pairs.fold(String::new(), |rest, (column, value)| {
            match rest.is_empty() {
                true => format!("{column} {operator} {value}"),
                false => {
                    format!("{column} {strict}= {value} AND ({column} {strict} {value} OR {rest})")
                }
            }
        })
    }

    /// Adds a row's identity as parameters, and returns an expression for each column.
    fn values(&self, row: &RowId, parameters: &mut Parameters) -> Vec<String> {
        if let Some(number) = row.number() {
            return vec![parameters.add(number)];
        }
        let values = row.values().zip(&self.types);
        values
            .map(|(text, declared)| {
                typed_value(&text, declared, |text| parameters.add(text.to_owned()))
            })
            .collect()
    }
}

/// Repeats the last item up to the next batch size.
pub(super) fn pad<T: Copy>(items: impl ExactSizeIterator<Item = T>) -> impl Iterator<Item = T> {
    let mut sizes = BATCH_SIZES.into_iter();
    let size = sizes
        .find(|size| *size >= items.len())
        .unwrap_or(items.len());
    let (mut items, mut last) = (items.fuse(), None);
    let next = move || {
        last = items.next().or(last);
        last
    };
    std::iter::from_fn(next).take(size)
}

/// Returns an expression of its column's type for a value as it was read. `to_sql` returns a parameter
/// or a literal.
///
/// Without the conversion, the server would convert a `varchar` column to the parameter's type and
/// scan the index, and would interpret a `datetime` according to the login's language.
fn typed_value(text: &str, declared: &str, to_sql: impl FnOnce(&str) -> String) -> String {
    let (sql_type, collation) =
        declared.split_at(declared.find(" COLLATE ").unwrap_or(declared.len()));
    let (text, style) = match sql_type.split('(').next().unwrap_or_default() {
        "bit" => (if text == "t" { "1" } else { "0" }, ""),
        "binary" | "varbinary" => (text.trim_start_matches("\\x"), ", 2"),
        "datetime" | "smalldatetime" => (text, ", 121"),
        _ => (text, ""),
    };
    // The collation selects the code page of the conversion.
    format!("CONVERT({sql_type}, {}{collation}{style})", to_sql(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statement_text_depends_only_on_the_batch_size() {
        let identity = Identity::new(&["Id"], vec!["uniqueidentifier".to_owned()]);
        let rows: Vec<RowId> = (0..500)
            .map(|n| RowId::from_values([&*n.to_string()]))
            .collect();
        let statements = (1..=500)
            .map(|count| identity.is_one_of(rows.iter().take(count), &mut Parameters::default()));
        let statements: std::collections::BTreeSet<String> = statements.collect();
        assert_eq!(statements.len(), BATCH_SIZES.len());
    }

    #[test]
    fn widest_key_stays_within_the_parameter_limit() {
        for width in 1..=32 {
            let identity = Identity::new(&vec!["a"; width], vec!["int".to_owned(); width]);
            let rows = vec![RowId::from_values(vec!["1"; width]); identity.max_rows()];
            let mut parameters = Parameters::default();
            identity.is_one_of(rows.iter(), &mut parameters);
            assert!(
                parameters.values().len() + rows.len() <= MAX_PARAMETERS,
                "{width}"
            );
        }
    }

    #[test]
    fn parameters_are_converted_to_the_type_of_the_column() {
        let types = ["varchar(9) COLLATE Greek_CI_AS", "datetime"].map(String::from);
        let identity = Identity::new(&["a", "b"], types.into());
        let row = RowId::from_values(["x", "2026-03-04 12:00:00.003"]);
        let (a, b) = (
            "CONVERT(varchar(9), @P1 COLLATE Greek_CI_AS)",
            "CONVERT(datetime, @P2, 121)",
        );
        assert_eq!(
            identity.is_after(&row, &mut Parameters::default()),
            format!("[a] >= {a} AND ([a] > {a} OR [b] > {b})")
        );
    }
}
