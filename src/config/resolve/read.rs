//! Resolves the source selected by `connector.class` and its read options.

use std::time::Duration;

use super::{ConfigReader, cleanup, cosmos, documents, mapping, mysql, polling, source, sqlserver};
use crate::config::{
    BinlogSettings, ChangeTables, Connector, CosmosSettings, MySqlSettings, Polling,
    PostgresSettings, Settings, SqlServerSettings,
};
use crate::model::{
    ConnectorClass, DatabaseKind, Predicate, SourceKind, TableSelection, TopicName,
};
use crate::router;
use crate::source::cosmos::CosmosSource;
use crate::source::mysql::options::MySqlOptions;
use crate::source::poll::Mapped;
use crate::source::postgres::SourceOptions;
use crate::source::sqlserver::SqlServerOptions;

/// A source and its read options.
pub(super) enum ResolvedSource {
    Postgres {
        source: Box<Mapped<SourceOptions>>,
        polling: Option<Polling>,
        cleanup_after: Option<Duration>,
        snapshot_filter: Option<Predicate>,
    },
    SqlServer {
        source: Box<Mapped<SqlServerOptions>>,
        polling: Option<Polling>,
        changes: ChangeTables,
    },
    MySql {
        source: Box<Mapped<MySqlOptions>>,
        polling: Option<Polling>,
        binlog: BinlogSettings,
    },
    Cosmos {
        source: Box<Mapped<CosmosSource>>,
        polling: Polling,
        /// The default topic for the container's events.
        topic: TopicName,
    },
}

/// Returns the database that `connector.class` selects. An unknown class is reported and treated as
/// PostgreSQL, so that the other settings are still checked.
pub(super) fn database(reader: &mut ConfigReader<'_>) -> DatabaseKind {
    const KEY: &str = ConnectorClass::KEY;
    let mut classes = Vec::from(SourceKind::ALL.map(|source| source.database().class().name));
    classes.dedup();
    let last = classes.pop().unwrap_or_default();
    let fix = format!("set {KEY}={} or {last}", classes.join(", "));
    let name = reader.required(KEY, &fix);
    if name.is_some_and(|name| ConnectorClass::find(name).is_none()) {
        let message = format!(
            "the connector {} is not supported",
            reader.display_value(KEY)
        );
        reader.problem(KEY, message, fix);
    }
    reader.raw().source().database()
}

/// Applies the database's own defaults for the event router's columns.
pub(super) fn apply_router_defaults(
    reader: &ConfigReader<'_>,
    database: DatabaseKind,
    source: Option<&ResolvedSource>,
    router: &mut router::RouterSettings,
) {
    if database == DatabaseKind::Cosmos {
        let topic = source.and_then(|source| source.topic(None));
        documents::apply_router_defaults(reader, topic, router);
    }
}

impl ResolvedSource {
    /// Resolves the source settings. `has_messages` enables reading logical decoding messages.
    pub(super) fn resolve(
        reader: &mut ConfigReader<'_>,
        database: DatabaseKind,
        has_messages: bool,
    ) -> Option<Self> {
        Some(match database {
            DatabaseKind::Postgres => {
                let polling = polling::options(reader);
                let mapping = mapping::options(reader, database, polling.iter().flatten().next());
                let cleanup_after = cleanup::retention(reader);
                let snapshot_filter = mapping::snapshot_filter(reader, database);
                let options = source::options(reader, has_messages)?;
                let source = Mapped { options, mapping };
                Self::Postgres {
                    source: Box::new(source),
                    polling: polling?,
                    cleanup_after: cleanup_after?,
                    snapshot_filter,
                }
            }
            DatabaseKind::SqlServer => {
                let polling = polling::options(reader);
                let (source, changes) = (sqlserver::options(reader), sqlserver::changes(reader));
                let mapping = mapping::options(reader, database, polling.iter().flatten().next());
                let source = Mapped {
                    options: source?,
                    mapping,
                };
                Self::SqlServer {
                    source: Box::new(source),
                    polling: polling?,
                    changes: changes?,
                }
            }
            DatabaseKind::MySql => {
                let polling = polling::options(reader);
                let is_polled = reader.raw().source() == SourceKind::MySqlPoll;
                let options = mysql::options(reader, is_polled);
                let binlog = match is_polled {
                    true => Some(BinlogSettings::default()),
                    false => mysql::binlog(reader, options.as_ref()),
                };
                let mapping = mapping::options(reader, database, polling.iter().flatten().next());
                let options = options?;
                Self::MySql {
                    source: Box::new(Mapped { options, mapping }),
                    polling: polling?,
                    binlog: binlog?,
                }
            }
            DatabaseKind::Cosmos => {
                let polling = polling::cosmos_options(reader);
                let (source, topic) = cosmos::options(reader, polling.as_ref())?;
                Self::Cosmos {
                    source: Box::new(source),
                    polling: polling?,
                    topic,
                }
            }
        })
    }

    /// Returns the captured tables.
    pub(super) fn tables_mut(&mut self) -> &mut TableSelection {
        match self {
            Self::Postgres { source, .. } => &mut source.tables,
            Self::SqlServer { source, .. } => &mut source.tables,
            Self::MySql { source, .. } => &mut source.tables,
            Self::Cosmos { source, .. } => &mut source.tables,
        }
    }

    /// Tells the source what the router needs from it: a document's properties, or computed values.
    pub(super) fn set_router_columns(
        &mut self,
        reader: &mut ConfigReader<'_>,
        router: &router::RouterSettings,
    ) {
        let mapping = match self {
            Self::Postgres {
                source,
                polling: Some(_),
                ..
            } => Some(&mut source.mapping),
            Self::SqlServer {
                source,
                polling: Some(_),
                ..
            } => Some(&mut source.mapping),
            Self::MySql {
                source,
                polling: Some(_),
                ..
            } => Some(&mut source.mapping),
            Self::Postgres {
                cleanup_after: Some(_),
                ..
            } => {
                cleanup::check_message(reader, router.message());
                None
            }
            Self::Cosmos { source, .. } => {
                documents::set_columns(reader, source, router);
                None
            }
            Self::Postgres { .. } | Self::SqlServer { .. } | Self::MySql { .. } => None,
        };
        let database = mapping.is_some().then(|| reader.raw().source().database());
        let computations = super::message::computations(reader, router.message(), database);
        if let Some(mapping) = mapping {
            mapping.computations = computations;
        }
    }

    /// Returns the source's default topic, if it has one and no event router is configured.
    pub(super) fn topic(&self, alias: Option<&str>) -> Option<TopicName> {
        match self {
            Self::Cosmos { topic, .. } if alias.is_none() => Some(topic.clone()),
            _ => None,
        }
    }

    pub(super) fn into_config(self, common: Settings) -> Connector {
        match self {
            Self::Postgres {
                source,
                polling,
                cleanup_after,
                snapshot_filter,
            } => Connector::Postgres(PostgresSettings {
                source: *source,
                polling,
                cleanup_after,
                snapshot_filter,
                common,
            }),
            Self::SqlServer {
                source,
                polling,
                changes,
            } => Connector::SqlServer(SqlServerSettings {
                source: *source,
                polling,
                changes,
                common,
            }),
            Self::MySql {
                source,
                polling,
                binlog,
            } => Connector::MySql(MySqlSettings {
                source: *source,
                polling,
                binlog,
                common,
            }),
            Self::Cosmos {
                source, polling, ..
            } => Connector::Cosmos(CosmosSettings {
                source: *source,
                polling,
                common,
            }),
        }
    }
}
