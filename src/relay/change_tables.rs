//! SQL Server's change tables as a connector's source, and the commands that report on them in the
//! server's own terms.
//!
//! Delivery and the other commands are in `changes`, which serves every change log.

mod adopt;
mod status;

use std::sync::Arc;

pub(crate) use adopt::ChangesAdoption;
pub(crate) use status::ChangeTableStatus;

use super::changes::{ChangeConfig, ChangePreflight};
use super::error::Failure;
use crate::config::{FirstChange, Settings, SqlServerSettings};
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
async fn inspect(
    config: &SqlServerSettings,
) -> Result<(ChangeTableSession, ChangePreflight<'_>), Failure> {
    let source = config.change_tables();
    let mut session = ChangeTableSession::connect(source.clone()).await?;
    let preflight = ChangePreflight::run(config, &source, &mut session).await?;
    Ok((session, preflight))
}
