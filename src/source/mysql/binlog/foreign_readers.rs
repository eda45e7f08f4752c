//! Finds other programs that read the binlog with the connector's account.

use super::stream::DEFAULT_DATABASE;
use crate::source::mysql::connection::{Connection, literal};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;

/// Returns the addresses of those readers. The server does not show their server ids, so they may
/// belong to other connectors. An account sees its own sessions without any privilege.
pub(crate) async fn find_foreign_readers(
    options: &MySqlOptions,
) -> Result<Vec<String>, MySqlError> {
    let sql = format!(
        "SELECT HOST FROM information_schema.PROCESSLIST \
         WHERE COMMAND LIKE 'Binlog Dump%' AND USER = {} AND NOT DB <=> {} ORDER BY ID",
        literal(&options.user),
        literal(DEFAULT_DATABASE)
    );
    let rows = Connection::open(options).await?.query(&sql).await?;
    Ok(Vec::from_iter(rows.iter().filter_map(|row| row.parse(0))))
}
