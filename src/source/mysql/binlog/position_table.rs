//! A table in the source database as the [`PositionStore`] (`outboxd.position.table`).
//!
//! A row has the same key and offset as the record in Kafka Connect's offsets topic. Only the session
//! that holds the connector's lock writes it, and only while the row is as that session has left it.
//! Each [`SideRecord`] is a further row of the same connector.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use openssl::sha::sha256;
use serde_json::Value;

use super::position::BinlogPosition;
use super::source::BinlogSource;
use crate::model::finding::Finding;
use crate::model::{TableName, advice, sql};
use crate::source::changes::{
    ConnectorRows, IDLE_STORE_INTERVAL, PositionStore, Result, SideRecord, SourcePosition,
};
use crate::source::mysql::connection::{Connection, literal, quote_table};
use crate::source::mysql::error::MySqlError;

/// The privileges that the connector needs on the table.
pub(crate) const PRIVILEGES: &str = "SELECT, INSERT, UPDATE";
/// The column with the offset. Its name identifies a position table that is no longer configured.
const OFFSET: &str = "outboxd_offset";

/// The table or its database is missing, or the user lacks a privilege. The server tells a user
/// without privileges only the latter.
const ACCESS_ERRORS: [u16; 5] = [1044, 1049, 1142, 1143, 1146];
const READ_ONLY_ERRORS: [u16; 2] = [1290, 1836];
const UNKNOWN_COLUMN: u16 = 1054;
const DUPLICATE_KEY: u16 = 1062;

/// Returns the statement that creates the table.
pub(crate) fn create_statement(table: &TableName) -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {} (connector varchar(255) NOT NULL, topic_prefix varchar(255) NOT NULL, \
         {OFFSET} mediumtext NOT NULL, stored_at datetime(6) NOT NULL, PRIMARY KEY (connector, topic_prefix)) \
         ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;",
        quote_table(table)
    )
}

/// One connector's rows.
pub(super) struct PositionTable {
    connection: Arc<Connection>,
    name: TableName,
    keys: RowKeys,
    /// The text that this session has last read or written.
    known: Option<String>,
    /// Whether the last load has reported the table.
    is_unusable: bool,
}

/// The primary keys of one connector's rows.
struct RowKeys {
    connector: String,
    topic_prefix: String,
}

impl RowKeys {
    fn new(source: &BinlogSource) -> Self {
        Self {
            connector: source.connector.clone(),
            topic_prefix: source.topic_prefix.clone(),
        }
    }

    /// Returns the literals of the position's key.
    fn position(&self) -> String {
        self.with_prefix(&self.topic_prefix)
    }

    /// Returns the literals of a record's key. With a digest, it fits the column for any prefix, and
    /// is no other connector's key.
    fn record(&self, record: SideRecord) -> String {
        if let Some(owner) = record.shared_owner() {
            return format!("'outboxd {}', {}", record.name(), literal(&owner));
        }
        let digest = hex::encode(sha256(self.topic_prefix.as_bytes()));
        self.with_prefix(&format!("outboxd {} {digest}", record.name()))
    }

    fn with_prefix(&self, prefix: &str) -> String {
        format!("{}, {}", literal(&self.connector), literal(prefix))
    }
}

impl PositionTable {
    pub(super) fn new(connection: Arc<Connection>, name: TableName, source: &BinlogSource) -> Self {
        Self {
            connection,
            name,
            keys: RowKeys::new(source),
            known: None,
            is_unusable: false,
        }
    }

    /// Returns the finding for an error that the table or the privileges cause.
    async fn explain(&self, error: MySqlError) -> Result<Finding> {
        let name = &self.name;
        let problem = format!("Position table {name} cannot be used: {error}.");
        Ok(match error.code() {
            Some(code) if ACCESS_ERRORS.contains(&code) => {
                let account = self.connection.current_account().await?;
                let grant = format!("GRANT {PRIVILEGES} ON {} TO {account};", quote_table(name));
                Finding::error(problem, sql(format!("{}\n{grant}", create_statement(name))))
            }
            Some(code) if READ_ONLY_ERRORS.contains(&code) => Finding::wait(
                problem,
                advice("connect to the writable server, or remove outboxd.position.table"),
            ),
            Some(UNKNOWN_COLUMN) => Finding::error(
                problem,
                advice(
                    "set outboxd.position.table to a table that `outboxd setup FILE` has defined",
                ),
            ),
            _ => return Err(error.into()),
        })
    }

    fn conflict(&self) -> MySqlError {
        let name = &self.name;
        MySqlError::NotYet(format!(
            "another process has changed the position in {name}; loading it again"
        ))
    }
}

#[async_trait]
impl PositionStore for PositionTable {
    async fn load(&mut self, findings: &mut Vec<Finding>) -> Result<Option<SourcePosition>> {
        let row = select(&self.connection, &self.name, &self.keys.position()).await;
        self.is_unusable = row.is_err();
        self.known = match row {
            Ok(row) => row.map(|(_, text)| text),
            Err(error) => {
                findings.push(self.explain(error).await?);
                None
            }
        };
        let Some(text) = &self.known else {
            return Ok(None);
        };
        let position = BinlogPosition::from_offset(&parse(text, &self.name)?);
        let position = position.ok_or_else(|| invalid_offset(&self.name))?;
        Ok(Some(SourcePosition::new(position)))
    }

