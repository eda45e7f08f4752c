//! Tables: their columns, indexes and rows.

use std::collections::BTreeMap;

use super::sql::Expr;
use super::value::{SqlType, Value};

/// A table in the `dbo` schema.
#[derive(Clone)]
pub struct Table {
    pub name: String,
    pub columns: Vec<Column>,
    pub indexes: Vec<Index>,
    /// The rows by their number, which is also the value of an `IDENTITY` column.
    pub rows: BTreeMap<i64, Row>,
    pub allows_row_locks: bool,
    pub partitions: i64,
    /// A concurrent update applied to every row just before the next UPDATE or DELETE.
    pub before_next_write: Option<fn(&mut Row)>,
    /// A trigger that runs on each updated row.
    pub update_trigger: Option<fn(&mut Row)>,
    /// The `id` of a row whose update or deletion violates a constraint.
    pub protected_id: Option<i64>,
    /// The number of schema changes, which stands for `modify_date`.
    pub(super) schema_version: i64,
    last_number: i64,
}

#[derive(Clone)]
pub struct Column {
    pub name: String,
    pub sql_type: SqlType,
    pub is_nullable: bool,
    pub is_identity: bool,
    /// The default value, and its definition in the catalog if one was declared.
    pub default: (Expr, Option<String>),
}

#[derive(Clone, Default)]
pub struct Index {
    pub name: String,
    pub columns: Vec<String>,
    pub included: Vec<String>,
    pub is_unique: bool,
    pub is_primary: bool,
    /// The filter's definition in the catalog.
    pub filter: Option<String>,
}

#[derive(Clone)]
pub struct Row {
    pub values: Vec<Value>,
    /// The session whose transaction holds the row lock.
    pub(super) locked_by: Option<u64>,
}

impl Table {
    pub(super) fn new(name: String, columns: Vec<Column>, indexes: Vec<Index>) -> Self {
        Self {
            name,
            columns,
            indexes,
            rows: BTreeMap::new(),
            allows_row_locks: true,
            partitions: 1,
            before_next_write: None,
            update_trigger: None,
            protected_id: None,
            schema_version: 0,
            last_number: 0,
        }
    }

    /// Returns whether the table was dropped. It keeps its place, which determines the IDs of the
    /// other tables.
    pub(super) fn is_dropped(&self) -> bool {
        self.name.is_empty()
    }

    pub fn quoted_name(&self) -> String {
        format!("[dbo].[{}]", self.name)
    }

    pub(super) fn column_index(&self, name: &str) -> Option<usize> {
        let mut columns = self.columns.iter();
        columns.position(|column| column.name.eq_ignore_ascii_case(name))
    }

    pub(super) fn allocate_number(&mut self) -> i64 {
        self.last_number += 1;
        self.last_number
    }

    /// Replaces or deletes a row.
    pub(super) fn set_row(
        &mut self,
        number: i64,
        values: Option<Vec<Value>>,
        locked_by: Option<u64>,
    ) {
        match values {
            Some(values) => self.rows.insert(number, Row { values, locked_by }),
            None => self.rows.remove(&number),
        };
    }
}
