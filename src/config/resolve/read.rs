//! Resolves the source selected by `connector.class` and its read options.

use super::{ConfigReader, cleanup, cosmos, documents, mapping, mysql, polling, source, sqlserver};
use crate::config::source::{ConnectorSettings, DatabaseOptions};
use crate::config::{BinlogSettings, Connector, Settings, WalSettings};
use crate::convert::{self, Expansion};
use crate::model::{
    ConnectorClass, DatabaseKind, SourceKind, TableSelection, TopicName, ZoneSetting,
};
use crate::router;
use crate::source::poll::Mapped;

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

/// Resolves the source's settings. Also returns its default topic, which only a Cosmos DB container
/// has. `has_messages` enables reading logical decoding messages.
pub(super) fn resolve(
    reader: &mut ConfigReader<'_>,
    database: DatabaseKind,
    has_messages: bool,
    expansion: Option<Expansion>,
) -> Option<(Connector<()>, Option<TopicName>)> {
    let mut default_topic = None;
    let connector = match database {
        DatabaseKind::Postgres => {
            let polling = polling::options(reader);
            let mapping = mapping::options(reader, database, polling.iter().flatten().next());
            let cleanup_after = cleanup::retention(reader);
            let snapshot_filter = mapping::snapshot_filter(reader, database);
            let repairs_slot = match polling {
                Some(Some(_)) => Some(false),
                _ => reader.choice(
                    "outboxd.on.lost.slot",
                    &[("repair", Ok(true)), ("wait", Ok(false))],
                ),
            };
            let options = source::options(reader, has_messages)?;
            Connector::Postgres(ConnectorSettings {
                source: Mapped { options, mapping },
                polling: polling?,
                capture: WalSettings {
                    cleanup_after: cleanup_after?,
                    snapshot_filter,
                    repairs_slot: repairs_slot?,
                },
                common: (),
            })
        }
        DatabaseKind::SqlServer => {
            let polling = polling::options(reader);
            let options = sqlserver::options(reader);
            let changes = sqlserver::changes(reader);
            let mapping = mapping::options(reader, database, polling.iter().flatten().next());
            let options = options?;
            Connector::SqlServer(ConnectorSettings {
                source: Mapped { options, mapping },
                polling: polling?,
                capture: changes?,
                common: (),
            })
        }
        DatabaseKind::MySql => {
            let polling = polling::options(reader);
            let is_polled = reader.raw().source() == SourceKind::MySqlPoll;
            let options = mysql::options(reader, is_polled, expansion.is_some());
            let binlog = if is_polled {
                Some(BinlogSettings::default())
            } else {
                mysql::binlog(reader, options.as_ref())
            };
            let mapping = mapping::options(reader, database, polling.iter().flatten().next());
            let options = options?;
            Connector::MySql(ConnectorSettings {
                source: Mapped { options, mapping },
                polling: polling?,
                capture: binlog?,
                common: (),
            })
        }
        DatabaseKind::Cosmos => {
            let polling = polling::cosmos_options(reader);
            let (source, topic) = cosmos::options(reader, polling.as_ref())?;
            default_topic = Some(topic);
            Connector::Cosmos(ConnectorSettings {
                source,
                polling: polling?,
                capture: (),
                common: (),
            })
        }
    };
    Some((connector, default_topic))
}

/// Applies the database's own defaults for the event router's columns.
pub(super) fn apply_router_defaults(
    reader: &ConfigReader<'_>,
    database: DatabaseKind,
    default_topic: Option<TopicName>,
    router: &mut router::RouterSettings,
) {
    if database == DatabaseKind::Cosmos {
        documents::apply_router_defaults(reader, default_topic, router);
    }
}

impl Connector<()> {
    /// Returns the captured tables.
    pub(super) fn tables_mut(&mut self) -> &mut TableSelection {
        match self {
            Self::Postgres(config) => &mut config.source.tables,
            Self::SqlServer(config) => &mut config.source.tables,
            Self::MySql(config) => &mut config.source.tables,
            Self::Cosmos(config) => &mut config.source.tables,
        }
    }

    /// See [`super::changes::add_messages`].
    pub(super) fn add_messages(
        &mut self,
        reader: &mut ConfigReader<'_>,
        converters: Option<&convert::Options>,
    ) -> Option<()> {
        match self {
            Self::Postgres(config) => {
                super::changes::add_messages(reader, &mut config.source, converters)
            }
            Self::SqlServer(_) | Self::MySql(_) | Self::Cosmos(_) => Some(()),
        }
    }

    /// Tells the source what the router needs from it: time zones, a document's properties, or
    /// computed values.
    pub(super) fn set_router_columns(
        &mut self,
        reader: &mut ConfigReader<'_>,
        router: &router::RouterSettings,
    ) {
        let setting = match self {
            Self::Postgres(config) => config.source.mapping.time_zone.clone(),
            Self::SqlServer(config) => config.source.mapping.time_zone.clone(),
            Self::MySql(config) => config.source.mapping.time_zone.clone(),
            Self::Cosmos(_) => ZoneSetting::default(),
        };
        self.tables_mut().sent_times = router.sent_times(setting);

        let mapping = match self {
            Self::Postgres(config) if config.polling.is_some() => Some(&mut config.source.mapping),
            Self::SqlServer(config) if config.polling.is_some() => Some(&mut config.source.mapping),
            Self::MySql(config) if config.polling.is_some() => Some(&mut config.source.mapping),
            Self::Postgres(config) if config.capture.cleanup_after.is_some() => {
                cleanup::check_message(reader, router.message());
                None
            }
            Self::Cosmos(config) => {
                documents::set_columns(reader, &mut config.source, router);
                None
            }
            Self::Postgres(_) | Self::SqlServer(_) | Self::MySql(_) => None,
        };

        let database = mapping.is_some().then(|| reader.raw().source().database());
        let computations = super::message::computations(reader, router.message(), database);
        if let Some(mapping) = mapping {
            mapping.computations = computations;
        }
    }

    /// Completes the connector with the settings that do not depend on its source.
    pub(super) fn with_common(self, common: Settings) -> Connector {
        match self {
            Self::Postgres(config) => Connector::Postgres(config.with_common(common)),
            Self::SqlServer(config) => Connector::SqlServer(config.with_common(common)),
            Self::MySql(config) => Connector::MySql(config.with_common(common)),
            Self::Cosmos(config) => Connector::Cosmos(config.with_common(common)),
        }
    }
}

impl<D: DatabaseOptions> ConnectorSettings<D, ()> {
    fn with_common(self, common: Settings) -> ConnectorSettings<D> {
        ConnectorSettings {
            source: self.source,
            polling: self.polling,
            capture: self.capture,
            common,
        }
    }
}
