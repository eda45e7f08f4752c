//! Reads tables and their definitions from `information_schema`, which needs no privilege beyond
//! one on each table.

use super::data_type::split_quoted;
use super::{CatalogDefault, ColumnDefinition, Generation, TableDefinition};
use crate::model::{TableKind, TableName};
use crate::source::mysql::connection::{Connection, TextRow, literal};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;

type Result<T> = std::result::Result<T, MySqlError>;

const TABLES_PER_QUERY: usize = 200;
/// The variable that can hide a generated primary key, which the binlog has in any case. Servers
/// that lack it skip the comments in which it appears.
const SHOW_GENERATED_KEYS: &str = "show_gipk_in_create_table_and_information_schema";

/// Returns the tables that the user can see, without the server's own.
pub(crate) async fn tables(connection: &Connection) -> Result<Vec<TableName>> {
    let sql = "SELECT table_schema, table_name FROM information_schema.tables \
        WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND table_schema NOT IN \
        ('mysql', 'sys', 'performance_schema', 'information_schema')";
    let rows = connection.query(sql).await?;
    let mut names = rows.iter().map(table_name).collect::<Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

/// Returns the tables that the connector's lists select, in the order of their names.
pub(crate) async fn outboxes(
    connection: &Connection,
    options: &MySqlOptions,
) -> Result<Vec<TableDefinition>> {
    let mut names = Vec::new();
    for name in tables(connection).await? {
        let kind = options.tables.kind_by_name(&name).map_err(|error| {
            let message = format!("could not match table.include.list against {name}: {error}");
            MySqlError::Unusable(message)
        })?;
        if kind != TableKind::Foreign {
            names.push(name);
        }
    }
    let mut definitions = Vec::new();
    let databases = names.chunk_by(|a, b| a.schema == b.schema);
    for names in databases.flat_map(|names| names.chunks(TABLES_PER_QUERY)) {
        let found = describe_all(connection, names).await?.into_iter();
        definitions.extend(found.filter(|table| names.contains(&table.name)));
    }
    definitions.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(definitions)
}

/// Returns a table's definition, with the server's spelling of its name, or `None` if the user can
/// see no such table.
pub(crate) async fn describe(
    connection: &Connection,
    table: &TableName,
) -> Result<Option<TableDefinition>> {
    let mut found = describe_all(connection, std::slice::from_ref(table)).await?;
    // MariaDB can also return tables whose names differ in case.
    if !found.iter().any(|it| it.name == *table) && ignores_case(connection).await? {
        return Ok(found.pop());
    }
    Ok(found.into_iter().find(|it| it.name == *table))
}

/// Returns whether the server ignores case in the names of databases and tables.
pub(crate) async fn ignores_case(connection: &Connection) -> Result<bool> {
    is_true(connection, "SELECT @@lower_case_table_names <> 0").await
}

async fn is_true(connection: &Connection, sql: &str) -> Result<bool> {
    let rows = connection.query(sql).await?;
    Ok(rows.first().and_then(|row| row.text(0)) == Some("1"))
}

/// Makes the session's descriptions of a table include its generated primary key.
pub(crate) async fn show_generated_keys(connection: &Connection) -> Result<()> {
    let sql = format!("SELECT 1 /*!80030 AND @@{SHOW_GENERATED_KEYS} */");
    if !is_true(connection, &sql).await? {
        let sql = format!("SET SESSION {SHOW_GENERATED_KEYS} = ON");
        connection.execute(&sql).await?;
    }
    Ok(())
}

/// Describes tables of one database.
async fn describe_all(
    connection: &Connection,
    names: &[TableName],
) -> Result<Vec<TableDefinition>> {
    let Some(first) = names.first() else {
        return Ok(Vec::new());
    };
    show_generated_keys(connection).await?;
    let list: Vec<String> = names.iter().map(|it| literal(&it.name)).collect();
    let condition = format!(
        "table_schema = {} AND table_name IN ({})",
        literal(&first.schema),
        list.join(", ")
    );
    let sql = format!(
        "SELECT table_schema, table_name, column_name, column_type, character_set_name, \
         is_nullable, column_default, extra, column_key FROM information_schema.columns \
         WHERE {condition} ORDER BY ordinal_position"
    );
    let mut definitions: Vec<TableDefinition> = Vec::new();
    for row in connection.query(&sql).await? {
        let name = table_name(&row)?;
        let column = to_column(&row, connection.server().is_mariadb).ok_or_else(invalid_row)?;
        match definitions.iter_mut().find(|it| it.name == name) {
            Some(table) => table.columns.push(column),
            None => definitions.push(TableDefinition {
                name,
                columns: vec![column],
            }),
        }
    }
    if definitions.iter().any(|it| it.primary_key().len() > 1) {
        let sql = format!(
            "SELECT table_schema, table_name, index_name, column_name \
             FROM information_schema.statistics WHERE {condition} AND non_unique = 0 \
             ORDER BY index_name <> 'PRIMARY', index_name, seq_in_index"
        );
        let rows = connection.query(&sql).await?;
        for table in &mut definitions {
            order_key(table, &rows);
        }
    }
    Ok(definitions)
}

/// Numbers the key's columns as in the first unique index that consists of them.
fn order_key(table: &mut TableDefinition, indexes: &[TextRow]) {
    let is_own = |row: &&TextRow| table_name(row).is_ok_and(|name| name == table.name);
    let rows: Vec<&TextRow> = indexes.iter().filter(is_own).collect();
    let key = table.primary_key();
    let position = |index: &[&TextRow], column: &ColumnDefinition| {
        let mut names = index.iter().map(|row| row.text(3));
        let position = names.position(|name| name.is_some_and(|name| column.is_named(name)));
        u16::try_from(position? + 1).ok()
    };
    let mut indexes = rows.chunk_by(|a, b| a.text(2) == b.text(2));
    let index = indexes.find(|index| {
        index.len() == key.len() && key.iter().all(|it| position(index, it).is_some())
    });
    if let Some(index) = index {
        for column in &mut table.columns {
            column.key_position = position(index, column);
        }
    }
}

fn table_name(row: &TextRow) -> Result<TableName> {
    let (schema, name) = row.text(0).zip(row.text(1)).ok_or_else(invalid_row)?;
    Ok(TableName {
        schema: schema.to_owned(),
        name: name.to_owned(),
    })
}

fn invalid_row() -> MySqlError {
    MySqlError::Protocol("a row of information_schema lacks a value".to_owned())
}

fn to_column(row: &TextRow, is_mariadb: bool) -> Option<ColumnDefinition> {
    let extra = row.text(7).unwrap_or_default().to_lowercase();
    let charset = row.text(4).map(|name| match name {
        // Older servers use this alias.
        "utf8" => "utf8mb3",
        name => name,
    });
    let mut column = ColumnDefinition {
        name: row.text(2)?.to_owned(),
        // The labels of an enumeration in the character set `binary` need not be UTF-8.
        sql_type: String::from_utf8_lossy(row.bytes(3)?).into_owned(),
        charset: charset.map(str::to_owned),
        is_nullable: row.text(5)? == "YES",
        key_position: (row.text(8) == Some("PRI")).then_some(1),
        default: None,
        generated: match &extra {
            extra if extra.contains("virtual generated") => Some(Generation::Virtual),
            extra if extra.contains("stored generated") => Some(Generation::Stored),
            _ => None,
        },
        is_auto_increment: extra.contains("auto_increment"),
        has_on_update: extra.contains("on update"),
    };
    column.default = row.text(6).and_then(|text| {
        let is_now = text.to_lowercase().starts_with("current_timestamp");
        match is_mariadb {
            _ if is_now && column.data_type().epoch().is_some() => {
                Some(CatalogDefault::CurrentTime)
            }
            true => parse_mariadb_default(text),
            false if extra.contains("default_generated") => Some(CatalogDefault::Expression),
            false => Some(CatalogDefault::Constant(text.to_owned())),
        }
    });
    Some(column)
}

/// Parses a default as MariaDB prints it: as SQL.
fn parse_mariadb_default(sql: &str) -> Option<CatalogDefault> {
    let is_bits = sql.starts_with("b'") && sql.matches('\'').count() == 2 && sql.ends_with('\'');
    Some(match split_quoted(sql) {
        _ if sql == "NULL" => return None,
        Some((text, "")) => CatalogDefault::Constant(text),
        _ if is_bits || sql.parse::<f64>().is_ok() => CatalogDefault::Constant(sql.to_owned()),
        _ => CatalogDefault::Expression,
    })
}
