//! Has the server tell whether a row of defaults looks delivered, and whether such rows exist.

use super::backlog::has_many_rows;
use super::conditions::join;
use super::validation::OPERATION;
use super::{QueueSql, SqlDatabase, TextRow};
use crate::model::{Fix, advice};
use crate::source::poll::{DefaultRow, NewestRow, TableMapping};

/// The number of newest rows that are examined.
const SAMPLE_ROWS: usize = 100;

/// The value of a column that an insert leaves out, as SQL that needs no `FROM` clause.
pub(in crate::source) enum ColumnDefault {
    /// The column has no default. This is NULL of its type.
    Absent(String),
    Declared(String),
    /// The role may not see the default. The fix allows it.
    Hidden(Fix),
}

/// Evaluates the row states on a row of defaults. `defaults` has every column, by name.
pub(in crate::source) async fn examine<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
    mut defaults: Vec<(String, ColumnDefault)>,
) -> Result<DefaultRow, D::Error> {
    let sql = D::sql(table);
    defaults.retain(|(name, _)| table.decides_delivery(name));

    let mut values = Vec::new();
    let mut declared = Vec::new();
    for (name, default) in &defaults {
        let value = match default {
            ColumnDefault::Absent(value) => value,
            ColumnDefault::Declared(value) => {
                declared.push(name.clone());
                value
            }
            ColumnDefault::Hidden(fix) => {
                return Ok(DefaultRow::Unknown {
                    reason: format!("the default of column {name} is not visible"),
                    fix: fix.clone(),
                });
            }
        };
        values.push(format!("{value} AS {}", D::DIALECT.quote(name)));
    }
    // NULL in a conventional mark means pending.
    if values.is_empty() || declared.is_empty() && !table.has_sql_states() {
        return Ok(DefaultRow::Harmless);
    }

    let query = D::DIALECT.read_only(format!(
        "SELECT {} FROM (SELECT {}) AS {}",
        as_flag(&sql.render(&table.seemingly_delivered_condition())),
        values.join(", "),
        D::DIALECT.quote(&table.name().name)
    ));
    Ok(match database.fetch(OPERATION, &query).await {
        Ok(rows) if rows == [[Some("0".to_owned())]] => DefaultRow::Harmless,
        Ok(_) if declared.is_empty() => {
            let names = defaults.into_iter().map(|(name, _)| name);
            DefaultRow::LooksDelivered(join(names, " or "))
        }
        Ok(_) => DefaultRow::LooksDelivered(declared.join(" or ")),
        Err(error) if !D::is_undefined_name(&error) => return Err(error),
        // The states need more than these columns, none of which an insert fills in by itself.
        Err(_) if declared.is_empty() => DefaultRow::Harmless,
        Err(error) => DefaultRow::Unknown {
            reason: D::rejection_reason(&error).ok_or(error)?,
            fix: advice(
                "let the row states test only the table's own columns, whose defaults must not depend on other columns",
            ),
        },
    })
}

/// See [`PollSession::newest_rows`](crate::source::poll::interface::PollSession::newest_rows).
pub(in crate::source) async fn newest_rows<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
) -> Result<Vec<NewestRow>, D::Error> {
    let is_indexed = table.keys.identity.first() == Some(&table.order_index);
    if !is_indexed && has_many_rows(database, table).await? {
        return Ok(Vec::new());
    }

    let sql = D::sql(table);
    let order = sql.order_column();
    let query = format!(
        "SELECT {} AS outboxd_position, {}, {} FROM {} WHERE {order} IS NOT NULL ORDER BY {order} DESC",
        D::DIALECT.output(&table.table, order.clone()),
        as_flag(&sql.render(&table.seemingly_delivered_condition())),
        as_flag(&is_marked_at_creation(&sql).unwrap_or("1 = 0".to_owned())),
        sql.scan()
    );
    let query = D::DIALECT.limit(&query, SAMPLE_ROWS);
    let rows = database.fetch("examining the newest rows", &query).await?;
    Ok(rows.into_iter().filter_map(parse_row).collect())
}

/// Returns `None` unless the table has both times, and they are too precise to be equal by chance.
fn is_marked_at_creation(sql: &QueueSql<'_>) -> Option<String> {
    const MILLISECONDS: i32 = 3;
    let table = sql.mapping;
    let precise_column = |name: &str| {
        let column = table
            .relation()
            .columns
            .get(table.table.column_index(name)?)?;
        let is_coarse = (0..MILLISECONDS).contains(&column.type_modifier);
        (!is_coarse).then(|| sql.dialect.quote(name))
    };

    let marked = precise_column(table.states.delivered_at.as_ref()?)?;
    let created = precise_column(table.created_column()?)?;
    (marked != created).then(|| format!("{marked} = {created}"))
}

fn as_flag(condition: &str) -> String {
    format!("CASE WHEN {condition} THEN 1 ELSE 0 END")
}

fn parse_row(row: TextRow) -> Option<NewestRow> {
    let [position, is_delivered, is_marked_at_creation] = <[_; 3]>::try_from(row).ok()?;
    let looks_delivered = is_delivered? == "1";
    Some(NewestRow {
        position: position?,
        looks_delivered,
        was_never_pending: looks_delivered && is_marked_at_creation? == "1",
    })
}
