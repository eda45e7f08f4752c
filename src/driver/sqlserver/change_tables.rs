//! SQL Server's change tables as a connector's source.

use std::sync::Arc;

use crate::config::{FirstChange, Settings, SqlServerSettings};
use crate::relay::Failure;
use crate::relay::changes::{ChangeConfig, ChangePreflight};
use crate::source::changes::ChangeSource;
use crate::source::sqlserver::{ChangeTableSession, ChangeTableSource};

impl ChangeConfig for SqlServerSettings {
    fn settings(&self) -> &Settings {
        self
    }

    fn change_source(&self) -> Arc<dyn ChangeSource> {
        Arc::new(self.change_tables())
    }
}

impl SqlServerSettings {
    fn change_tables(&self) -> ChangeTableSource {
        ChangeTableSource {
            options: self.source.options.clone(),
            connector: self.name.clone(),
            identity: self.identity_with(&self.source.options.tables, ""),
            position_table: self.capture.kept_in.clone(),
            may_use_topic: !self.is_set("outboxd.position.table")
                && self.sink.capabilities().stores_records,
            starts_at_oldest: self.capture.first == FirstChange::Oldest,
            poll_interval: self.capture.pause,
        }
    }
}

/// Connects and runs the checks, without changing anything.
pub(super) async fn inspect(
    config: &SqlServerSettings,
) -> Result<(ChangeTableSession, ChangePreflight<'_>), Failure> {
    let source = config.change_tables();
    let mut session = ChangeTableSession::connect(source.clone()).await?;
    let preflight = ChangePreflight::run(config, &source, &mut session).await?;
    Ok((session, preflight))
}
