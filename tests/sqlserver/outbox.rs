//! Outbox tables: their rows, row locks and polling statements.

use std::collections::BTreeMap;

use super::pattern::{match_pattern, split_top_level};
use super::value::{DataType, Value};
use super::wire::{ResultSet, SqlError};
use super::{DatabaseState, LOCK_TIMEOUT, MockSqlServer, StatementResult, now, single_row};

/// A table in the `dbo` schema. The first column contains the row number.
pub struct Table {
    pub name: String,
    pub columns: Vec<Column>,
    pub indexes: Vec<Index>,
    pub rows: BTreeMap<i64, Row>,
    /// The privileges that the user lacks on this table.
    pub missing_privileges: Vec<&'static str>,
    pub allows_row_locks: bool,
    /// A concurrent update applied to every row just before the next UPDATE or DELETE.
    pub before_next_write: Option<fn(&mut Row)>,
    next_number: i64,
}

pub struct Column {
    pub name: String,
    pub kind: DataType,
    pub is_nullable: bool,
}

pub struct Index {
    pub column: &'static str,
    pub is_unique: bool,
    /// The filter definition, as formatted by SQL Server.
    pub filter: Option<&'static str>,
}

#[derive(Clone)]
pub struct Row {
    pub values: Vec<Value>,
    /// The session whose transaction holds the row lock.
    locked_by: Option<u64>,
}

/// An undo log entry.
pub enum UndoEntry {
    /// The table index, row number and previous values (`None` for an inserted row).
    Row(usize, i64, Option<Vec<Value>>),
}

impl Column {
    pub fn type_name(&self) -> &'static str {
        match self.kind {
            DataType::Number => "bigint",
            DataType::Flag => "bit",
            DataType::Text => "nvarchar",
            DataType::Id => "uniqueidentifier",
            DataType::Time => "datetime2",
            DataType::Binary => "varbinary",
        }
    }
}

impl Table {
    /// Returns the `OutboxMessages` table as created by Entity Framework.
    pub fn outbox_messages() -> Self {
        let columns = [
            ("Id", DataType::Number, false),
            ("MessageId", DataType::Id, false),
            ("Type", DataType::Text, false),
            ("Payload", DataType::Text, false),
            ("PartitionKey", DataType::Text, true),
            ("CreatedOnUtc", DataType::Time, false),
            ("ProcessedOnUtc", DataType::Time, true),
            ("Attempts", DataType::Number, false),
            ("LastError", DataType::Text, true),
        ];
        let columns = columns.map(|(name, kind, is_nullable)| Column {
            name: name.to_owned(),
            kind,
            is_nullable,
        });
        let index = |column, is_unique, filter| Index {
            column,
            is_unique,
            filter,
        };
        Self {
            name: "OutboxMessages".to_owned(),
            columns: columns.into(),
            indexes: vec![
                index("Id", true, None),
                index("MessageId", true, None),
                index("Id", false, Some("([ProcessedOnUtc] IS NULL)")),
            ],
            rows: BTreeMap::new(),
            missing_privileges: Vec::new(),
            allows_row_locks: true,
            before_next_write: None,
            next_number: 1,
        }
    }

    pub fn quoted_name(&self) -> String {
        format!("[dbo].[{}]", self.name)
    }

    pub fn has_privilege(&self, privilege: &str) -> bool {
        !self.missing_privileges.contains(&privilege)
    }

    /// Returns the key, message ID and processed flag of each row.
    pub(super) fn messages(&self) -> impl Iterator<Item = (String, String, bool)> {
        self.rows.values().map(|Row { values, .. }| {
            let (key, id) = (values[4].to_string(), values[1].to_string());
            (key, id, !values[6].is_null())
        })
    }

    /// Allocates the next row number and builds the values of a message row.
    pub(super) fn new_message(
        &mut self,
        id: uuid::Uuid,
        kind: &str,
        payload: &str,
        key: &str,
    ) -> (i64, Vec<Value>) {
        let number = self.next_number;
        self.next_number += 1;
        let text = |text: &str| Value::Text(text.to_owned());
        let mut values = vec![
            Value::Number(number),
            Value::Id(id),
            text(kind),
            text(payload),
            text(key),
            now(),
            Value::Null,
            Value::Number(0),
            Value::Null,
        ];
        values.resize(self.columns.len().max(values.len()), Value::Null);
        (number, values)
    }

