//! The commands that report on SQL Server's change tables in the server's own terms.
//!
//! Delivery and the other commands are in `changes`, which serves every change log.

mod adopt;
mod status;

pub use adopt::{ChangeOffset, ChangesAdoption};
pub use status::ChangeTableStatus;

use super::changes::Preflight;
use super::error::Failure;
use crate::config::SqlServerSettings;
use crate::source::changes::ChangeSource;
use crate::source::sqlserver::ChangeTableSession;

/// Connects and runs the checks, without changing anything.
async fn inspect(
    config: &SqlServerSettings,
) -> Result<(ChangeTableSession, Preflight<'_>), Failure> {
    let source = config.change_tables();
    let mut session = ChangeTableSession::connect(source.clone()).await?;
    let preflight = Preflight::run(config, source.origin(), &mut session, "").await?;
    Ok((session, preflight))
}
