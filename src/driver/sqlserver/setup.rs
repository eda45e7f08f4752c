//! Idempotent setup scripts for SQL Server outboxes.

use crate::config::SqlServerSettings;
use crate::driver::Output;
use crate::driver::setup::{check_new_table, sql_comment};
use crate::model::{StateOptions, TableName};
use crate::source::poll::Mapped;
use crate::source::poll::{Keep, QueueOptions};
use crate::source::sqlserver::{
    Database, SqlServerLogin, SqlServerOptions, bracketed, literal, quoted,
};

const MESSAGES_SQL: &str = include_str!("../../../sql/sqlserver/outbox-messages.sql");
const CDC_SQL: &str = include_str!("../../../sql/sqlserver/cdc.sql");
/// The table name used in the script templates.
const TEMPLATE_TABLE: &str = "dbo.OutboxMessages";
const TEMPLATE_TABLE_ARGS: &str = "@source_schema = N'dbo', @source_name = N'OutboxMessages'";
const TEMPLATE_POSITION_TABLE: &str = "dbo.outboxd_position";

/// Returns whether the polling script creates missing tables. A mapping describes a table that
/// exists, and the template's index may not fit it.
fn creates_tables(options: &Mapped<SqlServerOptions>) -> bool {
    let mapping = &options.mapping;
    mapping.states.is_none()
        && mapping.due.is_none()
        && mapping.identity.is_empty()
        && mapping.order_by.is_empty()
}

/// Warns if the polling script would create a table next to one with nearly the same name.
pub(super) async fn warn_of_misspelt_tables(
    options: &Mapped<SqlServerOptions>,
    output: &dyn Output,
) {
    if !creates_tables(options) {
        return;
    }
    let list = async { Database::connect(options).await?.user_tables().await };
    // The user may not exist yet, and sees only the tables on which it has a privilege.
    let tables = Box::pin(list).await.into_iter().flatten();
    let existing: Vec<TableName> = tables.map(|(_, name)| name).collect();
    if existing.is_empty() {
        output.line(
            &"-- No table is visible to outboxd yet. Check the names below: a missing table is created empty.",
        );
    }
    for table in resolve_tables(options) {
        let is_same = |other: &TableName| quoted(other).eq_ignore_ascii_case(&quoted(&table));
        if !existing.iter().any(is_same)
            && let Some(problem) = check_new_table(&table, "table.include.list", &existing)
        {
            output.notice(&format_args!("warning: {problem}"));
        }
    }
}

/// Writes the setup script for polled tables.
pub(super) fn write_polling_script(
    options: &Mapped<SqlServerOptions>,
    queue: &QueueOptions,
    output: &dyn Output,
) {
    output.line(&sql_comment(&format!(
        "Setup for database {}. Run this script in the query editor, SSMS or sqlcmd -I. Existing tables are \
         not altered;\nrun outboxd check to see which changes they need.",
        options.database
    )));
    let tables = resolve_tables(options);
    let mapping = &options.mapping;
    for table in tables.iter().filter(|_| creates_tables(options)) {
        let names = [(TEMPLATE_TABLE, quoted(table))];
        output.line(&format_args!("\n{}", substitute(MESSAGES_SQL, &names)));
    }
    let user = write_user(options, output);
    let mut privileges = match &mapping.states {
        Some(states) => mapped_privileges(states, queue),
        None => vec!["SELECT, UPDATE".to_owned()],
    };
    privileges.extend((queue.keep != Keep::Forever).then(|| "DELETE".to_owned()));
    for table in &tables {
        output.line(&format_args!(
            "GRANT {} ON {} TO {user};",
            privileges.join(", "),
            quoted(table)
        ));
    }
    output.line(&format_args!(
        "-- Shows the definitions of objects, but no data. Without it, outboxd cannot see row-level security policies,\n\
         -- index filters or column defaults.\nGRANT VIEW DEFINITION TO {user};"
    ));
}

/// Returns the privileges that the configured row states require.
fn mapped_privileges(states: &StateOptions, queue: &QueueOptions) -> Vec<String> {
    let transitions = [
        &states.on_delivered,
        &states.on_failure,
        &states.on_dead,
        &states.on_retry,
    ];
    let assignments = transitions
        .into_iter()
        .skip(usize::from(queue.keep == Keep::NotAtAll))
        .flatten();
    let columns = assignments.map(|assignment| assignment.column.to_string());
    let mut columns: Vec<String> = columns
        .chain(queue.columns.error.clone())
        .map(|name| bracketed(&name))
        .collect();
    columns.sort_by_key(|name| name.to_lowercase());
    columns.dedup_by_key(|name| name.to_lowercase());
    let mut privileges = vec!["SELECT".to_owned()];
    privileges.extend((!columns.is_empty()).then(|| format!("UPDATE ({})", columns.join(", "))));
    privileges
}