    fn column_index(&self, column: &str) -> Option<usize> {
        let name = column.strip_prefix('[')?.strip_suffix(']')?;
        self.columns.iter().position(|column| column.name == name)
    }
}

/// An application transaction.
pub struct Transaction {
    mock: MockSqlServer,
    session: u64,
}

/// The row number and ID of a message written by the application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenMessage {
    pub number: i64,
    pub id: String,
}

impl MockSqlServer {
    /// Begins a transaction, which is rolled back if dropped.
    pub fn begin(&self) -> Transaction {
        let mut state = self.state();
        let session = state.begin_session();
        state.session(session).is_in_transaction = true;
        Transaction {
            mock: self.clone(),
            session,
        }
    }

    /// Writes a message in its own transaction.
    pub fn write(&self, claim: &str, kind: &str) -> WrittenMessage {
        let transaction = self.begin();
        let message = transaction.write(claim, kind);
        transaction.commit();
        message
    }

    /// Returns the key, message ID and processed flag of each row in the first table.
    pub fn messages(&self) -> Vec<(String, String, bool)> {
        self.state().tables[0].messages().collect()
    }
}

impl Transaction {
    pub fn write(&self, claim: &str, kind: &str) -> WrittenMessage {
        let payload = format!(r#"{{"claimId": "{claim}", "amount": 10.50, "currency": "USD"}}"#);
        self.write_payload(claim, kind, &payload)
    }

    pub fn write_payload(&self, claim: &str, kind: &str, payload: &str) -> WrittenMessage {
        let id = uuid::Uuid::new_v4();
        let mut state = self.mock.state();
        WrittenMessage {
            number: state.write(self.session, id, kind, payload, claim),
            id: id.to_string().to_uppercase(),
        }
    }

    /// Commits the transaction as soon as the next scan has skipped its first row.
    pub fn commit_during_scan(&self) {
        self.mock.state().commit_during_scan = Some(self.session);
    }

    pub fn commit(self) {
        self.mock.state().commit(self.session);
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.mock.state().end_session(self.session);
    }
}

impl DatabaseState {
    /// Inserts a message into the first table and returns its row number.
    pub(super) fn write(
        &mut self,
        session: u64,
        id: uuid::Uuid,
        kind: &str,
        payload: &str,
        key: &str,
    ) -> i64 {
        let (number, values) = self.tables[0].new_message(id, kind, payload, key);
        self.write_row(session, 0, number, Some(values));
        number
    }

    /// Writes or deletes a row. A written row stays locked until the transaction ends.
    fn write_row(&mut self, session: u64, table: usize, number: i64, values: Option<Vec<Value>>) {
        let rows = &mut self.tables[table].rows;
        let previous = rows.remove(&number).map(|row| row.values);
        if let Some(values) = values {
            let locked_by = Some(session);
            rows.insert(number, Row { values, locked_by });
        }
        self.session(session)
            .undo
            .push(UndoEntry::Row(table, number, previous));
    }

    fn unlock(&mut self, session: u64) {
        let rows = self
            .tables
            .iter_mut()
            .flat_map(|table| table.rows.values_mut());
        for row in rows.filter(|row| row.locked_by == Some(session)) {
            row.locked_by = None;
        }
        self.session(session).is_in_transaction = false;
    }

    pub(super) fn commit(&mut self, session: u64) {
        let undo = std::mem::take(&mut self.session(session).undo);
        let inserted = undo.iter().filter_map(|undo| match undo {
            UndoEntry::Row(table, number, None) => {
                let row = self.tables[*table].rows.get(number)?;
                Some((*table, row.values.clone()))
            }
            UndoEntry::Row(..) => None,
        });
        let inserted = inserted.collect();
        self.cdc.record_commit(inserted);
        self.unlock(session);
    }

    pub(super) fn roll_back(&mut self, session: u64) {
        while let Some(UndoEntry::Row(table, number, previous)) = self.session(session).undo.pop() {
            let rows = &mut self.tables[table].rows;
            match previous {
                None => drop(rows.remove(&number)),
                Some(values) => {
                    let locked_by = Some(session);
                    rows.insert(number, Row { values, locked_by });
                }
            }
        }
        self.unlock(session);
    }
}

/// The target table and parameter values of a statement.
struct EvalContext<'s> {
    table: &'s Table,
    values: &'s [Value],
}

