//! The part of a teardown's inventory that every polled database has.

use crate::config::PollConfig;
use crate::driver::command::CommandError;
use crate::driver::teardown::Inventory;
use crate::model::{ConnectorIdentity, TableName, quantity};
use crate::relay::{Failure, Guarantee, PolledOutboxes, TopicSearch, diagnose_polled_tables};

/// Adds the instances, the backlog and any exactly-once position. Returns the outbox tables.
pub(super) async fn survey(
    config: PollConfig<'_>,
    inventory: &mut Inventory,
) -> Result<Vec<TableName>, CommandError> {
    let named = config.source.origin().tables.named_outboxes();
    let mut tables = named.unwrap_or_default();
    match Box::pin(PolledOutboxes::open(config)).await {
        Ok(outboxes) => {
            add_instances(&outboxes, inventory).await;
            add_backlog(&outboxes, inventory).await;
            tables.extend(outboxes.tables.iter().map(|table| table.name().clone()));
        }
        // The table may have been dropped already.
        Err(Failure::Unfit(error)) => inventory.add_unknown_backlog(error),
        Err(error) => return Err(CommandError::failed(diagnose_polled_tables(&error, config))),
    }

    if let Some(guarantee) = Guarantee::for_polling(config) {
        let search = TopicSearch::for_guarantee(config.common, &guarantee);
        inventory.add_topics(Box::pin(search).await);
    }
    tables.sort_unstable();
    tables.dedup();
    Ok(tables)
}

async fn add_instances(outboxes: &PolledOutboxes, inventory: &mut Inventory) {
    let ids = Vec::from_iter(outboxes.tables.iter().map(|table| table.relation().id));
    // A source may leave out the replicas of the identity that it is given.
    let nobody = ConnectorIdentity::new("", "", "", "");
    match outboxes.session.peers(&nobody, &ids).await {
        Ok(peers) => {
            let mut peers = peers.iter();
            if let Some(peer) = peers.find(|peer| peer.tables.iter().any(|id| ids.contains(id))) {
                let place = &peer.location;
                inventory.add_use(format!(
                    "an instance polls the outbox ({place}); stop it first"
                ));
            }
        }
        Err(error) => inventory.add_use(format!("it is unknown whether an instance runs: {error}")),
    }
}

async fn add_backlog(outboxes: &PolledOutboxes, inventory: &mut Inventory) {
    if let Some(failure) = outboxes
        .findings
        .iter()
        .find(|finding| finding.is_failure())
    {
        inventory.add_unknown_backlog(&failure.what);
    }

    let mut pending = 0;
    for table in &outboxes.tables {
        match outboxes.session.backlog(table).await {
            Ok(backlog) => {
                pending += backlog.pending;
                if backlog.dead > 0 {
                    let rows = quantity(backlog.dead, "dead row", "dead rows");
                    inventory.add_loss(format!("{} has {rows}", table.name()));
                }
            }
            Err(error) => inventory.add_unknown_backlog(error),
        }
    }
    inventory.add_waiting(pending);
}
