//! Reads a table's indexes, and recommends one for the queries of a mapping.

use std::sync::LazyLock;

use fancy_regex::Regex;

use super::Database;
use super::catalog::{is_true, query_catalog, text};
use super::columns::CatalogColumn;
use super::dialect::{bracketed, quoted};
use crate::model::{DatabaseKind, MappingOptions, Predicate, TableName};
use crate::source::poll::{Keep, TableMapping};
use crate::source::sql::SqlDatabase;
use crate::source::sqlserver::SqlServerError;

pub(super) struct Index {
    name: String,
    is_unique: bool,
    has_filter: bool,
    /// The predicate of a filtered index, which is hidden without the VIEW DEFINITION privilege.
    pub(super) filter: Option<String>,
    /// The key columns.
    pub(super) columns: Vec<String>,
}

impl Index {
    /// Returns whether the index has all rows, in the order of this column.
    pub(super) fn starts_with(&self, column: &str) -> bool {
        !self.has_filter && self.columns.first().is_some_and(|first| first == column)
    }

    pub(super) fn is_filtered_by(&self, condition: &str) -> bool {
        self.filter.as_deref().map(normalise) == Some(normalise(condition))
    }

    pub(super) fn has_hidden_filter(&self) -> bool {
        self.has_filter && self.filter.is_none()
    }
}

impl Database {
    /// Returns the enabled indexes, starting with the primary key.
    pub(super) async fn indexes(&self, table: &TableName) -> Result<Vec<Index>, SqlServerError> {
        let sql = "SELECT i.name, i.is_unique, i.has_filter, i.filter_definition, c.name FROM sys.indexes AS i JOIN sys.index_columns AS ic ON ic.object_id = i.object_id AND ic.index_id = i.index_id AND ic.key_ordinal > 0 JOIN sys.columns AS c ON c.object_id = i.object_id AND c.column_id = ic.column_id WHERE i.object_id = OBJECT_ID(@P1) AND i.is_disabled = 0 ORDER BY i.is_primary_key DESC, i.index_id, ic.key_ordinal";
        let mut indexes: Vec<Index> = Vec::new();
        for row in query_catalog(&self.session, sql, &quoted(table)).await? {
            let (name, column) = (text(&row, 0), text(&row, 4));
            match indexes.last_mut().filter(|index| index.name == name) {
                Some(index) => index.columns.push(column),
                None => indexes.push(Index {
                    name,
                    is_unique: is_true(&row, 1),
                    has_filter: is_true(&row, 2),
                    filter: row.get(3).cloned().flatten(),
                    columns: vec![column],
                }),
            }
        }
        Ok(indexes)
    }
}

/// Returns the columns of each unique index that covers all rows.
pub(super) fn unique_keys(indexes: &[Index]) -> Vec<Vec<String>> {
    let indexes = indexes
        .iter()
        .filter(|index| index.is_unique && !index.has_filter);
    indexes.map(|index| index.columns.clone()).collect()
}

/// Returns the IDENTITY column if it has a filtered unique index. The server numbers the rows
/// outside the filter too, so the column can serve as the key of a table that has no other.
pub(super) fn filtered_identity_key(
    indexes: &[Index],
    columns: &[CatalogColumn],
) -> Option<Vec<String>> {
    let identity = columns.iter().find(|column| column.is_identity)?;
    let mut indexes = indexes.iter();
    let index = indexes.find(|index| index.is_unique && index.columns == [identity.name()])?;
    Some(index.columns.clone())
}

/// Removes what the server adds when it stores a predicate, as in `([State]=(0))`.
fn normalise(sql: &str) -> String {
    sql.replace(['(', ')', '[', ']', '"', ' '], "")
        .to_lowercase()
        .replace("n'", "'")
        .replace("!=", "<>")
}

fn conjuncts(sql: &str) -> Vec<String> {
    // The server encloses the whole filter in parentheses.
    let inner = sql.strip_prefix('(').and_then(|sql| sql.strip_suffix(')'));
    let predicate = inner
        .into_iter()
        .chain([sql])
        .find_map(|sql| Predicate::parse(sql, DatabaseKind::SqlServer).ok());
    predicate.map_or(Vec::new(), |predicate| predicate.immutable_terms().to_vec())
}

