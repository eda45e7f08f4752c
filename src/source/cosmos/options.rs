//! Cosmos DB source options.

use super::{CosmosCredentials, EventTracker};
use crate::model::{Renewal, TableSelection};

/// Connection and polling options for a Cosmos DB container.
#[derive(Debug, Clone)]
pub struct CosmosOptions {
    /// The account endpoint (`azure.cosmos.account.endpoint`).
    pub endpoint: String,
    /// The credentials (`azure.cosmos.account.key`, `azure.cosmos.auth.type`).
    pub login: CosmosCredentials,
    /// Reloads the credentials, because keys can be rotated while outboxd is running.
    pub renewal: Option<Renewal<CosmosCredentials>>,
    /// The database (`azure.cosmos.source.database.name`).
    pub database: String,
    /// The container that stores the events (`azure.cosmos.source.containers.includedList`).
    pub container: String,
    /// The properties that are sent or used for routing.
    pub columns: Vec<String>,
    /// The container as a table selection, because routing identifies sources by table.
    pub tables: TableSelection,
    /// Options for event handling.
    pub outbox: OutboxOptions,
    /// In-flight events, shared by all connections in the process.
    pub memory: EventTracker,
    /// How the connector uses its account.
    pub(crate) client: super::ClientOptions,
}

/// The property names of an event document. Names in Cosmos DB are case-sensitive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PropertyNames {
    /// The property that distinguishes events from other documents; see [`PropertyNames::events`].
    pub kind: String,
    /// The value of [`PropertyNames::kind`] that identifies an event.
    pub events: String,
    /// The boolean property that marks an event as published.
    pub published: String,
    /// The property that stores the publication time.
    pub published_at: String,
    /// The property that stores the creation time.
    pub created: String,
    /// The property that counts failed attempts. Created on the first failure.
    pub attempts: String,
    /// The property that stores the last error. Created on the first failure.
    pub error: String,
}

/// Uses the most common property names.
impl Default for PropertyNames {
    fn default() -> Self {
        let name = str::to_owned;
        Self {
            kind: name("Type"),
            events: name("OutboxEvent"),
            published: name("Published"),
            published_at: name("PublishedAt"),
            created: name("CreatedAt"),
            attempts: name("Attempts"),
            error: name("LastError"),
        }
    }
}

/// Options for handling the events of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxOptions {
    /// The property names.
    pub names: PropertyNames,
    /// The retention period for published events, in seconds. `None` keeps them indefinitely.
    pub keep: Option<u32>,
    /// The number of failed attempts after which an event is dead.
    pub max_attempts: i32,
    /// Whether a dead event blocks later events with the same key.
    pub holds: bool,
}

impl Default for OutboxOptions {
    fn default() -> Self {
        Self {
            names: PropertyNames::default(),
            keep: None,
            max_attempts: 10,
            holds: true,
        }
    }
}
