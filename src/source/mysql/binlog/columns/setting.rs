//! The option with which an operator names the columns of one transaction's rows.

use super::edits::{KnownColumn, has_distinct_names};
use crate::model::TableName;
use crate::source::mysql::binlog::statement::parse_table_columns;
use crate::source::mysql::connection::quote_table;

/// The value of `outboxd.binlog.column.names`.
///
/// Each entry is for one transaction, which it identifies by file, offset and checksum. It cannot
/// apply to another one, not even after a failover or a reset that repeats the file's name.
#[derive(Debug, Clone, Default)]
pub(crate) struct ColumnNames(Vec<Entry>);

#[derive(Debug, Clone)]
struct Entry {
    transaction: String,
    table: TableName,
    columns: Vec<KnownColumn>,
}

impl ColumnNames {
    pub(crate) const OPTION: &str = "outboxd.binlog.column.names";

    /// Parses entries such as `binlog.000003:1547:9f3a01bc app.outbox (id, kind ENUM('a', 'b'))`,
    /// which semicolons separate.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut quote = None;
        let entries = text.split(|character| {
            match quote {
                None if matches!(character, '\'' | '"' | '`') => quote = Some(character),
                Some(open) if open == character => quote = None,
                _ => {}
            }
            character == ';' && quote.is_none()
        });
        let entries = entries.map(str::trim).filter(|entry| !entry.is_empty());
        let entries: Option<_> = entries.map(parse_entry).collect();
        entries.map(Self).ok_or_else(|| {
            "expected FILE:OFFSET:CHECKSUM DATABASE.TABLE (COLUMN, COLUMN, ...) with distinct \
             columns; copy the part before the parentheses from the error message"
                .to_owned()
        })
    }

    /// Returns the name of a transaction in this option.
    pub(crate) fn name_transaction(place: &str, checksum: u32) -> String {
        format!("{place}:{checksum:08x}")
    }

    /// Returns the setting that an operator must complete.
    pub(crate) fn template(transaction: &str, table: &TableName) -> String {
        let is_plain = |it: &str| it.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
        let table = match is_plain(&table.schema) && is_plain(&table.name) {
            true => table.to_string(),
            false => quote_table(table),
        };
        format!("{}={transaction} {table} (COLUMN, ...)", Self::OPTION)
    }

    pub(crate) fn find(&self, transaction: &str, table: &TableName) -> Option<&[KnownColumn]> {
        let mut entries = self.0.iter();
        let entry = entries.rfind(|it| it.transaction == transaction && it.table == *table)?;
        Some(&entry.columns)
    }
}

fn parse_entry(text: &str) -> Option<Entry> {
    let (transaction, rest) = text.split_once(char::is_whitespace)?;
    let (place, checksum) = transaction.rsplit_once(':')?;
    place.rsplit_once(':')?.1.parse::<u64>().ok()?;
    let checksum = u32::from_str_radix(checksum, 16).ok()?;
    let (table, columns) = parse_table_columns(rest)?;
    let columns = Vec::from_iter(columns.into_iter().map(KnownColumn::Named));
    has_distinct_names(columns.iter()).then(|| Entry {
        transaction: ColumnNames::name_transaction(place, checksum),
        table,
        columns,
    })
}