    fn continues_debezium(&self) -> bool {
        true
    }

    /// Each write is a transaction in the binlog, which is replicated and retained.
    fn idle_interval(&self) -> Duration {
        IDLE_STORE_INTERVAL
    }

    async fn check_writable(&self) -> Result<Option<Finding>> {
        if self.is_unusable {
            return Ok(None);
        }
        let table = quote_table(&self.name);
        let sql = format!(
            "UPDATE {table} SET {OFFSET} = '', stored_at = stored_at WHERE FALSE; INSERT INTO {table} \
             (connector, topic_prefix, {OFFSET}, stored_at) SELECT '', '', '', NOW() FROM DUAL WHERE FALSE"
        );
        match self.connection.execute(&sql).await {
            Ok(_) => Ok(None),
            Err(error) => self.explain(error).await.map(Some),
        }
    }

    async fn initialise(&mut self, start: &SourcePosition) -> Result<()> {
        if self.known.is_some() {
            return Ok(());
        }
        let text = start.get::<BinlogPosition>()?.to_offset().to_string();
        let sql = format!(
            "INSERT INTO {} (connector, topic_prefix, {OFFSET}, stored_at) VALUES ({}, {}, UTC_TIMESTAMP(6))",
            quote_table(&self.name),
            self.keys.position(),
            literal(&text)
        );
        match self.connection.execute(&sql).await {
            Err(error) if error.code() == Some(DUPLICATE_KEY) => Err(self.conflict()),
            result => result,
        }?;
        self.known = Some(text);
        Ok(())
    }

    async fn store(&mut self, _: &SourcePosition, position: &SourcePosition) -> Result<()> {
        let text = position.get::<BinlogPosition>()?.to_offset().to_string();
        let known = self.known.as_deref().unwrap_or_default();
        let sql = format!(
            "UPDATE {} SET {OFFSET} = {}, stored_at = UTC_TIMESTAMP(6) WHERE (connector, topic_prefix) = ({}) \
             AND SHA2({OFFSET}, 256) = '{}'",
            quote_table(&self.name),
            literal(&text),
            self.keys.position(),
            hex::encode(sha256(known.as_bytes()))
        );
        if self.connection.execute(&sql).await? == 0 {
            return Err(self.conflict().into());
        }
        self.known = Some(text);
        Ok(())
    }

    async fn read_record(&self, record: SideRecord) -> Result<Option<String>> {
        let row = select(&self.connection, &self.name, &self.keys.record(record)).await?;
        Ok(row.map(|(_, text)| text))
    }

    async fn write_record(&self, record: SideRecord, text: &str) -> Result<()> {
        let text = literal(text);
        let sql = format!(
            "INSERT INTO {} (connector, topic_prefix, {OFFSET}, stored_at) VALUES ({}, {text}, UTC_TIMESTAMP(6)) \
             ON DUPLICATE KEY UPDATE {OFFSET} = {text}, stored_at = UTC_TIMESTAMP(6)",
            quote_table(&self.name),
            self.keys.record(record)
        );
        self.connection.execute(&sql).await?;
        Ok(())
    }
}

/// Returns the connector's latest offset in any position table that the user can see.
pub(super) async fn find_offset(
    connection: &Connection,
    source: &BinlogSource,
) -> Result<Option<Value>> {
    let latest = find_latest(connection, &RowKeys::new(source)).await?;
    let offset = latest.map(|(table, text)| parse(&text, &table));
    Ok(offset.transpose()?)
}

/// Returns a record from the table in which [`find_offset`] finds the offset.
pub(super) async fn find_record(
    connection: &Connection,
    source: &BinlogSource,
    record: SideRecord,
) -> Result<Option<String>> {
    let keys = RowKeys::new(source);
    let Some((table, _)) = find_latest(connection, &keys).await? else {
        return Ok(None);
    };

    let row = select(connection, &table, &keys.record(record)).await?;
    Ok(row.map(|(_, text)| text))
}

/// Returns the visible table in which the position was stored last, and the text of its offset.
async fn find_latest(
    connection: &Connection,
    keys: &RowKeys,
) -> Result<Option<(TableName, String)>> {
    let mut latest = None;
    for table in visible_tables(connection).await? {
        let row = select_if_usable(connection, &table, &keys.position()).await?;
        latest = latest.max(row.map(|row| (row, table)));
    }
    Ok(latest.map(|((_, text), table)| (table, text)))
}

