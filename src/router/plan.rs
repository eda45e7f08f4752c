//! Routing plans, which resolve the configured column names to column indexes.

use super::{ChainError, MessageOptions, MissingColumn, Place, RouterSettings};
use crate::model::{LaterColumns, MatchError, Relation, TableName, TypeOid};

/// Name of the header that carries the event ID.
pub const ID_HEADER: &str = "id";

/// The indexes of the event's columns in the rows of one relation. Computed columns follow the
/// relation's own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    table: TableName,
    columns: usize,
    /// `None` if the topic is fixed.
    route: Option<usize>,
    route_name: String,
    key: usize,
    payload: usize,
    id: usize,
    headers: Vec<PlacedColumn>,
    /// The column that `outboxd.message.headers` refers to.
    selected_headers: Option<usize>,
    /// The columns that computed columns refer to.
    inputs: Vec<usize>,
    /// The computed columns that are always NULL, because an input was added after the rows were written.
    absent: Vec<usize>,
    /// The columns of the trace context and state, if they are configured and exist.
    trace: [Option<usize>; 2],
    envelope: Vec<PlacedColumn>,
    partition: Option<usize>,
    timestamp: Option<usize>,
    version: Option<usize>,
}

/// A header or envelope field and its source column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedColumn {
    /// The name of the header or field.
    pub name: String,
    /// Index of the column in the relation.
    pub column: usize,
}

/// An error indicating that a table cannot be used as an outbox with the configured options.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// A configured column does not exist. Names are case-sensitive.
    #[error(
        "column '{column}' (specified by {option}) does not exist in {table}; available columns: {columns}"
    )]
    MissingColumn {
        table: TableName,
        /// The name of the missing column.
        column: String,
        /// The name of the option, without the transform prefix.
        option: &'static str,
        /// A comma-separated list of the table's columns.
        columns: String,
    },
    /// Matching a pattern of the column filter failed.
    #[error("column.include.list or column.exclude.list: {0}")]
    Columns(MatchError),
    /// A transform before or after the router cannot be applied.
    #[error("transforms: {0}")]
    Transforms(ChainError),
    /// The route column is not a string column.
    #[error(
        "Field '{column}' is not of type STRING: route.by.field requires a text column, but column \
         '{column}' of {table} has another type"
    )]
    RouteNotString {
        table: TableName,
        column: String,
        /// The OID of the column's type.
        type_oid: u32,
    },
}

impl Plan {
    /// Resolves the configured columns in `relation`. A header is left out if its column is among the
    /// `later` ones that were added.
    ///
    /// # Errors
    /// Returns an error if a column is missing or the route column is not a string column.
    pub(crate) fn resolve(
        options: &RouterSettings,
        relation: &Relation,
        later: &LaterColumns,
    ) -> Result<Self, PlanError> {
        let mut inclusion_flags = Vec::with_capacity(relation.columns.len());
        for column in &relation.columns {
            let name = format!("{}.{}", relation.table, column.name);
            let is_included = options.columns.includes(&name);
            inclusion_flags.push(is_included.map_err(PlanError::Columns)?);
        }
        let message = options.message();
        let index = |name: &str| {
            let mut columns = relation.columns.iter().zip(&inclusion_flags);
            let computed = || message.computed.iter().position(|it| it.name == name);
            columns
                .position(|(column, is_included)| *is_included && column.name == name)
                .or_else(|| Some(relation.columns.len() + computed()?))
        };
        let find = |name: &str, option| {
            index(name).ok_or_else(|| missing_column_error(relation, name, option))
        };

        let is_added = |name: &str| {
            let adjustment = message.adjustments.columns;
            let mut added = later.added.iter();
            added.any(|column| column == name || adjustment.adjust(column) == name)
        };

        let mut inputs = Vec::new();
        let mut absent = Vec::new();
        for (column, computed) in (relation.columns.len()..).zip(&message.computed) {
            let expression = &computed.expression;
            for selector in expression.selectors() {
                if is_added(&selector.column) && message.is_dispensable(&computed.name) {
                    absent.push(column);
                } else {
                    inputs.push(find(&selector.column, selector.option)?);
                }
            }
            if expression.is_whole_row() {
                let columns = inclusion_flags.iter().enumerate();
                inputs.extend(columns.filter_map(|(index, it)| it.then_some(index)));
            }
        }
        let id_option = match message.id_column {
            Some(_) => MessageOptions::ID,
            None => "table.field.event.id",
        };
        let id = find(&options.id_column, id_option)?;
        let mut headers = vec![PlacedColumn {
            name: ID_HEADER.to_owned(),
            column: id,
        }];
        let (mut envelope, mut partition) = (Vec::new(), None);
        for placement in &options.placements {
            let column = match index(&placement.column) {
                Some(column) => column,
                None if options.missing_column == MissingColumn::Ignore => continue,
                None if placement.place == Place::Header && is_added(&placement.column) => continue,
                None => {
                    return Err(missing_column_error(
                        relation,
                        &placement.column,
                        "table.fields.additional.placement",
                    ));
                }
            };
            let name = placement.name.clone();
            match placement.place {
                Place::Header => headers.push(PlacedColumn { name, column }),
                Place::Envelope => envelope.push(PlacedColumn { name, column }),
                Place::Partition => partition = Some(column),
            }
        }
        headers.retain(|header| !message.names_header(&header.name));
        let find_optional = |name: &Option<String>, option| {
            let name = name.as_ref();
            name.map(|name| find(name, option)).transpose()
        };
        let version = match options.has_envelope() {
            true => find_optional(&options.version_column, "table.field.event.schema.version")?,
            false => None,
        };
        let parts = options.part_columns();
        let find_part = |(name, option)| find(name, option);
        let route = parts.route.map(find_part).transpose()?;
        // A template accepts more types, which the translator checks with the catalog's help.
        if let (Some(route), None) = (route, &options.message().topic) {
            require_string_column(relation, route)?;
        }
        let selected_headers = parts.headers.filter(|(name, _)| !is_added(name));
        let mut trace = options.message().trace_selectors();
        Ok(Self {
            route_name: options.route_column.clone(),
            table: relation.table.clone(),
            columns: relation.columns.len() + message.computed.len(),
            inputs,
            absent,
            route,
            key: parts.key.map_or(Ok(id), find_part)?,
            payload: find_part(parts.payload)?,
            id,
            headers,
            selected_headers: selected_headers.map(find_part).transpose()?,
            trace: std::array::from_fn(|_| index(&trace.next()?.column)),
            envelope,
            partition,
            timestamp: find_optional(&options.timestamp_column, "table.field.event.timestamp")?,
            version,
        })
    }

