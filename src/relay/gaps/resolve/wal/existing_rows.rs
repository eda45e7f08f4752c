//! Compares the rows that exist before a first stream with the topics.

use std::time::Duration;

use super::audit::audit_within_limits;
use crate::config::PostgresSettings;
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::relay::gaps::resolve::audit::GapAudit;
use crate::relay::gaps::resolve::resolver::AUDIT_LOCK;
use crate::source::postgres::{Database, SourceOptions};

/// The time for which one statement may search the slot or a table.
const SEARCH_TIME: Duration = Duration::from_secs(10);

pub(super) async fn connect_for_search(source: &SourceOptions) -> Result<Database, Failure> {
    let database = Database::connect(source).await?;
    database.limit_statements(SEARCH_TIME).await?;
    Ok(database)
}

/// Returns `None` if automatic audits are disabled, or if the destination cannot be read back.
pub(super) async fn audit_rows(
    config: &PostgresSettings,
    database: Database,
) -> Result<Option<GapAudit>, Failure> {
    let now = database.observe(&config.source, &[]).await?;
    drop(database);

    // Of a large table, the audit prefers the rows just before `until_xid`.
    let first_xid = now.slot.and_then(|slot| slot.catalog_xmin);
    let snapshot_rows = Gap {
        system: now.reads.system,
        until_xid: first_xid.unwrap_or(now.next_xid).0,
        snapshot_xid: Some(now.next_xid.0),
        has_only_new_tables: true,
        ..Gap::default()
    };
    let _lock = AUDIT_LOCK.lock().await;
    audit_within_limits(config, &snapshot_rows).await
}
