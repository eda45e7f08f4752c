//! The polling API of release 7c445c1, which uses enum dispatch and identifies rows by number.

mod tables;

use std::future::pending;

pub use tables::{
    FoundTable, PolledTables, look_at_polled_tables, of_polled_database, peek_polled,
};

use crate::config::{AnyConfig, Common, Config, PollConfig, Polling, Settings};
use crate::model::RelationId;
use crate::relay::RelayError;
use crate::source::cosmos::{self, CosmosOptions};
use crate::source::poll::interface::PollSource;
use crate::source::postgres::{
    self, Backlog, DeadRow, DeadSelection, Instance, QueryResult, Queue, RowCondition, RowQuery,
    Share, Sharing,
};
use crate::source::sqlserver::{self, SqlServerOptions};

/// The source and settings of a polling connector.
#[derive(Clone, Copy)]
#[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
pub struct PolledConfig<'c> {
    pub common: &'c Common,
    pub polling: &'c Polling,
    pub source: PolledSource<'c>,
}

/// The database that contains the polled tables.
#[derive(Clone, Copy)]
#[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
pub enum PolledSource<'c> {
    Postgres(&'c Config),
    SqlServer(&'c SqlServerOptions),
    Cosmos(&'c CosmosOptions),
}

/// A connection to a polled database. Database-specific logic lives in the source modules; this
/// enum dispatches to them once per batch of rows.
#[expect(
    clippy::large_enum_variant,
    reason = "each connector has one instance and never moves it"
)]
#[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
pub enum PolledDatabase {
    Postgres(postgres::Database),
    SqlServer(Box<sqlserver::Database>),
    Cosmos(Box<cosmos::Database>),
}

impl<'c> PolledConfig<'c> {
    /// Returns `None` for a log-based connector.
    pub fn of(config: &'c AnyConfig) -> Option<Self> {
        let (polling, source) = match config {
            AnyConfig::Postgres(config) => {
                (config.polling.as_ref()?, PolledSource::Postgres(config))
            }
            AnyConfig::SqlServer(config) => (
                config.polling.as_ref()?,
                PolledSource::SqlServer(&config.source),
            ),
            AnyConfig::Cosmos(config) => (&config.polling, PolledSource::Cosmos(&config.source)),
        };
        Some(Self {
            common: config,
            polling,
            source,
        })
    }

    pub fn of_postgres(config: &'c Config, polling: &'c Polling) -> Self {
        Self {
            common: &config.common,
            polling,
            source: PolledSource::Postgres(config),
        }
    }

    /// Connects to the database and authenticates.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the credentials.
    pub async fn connect(&self) -> Result<PolledDatabase, RelayError> {
        Ok(match self.source {
            PolledSource::Postgres(config) => {
                PolledDatabase::Postgres(postgres::Database::connect(&config.source).await?)
            }
            PolledSource::SqlServer(options) => {
                let database = sqlserver::Database::connect(options).await?;
                PolledDatabase::SqlServer(Box::new(database))
            }
            PolledSource::Cosmos(options) => {
                PolledDatabase::Cosmos(Box::new(cosmos::Database::connect(options).await?))
            }
        })
    }

    fn to_current(self, settings: &'c Settings) -> PollConfig<'c> {
        let source: &dyn PollSource = match self.source {
            PolledSource::Postgres(config) => &config.source,
            PolledSource::SqlServer(options) => options,
            PolledSource::Cosmos(options) => options,
        };
        PollConfig {
            common: settings,
            polling: self.polling,
            mapping: &source.origin().tables.carried.mapping,
            source,
        }
    }
}

/// Each method delegates to the database's source module and returns its errors.
#[expect(
    clippy::missing_errors_doc,
    reason = "documented once on the impl block"
)]
impl PolledDatabase {
    /// Returns the server address.
    pub fn server(&self) -> String {
        match self {
            Self::Postgres(database) => database.server().to_string(),
            Self::SqlServer(database) => database.server().to_owned(),
            Self::Cosmos(database) => database.server().to_owned(),
        }
    }

    /// Returns the SQL condition that matches rows marked as delivered.
    pub fn delivered(&self, queue: &Queue) -> RowCondition {
        match self {
            Self::Postgres(_) => queue.delivered(),
            Self::SqlServer(_) => sqlserver::delivered(queue),
            Self::Cosmos(database) => database.published(),
        }
    }

