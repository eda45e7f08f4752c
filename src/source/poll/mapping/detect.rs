//! Finds a table's mapping from the names and types of its columns.

use super::{
    ColumnProperties, ErrorColumn, EventColumns, ProcessedColumn, ProcessedKind, TableMapping,
    TimeColumn, quote_identifier,
};
use crate::model::{Column, TypeOid, find_common_name};
use crate::source::poll::{Keep, QueueOptions, QueueProblem};
use crate::source::table::Table;

const ORDERS: &[&str] = &[
    "id",
    "sequence",
    "sequencenumber",
    "seq",
    "position",
    "ordinal",
    "number",
];
const PROCESSED: &[&str] = &[
    "processedonutc",
    "processedatutc",
    "processedat",
    "processedon",
    "processeddate",
    "processed",
    "publishedonutc",
    "publishedatutc",
    "publishedat",
    "publishedon",
    "published",
    "sentat",
    "senton",
    "sent",
    "dispatchedat",
    "dispatched",
];
const CREATED: &[&str] = &[
    "createdonutc",
    "createdatutc",
    "createdat",
    "createdon",
    "created",
    "occurredonutc",
    "occurredat",
    "occurredon",
    "timestamp",
];
const ATTEMPTS: &[&str] = &["attempts", "attemptcount", "retrycount", "retries"];
/// Where workers of other makes note until when a row is theirs.
const LEASES: &[&str] = &[
    "lockeduntilutc",
    "lockeduntil",
    "lockexpiresat",
    "leaseduntilutc",
    "leaseduntil",
    "leaseuntilutc",
    "leaseuntil",
    "leaseexpiresat",
];
const ERRORS: &[&str] = &["lasterror", "error", "errormessage"];

fn is_integer(column: &Column) -> bool {
    matches!(
        column.type_oid,
        TypeOid::INT2 | TypeOid::INT4 | TypeOid::INT8
    )
}

fn is_time(column: &Column) -> bool {
    matches!(
        column.type_oid,
        TypeOid::TIMESTAMP | TypeOid::TIMESTAMPTZ | TypeOid::DATETIMEOFFSET
    )
}

/// Whether the column has a value that means "not delivered": false, or NULL.
fn can_be_pending(outbox: &Table, column: &Column) -> bool {
    let facts = outbox.facts.column(&column.name);
    column.type_oid == TypeOid::BOOL || is_time(column) && !facts.is_some_and(|it| it.not_null)
}

impl TableMapping {
    /// Explains why a table without a mark does not use the column that is named like one.
    pub(in crate::source) fn rejected_mark(outbox: &Table) -> Option<String> {
        let columns = &outbox.relation.columns;
        let column = find_common_name(columns, PROCESSED)?;
        let why = match (can_be_pending(outbox, column), is_time(column)) {
            (true, _) => {
                "its default makes new rows look delivered; if the application overrides the default, name the column in outboxd.poll.column.processed"
            }
            (false, true) => "it is NOT NULL, so no row would ever be pending",
            (false, false) => "it is neither a timestamp nor a boolean",
        };
        Some(format!(
            "Column {} is not used for that: {why}.",
            column.name
        ))
    }

    /// Whether one of these columns is called as those are that mark delivered rows.
    pub fn marks_rows(columns: &[Column]) -> bool {
        find_common_name(columns, PROCESSED).is_some()
    }
}

