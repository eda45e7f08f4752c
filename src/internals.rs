//! What the integration tests, the fuzz targets and the microbenchmarks use of the program.
//!
//! Everything else is private, so that the compiler finds dead code. Nothing here is stable.

use std::path::Path;

use crate::config::{Connector, Environment, load_connector};
use crate::model::TopicName;
use crate::relay::{RecordDecoder, Whereabouts};
use crate::router::{MessageOptions, RouteError, TopicRoute};
use crate::source::poll::Polling;
use crate::source::poll::interface::PollSource;
use crate::source::postgres::SourceOptions;
use crate::source::sqlserver::SqlServerOptions;

pub mod binlog {
    pub use crate::source::mysql::binlog::parsers::{
        classify_statement, decode_rows, frame_events, normalise_position,
    };
}

pub mod config {
    pub use crate::config::properties::{Property, parse};
    pub use crate::config::{Environment, OPTIONS, parse_keys};
}

pub mod convert {
    pub use crate::convert::{Column, Converter, DecimalFormat, Encoder, Modes, TimeMode};
}

pub mod cosmos {
    pub use crate::source::cosmos::{
        Account, Container, CosmosCredentials, EventBatch, EventTracker, KeyPaths, Lease, Outbox,
        OutboxOptions, PARTITION_KEY,
    };
    pub use crate::token::{Provider, Tokens};
}

pub mod model {
    pub use crate::model::finding::Finding;
    pub use crate::model::{
        Case, Column, ColumnType, Disposition, DispositionResolver, ErrorClass, JavaPattern,
        JavaReplacement, Lsn, MAX_TOPIC_BYTES, Relation, RelationId, Row, TableFilter, TableName,
        TableSelection, Timestamp, TypeOid, Value,
    };
    pub use crate::relay::ack::{AckWindow, Limits};
    pub use crate::sink::partition_of;
}

pub mod poll {
    pub use crate::source::RowFailure;
    pub use crate::source::memory::MemorySource;
    pub use crate::source::poll::interface::{EventPlanner, PollSession, PollSource};
    pub use crate::source::poll::numbered::{NumberedRow, QueryResult, RowQuery};
    pub use crate::source::poll::{
        Batch, Cursor, DeadSelection, EventColumns, HeldRows, Keep, PolledRow, Polling, Purge,
        QueueColumns, QueueOptions, ReadRequest, Rejection, RowHandle, RowSet, Share, Sharing,
        TableMapping,
    };
    pub use crate::source::table::{FetchSize, RowSelection, StoredRow, Table};
}

pub mod postgres {
    pub use crate::source::postgres::pgoutput::{DecodeError, Message, OldRow, decode};
    pub use crate::source::postgres::walmsg::{Keepalive, WalMessage, XLogData, parse};
    pub use crate::source::postgres::{Database, Inbound};
}

pub mod router {
    pub use crate::router::{
        Place, PlacementError, Plan, RouteError, Router, RouterSettings, TopicRoute,
        TopicRouteError, parse_placements,
    };
}

pub mod sqlserver {
    pub use crate::source::sqlserver::{
        Database, Encryption, ServerTrust, Session, SqlServerError, SqlServerLogin,
        SqlServerOptions, row_to_text, to_postgres_type,
    };
}

/// A connector's configuration. A method panics if the connector is of another kind.
#[derive(Clone)]
pub struct LoadedFile(Connector);

impl LoadedFile {
    /// Loads a connector as `outboxd run` would, and panics if it is invalid.
    pub fn new(file: &Path, overrides: &[String], environment: &Environment) -> Self {
        let loaded = load_connector(file, None, overrides, environment);
        Self(loaded.expect("a valid configuration").config)
    }

    pub fn into_postgres(self) -> SourceOptions {
        let Connector::Postgres(config) = self.0 else {
            panic!("expected a PostgreSQL connector");
        };
        config.source.options
    }

    pub fn into_sql_server(self) -> SqlServerOptions {
        let Connector::SqlServer(config) = self.0 else {
            panic!("expected a SQL Server connector");
        };
        config.source.options
    }

    pub fn into_polled(self) -> (Box<dyn PollSource>, Polling) {
        let polled = self.0.source().polled().expect("a polling connector");
        let polling = polled.polling.clone();

        match self.0 {
            Connector::Postgres(config) => (Box::new(config.source), polling),
            Connector::SqlServer(config) => (Box::new(config.source), polling),
            Connector::MySql(config) => (Box::new(config.source), polling),
            Connector::Cosmos(config) => (Box::new(config.source), polling),
        }
    }

    /// Returns the IDs of the latest events in the topics, the newest first.
    pub async fn list_latest_ids(&self, topics: &[String], limit: usize) -> Vec<String> {
        let latest = Whereabouts::list_latest(&self.0, RecordDecoder::default(), topics, limit);
        let events = Box::pin(latest).await.expect("the topics can be read");
        events.into_iter().map(|event| event.id).collect()
    }
}

/// Returns the topic for a route value, without any `outboxd.message.*` option.
pub fn route_topic(route: &TopicRoute, value: &str) -> Result<TopicName, RouteError> {
    route.topic_for(&MessageOptions::default(), value)
}