impl EvalContext<'_> {
    /// Evaluates a column reference, parameter or literal.
    fn evaluate(&self, row: &Row, text: &str) -> Option<Value> {
        if let Some(index) = self.table.column_index(text) {
            return row.values.get(index).cloned();
        }
        if let Some(number) = text.strip_prefix("@P") {
            return self.values.get(number.parse::<usize>().ok()? - 1).cloned();
        }
        if let Some(parts) = match_pattern("N'{}'", text) {
            return Some(Value::Text(parts[0].replace("''", "'")));
        }
        const ROW_HASH: &str =
            "CONVERT(bigint, SUBSTRING(HASHBYTES('SHA2_256', (SELECT {} FOR JSON PATH)), 1, 8))";
        if let Some(parts) = match_pattern(ROW_HASH, text) {
            let columns = split_top_level(parts[0], ", ").into_iter();
            let values = columns.map(|column| self.evaluate(row, column.split_once(" AS ")?.0));
            let values = format!("{:?}", values.collect::<Option<Vec<_>>>()?);
            let hash = openssl::sha::sha256(values.as_bytes());
            return Some(Value::Number(i64::from_be_bytes(*hash.first_chunk()?)));
        }
        match text {
            "NULL" => Some(Value::Null),
            "SYSUTCDATETIME()" => Some(now()),
            text => text.parse().ok().map(Value::Number),
        }
    }

    fn is_in_list(&self, row: &Row, value: &str, list: &str) -> Option<bool> {
        let list = split_top_level(list, ", ")
            .into_iter()
            .map(|item| self.evaluate(row, item));
        let list = list.collect::<Option<Vec<_>>>()?;
        let text = value.to_uppercase();
        Some(
            list.iter()
                .any(|item| item.to_string().to_uppercase() == text),
        )
    }

    /// Returns whether a row satisfies all conditions, or `None` if one is not recognised.
    fn matches_all(&self, row: &Row, conditions: &str) -> Option<bool> {
        let mut is_match = true;
        for condition in split_top_level(conditions, " AND ") {
            is_match &= self.matches_condition(row, condition)?;
        }
        Some(is_match)
    }

    fn matches_condition(&self, row: &Row, condition: &str) -> Option<bool> {
        let value = |text: &str| self.evaluate(row, text);
        const KEY_PARTITION_FILTER: &str = "CONVERT(int, SUBSTRING(HASHBYTES('SHA2_256', COALESCE(CAST({} AS nvarchar(4000)), CAST({} AS nvarchar(20)))), 1, 4)) & 63 IN ({})";
        if let Some(parts) = match_pattern(KEY_PARTITION_FILTER, condition) {
            let key = Some(value(parts[0])?).filter(|key| !key.is_null());
            let text = key.or(value(parts[1]))?.to_string();
            let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let part = openssl::sha::sha256(&bytes)[3] & 63;
            return self.is_in_list(row, &part.to_string(), parts[2]);
        }
        if let Some(parts) = match_pattern(
            "{} IN (SELECT version FROM (VALUES ({})) AS sent (version))",
            condition,
        ) {
            let version = value(parts[0])?;
            return Some(
                parts[1]
                    .split("), (")
                    .any(|item| value(item).as_ref() == Some(&version)),
            );
        }
        if let Some(parts) = match_pattern("NOT ({})", condition) {
            return Some(!self.matches_all(row, parts[0])?);
        }
        if let Some(parts) = match_pattern("({} < {} OR {} > {})", condition) {
            let number = value(parts[0])?.as_number();
            let (first, last) = (value(parts[1])?.as_number(), value(parts[3])?.as_number());
            return Some(number < first || number > last);
        }
        if let Some(parts) = match_pattern("({} IS NULL OR {} < SYSUTCDATETIME())", condition) {
            let until = value(parts[0])?;
            return Some(until.is_null() || until < now());
        }
        if let Some(parts) = match_pattern("({} IS NULL OR {} NOT IN ({}))", condition) {
            let key = value(parts[0])?;
            let is_in = self.is_in_list(row, &key.to_string(), parts[2])?;
            return Some(key.is_null() || !is_in);
        }
        if let Some(parts) = match_pattern("UPPER(CAST({} AS nvarchar(4000))) IN ({})", condition) {
            return self.is_in_list(row, &value(parts[0])?.to_string(), parts[1]);
        }
        if let Some(parts) = match_pattern("{} NOT IN ({})", condition) {
            return Some(!self.is_in_list(row, &value(parts[0])?.to_string(), parts[1])?);
        }
        if let Some(parts) = match_pattern("{} IN ({})", condition) {
            return self.is_in_list(row, &value(parts[0])?.to_string(), parts[1]);
        }
        if let Some(parts) = match_pattern("{} IS NOT NULL", condition) {
            return Some(!value(parts[0])?.is_null());
        }
        if let Some(parts) = match_pattern("{} IS NULL", condition) {
            return Some(value(parts[0])?.is_null());
        }
        if let Some(parts) = match_pattern("COALESCE({}, 0) < {}", condition) {
            return Some(value(parts[0])?.as_number() < value(parts[1])?.as_number());
        }
        if let Some(parts) = match_pattern("{} < DATEADD(day, -{}, SYSUTCDATETIME())", condition) {
            let (Value::Time(at), Value::Time(now)) = (value(parts[0])?, now()) else {
                return Some(false);
            };
            let days: i64 = parts[1].parse().ok()?;
            return Some(at < now - days * 24 * 60 * 60 * 10_000_000);
        }
        for (comparison, compare) in [
            ("{} >= {}", (|a, b| a >= b) as fn(i64, i64) -> bool),
            ("{} > {}", |a, b| a > b),
            ("{} < {}", |a, b| a < b),
            ("{} = {}", |a, b| a == b),
        ] {
            if let Some(parts) = match_pattern(comparison, condition) {
                let (a, b) = (value(parts[0])?, value(parts[1])?);
                return Some(compare(a.to_comparable(), b.to_comparable()));
            }
        }
        None
    }

    /// Returns the values of a row after applying a SET clause.
    fn apply_update(&self, row: &Row, changes: &str) -> Option<Vec<Value>> {
        let mut values = row.values.clone();
        for change in split_top_level(changes, ", ") {
            let (column, expression) = change.split_once(" = ")?;
            let index = self.table.column_index(column)?;
            values[index] = match match_pattern("COALESCE({}, 0) + 1", expression) {
                Some(parts) => Value::Number(self.evaluate(row, parts[0])?.as_number() + 1),
                None => self.evaluate(row, expression)?,
            };
        }
        Some(values)
    }

    /// Returns the types and values of the selected columns of a row.
    fn project(&self, row: &Row, columns: &str) -> Option<Vec<(DataType, Value)>> {
        let columns = split_top_level(columns, ", ").into_iter().map(|column| {
            let kind = self
                .table
                .column_index(column)
                .map(|index| self.table.columns[index].kind);
            Some((
                kind.unwrap_or(DataType::Number),
                self.evaluate(row, column)?,
            ))
        });
        columns.collect()
    }
}

