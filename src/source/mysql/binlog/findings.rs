//! Checks of the server, the account and the tables, for `check` and `run`.

use std::collections::HashSet;

use super::server::{
    ACCESS_DENIED, LogEnd, ReplicationRole, Variables, replication_channels,
    try_replication_privilege,
};
use super::source::BinlogSource;
use crate::model::finding::Finding;
use crate::model::{Cause, TableName, UnmatchedEntry, advice, sql};
use crate::source::advisory::{Advisory, QueryError};
use crate::source::changes::ChangeContext;
use crate::source::mysql::connection::{Connection, ServerInfo, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::stored_tables::looks_emptied;

const USE_POLLING: &str =
    "poll the table instead, with outboxd.source.mode=poll, if the application keeps its rows";
const NEWEST_TESTED_VERSION: u16 = 9;

/// The settings that decide whether an outbox's inserts reach the binlog as rows.
pub(super) struct Logging {
    pub(super) variables: Variables,
    pub(super) end: LogEnd,
    pub(super) role: ReplicationRole,
    /// Whether the server applies another's changes without logging them.
    is_silent_replica: bool,
    /// The finding that the role is only assumed, if that is so.
    unknown: Vec<Finding>,
}

/// A setting with which inserts do not reach the binlog, and leave no trace in it.
pub(super) struct Bypass {
    /// A clause that says what happens.
    pub(super) cause: String,
    remedy: String,
}

impl Bypass {
    pub(super) fn to_finding(&self) -> Finding {
        let what = format!("Events do not reach the binlog: {}.", self.cause);
        Finding::error(what, advice(&self.remedy))
    }
}

impl Logging {
    pub(super) async fn read(connection: &Connection) -> Result<Self, MySqlError> {
        let variables = Variables::read(connection).await?;

        let mut unknown = Vec::new();
        let channels = replication_channels(connection).await;
        // Without that setting, only the channels tell whether events bypass the binlog.
        let channels = if variables.logs_replicated_changes() {
            let channels =
                channels.or_unknown("whether the server is a stopped replica", &mut unknown)?;
            channels.unwrap_or_else(|| vec![true])
        } else {
            channels?
        };

        Ok(Self {
            unknown,
            role: ReplicationRole::of(&variables, &channels),
            is_silent_replica: !variables.logs_replicated_changes() && !channels.is_empty(),
            end: LogEnd::read(connection).await?,
            variables,
        })
    }

    /// Returns the errors. They can arise at any time, so `run` repeats this.
    pub(super) fn check(&self, tables: &[TableName]) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (name, required, effect) in [
            ("binlog_format", "ROW", "can be logged without their rows"),
            (
                "binlog_row_image",
                "FULL",
                "can be logged without some columns",
            ),
        ] {
            let value = self.variables.get(name).unwrap_or("unknown");
            if value != required {
                findings.push(Finding::error(
                    format!("The server has {name}={value}, so inserts {effect}."),
                    sql(format!(
                        "-- This applies to new sessions, so then reconnect the application.\n\
                         -- On a managed server, set the parameter with the provider's tools instead.\n\
                         SET PERSIST {name} = '{required}';"
                    )),
                ));
            }
        }

        findings.extend(self.find_bypass(tables).as_ref().map(Bypass::to_finding));
        findings
    }

    pub(super) fn find_bypass(&self, tables: &[TableName]) -> Option<Bypass> {
        if self.is_silent_replica {
            return Some(Bypass {
                cause: "the server is a replica with log_replica_updates=OFF".to_owned(),
                remedy:
                    "connect to the primary, or restart the replica with log_replica_updates=ON"
                        .to_owned(),
            });
        }

        tables.iter().find_map(|table| {
            let database = &table.schema;
            let option = self.excluding_option(database)?;
            Some(Bypass {
                cause: format!("the server's {option} keeps database {database} from being logged"),
                remedy: format!("change {option} in the server's configuration, and restart it"),
            })
        })
    }

    fn excluding_option(&self, database: &str) -> Option<&'static str> {
        let ignores_case = self.variables.number("lower_case_table_names") > Some(0);
        let is_same = |name: &String| match ignores_case {
            true => name.to_lowercase() == database.to_lowercase(),
            false => name == database,
        };
        let LogEnd {
            included, ignored, ..
        } = &self.end;
        // The server consults the second list only if the first is empty.
        match included.is_empty() {
            false => (!included.iter().any(is_same)).then_some("binlog-do-db"),
            true => ignored.iter().any(is_same).then_some("binlog-ignore-db"),
        }
    }

    pub(super) fn warnings(&self, source: &BinlogSource) -> Vec<Finding> {
        let variables = &self.variables;
        let mut findings = self.unknown.clone();
        if let Some(id) = source.server_id
            && variables.number("server_id") == Some(id.into())
        {
            findings.push(Finding::warning(
                format!(
                    "database.server.id is {id}, which is the server's own id. Each member of a \
                     replication topology must have another."
                ),
                advice("set database.server.id to a number that no server or connector has"),
            ));
        }
        let has_filter = !self.end.included.is_empty() || !self.end.ignored.is_empty();
        if has_filter && variables.get("binlog_row_metadata") != Some("FULL") {
            findings.push(Finding::warning(
                "The binlog has a database filter, which omits an ALTER TABLE from a session with \
                 another default database. If such a migration reorders columns of the same type, \
                 outboxd cannot notice it.",
                sql("SET PERSIST binlog_row_metadata = 'FULL';"),
            ));
        }
        findings
    }
}

