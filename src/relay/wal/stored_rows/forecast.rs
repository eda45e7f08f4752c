//! What the snapshot of a first start will need from the server, and whether it can keep the order.

use super::method::{ReadMethod, SpaceLimit};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{advice, format_size, quantity};
use crate::relay::wal::row_order::{RowOrder, creation_time, describe_lack_of_order};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::OutboxFacts;

/// Returns the findings for a snapshot of these outboxes, all of which have rows.
pub(crate) async fn check_existing_rows(
    database: &Database,
    config: &PostgresSettings,
    outboxes: &[&OutboxFacts],
) -> Result<Vec<Finding>, SourceError> {
    if outboxes.is_empty() {
        return Ok(Vec::new());
    }
    let ids = Vec::from_iter(outboxes.iter().map(|outbox| outbox.table.id));
    let size = database.stored_size(&ids).await?;
    let (method, bytes) = (SpaceLimit::default().choose(size), size.bytes);

    let mut facts = database.order_facts(&ids).await?;
    let configured = &config.source.snapshot_order;
    let mut unordered = Vec::new();
    for outbox in outboxes {
        let facts = facts.remove(&outbox.table.id).unwrap_or_default();
        let time = creation_time(config, outbox);
        let order = RowOrder::choose(configured, &facts, time.as_deref());
        unordered.extend((!order.is_recorded).then_some(&outbox.table.name));
    }

    let tables = quantity(ids.len(), "table", "tables");
    let rows = format!("{} in {tables}", format_size(bytes));
    // The sort and the copy exist side by side.
    let space = format_size(2 * bytes);
    let need = match method {
        ReadMethod::Held => Finding::ok(format!(
            "The snapshot has the server sort and hold {rows}, which needs up to about {space} of temporary space. \
             If the server refuses that, the rows are read in one transaction."
        )),
        ReadMethod::OneTransaction => Finding::warning(
            format!(
                "The snapshot reads {rows} in one transaction, which delays vacuum and the outbox's migrations while \
                 it runs. Unless an index has the rows' order, sorting needs about 100 bytes of temporary space per row."
            ),
            advice(
                "make sure that the server's disk has that space, and run no migration of the outbox until the \
                 snapshot is complete",
            ),
        ),
    };

    let lack = describe_lack_of_order(config, unordered);
    Ok([need].into_iter().chain(lack).collect())
}
