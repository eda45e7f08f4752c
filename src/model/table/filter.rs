//! Table include and exclude lists.

use crate::model::{MatchError, NameFilter, PatternList, PatternListError, TableName};

/// A filter for captured tables: Debezium's `table.include.list` or `table.exclude.list`.
///
/// A list consists of comma-separated Java regular expressions (`\,` is a literal comma). Each is
/// matched case-insensitively against the whole of `schema.table` (Debezium's `Filters`,
/// `Strings.setOfRegex`). Schema lists restrict the result further. System tables are never
/// captured.
#[derive(Debug, Clone)]
pub struct TableFilter {
    list: NameFilter,
    schemas: NameFilter,
    /// The option that lists the schemas to include.
    schemas_key: &'static str,
}

/// A list entry that matches no existing table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnmatchedEntry {
    /// The option name, such as `table.include.list`.
    pub list: &'static str,
    /// The pattern as configured.
    pub entry: String,
}

/// An invalid table list configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TableFilterError {
    /// Both lists are set. Debezium accepts only one.
    #[error("table.include.list and table.exclude.list are both set; remove one of them")]
    BothLists,
    /// A list contains an invalid pattern.
    #[error("{list}: {problem}")]
    List {
        /// `table.include.list` or `table.exclude.list`.
        list: &'static str,
        /// The pattern error.
        problem: PatternListError,
    },
}

impl TableFilter {
    /// Parses the lists. A blank list is treated as unset.
    ///
    /// # Errors
    /// Fails if both lists are set or a pattern is invalid.
    pub fn new(include: Option<&str>, exclude: Option<&str>) -> Result<Self, TableFilterError> {
        let is_set = |text: &&str| !text.trim().is_empty();
        let list = match (include.filter(is_set), exclude.filter(is_set)) {
            (None, None) => NameFilter::All,
            (Some(include), None) => NameFilter::Include(patterns("table.include.list", include)?),
            (None, Some(exclude)) => NameFilter::Exclude(patterns("table.exclude.list", exclude)?),
            (Some(_), Some(_)) => return Err(TableFilterError::BothLists),
        };
        Ok(Self {
            list,
            schemas: NameFilter::All,
            schemas_key: "schema.include.list",
        })
    }

    /// Restricts the filter to these schemas (`schema.include.list`, `schema.exclude.list`).
    pub fn within(self, schemas: NameFilter) -> Self {
        Self { schemas, ..self }
    }

    /// Like [`Self::within`], for schemas that the option `key` includes.
    pub(crate) fn within_listed(self, key: &'static str, schemas: NameFilter) -> Self {
        Self {
            schemas_key: key,
            ..self.within(schemas)
        }
    }

    /// Returns whether rows of `table` are captured.
    ///
    /// # Errors
    /// Fails if a pattern exceeds the backtracking limit, because neither result is a safe default.
    pub fn includes(&self, table: &TableName) -> Result<bool, MatchError> {
        if is_system_table(table) {
            return Ok(false);
        }
        Ok(self.schemas.includes(&table.schema)? && self.list.includes(&table.to_string())?)
    }

