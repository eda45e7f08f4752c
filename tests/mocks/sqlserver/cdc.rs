//! Change data capture: the transaction log, the change tables and the queries that read them.
//!
//! Tests run the capture and cleanup jobs explicitly.

mod position_table;
mod rows;

use std::collections::BTreeMap;

use super::pattern::match_pattern;
use super::permissions::{POSITION_TABLE, Verb, securable};
use super::table::Table;
use super::value::{DataType, Value};
use super::wire::{ResultSet, SqlError};
use super::{DatabaseState, MockSqlServer, StatementResult, now, single_row};

const SELECT_CDC_ENABLED: &str = "SELECT is_cdc_enabled FROM sys.databases WHERE name = DB_NAME()";
const SELECT_INSTANCES: &str = "SELECT object_id, capture_instance, source_object_id, OBJECT_SCHEMA_NAME(source_object_id), OBJECT_NAME(source_object_id), start_lsn FROM cdc.change_tables ORDER BY source_object_id, start_lsn, create_date, object_id";
const SELECT_LAST_CAPTURED: &str = "SELECT TOP (1) start_lsn, DATEDIFF(second, tran_end_time, GETDATE()) FROM cdc.lsn_time_mapping ORDER BY start_lsn DESC";
const SELECT_INSERTS: &str = "SELECT TOP (@P1) WITH TIES __$start_lsn, __$command_id, __$seqval, (SELECT DATEDIFF_BIG(microsecond, '19700101', {}) FROM cdc.lsn_time_mapping WHERE start_lsn = __$start_lsn), {} FROM [cdc].[{}_CT] WHERE __$operation = 2 AND __$start_lsn >= CONVERT(binary(10), @P2, 1) AND __$start_lsn <= CONVERT(binary(10), @P3, 1) AND (__$start_lsn > CONVERT(binary(10), @P2, 1) OR __$command_id > @P4 OR __$command_id = @P4 AND __$seqval > CONVERT(binary(10), @P5, 1)) ORDER BY __$start_lsn, __$command_id, __$seqval";
const SELECT_LAG: &str = "SELECT DATEDIFF(second, (SELECT TOP (1) tran_end_time FROM cdc.lsn_time_mapping WHERE start_lsn > CONVERT(binary(10), @P1, 1) ORDER BY start_lsn), (SELECT TOP (1) tran_end_time FROM cdc.lsn_time_mapping ORDER BY start_lsn DESC))";
const SELECT_RETENTION: &str = "DECLARE @q nvarchar(200) = CASE WHEN CAST(SERVERPROPERTY('EngineEdition') AS int) = 5 THEN N'SELECT retention FROM cdc.cdc_jobs WHERE job_type = N''cleanup''' ELSE N'SELECT retention FROM msdb.dbo.cdc_jobs WHERE job_type = N''cleanup'' AND database_id = DB_ID()' END; BEGIN TRY EXEC (@q) END TRY BEGIN CATCH SELECT NULL END CATCH";
const SELECT_SIZE_LIMITED_COLUMNS: &str = "SELECT c.name, CAST(s.value_in_use AS bigint) FROM sys.configurations AS s JOIN sys.columns AS c ON c.object_id = OBJECT_ID(@P1) AND c.max_length = -1 WHERE s.name = N'max text repl size (B)' AND CAST(s.value_in_use AS bigint) >= 0";
const COUNT_INSERTS: &str = "SELECT COUNT(*) FROM (SELECT TOP (100000) __$start_lsn AS n FROM [cdc].[{}_CT] WHERE __$operation = 2 AND __$start_lsn > CONVERT(binary(10), @P1, 1) AND __$start_lsn <= CONVERT(binary(10), @P2, 1)) AS counted";
const SELECT_LAST_COMMIT: &str = "SELECT TOP (1) DATEDIFF_BIG(microsecond, '19700101', tran_end_time), DATEPART(TZOFFSET, SYSDATETIMEOFFSET()) FROM cdc.lsn_time_mapping WHERE start_lsn <= CONVERT(binary(10), @P1, 1) AND start_lsn >= (SELECT MIN(start_lsn) FROM cdc.change_tables) AND tran_id <> 0x00 ORDER BY start_lsn DESC";
const SELECT_NEXT_ENTRY: &str = "SELECT TOP (1) DATEDIFF_BIG(microsecond, '19700101', tran_end_time), DATEPART(TZOFFSET, SYSDATETIMEOFFSET()) FROM cdc.lsn_time_mapping WHERE start_lsn >= CONVERT(binary(10), @P1, 1) ORDER BY start_lsn";
const SELECT_GAP_TIMES: &str = "SELECT (SELECT CONVERT(nvarchar(19), DATEADD(hour, -1, MAX(committed_at)), 120) FROM [dbo].[outboxd_position] WHERE connector = @P1), (SELECT TOP (1) CONVERT(nvarchar(19), DATEADD(minute, 60 + DATEDIFF(minute, GETDATE(), GETUTCDATE()), tran_end_time), 120) FROM cdc.lsn_time_mapping WHERE start_lsn >= CONVERT(binary(10), @P2, 1) ORDER BY start_lsn)";