/// Returns the bypass of a supported server that writes no binlog at all.
pub(super) async fn check_log_bin(connection: &Connection) -> Result<Option<Bypass>, MySqlError> {
    let is_off = check_product(connection.server()).is_none()
        && Variables::read(connection).await?.get("log_bin") != Some("ON");

    Ok(is_off.then(|| Bypass {
        cause: "the server has log_bin=OFF".to_owned(),
        remedy: format!(
            "restart it without skip-log-bin (on RDS, enable automated backups; on Aurora, set \
             binlog_format), or {USE_POLLING}"
        ),
    }))
}

/// Returns the reason why this account cannot read this server's binlog at all, if there is one.
pub(crate) async fn check_access(connection: &Connection) -> Result<Option<Finding>, MySqlError> {
    if let Some(refusal) = check_product(connection.server()) {
        return Ok(Some(refusal));
    }

    let (client, replica) = (
        LogEnd::read(connection).await.map(drop),
        try_replication_privilege(connection).await,
    );
    let mut missing = Vec::new();
    for (privilege, outcome) in [
        ("REPLICATION SLAVE", replica),
        ("REPLICATION CLIENT", client),
    ] {
        match outcome {
            Err(error) if error.code() == Some(ACCESS_DENIED) => missing.push(privilege),
            // The requests that need the privilege then show whether the account has it.
            Err(error) if error.is_refusal() => {}
            outcome => outcome?,
        }
    }
    if missing.is_empty() {
        return Ok(None);
    }
    let account = connection.current_account().await?;
    Ok(Some(Finding::error(
        format!(
            "The account {account} cannot read the binlog without {}.",
            missing.join(" and ")
        ),
        sql(format!("GRANT {} ON *.* TO {account};", missing.join(", "))),
    )))
}

fn check_product(server: &ServerInfo) -> Option<Finding> {
    let what = format!(
        "The server at {} is {server}, and outboxd does not read MariaDB's binlog.",
        server.address
    );
    server
        .is_mariadb
        .then(|| Finding::error(what, advice(USE_POLLING)))
}

/// Returns the findings that only `check` prints.
pub(super) fn check_environment(server: &ServerInfo, variables: &Variables) -> Vec<Finding> {
    let mut findings = Vec::new();
    if server.version.0 > NEWEST_TESTED_VERSION {
        findings.push(Finding::unknown(
            format!("outboxd has not been tested with {server}."),
            advice("delivery stops at any event that it does not know; look for a newer release"),
        ));
    }
    // Aurora's storage makes the binlog durable.
    if let Some(interval) = variables.number("sync_binlog").filter(|it| *it != 1)
        && variables.get("aurora_version").is_none()
    {
        findings.push(Finding::warning(
            format!(
                "The server has sync_binlog={interval}, so a crash of its machine can remove committed \
                 events from the binlog before they are read."
            ),
            sql("SET PERSIST sync_binlog = 1;"),
        ));
    }
    findings
}

/// Requires SELECT on all columns of a table, because the catalog hides the others.
pub(super) async fn check_table(
    connection: &Connection,
    table: &TableName,
) -> Result<Option<Finding>, MySqlError> {
    const DENIED: [u16; 2] = [1142, 1143];
    let name = quote_table(table);
    let statement = format!("SELECT * FROM {name} LIMIT 0");
    match connection.execute(&statement).await {
        Err(error) if error.code().is_some_and(|code| DENIED.contains(&code)) => {
            let account = connection.current_account().await?;
            Ok(Some(Finding::error(
                format!("The account {account} cannot read all columns of {table}."),
                sql(format!("GRANT SELECT ON {name} TO {account};")),
            )))
        }
        outcome => outcome.map(|_| None),
    }
}

