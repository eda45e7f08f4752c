//! Texts that are stored in further rows of the position table.
//!
//! The table has no column for text, and the user may not delete from it. A text is therefore split
//! into pieces, which follow a key in the `connector` column and are numbered by `table_id`. If it
//! becomes shorter, the surplus rows keep only the key. The text is in Base64, so that no collation
//! can affect the search for the key.
//!
//! A write is one batch that locks the small table, so no client can keep it locked, and a reader
//! never sees half of it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use openssl::sha::sha256;

use super::position_table::{READING, STORING, update_sql};
use super::{ChangeLog, LogPosition, ResumePoint, StoredPosition, TextRow};
use crate::model::{RelationId, TableName};
use crate::source::sqlserver::{SqlServerError, literal, quoted, row_to_text};

/// The name of the record with the [details](ResumePoint::to_details) of the position.
pub(super) const DETAILS: &str = "position";
/// The characters that fit into `connector nvarchar(200)` after the longest key.
const PIECE_LENGTH: usize = 160;

/// A connector's rows in the position table, and one of its records, at the same moment.
#[derive(Default)]
pub(super) struct StoredRows {
    pub(super) positions: Vec<StoredPosition>,
    pub(super) record: Option<String>,
}

impl StoredRows {
    /// Returns the position, if the rows were read with their [`DETAILS`] and have one.
    pub(super) fn resume_point(&self) -> Option<ResumePoint> {
        let lsn = self.positions.iter().map(|row| row.position).max()?;
        let tables = self.positions.iter().map(|row| row.table);
        let details = self.record.as_deref().unwrap_or_default();
        Some(
            ResumePoint::from_details(details, lsn)
                .unwrap_or_else(|| ResumePoint::of_tables(lsn, tables)),
        )
    }
}

/// Returns the start of the `connector` value of a record's rows. It is stored, so the hash must remain
/// that of the name in UTF-16.
fn record_key(connector: &str, record: &str) -> String {
    let name = Vec::from_iter(connector.encode_utf16().flat_map(u16::to_le_bytes));
    let [a, b, c, d, e, f, g, h, ..] = sha256(&name);
    let hash = hex::encode_upper([a, b, c, d, e, f, g, h]);
    format!("outboxd:{hash}:{record}:")
}

/// Returns the statements that write a record. `key` and `text` are the names of parameters.
/// Other rows have an object ID in `table_id`, and a plan may multiply it before it filters them.
fn write_sql(table: &TableName, key: &str, text: &str) -> String {
    let table = quoted(table);
    format!(
        "UPDATE {table} WITH (TABLOCKX) SET connector = {key} + SUBSTRING({text}, CAST(table_id AS bigint) * {PIECE_LENGTH} + 1, {PIECE_LENGTH}), stored_at = SYSUTCDATETIME() WHERE connector LIKE {key} + N'%'; \
         DECLARE @n int = @@ROWCOUNT; \
         WHILE @n * {PIECE_LENGTH} <= LEN({text}) BEGIN \
         INSERT INTO {table} (connector, table_id, commit_lsn) VALUES ({key} + SUBSTRING({text}, @n * {PIECE_LENGTH} + 1, {PIECE_LENGTH}), @n, 0x00); \
         SET @n = @n + 1; END"
    )
}

/// Returns the statement that deletes a connector's positions, and the records with these owners and names.
pub(super) fn deletion_sql(
    table: &TableName,
    connector: &str,
    records: &[(String, &str)],
) -> String {
    let mut sql = format!(
        "DELETE FROM {} WHERE connector = {}",
        quoted(table),
        literal(connector)
    );
    for (owner, record) in records {
        sql += &format!(" OR connector LIKE N'{}%'", record_key(owner, record));
    }
    sql + ";"
}

impl ChangeLog {
    /// Returns a connector's positions and one of its records, or `None` if the table is missing.
    pub(super) async fn stored_rows(
        &self,
        table: &TableName,
        connector: &str,
        record: &str,
    ) -> Result<Option<StoredRows>, SqlServerError> {
        let sql = format!(
            "SELECT connector, table_id, commit_lsn FROM {} WITH (TABLOCK) WHERE connector = @P1 OR connector LIKE @P2 + N'%' ORDER BY table_id",
            quoted(table)
        );
        let key = record_key(connector, record);
        let response = match self.session.query(READING, &sql, &[&connector, &key]).await {
            Err(error) if error.number() == Some(208) => return Ok(None),
            response => response?,
        };

        let mut positions = Vec::new();
        let mut encoded: Option<String> = None;
        for row in response.into_iter().flatten().map(row_to_text).map(TextRow) {
            match row.text(0).and_then(|value| value.strip_prefix(&key)) {
                Some(piece) => encoded.get_or_insert_default().push_str(piece),
                None => positions.push(StoredPosition {
                    table: RelationId(row.number(1)),
                    position: row.position(2),
                }),
            }
        }

        let decode = |encoded: String| {
            let bytes = STANDARD.decode(encoded).ok();
            let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            text.ok_or_else(|| {
                SqlServerError::Unusable(format!(
                    "the rows of {table} whose connector starts with {key} have been altered; restore them from a backup, because they can record events that are missing"
                ))
            })
        };
        let record = encoded.map(decode).transpose()?;
        Ok(Some(StoredRows { positions, record }))
    }

    /// Creates or replaces a record.
    pub(super) async fn write_record(
        &self,
        table: &TableName,
        connector: &str,
        record: &str,
        text: &str,
    ) -> Result<(), SqlServerError> {
        let write = write_sql(table, "@P1", "@P2");
        let sql = format!("BEGIN TRANSACTION; {write}; COMMIT TRANSACTION");
        let key = record_key(connector, record);
        let text = STANDARD.encode(text);
        self.session.query(STORING, &sql, &[&key, &text]).await?;
        Ok(())
    }

    /// Records that all changes up to the position have been delivered, and writes the position's
    /// details in the same transaction.
    ///
    /// Only the session with the claim calls this, so the position differs only if somebody has edited
    /// the table. The details are then written all the same, and ignored because of their LSN.
    pub(super) async fn store_point(
        &self,
        table: &TableName,
        connector: &str,
        previous: LogPosition,
        point: &ResumePoint,
    ) -> Result<(), SqlServerError> {
        // The table lock comes first: two connectors that held row locks would wait for each other.
        let write = write_sql(table, "@P4", "@P5");
        let update = update_sql(table);
        let sql = format!("BEGIN TRANSACTION; {write}; {update}; COMMIT TRANSACTION");

        let previous = previous.literal();
        let position = point.lsn.literal();
        let key = record_key(connector, DETAILS);
        let details = STANDARD.encode(point.to_details());
        let values: [&dyn tiberius::ToSql; 5] = [&connector, &previous, &position, &key, &details];
        self.update_position(table, connector, &sql, &values).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::changes::SideRecord;

    /// The key is stored.
    #[test]
    fn key_has_the_hash_of_the_name_in_utf16_and_leaves_room_for_a_piece() {
        assert_eq!(
            record_key("größe", "gaps"),
            "outboxd:59480A15AD870FA2:gaps:"
        );

        let records = [SideRecord::Ledger, SideRecord::Closures].map(SideRecord::name);
        for record in records.into_iter().chain([DETAILS]) {
            assert!(record_key("claims", record).len() + PIECE_LENGTH <= 200);
        }
    }
}
