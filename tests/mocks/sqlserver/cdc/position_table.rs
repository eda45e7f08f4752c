//! The statements on `dbo.outboxd_position`.

use super::super::value::{DataType, Value};
use super::super::wire::ResultSet;
use super::super::{StatementResult, single_row};
use super::{CdcState, INVALID_OBJECT_NAME, lsn_to_value, parse_lsn};

const SELECT_POSITIONS: &str =
    "SELECT table_id, commit_lsn FROM [dbo].[outboxd_position] WHERE connector = @P1";
const SELECT_WITH_RECORD: &str = "SELECT connector, table_id, commit_lsn FROM [dbo].[outboxd_position] WITH (TABLOCK) WHERE connector = @P1 OR connector LIKE @P2 + N'%' ORDER BY table_id";
const INSERT_POSITION: &str = "INSERT INTO [dbo].[outboxd_position] (connector, table_id, commit_lsn) VALUES (@P1, @P2, CONVERT(binary(10), @P3, 1))";
const UPDATE_POSITION: &str = "UPDATE [dbo].[outboxd_position] SET commit_lsn = CONVERT(binary(10), @P3, 1), stored_at = SYSUTCDATETIME(), committed_at = (SELECT TOP (1) DATEADD(minute, DATEDIFF(minute, GETDATE(), GETUTCDATE()), tran_end_time) FROM cdc.lsn_time_mapping WHERE start_lsn <= CONVERT(binary(10), @P3, 1) ORDER BY start_lsn DESC) WHERE connector = @P1 AND commit_lsn = CONVERT(binary(10), @P2, 1); SELECT @@ROWCOUNT";
const WRITE_RECORD: &str = "UPDATE [dbo].[outboxd_position] WITH (TABLOCKX) SET connector = @key + SUBSTRING(@text, CAST(table_id AS bigint) * 160 + 1, 160), stored_at = SYSUTCDATETIME() WHERE connector LIKE @key + N'%'; DECLARE @n int = @@ROWCOUNT; WHILE @n * 160 <= LEN(@text) BEGIN INSERT INTO [dbo].[outboxd_position] (connector, table_id, commit_lsn) VALUES (@key + SUBSTRING(@text, @n * 160 + 1, 160), @n, 0x00); SET @n = @n + 1; END";
const DELETE_ROWS: &str = "DELETE FROM [dbo].[outboxd_position] WHERE connector = N'";
const PIECE_LENGTH: usize = 160;

#[derive(Clone, Copy)]
enum Statement {
    SelectPositions,
    SelectWithRecord,
    Insert,
    Update,
    WriteRecord,
    UpdateWithRecord,
}

fn recognise(sql: &str) -> Option<Statement> {
    let write = |key, text| WRITE_RECORD.replace("@key", key).replace("@text", text);
    let in_transaction = sql
        .strip_prefix("BEGIN TRANSACTION; ")
        .and_then(|rest| rest.strip_suffix("; COMMIT TRANSACTION"));
    match (sql, in_transaction) {
        (SELECT_POSITIONS, _) => Some(Statement::SelectPositions),
        (SELECT_WITH_RECORD, _) => Some(Statement::SelectWithRecord),
        (INSERT_POSITION, _) => Some(Statement::Insert),
        (UPDATE_POSITION, _) => Some(Statement::Update),
        (_, Some(batch)) if batch == write("@P1", "@P2") => Some(Statement::WriteRecord),
        (_, Some(batch)) if batch == format!("{}; {UPDATE_POSITION}", write("@P4", "@P5")) => {
            Some(Statement::UpdateWithRecord)
        }
        _ => None,
    }
}