const INVALID_OBJECT_NAME: SqlError = SqlError {
    number: 208,
    message: "Invalid object name.",
};

/// A position in the transaction log.
pub type Lsn = u128;

/// The CDC state of a database.
#[derive(Clone, Default)]
pub struct CdcState {
    pub is_enabled: bool,
    /// Whether the capture job runs after every commit rather than only when a test triggers it.
    pub(super) captures_on_commit: bool,
    pub instances: Vec<CaptureInstance>,
    /// Committed transactions that have not been captured yet.
    log: Vec<Commit>,
    /// `cdc.lsn_time_mapping`
    entries: BTreeMap<Lsn, Entry>,
    /// The end of the transaction log.
    pub last_lsn: Lsn,
    /// The cleanup retention in minutes, or `None` if the user lacks the privilege to read it.
    pub retention_minutes: Option<i64>,
    /// The `max text repl size` setting, or `None` if unlimited.
    pub max_text_repl_size: Option<i64>,
    /// The rows of `dbo.outboxd_position` by connector and table, or `None` if it does not exist.
    pub positions: Option<BTreeMap<(String, i64), Lsn>>,
    /// The `connector` values of that table's further rows by their key, in the order of `table_id`.
    pub records: BTreeMap<String, Vec<String>>,
    /// The state of `dbo.former_position`, which can only be read.
    former: Option<Box<CdcState>>,
    /// The commit time of the stored position, by connector.
    committed_at: BTreeMap<String, i64>,
}

/// A row of `cdc.lsn_time_mapping`.
#[derive(Clone, Copy)]
struct Entry {
    /// The time in UTC, in ticks.
    time: i64,
    /// The server's offset at that time, in minutes.
    utc_offset: i64,
    /// Whether the entry only records the capture job's progress.
    is_idle: bool,
}

impl Entry {
    fn now(utc_offset: i64, is_idle: bool) -> Self {
        Self {
            time: to_ticks(&now()),
            utc_offset,
            is_idle,
        }
    }

    /// Returns `tran_end_time` in microseconds, less an offset in minutes.
    fn micros_less(&self, utc_offset: i64) -> Value {
        Value::Number(self.time / 10 + (self.utc_offset - utc_offset) * 60_000_000)
    }
}

#[derive(Clone)]
pub struct CaptureInstance {
    pub name: String,
    id: i64,
    /// The index of the source table.
    table: usize,
    start: Lsn,
    /// Whether `start_lsn` is still NULL.
    is_start_pending: bool,
    /// The inserts.
    changes: Vec<Change>,
    /// The rows after updates.
    updates: Vec<Change>,
    /// The number of the table's columns that are captured.
    width: usize,
    /// The commit of each delete.
    deletes: Vec<Lsn>,
}

#[derive(Clone)]
struct Change {
    commit: Lsn,
    command: Option<i64>,
    sequence: Lsn,
    values: Vec<Value>,
}

#[derive(Clone)]
struct Commit {
    position: Lsn,
    entry: Entry,
    writes: Writes,
}

/// The changes of a transaction, each with the index of its table.
#[derive(Clone, Default)]
pub(super) struct Writes {
    pub(super) new_rows: Vec<NewRow>,
    pub(super) deletes: Vec<usize>,
}

/// A row after an insert or an update.
#[derive(Clone)]
pub(super) struct NewRow {
    pub(super) table: usize,
    pub(super) is_update: bool,
    pub(super) values: Vec<Value>,
}

