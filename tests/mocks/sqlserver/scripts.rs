//! Runs an administrator's scripts, such as the output of `outboxd setup`.
//!
//! Statements that the interpreter does not know are recognised by their text.

use std::collections::BTreeMap;

use super::pattern::{match_pattern, normalize_sql};
use super::permissions::securable;
use super::wire::{ResultSet, SqlError};
use super::{DatabaseState, application, protection, sql};

const IF_CDC_IS_DISABLED: &str =
    "IF NOT EXISTS (SELECT * FROM sys.databases WHERE name = DB_NAME() AND is_cdc_enabled = 1) {}";
const IF_NOT_CAPTURED: &str = "IF NOT EXISTS (SELECT * FROM sys.tables WHERE object_id = OBJECT_ID(N'{}') AND is_tracked_by_cdc = 1) {}";
const IF_NOT_AZURE: &str = "IF CAST(SERVERPROPERTY('EngineEdition') AS int) <> 5 {}";
const ENABLE_TABLE: &str = "EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N'{}', @role_name = NULL, @supports_net_changes = 0";
const LIST_GRANTS: &str = "SELECT @grants += N'GRANT SELECT ON cdc.' + QUOTENAME(capture_instance + N'_CT') + N' TO {} ' FROM cdc.change_tables WHERE source_object_id = OBJECT_ID(N'{}')";

/// The alias types and their uses.
#[derive(Default)]
pub struct AliasTypes {
    base_types: BTreeMap<String, String>,
    /// The alias type of each table and column that has one.
    pub(super) columns: BTreeMap<(String, String), String>,
}

struct Script<'d> {
    state: &'d mut DatabaseState,
    session: u64,
    /// The value of `@grants`.
    grants: String,
}

/// Splits a batch at each semicolon that is not in a string.
fn split_statements(batch: &str) -> impl Iterator<Item = &str> {
    let mut is_in_string = false;
    let statements = batch.split(move |character| {
        is_in_string ^= character == '\'';
        character == ';' && !is_in_string
    });
    statements.map(str::trim).filter(|it| !it.is_empty())
}

pub(super) fn execute(
    state: &mut DatabaseState,
    session: u64,
    batch: &str,
) -> Result<Vec<ResultSet>, SqlError> {
    let normalized = normalize_sql(batch);
    if let Some(result) = application::execute(state, &normalized) {
        return result;
    }
    // The position table is part of the CDC state, which the interpreter does not know.
    if !batch.contains("outboxd_position") && sql::can_parse(batch) {
        return sql::execute(state, session, batch, &[]);
    }
    let mut script = Script {
        state,
        session,
        grants: String::new(),
    };
    let results = split_statements(&normalized).map(|statement| script.run(statement));
    Ok(results.collect::<Result<Vec<_>, _>>()?.concat())
}

impl Script<'_> {
    fn run(&mut self, statement: &str) -> Result<Vec<ResultSet>, SqlError> {
        let rest = self.run_known(statement);
        let statement = rest.as_deref().unwrap_or(statement);
        application::execute(self.state, statement)
            .unwrap_or_else(|| sql::execute(self.state, self.session, statement, &[]))
    }

    fn find_table(&self, name: &str) -> Option<usize> {
        let mut tables = self.state.tables.iter();
        tables.position(|table| securable(&table.name) == securable(name))
    }

    /// Runs a statement that is recognised by its text. Returns the SQL that it executes in turn.
    fn run_known(&mut self, statement: &str) -> Option<String> {
        let parts = |pattern| match_pattern(pattern, statement);
        if let Some(it) = parts(IF_CDC_IS_DISABLED).or_else(|| parts(IF_NOT_AZURE)) {
            return self.run_known(it[0]);
        } else if let Some(it) = parts(IF_NOT_CAPTURED) {
            if self
                .state
                .cdc
                .instance_names(self.find_table(it[0])?)
                .is_empty()
            {
                return self.run_known(it[1]);
            }
        } else if statement == "EXEC sys.sp_cdc_enable_db" {
            self.state.cdc.is_enabled = true;
        } else if let Some(it) = parts(ENABLE_TABLE) {
            let table = self.find_table(it[0])?;
            let name = format!("dbo_{}", it[0]);
            self.state
                .cdc
                .add_instance(&self.state.tables, table, name, self.state.utc_offset);
        } else if statement.contains("EXEC sp_configure ") || statement == "RECONFIGURE" {
            self.state.cdc.max_text_repl_size = None;
        } else if parts("{}CREATE TABLE [dbo].[outboxd_position] ({})").is_some() {
            self.state.cdc.positions.get_or_insert_default();
        } else if let Some(it) = parts(LIST_GRANTS) {
            for name in self.state.cdc.instance_names(self.find_table(it[1])?) {
                self.grants += &format!("GRANT SELECT ON cdc.[{name}_CT] TO {} ", it[0]);
            }
        } else if statement == "EXEC (@grants)" {
            return Some(self.grants.clone());
        } else if let Some(it) = parts("CREATE LOGIN [{}] WITH PASSWORD = N'{}'") {
            // Each login is used in only one database.
            let users = &mut self.state.permissions.users;
            users.insert(it[0].to_owned(), it[1].to_owned());
        } else if let Some(it) = parts("CREATE USER [{}] FOR LOGIN [{}]") {
            self.state.permissions.users.get(it[1])?;
        } else if let Some(it) =
            parts("DROP USER IF EXISTS [{}]").or_else(|| parts("DROP LOGIN [{}]"))
        {
            self.state.permissions.users.remove(it[0]);
        } else if let Some(it) = parts("CREATE TYPE {} FROM {}") {
            let base_types = &mut self.state.alias_types.base_types;
            base_types.insert(it[0].to_owned(), it[1].to_owned());
        } else if let Some(it) = parts("ALTER TABLE {} ALTER COLUMN {} {} NOT NULL") {
            let types = &mut self.state.alias_types;
            let statement = statement.replace(it[2], types.base_types.get(it[2])?);
            let column = (securable(it[0]), it[1].to_owned());
            types.columns.insert(column, securable(it[2]));
            return Some(statement);
        } else {
            protection::alter(self.state, statement)?;
        }
        Some(String::new())
    }
}
