//! The objects of MySQL's setup script, which a teardown only lists.

use crate::config::MySqlSettings;
use crate::driver::teardown::Inventory;
use crate::source::mysql::connection::{Connection, quote_table};

pub(super) async fn keep_objects(config: &MySqlSettings, inventory: &mut Inventory) {
    if let Some(table) = &config.capture.position_table {
        inventory.keep(
            format!("position table {table}"),
            "other connectors may use it. If it is empty:",
            Some(format!("DROP TABLE IF EXISTS {};", quote_table(table))),
        );
    }

    let account = async {
        let connection = Connection::open(&config.source.options).await?;
        connection.current_account().await
    };
    let account = Box::pin(account).await.ok();
    inventory.keep(
        format!("account {} and its privileges", config.source.user),
        "the application or another connector may log in with it. If none does, drop it:",
        account.map(|account| format!("DROP USER {account};")),
    );
}