/// Returns the connector's position and these records, in each visible table that has any of them.
pub(super) async fn find_rows(
    connection: &Connection,
    source: &BinlogSource,
    records: &[SideRecord],
) -> Result<Vec<ConnectorRows>> {
    let own = RowKeys::new(source);
    let mut keys = vec![own.position()];
    keys.extend(records.iter().map(|record| own.record(*record)));
    let list = keys.join("), (");

    let mut found = Vec::new();
    for table in visible_tables(connection).await? {
        let mut has_row = false;
        for key in &keys {
            has_row |= select_if_usable(connection, &table, key).await?.is_some();
        }
        if has_row {
            let deletion = format!(
                "DELETE FROM {} WHERE (connector, topic_prefix) IN (({list}));",
                quote_table(&table)
            );
            found.push(ConnectorRows { table, deletion });
        }
    }
    Ok(found)
}

async fn visible_tables(connection: &Connection) -> Result<Vec<TableName>> {
    let sql = format!(
        "SELECT table_schema, table_name FROM information_schema.columns WHERE column_name = '{OFFSET}'"
    );
    let rows = connection.query(&sql).await?;
    let tables = rows.iter().map(|row| {
        let [schema, name] = [0, 1].map(|index| row.text(index).unwrap_or_default().to_owned());
        TableName { schema, name }
    });
    Ok(tables.collect())
}

/// Like [`select`], for a table that may just have been dropped, or have the column by coincidence.
async fn select_if_usable(
    connection: &Connection,
    table: &TableName,
    key: &str,
) -> Result<Option<(String, String)>> {
    match select(connection, table, key).await {
        Err(error) if matches!(error.code(), Some(1049 | 1146 | UNKNOWN_COLUMN)) => Ok(None),
        result => Ok(result?),
    }
}

/// Returns the time at which a row was stored, and its text.
async fn select(
    connection: &Connection,
    table: &TableName,
    key: &str,
) -> std::result::Result<Option<(String, String)>, MySqlError> {
    let table = quote_table(table);
    let sql = format!(
        "SELECT stored_at, {OFFSET} FROM {table} WHERE (connector, topic_prefix) = ({key})"
    );
    let rows = connection.query(&sql).await?;
    Ok(rows.first().map(|row| {
        let text = |index| row.text(index).unwrap_or_default().to_owned();
        (text(0), text(1))
    }))
}

fn parse(text: &str, table: &TableName) -> std::result::Result<Value, MySqlError> {
    serde_json::from_str(text).map_err(|_| invalid_offset(table))
}

fn invalid_offset(table: &TableName) -> MySqlError {
    MySqlError::Unusable(format!(
        "the connector's offset in {table} is invalid, or a later release of outboxd has written it; \
         restore the row, or use that release"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::finding::Severity;
    use crate::source::mysql::binlog::position::BinlogFile;
    use crate::source::poll::snapshots::{assert_sent, refuse, reply};

    fn open() -> PositionTable {
        PositionTable {
            connection: Arc::new(Connection::recording()),
            name: TableName {
                schema: "app".to_owned(),
                name: "positions".to_owned(),
            },
            keys: RowKeys {
                connector: "claims".to_owned(),
                topic_prefix: "shop".to_owned(),
            },
            known: None,
            is_unusable: false,
        }
    }

    #[tokio::test]
    async fn position_replaces_only_the_one_that_was_loaded() {
        let file = BinlogFile::parse("binlog.000001").unwrap();
        let position = SourcePosition::new(BinlogPosition::new(file, 4));
        let mut table = open();

        refuse("INSERT INTO", DUPLICATE_KEY);
        assert!(table.initialise(&position).await.is_err());

        table.known = Some("loaded".to_owned());
        assert!(table.store(&position, &position).await.is_err());
        assert_sent(&[&format!(
            "WHERE (connector, topic_prefix) = ('claims', 'shop') AND SHA2(outboxd_offset, 256) = '{}'",
            hex::encode(sha256(b"loaded"))
        )]);

        reply("UPDATE", &[&[]]);
        table.store(&position, &position).await.unwrap();
    }

    #[tokio::test]
    async fn unreadable_position_is_not_a_first_start() {
        let mut table = open();
        let mut findings = Vec::new();
        for offset in ["damaged", "{}"] {
            reply("SELECT stored_at", &[&["", offset]]);
            assert!(table.load(&mut findings).await.is_err(), "{offset}");
        }

        refuse("SELECT stored_at", 1142);
        table.load(&mut findings).await.unwrap();
        assert_eq!(findings[0].severity, Severity::Error);

        reply("information_schema", &[&["app", "former_positions"]]);
        refuse("SELECT stored_at", 1142);
        assert!(find_latest(&table.connection, &table.keys).await.is_err());
    }

    #[test]
    fn rows_keep_the_keys_of_format_5() {
        let keys = RowKeys {
            connector: "claims".to_owned(),
            topic_prefix: "test".to_owned(),
        };
        let digest = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";

        assert_eq!(keys.position(), "'claims', 'test'");
        assert_eq!(
            keys.record(SideRecord::Ledger),
            format!("'claims', 'outboxd gaps {digest}'")
        );
        assert_eq!(
            keys.record(SideRecord::Closures),
            format!("'claims', 'outboxd closed {digest}'")
        );
        assert_eq!(
            keys.record(SideRecord::Name(0xab)),
            "'outboxd name', '00000000000000ab'"
        );
    }
}