impl TableMapping {
    pub(in crate::source) fn detect(
        outbox: &Table,
        traits: &ColumnProperties,
        key: &str,
        options: &QueueOptions,
    ) -> Result<Self, Vec<QueueProblem>> {
        let relation = &outbox.relation;
        let table = &relation.table;
        let own = &options.columns;
        let mut problems = Vec::new();
        let mut find =
            |name: &Option<String>, key, takes, names, fits: &dyn Fn(&Column) -> bool| {
                let Some(name) = name else {
                    let found = find_common_name(&relation.columns, names);
                    return found.filter(|column| fits(column));
                };
                let mut columns = relation.columns.iter();
                let column = columns.find(|column| column.name == *name && fits(column));
                if column.is_none() {
                    problems.push(QueueProblem::Column {
                        table: table.clone(),
                        column: name.clone(),
                        key,
                        takes,
                    });
                }
                column
            };
        let order = find(
            &own.order,
            "outboxd.poll.column.order",
            "an integer",
            ORDERS,
            &is_integer,
        );
        // With a column that new rows already have a value in, nothing would be sent and everything deleted.
        // An application can override a default, so such a column counts if the configuration names it.
        let can_mark = |column: &Column| {
            can_be_pending(outbox, column)
                && (own.processed.is_some() || !traits.with_default.contains(&column.name))
        };
        let processed = find(
            &own.processed,
            "outboxd.poll.column.processed",
            "a boolean, or a timestamp that can be NULL",
            PROCESSED,
            &can_mark,
        );
        let created = find(
            &own.created,
            "outboxd.poll.column.created",
            "a timestamp",
            CREATED,
            &is_time,
        );
        let attempts = find(
            &own.attempts,
            "outboxd.poll.column.attempts",
            "an integer",
            ATTEMPTS,
            &is_integer,
        );
        let error = find(
            &own.error,
            "outboxd.poll.column.error",
            "text",
            ERRORS,
            &|column| matches!(column.type_oid, TypeOid::TEXT | TypeOid::VARCHAR),
        );
        // Whatever it is called.
        let is_unique = |column: &&Column| traits.unique.contains(&column.name);
        let mut integers = relation.columns.iter().filter(|column| is_integer(column));
        let order = order.or_else(|| integers.find(is_unique));
        match order {
            _ if !problems.is_empty() => {}
            None => problems.push(QueueProblem::NoOrder {
                table: table.clone(),
            }),
            Some(column) if !is_unique(&column) => problems.push(QueueProblem::NotUnique {
                table: table.clone(),
                column: column.name.clone(),
            }),
            Some(_) => {}
        }
        // Without a mark every row is pending. That must not be assumed of a table whose mark is in doubt.
        let is_in_doubt = find_common_name(&relation.columns, PROCESSED).is_some_and(|column| {
            traits.with_default.contains(&column.name) && can_be_pending(outbox, column)
        });
        if processed.is_none()
            && own.processed.is_none()
            && (options.keep != Keep::NotAtAll || is_in_doubt)
        {
            problems.push(QueueProblem::NoProcessed {
                table: table.clone(),
            });
        }
        let Some(order) = order.filter(|_| problems.is_empty()) else {
            return Err(problems);
        };
        let name = |column: &Column| quote_identifier(&column.name);
        let is_utc = |column: &Column| column.type_oid == TypeOid::TIMESTAMP;
        let index_of = |column: &Column| {
            let index = relation.columns.iter().position(|it| it == column);
            index.unwrap_or_default()
        };
        let time_column = |column: &Column| TimeColumn {
            name: name(column),
            index: index_of(column),
            is_utc: is_utc(column),
        };
        Ok(Self {
            order: name(order),
            order_index: index_of(order),
            key: quote_identifier(key),
            processed: processed.map(|column| ProcessedColumn {
                name: name(column),
                kind: match column.type_oid {
                    TypeOid::BOOL => ProcessedKind::Flag {
                        is_nullable: !outbox
                            .facts
                            .column(&column.name)
                            .is_some_and(|facts| facts.not_null),
                    },
                    _ => ProcessedKind::Time {
                        is_utc: is_utc(column),
                    },
                },
            }),
            created: created.map(time_column),
            lease_column: find_common_name(&relation.columns, LEASES)
                .filter(|column| is_time(column))
                .map(time_column),
            attempts: attempts.map(name),
            error: error.map(|column| ErrorColumn {
                name: name(column),
                length: usize::try_from(column.type_modifier - 4)
                    .map_or(MOST_OF_AN_ERROR, |length| length.min(MOST_OF_AN_ERROR)),
            }),
            keep: options.keep,
            max_attempts: options.max_attempts,
            table: outbox.clone(),
            events: EventColumns::default(),
            unused_columns: Vec::new(),
            numbering: String::new(),
        })
    }
}

/// An error's text is cut there, as people's tables have it.
const MOST_OF_AN_ERROR: usize = 500;
