//! Stores a pause for all replicas of a connector, or finds out whether it has others.

use crate::config::{Connector, PollConfig, SourceSettings as _};
use crate::model::{ConnectorIdentity, PauseReach};
use crate::relay::{Failure, PolledOutboxes, store_log_pause, store_wal_pause};

/// Records that the connector is paused or resumed, if it has a store.
pub(crate) async fn store_pause(
    connector: &Connector,
    is_paused: bool,
) -> Result<PauseReach, Failure> {
    let polled = match connector {
        Connector::Postgres(config) => match config.polled() {
            Some(polled) => polled,
            None => return Box::pin(store_wal_pause(config, is_paused)).await,
        },
        Connector::SqlServer(config) => match config.polled() {
            Some(polled) => polled,
            None => return Box::pin(store_log_pause(config, is_paused)).await,
        },
        Connector::MySql(config) => match config.polled() {
            Some(polled) => polled,
            None => return Box::pin(store_log_pause(config, is_paused)).await,
        },
        Connector::Cosmos(config) => {
            PollConfig::new(&config.common, &config.polling, &config.source)
        }
    };

    // A polled table has no store, and no other replica can have been paused.
    if is_paused && count_instances(polled).await? > 1 {
        return Ok(PauseReach::MissesReplica);
    }
    Ok(PauseReach::OnlyReplica)
}

/// Counts the instances that poll the connector's tables or stand by for them, including this one.
async fn count_instances(config: PollConfig<'_>) -> Result<usize, Failure> {
    let outboxes = match Box::pin(PolledOutboxes::open(config)).await {
        // No instance can poll a table that is missing or unusable.
        Err(Failure::Unfit(_)) => return Ok(0),
        outboxes => outboxes?,
    };
    let ids = Vec::from_iter(outboxes.tables.iter().map(|table| table.relation().id));

    // A source may leave out the replicas of the identity that it is given.
    let nobody = ConnectorIdentity::new("", "", "", "");
    let own = config.identity();
    let mut peers = outboxes.session.peers(&nobody, &ids).await?;
    peers.retain(|peer| {
        let mut connector = peer.connector.iter();
        peer.tables.iter().any(|id| ids.contains(id))
            && connector.all(|connector| !own.compare(connector).is_another_connector())
    });
    Ok(peers.len())
}
