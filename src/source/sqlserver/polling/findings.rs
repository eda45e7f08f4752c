//! Preflight checks for SQL Server and its polled tables.

use std::error::Error;

use crate::model::finding::{Finding, Severity};
use crate::model::{ErrorChain, ErrorClass, TableName, TypeOid, advice, sql};
use crate::source::poll::findings::NEW_COLUMN_CONDITION;
use crate::source::poll::{Keep, NumberSource, QueueProblem, TableMapping, findings};
use crate::source::sql::{NewColumn, SqlDatabase, TableReport};
use crate::source::sqlserver::queue::{TableDetails, grant_definitions};
use crate::source::sqlserver::{Database, Locking, ServerState, bracketed, quoted};

pub(in crate::source::sqlserver) fn diagnose(error: &dyn Error, class: ErrorClass) -> Finding {
    let fix = match class.is_transient() {
        true => "check the host and port, and that the server is running; `run` keeps retrying",
        false => "check the database connection settings",
    };
    let message = format!("Cannot use the database: {}.", ErrorChain(error));
    Finding::failure(class, message, advice(fix))
}

pub(super) fn report_server(state: &ServerState, database: &Database) -> Finding {
    let product = match state.is_azure {
        true => "Azure SQL Database",
        false => "SQL Server",
    };
    Finding::ok(format!(
        "Connected to {product} {} at {} as user {} (database {}).",
        state.version,
        database.server(),
        state.user,
        database.name()
    ))
}

/// Reports a table's locking behaviour. Polling skips locked rows but waits for page and table
/// locks.
pub(super) fn report_locking(table: &TableName, locking: Locking) -> Finding {
    if !locking.locks_rows {
        return Finding::warning(
            format!(
                "An index on table {table} does not allow row locks, so polling and the application will block each other."
            ),
            sql(with_lock_timeout(&format!(
                "ALTER INDEX ALL ON {} SET (ALLOW_ROW_LOCKS = ON);",
                quoted(table)
            ))),
        );
    }
    let snapshot_setting = if locking.reads_versions { "on" } else { "off" };
    let escalation = match locking.escalates {
        true => {
            " A statement that writes about 5,000 rows locks the whole table (LOCK_ESCALATION), and polling will wait until its transaction commits."
        }
        false => "",
    };
    Finding::ok(format!(
        "Uncommitted rows in table {table} are skipped until their transaction commits; READ_COMMITTED_SNAPSHOT is {snapshot_setting} (either setting works).{escalation}"
    ))
}

/// Makes a statement fail instead of waiting long for its lock, because the application's writes would
/// queue behind it.
fn with_lock_timeout(statement: &str) -> String {
    format!("SET LOCK_TIMEOUT 2000;\n{statement}")
}

/// Returns the SQL that fixes a problem, or `None` if a setting must be corrected instead.
pub(super) fn suggest_fix(problem: &QueueProblem) -> Option<String> {
    let statement = match problem {
        QueueProblem::Column { .. } => None,
        QueueProblem::NoOrder { table } => Some(format!(
            // An IDENTITY column would number the existing rows in physical order, and become the
            // delivery order.
            "ALTER TABLE {} ADD [RowId] uniqueidentifier NOT NULL DEFAULT NEWID() UNIQUE;  -- {NEW_COLUMN_CONDITION}; blocks writes while it rewrites the table; or create a unique index on existing NOT NULL columns",
            quoted(table)
        )),
        QueueProblem::NotUnique { table, column } => Some(format!(
            "CREATE UNIQUE INDEX {} ON {} ({});",
            bracketed(&format!("UX_{}_{column}", table.name)),
            quoted(table),
            bracketed(column)
        )),
        QueueProblem::NoProcessed { table } => Some(format!(
            "ALTER TABLE {} ADD [ProcessedOnUtc] datetime2 NULL;  -- {NEW_COLUMN_CONDITION}; all existing rows will then be sent",
            quoted(table)
        )),
    };
    statement.as_deref().map(with_lock_timeout)
}