/// Checks the outboxes that are listed by name, but are not in the catalog. The server does not tell
/// an account without privileges on a table whether it exists.
pub(super) async fn check_invisible_tables(
    connection: &Connection,
    listed: &[TableName],
    visible: &[TableName],
) -> Result<Vec<Finding>, MySqlError> {
    const MISSING: [u16; 2] = [1049, 1146];
    let fold = |table: &TableName| table.to_string().to_ascii_lowercase();
    let visible: HashSet<String> = visible.iter().map(fold).collect();
    let mut refusals = Vec::new();
    for table in listed {
        if visible.contains(&fold(table)) {
            continue;
        }
        match check_table(connection, table).await {
            Err(error) if error.code().is_some_and(|code| MISSING.contains(&code)) => {}
            outcome => refusals.extend(outcome?),
        }
    }
    for refusal in &mut refusals {
        refusal.what +=
            " If that table does not exist, create it first, or remove it from table.include.list.";
    }
    Ok(refusals)
}

pub(super) fn unmatched_entry(unmatched: &UnmatchedEntry) -> Finding {
    Finding::warning(
        format!(
            "No visible table matches {} in {}.",
            unmatched.entry, unmatched.list
        ),
        advice(
            "if the table exists, correct the entry, or grant SELECT on it before the first start",
        ),
    )
}

/// Debezium also starts before the application has created its table.
pub(super) fn no_outbox(source: &BinlogSource) -> Finding {
    Finding::warning(
        format!(
            "No outbox table is visible to {} in {}. A table that is created later is read from its \
             first row.",
            source.options.user,
            source.options.location()
        ),
        advice(
            "if the table exists, check that table.include.list names it as DATABASE.TABLE, and that \
             the account has SELECT on it",
        ),
    )
    .with_cause(Cause::TableAwaited)
}

pub(super) fn no_position_to_recover() -> Finding {
    Finding::error(
        "snapshot.mode=recovery needs a stored position, and this connector has none.",
        advice(
            "check name, topic.prefix and offset.storage.topic; for a first start, set snapshot.mode=initial",
        ),
    )
}

/// Reports an outbox whose earlier events are only in the binlog. A position in another Kafka cluster
/// cannot be found, so this may not be the connector's first start.
pub(super) async fn check_deleted_rows(
    connection: &Connection,
    tables: &[TableName],
) -> Result<Option<Finding>, MySqlError> {
    for table in tables {
        if looks_emptied(connection, table).await? {
            return Ok(Some(Finding::warning(
                format!(
                    "This connector has no stored position, so the events whose rows were deleted from {table} are not sent."
                ),
                advice(
                    "if it has run before with other brokers or another offsets topic, run it with those until it has caught up",
                ),
            )));
        }
    }
    Ok(None)
}

/// Reports the rows that a start without a snapshot passes over. A deleted position looks like a
/// first start, so nothing shows that they were delivered.
pub(super) async fn check_unproven_rows(
    connection: &Connection,
    tables: &[TableName],
    context: &mut dyn ChangeContext,
) -> Result<Option<Finding>, MySqlError> {
    let mut names = Vec::new();
    for table in tables {
        // The rows of a prepared transaction precede the position too.
        let statement = format!(
            "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; SELECT 1 FROM {} LIMIT 1",
            quote_table(table)
        );
        if !connection.query(&statement).await?.is_empty() {
            names.push(table.to_string());
        }
    }
    Ok((!names.is_empty()).then(|| {
        Finding::warning(
            format!(
                "This connector has no stored position and takes no snapshot, so the existing rows of \
                 {} are not sent. Nothing proves that they were delivered.",
                names.join(", ")
            ),
            advice(format!(
                "if the connector has run before, check its name, topic.prefix and \
                 offset.storage.topic; to look for undelivered rows, run `{}`",
                context.recovery_command()
            )),
        )
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(is_mariadb: bool, major: u16) -> ServerInfo {
        ServerInfo {
            address: String::new(),
            is_mariadb,
            version: (major, 0, 0),
        }
    }

    #[test]
    fn binlog_of_mariadb_is_refused() {
        let is_refused = |is_mariadb, major| check_product(&server(is_mariadb, major)).is_some();
        assert!(is_refused(true, 11));
        assert!(!is_refused(false, 8) && !is_refused(false, 26));
    }

    #[test]
    fn later_version_is_a_doubt() {
        let check = |major| check_environment(&server(false, major), &Variables::default());
        assert!(check(9).is_empty() && check(10)[0].is_unknown());
    }
}
