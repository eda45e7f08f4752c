//! Catalog queries for the columns of tables.

use super::catalog::{is_true, number, query_catalog, text};
use super::dialect::quoted;
use super::sent_times::read_zones;
use crate::model::{
    Column, ColumnFacts, ColumnType, ColumnZones, RelationId, SentTimes, TableFacts, TableName,
};
use crate::source::sqlserver::defaults::schema_default;
use crate::source::sqlserver::{Session, SqlServerError, to_postgres_type};
use crate::source::table::{CapturedTable, OutboxColumn, OutboxFacts, RowSecurity};

/// The query for columns, up to the condition on their table's ID. An alias type is missing from
/// `sys.types` unless the user has a privilege on it.
const COLUMNS_SQL: &str = "SELECT c.name, CASE WHEN y.is_user_defined = 0 OR y.is_assembly_type = 1 THEN y.name ELSE TYPE_NAME(c.system_type_id) END, c.precision, c.scale, c.max_length, c.is_nullable, CASE WHEN k.column_id IS NULL THEN 0 ELSE 1 END, c.is_identity, c.is_computed, c.collation_name, OBJECT_DEFINITION(c.default_object_id), c.object_id, c.default_object_id FROM sys.columns AS c LEFT JOIN sys.types AS y ON y.user_type_id = c.user_type_id LEFT JOIN (SELECT i.object_id, ic.column_id FROM sys.indexes AS i JOIN sys.index_columns AS ic ON ic.object_id = i.object_id AND ic.index_id = i.index_id WHERE i.is_primary_key = 1) AS k ON k.object_id = c.object_id AND k.column_id = c.column_id WHERE c.object_id";

/// A column as the catalog describes it.
pub(super) struct CatalogColumn {
    pub(super) table: RelationId,
    pub(super) column: Column,
    pub(super) type_name: String,
    precision: u8,
    scale: u8,
    /// The length of a string or binary type; `None` if it is unlimited.
    pub(super) length: Option<i32>,
    collation: Option<String>,
    pub(super) is_nullable: bool,
    pub(super) is_identity: bool,
    pub(super) is_computed: bool,
    /// The default expression, which is hidden without the VIEW DEFINITION privilege.
    pub(super) default: Option<String>,
    /// Whether there is a default, visible or not.
    pub(super) declares_default: bool,
}

