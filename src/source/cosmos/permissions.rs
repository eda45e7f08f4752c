//! Finds out whether the credentials permit writes, without writing anything.
//!
//! The server authorises a request before it looks at the document. A write that cannot succeed
//! therefore fails in one way if it is permitted, and in another if it is not.

use serde_json::{Value, json};

use super::key::PartitionKey;
use super::lease_document::LeaseDocument;
use super::{Container, CosmosError, Database, PatchOperation};
use crate::model::advice;
use crate::model::finding::Finding;

impl Database {
    /// Checks the permissions to mark events and to hold the lease.
    pub(super) async fn check_write_permissions(&self) -> Finding {
        let options = self.source();
        let events = &options.container;
        let leases = options
            .client
            .lease_container
            .clone()
            .unwrap_or(events.clone());
        let (_, key) = self.settings().key.build_document("outboxd-check");
        let lease = self.lease().document();
        let probes = async {
            let mark = probe_patch(self.container(), &key).await;
            mark.map_err(|error| ("mark events", events, error))?;
            let hold = probe_lease(lease).await;
            hold.map_err(|error| ("write the lease", &leases, error))
        };
        let Err((action, container, error)) = probes.await else {
            return Finding::ok("The credentials permit marking events and writing the lease.");
        };
        let action = format!("{action} in container {}/{container}", options.database);
        match error {
            // A read-only key is rejected like a wrong one, but reads have succeeded.
            CosmosError::Login { said } | CosmosError::Forbidden { said, .. } => Finding::error(
                format!("The credentials can read, but cannot {action}: {said}"),
                advice(
                    "use a read-write account key, or give the identity the Cosmos DB Built-in Data Contributor role on the container",
                ),
            ),
            error => Finding::unknown(
                format!("It is unknown whether the credentials can {action}: {error}."),
                advice("fix the cause, and run outboxd check again"),
            ),
        }
    }
}

/// Patches a document that does not exist.
async fn probe_patch(container: &Container, key: &PartitionKey) -> Result<(), CosmosError> {
    let id = format!("outboxd-check-{}", uuid::Uuid::new_v4());
    let etag = format!("\"{}\"", uuid::Uuid::nil());
    let changes = [PatchOperation("outboxdCheck", json!(true))];
    container.patch(&id, key, &etag, &changes).await.map(drop)
}

/// Patches a missing document next to the lease, and creates one that lacks the required ID.
async fn probe_lease(lease: &LeaseDocument) -> Result<(), CosmosError> {
    probe_patch(&lease.container, &lease.key).await?;
    let mut content = lease.content("");
    content.remove("id");
    let content = Value::Object(content);
    match lease.container.create(&lease.key, &content).await {
        Ok(_) | Err(CosmosError::Refused { status: 400, .. }) => Ok(()),
        // The permission to create is not needed while the lease exists.
        Err(CosmosError::Forbidden { .. }) if lease.read().await?.is_some() => Ok(()),
        Err(error) => Err(error),
    }
}