/// Writes the setup script for change data capture.
pub(super) fn write_cdc_script(config: &SqlServerSettings, output: &dyn Output) {
    let options = &config.source;
    let user = write_user(options, output);
    let tables = resolve_tables(options);
    for section in CDC_SQL.split("\n\n") {
        // Repeat table-specific sections for each table.
        let count = if section.contains(TEMPLATE_TABLE) {
            tables.len()
        } else {
            1
        };
        for table in tables.iter().take(count) {
            let table_args = format!(
                "@source_schema = {}, @source_name = {}",
                literal(&table.schema),
                literal(&table.name)
            );
            let names = [
                (TEMPLATE_TABLE, quoted(table)),
                (TEMPLATE_TABLE_ARGS, table_args),
                (TEMPLATE_POSITION_TABLE, quoted(&config.capture.kept_in)),
                ("TO outboxd", format!("TO {user}")),
                ("USER outboxd", format!("USER {user}")),
                ("LOGIN outboxd", format!("LOGIN {user}")),
            ];
            output.line(&format_args!("\n{}", substitute(section, &names)));
        }
    }
}

fn resolve_tables(options: &SqlServerOptions) -> Vec<TableName> {
    let mut tables = options.tables.named_outboxes().unwrap_or_default();
    if tables.is_empty() {
        tables.extend(
            TEMPLATE_TABLE
                .split_once('.')
                .map(|(schema, name)| TableName {
                    schema: schema.to_owned(),
                    name: name.to_owned(),
                }),
        );
    }
    tables
}

/// Replaces names in a template. A replacement cannot end the string literal or comment that it is
/// in, and is not searched again.
fn substitute(template: &str, names: &[(&str, String)]) -> String {
    let (mut script, mut rest) = (String::new(), template);
    let (mut is_in_string, mut is_in_comment) = (false, false);
    while let Some(character) = rest.chars().next() {
        let mut matches = names.iter();
        if let Some((after, name)) =
            matches.find_map(|(old, new)| Some((rest.strip_prefix(old)?, new)))
        {
            script.push_str(&match (is_in_comment, is_in_string) {
                (true, _) => name.replace(['\r', '\n'], " "),
                (false, true) => name.replace('\'', "''"),
                (false, false) => name.clone(),
            });
            rest = after;
            continue;
        }
        match character {
            '\n' => is_in_comment = false,
            '\'' if !is_in_comment => is_in_string = !is_in_string,
            '-' if !is_in_string && rest.starts_with("--") => is_in_comment = true,
            _ => {}
        }
        script.push(character);
        rest = rest.strip_prefix(character).unwrap_or_default();
    }
    script
}

/// Writes the alternative statements that create the database user, and returns its quoted name.
fn write_user(options: &SqlServerOptions, output: &dyn Output) -> String {
    let user = match &options.login {
        SqlServerLogin::Password { user, .. } => bracketed(user),
        SqlServerLogin::Tokens(_) => "[name of the identity]".to_owned(),
    };
    output
        .line(&"-- Create the outboxd user with one of these statements, using your own password:");
    for (platform, statement) in [
        (
            "Azure SQL",
            format!("CREATE USER {user} WITH PASSWORD = N'...';"),
        ),
        (
            "Azure SQL, with Microsoft Entra",
            format!("CREATE USER {user} FROM EXTERNAL PROVIDER;"),
        ),
        (
            "SQL Server",
            format!(
                "CREATE LOGIN {user} WITH PASSWORD = N'...'; CREATE USER {user} FOR LOGIN {user};"
            ),
        ),
    ] {
        output.line(&sql_comment(&format!("  {platform}: {statement}")));
    }
    user
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_stays_within_its_literal_or_comment() {
        let names = [("dbo.T", "[o'\ndbo.T]".to_owned())];
        assert_eq!(
            substitute("-- it's dbo.T\nEXEC (N'-- dbo.T') dbo.T", &names),
            "-- it's [o' dbo.T]\nEXEC (N'-- [o''\ndbo.T]') [o'\ndbo.T]"
        );
    }
}