impl CatalogColumn {
    pub(super) fn from_row(row: &[Option<String>]) -> Self {
        let (type_name, precision, scale) = (text(row, 1), number(row, 2), number(row, 3));
        let bytes: i32 = number(row, 4);
        let length = match type_name.as_str() {
            "nvarchar" | "nchar" => bytes / 2,
            "varchar" | "char" | "varbinary" | "binary" => bytes,
            _ => 0,
        };
        let length = Some(length).filter(|length| *length > 0);
        let (type_oid, type_modifier) = to_postgres_type(&type_name, precision, scale, length);
        Self {
            table: RelationId(number(row, 11)),
            column: Column {
                name: text(row, 0),
                type_oid,
                type_modifier,
                is_key: is_true(row, 6),
            },
            type_name,
            precision,
            scale,
            length,
            collation: row.get(9).cloned().flatten(),
            is_nullable: is_true(row, 5),
            is_identity: is_true(row, 7),
            is_computed: is_true(row, 8),
            default: row.get(10).cloned().flatten(),
            declares_default: number::<i64>(row, 12) != 0,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.column.name
    }

    /// Returns whether the column has a visible default other than NULL.
    pub(super) fn has_default(&self) -> bool {
        let is_null = |sql: &str| sql.trim_matches(['(', ')']).eq_ignore_ascii_case("NULL");
        self.default.as_deref().is_some_and(|sql| !is_null(sql))
    }

    /// Returns whether the server numbers the rows in this column. Its cache is shared by all sessions.
    pub(super) fn is_sequence(&self) -> bool {
        let default = self.default.as_deref().unwrap_or_default();
        let is_counted = default.to_uppercase().contains("NEXT VALUE FOR");
        self.is_identity || is_counted && !self.type_name.ends_with("char")
    }

    fn schema_default(&self) -> Option<String> {
        schema_default(&self.type_name, self.scale, self.default.as_deref()?)
    }

    /// Returns the type as `CONVERT` accepts it.
    pub(super) fn sql_type(&self) -> String {
        let (name, precision, scale) = (self.type_name.as_str(), self.precision, self.scale);
        match (name, self.length) {
            (_, Some(length)) => format!("{name}({length})"),
            ("varchar" | "nvarchar" | "varbinary", None) => format!("{name}(max)"),
            ("decimal" | "numeric", _) => format!("{name}({precision}, {scale})"),
            ("datetime2" | "datetimeoffset" | "time", _) => format!("{name}({scale})"),
            ("timestamp" | "rowversion", _) => "binary(8)".to_owned(),
            _ => name.to_owned(),
        }
    }

    /// Returns the type, followed by a `COLLATE` clause if the column uses a code page.
    pub(super) fn declared_type(&self) -> String {
        match self.collation.as_ref().filter(|_| self.has_code_page()) {
            Some(collation) => format!("{} COLLATE {collation}", self.sql_type()),
            None => self.sql_type(),
        }
    }

    pub(super) fn has_code_page(&self) -> bool {
        matches!(self.type_name.as_str(), "varchar" | "char")
    }

    /// Returns whether the column is a large object, which cannot be an index key.
    pub(super) fn is_large(&self) -> bool {
        let types = [
            "varchar",
            "nvarchar",
            "varbinary",
            "text",
            "ntext",
            "image",
            "xml",
            "json",
        ];
        self.length.is_none() && types.contains(&self.type_name.as_str())
    }
}

pub(super) async fn table_columns(
    session: &Session,
    table: &TableName,
) -> Result<Vec<CatalogColumn>, SqlServerError> {
    let sql = format!("{COLUMNS_SQL} = OBJECT_ID(@P1) ORDER BY c.column_id");
    let rows = query_catalog(session, &sql, &quoted(table)).await?;
    Ok(rows
        .iter()
        .map(|row| CatalogColumn::from_row(row))
        .collect())
}

/// Returns the columns of all user tables.
pub(super) async fn all_columns(session: &Session) -> Result<Vec<CatalogColumn>, SqlServerError> {
    let sql = format!(
        "{COLUMNS_SQL} IN (SELECT object_id FROM sys.tables WHERE is_ms_shipped = 0) ORDER BY c.object_id, c.column_id"
    );
    let rows = query_catalog(session, &sql, "").await?;
    Ok(rows
        .iter()
        .map(|row| CatalogColumn::from_row(row))
        .collect())
}

/// Returns the [declared types](CatalogColumn::declared_type) of the named columns.
pub(super) fn declared_types(columns: &[CatalogColumn], names: &[&str]) -> Vec<String> {
    let find = |name: &&str| columns.iter().find(|column| column.name() == *name);
    names
        .iter()
        .filter_map(find)
        .map(CatalogColumn::declared_type)
        .collect()
}

/// Reads a table's column definitions from the catalog.
pub(super) async fn describe_table(
    session: &Session,
    times: &SentTimes,
    id: RelationId,
    name: TableName,
) -> Result<OutboxFacts, SqlServerError> {
    let columns = table_columns(session, &name).await?;
    let zones = Box::pin(read_zones(session, times, &columns)).await?;
    Ok(outbox_facts(id, name, columns, zones))
}

/// Describes the captured columns of a table.
///
/// The types are those of the change table, which follows an `ALTER COLUMN` with a delay. Its columns
/// all allow NULL and it has no key or defaults, so as in Debezium these come from the source table.
pub(in crate::source::sqlserver) async fn describe_change_table(
    session: &Session,
    times: &SentTimes,
    id: RelationId,
    change_table: &TableName,
    source: TableName,
) -> Result<OutboxFacts, SqlServerError> {
    let mut columns = table_columns(session, change_table).await?;
    columns.retain(|column| !column.name().starts_with("__$"));
    for original in table_columns(session, &source).await? {
        // The change table has NULL for a computed column.
        if let Some(column) = columns.iter_mut().find(|it| it.name() == original.name()) {
            column.is_nullable = original.is_nullable || original.is_computed;
            column.column.is_key = original.column.is_key;
            column.default = original.default;
        }
    }

    let zones = Box::pin(read_zones(session, times, &columns)).await?;
    Ok(outbox_facts(id, source, columns, zones))
}

fn outbox_facts(
    id: RelationId,
    name: TableName,
    columns: Vec<CatalogColumn>,
    zones: ColumnZones,
) -> OutboxFacts {
    let mut facts = TableFacts::default();
    facts.zones = zones;
    let columns = columns.into_iter().map(|entry| {
        if let Some(default) = entry.schema_default() {
            facts
                .default_values
                .insert(entry.name().to_owned(), default);
        }
        let column = entry.column;
        let column_type = match column.type_oid.is_user_defined() {
            true => ColumnType::Extension {
                name: entry.type_name,
            },
            false => ColumnType::from_oid(column.type_oid, column.type_modifier),
        };
        let column_facts = ColumnFacts {
            column_type,
            not_null: !entry.is_nullable,
            in_primary_key: column.is_key,
            constant_default: None,
        };
        facts.insert(column.name.clone(), column_facts);
        OutboxColumn {
            column,
            generated: None,
            published: true,
        }
    });
    let columns: Vec<OutboxColumn> = columns.collect();
    OutboxFacts {
        primary_key: columns.iter().any(|column| column.column.is_key),
        table: CapturedTable {
            id,
            name,
            usable_identity: true,
            partitioned: false,
            logged: true,
        },
        partitions: Vec::new(),
        roots: Vec::new(),
        children: Vec::new(),
        identity: None,
        columns,
        facts,
        may_use_schema: true,
        may_select: true,
        row_security: RowSecurity::Off,
        owned: false,
    }
}