/// The handling of rows that are locked by another transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LockMode {
    /// Skip the row (`READPAST`).
    Skip,
    /// Wait for the lock, which always times out.
    Wait,
}

impl DatabaseState {
    /// Commits the transaction that a test scheduled to commit during a scan, if any. Returns the
    /// row that the scan skips before the commit.
    fn commit_during_scan(&mut self, table: usize) -> Option<i64> {
        let session = self.commit_during_scan.take()?;
        let mut rows = self.tables[table].rows.iter();
        let (&first, _) = rows.find(|(_, row)| row.locked_by == Some(session))?;
        self.commit(session);
        Some(first)
    }

    /// Returns the numbers of the rows that satisfy the conditions.
    fn matching_rows(
        &self,
        session: u64,
        table: usize,
        values: &[Value],
        conditions: &str,
        lock_mode: LockMode,
    ) -> Option<Result<Vec<i64>, SqlError>> {
        let table = &self.tables[table];
        let context = EvalContext { table, values };
        let mut matching = Vec::new();
        for (number, row) in &table.rows {
            if !context.matches_all(row, conditions)? {
                continue;
            }
            match row.locked_by {
                Some(other) if other != session => match lock_mode {
                    LockMode::Skip => {}
                    LockMode::Wait => return Some(Err(LOCK_TIMEOUT)),
                },
                _ => matching.push(*number),
            }
        }
        Some(Ok(matching))
    }

