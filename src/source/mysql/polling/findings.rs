//! The checks of a polled table.

use super::{indexes, validation};
use crate::model::finding::{Finding, FindingSubject};
use crate::model::{TableName, Zone, advice, sql};
use crate::source::advisory::{Advisory, QueryError};
use crate::source::mysql::catalog::DataType;
use crate::source::mysql::connection::{quote, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::queue::{Database, Layout, SessionZone};
use crate::source::poll::findings::NEW_COLUMN_CONDITION;
use crate::source::poll::findings::{self, ZoneEvidence};
use crate::source::poll::{Keep, QueueProblem, TableMapping};
use crate::source::sql::validation::OPERATION;
use crate::source::sql::{NewColumn, SqlDatabase, TableReport, Wakeup};

type Result<T> = std::result::Result<T, MySqlError>;

/// The number of pending rows that are searched for times in the future.
const SAMPLE_ROWS: usize = 1000;

/// See [`Inspector::report`](crate::source::sql::Inspector::report).
pub(super) async fn report(database: &Database, table: &mut TableMapping) -> Result<TableReport> {
    let layout = &*database.layout(table)?;
    let mut others = Vec::from_iter(check_engine(layout));

    let mut zones = Vec::new();
    let zone = SessionZone::read(&database.connection).await;
    let zone = match find_timestamp_identity(table, layout) {
        Some(column) => {
            let zone = zone?;
            others.extend(check_identity(table, column, &zone));
            Some(zone)
        }
        None if table.used_zones().is_empty() => zone.unless_refused()?,
        None => zone.or_unknown("the server's time zone", &mut zones)?,
    };

    let access = check_privileges(database, table).await?;
    let mut invalid_sql = Vec::new();
    if !access.as_ref().is_some_and(Finding::is_failure) {
        invalid_sql = validation::check(database, table, layout).await?;
    }

    zones.extend(check_zones(database, table, zone).await?);
    let order = layout.column(table.order_column())?;
    Ok(TableReport {
        invalid_sql,
        zones,
        missing_indexes: Vec::from_iter(indexes::check(table, layout)),
        access: Vec::from_iter(access),
        is_ordered_by_application: !order.is_auto_increment && order.default.is_none(),
        wakeup: Wakeup::Polling(""),
        others,
    })
}

/// Makes a statement fail instead of waiting long for its lock, because the application's writes would
/// queue behind it.
pub(super) fn with_lock_timeout(statement: &str) -> String {
    format!("SET SESSION lock_wait_timeout = 2; {statement}")
}

pub(super) fn add_columns(table: &TableMapping, columns: &[NewColumn]) -> String {
    let mut names = table.table.value_names();
    let is_name_taken = names.any(|name| name.eq_ignore_ascii_case("created_at"));
    let columns = columns.iter().map(|column| match column {
        NewColumn::Attempts => "ADD attempts INT NOT NULL DEFAULT 0",
        NewColumn::LastError => "ADD last_error VARCHAR(500) NULL",
        NewColumn::Created if is_name_taken => {
            "ADD created_on_utc TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)"
        }
        NewColumn::Created => "ADD created_at TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)",
    });
    let columns = Vec::from_iter(columns).join(", ");
    with_lock_timeout(&format!(
        "ALTER TABLE {} {columns};  -- {NEW_COLUMN_CONDITION}",
        quote_table(table.name())
    ))
}

/// Returns the SQL that fixes a problem, or `None` if a setting must be corrected instead.
pub(super) fn suggest_fix(problem: &QueueProblem) -> Option<String> {
    let (table, change) = match problem {
        QueueProblem::Column { .. } => return None,
        QueueProblem::NoOrder { table } => (
            table,
            format!(
                "row_id BIGINT NOT NULL AUTO_INCREMENT UNIQUE;  -- {NEW_COLUMN_CONDITION}; blocks writes while it \
                 rewrites the table, and numbers the existing rows in physical order; or create a unique index on \
                 existing NOT NULL columns"
            ),
        ),
        QueueProblem::NotUnique { table, column } => {
            (table, format!("UNIQUE ({});", quote(column)))
        }
        QueueProblem::NoProcessed { table } => (
            table,
            format!(
                "processed_on_utc DATETIME(6) NULL;  -- {NEW_COLUMN_CONDITION}; all existing rows will then be sent"
            ),
        ),
    };

    let statement = format!("ALTER TABLE {} ADD {change}", quote_table(table));
    Some(with_lock_timeout(&statement))
}

fn check_engine(layout: &Layout) -> Option<Finding> {
    let engine = layout.engine().unwrap_or("an unknown engine");
    (!engine.eq_ignore_ascii_case("InnoDB")).then(|| {
        Finding::error(
            format!(
                "Table {} uses {engine}, but polling needs InnoDB's transactions and row locks. Without them, events \
                 that were rolled back are sent, and reads block the application's inserts.",
                layout.name()
            ),
            sql(with_lock_timeout(&format!(
                "ALTER TABLE {} ENGINE = InnoDB;  -- blocks writes while it rewrites the table",
                quote_table(layout.name())
            ))),
        ).about(FindingSubject::TableDefinition)
    })
}

/// Returns the name of a TIMESTAMP column that is a part of the rows' identity.
fn find_timestamp_identity<'l>(table: &TableMapping, layout: &'l Layout) -> Option<&'l str> {
    let identity = table.identity_columns().into_iter();
    let mut columns = identity.filter_map(|name| layout.definition.column(name));
    let column = columns.find(|column| matches!(column.data_type(), DataType::Timestamp(_)))?;
    Some(&column.name)
}

