//! Renders a table's columns and row states as SQL.

use super::Dialect;
use crate::model::{KeySource, MappingOptions, Zone};
use crate::source::poll::{KEY_OPTION, Keep, SqlCondition, TableMapping};
use crate::source::table::{DeliveredRows, RowCondition};

/// The SQL fragments of a mapped table in one dialect.
#[derive(Clone, Copy)]
pub(in crate::source) struct QueueSql<'t> {
    pub(super) dialect: &'static dyn Dialect,
    pub(in crate::source) mapping: &'t TableMapping,
}

impl<'t> QueueSql<'t> {
    pub(super) const fn new(dialect: &'static dyn Dialect, mapping: &'t TableMapping) -> Self {
        Self { dialect, mapping }
    }

    pub(in crate::source) fn table(&self) -> String {
        self.dialect.table(&self.mapping.table)
    }

    /// See [`Dialect::scan`].
    pub(super) fn scan(&self) -> String {
        self.dialect.scan(&self.mapping.table)
    }

    /// Returns the first order column.
    pub(in crate::source) fn order_column(&self) -> String {
        self.dialect.quote(self.mapping.order_column())
    }

    /// Returns the order columns, separated by commas.
    pub(in crate::source) fn order_list(&self) -> String {
        self.column_list(self.mapping.order_columns())
    }

    /// Returns the expressions in whose order the rows are sent.
    pub(in crate::source) fn sort_keys(&self) -> Vec<String> {
        let columns = self.mapping.order_columns().into_iter();
        let mut keys = Vec::from_iter(columns.map(|name| self.dialect.quote(name)));
        if let Some(count) = self.mapping.keys.write_order_after {
            keys.truncate(count);
            keys.extend(self.dialect.write_order(self.mapping, count));
        }
        keys
    }

    /// Returns the query for `columns` of the first rows that meet a condition.
    pub(in crate::source) fn first_rows(
        &self,
        columns: &str,
        condition: &str,
        limit: usize,
    ) -> String {
        let query = format!(
            "SELECT {columns} FROM {} WHERE {condition} ORDER BY {}",
            self.scan(),
            self.order_list()
        );
        self.dialect.limit(&query, limit)
    }

    pub(in crate::source) fn column_list(&self, names: Vec<&str>) -> String {
        join(names.into_iter().map(|name| self.dialect.quote(name)), ", ")
    }

    /// Returns the table's columns, with NULL for unused ones, followed by its computed values, the
    /// result of its guards if it has any, and the row's version.
    pub(in crate::source) fn select_list(&self, version: &str) -> String {
        let (dialect, mapping) = (self.dialect, self.mapping);
        let columns = mapping.relation().columns.iter().enumerate();
        let columns =
            columns.map(
                |(index, column)| match mapping.unused_columns.contains(&index) {
                    true => "NULL".to_owned(),
                    false => dialect.output(&mapping.table, dialect.quote(&column.name)),
                },
            );
        let columns = columns.chain(self.computed_values());
        let columns = columns.chain(self.doubt_expression(false));
        join(columns.chain([version.to_owned()]), ", ")
    }

    /// Returns the expression for the value that selects the topic.
    pub(in crate::source) fn route_expression(&self) -> String {
        self.value(&self.mapping.events.route)
    }

    pub(in crate::source) fn computed_values(&self) -> impl Iterator<Item = String> {
        let computed = self.mapping.table.facts.computed.iter();
        computed.map(|value| self.masked(&value.column.name, value.sql.clone()))
    }

    fn value(&self, name: &str) -> String {
        let table = &self.mapping.table;
        self.masked(name, table.value_sql(name, |name| self.dialect.quote(name)))
    }

    /// Makes an option's expression NULL for the rows for which it is known to fail.
    fn masked(&self, option: &str, expression: String) -> String {
        match self.mapping.failing_rows().mask(option) {
            Some(mask) => format!("CASE WHEN {mask} THEN NULL ELSE {expression} END"),
            None => expression,
        }
    }

    /// Returns the expression for the record key, or `None` if records have no key.
    pub(in crate::source) fn key_expression(&self) -> Option<String> {
        match &self.mapping.events.key_source {
            KeySource::Column => {
                let column = self.value(&self.mapping.key);
                Some(self.dialect.text(&self.mapping.table, &column))
            }
            KeySource::Field(_) => Some(self.masked(KEY_OPTION, self.key_field()?)),
            KeySource::None => None,
        }
    }

    /// Returns the expression for a key that is a field of a column, without its mask.
    pub(super) fn key_field(&self) -> Option<String> {
        let KeySource::Field(path) = &self.mapping.events.key_source else {
            return None;
        };
        let column = self.value(&self.mapping.key);
        Some(self.dialect.json_field(self.mapping, &column, path))
    }

    /// Returns the expression for a row's age in milliseconds.
    pub(in crate::source) fn age_expression(&self) -> Option<String> {
        let name = self.mapping.created_column()?;
        Some(
            self.dialect
                .age(&self.dialect.quote(name), self.zone_of(name)),
        )
    }

    /// Like [`Self::age_expression`], but a row that was scheduled for later counts from its due time.
    pub(super) fn delay_expression(&self) -> Option<String> {
        let created = self.dialect.quote(self.mapping.created_column()?);
        let mut delay = self.age_expression()?;

        for name in self.mapping.due_time_columns() {
            let due = self.dialect.quote(name);
            let now = self.dialect.now(self.zone_of(name));
            let age = self.dialect.age(&due, self.zone_of(name));
            delay = format!(
                "CASE WHEN {due} > {created} AND {due} <= {now} THEN {age} ELSE {delay} END"
            );
        }
        Some(delay)
    }

