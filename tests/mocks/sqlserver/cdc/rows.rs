//! The statements that read and repair the rows of a change table.

use super::super::pattern::{match_pattern, split_top_level};
use super::super::protection::mask;
use super::super::sql::coerce;
use super::super::table::Table;
use super::super::value::{DataType, Value};
use super::super::wire::{ResultSet, SqlError};
use super::super::{DatabaseState, MockSqlServer};
use super::{CdcState, Change, INVALID_OBJECT_NAME, lsn_to_value, parse_lsn};

pub(super) const FILL_COMMAND_IDS: &str = "UPDATE [cdc].[{}_CT] SET __$command_id = 0 WHERE __$start_lsn IN (SELECT __$start_lsn FROM [cdc].[{}_CT] WHERE __$command_id IS NULL)";

pub(super) const SEARCH_DELETES: &str = "SELECT COUNT(*), MIN(__$operation), MIN(__$start_lsn) FROM (SELECT TOP (100000) __$start_lsn, __$operation FROM [cdc].[{}_CT] ORDER BY __$start_lsn DESC) AS newest";
const OPERATION: &str = "__$operation";
const UTC_OFFSET: &str = "DATEPART(TZOFFSET, SYSDATETIMEOFFSET())";

impl MockSqlServer {
    /// Sets `__$command_id` to NULL in all captured changes.
    pub fn clear_command_ids(&self) {
        let instances = &mut self.state().cdc.instances;
        for change in instances.iter_mut().flat_map(|it| &mut it.changes) {
            change.command = None;
        }
    }

    /// Runs a statement on a change table.
    #[track_caller]
    pub fn run_on_change_table(&self, sql: &str) {
        super::execute(&mut self.state(), sql, &[])
            .expect(sql)
            .expect(sql);
    }
}

pub(super) fn fill_command_ids(cdc: &mut CdcState, name: &str) -> Result<Vec<ResultSet>, SqlError> {
    let instance = cdc.instances.iter_mut().find(|it| it.name == name);
    let changes = &mut instance.ok_or(INVALID_OBJECT_NAME)?.changes;
    for transaction in changes.chunk_by_mut(|a, b| a.commit == b.commit) {
        if transaction.iter().any(|change| change.command.is_none()) {
            transaction.iter_mut().for_each(|it| it.command = Some(0));
        }
    }
    Ok(Vec::new())
}

pub(super) fn search_deletes(cdc: &CdcState, name: &str) -> Result<Vec<ResultSet>, SqlError> {
    let instance = cdc.instances.iter().find(|instance| instance.name == name);
    let instance = instance.ok_or(INVALID_OBJECT_NAME)?;
    let deletes = instance.deletes.iter().map(|commit| (*commit, 1));
    let inserts = instance.changes.iter().map(|change| (change.commit, 2));

    let mut newest = Vec::from_iter(deletes.chain(inserts));
    newest.sort_unstable_by(|a, b| b.cmp(a));
    newest.truncate(100_000);

    let operation = newest.iter().map(|(_, operation)| *operation).min();
    let oldest = newest.last().map(|(commit, _)| lsn_to_value(*commit));
    Ok(vec![ResultSet::from_rows(vec![vec![
        Value::count(newest.len()),
        operation.map_or(Value::Null, Value::Number),
        oldest.unwrap_or(Value::Null),
    ]])])
}

/// Returns the index of the column that a select list item reads, if any, and the item's type.
fn resolve_item(table: &Table, item: &str) -> (Option<usize>, DataType) {
    if ["NULL", UTC_OFFSET, OPERATION].contains(&item) {
        return (None, DataType::Number);
    }
    let cast = match_pattern("CAST({} AS {})", item);
    let name = cast.as_ref().map_or(item, |parts| parts[0]);
    let index = table.column_index(name.trim_matches(['[', ']']));
    let index = index.expect("column should exist");
    let kind = match cast.map(|parts| parts[1]) {
        None => table.columns[index].sql_type.wire_type(),
        Some("decimal(19, 4)") => DataType::Decimal(4),
        Some(_) => DataType::Text,
    };
    (Some(index), kind)
}

pub(super) fn select_inserts(
    state: &DatabaseState,
    parts: &[&str],
    values: &[Value],
) -> Result<Vec<ResultSet>, SqlError> {
    let &[time, items, name] = parts else {
        unreachable!("the pattern has three placeholders");
    };
    // Earlier releases convert the time on the server, instead of selecting the offset.
    let selects_offset = time == "tran_end_time";
    let subtracted_offset = if selects_offset { 0 } else { state.utc_offset };

    let instance = state.cdc.instances.iter().find(|entry| entry.name == name);
    let instance = instance.ok_or(INVALID_OBJECT_NAME)?;
    let table = &state.tables[instance.table];
    // Only the statement that also reads updates selects the operation.
    let has_updates = items.ends_with(OPERATION);
    let items = split_top_level(items, ", ").into_iter();
    let items: Vec<_> = items.map(|item| resolve_item(table, item)).collect();
    let max_rows = usize::try_from(values[0].as_number()).unwrap();
    let (after, until) = (parse_lsn(values.get(1)), parse_lsn(values.get(2)));
    let position = (values[3].as_number(), parse_lsn(values.get(4)));
    // Changes are sorted by position. A comparison with NULL is not true.
    let is_excluded = |change: &Change| {
        let is_later = |command| (command, change.sequence) > position;
        change.commit < after || change.commit == after && !change.command.is_some_and(is_later)
    };
    let first = instance.changes.partition_point(is_excluded);
    let change_table = format!("cdc.{name}_CT");
    let to_row = |(change, operation): (&Change, i64)| {
        let entry = state.cdc.entries.get(&change.commit);
        let mut row = vec![
            lsn_to_value(change.commit),
            change.command.map_or(Value::Null, Value::Number),
            lsn_to_value(change.sequence),
            entry.map_or(Value::Null, |entry| entry.micros_less(subtracted_offset)),
        ];
        for (index, kind) in &items {
            let value = index.and_then(|index| change.values.get(index));
            // The change table follows an `ALTER COLUMN`, which converts its rows too.
            let kind = if *kind == DataType::OemText {
                DataType::Text
            } else {
                *kind
            };
            let value = coerce(value.unwrap_or(&Value::Null), kind, 0)?;
            let is_masked =
                |index: usize| state.is_masked(&change_table, &table.columns[index].name);
            row.push(if index.is_some_and(is_masked) {
                mask(&value)
            } else {
                value
            });
        }
        if selects_offset {
            row[4] = Value::Number(state.utc_offset);
        }
        if has_updates {
            *row.last_mut().unwrap() = Value::Number(operation);
        }
        Ok(row)
    };
    let inserts = instance.changes[first..].iter().take(max_rows);
    let updates = instance
        .updates
        .iter()
        .filter(|change| has_updates && !is_excluded(change));
    let inserts = inserts.map(|change| (change, 2));
    let mut changes = Vec::from_iter(inserts.chain(updates.map(|change| (change, 4))));
    changes.sort_by_key(|(change, _)| (change.commit, change.command, change.sequence));
    let changes = changes
        .into_iter()
        .take_while(|(change, _)| change.commit <= until);
    let metadata = [DataType::Binary, DataType::Number].repeat(2).into_iter();
    Ok(vec![ResultSet {
        columns: metadata.chain(items.iter().map(|item| item.1)).collect(),
        rows: changes
            .take(max_rows)
            .map(to_row)
            .collect::<Result<_, _>>()?,
    }])
}
