//! The server's settings on which polling depends.

use std::collections::HashMap;

use crate::model::advice;
use crate::model::finding::{Finding, Severity};
use crate::source::advisory::QueryError;
use crate::source::mysql::connection::{Connection, ServerInfo};
use crate::source::mysql::error::MySqlError;

type Result<T> = std::result::Result<T, MySqlError>;
type Variables = HashMap<String, String>;

/// The first versions with `NOWAIT` and `SKIP LOCKED`.
const MIN_MYSQL: (u16, u16, u16) = (8, 0, 1);
const MIN_MARIADB: (u16, u16, u16) = (10, 6, 0);

/// The silence after which the server ends a session, which releases the locks of a frozen instance.
const TAKEOVER_SECONDS: u32 = 30;

async fn read_variables(connection: &Connection) -> Result<Variables> {
    let sql = "SHOW SESSION VARIABLES WHERE Variable_name IN ('read_only', 'innodb_read_only', \
        'log_bin', 'sql_log_bin', 'binlog_format', 'wsrep_on', \
        'group_replication_single_primary_mode')";
    let rows = connection.query(sql).await?;
    let pairs = rows.iter().filter_map(|row| row.text(0).zip(row.text(1)));
    Ok(pairs.map(|(name, it)| (name.into(), it.into())).collect())
}

fn judge(server: &ServerInfo, variables: &Variables) -> Vec<Finding> {
    let is = |name: &str, value: &str| variables.get(name).is_some_and(|it| it == value);
    let is_on = |name: &str| variables.get(name).is_some_and(|it| it != "OFF");
    let mut findings = Vec::new();
    if server.version
        < if server.is_mariadb {
            MIN_MARIADB
        } else {
            MIN_MYSQL
        }
    {
        findings.push(Finding::error(
            format!("{server} cannot be polled, because it cannot lock rows without waiting."),
            advice("upgrade to MySQL 8.0 or MariaDB 10.6"),
        ));
    }
    if is_on("log_bin") && is_on("sql_log_bin") && is("binlog_format", "STATEMENT") {
        findings.push(Finding::error(
            "With binlog_format=STATEMENT, the server refuses marks under READ COMMITTED, and any other \
             isolation level would block the application's inserts.",
            advice("set binlog_format to ROW or MIXED"),
        ));
    }
    if is_on("read_only") || is_on("innodb_read_only") {
        findings.push(Finding::wait(
            format!(
                "The server at {} is read-only, so delivered rows cannot be marked.",
                server.address
            ),
            advice("connect to the primary server, or wait until a failover has finished"),
        ));
    }
    if is_on("wsrep_on") || is("group_replication_single_primary_mode", "OFF") {
        findings.push(Finding::warning(
            "The server is one of several that accept writes, but the locks that coordinate instances exist on \
             only one. Instances on different servers would each send every event.",
            advice("connect all instances to the same server"),
        ));
    }
    findings
}

/// Returns the findings for `check`.
pub(super) async fn check(connection: &Connection) -> Result<Vec<Finding>> {
    let server = connection.server();
    let account = match connection.current_account().await {
        // The inspection reports that.
        Err(error) if error.is_refusal() => String::new(),
        account => format!(" as {}", account?),
    };

    let connected = format!("Connected to {server} at {}{account}.", server.address);
    let mut findings = vec![Finding::ok(connected)];
    findings.extend(judge(server, &read_variables(connection).await?));
    Ok(findings)
}

/// Fails if rows could be sent but not marked, and makes the session end if it falls silent.
pub(super) async fn prepare_for_delivery(connection: &Connection) -> Result<()> {
    for finding in judge(connection.server(), &read_variables(connection).await?) {
        match finding.severity {
            Severity::Error => return Err(MySqlError::Unusable(finding.to_string())),
            Severity::Wait => return Err(MySqlError::NotYet(finding.to_string())),
            Severity::Warning | Severity::Unknown | Severity::Ok => tracing::warn!("{finding}."),
        }
    }
    let sql = format!(
        "SET SESSION wait_timeout = {TAKEOVER_SECONDS}, net_write_timeout = {TAKEOVER_SECONDS}"
    );
    connection.execute(&sql).await.map(drop)
}

/// Fails once the server has become read-only. The next connection follows the address.
pub(super) async fn ensure_writable(connection: &Connection) -> Result<()> {
    let findings = judge(connection.server(), &read_variables(connection).await?);
    match findings
        .iter()
        .find(|finding| finding.severity == Severity::Wait)
    {
        Some(finding) => Err(MySqlError::NotYet(finding.to_string())),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_that_cannot_mark_safely_are_reported() {
        use Severity::{Error, Wait, Warning};
        let statements = "log_bin=ON sql_log_bin=ON binlog_format=STATEMENT";
        for (is_mariadb, version, settings, expected) in [
            (false, (8, 0, 33), "read_only=OFF", None),
            (false, (5, 7, 44), "", Some(Error)),
            (true, (10, 5, 9), "", Some(Error)),
            (
                true,
                (10, 6, 4),
                "log_bin=OFF binlog_format=STATEMENT",
                None,
            ),
            (false, (8, 4, 2), statements, Some(Error)),
            (false, (8, 4, 2), "innodb_read_only=ON", Some(Wait)),
            (true, (11, 4, 0), "wsrep_on=ON", Some(Warning)),
        ] {
            let server = ServerInfo {
                is_mariadb,
                version,
                ..ServerInfo::default()
            };
            let variables = settings.split(' ').filter_map(|it| it.split_once('='));
            let variables = variables.map(|(name, it)| (name.into(), it.into()));
            let findings = judge(&server, &variables.collect());
            let severities = Vec::from_iter(findings.iter().map(|it| it.severity));
            assert_eq!(severities, Vec::from_iter(expected), "{server} {settings}");
        }
    }
}
