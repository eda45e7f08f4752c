//! Combines the stream's description of a table's columns with the catalog's (rule R6).
//!
//! The type always comes from the stream. The stream does not report NOT NULL or defaults, so as in
//! Debezium they come from the column that now has the same name.

use super::problem::TableProblem;
use crate::convert::{Column, Converter, DefaultExpression, Modes};
use crate::model::{self, ColumnType, DebeziumVersion, Relation, TableFacts, TypeOid};
use crate::router::{MessageOptions, Plan};

/// The columns of a table at one point in the stream.
#[derive(Clone, Copy)]
pub(super) struct TableColumns<'t> {
    pub(super) relation: &'t Relation,
    pub(super) facts: &'t TableFacts,
    pub(super) modes: &'t Modes,
    pub(super) version: DebeziumVersion,
    /// See [`MessageOptions::is_own_mapping`].
    pub(super) is_own_mapping: bool,
    /// Whether a converter shows schemas, with their defaults.
    pub(super) has_schemas: bool,
}

impl<'t> TableColumns<'t> {
    /// Returns the type of the column at `index`, with domains resolved.
    pub(super) fn column_type(self, index: usize) -> Result<ColumnType, TableProblem> {
        let described = self.described(index)?;
        let user_type = self.facts.types.get(&described.type_oid);
        let current = self.facts.column(&described.name);
        Ok(match (user_type, current) {
            (Some(user_type), _) => user_type.column_type.clone(),
            // SQL Server's types have no OID that could be resolved.
            (None, Some(current)) if described.type_oid.is_user_defined() => {
                current.column_type.clone()
            }
            (None, _) => ColumnType::from_oid(described.type_oid, described.type_modifier),
        })
    }

    /// Returns the column at `index` with its schema.
    pub(super) fn column(self, index: usize) -> Result<Column, TableProblem> {
        if self.is_computed(index) {
            return Ok(Column::text());
        }
        let (described, column_type) = (self.described(index)?, self.column_type(index)?);
        let user_type = self.facts.types.get(&described.type_oid);
        let current = self.facts.column(&described.name);
        let not_null = current.is_some_and(|current| current.not_null);
        let default = self.facts.default_values.get(&described.name);
        let default = default.filter(|_| self.keeps_default(&described.name));
        let default = default.map(String::as_str);
        let variant = self.facts.variants.get(&described.name);
        let column = Column::of_variant((&column_type, variant), not_null, default, self.modes);
        let mut column = column.map_err(|why| TableProblem::Type {
            column: described.name.clone(),
            why,
        })?;
        column.correct_type(&column_type, self.version);
        let is_domain = user_type.is_some_and(|user_type| user_type.is_domain);
        let mut column = match self.default(&described.name) {
            Some(default) if !is_domain => column.with_default(&column_type, default),
            _ => column,
        };
        column.adapt_to(self.version);

        // The zone is that of the current column, which may have had another type.
        let is_local =
            matches!(column_type, ColumnType::BuiltIn { oid, .. } if oid == TypeOid::TIMESTAMP);
        Ok(match self.facts.zones.get(&described.name) {
            Some(zone) if self.is_own_mapping && is_local => column.in_zone(zone),
            _ => column,
        })
    }

    /// Returns whether a column's default is part of its schema, and so replaces NULL.
    ///
    /// outboxd's own mapping keeps it only where there is no NULL to replace, and where removing it
    /// would change the bytes of every key.
    fn keeps_default(self, name: &str) -> bool {
        let is_required = self
            .facts
            .column(name)
            .is_some_and(|column| column.not_null);
        !self.is_own_mapping || is_required && self.has_schemas
    }

    /// Like [`Self::column`], but also fails if the converter's output depends on a detail of a
    /// dropped type.
    pub(super) fn column_for(
        self,
        converter: &Converter,
        index: usize,
    ) -> Result<Column, TableProblem> {
        if let Ok(described) = self.described(index)
            && let Some(user_type) = self.facts.types.get(&described.type_oid)
            && let Some(name) = &user_type.dropped
        {
            let dropped = (described.type_oid, name);
            Column::check_dropped_type(dropped, &user_type.column_type, converter, self.modes)
                .map_err(|why| TableProblem::Type {
                    column: described.name.clone(),
                    why,
                })?;
        }
        self.column(index)
    }

    /// Checks the types of the columns that the message options read as text.
    pub(super) fn check_types(
        self,
        plan: &Plan,
        message: &MessageOptions,
    ) -> Result<(), TableProblem> {
        let check = |index, require: fn(&Column, &'static str) -> _, option| {
            if self.is_computed(index) {
                return Ok(());
            }
            let column = self.described(index)?.name.clone();
            let result: Result<(), _> = require(&self.column(index)?, option);
            result.map_err(|why| TableProblem::Type { column, why })
        };
        if message.topic.is_some() && !plan.has_fixed_topic() {
            check(
                plan.route_column(),
                Column::require_name,
                message.topic_option(),
            )?;
        }
        let json_columns = [
            message.key_field().zip(Some(plan.key_column())),
            message.value_field().zip(Some(plan.payload_column())),
            message.headers.as_ref().zip(plan.selected_headers_column()),
        ];
        let mut json_columns = json_columns.into_iter().flatten();
        json_columns.try_for_each(|(it, index)| check(index, Column::require_json, it.option))?;
        let fields = message
            .computed
            .iter()
            .flat_map(|it| it.expression.selectors());
        fields.filter(|it| it.is_field()).try_for_each(|field| {
            let index = self
                .relation
                .columns
                .iter()
                .position(|it| it.name == field.column);
            index.map_or(Ok(()), |index| {
                check(index, Column::require_json, field.option)
            })
        })
    }

    /// Returns the column's name if its default makes the converter's output differ from Debezium's.
    pub(super) fn differing_default(self, converter: &Converter, index: usize) -> Option<&'t str> {
        let name = &self.described(index).ok()?.name;
        let is_visible = converter.has_schemas() || !self.facts.column(name)?.not_null;
        (is_visible && self.default(name)?.differs_from_debezium()).then_some(name)
    }

    fn default(self, name: &str) -> Option<DefaultExpression<'t>> {
        Some(DefaultExpression {
            sql: (self.facts.defaults.get(name)).filter(|_| self.keeps_default(name))?,
            declared_type: &self.facts.column(name)?.column_type,
            version: self.version,
        })
    }

    fn is_computed(self, index: usize) -> bool {
        index >= self.relation.columns.len()
    }

    pub(super) fn described(self, index: usize) -> Result<&'t model::Column, TableProblem> {
        self.relation.columns.get(index).ok_or(TableProblem::Shape)
    }
}
