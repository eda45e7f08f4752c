//! Recognises payloads that are the numbers of PostgreSQL's large objects.
//!
//! The content of a large object is not in its row, so it cannot be sent. Debezium sends the number.

use std::sync::Arc;

use postgres_protocol::escape::escape_identifier;

use super::outbox_table::{OutboxTable, column_name};
use super::problem::TranslationFailure;
use super::tables::StreamTable;
use super::{Event, EventTranslator};
use crate::model::finding::Finding;
use crate::model::{
    ColumnType, LargeObjects, Relation, RelationId, Row, TableFacts, TableName, TypeOid, Value,
    advice,
};
use crate::router::MessageOptions;

/// The number of digits of the largest OID.
const MAX_DIGITS: usize = 10;
/// The number of equal answers in a row that decide for all of a column's numbers. A single answer can
/// mislead, because an object can have been unlinked, and an ID can equal an object's number by chance.
const DECIDING_ANSWERS: u8 = 20;

/// A payload column whose type can hold the number of a large object.
#[derive(Debug, Clone)]
pub(crate) struct LargeObjectColumn {
    table: TableName,
    pub(crate) name: String,
    type_oid: TypeOid,
    /// The number that was last looked up, if a large object has it.
    found: Option<u32>,
    /// How many lookups in a row have had that outcome.
    equal_answers: u8,
}

/// A payload that only the database can tell from the number of a large object.
pub(crate) struct SuspectedNumber {
    table: RelationId,
    pub(crate) number: u32,
    pub(crate) objects: Arc<dyn LargeObjects>,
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
            found: None,
            equal_answers: 0,
        })
    }

    /// Returns whether the type alone shows that the values are such numbers.
    pub(crate) fn is_certain(&self) -> bool {
        self.type_oid == TypeOid::OID
    }

    /// Returns whether this payload is known to be the number of a large object.
    fn refers_with(&self, number: TypeOid) -> bool {
        let is_decided = self.found.is_some() && self.equal_answers >= DECIDING_ANSWERS;
        self.is_certain() || self.found == Some(number.0) || is_decided && number.is_user_defined()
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
    pub(crate) fn expect_large_objects(&mut self, objects: Arc<dyn LargeObjects>) {
        self.settings.large_objects = Some(objects);
    }

    /// Returns the number that must be looked up before this event is sent: a payload that the server
    /// could have assigned to a large object. The events are watched because the table may be empty
    /// whenever it is inspected.
    pub(crate) fn suspected_number(&self, event: &Event<'_>) -> Option<SuspectedNumber> {
        let Event::Row(event) = event else {
            return None;
        };
        let table = self.tables.outbox(event.relation)?;
        let (index, column) = table.watched_payload.as_ref()?;
        let number = read_number(&event.row, *index)?;
        if !number.is_user_defined() || column.refers_with(number) {
            return None;
        }

        Some(SuspectedNumber {
            table: event.relation,
            number: number.0,
            objects: self.settings.large_objects.clone()?,
        })
    }

    /// Takes the database's answer.
    pub(crate) fn judge_number(&mut self, suspect: &SuspectedNumber, is_large_object: bool) {
        let Some(StreamTable::Outbox(table)) = self.tables.described.get_mut(&suspect.table) else {
            return;
        };
        let Some((_, column)) = &mut table.watched_payload else {
            return;
        };

        if column.found.is_some() != is_large_object {
            column.equal_answers = 0;
        }
        column.equal_answers = column.equal_answers.saturating_add(1);
        column.found = is_large_object.then_some(suspect.number);

        if !is_large_object && column.equal_answers >= DECIDING_ANSWERS {
            table.watched_payload = None;
        }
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
        column.filter(|(_, column)| column.is_certain() || self.settings.large_objects.is_some())
    }
}

impl OutboxTable {
    /// Fails if this row's payload is known to be the number of a large object. A log keeps those rows
    /// after their column has been converted.
    pub(super) fn refuse_large_object(&self, row: &Row<'_>) -> Result<(), TranslationFailure> {
        let Some((index, column)) = &self.watched_payload else {
            return Ok(());
        };
        if !read_number(row, *index).is_some_and(|number| column.refers_with(number)) {
            return Ok(());
        }

        Err(TranslationFailure::Transform(format!(
            "column '{}' has the number of a large object instead of the event's content; convert the column \
             with the SQL that `outboxd check` prints, skip this event, and send its row with `outboxd replay`",
            column.name
        )))
    }
}

fn read_number(row: &Row<'_>, index: usize) -> Option<TypeOid> {
    match row.get(index)? {
        Value::Text(text) if text.len() <= MAX_DIGITS => {
            std::str::from_utf8(text).ok()?.parse().ok().map(TypeOid)
        }
        _ => None,
    }
}
