//! How long a server keeps its binlog. Nothing retains it for a reader.

use super::server::Variables;
use crate::model::finding::Finding;
use crate::model::{advice, sql};
use crate::source::advisory::Advisory;
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
/// The time that is assumed for a file that RDS removes as soon as it can.
const RDS_MINIMUM: u64 = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BinlogRetention {
    /// Only `PURGE BINARY LOGS` removes files.
    Unlimited,
    /// A file is removed this many seconds after its last write.
    Seconds(u64),
    /// The hours of Amazon RDS and Aurora, which ignore the server's variables. Without a value,
    /// they remove files as soon as they can.
    Rds(Option<u64>),
    /// The seconds of Azure, which ignores them if it has accelerated logs. Without a value, it
    /// removes files as soon as it can.
    Azure(Option<u64>),
    /// A managed service has a setting that cannot be read.
    Unknown,
}

impl BinlogRetention {
    pub(super) async fn read(
        connection: &Connection,
        variables: &Variables,
    ) -> Result<Self, MySqlError> {
        const SQL: &str =
            "SELECT value FROM mysql.rds_configuration WHERE name = 'binlog retention hours'";
        let basedir = variables.get("basedir").unwrap_or_default();
        if !basedir.contains("/rdsdbbin") && variables.get("aurora_version").is_none() {
            return Ok(Self::from_variables(
                variables,
                &connection.server().address,
            ));
        }
        let rows = connection.query(SQL).await.unless_refused()?;
        let row = rows.iter().flatten().next();
        Ok(row.map_or(Self::Unknown, |row| Self::Rds(row.parse(0))))
    }

    fn from_variables(variables: &Variables, address: &str) -> Self {
        let days = variables.number("expire_logs_days").unwrap_or_default();
        let is_azure =
            variables.get("azure_server_name").is_some() || address.contains(".database.azure.com");

        match variables.number("binlog_expire_logs_seconds") {
            None => Self::Unknown,
            Some(seconds) if is_azure => Self::Azure((seconds > 0).then_some(seconds)),
            _ if variables.get("binlog_expire_logs_auto_purge") == Some("OFF") => Self::Unlimited,
            Some(0) if days == 0 => Self::Unlimited,
            Some(0) => Self::Seconds(days.saturating_mul(DAY)),
            Some(seconds) => Self::Seconds(seconds),
        }
    }

    /// Returns `None` if the period is unlimited or unknown. On Azure, it is only an upper limit.
    pub(super) fn seconds(self) -> Option<u64> {
        match self {
            Self::Unlimited | Self::Unknown => None,
            Self::Seconds(seconds) => Some(seconds),
            Self::Azure(seconds) => seconds,
            Self::Rds(hours) => Some(hours.map_or(RDS_MINIMUM, |it| it.saturating_mul(HOUR))),
        }
    }

    pub(super) fn to_finding(self) -> Finding {
        const RISK: &str = "If outboxd or the broker is down for longer, events can be recovered \
            only from rows that still exist";
        const AZURE_FIX: &str = "set the server parameter binlog_expire_logs_seconds to at least \
            86400 and turn accelerated logs off, or keep the outbox's rows longer than any outage";

        let seconds = match (self, self.seconds()) {
            (Self::Unlimited, _) => {
                return Finding::ok("The server keeps its binlog until it is purged.");
            }
            (Self::Azure(_), Some(DAY..)) => {
                let doubt = "Azure ignores binlog_expire_logs_seconds if the server has accelerated \
                    logs, and outboxd cannot see whether it has.";
                return Finding::unknown(doubt, advice(AZURE_FIX));
            }
            (Self::Azure(_), _) => {
                let fact = format!("Azure may remove the binlog within a day, or at once. {RISK}.");
                return Finding::warning(fact, advice(AZURE_FIX));
            }
            (_, Some(seconds)) => seconds,
            (_, None) => {
                return Finding::unknown(
                    "It is unknown how long this managed server keeps its binlog.",
                    advice(
                        "make sure that it is at least a day; on RDS and Aurora, `CALL \
                         mysql.rds_show_configuration` shows it, and outboxd can monitor it with \
                         SELECT on mysql.rds_configuration",
                    ),
                );
            }
        };
        let fact = match (self, seconds) {
            (Self::Rds(None), _) => "The server may remove its binlog at any time".to_owned(),
            (_, ..7200) => format!("The server keeps its binlog for {seconds} s"),
            (_, ..172_800) => format!("The server keeps its binlog for {} hours", seconds / HOUR),
            _ => format!("The server keeps its binlog for {} days", seconds / DAY),
        };
        let fix = match self {
            _ if seconds >= DAY => return Finding::ok(format!("{fact}.")),
            Self::Rds(_) => "CALL mysql.rds_set_configuration('binlog retention hours', 168);",
            _ => "SET PERSIST binlog_expire_logs_seconds = 604800;",
        };
        Finding::warning(format!("{fact}. {RISK}."), sql(fix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::finding::Severity;

    #[test]
    fn variables_of_each_version_give_the_period() {
        const SECONDS: &str = "binlog_expire_logs_seconds";
        for (pairs, address, expected) in [
            (&[(SECONDS, "60")][..], "db", BinlogRetention::Seconds(60)),
            (&[(SECONDS, "0")], "db", BinlogRetention::Unlimited),
            (
                &[(SECONDS, "0")],
                "a.mysql.database.azure.com:3306",
                BinlogRetention::Azure(None),
            ),
            (
                &[(SECONDS, "60"), ("azure_server_name", "a")],
                "db",
                BinlogRetention::Azure(Some(60)),
            ),
            (
                &[(SECONDS, "0"), ("expire_logs_days", "2")],
                "db",
                BinlogRetention::Seconds(2 * DAY),
            ),
            (
                &[(SECONDS, "60"), ("binlog_expire_logs_auto_purge", "OFF")],
                "db",
                BinlogRetention::Unlimited,
            ),
            (&[], "db", BinlogRetention::Unknown),
        ] {
            let pairs = pairs.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
            let variables = Variables(pairs.collect());
            assert_eq!(
                BinlogRetention::from_variables(&variables, address),
                expected
            );
        }
    }

    #[test]
    fn less_than_a_day_is_a_warning() {
        for (retention, expected) in [
            (BinlogRetention::Seconds(DAY), Severity::Ok),
            (BinlogRetention::Seconds(DAY - 1), Severity::Warning),
            (BinlogRetention::Rds(Some(24)), Severity::Ok),
            (BinlogRetention::Rds(Some(23)), Severity::Warning),
            (BinlogRetention::Rds(None), Severity::Warning),
            (BinlogRetention::Azure(None), Severity::Warning),
        ] {
            assert_eq!(retention.to_finding().severity, expected, "{retention:?}");
        }
        assert!(BinlogRetention::Unknown.to_finding().is_unknown());
        assert!(BinlogRetention::Azure(Some(DAY)).to_finding().is_unknown());
    }
}