/// Refuses such a column if some of its values cannot be written as a local time.
fn check_identity(table: &TableMapping, column: &str, zone: &SessionZone) -> Option<Finding> {
    (!zone.is_steady).then(|| {
        Finding::error(
            format!(
                "TIMESTAMP column {column} identifies the rows of table {}, but an hour occurs twice each year in the \
                 server's time zone ({}), so its rows could not be marked.",
                table.name(),
                zone.name
            ),
            advice(
                "set outboxd.poll.identity to another unique key",
            ),
        )
    })
}

pub(super) fn is_denied(error: &MySqlError) -> bool {
    matches!(error.code(), Some(1142 | 1143))
}

pub(super) fn missing_privileges(table: &TableName, account: &str, missing: &[&str]) -> Finding {
    let missing = missing.join(", ");
    Finding::error(
        format!("Account {account} lacks privileges on table {table}: {missing}."),
        sql(format!(
            "GRANT {missing} ON {} TO {account};",
            quote_table(table)
        )),
    )
}

/// Tries a statement for each privilege, because the catalog does not show those of roles.
async fn check_privileges(database: &Database, table: &TableMapping) -> Result<Option<Finding>> {
    let name = quote_table(table.name());
    let written = table.written_columns().into_iter();
    let list = Vec::from_iter(written.map(|it| format!("{} = NULL", quote(it)))).join(", ");
    let mut probes = vec![("SELECT", format!("SELECT * FROM {name} LIMIT 0"))];
    if !list.is_empty() {
        probes.push((
            "UPDATE",
            format!("EXPLAIN UPDATE {name} SET {list} WHERE 1 = 0"),
        ));
    }
    if table.keep() != Keep::Forever {
        probes.push(("DELETE", format!("EXPLAIN DELETE FROM {name} WHERE 1 = 0")));
    }
    // A privilege on single columns does not allow a locking read.
    probes.push((
        "UPDATE",
        format!("SELECT 1 FROM {name} WHERE 1 = 0 FOR UPDATE"),
    ));

    let mut missing = Vec::new();
    let mut unknown = None;
    for (privilege, probe) in probes {
        match database.connection.execute(&probe).await {
            Err(error) if is_denied(&error) && missing.contains(&privilege) => {}
            Err(error) if is_denied(&error) => missing.push(privilege),
            // The server objects to the probe's NULL only after it has checked the privilege.
            Err(error) if error.to_row_failure().is_none() => {
                let subject = format!("the privileges on table {}", table.name());
                unknown = Some(error.to_unknown(subject).ok_or(error)?);
            }
            _ => {}
        }
    }
    if missing.is_empty() {
        // The server's checks report why it refuses all writes.
        return Ok(unknown.map(Finding::omit_after_failure));
    }

    let account = database.connection.current_account().await?;
    Ok(Some(Finding {
        severity: findings::privilege_severity(table, &missing.join(", ")),
        ..missing_privileges(table.name(), &account, &missing)
    }))
}

/// Validates and reports the zones of a table's DATETIME columns.
async fn check_zones(
    database: &Database,
    table: &mut TableMapping,
    session: Option<SessionZone>,
) -> Result<Vec<Finding>> {
    for zone in Vec::from_iter(table.zones.columns.iter().map(|it| &it.zone)) {
        let query = format!("SELECT {}", Database::DIALECT.now(Some(zone)));
        if matches!(zone, Zone::Named(_)) && database.fetch(OPERATION, &query).await? == [[None]] {
            let reason = format!(
                "the server does not know {zone}; load its time zone tables, or use an offset such as +02:00"
            );
            return Ok(vec![findings::invalid_zone(table, &reason)]);
        }
    }
    let Some(session) = session else {
        return Ok(Vec::new());
    };

    let mut results = Vec::new();
    let mut evidence = ZoneEvidence {
        local_zone: (!session.is_utc).then_some(session.name),
        other_writers: None,
        lowest_age: None,
    };
    let builder = Database::sql(table);
    if let Some(age) = table.created_zone().and(builder.age_expression()) {
        let query = format!(
            "SELECT MIN(age) / 1000 FROM (SELECT {age} AS age FROM {} WHERE {} ORDER BY {} LIMIT {SAMPLE_ROWS}) AS sampled",
            builder.table(),
            builder.ready_condition(),
            builder.order_list()
        );
        let subject = format!("the time zones of table {}", table.name());
        let rows = database.fetch(OPERATION, &query).await;
        let rows = rows.or_unknown(subject, &mut results)?;
        let lowest = rows.unwrap_or_default().concat().pop().flatten();
        evidence.lowest_age = lowest.and_then(|text| text.parse().ok());
    }
    results.extend(findings::check_zones(table, &evidence));
    Ok(results)
}
