//! The objects of SQL Server's setup scripts, which a teardown only lists.

use crate::config::SqlServerSettings;
use crate::driver::teardown::Inventory;
use crate::source::sqlserver::{SqlServerLogin, SqlServerOptions, bracketed, literal, quoted};

pub(super) fn keep_capture(config: &SqlServerSettings, inventory: &mut Inventory) {
    let positions = &config.capture.kept_in;
    inventory.keep(
        format!("position table {positions}, if it exists"),
        "other connectors may use it. If it is empty:",
        Some(format!("DROP TABLE IF EXISTS {};", quoted(positions))),
    );

    for table in config.source.tables.named_outboxes().unwrap_or_default() {
        inventory.keep(
            format!("the change tables of {table}"),
            "Debezium or others may read them. If nothing does:",
            Some(format!(
                "EXEC sys.sp_cdc_disable_table @source_schema = {}, @source_name = {}, @capture_instance = N'all';",
                literal(&table.schema),
                literal(&table.name)
            )),
        );
    }
    inventory.keep(
        "change data capture for the database, and the server's max text repl size",
        "other tables may need them",
        None,
    );
}

pub(super) fn keep_user(options: &SqlServerOptions, inventory: &mut Inventory) {
    let sql = match &options.login {
        SqlServerLogin::Password { user, .. } => Some(format!("DROP USER {};", bracketed(user))),
        SqlServerLogin::Tokens(_) => None,
    };
    inventory.keep(
        "the connector's user and its privileges",
        "the application or another connector may log in with it. If none does, drop it:",
        sql,
    );
}