impl CaptureInstance {
    /// Returns the number of rows in the change table.
    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }

    /// Returns the commit LSN and sequence value of each change.
    pub(super) fn change_positions(&self) -> impl Iterator<Item = [Value; 2]> {
        let changes = self.changes.iter();
        changes.map(|change| [change.commit, change.sequence].map(lsn_to_value))
    }

    fn capture(&mut self, commit: &Commit) {
        for (sequence, row) in (1..).zip(&commit.writes.new_rows) {
            if row.table == self.table {
                let changes = if row.is_update {
                    &mut self.updates
                } else {
                    &mut self.changes
                };
                changes.push(Change {
                    commit: commit.position,
                    command: Some(1),
                    sequence: commit.position + sequence,
                    values: row.values.clone(),
                });
            }
        }
        let deletes = commit.writes.deletes.iter();
        let deletes = deletes.filter(|table| **table == self.table);
        self.deletes.extend(deletes.map(|_| commit.position));
    }

    fn clean_up(&mut self, low_water_mark: Lsn) {
        self.start = self.start.max(low_water_mark);
        self.changes
            .retain(|change| change.commit >= low_water_mark);
        self.updates
            .retain(|change| change.commit >= low_water_mark);
        self.deletes.retain(|commit| *commit >= low_water_mark);
    }
}

impl CdcState {
    /// Records the commit of a transaction.
    pub(super) fn record_commit(&mut self, writes: Writes, utc_offset: i64) {
        if !writes.new_rows.is_empty() || !writes.deletes.is_empty() {
            let position = self.next_lsn();
            self.log.push(Commit {
                position,
                entry: Entry::now(utc_offset, false),
                writes,
            });
        }
        if self.captures_on_commit {
            self.capture();
        }
    }

    /// Returns the source table of the change table with the given quoted name.
    pub(super) fn source_table<'t>(&self, quoted: &str, tables: &'t [Table]) -> Option<&'t Table> {
        let name = quoted.strip_prefix("[cdc].[")?.strip_suffix("_CT]")?;
        let instance = self.instances.iter().find(|it| it.name == name)?;
        tables.get(instance.table)
    }

    /// Returns the number of columns in the change table with the given quoted name.
    pub(super) fn captured_width(&self, quoted: &str) -> Option<usize> {
        let name = quoted.strip_prefix("[cdc].[")?.strip_suffix("_CT]")?;
        let instance = self
            .instances
            .iter()
            .find(|instance| instance.name == name)?;
        Some(instance.width)
    }

    /// Returns the names of a table's capture instances.
    pub(super) fn instance_names(&self, table: usize) -> Vec<String> {
        let instances = self.instances.iter().filter(|it| it.table == table);
        instances.map(|it| it.name.clone()).collect()
    }

    fn next_lsn(&mut self) -> Lsn {
        self.last_lsn = (self.last_lsn + 0x10_0000).max(0x27_0000_0000_0000);
        self.last_lsn
    }

    /// Adds an entry without a transaction at the end of the log, and returns its LSN.
    fn add_idle_entry(&mut self, utc_offset: i64) -> Lsn {
        let lsn = self.next_lsn();
        self.entries.insert(lsn, Entry::now(utc_offset, true));
        lsn
    }

    pub(super) fn add_instance(
        &mut self,
        tables: &[Table],
        table: usize,
        name: String,
        utc_offset: i64,
    ) {
        let start = self.add_idle_entry(utc_offset);
        self.instances.push(CaptureInstance {
            name,
            id: 1000 + i64::try_from(start >> 20 & 0xffff).unwrap(),
            table,
            start,
            is_start_pending: false,
            changes: Vec::new(),
            updates: Vec::new(),
            width: tables[table].columns.len(),
            deletes: Vec::new(),
        });
    }

    /// Drops the capture instances of the tables that have been dropped.
    pub(super) fn on_table_dropped(&mut self, tables: &[Table]) {
        self.instances
            .retain(|instance| !tables[instance.table].is_dropped());
    }

    pub(super) fn capture(&mut self) {
        for commit in std::mem::take(&mut self.log) {
            self.entries.insert(commit.position, commit.entry);
            let instances = self.instances.iter_mut();
            for instance in instances.filter(|instance| instance.start <= commit.position) {
                instance.capture(&commit);
            }
        }
    }

    pub(super) fn clean_up(&mut self, utc_offset: i64) {
        let low_water_mark = self.add_idle_entry(utc_offset);
        self.clean_up_to(low_water_mark);
    }

    fn clean_up_to(&mut self, low_water_mark: Lsn) {
        for instance in &mut self.instances {
            instance.clean_up(low_water_mark);
        }
        self.entries.retain(|lsn, _| *lsn >= low_water_mark);
    }
}

