//! What the server knows about a table's size, and about the removal of its rows.
//!
//! The performance schema counts each table's deleted rows since the server was started. It misses
//! the rows that `TRUNCATE`, a dropped partition or a foreign key removes, and it starts again from
//! 0 when a table is renamed. The server counts those statements only for all tables together, so
//! after any of them, a count of 0 proves nothing.

use crate::model::{TableName, Timestamp};
use crate::source::changes::Deletions;
use crate::source::mysql::connection::{Connection, literal, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::queue::show_create;
use crate::source::table::directory::TableActivity;

type Result<T> = std::result::Result<T, MySqlError>;

/// The table with the counts. The privilege to read it is optional.
pub(crate) const ROW_COUNTERS: &str = "performance_schema.table_io_waits_summary_by_table";

const UNCOUNTED_REMOVALS: &str = "'Com_truncate', 'Com_alter_table', 'Com_rename_table'";
const DROPS: &str = "'Com_drop_table', 'Com_drop_db'";
const ACCESS_ERRORS: [u16; 3] = [1044, 1142, 1143];

/// A table's entry in `information_schema.tables`.
struct CatalogEntry {
    bytes: u64,
    /// In Unix seconds.
    created: Option<u32>,
    has_had_rows: bool,
    /// Whether the estimated number of rows is 0.
    looks_empty: bool,
    /// The next automatic number or, without such a column, the time of the last write.
    insert_mark: u64,
}

/// A table's entry in [`ROW_COUNTERS`].
#[derive(Default)]
struct RowCounts {
    fetched: u64,
    deleted: u64,
}

pub(super) async fn read_size(connection: &Connection, table: &TableName) -> Result<u64> {
    Ok(CatalogEntry::read(connection, table).await?.bytes)
}

/// Returns whether the statistics suggest that the table keeps no rows. It does not read the table.
pub(crate) async fn looks_emptied(connection: &Connection, table: &TableName) -> Result<bool> {
    let entry = CatalogEntry::read(connection, table).await?;
    Ok(entry.has_had_rows && entry.looks_empty)
}

pub(super) async fn read_activity(
    connection: &Connection,
    table: &TableName,
) -> Result<TableActivity> {
    let entry = CatalogEntry::read(connection, table).await?;
    Ok(TableActivity {
        has_had_rows: entry.has_had_rows || !entry.looks_empty,
        insert_mark: entry.insert_mark,
    })
}

pub(super) async fn read_deletions(
    connection: &Connection,
    table: &TableName,
) -> Result<Deletions> {
    let entry = CatalogEntry::read(connection, table).await?;
    let before = RowCounts::read(connection, table).await?;
    let probe = format!("SELECT 1 FROM {} LIMIT 1", quote_table(table));
    let is_empty = connection.query(&probe).await?.is_empty();
    let after = RowCounts::read(connection, table).await?;

    let has_deletes = after.as_ref().is_some_and(|counts| counts.deleted > 0);
    if has_deletes || is_empty && entry.has_had_rows {
        return Ok(Deletions::Seen);
    }

    let Some((before, after)) = before.zip(after) else {
        let account = connection.current_account().await?;
        return Ok(Deletions::Unknown(format!(
            "the account cannot read the server's counts of deleted rows; to allow that, run \
             GRANT SELECT ON {ROW_COUNTERS} TO {account}"
        )));
    };

    let doubt = if is_empty {
        "the table is empty, so nothing shows that the server counts its rows"
    } else if after.fetched <= before.fetched {
        "the server does not count the table's rows; that needs performance_schema=ON and the \
         instrument wait/io/table/sql/handler"
    } else if (show_create(connection, table).await?).contains("ON DELETE CASCADE") {
        "the server does not count the rows that a foreign key deletes"
    } else if has_run(connection, UNCOUNTED_REMOVALS).await? {
        "since its start, the server has run TRUNCATE, ALTER TABLE or RENAME TABLE, which can \
         remove rows without counting them"
    } else {
        let since = find_start_of_counts(connection, &entry).await?;
        return Ok(Deletions::NoneSince(since));
    };
    Ok(Deletions::Unknown(doubt.to_owned()))
}

/// Returns the server's start, or the table's creation if it may have replaced a dropped table.
async fn find_start_of_counts(connection: &Connection, entry: &CatalogEntry) -> Result<Timestamp> {
    let mut seconds = connection.server_start().await?;
    if has_run(connection, DROPS).await? {
        let created = entry.created.unwrap_or(u32::MAX);
        seconds = seconds.max(created.saturating_add(1));
    }
    Ok(Timestamp::from_unix_micros(i64::from(seconds) * 1_000_000))
}

/// Returns whether any of these statement counters is above 0.
async fn has_run(connection: &Connection, counters: &str) -> Result<bool> {
    let sql = format!("SHOW GLOBAL STATUS WHERE Variable_name IN ({counters}) AND Value > 0");
    Ok(!connection.query(&sql).await?.is_empty())
}

impl CatalogEntry {
    async fn read(connection: &Connection, table: &TableName) -> Result<Self> {
        // By default, MySQL answers with statistics that are up to a day old.
        let sql = format!(
            "SET SESSION autocommit = 1 /*!80003 , information_schema_stats_expiry = 0 */; \
             SELECT data_length, UNIX_TIMESTAMP(create_time), auto_increment > 1 OR update_time IS NOT NULL, table_rows, \
             COALESCE(auto_increment, UNIX_TIMESTAMP(update_time)) \
             FROM information_schema.tables WHERE table_schema = {} AND table_name = {}",
            literal(&table.schema),
            literal(&table.name)
        );
        let row = connection.query(&sql).await?.pop();
        let row =
            row.ok_or_else(|| MySqlError::NotYet(format!("table {table} no longer exists")))?;

        Ok(Self {
            bytes: row.parse(0).unwrap_or_default(),
            created: row.parse(1),
            has_had_rows: row.text(2) == Some("1"),
            looks_empty: row.text(3) == Some("0"),
            insert_mark: row.parse(4).unwrap_or_default(),
        })
    }
}

impl RowCounts {
    /// Returns `None` if the account lacks the privilege.
    async fn read(connection: &Connection, table: &TableName) -> Result<Option<Self>> {
        let sql = format!(
            "SELECT count_fetch, count_delete FROM {ROW_COUNTERS} \
             WHERE object_type = 'TABLE' AND object_schema = {} AND object_name = {}",
            literal(&table.schema),
            literal(&table.name)
        );
        let rows = match connection.query(&sql).await {
            Err(error)
                if error
                    .code()
                    .is_some_and(|code| ACCESS_ERRORS.contains(&code)) =>
            {
                return Ok(None);
            }
            rows => rows?,
        };

        // A table that nobody has opened since the start has no entry yet.
        let mut counts = Self::default();
        for row in rows {
            counts.fetched += row.parse::<u64>(0).unwrap_or_default();
            counts.deleted += row.parse::<u64>(1).unwrap_or_default();
        }
        Ok(Some(counts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::snapshots::{refuse, reply, take_statements};

    /// Examines a table that has lost no rows. Replies that the test has prepared take precedence.
    async fn examine() -> Deletions {
        reply("data_length", &[&["1", "1", "0", "1"]]);
        reply("count_fetch", &[&["5", "0"]]);
        reply("LIMIT 1", &[&["1"]]);
        reply("count_fetch", &[&["6", "0"]]);
        reply("Uptime", &[&["Uptime", "10"], &["100"]]);

        let table = TableName {
            schema: "app".to_owned(),
            name: "outbox".to_owned(),
        };
        let deletions = read_deletions(&Connection::recording(), &table).await;
        take_statements();
        deletions.unwrap()
    }

    #[tokio::test]
    async fn deletions_are_unknown_unless_the_server_would_have_counted_them() {
        let since =
            |seconds: i64| Deletions::NoneSince(Timestamp::from_unix_micros(seconds * 1_000_000));
        assert_eq!(examine().await, since(90));

        reply("data_length", &[&["1", "NULL", "0", "1"]]);
        reply("Com_drop_table", &[&[]]);
        assert_eq!(examine().await, since(u32::MAX.into()));

        reply("count_fetch", &[&["5", "1"]]);
        reply("count_fetch", &[&["6", "1"]]);
        assert_eq!(examine().await, Deletions::Seen);

        let doubts: [fn(); 5] = [
            || refuse("count_fetch", 1142),
            || reply("count_fetch", &[&["5", "0"]]),
            || reply("LIMIT 1", &[]),
            || reply("SHOW CREATE", &[&["outbox", "ON DELETE CASCADE"]]),
            || {
                reply(
                    "'Com_truncate', 'Com_alter_table', 'Com_rename_table'",
                    &[&[]],
                )
            },
        ];
        for (index, prepare) in doubts.into_iter().enumerate() {
            prepare();
            assert!(matches!(examine().await, Deletions::Unknown(_)), "{index}");
        }
    }
}
