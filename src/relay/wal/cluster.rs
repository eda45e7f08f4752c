//! Recognises one cluster of brokers at different addresses (rule R17).
//!
//! An identity has a digest of the configured addresses. The stored state also says which
//! cluster that digest has led to.

use crate::config::PostgresSettings;
use crate::model::{ErrorChain, short_digest};
use crate::relay::gaps::wal::{Gaps, KnownCluster, Stored};
use crate::source::postgres::Server;

/// Returns a digest of the cluster and the routing, if the brokers identify themselves.
pub(super) async fn resolve_destination(config: &PostgresSettings) -> Option<u32> {
    let cluster = config.sink.cluster_id().await?;
    let signature = config.destination_signature_in(&cluster);
    Some(u32::from_be_bytes(short_digest(&signature)))
}

/// Returns whether the state lacks the cluster of this connector.
pub(super) fn is_unrecorded(stored: &Stored, config: &PostgresSettings) -> bool {
    let known = stored.gaps.cluster;
    known.is_none_or(|known| known.configured != config.identity().destination())
}

/// Records the connector's cluster. After a failure, the next stream tries again.
pub(super) async fn record(gaps: Gaps, config: PostgresSettings, server: Server) {
    if !gaps.store().can_store() {
        return;
    }
    let Some(resolved) = resolve_destination(&config).await else {
        return;
    };
    let cluster = KnownCluster {
        configured: config.identity().destination(),
        resolved,
    };

    let write = async {
        let source = &config.source;
        let database = gaps.servers().connect(source, Some(&server)).await?;
        let change = |stored: &mut Stored| stored.gaps.cluster = Some(cluster);
        gaps.store().update(&*database, change).await
    };
    if let Err(error) = write.await {
        tracing::debug!(error = %ErrorChain(&error), "Could not record the cluster.");
    }
}
