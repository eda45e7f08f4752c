//! Former method names in `relay`.

use crate::config::{AnyConfig, Config, Polling, SqlServerConfig};
use crate::model::TopicName;
use crate::relay::ack::AckWindow;
use crate::relay::findings::{Finding, PreflightError};
use crate::relay::{
    Adoption, ChangeTableStatus, ChangesAdoption, PlannedTable, RelayError, Replay, Selection,
};
use crate::source;

impl AckWindow {
    alias!(const fn acknowledged_in_vain => acknowledged_unconfirmed(self: &Self) -> u64);
}

impl Adoption {
    alias!(async fn look => inspect(config: &Config) -> Result<Adoption, RelayError>);
}

impl ChangesAdoption {
    alias!(async fn look => inspect(config: &SqlServerConfig) -> Result<ChangesAdoption, RelayError>);
}

impl ChangeTableStatus {
    alias!(async fn look => query(config: &SqlServerConfig) -> Result<ChangeTableStatus, RelayError>);
}

impl PlannedTable {
    alias!(async fn look => inspect(database: &source::postgres::Database, config: &Config, polling: &Polling) -> Result<Result<Vec<PlannedTable>, String>, RelayError>);
}

impl Replay {
    alias!(async fn of => new(config: &AnyConfig, query: &Selection, to_topic: Option<&TopicName>) -> Result<Replay, RelayError>);
}

impl PreflightError {
    alias!(fn of => from_findings(findings: &[Finding]) -> Option<PreflightError>);
}