/// Returns a term in a form that an index filter accepts, or `None` if there is none. A filter can
/// only compare a stored column with constants that need no conversion of the column.
fn filter_term(term: &str, columns: &[CatalogColumn]) -> Option<String> {
    static COMPARISON: LazyLock<Option<Regex>> = LazyLock::new(|| {
        let constant = r"(?:-?\d+|N?'(?:[^']|'')*')";
        Regex::new(&format!(
            r#"(?i)^[\s(]*(\w+|\[[^\]]+\]|"[^"]+")\s*(IS\s+(?:NOT\s+)?NULL|(?:[<>!]?=|<>|[<>])\s*{constant}|IN\s*\(\s*{constant}(?:\s*,\s*{constant})*\s*\))[\s)]*$"#
        ))
        .ok()
    });
    let parts = COMPARISON.as_ref()?.captures(term).ok()??;
    let (name, test) = (parts.get(1)?.as_str(), parts.get(2)?.as_str());
    let name = name.trim_matches(['[', ']', '"']).to_lowercase();
    let column = columns
        .iter()
        .find(|column| column.name().to_lowercase() == name)?;
    let mut outside_strings = test.split('\'').step_by(2);
    let is_unicode = test.contains('\'') && outside_strings.any(|text| text.ends_with(['N', 'n']));
    let is_usable = !(column.is_computed || is_unicode && column.has_code_page());
    is_usable.then(|| format!("{} {test}", bracketed(column.name())))
}

/// The indexes and columns of a table, against which the queries of a mapping are checked.
pub(super) struct IndexAdvisor<'a> {
    pub(super) mapping: &'a TableMapping,
    pub(super) columns: &'a [CatalogColumn],
    pub(super) indexes: &'a [Index],
}

impl IndexAdvisor<'_> {
    /// Returns the statement that creates an index for the pending rows, unless one exists.
    pub(super) fn for_pending_rows(&self) -> Option<String> {
        let pending = Database::sql(self.mapping).pending_condition();
        // If delivered rows are deleted, an index in the right order is enough.
        let mut indexes = self.indexes.iter();
        if self.mapping.keep == Keep::NotAtAll
            && indexes.any(|index| self.is_in_order(index) && !index.has_filter)
        {
            return None;
        }
        self.recommend("Pending", &pending, true)
    }

    /// Returns the statement that creates an index for the dead rows, unless one exists.
    pub(super) fn for_dead_rows(&self) -> Option<String> {
        let dead = self.mapping.states.predicate(MappingOptions::DEAD)?;
        self.recommend("Dead", &dead.to_string(), false)
            .filter(|_| self.mapping.keep != Keep::NotAtAll)
    }

    fn is_in_order(&self, index: &Index) -> bool {
        index
            .columns
            .first()
            .is_some_and(|first| first == self.mapping.order_column())
    }

    fn recommend(&self, purpose: &str, condition: &str, needs_order: bool) -> Option<String> {
        let predicate = Predicate::parse(condition, DatabaseKind::SqlServer).ok()?;
        let terms = conjuncts(condition).into_iter();
        let terms: Vec<String> = terms
            .filter_map(|term| filter_term(&term, self.columns))
            .collect();
        let indexable = || {
            self.columns
                .iter()
                .filter(|it| !it.is_large() && !it.is_computed)
                .map(CatalogColumn::name)
        };
        // Without a filter, the columns of the condition lead the key, so that it can seek.
        let mut keys: Vec<&str> = indexable()
            .filter(|name| terms.is_empty() && predicate.uses_column(name))
            .collect();
        if keys.is_empty() && terms.is_empty() && !needs_order {
            return None;
        }
        let is_unrestricted = keys.is_empty() && terms.is_empty();
        let serves = |index: &Index| match &index.filter {
            Some(filter) => {
                let required = conjuncts(filter);
                let is_implied =
                    |term: &String| terms.iter().any(|it| normalise(it) == normalise(term));
                !required.is_empty()
                    && required.iter().all(is_implied)
                    && (!needs_order || self.is_in_order(index))
            }
            None if index.has_filter => false,
            None if is_unrestricted => self.is_in_order(index),
            None => index
                .columns
                .first()
                .is_some_and(|first| predicate.uses_column(first)),
        };
        if self.indexes.iter().any(serves) {
            return None;
        }
        for name in self.mapping.order_columns() {
            if !keys.contains(&name) && indexable().any(|it| it == name) {
                keys.push(name);
            }
        }
        let is_used = |name: &str| {
            let mut predicates = self.mapping.predicates();
            predicate.uses_column(name) || predicates.any(|(_, it)| it.uses_column(name))
        };
        let included = indexable().filter(|name| !keys.contains(name) && is_used(name));
        let clause = |before: &str, items: Vec<String>, separator: &str, after: &str| match items
            .is_empty()
        {
            true => String::new(),
            false => format!("{before}{}{after}", items.join(separator)),
        };
        let base = format!("IX_Outbox_{purpose}");
        let mut names = std::iter::once(base.clone()).chain((2..).map(|n| format!("{base}_{n}")));
        let name = names.find(|name| {
            self.indexes
                .iter()
                .all(|index| !index.name.eq_ignore_ascii_case(name))
        })?;
        Some(format!(
            "CREATE INDEX [{name}] ON {}{}{}{};",
            quoted(self.mapping.name()),
            clause(
                " (",
                keys.iter().map(|name| bracketed(name)).collect(),
                ", ",
                ")"
            ),
            clause(" INCLUDE (", included.map(bracketed).collect(), ", ", ")"),
            clause(" WHERE ", terms, " AND ", "")
        ))
    }
}