fn check_indexes(table: &TableMapping, report: &TableDetails) -> Vec<Finding> {
    let name = table.name();
    if report.has_hidden_filter && (report.pending_index.is_some() || report.dead_index.is_some()) {
        let user = &report.facts.role;
        return vec![Finding::warning(
            format!(
                "It is unknown whether the indexes of table {name} suit polling, because user {user} cannot see their \
                 filters."
            ),
            grant_definitions(name, user),
        )];
    }
    let with_options = |statement: &String| {
        with_lock_timeout(&format!(
            "-- Writes are blocked until the index is built. If it has a filter, they fail afterwards in sessions\n\
             -- and procedures that have one of these options off, so check the application first.\n\
             SET QUOTED_IDENTIFIER, ANSI_NULLS, ANSI_PADDING, ANSI_WARNINGS, ARITHABORT, CONCAT_NULL_YIELDS_NULL ON;\n{statement}"
        ))
    };
    let pending = report.pending_index.iter().map(with_options);
    let dead = report.dead_index.iter().map(with_options).map(|fix| {
        Finding::warning(
            format!(
                "Table {name} has no index on dead rows, so counting them may scan the whole table."
            ),
            sql(fix),
        )
    });
    let pending = pending.map(|fix| findings::no_pending_index(table, fix));
    pending.chain(dead).collect()
}

pub(super) fn add_columns(table: &TableMapping, columns: &[NewColumn]) -> String {
    let columns = columns.iter().map(|column| match column {
        NewColumn::Attempts => "[Attempts] int NOT NULL DEFAULT 0",
        NewColumn::LastError => "[LastError] nvarchar(500) NULL",
        NewColumn::Created => "[CreatedOnUtc] datetime2 NOT NULL DEFAULT SYSUTCDATETIME()",
    });
    let columns = Vec::from_iter(columns).join(", ");
    with_lock_timeout(&format!(
        "ALTER TABLE {} ADD {columns};  -- {NEW_COLUMN_CONDITION}",
        quoted(table.name())
    ))
}

pub(super) fn add_details(report: &mut TableReport, table: &TableMapping, details: &TableDetails) {
    report.missing_indexes = check_indexes(table, details);
    report.access.extend(check_privileges(table, details));
    report.is_ordered_by_application = details.facts.numbers == NumberSource::Application;
    report.others.extend(check_keys(table, details));
}

fn check_privileges(table: &TableMapping, report: &TableDetails) -> Option<Finding> {
    let name = table.name();
    let facts = &report.facts;
    let mut missing_privileges = Vec::from_iter((!report.may_select).then(|| "SELECT".to_owned()));
    missing_privileges.extend(facts.not_updatable.iter().cloned());
    if !facts.may_delete && table.keep() != Keep::Forever {
        missing_privileges.push("DELETE".to_owned());
    }
    if missing_privileges.is_empty() {
        return None;
    }

    // If delivered rows are deleted, only a rejection updates a conventional table.
    let can_deliver = table.keep() == Keep::NotAtAll
        && !table.has_sql_states()
        && missing_privileges == facts.not_updatable;
    let missing_privileges = missing_privileges.join(", ");
    let severity = if can_deliver {
        Severity::Warning
    } else {
        findings::privilege_severity(table, &missing_privileges)
    };
    Some(Finding::with_fix(
        severity,
        format!(
            "User {} lacks privileges on table {name}: {missing_privileges}.",
            facts.role
        ),
        sql(format!(
            "GRANT {missing_privileges} ON {} TO {};",
            quoted(name),
            bracketed(&facts.role)
        )),
    ))
}

/// Refuses a key or topic that the server would have to find in a binary column, which it reads as UTF-16.
pub(super) fn check_binary_json(table: &TableMapping) -> Option<Finding> {
    let queue = Database::sql(table);
    let values = String::from_iter(queue.computed_values().chain(queue.key_expression()));
    let column = table.relation().columns.iter().find(|column| {
        column.type_oid == TypeOid::BYTEA
            && values.contains(&format!("ISJSON({})", bracketed(&column.name)))
    })?;

    let message = format!(
        "The key or topic is a field of binary column {} of table {}, which SQL Server cannot search.",
        column.name,
        table.name()
    );
    Some(Finding::error(
        message,
        advice("take it from another column, or compute it with SQL"),
    ))
}

/// Checks the columns that identify and order the rows.
fn check_keys(table: &TableMapping, report: &TableDetails) -> Vec<Finding> {
    let name = table.name();
    let mut results = Vec::new();
    if report.has_filtered_key {
        let column = table.identity_columns().concat();
        let message = format!(
            "Only a filtered index makes column {column} of table {name} unique. Rows can be delayed or sent twice if \
             a reseed or IDENTITY_INSERT repeats a number."
        );
        let table = name.clone();
        let fix = suggest_fix(&QueueProblem::NotUnique { table, column });
        results.extend(fix.map(|fix| Finding::warning(message, sql(fix))));
    }
    if report.is_ordered_by_uuid {
        results.push(Finding::ok(format!(
            "SQL Server sorts column {} of table {name} by its last six bytes first, so version 7 UUIDs are not read in \
             order of creation.",
            table.order_column()
        )));
    }
    results
}
