//! Catalog queries about the server and its tables.

use super::application::SELECT_ENGINE_EDITION;
use super::pattern::match_pattern;
use super::permissions::securable;
use super::table::Table;
use super::value::{DataType, Value};
use super::wire::ResultSet;
use super::{DatabaseState, StatementResult, now, single_row};

const SELECT_DATABASE_NAME: &str = "SELECT DB_NAME()";
const SELECT_SERVER_INFO: &str = "SELECT CAST(SERVERPROPERTY('ProductVersion') AS nvarchar(128)), CAST(SERVERPROPERTY('EngineEdition') AS int), USER_NAME()";
const SELECT_TABLES: &str = "SELECT t.object_id, s.name, t.name FROM sys.tables AS t JOIN sys.schemas AS s ON s.schema_id = t.schema_id WHERE t.is_ms_shipped = 0 ORDER BY s.name, t.name";
const SELECT_VERSIONS: &str = "SELECT s.name, t.name, t.object_id, t.modify_date, HAS_PERMS_BY_NAME(QUOTENAME(s.name) + '.' + QUOTENAME(t.name), 'OBJECT', 'SELECT'), HAS_PERMS_BY_NAME(QUOTENAME(s.name) + '.' + QUOTENAME(t.name), 'OBJECT', 'UPDATE'), HAS_PERMS_BY_NAME(QUOTENAME(s.name) + '.' + QUOTENAME(t.name), 'OBJECT', 'DELETE'), (SELECT COUNT(*) FROM sys.database_permissions AS p WHERE p.class = 1 AND p.major_id = t.object_id AND p.state <> 'D'), (SELECT SUM(CAST(y.object_id AS bigint)) FROM sys.security_predicates AS r JOIN sys.security_policies AS y ON y.object_id = r.object_id WHERE r.target_object_id = t.object_id AND y.is_enabled = 1) FROM sys.tables AS t JOIN sys.schemas AS s ON s.schema_id = t.schema_id WHERE t.is_ms_shipped = 0 ORDER BY t.object_id";
const SELECT_COLUMNS: &str = "SELECT c.name, CASE WHEN y.is_user_defined = 0 OR y.is_assembly_type = 1 THEN y.name ELSE TYPE_NAME(c.system_type_id) END, c.precision, c.scale, c.max_length, c.is_nullable, CASE WHEN k.column_id IS NULL THEN 0 ELSE 1 END, c.is_identity, c.is_computed, c.collation_name, OBJECT_DEFINITION(c.default_object_id), c.object_id, c.default_object_id FROM sys.columns AS c {}JOIN sys.types AS y ON y.user_type_id = c.user_type_id LEFT JOIN (SELECT i.object_id, ic.column_id FROM sys.indexes AS i JOIN sys.index_columns AS ic ON ic.object_id = i.object_id AND ic.index_id = i.index_id WHERE i.is_primary_key = 1) AS k ON k.object_id = c.object_id AND k.column_id = c.column_id WHERE c.object_id {}";
const OF_ONE_TABLE: &str = "= OBJECT_ID(@P1) ORDER BY c.column_id";
const OF_ALL_TABLES: &str = "IN (SELECT object_id FROM sys.tables WHERE is_ms_shipped = 0) ORDER BY c.object_id, c.column_id";
const SELECT_INDEXES: &str = "SELECT i.name, i.is_unique, i.has_filter, i.filter_definition, c.name FROM sys.indexes AS i JOIN sys.index_columns AS ic ON ic.object_id = i.object_id AND ic.index_id = i.index_id AND ic.key_ordinal > 0 JOIN sys.columns AS c ON c.object_id = i.object_id AND c.column_id = ic.column_id WHERE i.object_id = OBJECT_ID(@P1) AND i.is_disabled = 0 ORDER BY i.is_primary_key DESC, i.index_id, ic.key_ordinal";
const SELECT_CHECKS: &str = "SELECT COL_NAME(parent_object_id, parent_column_id), definition FROM sys.check_constraints WHERE parent_object_id = OBJECT_ID(@P1) AND parent_column_id > 0 AND is_disabled = 0 AND definition IS NOT NULL";
const COUNT_TRIGGERS: &str =
    "SELECT COUNT(*) FROM sys.triggers WHERE parent_id = OBJECT_ID(@P1) AND is_disabled = 0";
