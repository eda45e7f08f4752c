//! Presents a Cosmos DB container as a polled table.

use std::collections::HashSet;

use serde_json::Value;

use super::conformity::ConformityWatch;
use super::exclusions::Exclusions;
use super::expiry::ExpiryWarnings;
use super::lease::AutoRenewedLease;
use super::lease_document::{FoundLease, LeaseDocument};
use super::throughput::ThroughputLimit;
use super::{
    Account, BacklogStats, CREATED_AT_COLUMN, ClientOptions, Container, CosmosError, CosmosOptions,
    EventDocument, KeyPaths, Lease, Outbox,
};
use crate::model::{Column, ColumnFacts, ColumnType, Relation, RelationId, TableName, TypeOid};
use crate::source::poll::Mapped;
use crate::source::poll::numbered::{QueryResult, QueuedRow, RowQuery};
use crate::source::poll::{Backlog, HeldRows, Share, Sharing, TableMapping, TimeColumn};
use crate::source::table::{DeliveredRows, RowCondition, Table};

/// A polled container, presented to the relay as a table with one column for each property that is
/// sent or used for routing.
pub struct Database {
    outbox: Outbox,
    source: Mapped<CosmosOptions>,
    pub(super) conformity: ConformityWatch,
    pub(super) expiry: ExpiryWarnings,
    settings: ContainerSettings,
    lease: AutoRenewedLease,
    pub(super) throughput: ThroughputLimit,
}

/// The settings of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerSettings {
    /// The partition key paths.
    pub key: KeyPaths,
    /// The default time to live, in seconds. A value of -1 means that only documents with their own
    /// TTL expire, and `None` means that expiry is disabled.
    pub ttl: Option<i64>,
}

/// Maximum events per read. Each event is marked by a separate request, and unmarked events are
/// redelivered after a crash.
const MAX_BATCH_EVENTS: usize = 300;

/// The container's relation ID. The value is arbitrary, because there is only one container.
const RELATION_ID: RelationId = RelationId(1);