    /// Returns the tables that are listed by literal name: `schema.table` consisting of letters,
    /// digits and `_`, optionally with a backslash before the dot.
    pub fn plain_names(&self) -> Vec<TableName> {
        let NameFilter::Include(patterns) = &self.list else {
            return Vec::new();
        };
        let is_literal = |text: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_';
            !text.is_empty() && text.chars().all(is_allowed)
        };
        patterns
            .texts()
            .filter_map(|pattern| pattern.split_once('.'))
            .map(|(schema, name)| (schema.strip_suffix('\\').unwrap_or(schema), name))
            .filter(|(schema, name)| is_literal(schema) && is_literal(name))
            .map(|(schema, name)| TableName {
                schema: schema.to_owned(),
                name: name.to_owned(),
            })
            .collect()
    }

    /// Returns whether an include list has only [plain names](Self::plain_names).
    pub(super) fn is_plain(&self) -> bool {
        matches!(&self.list, NameFilter::Include(patterns) if patterns.texts().count() == self.plain_names().len())
    }

    /// Returns the entries in `table.include.list` and `schema.include.list` that do not match any
    /// of `tables`.
    ///
    /// # Errors
    /// See [`includes`](Self::includes).
    pub fn unmatched(&self, tables: &[&TableName]) -> Result<Vec<UnmatchedEntry>, MatchError> {
        let mut unmatched = Vec::new();
        if let NameFilter::Include(patterns) = &self.schemas {
            let names = tables.iter().map(|table| table.schema.clone());
            unmatched.extend(unmatched_entries(self.schemas_key, patterns, names)?);
        }
        if let NameFilter::Include(patterns) = &self.list {
            let mut names = Vec::new();
            for table in tables {
                if !is_system_table(table) && self.schemas.includes(&table.schema)? {
                    names.push(table.to_string());
                }
            }
            unmatched.extend(unmatched_entries(
                "table.include.list",
                patterns,
                names.into_iter(),
            )?);
        }
        Ok(unmatched)
    }

    /// See [`PatternList::signature`].
    pub(super) fn signature(&self) -> String {
        format!("{}\n{}", self.schemas.signature(), self.list.signature())
    }

    /// Returns the index of the first entry of the include list that matches the table.
    pub(crate) fn position(&self, table: &TableName) -> Option<usize> {
        match &self.list {
            NameFilter::Include(patterns) => patterns.position(&table.to_string()),
            NameFilter::All | NameFilter::Exclude(_) => None,
        }
    }

    /// Returns whether the filter is based on an include list.
    pub fn has_include_list(&self) -> bool {
        matches!(self.list, NameFilter::Include(_))
    }
}

fn unmatched_entries(
    list: &'static str,
    patterns: &PatternList,
    names: impl Iterator<Item = String>,
) -> Result<Vec<UnmatchedEntry>, MatchError> {
    let unmatched = patterns.unmatched(names)?.into_iter();
    let entry = |entry: &str| UnmatchedEntry {
        list,
        entry: entry.to_owned(),
    };
    Ok(unmatched.map(entry).collect())
}

fn patterns(list: &'static str, value: &str) -> Result<PatternList, TableFilterError> {
    PatternList::new(value).map_err(|problem| TableFilterError::List { list, problem })
}