const SELECT_STORAGE: &str = "SELECT SUM(a.used_pages), MAX(p.partition_number) FROM sys.partitions AS p JOIN sys.allocation_units AS a ON a.container_id = p.partition_id WHERE p.object_id = OBJECT_ID(@P1) AND p.index_id IN (0, 1)";
const SELECT_ACTIVITY: &str = "SELECT SUM(a.used_pages), (SELECT SUM(r.rows) FROM sys.partitions AS r WHERE r.object_id = OBJECT_ID(@P1) AND r.index_id IN (0, 1)) FROM sys.partitions AS p JOIN sys.allocation_units AS a ON a.container_id = p.partition_id WHERE p.object_id = OBJECT_ID(@P1) AND p.index_id IN (0, 1)";
const SELECT_CLOCK: &str = "SELECT DATEDIFF_BIG(second, '19700101', SYSUTCDATETIME()), DATEPART(TZOFFSET, SYSDATETIMEOFFSET())";
const SELECT_TIME_ZONE: &str = "SELECT CURRENT_TIMEZONE()";
const SELECT_TIME_ZONE_ID: &str = "SELECT CURRENT_TIMEZONE_ID()";
const SELECT_OFFSETS: &str = "SELECT DATEPART(TZOFFSET, DATEADD(minute, minutes, CONVERT(datetime2, '19700101')) AT TIME ZONE @P1) FROM (VALUES ";
/// The name of the server's zone, which has a fixed offset and is the only one that the mock knows.
const TIME_ZONE_ID: &str = "Mock Standard Time";
const SELECT_LOCK_SETTINGS: &str = "SELECT (SELECT is_read_committed_snapshot_on FROM sys.databases WHERE name = DB_NAME()), (SELECT lock_escalation_desc FROM sys.tables WHERE object_id = OBJECT_ID(@P1)), (SELECT COUNT(*) FROM sys.indexes WHERE object_id = OBJECT_ID(@P1) AND type IN (0, 1, 2) AND allow_row_locks = 0)";

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

/// Returns a definition as the catalog shows it, which requires a privilege.
fn definition(state: &DatabaseState, table: &Table, definition: Option<&str>) -> Value {
    let name = securable(&table.name);
    let visible = definition.filter(|_| state.permissions.has("VIEW DEFINITION", &name, None));
    visible.map_or(Value::Null, text)
}

/// Returns whether a column's type is in `sys.types`, which for an alias type requires a privilege.
fn has_visible_type(state: &DatabaseState, table: &Table, column: &str) -> bool {
    let column = (securable(&table.name), column.to_owned());
    let alias = state.alias_types.columns.get(&column);
    alias.is_none_or(|alias| state.permissions.can_see(alias))
}

fn describe_columns(
    state: &DatabaseState,
    table: &Table,
    id: i64,
    requires_type: bool,
) -> impl Iterator<Item = Vec<Value>> {
    let columns = table.columns.iter();
    let columns =
        columns.filter(move |it| !requires_type || has_visible_type(state, table, &it.name));
    columns.map(move |column| {
        let sql_type = column.sql_type;
        let unit = if sql_type.name.starts_with('n') { 2 } else { 1 };
        let mut indexes = table.indexes.iter();
        let is_key = indexes.any(|it| it.is_primary && it.columns.contains(&column.name));
        let collation = (sql_type.kind == DataType::Text)
            .then(|| text(sql_type.collation.unwrap_or("SQL_Latin1_General_CP1_CI_AS")));
        vec![
            text(&column.name),
            text(sql_type.name),
            Value::count(sql_type.precision_and_scale().0),
            Value::Number(sql_type.precision_and_scale().1.into()),
            sql_type
                .length
                .map_or(Value::Number(-1), |length| Value::count(length * unit)),
            Value::Flag(column.is_nullable),
            Value::Number(is_key.into()),
            Value::Flag(column.is_identity),
            Value::Flag(false),
            collation.unwrap_or(Value::Null),
            definition(state, table, column.default.1.as_deref()),
            Value::Number(id),
            Value::Number(column.default.1.is_some().into()),
        ]
    })
}

/// Describes columns as those of a change table, which allow NULL and have no key, identity or
/// default.
fn remove_constraints(columns: &mut [Vec<Value>]) {
    for column in columns {
        (column[5], column[6]) = (Value::Flag(true), Value::Number(0));
        (column[7], column[10]) = (Value::Flag(false), Value::Null);
    }
}

fn describe_indexes(state: &DatabaseState, table: &Table) -> Vec<Vec<Value>> {
    let mut indexes: Vec<_> = table.indexes.iter().collect();
    indexes.sort_by_key(|index| !index.is_primary);
    let rows = indexes.into_iter().flat_map(|index| {
        index.columns.iter().map(|column| {
            vec![
                text(&index.name),
                Value::Flag(index.is_unique),
                Value::Flag(index.filter.is_some()),
                definition(state, table, index.filter.as_deref()),
                text(column),
            ]
        })
    });
    rows.collect()
}

fn describe_version(state: &DatabaseState, table: &Table, id: i64) -> Vec<Value> {
    let mut row = vec![
        text("dbo"),
        text(&table.name),
        Value::Number(id),
        Value::Time(table.schema_version),
    ];
    let privileges = ["SELECT", "UPDATE", "DELETE"];
    let (name, permissions) = (securable(&table.name), &state.permissions);
    row.extend(privileges.map(|it| Value::Number(permissions.has(it, &name, None).into())));
    row.push(Value::count(permissions.count_grants(&name)));
    row.push(Value::count(state.visible_policies(&name).count()));
    row
}