impl MockSqlServer {
    /// Renames the position table to `dbo.former_position`, and creates an empty one.
    pub fn replace_position_table(&self) {
        let cdc = &mut self.state().cdc;
        cdc.former = Some(Box::new(cdc.clone()));
        cdc.positions = Some(BTreeMap::new());
        cdc.records.clear();
    }

    /// Enables CDC for all tables, creates the position table, and gives the user the privileges
    /// for CDC instead of those for polling.
    pub fn enable_cdc(&self) {
        let tables = self.state().tables.len();
        for table in 0..tables {
            self.add_instance(table, "");
        }
        let mut state = self.state();
        state.cdc.is_enabled = true;
        state.cdc.positions = Some(BTreeMap::new());
        let DatabaseState {
            tables,
            permissions,
            ..
        } = &mut *state;
        for table in tables {
            permissions.apply_to_user(Verb::Revoke, &["UPDATE", "DELETE"], &securable(&table.name));
        }
        for table in ["cdc.change_tables", "cdc.lsn_time_mapping", POSITION_TABLE] {
            permissions.apply_to_user(Verb::Grant, &["SELECT"], table);
        }
        permissions.apply_to_user(Verb::Grant, &["INSERT", "UPDATE"], POSITION_TABLE);
    }

    /// Adds a capture instance that captures subsequent commits to the given table, and lets the
    /// user read it.
    pub fn add_instance(&self, table: usize, suffix: &str) {
        let mut state = self.state();
        let name = format!("dbo_{}{suffix}", state.tables[table].name);
        let change_table = securable(&format!("cdc.{name}_CT"));
        state
            .permissions
            .apply_to_user(Verb::Grant, &["SELECT"], &change_table);
        let state = &mut *state;
        state
            .cdc
            .add_instance(&state.tables, table, name, state.utc_offset);
    }

    /// Drops the oldest capture instance.
    pub fn drop_instance(&self) {
        self.state().cdc.instances.remove(0);
    }

    /// Sets whether the newest capture instance has NULL as its start LSN, as it does until the
    /// capture job reaches it.
    pub fn set_start_pending(&self, is_pending: bool) {
        let instances = &mut self.state().cdc.instances;
        instances.last_mut().unwrap().is_start_pending = is_pending;
    }

    /// Moves the commit time of every uncaptured transaction `seconds` into the past.
    pub fn backdate_uncaptured_commits(&self, seconds: i64) {
        for commit in &mut self.state().cdc.log {
            commit.entry.time -= seconds * 10_000_000;
        }
    }

    /// Moves the commit time of every captured transaction `seconds` into the past. To a connector
    /// that has read one of them, the database then looks restored.
    pub fn backdate_captured_commits(&self, seconds: i64) {
        for entry in self.state().cdc.entries.values_mut() {
            entry.time -= seconds * 10_000_000;
        }
    }

    /// Runs the capture job once.
    pub fn run_capture(&self) {
        self.state().cdc.capture();
    }

    /// Runs the capture job on an idle database, which adds an entry without a transaction.
    pub fn run_idle_capture(&self) {
        let DatabaseState {
            cdc, utc_offset, ..
        } = &mut *self.state();
        cdc.capture();
        cdc.add_idle_entry(*utc_offset);
    }

    /// Returns whether the stored position has reached the last captured commit.
    pub fn has_stored_last_commit(&self) -> bool {
        let cdc = &self.state().cdc;
        let stored = cdc.positions.iter().flat_map(|row| row.values()).min();
        stored >= cdc.entries.keys().next_back()
    }

    /// Adds `claims` changes, each with its own commit, directly to the change table. The rows are
    /// not stored in the source table.
    pub fn capture_many(&self, claims: u64, kind: &str, payload: &str) {
        let mut state = self.state();
        let DatabaseState {
            tables,
            cdc,
            utc_offset,
            ..
        } = &mut *state;
        for _ in 0..claims {
            let commit = cdc.next_lsn();
            let claim = format!("CLM-{}", commit >> 20 & 0x3fff);
            let (_, values) = tables[0].new_message(uuid::Uuid::new_v4(), kind, payload, &claim);
            cdc.entries.insert(commit, Entry::now(*utc_offset, false));
            cdc.instances[0].changes.push(Change {
                commit,
                command: Some(1),
                sequence: commit + 1,
                values,
            });
        }
    }