pub(super) fn execute(cdc: &mut CdcState, sql: &str, values: &[Value]) -> StatementResult {
    if sql.contains("c.name IN ('connector', 'table_id', 'commit_lsn')") {
        return Some(Ok(list_tables(cdc)));
    }
    if let Some(former) = cdc
        .former
        .as_mut()
        .filter(|_| sql.contains("former_position"))
    {
        return execute(
            former,
            &sql.replace("former_position", "outboxd_position"),
            values,
        );
    }

    if let Some(condition) = sql.strip_prefix(DELETE_ROWS) {
        return delete_rows(cdc, condition);
    }

    // Release 0.1.4 has no cast.
    let statement = recognise(&sql.replace("table_id * ", "CAST(table_id AS bigint) * "))?;
    let Some(positions) = &mut cdc.positions else {
        return Some(Err(INVALID_OBJECT_NAME));
    };
    let connector = values[0].to_string();
    let own_rows = positions.iter().filter(|((name, _), _)| *name == connector);
    let own_rows =
        own_rows.map(|((_, table), lsn)| vec![Value::Number(*table), lsn_to_value(*lsn)]);

    Some(Ok(match statement {
        Statement::SelectPositions => vec![ResultSet::from_rows(own_rows.collect())],
        Statement::SelectWithRecord => {
            let own_rows = own_rows.map(|row| [vec![values[0].clone()], row].concat());
            let pieces = cdc.records.get(&values[1].to_string());
            let pieces = (0..).zip(pieces.into_iter().flatten());
            let pieces = pieces.map(|(number, value)| {
                let value = Value::Text(value.clone());
                vec![value, Value::Number(number), lsn_to_value(0)]
            });
            let mut rows = Vec::from_iter(own_rows.chain(pieces));
            rows.sort_by_key(|row| row[1].as_number());
            vec![ResultSet::from_rows(rows)]
        }
        Statement::Insert => {
            positions.insert((connector, values[1].as_number()), parse_lsn(values.get(2)));
            Vec::new()
        }
        Statement::Update => update_position(cdc, values),
        Statement::WriteRecord => {
            write_record(cdc, &values[0], &values[1]);
            Vec::new()
        }
        Statement::UpdateWithRecord => {
            write_record(cdc, &values[3], &values[4]);
            update_position(cdc, values)
        }
    }))
}

/// Runs the deletion, given the text from the connector's name on.
fn delete_rows(cdc: &mut CdcState, condition: &str) -> StatementResult {
    let mut parts = condition.strip_suffix(';')?.split(" OR connector LIKE N'");
    let connector = parts.next()?.strip_suffix('\'')?.replace("''", "'");
    let Some(positions) = &mut cdc.positions else {
        return Some(Err(INVALID_OBJECT_NAME));
    };

    positions.retain(|(name, _), _| *name != connector);
    for pattern in parts {
        cdc.records.remove(pattern.strip_suffix("%'")?);
    }
    Some(Ok(Vec::new()))
}

fn list_tables(cdc: &CdcState) -> Vec<ResultSet> {
    let names = [
        cdc.positions.as_ref().map(|_| "outboxd_position"),
        cdc.former.as_ref().map(|_| "former_position"),
    ];
    let to_row = |name| Vec::from(["dbo", name].map(|text: &str| Value::Text(text.to_owned())));
    let rows = names.into_iter().flatten().map(to_row);
    vec![ResultSet::from_rows(rows.collect())]
}

fn update_position(cdc: &mut CdcState, values: &[Value]) -> Vec<ResultSet> {
    let connector = values[0].to_string();
    let previous = parse_lsn(values.get(1));
    let position = parse_lsn(values.get(2));

    let mut count = 0;
    for ((name, _), lsn) in cdc.positions.iter_mut().flatten() {
        if *name == connector && *lsn == previous {
            *lsn = position;
            count += 1;
        }
    }
    if let Some((_, entry)) = cdc.entries.range(..=position).next_back() {
        cdc.committed_at.insert(connector, entry.time);
    }
    single_row(vec![(DataType::Number, Value::Number(count))])
}

/// Replaces the text in a record's rows, and adds rows if they are too few.
fn write_record(cdc: &mut CdcState, key: &Value, text: &Value) {
    let text = text.to_string();
    let rows = cdc.records.entry(key.to_string()).or_default();
    rows.resize(rows.len().max(text.len() / PIECE_LENGTH + 1), String::new());

    let mut characters = text.chars();
    for value in rows {
        let piece: String = characters.by_ref().take(PIECE_LENGTH).collect();
        *value = format!("{key}{piece}");
        assert!(value.len() <= 200, "the value is too long for its column");
    }
}
