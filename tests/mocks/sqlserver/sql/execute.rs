//! Runs the statements of a batch.

use std::cell::RefCell;
use std::collections::HashMap;

use super::super::DatabaseState;
use super::super::permissions::securable;
use super::super::table::{Column, Row, Table};
use super::super::value::{DataType, Value};
use super::super::wire::ResultSet;
use super::ast::{Expr, SchemaChange, Select, Source, Statement};
use super::convert::{coerce, sort_order};
use super::evaluate::Scope;
use super::statement::parse_batch;
use super::{INVALID_OBJECT, Result, fail};

/// The state of a running batch.
pub struct Batch<'d> {
    pub database: &'d mut DatabaseState,
    pub session: u64,
    pub variables: HashMap<String, Value>,
    pub table_variables: Vec<Table>,
    pub last_identity: Value,
    /// The rows of each table that the current statement has read with `UPDLOCK`.
    pub locks: RefCell<Vec<(String, Vec<i64>)>>,
    /// The row that the current scan passed before its transaction committed.
    pub missed_row: Option<i64>,
    /// The length of the undo log at the savepoint.
    savepoint: usize,
    results: Vec<ResultSet>,
}

pub fn execute(
    database: &mut DatabaseState,
    session: u64,
    sql: &str,
    parameters: &[Value],
) -> Result<Vec<ResultSet>> {
    let statements = parse_batch(sql)?;
    let names = (1..).map(|number| format!("@P{number}"));
    let mut batch = Batch {
        database,
        session,
        variables: names.zip(parameters.iter().cloned()).collect(),
        table_variables: Vec::new(),
        last_identity: Value::Null,
        locks: RefCell::default(),
        missed_row: None,
        savepoint: 0,
        results: Vec::new(),
    };
    let mut row_count = 0;
    for statement in statements {
        let depth = batch.database.session(session).transaction_depth;
        for (name, count) in [("@@ROWCOUNT", row_count), ("@@TRANCOUNT", depth)] {
            batch.variables.insert(name.to_owned(), Value::count(count));
        }
        row_count = batch.run(statement)?;
        for (table, numbers) in batch.locks.take() {
            let rows = &mut batch.table_mut(&table)?.rows;
            for number in numbers {
                rows.entry(number)
                    .and_modify(|row| row.locked_by = Some(session));
            }
        }
    }
    Ok(batch.results)
}

/// Converts a value for storage in a column.
pub fn store(value: &Value, column: &Column) -> Result<Value> {
    let name = &column.name;
    match (
        coerce(value, column.sql_type.kind, 0)?,
        column.sql_type.length,
    ) {
        (Value::Null, _) if !column.is_nullable => fail(
            515,
            format!("Cannot insert the value NULL into column '{name}'."),
        ),
        (Value::Text(text), Some(length)) if text.encode_utf16().count() > length => fail(
            2628,
            format!("String or binary data would be truncated in column '{name}'."),
        ),
        (Value::Number(number), _) if column.sql_type.name == "smallint" && number > 32_767 => {
            fail(
                220,
                format!("Arithmetic overflow error for data type smallint, value = {number}."),
            )
        }
        (value, _) => Ok(value),
    }
}

fn target_name(select: &Select) -> &str {
    match &select.source {
        Source::Table(name) => name,
        _ => "",
    }
}

