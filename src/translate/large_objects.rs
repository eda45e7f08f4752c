//! Recognises payloads that are the numbers of PostgreSQL's large objects.
//!
//! The content of a large object is not in its row, so it cannot be sent. Debezium sends the number.

use postgres_protocol::escape::escape_identifier;

use super::EventTranslator;
use super::outbox_table::{OutboxTable, column_name};
use super::problem::TranslationFailure;
use crate::model::finding::Finding;
use crate::model::{ColumnType, Relation, Row, TableFacts, TableName, TypeOid, Value, advice};
use crate::router::MessageOptions;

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

    /// Returns the error for a column that is known to hold such numbers.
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
        Finding::error(
            format!(
                "Column '{}' of table {} holds the numbers of large objects, so its rows lack the events' content.",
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

    /// Returns the payload's column and its index, if it can hold the number of a large object. Of the
    /// columns from which an expression builds the payload, only one of type `oid` counts.
    pub(crate) fn large_object_column(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Option<(usize, LargeObjectColumn)> {
        let message = self.router.settings().message();
        let plan = self.router_plan(relation)?;
        let builder = self.table_builder();
        let column = |index| {
            let column_type = builder.columns(relation, facts).column_type(index).ok()?;
            let name = column_name(relation, index);
            Some((
                index,
                LargeObjectColumn::new(&relation.table, &name, &column_type)?,
            ))
        };

        let Some(expression) = message.expression(MessageOptions::VALUE) else {
            return column(plan.payload_column()).filter(|_| message.value_field().is_none());
        };
        let is_input = |name: &str| {
            expression.is_whole_row() || expression.selectors().any(|input| input.column == name)
        };
        let used = (0..relation.columns.len()).filter(|index| plan.uses_column(*index));
        used.filter_map(column)
            .find(|(_, column)| column.is_certain() && is_input(&column.name))
    }

    /// Returns the payload's column and its index, if its events must be watched for such numbers.
    pub(super) fn column_to_watch(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Option<(usize, LargeObjectColumn)> {
        let column = self.large_object_column(relation, facts);
        column.filter(|(_, column)| {
            column.is_certain() || self.settings.has_large_objects && column.is_text()
        })
    }
}

impl OutboxTable {
    /// Returns a text column if this row has the table's first numeric payload, and the server could
    /// have assigned that number to a large object. The events are watched because the table may be
    /// empty whenever it is inspected.
    ///
    /// # Errors
    /// Fails if the payload is certain to be such a number. A log keeps those rows after their column
    /// has been converted.
    pub(super) fn watch_payload(
        &mut self,
        row: &Row<'_>,
    ) -> Result<Option<LargeObjectColumn>, TranslationFailure> {
        let Some((index, column)) = &self.watched_payload else {
            return Ok(None);
        };
        let Some(Value::Text(text)) = row.get(*index) else {
            return Ok(None);
        };
        if column.is_certain() {
            return Err(TranslationFailure::Transform(format!(
                "column '{}' has the number of a large object instead of the event's content; convert the column \
                 with the SQL that `outboxd check` prints, skip this event, and send its row with `outboxd replay`",
                column.name
            )));
        }

        let Some(number) = parse_oid(text) else {
            return Ok(None);
        };
        let column = self.watched_payload.take().map(|(_, column)| column);
        Ok(column.filter(|_| number.is_user_defined()))
    }
}

fn parse_oid(text: &[u8]) -> Option<TypeOid> {
    if text.len() > MAX_DIGITS {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok().map(TypeOid)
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
