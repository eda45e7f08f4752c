//! Debezium's options that narrow a snapshot, and the one rule that refuses them.
//!
//! outboxd does not apply these options. They matter only if a snapshot is about to read a table
//! that they would change, and that table has rows. The rule is therefore applied by each start that
//! would take a snapshot, and not when a file is loaded.

use crate::model::finding::Finding;
use crate::model::{
    DatabaseKind, MAX_LISTED_NAMES, MappingOptions, PatternList, PlainSelect, Predicate, TableName,
    advice, list_names,
};

/// What Debezium's options, and outboxd's own, say about the rows of a snapshot.
#[derive(Debug, Clone, Default)]
pub(crate) struct SnapshotNarrowing {
    /// The only tables that Debezium reads.
    pub(crate) tables: Option<PatternList>,
    pub(crate) queries: Vec<SnapshotQuery>,
    /// Whether a Java class builds the queries of the other tables.
    pub(crate) has_query_class: bool,
    /// `outboxd.snapshot.filter`
    pub(crate) filter: Option<Predicate>,
    /// `outboxd.snapshot.order.by`
    pub(crate) order_by: Vec<String>,
}

/// The query with which Debezium reads one table.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotQuery {
    /// The table's name, without quotes.
    pub(crate) table: String,
    pub(crate) database: DatabaseKind,
    /// `None` if outboxd's options cannot express the query.
    pub(crate) select: Option<PlainSelect>,
    /// Whether messages must not quote the query.
    pub(crate) is_hidden: bool,
}

impl SnapshotNarrowing {
    pub(crate) const TABLES: &str = "snapshot.include.collection.list";
    pub(crate) const QUERIES: &str = "snapshot.select.statement.overrides";
    pub(crate) const QUERY_MODE: &str = "snapshot.query.mode";
    pub(crate) const ORDER_BY: &str = "outboxd.snapshot.order.by";

    /// Returns whether Debezium's snapshot of this table may differ from outboxd's.
    pub(crate) fn changes(&self, table: &TableName) -> bool {
        self.changing_option(table).is_some()
    }

    /// Refuses a snapshot of these `outboxes` if it would be changed. Of those that the options
    /// [change](Self::changes), `with_rows` must have the ones that are not empty.
    pub(crate) fn refusal(
        &self,
        outboxes: &[&TableName],
        with_rows: &[&TableName],
    ) -> Option<Finding> {
        let option = with_rows
            .iter()
            .find_map(|table| self.changing_option(table))?;
        let is_changed = |table: &&&TableName| self.changing_option(table) == Some(option);
        let changed = list_names(with_rows.iter().filter(is_changed));

        let fix = match option {
            Self::TABLES => self.advise_on_tables(outboxes),
            Self::QUERIES => self.advise_on_queries(outboxes),
            _ => advise_in_general(option),
        };
        Some(Finding::error(
            format!(
                "A snapshot is about to send the existing rows of {changed}, but outboxd does not apply {option}, \
                 which changes Debezium's snapshot of them."
            ),
            advice(fix),
        ))
    }

    fn changing_option(&self, table: &TableName) -> Option<&'static str> {
        if !self.includes(table) {
            return Some(Self::TABLES);
        }
        match self.query(table) {
            Some(query) => (!self.has_equivalent(query, table)).then_some(Self::QUERIES),
            None => self.has_query_class.then_some(Self::QUERY_MODE),
        }
    }

    fn includes(&self, table: &TableName) -> bool {
        let mut list = self.tables.iter();
        list.all(|list| list.matches(&table.to_string()) == Ok(true))
    }

    fn query(&self, table: &TableName) -> Option<&SnapshotQuery> {
        let mut queries = self.queries.iter();
        queries.find(|query| query.table.eq_ignore_ascii_case(&table.to_string()))
    }

    /// Returns whether outboxd's options have the query's condition and its order, where it has them.
    fn has_equivalent(&self, query: &SnapshotQuery, table: &TableName) -> bool {
        let Some(select) = query.select.as_ref().filter(|select| select.reads(table)) else {
            return false;
        };

        let has_condition = select.condition.iter().all(|condition| {
            let mut filter = self.filter.iter();
            filter.any(|filter| filter.is_same_as(condition, query.database))
        });
        has_condition && self.order_by.starts_with(&select.order_by)
    }

    fn advise_on_tables(&self, outboxes: &[&TableName]) -> String {
        let option = Self::TABLES;
        let included = outboxes.iter().filter(|table| self.includes(table));
        let included = Vec::from_iter(included.map(|table| to_pattern(table)));

        let equivalent = match included.len() {
            0 => {
                return format!(
                    "remove {option} to send all rows; to send none of them, also set `{}=1=0`",
                    MappingOptions::SNAPSHOT_FILTER
                );
            }
            1..=MAX_LISTED_NAMES => format!("set `table.include.list={}`", included.join(",")),
            _ => "reduce table.include.list to the tables that it matches".to_owned(),
        };
        format!(
            "remove {option} to send all rows; or {equivalent}, and deliver the other outboxes with a second \
             connector that has snapshot.mode=no_data"
        )
    }

    fn advise_on_queries(&self, outboxes: &[&TableName]) -> String {
        let option = Self::QUERIES;
        let Some((condition, order_by)) = self.common_clauses(outboxes) else {
            return advise_in_general(option);
        };

        let filter =
            condition.map(|condition| (MappingOptions::SNAPSHOT_FILTER, condition.to_owned()));
        let order = (!order_by.is_empty()).then(|| (Self::ORDER_BY, order_by.join(",")));
        let assignments = order.into_iter().chain(filter).map(|(key, value)| {
            // Backticks mark the end of a value, so they cannot enclose MySQL's quoted names.
            let quote = if value.contains('`') { "" } else { "`" };
            format!("{quote}{key}={value}{quote}")
        });
        format!(
            "instead of {option}, set {}",
            Vec::from_iter(assignments).join(" and ")
        )
    }

    /// Returns the condition and the order that the queries of all outboxes have, if they may be shown.
    fn common_clauses(&self, outboxes: &[&TableName]) -> Option<(Option<&str>, &[String])> {
        let mut clauses = outboxes.iter().map(|table| {
            let query = self.query(table).filter(|query| !query.is_hidden)?;
            let select = query.select.as_ref().filter(|select| select.reads(table))?;
            let condition = select.condition.as_ref().map(Predicate::text);
            Some((condition, select.order_by.as_slice()))
        });

        let first = clauses.next()??;
        clauses.all(|other| other == Some(first)).then_some(first)
    }
}

fn advise_in_general(option: &str) -> String {
    format!(
        "remove {option}, and put the query's condition in {} and its sort columns in {}; these apply to all \
         outboxes, so one that needs other values needs a connector of its own",
        MappingOptions::SNAPSHOT_FILTER,
        SnapshotNarrowing::ORDER_BY
    )
}

/// Returns a pattern for a table's name that needs no backslash, which each form of file writes differently.
fn to_pattern(table: &TableName) -> String {
    let is_special = |character: char| !character.is_alphanumeric() && !"_-".contains(character);
    table.to_string().replace(is_special, ".")
}
