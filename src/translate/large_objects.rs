//! Recognises payloads that are the numbers of PostgreSQL's large objects.
//!
//! The content of a large object is not in its row, so neither Debezium nor outboxd sends it.

use postgres_protocol::escape::escape_identifier;

use super::EventTranslator;
use super::columns::TableColumns;
use super::outbox_table::{OutboxTable, column_name};
use crate::model::finding::Finding;
use crate::model::{ColumnType, Relation, Row, TableFacts, TableName, TypeOid, Value, advice};

/// The number of digits of the largest OID.
const MAX_DIGITS: usize = 10;

/// A payload column whose type can hold the number of a large object.
#[derive(Debug, Clone)]
pub(crate) struct LargeObjectColumn {
    table: TableName,
    pub(crate) name: String,
    type_oid: TypeOid,
}

impl LargeObjectColumn {
    pub(crate) fn new(table: &TableName, name: &str, column_type: &ColumnType) -> Option<Self> {
        let ColumnType::BuiltIn { oid, .. } = *column_type else {
            return None;
        };
        let types = [
            TypeOid::OID,
            TypeOid::INT4,
            TypeOid::INT8,
            TypeOid::TEXT,
            TypeOid::VARCHAR,
        ];
        types.contains(&oid).then(|| Self {
            table: table.clone(),
            name: name.to_owned(),
            type_oid: oid,
        })
    }

    /// Returns whether the type alone shows that the values are such numbers.
    pub(crate) fn is_certain(&self) -> bool {
        self.type_oid == TypeOid::OID
    }

    fn is_text(&self) -> bool {
        matches!(self.type_oid, TypeOid::TEXT | TypeOid::VARCHAR)
    }

    /// Returns the warning for a column that is known to hold such numbers.
    pub(crate) fn finding(&self) -> Finding {
        let column = escape_identifier(&self.name);
        let table = [&self.table.schema, &self.table.name].map(|name| escape_identifier(name));
        let table = table.join(".");
        let conversion = match self.is_text() {
            true => format!(
                "UPDATE {table} SET {column} = convert_from(lo_get({column}::oid), 'UTF8') \
                 WHERE {column} IN (SELECT oid::text FROM pg_largeobject_metadata);"
            ),
            false => format!(
                "ALTER TABLE {table} ALTER {column} TYPE bytea USING lo_get({column}::oid);"
            ),
        };
        Finding::warning(
            format!(
                "Column '{}' of table {} holds the numbers of large objects, so each event's value is such a \
                 number instead of the content, as in Debezium.",
                self.name, self.table
            ),
            advice(format!(
                "make the application store the content in the column (in JPA, remove @Lob). Its old version must \
                 have stopped before that release's migration converts the existing rows with: {conversion}"
            )),
        )
    }
}

impl EventTranslator {
    /// Declares that the source's database can have large objects.
    pub(crate) fn expect_large_objects(&mut self) {
        self.settings.has_large_objects = true;
    }

    /// Returns the payload column, if it is sent whole and can hold the number of a large object.
    pub(crate) fn large_object_column(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Option<LargeObjectColumn> {
        if self.router.settings().message().value_field().is_some() {
            return None;
        }
        let index = self.router_plan(relation)?.payload_column();
        let columns = TableColumns {
            relation,
            facts,
            modes: &self.settings.converters.modes,
            version: self.settings.changes.version,
        };
        let column_type = columns.column_type(index).ok()?;
        LargeObjectColumn::new(&relation.table, &column_name(relation, index), &column_type)
    }

    /// Returns the payload column if only its values can show that it refers to large objects.
    pub(super) fn column_to_watch(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Option<LargeObjectColumn> {
        let column = self.large_object_column(relation, facts);
        column.filter(|column| self.settings.has_large_objects && column.is_text())
    }
}

impl OutboxTable {
    /// Returns the payload column if this row has the table's first numeric payload, and the server
    /// could have assigned that number to a large object.
    ///
    /// The events are watched because the table may be empty whenever it is inspected.
    pub(super) fn watch_payload(&mut self, row: &Row<'_>) -> Option<LargeObjectColumn> {
        self.watched_payload.as_ref()?;
        let Value::Text(text) = row.get(self.plan.payload_column())? else {
            return None;
        };
        if text.len() > MAX_DIGITS {
            return None;
        }
        let number = std::str::from_utf8(text).ok()?.parse().ok()?;
        let column = self.watched_payload.take();
        column.filter(|_| TypeOid(number).is_user_defined())
    }
}

pub(super) fn warn_about_number(column: &LargeObjectColumn) {
    tracing::warn!(
        "A payload in column '{}' of table {} is only a number. If it is the number of a large object, as \
         JPA's @Lob writes, consumers do not get the content: make the application store the content in the \
         column. `outboxd check` looks for such rows, and prints the SQL that converts them.",
        column.name,
        column.table
    );
}