    /// Updates or deletes the matching rows and returns their count.
    fn update_or_delete(
        &mut self,
        session: u64,
        table: usize,
        values: &[Value],
        changes: Option<&str>,
        conditions: &str,
    ) -> Option<Result<i64, SqlError>> {
        let target = &mut self.tables[table];
        if let Some(update) = target.before_next_write.take() {
            target.rows.values_mut().for_each(update);
        }
        let matching =
            match self.matching_rows(session, table, values, conditions, LockMode::Wait)? {
                Ok(matching) => matching,
                Err(error) => return Some(Err(error)),
            };
        for number in &matching {
            let target_table = &self.tables[table];
            let context = EvalContext {
                table: target_table,
                values,
            };
            let new_values = match changes {
                Some(changes) => Some(context.apply_update(&target_table.rows[number], changes)?),
                None => None,
            };
            self.write_row(session, table, *number, new_values);
        }
        Some(Ok(i64::try_from(matching.len()).unwrap()))
    }
}

const READ_HINTS: &str = "READPAST, ROWLOCK, READCOMMITTEDLOCK";
const LOCK_HINTS: &str = "UPDLOCK, READPAST, ROWLOCK, READCOMMITTEDLOCK";

pub fn execute(
    state: &mut DatabaseState,
    session: u64,
    sql: &str,
    values: &[Value],
) -> StatementResult {
    let find_table = |state: &DatabaseState, name: &str| {
        let mut tables = state.tables.iter();
        tables.position(|table| table.quoted_name() == name)
    };
    let count = |result: Result<i64, SqlError>| {
        result.map(|count| single_row(vec![(DataType::Number, Value::Number(count))]))
    };

    if let Some(parts) = match_pattern(
        "SELECT (SELECT COUNT(*) FROM (SELECT TOP (100000) {} AS n FROM {} WITH (READPAST, ROWLOCK, READCOMMITTEDLOCK) WHERE {}) AS counted), (SELECT COUNT(*) FROM (SELECT TOP (100000) {} AS n FROM {} WITH (READPAST, ROWLOCK, READCOMMITTEDLOCK) WHERE {}) AS counted), (SELECT TOP (1) DATEDIFF_BIG(millisecond, {}, SYSUTCDATETIME()) FROM {} WITH (READPAST, ROWLOCK, READCOMMITTEDLOCK) WHERE {} ORDER BY {})",
        sql,
    ) {
        let table = find_table(state, parts[1])?;
        let matching = |state: &DatabaseState, conditions| {
            state.matching_rows(session, table, values, conditions, LockMode::Skip)
        };
        let (pending, dead) = (matching(state, parts[2])?, matching(state, parts[5])?);
        let (pending, dead) = (pending.unwrap_or_default(), dead.unwrap_or_default());
        let table = &state.tables[table];
        let oldest = pending.first().and_then(|first| {
            let created = table.rows[first]
                .values
                .get(table.column_index(parts[6])?)?;
            match (now(), created) {
                (Value::Time(now), Value::Time(at)) => Some(Value::Number((now - at) / 10_000)),
                _ => None,
            }
        });
        let length = |rows: Vec<i64>| Value::Number(i64::try_from(rows.len()).unwrap());
        return Some(Ok(single_row(vec![
            (DataType::Number, length(pending)),
            (DataType::Number, length(dead)),
            (DataType::Number, oldest.unwrap_or(Value::Null)),
        ])));
    }
    if let Some(parts) = match_pattern(
        "SELECT DISTINCT TOP ({}) {} FROM {} WITH (READPAST, ROWLOCK, READCOMMITTEDLOCK) WHERE {}",
        sql,
    ) {
        let table = find_table(state, parts[2])?;
        let matching = state.matching_rows(session, table, values, parts[3], LockMode::Skip)?;
        let table = &state.tables[table];
        let index = table.column_index(parts[1])?;
        let keys = matching.unwrap_or_default().into_iter();
        let mut keys: Vec<Value> = keys
            .map(|parts| table.rows[&parts].values[index].clone())
            .collect();
        keys.sort();
        keys.dedup();
        return Some(Ok(vec![ResultSet {
            columns: vec![table.columns[index].kind],
            rows: keys.into_iter().map(|key| vec![key]).collect(),
        }]));
    }
    for (hints, should_lock) in [(READ_HINTS, false), (LOCK_HINTS, true)] {
        let pattern =
            format!("SELECT TOP (@P1) {{}} FROM {{}} WITH ({hints}) WHERE {{}} ORDER BY {{}}");
        if let Some(parts) = match_pattern(&pattern, sql) {
            let table = find_table(state, parts[1])?;
            let skipped = state.commit_during_scan(table);
            let mut matching =
                state.matching_rows(session, table, values, parts[2], LockMode::Skip)?;
            if let Ok(matching) = &mut matching {
                matching.retain(|number| Some(*number) != skipped);
            }
            let max_rows = usize::try_from(values.first()?.as_number()).unwrap();
            return select(
                state,
                session,
                table,
                matching,
                max_rows,
                parts[0],
                should_lock,
                values,
            );
        }
    }
    if let Some(parts) = match_pattern("SELECT TOP ({}) {} FROM {} WHERE {} ORDER BY {}", sql) {
        let table = find_table(state, parts[2])?;
        let matching = state.matching_rows(session, table, values, parts[3], LockMode::Wait)?;
        let max_rows = parts[0].parse().ok()?;
        return select(
            state, session, table, matching, max_rows, parts[1], false, values,
        );
    }
    if let Some(parts) = match_pattern("ALTER INDEX ALL ON {} SET (ALLOW_ROW_LOCKS = {});", sql) {
        let table = find_table(state, parts[0])?;
        state.tables[table].allows_row_locks = parts[1] == "ON";
        return Some(Ok(Vec::new()));
    }
    if let Some(parts) = match_pattern("SELECT COUNT(*) FROM {} WHERE {}", sql) {
        let table = find_table(state, parts[0])?;
        let matching = state.matching_rows(session, table, values, parts[1], LockMode::Wait)?;
        return Some(count(
            matching.map(|matching| i64::try_from(matching.len()).unwrap()),
        ));
    }
    for pattern in [
        "SELECT {} FROM {} WHERE {} ORDER BY {}",
        "SELECT {} FROM {} WHERE {}",
    ] {
        if let Some(parts) = match_pattern(pattern, sql) {
            let table = find_table(state, parts[1])?;
            let matching = state.matching_rows(session, table, values, parts[2], LockMode::Wait)?;
            return select(
                state,
                session,
                table,
                matching,
                usize::MAX,
                parts[0],
                false,
                values,
            );
        }
    }
    if let Some(parts) = match_pattern(
        "UPDATE {} WITH (ROWLOCK) SET {} WHERE {}; IF @@ROWCOUNT > 0 SELECT {} FROM {} WHERE {} = @P1",
        sql,
    ) {
        let table = find_table(state, parts[0])?;
        match state.update_or_delete(session, table, values, Some(parts[1]), parts[2])? {
            Err(error) => return Some(Err(error)),
            Ok(0) => return Some(Ok(Vec::new())),
            Ok(_) => {}
        }
        let number = values.first()?.as_number();
        let matching = vec![number];
        return select(
            state,
            session,
            table,
            Ok(matching),
            1,
            parts[3],
            false,
            values,
        );
    }
    for pattern in [
        "UPDATE {} WITH (ROWLOCK) SET {} WHERE {}; SELECT @@ROWCOUNT",
        "UPDATE {} SET {} WHERE {}; SELECT @@ROWCOUNT",
    ] {
        if let Some(parts) = match_pattern(pattern, sql) {
            let table = find_table(state, parts[0])?;
            return Some(count(state.update_or_delete(
                session,
                table,
                values,
                Some(parts[1]),
                parts[2],
            )?));
        }
    }
    if let Some(parts) = match_pattern(
        "DELETE FROM {} WITH (ROWLOCK) WHERE {}; SELECT @@ROWCOUNT",
        sql,
    )
    .or_else(|| match_pattern("DELETE FROM {} WHERE {}; SELECT @@ROWCOUNT", sql))
    {
        let table = find_table(state, parts[0])?;
        return Some(count(
            state.update_or_delete(session, table, values, None, parts[1])?,
        ));
    }
    if let Some(parts) = match_pattern(
        "DECLARE @next TABLE (number bigint PRIMARY KEY, is_old bit); INSERT INTO @next SELECT TOP (@P1) {}, CASE WHEN {} THEN 1 ELSE 0 END FROM {} WITH (READPAST, ROWLOCK, READCOMMITTEDLOCK) WHERE {} > @P2 AND {} ORDER BY {}; {}, (SELECT MAX(number) FROM @next WHERE EXISTS (SELECT * FROM @next WHERE is_old = 1))",
        sql,
    ) {
        return clean_up(
            state,
            session,
            find_table(state, parts[2])?,
            [parts[4], parts[1], parts[6]],
            values,
        );
    }
    None
}