    /// Runs the cleanup job, which removes all changes captured so far.
    pub fn run_cleanup(&self) {
        let DatabaseState {
            cdc, utc_offset, ..
        } = &mut *self.state();
        cdc.clean_up(*utc_offset);
    }

    /// Runs the cleanup job with the newest entry as its low water mark.
    pub fn clean_up_to_last_entry(&self) {
        let cdc = &mut self.state().cdc;
        cdc.clean_up_to(*cdc.entries.keys().next_back().unwrap());
    }

    /// Removes all changes of one capture instance, as `sp_cdc_cleanup_change_table` does.
    pub fn clean_up_instance(&self, index: usize) {
        let DatabaseState {
            cdc, utc_offset, ..
        } = &mut *self.state();
        let low_water_mark = cdc.add_idle_entry(*utc_offset);
        cdc.instances[index].clean_up(low_water_mark);
    }
}

fn seconds_between(from: i64, until: i64) -> Value {
    Value::Number((until - from) / 10_000_000)
}

/// Formats a time like SQL Server does, without fractional seconds.
fn format_time(ticks: i64) -> String {
    let time = time::OffsetDateTime::from_unix_timestamp(ticks / 10_000_000).unwrap();
    let (hour, minute, second) = time.to_hms();
    format!("{} {hour:02}:{minute:02}:{second:02}", time.date())
}

fn to_ticks(time: &Value) -> i64 {
    match time {
        Value::Time(ticks) => *ticks,
        _ => 0,
    }
}

fn lsn_to_value(lsn: Lsn) -> Value {
    Value::Binary(lsn.to_be_bytes()[6..].to_vec())
}

fn parse_lsn(value: Option<&Value>) -> Lsn {
    let text = value.map(ToString::to_string).unwrap_or_default();
    let digits = text.strip_prefix("0x").expect("LSN should start with 0x");
    Lsn::from_str_radix(digits, 16).expect("LSN should be hexadecimal")
}