impl Batch<'_> {
    pub fn table(&self, name: &str) -> Result<&Table> {
        let mut tables = self.database.tables.iter().chain(&self.table_variables);
        match tables.find(|table| table.name.eq_ignore_ascii_case(name)) {
            Some(table) => Ok(table),
            None => fail(INVALID_OBJECT, format!("Invalid object name '{name}'.")),
        }
    }

    pub fn table_mut(&mut self, name: &str) -> Result<&mut Table> {
        let name = self.table(name)?.name.clone();
        let mut tables = self
            .database
            .tables
            .iter_mut()
            .chain(&mut self.table_variables);
        Ok(tables.find(|table| table.name == name).unwrap())
    }

    pub fn column_index(&self, table: &str, column: &str) -> Result<usize> {
        let index = self.table(table)?.column_index(column);
        index.map_or_else(|| fail(207, format!("Invalid column name '{column}'.")), Ok)
    }

    pub fn require_privilege(
        &self,
        table: &str,
        privilege: &str,
        column: Option<&str>,
    ) -> Result<()> {
        match table.starts_with('@') {
            true => Ok(()),
            false => self
                .database
                .permissions
                .require(privilege, &securable(table), column),
        }
    }

    /// Resolves names. Like the server's compiler, this also covers a branch that does not run.
    fn compile(&self, statement: &mut Statement) -> Result<()> {
        let scopes = &mut Vec::new();
        match statement {
            Statement::Select(select) | Statement::Delete(select) => {
                self.bind_select(select, scopes)
            }
            Statement::Update(select) => {
                let mut assigned = Vec::new();
                for (_, name) in &select.items {
                    let index = self.column_index(target_name(select), name)?;
                    if self.table(target_name(select))?.columns[index].is_identity {
                        return fail(8102, format!("Cannot update identity column '{name}'."));
                    }
                    if assigned.contains(&index) {
                        return fail(
                            264,
                            format!(
                                "The column name '{name}' is specified more than once in the SET clause."
                            ),
                        );
                    }
                    assigned.push(index);
                }
                self.bind_select(select, scopes)
            }
            Statement::Insert(_, _, rows) => rows
                .iter_mut()
                .try_for_each(|row| self.bind_select(row, scopes)),
            Statement::Declare(_, value) => self.bind(value, scopes),
            Statement::If(condition, body) => {
                self.bind(condition, scopes)?;
                self.compile(body)
            }
            _ => Ok(()),
        }
    }

    /// Runs a statement and returns its row count.
    fn run(&mut self, mut statement: Statement) -> Result<usize> {
        self.compile(&mut statement)?;
        let (scope, id) = (Scope::default(), self.session);
        match statement {
            Statement::Select(select) => return self.select(&select),
            Statement::Update(select) => return self.modify(&select, true),
            Statement::Delete(select) => return self.modify(&select, false),
            Statement::Insert(table, columns, rows) => {
                self.require_privilege(&table, "INSERT", None)?;
                let rows = rows.iter().map(|select| self.query(select, &scope));
                let rows = rows.collect::<Result<Vec<_>>>()?.concat();
                for values in &rows {
                    self.insert(&table, &columns, values)?;
                }
                return Ok(rows.len());
            }
            Statement::Declare(name, value) => {
                let value = self.evaluate(&value, &scope)?;
                self.variables.insert(name, value);
            }
            Statement::If(condition, body) => {
                if self.test(&condition, &scope)? == Some(true) {
                    return self.run(*body);
                }
            }
            Statement::Begin => self.database.session(id).transaction_depth += 1,
            Statement::Commit => {
                match &mut self.database.session(id).transaction_depth {
                    0 => return fail(
                        3902,
                        "The COMMIT TRANSACTION request has no corresponding BEGIN TRANSACTION."
                            .into(),
                    ),
                    1 => self.database.commit(id),
                    depth => *depth -= 1,
                }
            }
            Statement::Save => self.savepoint = self.database.session(id).undo.len(),
            Statement::RollBackToSavepoint => self.database.undo(id, self.savepoint),
            Statement::Schema(name, SchemaChange::Create(columns, indexes)) => {
                self.create_table(name, columns, indexes)?
            }
            Statement::Schema(name, change) => self.alter_table(&name, change)?,
            Statement::Permissions(verb, permissions) => {
                self.change_permissions(verb, permissions)?
            }
            Statement::Block(statements) => {
                for statement in statements {
                    self.run(statement)?;
                }
            }
            Statement::Ignored => {}
        }
        Ok(0)
    }

    fn select(&mut self, select: &Select) -> Result<usize> {
        if select.has_hint("READPAST") && !select.order_by.is_empty() {
            self.missed_row = self.database.commit_during_scan();
        }
        let rows = self.query(select, &Scope::default())?;
        self.missed_row = None;
        let kinds = select
            .items
            .iter()
            .enumerate()
            .map(
                |(position, (item, _))| match self.column_type(select, item) {
                    Some(kind) => kind,
                    None => rows
                        .iter()
                        .filter_map(|row| row[position].kind())
                        .max()
                        .unwrap_or(DataType::Number),
                },
            );
        let (columns, count) = (kinds.collect(), rows.len());
        let mut result = ResultSet { columns, rows };
        self.protect_values(select, &mut result)?;
        self.results.push(result);
        Ok(count)
    }

    /// Returns the type of a result column that is a table's column, also through derived tables.
    fn column_type(&self, select: &Select, item: &Expr) -> Option<DataType> {
        let Expr::Slot(_, index) = item else {
            return None;
        };
        match &select.source {
            Source::Table(name) => {
                Some(self.table(name).ok()?.columns[*index].sql_type.wire_type())
            }
            Source::Query(inner) => self.column_type(inner, &inner.items[*index].0),
            Source::None | Source::Values(..) => None,
        }
    }

    /// Updates or deletes the rows that a query selects.
    fn modify(&mut self, select: &Select, is_update: bool) -> Result<usize> {
        let name = target_name(select);
        match is_update {
            true => select
                .items
                .iter()
                .try_for_each(|(_, column)| self.require_privilege(name, "UPDATE", Some(column)))?,
            false => self.require_privilege(name, "DELETE", None)?,
        }
        let table = self.table_mut(name)?;
        if let Some(update) = table.before_next_write.take() {
            table.rows.values_mut().for_each(update);
        }
        let rows = self.query_numbered(select, &Scope::default())?;
        for (number, assigned) in &rows {
            let table = self.table(name)?;
            let mut row = table.rows[number].clone();
            if let Some(id) = table.protected_id
                && row.values[self.column_index(name, "id")?] == Value::Number(id)
            {
                return fail(547, "The statement conflicted with a constraint.".into());
            }
            for ((_, column), value) in select.items.iter().zip(assigned) {
                let index = self.column_index(name, column)?;
                row.values[index] = store(value, &table.columns[index])?;
            }
            table.update_trigger.inspect(|trigger| trigger(&mut row));
            self.write(name, *number, is_update.then_some(row.values))?;
        }
        Ok(rows.len())
    }

    fn insert(&mut self, name: &str, columns: &[String], values: &[Value]) -> Result<()> {
        let number = self.table_mut(name)?.allocate_number();
        let positions = columns.iter().map(|column| self.column_index(name, column));
        let positions = positions.collect::<Result<Vec<_>>>()?;
        let table = self.table(name)?;
        let row = table.columns.iter().enumerate().map(|(index, column)| {
            let value = match positions.iter().position(|other| *other == index) {
                Some(position) => values[position].clone(),
                None if columns.is_empty() => values[index].clone(),
                None if column.is_identity => Value::Number(number),
                None => self.evaluate(&column.default.0, &Scope::default())?,
            };
            store(&value, column)
        });
        let row = row.collect::<Result<Vec<_>>>()?;
        for index in table
            .indexes
            .iter()
            .filter(|it| it.is_unique && it.filter.is_none())
        {
            let key: Vec<usize> = index
                .columns
                .iter()
                .filter_map(|it| table.column_index(it))
                .collect();
            let is_duplicate = |other: &Row| {
                key.iter()
                    .all(|at| sort_order(&row[*at], &other.values[*at]).is_eq())
            };
            if table.rows.values().any(is_duplicate) {
                return fail(
                    2627,
                    format!("Cannot insert duplicate key in object '{name}'."),
                );
            }
        }
        self.last_identity = Value::Number(number);
        self.write(name, number, Some(row))
    }

    fn write(&mut self, name: &str, number: i64, values: Option<Vec<Value>>) -> Result<()> {
        let mut tables = self.database.tables.iter();
        match tables.position(|table| table.name.eq_ignore_ascii_case(name)) {
            Some(table) => self.database.write_row(self.session, table, number, values),
            // A table variable is not transactional.
            None => self.table_mut(name)?.set_row(number, values, None),
        }
        Ok(())
    }
}