#[expect(
    clippy::too_many_arguments,
    reason = "one argument per part of the statement"
)]
fn select(
    state: &mut DatabaseState,
    session: u64,
    table: usize,
    matching: Result<Vec<i64>, SqlError>,
    max_rows: usize,
    columns: &str,
    should_lock: bool,
    values: &[Value],
) -> StatementResult {
    let mut matching = match matching {
        Ok(matching) => matching,
        Err(error) => return Some(Err(error)),
    };
    matching.truncate(max_rows);
    let target_table = &mut state.tables[table];
    if should_lock {
        for number in &matching {
            target_table.rows.get_mut(number)?.locked_by = Some(session);
        }
    }
    let context = EvalContext {
        table: target_table,
        values,
    };
    let kinds = split_top_level(columns, ", ").into_iter().map(|column| {
        let index = context.table.column_index(column);
        index.map_or(DataType::Number, |index| context.table.columns[index].kind)
    });
    let rows = matching.iter().map(|number| {
        let projected = context.project(context.table.rows.get(number)?, columns)?;
        Some(projected.into_iter().map(|(_, value)| value).collect())
    });
    Some(Ok(vec![ResultSet {
        columns: kinds.collect(),
        rows: rows.collect::<Option<Vec<_>>>()?,
    }]))
}