pub fn execute(state: &DatabaseState, sql: &str, values: &[Value]) -> StatementResult {
    let number = |number: i64| Value::Number(number);
    let table_name = values.first().map(ToString::to_string).unwrap_or_default();
    let table = state
        .tables
        .iter()
        .find(|table| table.quoted_name() == table_name);
    let table = table.or_else(|| state.cdc.source_table(&table_name, &state.tables));
    let table = table.filter(|_| state.is_visible(&table_name));
    let tables = (1..)
        .zip(&state.tables)
        .filter(|(_, table)| !table.is_dropped());
    let is_visible = |table: &Table| state.permissions.can_see(&securable(&table.name));
    if let Some(parts) = match_pattern(SELECT_COLUMNS, sql) {
        let tables = tables.filter(|(_, candidate)| match parts[1] {
            OF_ONE_TABLE => table.is_some_and(|table| table.name == candidate.name),
            other => other == OF_ALL_TABLES && is_visible(candidate),
        });
        let requires_type = parts[0] != "LEFT ";
        let rows = tables.flat_map(|(id, table)| describe_columns(state, table, id, requires_type));
        let mut rows: Vec<_> = rows.collect();
        if table_name.starts_with("[cdc].") {
            rows.truncate(state.cdc.captured_width(&table_name).unwrap_or_default());
            remove_constraints(&mut rows);
        }
        return Some(Ok(vec![ResultSet::from_rows(rows)]));
    }
    let tables = tables.filter(|(_, table)| is_visible(table));
    let results = match sql {
        SELECT_DATABASE_NAME => single_row(vec![(DataType::Text, text(&state.name))]),
        SELECT_ENGINE_EDITION => single_row(vec![(DataType::Number, number(3))]),
        SELECT_SERVER_INFO => single_row(vec![
            (DataType::Text, text("16.0.4135.4")),
            (DataType::Number, number(3)),
            (DataType::Text, text(state.permissions.user_name())),
        ]),
        SELECT_TABLES => {
            let rows = tables.map(|(id, table)| vec![number(id), text("dbo"), text(&table.name)]);
            vec![ResultSet {
                columns: vec![DataType::Number, DataType::Text, DataType::Text],
                rows: rows.collect(),
            }]
        }
        _ if sql.trim_start_matches("SET LOCK_TIMEOUT 100; ") == SELECT_VERSIONS => {
            let rows = tables.map(|(id, table)| describe_version(state, table, id));
            vec![ResultSet::from_rows(rows.collect())]
        }
        SELECT_INDEXES => vec![ResultSet::from_rows(
            table
                .map(|it| describe_indexes(state, it))
                .unwrap_or_default(),
        )],
        // The mock has no CHECK constraints.
        SELECT_CHECKS => Vec::new(),
        COUNT_TRIGGERS => {
            let count = table
                .into_iter()
                .filter_map(|table| table.update_trigger)
                .count();
            single_row(vec![(DataType::Number, Value::count(count))])
        }
        // Each row is taken to fill an eighth of a page.
        SELECT_STORAGE => vec![ResultSet::from_rows(vec![match table {
            Some(table) => vec![
                Value::count(table.rows.len().div_ceil(8)),
                number(table.partitions),
            ],
            None => vec![Value::Null, Value::Null],
        }])],
        SELECT_ACTIVITY => vec![ResultSet::from_rows(vec![match table {
            Some(table) => vec![
                Value::count(table.rows.len().div_ceil(8)),
                Value::count(table.rows.len()),
            ],
            None => vec![Value::Null, Value::Null],
        }])],
        SELECT_CLOCK => {
            let Value::Time(ticks) = now() else {
                return None;
            };
            vec![ResultSet::from_rows(vec![vec![
                number(ticks / 10_000_000),
                number(state.utc_offset),
            ]])]
        }
        SELECT_TIME_ZONE => single_row(vec![(
            DataType::Text,
            text("(UTC) Coordinated Universal Time"),
        )]),
        SELECT_TIME_ZONE_ID => single_row(vec![(DataType::Text, text(TIME_ZONE_ID))]),
        _ if sql.starts_with(SELECT_OFFSETS) && values == [text(TIME_ZONE_ID)] => {
            let times = sql.split("), (");
            let rows = times.map(|_| vec![number(state.utc_offset)]);
            vec![ResultSet::from_rows(rows.collect())]
        }
        SELECT_LOCK_SETTINGS => single_row(vec![
            (DataType::Flag, Value::Flag(true)),
            (DataType::Text, text("TABLE")),
            (
                DataType::Number,
                number(table.is_some_and(|table| !table.allows_row_locks).into()),
            ),
        ]),
        _ => return None,
    };
    Some(Ok(results))
}