    pub(super) fn zone_of(&self, name: &str) -> Option<&'t Zone> {
        self.mapping.zone_of(name).map(|it| &it.zone)
    }

    pub(in crate::source) fn render(&self, condition: &SqlCondition) -> String {
        let dialect = self.dialect;
        let quote = |name: &str| dialect.quote(name);
        match condition {
            SqlCondition::Sql(sql) => sql.clone(),
            SqlCondition::Test(column, test) => format!("{} {test}", quote(column)),
            SqlCondition::Unset {
                column,
                is_nullable,
            } => dialect.is_unset(&quote(column), *is_nullable),
            SqlCondition::Below(column, limit) => {
                format!("COALESCE({}, 0) < {limit}", quote(column))
            }
            SqlCondition::Clock(column, operator) => {
                format!(
                    "{} {operator} {}",
                    quote(column),
                    dialect.now(self.zone_of(column))
                )
            }
            SqlCondition::Text(column, operator, values) => {
                let values = join(values.iter().map(|it| dialect.literal(it)), ", ");
                format!(
                    "{} {operator} ({values})",
                    dialect.lower_text(&quote(column))
                )
            }
            SqlCondition::All(terms) => join(terms.iter().map(|it| self.render(it)), " AND "),
            SqlCondition::Any(terms) => join(terms.iter().map(|it| self.render(it)), " OR "),
            SqlCondition::Group(inner) => format!("({})", self.render(inner)),
            SqlCondition::Not(inner) => format!("NOT ({})", self.render(inner)),
            SqlCondition::NotTrue(inner) => dialect.is_not_true(&self.render(inner)),
        }
    }

    /// Returns the condition for pending rows, which may include dead ones.
    pub(in crate::source) fn pending_condition(&self) -> String {
        self.render(&self.mapping.states.pending)
    }

    /// Returns the condition for dead rows, or `None` if no row can be dead.
    pub(super) fn dead_condition(&self) -> Option<String> {
        Some(self.render(self.mapping.states.dead.as_ref()?))
    }

    /// Returns the condition for pending rows that are not dead.
    pub(in crate::source) fn deliverable_condition(&self) -> String {
        self.render(&self.mapping.states.deliverable)
    }

    /// Returns the condition for deliverable rows that are due and not leased by another worker.
    pub(in crate::source) fn ready_condition(&self) -> String {
        let mask = self.mapping.failing_rows().mask(MappingOptions::DUE);
        let due = self.mapping.due_condition().map(|due| {
            let due = self.render(&due);
            match mask {
                // Such a row is read, so that it is reported and holds back its key.
                Some(mask) => format!("CASE WHEN {mask} THEN 1 WHEN {due} THEN 1 END = 1"),
                None => due,
            }
        });
        join(
            [self.deliverable_condition()].into_iter().chain(due),
            " AND ",
        )
    }

    pub(in crate::source) fn delivered_condition(&self) -> String {
        self.without_doubt(self.render(&self.mapping.states.delivered), true)
    }

    /// Returns the condition for rows that are due for deletion, or `None` if rows never expire.
    pub(in crate::source) fn expired_condition(&self) -> Option<String> {
        let (Keep::Days(days), name) = (self.mapping.keep, self.mapping.retention_column()?) else {
            return None;
        };
        let zones = match self.mapping.zone_of(name) {
            Some(zone) => zone.retention_zones().into_iter().map(Some).collect(),
            None => vec![None],
        };
        let is_older = zones.into_iter().map(|zone| {
            let limit = self.dialect.days_before(&self.dialect.now(zone), days);
            format!("{} < {limit}", self.dialect.quote(name))
        });
        Some(join(
            [self.delivered_condition()].into_iter().chain(is_older),
            " AND ",
        ))
    }

    pub(in crate::source) fn delivered_rows(&self) -> RowCondition {
        RowCondition::Delivered(DeliveredRows(self.delivered_condition()))
    }

    /// Selects the rows that are delivered, dead or ready to be sent, unless every row is.
    pub(in crate::source) fn sendable_rows(&self) -> Option<RowCondition> {
        let undelivered = [self.ready_condition()]
            .into_iter()
            .chain(self.dead_condition());
        let undelivered = undelivered.map(|rows| self.without_doubt(rows, false));
        let rows = [self.delivered_condition()].into_iter().chain(undelivered);
        self.mapping
            .has_unsendable_rows()
            .then(|| RowCondition::any_of(rows))
    }

    /// Returns an expression for the number of the first guard that puts a row in doubt, which is 0
    /// if none does. `is_marked` selects the rules for rows that have outboxd's mark.
    pub(in crate::source) fn doubt_expression(&self, is_marked: bool) -> Option<String> {
        let doubts = self.mapping.doubts(is_marked);
        let branches =
            doubts.map(|(it, number)| format!("WHEN {} THEN {number}", self.render(&it)));
        let branches = join(branches, " ");
        (!branches.is_empty()).then(|| format!("CASE {branches} ELSE 0 END"))
    }

    fn without_doubt(&self, condition: String, is_marked: bool) -> String {
        match self.doubt_expression(is_marked) {
            Some(doubt) => format!("({condition} AND {doubt} = 0)"),
            None => condition,
        }
    }
}

pub(super) fn join(items: impl Iterator<Item = String>, separator: &str) -> String {
    items.collect::<Vec<_>>().join(separator)
}