fn clean_up(
    state: &mut DatabaseState,
    session: u64,
    table: usize,
    [marked, old, action]: [&str; 3],
    values: &[Value],
) -> StatementResult {
    let (max_rows, after) = (values.first()?.as_number(), values.get(1)?.as_number());
    let target_table = &state.tables[table];
    let context = EvalContext {
        table: target_table,
        values,
    };
    let next = target_table.rows.range(after.saturating_add(1)..);
    let next = next.filter(|(_, row)| row.locked_by.is_none_or(|other| other == session));
    let next = next.filter(|(_, row)| context.matches_all(row, marked) == Some(true));
    let next = next.take(usize::try_from(max_rows).unwrap());
    let next = next.map(|(number, row)| Some((*number, context.matches_all(row, old)?)));
    let next = next.collect::<Option<Vec<_>>>()?;
    let old: Vec<i64> = next
        .iter()
        .filter(|(_, is_old)| *is_old)
        .map(|(item, _)| *item)
        .collect();
    let mut affected = i64::try_from(old.len()).unwrap();
    if action != "SELECT (SELECT COUNT(*) FROM @next WHERE is_old = 1)" {
        let delete = "DELETE FROM {} WITH (ROWLOCK) WHERE {} IN (SELECT number FROM @next WHERE is_old = 1){}; SELECT @@ROWCOUNT";
        let item = match_pattern(delete, action)?;
        let numbers: Vec<String> = old
            .iter()
            .map(i64::to_string)
            .chain(["NULL".to_owned()])
            .collect();
        let conditions = format!("{} IN ({}){}", item[1], numbers.join(", "), item[2]);
        affected = match state.update_or_delete(session, table, values, None, &conditions)? {
            Ok(deleted) => deleted,
            Err(error) => return Some(Err(error)),
        };
    }
    let last = next.last().filter(|_| !old.is_empty());
    Some(Ok(single_row(vec![
        (DataType::Number, Value::Number(affected)),
        (
            DataType::Number,
            last.map_or(Value::Null, |(item, _)| Value::Number(*item)),
        ),
    ])))
}