pub fn execute(state: &mut DatabaseState, sql: &str, values: &[Value]) -> StatementResult {
    if let Some(parts) = match_pattern(SELECT_INSERTS, sql) {
        return Some(rows::select_inserts(state, &parts, values));
    }
    if let Some(parts) = match_pattern(&SELECT_INSERTS.replace("= 2", "IN (2, 4)"), sql) {
        return Some(rows::select_inserts(state, &parts, values));
    }
    if let Some(parts) = match_pattern(rows::SEARCH_DELETES, sql) {
        return Some(rows::search_deletes(&state.cdc, parts[0]));
    }
    if let Some(result) = position_table::execute(&mut state.cdc, sql, values) {
        return Some(result);
    }
    if let Some(parts) = match_pattern(rows::FILL_COMMAND_IDS, sql) {
        return Some(rows::fill_command_ids(&mut state.cdc, parts[0]));
    }
    // On Azure SQL Database, `DB_ID()` need not be the ID in `sys.databases`.
    if sql == SELECT_CDC_ENABLED.replace("name = DB_NAME()", "database_id = DB_ID()") {
        return Some(Ok(vec![ResultSet::from_rows(Vec::new())]));
    }
    if let Some(parts) = match_pattern(COUNT_INSERTS, sql) {
        let Some(instance) = state
            .cdc
            .instances
            .iter()
            .find(|entry| entry.name == parts[0])
        else {
            return Some(Err(INVALID_OBJECT_NAME));
        };
        let lsn_range = parse_lsn(values.first()) + 1..=parse_lsn(values.get(1));
        let changes = instance.changes.iter();
        let count = changes
            .filter(|entry| lsn_range.contains(&entry.commit))
            .count();
        let count = Value::Number(i64::try_from(count).unwrap());
        return Some(Ok(single_row(vec![(DataType::Number, count)])));
    }
    let text = |text: &str| Value::Text(text.to_owned());
    let connector = values.first().map(ToString::to_string).unwrap_or_default();
    let DatabaseState {
        tables,
        cdc,
        permissions,
        utc_offset,
        ..
    } = state;
    let to_time_row = |entry: Option<&Entry>| {
        let row = entry.map(|entry| vec![entry.micros_less(0), Value::Number(*utc_offset)]);
        Ok(vec![ResultSet::from_rows(Vec::from_iter(row))])
    };
    Some(match sql {
        SELECT_CDC_ENABLED => Ok(single_row(vec![(
            DataType::Flag,
            Value::Flag(cdc.is_enabled),
        )])),
        SELECT_INSTANCES => {
            let mut instances: Vec<&CaptureInstance> = cdc.instances.iter().collect();
            instances
                .sort_by_key(|entry| (entry.table, !entry.is_start_pending, entry.start, entry.id));
            let rows = instances.into_iter().map(|entry| {
                let is_visible = permissions.can_see(&securable(&tables[entry.table].name));
                let name = |name: &str| if is_visible { text(name) } else { Value::Null };
                vec![
                    Value::Number(entry.id),
                    text(&entry.name),
                    Value::Number(i64::try_from(entry.table).unwrap() + 1),
                    name("dbo"),
                    name(&tables[entry.table].name),
                    match entry.is_start_pending {
                        true => Value::Null,
                        false => lsn_to_value(entry.start),
                    },
                ]
            });
            Ok(vec![ResultSet {
                columns: vec![
                    DataType::Number,
                    DataType::Text,
                    DataType::Number,
                    DataType::Text,
                    DataType::Text,
                    DataType::Binary,
                ],
                rows: rows.collect(),
            }])
        }
        SELECT_LAST_CAPTURED => {
            let newest = cdc.entries.last_key_value();
            let rows = newest.map(|(lsn, entry)| {
                vec![
                    lsn_to_value(*lsn),
                    seconds_between(entry.time, to_ticks(&now())),
                ]
            });
            Ok(vec![ResultSet {
                columns: vec![DataType::Binary, DataType::Number],
                rows: rows.into_iter().collect(),
            }])
        }
        SELECT_LAST_COMMIT => {
            let oldest = cdc.instances.iter().map(|instance| instance.start).min();
            let mut earlier = cdc.entries.range(..=parse_lsn(values.first()));
            let last = earlier.rfind(|(lsn, entry)| {
                !entry.is_idle && oldest.is_some_and(|oldest| **lsn >= oldest)
            });
            to_time_row(last.map(|(_, entry)| entry))
        }
        SELECT_NEXT_ENTRY => {
            let next = cdc.entries.range(parse_lsn(values.first())..).next();
            to_time_row(next.map(|(_, entry)| entry))
        }
        SELECT_LAG => {
            let mut later_commits = cdc.entries.range(parse_lsn(values.first()) + 1..);
            let lag = later_commits.next().zip(cdc.entries.last_key_value());
            let lag = lag.map_or(Value::Null, |((_, from), (_, until))| {
                seconds_between(from.time, until.time)
            });
            Ok(single_row(vec![(DataType::Number, lag)]))
        }
        SELECT_RETENTION => {
            let minutes = cdc.retention_minutes.map_or(Value::Null, Value::Number);
            Ok(single_row(vec![(DataType::Number, minutes)]))
        }
        SELECT_SIZE_LIMITED_COLUMNS => {
            let table = cdc.source_table(&connector, tables);
            let columns = table.into_iter().flat_map(|table| &table.columns);
            let columns = columns.filter(|column| column.sql_type.kind == DataType::Text);
            let limited = columns.filter_map(|column| {
                Some(vec![
                    text(&column.name),
                    Value::Number(cdc.max_text_repl_size?),
                ])
            });
            Ok(vec![ResultSet {
                columns: vec![DataType::Text, DataType::Number],
                rows: limited.collect(),
            }])
        }
        SELECT_GAP_TIMES => {
            let time = |at: Option<&i64>, hours: i64| {
                at.map_or(Value::Null, |at| {
                    text(&format_time(at + hours * 36_000_000_000))
                })
            };
            let until = cdc.entries.range(parse_lsn(values.get(1))..).next();
            Ok(single_row(vec![
                (DataType::Text, time(cdc.committed_at.get(&connector), -1)),
                (DataType::Text, time(until.map(|(_, entry)| &entry.time), 1)),
            ]))
        }
        _ => return None,
    })
}