    /// Returns `true` if the column is used to build events.
    pub fn uses_column(&self, column: usize) -> bool {
        let placed = self.headers.iter().chain(&self.envelope);
        [self.key, self.payload, self.id].contains(&column)
            || [self.route, self.selected_headers].contains(&Some(column))
            || [self.partition, self.timestamp, self.version].contains(&Some(column))
            || self.inputs.contains(&column)
            || self.trace.contains(&Some(column))
            || placed.into_iter().any(|placed| placed.column == column)
    }

    /// Returns whether a computed column is NULL in every row, because the rows predate an input.
    pub(crate) fn is_absent(&self, column: usize) -> bool {
        self.absent.contains(&column)
    }

    /// Returns the table that the plan applies to.
    pub fn table(&self) -> &TableName {
        &self.table
    }

    /// Returns the number of columns in the table, and of computed ones.
    pub(super) fn columns(&self) -> usize {
        self.columns
    }

    /// Returns the index of the column that determines the topic, or of the id column if the topic
    /// is fixed.
    pub fn route_column(&self) -> usize {
        self.route.unwrap_or(self.id)
    }

    pub(crate) fn has_fixed_topic(&self) -> bool {
        self.route.is_none()
    }

    /// Returns the name of the column that determines the topic. It is empty if the topic is fixed.
    pub(crate) fn route_name(&self) -> &str {
        &self.route_name
    }

    /// Returns the index of the column that contains the key, or of the id column if records have no
    /// key.
    pub fn key_column(&self) -> usize {
        self.key
    }

    /// Returns the index of the payload column.
    pub fn payload_column(&self) -> usize {
        self.payload
    }

    /// Returns the index of the event id column.
    pub fn id_column(&self) -> usize {
        self.id
    }

    /// Returns the headers in order: `id`, then the additional columns.
    pub fn headers(&self) -> &[PlacedColumn] {
        &self.headers
    }

    /// Returns the index of the column that `outboxd.message.headers` refers to.
    pub(crate) fn selected_headers_column(&self) -> Option<usize> {
        self.selected_headers
    }

    /// Returns the indexes of the columns that contain the trace context and the trace state.
    pub(crate) fn trace_columns(&self) -> [Option<usize>; 2] {
        self.trace
    }

    /// Returns the envelope fields that follow the payload, in order.
    pub fn envelope(&self) -> &[PlacedColumn] {
        &self.envelope
    }

    /// Returns the index of the column that determines the partition.
    pub fn partition_column(&self) -> Option<usize> {
        self.partition
    }

    /// Returns the index of the column that provides the record timestamp.
    pub fn timestamp_column(&self) -> Option<usize> {
        self.timestamp
    }

    /// Returns the index of the column that provides the envelope's schema version.
    pub fn version_column(&self) -> Option<usize> {
        self.version
    }
}

/// Checks that `index` refers to a string column.
fn require_string_column(relation: &Relation, index: usize) -> Result<(), PlanError> {
    match relation.columns.get(index) {
        Some(column) if !is_string(column.type_oid) => Err(PlanError::RouteNotString {
            table: relation.table.clone(),
            column: column.name.clone(),
            type_oid: column.type_oid.0,
        }),
        _ => Ok(()),
    }
}

/// Returns `true` if Debezium maps the type to STRING and keeps its PostgreSQL text format.
/// User-defined types (enums, citext, domains) are assumed to qualify, because the replication
/// stream does not describe them.
fn is_string(type_oid: TypeOid) -> bool {
    type_oid.is_user_defined()
        || matches!(
            type_oid,
            TypeOid::TEXT
                | TypeOid::VARCHAR
                | TypeOid::BPCHAR
                | TypeOid::UUID
                | TypeOid::JSON
                | TypeOid::JSONB
        )
}

fn missing_column_error(relation: &Relation, column: &str, option: &'static str) -> PlanError {
    let names: Vec<&str> = relation
        .columns
        .iter()
        .map(|column| column.name.as_str())
        .collect();
    PlanError::MissingColumn {
        table: relation.table.clone(),
        column: column.to_owned(),
        option,
        columns: names.join(", "),
    }
}