    /// Reads the next batch of rows.
    pub async fn take(
        &self,
        queue: &Queue,
        share: &Share,
        query: RowQuery<'_>,
    ) -> Result<QueryResult, RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.take(database, share, query).await?,
            Self::SqlServer(database) => database.take(queue, share, query).await?,
            Self::Cosmos(database) => database.take(query).await?,
        })
    }

    /// Restarts a paginated source from its first page, so that unblocked rows are read again.
    pub async fn start_again(&self) {
        if let Self::Cosmos(database) = self {
            database.restart().await;
        }
    }

    /// Marks the rows with these numbers as delivered, or deletes them. Returns the row count.
    pub async fn settle(&self, queue: &Queue, numbers: &mut [i64]) -> Result<u64, RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.settle(database, numbers).await?,
            Self::SqlServer(database) => database.settle(queue, numbers).await?,
            Self::Cosmos(database) => database.settle(numbers).await?,
        })
    }

    /// Records a rejection of the row with this number. Returns its attempt count, if tracked.
    pub async fn refuse(
        &self,
        queue: &Queue,
        number: i64,
        reason: &str,
    ) -> Result<Option<i32>, RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.refuse(database, number, reason).await?,
            Self::SqlServer(database) => database.refuse(queue, number, reason).await?,
            Self::Cosmos(database) => database.refuse(number, reason).await?,
        })
    }

    /// Releases the row locks acquired when the rows were read.
    pub async fn release_rows(&self) -> Result<(), RelayError> {
        match self {
            Self::Postgres(database) => database.release_rows().await?,
            Self::SqlServer(database) => database.release_rows().await?,
            Self::Cosmos(_) => {}
        }
        Ok(())
    }

    /// Returns the keys of up to `limit` dead rows.
    pub async fn dead_keys(&self, queue: &Queue, limit: usize) -> Result<Vec<String>, RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.dead_keys(database, limit).await?,
            Self::SqlServer(database) => database.dead_keys(queue, limit).await?,
            // Cosmos DB polling does not read the events that follow a dead event.
            Self::Cosmos(_) => Vec::new(),
        })
    }

    /// Returns the backlog of pending rows.
    pub async fn backlog(&self, queue: &Queue) -> Result<Backlog, RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.backlog(database).await?,
            Self::SqlServer(database) => database.backlog(queue).await?,
            Self::Cosmos(database) => database.backlog().await?,
        })
    }

    /// Deletes a batch of delivered rows that are past their retention period.
    pub async fn clean_up(
        &self,
        queue: &Queue,
        after: i64,
    ) -> Result<(Option<i64>, u64), RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.clean_up(database, after).await?,
            Self::SqlServer(database) => database.clean_up(queue, after).await?,
            // Documents expire automatically.
            Self::Cosmos(_) => (None, 0),
        })
    }

    /// Registers this instance as a poller of the table.
    pub async fn join(&self, table: RelationId, sharing: Sharing) -> Result<Share, RelayError> {
        Ok(match self {
            Self::Postgres(database) => Share::join(database, table, sharing).await?,
            Self::SqlServer(database) => database.join(table, sharing).await?,
            Self::Cosmos(_) => cosmos::Database::join(table),
        })
    }

    /// Acquires unowned parts of a table, up to this instance's fair share. Returns the number of
    /// excess parts that this instance holds.
    pub async fn take_share(&self, share: &mut Share) -> Result<usize, RelayError> {
        Ok(match self {
            Self::Postgres(database) => share.take(database).await?,
            Self::SqlServer(database) => database.take_share(share).await?,
            Self::Cosmos(database) => {
                database.take_share(share).await?;
                0
            }
        })
    }

    /// Releases `count` parts of a table.
    pub async fn give_back(&self, share: &mut Share, count: usize) -> Result<(), RelayError> {
        match self {
            Self::Postgres(database) => share.unlock_parts(database, count).await?,
            Self::SqlServer(database) => database.release_parts(share, count).await?,
            // There is only one part, so there is never an excess.
            Self::Cosmos(_) => {}
        }
        Ok(())
    }

    /// Waits for a notification of new rows, or indefinitely if the database does not send
    /// notifications. Cancel-safe.
    pub async fn notified(&self) {
        match self {
            Self::Postgres(database) => database.notified().await,
            Self::SqlServer(_) | Self::Cosmos(_) => pending().await,
        }
    }

    /// Releases the Cosmos DB lease so that the next instance can take over immediately. The other
    /// databases release their locks when the connection closes.
    pub async fn leave(&self) -> Result<(), RelayError> {
        match self {
            Self::Postgres(_) | Self::SqlServer(_) => Ok(()),
            Self::Cosmos(database) => Ok(database.leave().await?),
        }
    }

    /// Returns the request units consumed and the number of throttled requests since the last call.
    pub fn take_charge(&self) -> Option<(u64, u64)> {
        match self {
            Self::Postgres(_) | Self::SqlServer(_) => None,
            Self::Cosmos(database) => Some(database.take_charge()),
        }
    }

    /// Returns the instances polling a table, or `None` if the database does not report them.
    pub async fn instances(&self, queue: &Queue) -> Result<Option<Vec<Instance>>, RelayError> {
        Ok(match self {
            Self::Postgres(database) => Some(queue.instances(database).await?),
            Self::SqlServer(_) | Self::Cosmos(_) => None,
        })
    }

    /// Returns the rejected rows. `id` is the name of the event id column.
    pub async fn dead_rows(
        &self,
        queue: &Queue,
        id: &str,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>, RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.dead_rows(database, id, selection, limit).await?,
            Self::SqlServer(database) => database.dead_rows(queue, id, selection, limit).await?,
            Self::Cosmos(database) => database.dead_rows(selection, limit).await?,
        })
    }

    /// Resets the selected rows so that they are retried as if they had never been rejected.
    pub async fn retry(
        &self,
        queue: &Queue,
        id: &str,
        selection: &DeadSelection,
    ) -> Result<Vec<DeadRow>, RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.retry(database, id, selection).await?,
            Self::SqlServer(database) => database.retry(queue, id, selection).await?,
            Self::Cosmos(database) => database.retry(selection).await?,
        })
    }

    /// Discards the selected rows permanently.
    pub async fn discard(
        &self,
        queue: &Queue,
        id: &str,
        selection: &DeadSelection,
        reason: &str,
    ) -> Result<Vec<DeadRow>, RelayError> {
        Ok(match self {
            Self::Postgres(database) => queue.discard(database, id, selection, reason).await?,
            Self::SqlServer(database) => database.discard(queue, id, selection, reason).await?,
            Self::Cosmos(database) => database.discard(selection, reason).await?,
        })
    }
}