impl Database {
    /// Authenticates and reads the container's settings.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub(crate) async fn open(source: Mapped<CosmosOptions>) -> Result<Self, CosmosError> {
        let options = &source;
        let credentials = match &options.renewal {
            Some(renewal) => renewal.read(&options.login).map_err(CosmosError::Key)?,
            None => options.login.clone(),
        };
        let client = &options.client;
        let account = Account::with_options(&options.endpoint, &credentials, client)?;
        let container = Container::new(account, &options.database, &options.container);
        let settings = ContainerSettings::from_json(&container.settings().await?)?;
        let holder = options.memory.lease_holder();
        let events = &options.outbox.names.events;
        let mut lease = Lease::new(container.clone(), &settings.key, events, &holder);
        if let Some(name) = &client.lease_container {
            lease.relocate(locate_lease(container.account(), options, name, events).await?);
        }
        let throughput = ThroughputLimit::new(client.throughput, container.clone());
        throughput.refresh().await?;
        Ok(Self {
            throughput,
            lease: AutoRenewedLease::new(lease),
            outbox: Outbox::new(
                container,
                settings.key.clone(),
                options.columns.clone(),
                options.outbox.clone(),
                options.memory.clone(),
            )
            .with_mapping(&options.mapping.documents),
            conformity: ConformityWatch::default(),
            expiry: ExpiryWarnings::default(),
            source,
            settings,
        })
    }

    /// Returns the account endpoint.
    pub fn server(&self) -> &str {
        &self.source.endpoint
    }

    /// Returns the container's settings.
    pub fn settings(&self) -> &ContainerSettings {
        &self.settings
    }

    /// Returns the source options.
    pub fn options(&self) -> &CosmosOptions {
        &self.source
    }

    pub(super) fn source(&self) -> &Mapped<CosmosOptions> {
        &self.source
    }

    pub(crate) fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    pub(super) fn lease(&self) -> &AutoRenewedLease {
        &self.lease
    }

    pub(super) fn container(&self) -> &Container {
        self.outbox.container()
    }

    /// Checks that events can be sorted by creation time. Sorting is needed only to read a large
    /// backlog.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn check_sorting(&self) -> Result<(), CosmosError> {
        self.outbox.check_sorting().await
    }

    /// Returns the cost of a poll that finds no events, in request units.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn poll_cost(&self) -> Result<f64, CosmosError> {
        self.outbox.poll_cost().await
    }

    /// Returns the request units consumed and the number of throttled requests since the last call.
    pub fn take_charge(&self) -> (u64, u64) {
        self.container().account().take_charge()
    }

    /// Returns the container as a table with one text column per property.
    pub(crate) fn to_table(&self) -> Table {
        let names = &self.source.columns;
        let column = |name: &String| Column {
            name: name.clone(),
            type_oid: TypeOid::TEXT,
            type_modifier: -1,
            is_key: name == "id",
        };
        let column_facts = |name: &String| ColumnFacts {
            column_type: ColumnType::from_oid(TypeOid::TEXT, -1),
            not_null: false,
            in_primary_key: name == "id",
            constant_default: None,
        };
        Table {
            relation: Relation {
                id: RELATION_ID,
                table: TableName {
                    schema: self.source.database.clone(),
                    name: self.source.container.clone(),
                },
                columns: names.iter().map(column).collect(),
            },
            facts: names
                .iter()
                .map(|name| (name.clone(), column_facts(name)))
                .collect(),
            is_partitioned: false,
        }
    }

    /// Returns the table mapping used to poll the container.
    pub(crate) fn mapping(&self, table: Table, key: &str) -> TableMapping {
        let names = &self.source.outbox.names;
        let columns = &self.source.columns;
        let created_index = columns.iter().position(|name| name == CREATED_AT_COLUMN);
        TableMapping {
            created: created_index.map(|index| TimeColumn {
                name: names.created.clone(),
                index,
            }),
            attempts: Some(names.attempts.clone()),
            ..TableMapping::without_sql(table, key, self.source.outbox.max_attempts)
        }
    }

    /// Returns a condition that selects events marked as published.
    pub fn published(&self) -> RowCondition {
        let delivered = &self.outbox.mapping().states.delivered;
        RowCondition::Delivered(DeliveredRows(delivered.sql()))
    }

    /// Returns the next pending events, without the held ones.
    pub(super) async fn take_unheld(
        &self,
        table: &TableMapping,
        request: RowQuery<'_>,
        held: &HeldRows<'_>,
    ) -> Result<QueryResult, CosmosError> {
        let exclusions = Exclusions {
            columns: Some(&table.events),
            route_column: table.table().column_index(&table.events.route),
            routes: &held.routes,
            up_to: held
                .up_to
                .and_then(|row| self.outbox.sort_key(row.number()?)),
            blocks_keys: held.blocks_keys,
            keys: HashSet::new(),
        };
        self.take_except(request, exclusions).await
    }

    async fn take_except<'r>(
        &self,
        request: RowQuery<'r>,
        mut exclusions: Exclusions<'r>,
    ) -> Result<QueryResult, CosmosError> {
        exclusions.keys.extend(request.without_keys);
        let excluded_numbers: HashSet<i64> = request.without.into_iter().collect();
        // In-flight events are re-read and filtered out; later reads resume from the next page.
        let max_events = request.rows.min(MAX_BATCH_EVENTS);
        let max_events = max_events.min(self.throughput.max_batch_events());
        let batch = self.outbox.take_except(max_events, &exclusions).await?;
        self.warn_of_expiry(batch.events.iter().map(|(_, event)| event));
        let is_ready = |(number, _): &(i64, EventDocument)| {
            *number > request.after && !excluded_numbers.contains(number)
        };
        let events = batch.events.into_iter().filter(is_ready);
        Ok(QueryResult {
            rows: events
                .map(|(number, event)| {
                    let version = event.version();
                    QueuedRow::new(number, version, event.into_row())
                })
                .collect(),
            is_full: batch.is_full,
            ended_below: 0,
            begun_below: u64::MAX,
        })
    }

    /// Restarts reading from the beginning, so that blocked events are sent before later ones.
    pub async fn restart(&self) {
        self.outbox.restart().await;
    }

    /// Returns the current backlog.
    ///
    /// # Errors
    /// Fails if the lease was lost, or if the server rejects the request or is unavailable.
    pub async fn backlog(&self) -> Result<Backlog, CosmosError> {
        self.lease.check_not_lost().await?;
        self.throughput.refresh().await?;
        let BacklogStats {
            pending,
            dead,
            oldest,
        } = self.outbox.backlog().await?;
        Ok(Backlog {
            pending,
            dead,
            oldest,
        })
    }

    /// Returns an empty assignment, because the lease has not been acquired yet.
    pub fn join(table: RelationId) -> Share {
        Share::new(table, Sharing::One)
    }

    /// Acquires the container's lease if it is available.
    ///
    /// # Errors
    /// Fails if the lease was lost, or if the server rejects the request or is unavailable.
    pub async fn take_share(&self, assignment: &mut Share) -> Result<(), CosmosError> {
        if self.lease.try_acquire().await? {
            assignment.add_parts([0]);
        }
        Ok(())
    }

    /// Returns the lease documents that exist.
    pub(crate) async fn find_leases(&self) -> Result<Vec<FoundLease>, CosmosError> {
        let mut leases = Vec::new();
        for document in self.lease.documents() {
            leases.extend(document.find().await?);
        }
        Ok(leases)
    }

    /// Releases the lease so that a standby can take over immediately.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn leave(&self) -> Result<(), CosmosError> {
        self.lease.release().await
    }
}

/// Returns the lease for `events` in the container `name`, which other connectors may also use.
async fn locate_lease(
    account: &Account,
    options: &CosmosOptions,
    name: &str,
    events: &str,
) -> Result<LeaseDocument, CosmosError> {
    let container = Container::new(account.clone(), &options.database, name);
    let settings = container.settings().await.map_err(|error| match error {
        CosmosError::NoContainer { .. } => CosmosError::Unusable(format!(
            "the lease container {}/{name} does not exist; create it with the partition key /id, or correct {}",
            options.database,
            ClientOptions::LEASE_CONTAINER
        )),
        error => error,
    })?;
    let key = ContainerSettings::from_json(&settings)?.key;
    let name = format!("{events}@{}", options.container);
    Ok(LeaseDocument::new(&container, &key, &name))
}

impl ContainerSettings {
    fn from_json(container: &Value) -> Result<Self, CosmosError> {
        let paths = container
            .pointer("/partitionKey/paths")
            .and_then(Value::as_array);
        let paths: Vec<&str> = paths
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect();
        if paths.is_empty() {
            let reason = "legacy containers without a partition key are not supported";
            return Err(CosmosError::Unusable(reason.to_owned()));
        }
        Ok(Self {
            key: KeyPaths::new(paths),
            ttl: container.get("defaultTtl").and_then(Value::as_i64),
        })
    }
}