fn is_system_table(table: &TableName) -> bool {
    let schema = table.schema.as_str();
    matches!(schema, "pg_catalog" | "information_schema")
        || schema.starts_with("pg_temp")
        || schema.starts_with("pg_toast")
        || table.name == "spatial_ref_sys"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn includes(include: Option<&str>, exclude: Option<&str>, schema: &str, name: &str) -> bool {
        let table = TableName {
            schema: schema.to_owned(),
            name: name.to_owned(),
        };
        TableFilter::new(include, exclude)
            .unwrap()
            .includes(&table)
            .unwrap()
    }

    #[test]
    fn table_in_unlisted_schema_is_excluded() {
        let schemas = NameFilter::Include(PatternList::new("app, pub.*").unwrap());
        let filter = TableFilter::new(Some(".*[.]outbox"), None)
            .unwrap()
            .within(schemas);
        for (schema, expected) in [("app", true), ("public", true), ("other", false)] {
            let table = TableName {
                schema: schema.to_owned(),
                name: "outbox".to_owned(),
            };
            assert_eq!(filter.includes(&table), Ok(expected), "{schema}");
        }
    }

    #[test]
    fn unmatched_entries_are_reported() {
        let schemas = NameFilter::Include(PatternList::new("app, pubic").unwrap());
        let filter = TableFilter::new(Some("app[.]a.*, app.typo, public.outbox"), None)
            .unwrap()
            .within(schemas);
        let table = |schema: &str, name: &str| TableName {
            schema: schema.to_owned(),
            name: name.to_owned(),
        };
        let tables = [table("app", "a1"), table("public", "outbox")];
        let tables: Vec<&TableName> = tables.iter().collect();
        let unmatched = filter.unmatched(&tables).unwrap();
        let unmatched_entries: Vec<_> = unmatched
            .iter()
            .map(|entry| (entry.list, &*entry.entry))
            .collect();
        let list = "table.include.list";
        assert_eq!(
            unmatched_entries,
            [
                ("schema.include.list", "pubic"),
                (list, "app.typo"),
                (list, "public.outbox"),
            ]
        );
    }

    #[test]
    fn literal_names_are_distinguished_from_patterns() {
        let filter = TableFilter::new(Some(r"public.outbox, s\.o_1, public.out.*"), None).unwrap();
        let names: Vec<String> = filter
            .plain_names()
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(names, ["public.outbox", "s.o_1"]);
    }

    #[test]
    fn pattern_matches_whole_name_case_insensitively() {
        assert!(includes(Some("public.outbox"), None, "public", "outbox"));
        assert!(includes(Some("PUBLIC.Outbox"), None, "public", "outBOX"));
        assert!(!includes(Some("public.outbox"), None, "public", "outbox_2"));
        assert!(!includes(Some("outbox"), None, "public", "outbox"));
        assert!(includes(
            Some(r"public\.outbox_.*"),
            None,
            "public",
            "outbox_b"
        ));
        assert!(!includes(
            Some(r"public\.outbox_.*"),
            None,
            "public",
            "outbox"
        ));
    }

    #[test]
    fn whitespace_around_list_items_is_ignored() {
        for name in ["a", "b"] {
            assert!(
                includes(Some(" public.a ,\tpublic.b ,"), None, "public", name),
                "{name}"
            );
        }
        assert!(!includes(Some("public.a, public.b"), None, "public", "c"));
    }

    #[test]
    fn escaped_comma_is_part_of_pattern() {
        assert!(includes(
            Some(r"public\.t[0-9]{1\,2}"),
            None,
            "public",
            "t42"
        ));
        assert!(includes(Some(r"public.a\,b"), None, "public", "a,b"));
    }

    #[test]
    fn exclude_list_captures_all_other_tables() {
        assert!(!includes(None, Some("public.log.*"), "public", "log_1"));
        assert!(includes(None, Some("public.log.*"), "public", "outbox"));
    }

    #[test]
    fn default_filter_captures_all_but_system_tables() {
        assert!(includes(None, None, "public", "outbox"));
        assert!(includes(Some(" "), Some(""), "public", "outbox"));
        let system = [
            ("pg_catalog", "pg_class"),
            ("information_schema", "tables"),
            ("pg_temp_3", "t"),
            ("pg_toast", "pg_toast_1"),
            ("public", "spatial_ref_sys"),
        ];
        for (schema, name) in system {
            assert!(!includes(None, None, schema, name), "{schema}.{name}");
            assert!(!includes(Some(".*"), None, schema, name), "{schema}.{name}");
        }
    }

    #[test]
    fn setting_both_lists_is_rejected() {
        assert_eq!(
            TableFilter::new(Some("a.b"), Some("c.d")).err(),
            Some(TableFilterError::BothLists)
        );
    }

    #[test]
    fn invalid_pattern_error_names_its_list() {
        let error = TableFilter::new(Some(r"public\.t\d{1,2}"), None)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(r"table.include.list: invalid pattern 'public\.t\d{1'"),
            "{error}"
        );
        assert!(
            error.contains(r"escape a comma within a pattern as \,"),
            "{error}"
        );
    }

    #[test]
    fn has_include_list_is_true_only_for_include_list() {
        assert!(
            TableFilter::new(Some("a.b"), None)
                .unwrap()
                .has_include_list()
        );
        assert!(
            !TableFilter::new(None, Some("a.b"))
                .unwrap()
                .has_include_list()
        );
        assert!(!TableFilter::new(None, None).unwrap().has_include_list());
    }
}
