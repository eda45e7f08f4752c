//! The checks of a polled table.

use super::server::read_account;
use super::{indexes, validation};
use crate::model::finding::{Finding, FindingSubject};
use crate::model::{TableName, Zone, advice, sql};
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
    let zone = SessionZone::read(&database.connection).await?;
    let others = [check_engine(layout), check_identity(table, layout, &zone)];

    let missing_privileges = check_privileges(database, table).await?;
    let invalid_sql = match missing_privileges {
        Some(_) => Vec::new(),
        None => validation::check(database, table, layout).await?,
    };

    let order = layout.column(table.order_column())?;
    Ok(TableReport {
        invalid_sql,
        zones: check_zones(database, table, zone).await?,
        missing_indexes: Vec::from_iter(indexes::check(table, layout)),
        access: Vec::from_iter(missing_privileges),
        is_ordered_by_application: !order.is_auto_increment && order.default.is_none(),
        wakeup: Wakeup::Polling(""),
        others: others.into_iter().flatten().collect(),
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

/// Refuses a TIMESTAMP in the identity if some of its values cannot be written as a local time.
fn check_identity(table: &TableMapping, layout: &Layout, zone: &SessionZone) -> Option<Finding> {
    let identity = table.identity_columns().into_iter();
    let mut columns = identity.filter_map(|name| layout.definition.column(name));
    let column = columns.find(|it| matches!(it.data_type(), DataType::Timestamp(_)))?;
    (!zone.is_steady).then(|| {
        Finding::error(
            format!(
                "TIMESTAMP column {} identifies the rows of table {}, but an hour occurs twice each year in the \
                 server's time zone ({}), so its rows could not be marked.",
                column.name,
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
    for (privilege, probe) in probes {
        match database.connection.execute(&probe).await {
            Err(error) if is_denied(&error) && !missing.contains(&privilege) => {
                missing.push(privilege);
            }
            // The server's checks report why it refuses all writes.
            Err(error) if error.code().is_none() => return Err(error),
            _ => {}
        }
    }
    if missing.is_empty() {
        return Ok(None);
    }

    let account = read_account(&database.connection).await?;
    Ok(Some(missing_privileges(table.name(), &account, &missing)))
}

/// Validates and reports the zones of a table's DATETIME columns.
async fn check_zones(
    database: &Database,
    table: &mut TableMapping,
    session: SessionZone,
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
        // The other checks report why the table cannot be read.
        let rows = database.try_fetch(OPERATION, &query).await?;
        let lowest = rows.unwrap_or_default().concat().pop().flatten();
        evidence.lowest_age = lowest.and_then(|text| text.parse().ok());
    }
    Ok(findings::check_zones(table, &evidence))
}
