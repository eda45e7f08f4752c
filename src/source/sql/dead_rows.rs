//! Lists, retries and discards dead rows. `id` is always the event ID column.

use super::conditions::join;
use super::{QueueSql, RowChange, SqlDatabase, TextRow};
use crate::model::MappingOptions;
use crate::source::RowFailure;
use crate::source::advisory::QueryError;
use crate::source::poll::{DeadRow, DeadSelection, TableMapping};

/// Returns the first `limit` selected rows in delivery order.
pub(in crate::source) async fn list<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
    id: &str,
    selection: &DeadSelection,
    limit: usize,
) -> Result<Vec<DeadRow>, D::Error> {
    let sql = D::sql(table);
    let fetch = async |columns: String| {
        let query = format!(
            "SELECT {columns} FROM {} WHERE {} ORDER BY {}",
            sql.table(),
            selection_condition(&sql, id, selection),
            sql.order_list()
        );
        let query = sql.dialect.limit(&query, limit);
        database
            .fetch("listing dead rows in the outbox table", &query)
            .await
    };

    let rows = match fetch(select_list(&sql, id, sql.key_expression())).await {
        Err(error) if may_be_from_key(&error) => fetch(select_list(&sql, id, None)).await,
        rows => rows,
    };
    rows.map(parse_rows)
}

/// Applies a change, and returns the affected rows, or `None` if it was undone.
async fn change_rows<D: SqlDatabase>(
    database: &D,
    operation: &'static str,
    table: &TableMapping,
    id: &str,
    change: &RowChange,
) -> Result<Option<Vec<DeadRow>>, D::Error> {
    let sql = D::sql(table);
    let columns = select_list(&sql, id, sql.key_expression());
    let rows = match database
        .change_rows(operation, table, change, &columns)
        .await
    {
        Err(error) if may_be_from_key(&error) => {
            let columns = select_list(&sql, id, None);
            database
                .change_rows(operation, table, change, &columns)
                .await
        }
        rows => rows,
    };
    Ok(rows?.map(parse_rows))
}

/// Returns whether a statement is worth repeating without the rows' keys. A row must be removable
/// although its key cannot be computed.
fn may_be_from_key(error: &impl QueryError) -> bool {
    matches!(error.to_row_failure(), Some(RowFailure::Refused(_)))
}

/// Makes the selected rows pending again, and returns them. Fails if one would not be sent.
pub(in crate::source) async fn retry<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
    id: &str,
    selection: &DeadSelection,
) -> Result<Vec<DeadRow>, D::Error> {
    let refuse = |cause: &str| {
        D::unusable(format!(
            "cannot retry rows of table {}: {} {cause}; set it to assignments such as status = 'NEW', \
             last_error = NULL",
            table.name(),
            MappingOptions::ON_RETRY
        ))
    };
    let sql = D::sql(table);
    let change = match sql.set_list(&table.states.on_retry) {
        None if table.states.dead.is_some() => return Err(refuse("is not set")),
        None => return Ok(Vec::new()),
        assignments => RowChange {
            assignments,
            condition: selection_condition(&sql, id, selection),
            old_state: sql.dialect.is_not_true(&sql.deliverable_condition()),
            max_rows: None,
        },
    };
    change_rows(database, "retrying dead rows", table, id, &change)
        .await?
        .ok_or_else(|| refuse("does not make them pending, or leaves them dead"))
}

/// Marks the selected rows as delivered and records the reason, or deletes them if delivered rows
/// are not kept. Returns the affected rows. Fails if one would still be sent or block its key.
pub(in crate::source) async fn discard<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
    id: &str,
    selection: &DeadSelection,
    reason: &str,
    max_rows: Option<usize>,
) -> Result<Vec<DeadRow>, D::Error> {
    let sql = D::sql(table);
    let change = RowChange {
        assignments: sql.discard_assignments(reason),
        condition: selection_condition(&sql, id, selection),
        old_state: sql.render(&table.states.undelivered),
        max_rows,
    };
    let operation = "discarding rows from the outbox table";
    let rows = change_rows(database, operation, table, id, &change).await?;
    rows.ok_or_else(|| {
        D::unusable(format!(
            "cannot discard rows of table {}: {} leaves them pending or dead; make it assign values that neither {} \
             nor {} matches, and check that no trigger undoes the change",
            table.name(),
            MappingOptions::ON_DELIVERED,
            MappingOptions::PENDING,
            MappingOptions::DEAD
        ))
    })
}

fn selection_condition(sql: &QueueSql<'_>, id: &str, selection: &DeadSelection) -> String {
    let condition = match selection {
        DeadSelection::All => sql.dead_condition(),
        DeadSelection::Ids(ids) => (!ids.is_empty()).then(|| {
            let (table, id) = (&sql.mapping.table, sql.dialect.quote(id));
            let has_id = sql.dialect.has_id(table, &id, ids);
            format!(
                "{} AND {has_id}",
                sql.render(&sql.mapping.states.undelivered)
            )
        }),
    };
    condition.unwrap_or_else(|| "1 = 0".to_owned())
}

/// Returns the select list for a [`DeadRow`].
fn select_list(sql: &QueueSql<'_>, id: &str, key: Option<String>) -> String {
    let (dialect, mapping) = (sql.dialect, sql.mapping);
    let time = |name: &str| dialect.output_time(&dialect.quote(name), sql.zone_of(name));
    let values = [
        ("id", Some(dialect.text(&mapping.table, &dialect.quote(id)))),
        ("key", key),
        (
            "attempts",
            mapping.attempts.as_ref().map(|it| dialect.quote(it)),
        ),
        (
            "error",
            mapping.error.as_ref().map(|it| dialect.quote(&it.name)),
        ),
        ("created", mapping.created_column().map(time)),
    ];
    // Without the aliases, a sort column that is selected twice would be ambiguous.
    let values = values.into_iter().map(|(alias, value)| {
        let value = value.map_or("NULL".to_owned(), |it| dialect.output(&mapping.table, it));
        format!("{value} AS outboxd_{alias}")
    });
    join(values, ", ")
}

fn parse_rows(rows: Vec<TextRow>) -> Vec<DeadRow> {
    let parse = |row: TextRow| {
        let mut values = row.into_iter();
        let mut next = || values.next().flatten();
        DeadRow {
            id: next().unwrap_or_default(),
            key: next(),
            attempts: next().and_then(|text| text.parse().ok()),
            error: next(),
            written: next(),
        }
    };
    rows.into_iter().map(parse).collect()
}
