//! The document that stores a lease.

use std::time::Duration;

use serde_json::{Map, Value, json};

use super::key::{KeyPaths, PartitionKey};
use super::{Container, CosmosError, FetchedDocument, PatchOperation, PatchOutcome};

/// The lease expires if it is not renewed within this time.
pub(crate) const LEASE_DURATION: Duration = Duration::from_secs(30);

/// The address and format of a lease document.
#[derive(Clone)]
pub(super) struct LeaseDocument {
    pub(super) container: Container,
    pub(super) key: PartitionKey,
    id: String,
    /// The properties other than the holder.
    properties: Map<String, Value>,
    holder_property: String,
}

/// A lease as it was read.
pub(super) struct StoredLease {
    pub(super) etag: String,
    /// The holder, or `None` if the lease has expired or was released.
    pub(super) holder: Option<String>,
}

/// A lease document that exists.
pub(crate) enum FoundLease {
    Free(Box<FreeLease>),
    /// Its holder runs, or was killed so recently that the lease has not expired.
    Held {
        id: String,
    },
}

/// A lease document that no instance held when it was read.
pub(crate) struct FreeLease {
    document: LeaseDocument,
    etag: String,
}

impl FreeLease {
    pub(crate) fn id(&self) -> &str {
        &self.document.id
    }

    /// Deletes the document, unless an instance has acquired the lease since.
    pub(crate) async fn delete(self) -> Result<(), CosmosError> {
        let LeaseDocument {
            container, key, id, ..
        } = &self.document;
        if container.delete(id, key, &self.etag).await? {
            return Ok(());
        }
        let reason = "an instance has just acquired the lease";
        Err(CosmosError::Unusable(reason.to_owned()))
    }
}

impl LeaseDocument {
    /// Describes the lease with this name. It has a logical partition of its own.
    pub(super) fn new(container: &Container, paths: &KeyPaths, name: &str) -> Self {
        let id = format!("outboxd-lease-{}", name.replace(['/', '\\', '?', '#'], "-"));
        let (mut properties, key) = paths.build_document(&id);
        properties.insert("id".to_owned(), json!(id));
        // A property that belongs to the partition key must keep its value.
        properties.entry("Type").or_insert(json!("OutboxdLease"));
        let mut holder_property = "Holder".to_owned();
        while properties.contains_key(&holder_property) {
            holder_property.insert_str(0, "Lease");
        }
        Self {
            // A renewal that waited behind a backlog would come too late.
            container: container.exempt_from_limits(),
            key,
            id,
            properties,
            holder_property,
        }
    }

    /// Returns the content of a new lease.
    pub(super) fn content(&self, holder: &str) -> Map<String, Value> {
        let mut content = self.properties.clone();
        content.insert(self.holder_property.clone(), json!(holder));
        content
    }

    /// Creates the lease and returns its ETag, or `None` if it exists.
    pub(super) async fn create(&self, holder: &str) -> Result<Option<String>, CosmosError> {
        let content = Value::Object(self.content(holder));
        self.container.create(&self.key, &content).await
    }

    /// Reads the lease, or returns `None` if it does not exist.
    pub(super) async fn read(&self) -> Result<Option<StoredLease>, CosmosError> {
        let document = self.container.read(&self.id, &self.key).await?;
        Ok(document.map(|document| self.parse(&document)))
    }

    /// Returns the instance that holds the lease, if any.
    pub(super) async fn holder(&self) -> Result<Option<String>, CosmosError> {
        Ok(self.read().await?.and_then(|lease| lease.holder))
    }

    /// Returns the lease if it exists.
    pub(super) async fn find(&self) -> Result<Option<FoundLease>, CosmosError> {
        Ok(self.read().await?.map(|lease| match lease.holder {
            Some(_) => FoundLease::Held {
                id: self.id.clone(),
            },
            None => FoundLease::Free(Box::new(FreeLease {
                document: self.clone(),
                etag: lease.etag,
            })),
        }))
    }

    /// Expiry uses the server's clock: `_ts` records the holder's last write.
    fn parse(&self, FetchedDocument { document, asked }: &FetchedDocument) -> StoredLease {
        let text = |name: &str| document.get(name).and_then(Value::as_str);
        let modified_at = document.get("_ts").and_then(Value::as_i64);
        let is_expired =
            modified_at.is_none_or(|at| asked - at > LEASE_DURATION.as_secs().cast_signed());
        let holder = text(&self.holder_property).filter(|it| !it.is_empty() && !is_expired);
        StoredLease {
            etag: text("_etag").unwrap_or_default().to_owned(),
            holder: holder.map(str::to_owned),
        }
    }

    /// Sets the holder if the ETag still matches, and returns the new ETag.
    pub(super) async fn set_holder(
        &self,
        etag: &str,
        holder: &str,
    ) -> Result<Option<String>, CosmosError> {
        let changes = [PatchOperation(&self.holder_property, json!(holder))];
        let outcome = self.container.patch(&self.id, &self.key, etag, &changes);
        Ok(match outcome.await? {
            PatchOutcome::Done(etag) => Some(etag),
            // Also occurs when an earlier attempt succeeded but its response was lost.
            PatchOutcome::Changed => {
                let lease = self.read().await?;
                let lease = lease.filter(|lease| lease.holder.as_deref() == Some(holder));
                lease.map(|lease| lease.etag)
            }
            PatchOutcome::Gone | PatchOutcome::TooLarge => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::cosmos::{Account, CosmosCredentials};

    fn lease(paths: &KeyPaths) -> LeaseDocument {
        let credentials = CosmosCredentials::Key("a2V5".into());
        let account = Account::new("http://localhost", &credentials).unwrap();
        LeaseDocument::new(&Container::new(account, "shop", "orders"), paths, "Event")
    }

    #[test]
    fn format_is_that_of_earlier_releases() {
        let id = "outboxd-lease-Event";
        assert_eq!(
            json!(lease(&KeyPaths::new(["/OrderId"])).content("a")),
            json!({"id": id, "OrderId": id, "Type": "OutboxdLease", "Holder": "a"})
        );
    }

    #[test]
    fn content_matches_partition_key_for_any_paths() {
        for paths in [
            &["/Type"][..],
            &["/Type/name"],
            &["/id"],
            &["/Holder"],
            &["/Holder/id", "/LeaseHolder", "/Type"],
        ] {
            let key_paths = KeyPaths::new(paths.iter().copied());
            let lease = lease(&key_paths);
            let content = json!(lease.content("a"));
            assert!(key_paths.extract(&content) == lease.key, "{paths:?}");
            assert_eq!(content[&lease.holder_property], "a");
        }
    }
}
