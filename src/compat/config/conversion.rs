//! Converts between the released configuration types and the core's.

use std::sync::Arc;

use super::{AnyConfig, Common, Config, CosmosConfig, SqlServerConfig};
use crate::config::{
    ConfigErrors, Connector, CosmosSettings, PostgresSettings, Settings, SqlServerSettings,
    WalSettings, refuse_connector,
};
use crate::router::Chain;
use crate::sink::SinkOptions;

/// Converts a connector, unless it uses a source or sink that the released types cannot name.
pub(super) fn to_released(connector: Connector) -> Result<AnyConfig, ConfigErrors> {
    #[allow(unreachable_patterns, reason = "sources added later need no adapter")]
    Ok(match connector {
        Connector::Postgres(mut it) => {
            let carried = Arc::make_mut(&mut it.source.tables.carried);
            carried.snapshot_filter = it.capture.snapshot_filter;
            carried.snapshot_narrowing = Arc::clone(&it.common.snapshot_narrowing);
            carried.gap_audit = it.common.gap_audit;
            carried.changes = Arc::clone(&it.common.changes);
            AnyConfig::Postgres(Config {
                source: it.source.into(),
                polling: it.polling,
                cleanup_after: it.capture.cleanup_after,
                common: to_common(it.common)?,
            })
        }
        Connector::SqlServer(mut it) => {
            Arc::make_mut(&mut it.source.tables.carried).gap_audit = it.common.gap_audit;
            AnyConfig::SqlServer(SqlServerConfig {
                source: it.source.into(),
                polling: it.polling,
                changes: it.capture,
                common: to_common(it.common)?,
            })
        }
        Connector::Cosmos(it) => AnyConfig::Cosmos(CosmosConfig {
            source: it.source.into(),
            polling: it.polling,
            common: to_common(it.common)?,
        }),
        other => return Err(refuse(&other, "connector.class")),
    })
}

fn refuse(settings: &Settings, key: &str) -> ConfigErrors {
    let what = "outboxd::config::load cannot represent this value";
    refuse_connector(
        &settings.file,
        key,
        what,
        "run the connector with the outboxd command, or with outboxd::cli::main",
    )
}

fn to_common(settings: Settings) -> Result<Common, ConfigErrors> {
    let sink = SinkOptions::from_driver(&*settings.sink, settings.transactions.as_ref());
    let sink = sink.ok_or_else(|| refuse(&settings, "outboxd.sink.type"))?;
    Ok(Common {
        name: settings.name,
        file: settings.file,
        worker: settings.worker,
        router: settings.router.into(),
        transforms: Arc::new(Chain {
            core: settings.transforms,
            carried_avro: settings.avro,
            carried_changes: settings.changes,
        }),
        expansion: settings.expansion,
        decoding: settings.decoding,
        convert: settings.convert,
        context_headers: settings.context_headers,
        topic_prefix: settings.topic_prefix,
        sink,
        delivery: settings.delivery,
        on_fatal: settings.on_fatal,
        null_headers: settings.null_headers,
        null_values: settings.null_values,
        position_headers: settings.position_headers,
        heartbeat: settings.heartbeat,
        poison: settings.poison,
        log: settings.log,
        offsets: settings.offsets,
        http: settings.http,
        settings: settings.settings,
    })
}

impl From<&Common> for Settings {
    fn from(common: &Common) -> Self {
        let (sink, transactions) = common.sink.to_driver();
        let common = common.clone();
        Self {
            name: common.name,
            file: common.file,
            worker: common.worker,
            router: common.router.into(),
            changes: Arc::clone(&common.transforms.carried_changes),
            avro: common.transforms.carried_avro.clone(),
            transforms: Arc::clone(&common.transforms.core),
            expansion: common.expansion,
            decoding: common.decoding,
            convert: common.convert,
            context_headers: common.context_headers,
            topic_prefix: common.topic_prefix,
            sink,
            transactions,
            delivery: common.delivery,
            can_grow_window: false,
            on_fatal: common.on_fatal,
            null_headers: common.null_headers,
            null_values: common.null_values,
            position_headers: common.position_headers,
            heartbeat: common.heartbeat,
            poison: common.poison,
            log: common.log,
            worker_offsets: common.offsets.clone(),
            names_offsets_topic: false,
            worker_client: None,
            predecessor: None,
            offsets: common.offsets,
            http: common.http,
            settings: common.settings,
            changed_deletes: None,
            guesses: Default::default(),
            gap_audit: Default::default(),
            snapshot_narrowing: Arc::default(),
            written: Default::default(),
            spelling: crate::spelling::Spelling::default(),
        }
    }
}

impl From<&Config> for PostgresSettings {
    fn from(config: &Config) -> Self {
        Self {
            source: (&config.source).into(),
            polling: config.polling.clone(),
            capture: WalSettings {
                cleanup_after: config.cleanup_after,
                snapshot_filter: config.source.tables.carried.snapshot_filter.clone(),
            },
            common: Settings {
                changes: Arc::clone(&config.source.tables.carried.changes),
                snapshot_narrowing: Arc::clone(&config.source.tables.carried.snapshot_narrowing),
                gap_audit: config.source.tables.carried.gap_audit,
                ..(&config.common).into()
            },
        }
    }
}

impl From<&SqlServerConfig> for SqlServerSettings {
    fn from(config: &SqlServerConfig) -> Self {
        Self {
            source: (&config.source).into(),
            polling: config.polling.clone(),
            capture: config.changes.clone(),
            common: Settings {
                gap_audit: config.source.tables.carried.gap_audit,
                ..(&config.common).into()
            },
        }
    }
}

impl From<&AnyConfig> for Connector {
    fn from(config: &AnyConfig) -> Self {
        match config {
            AnyConfig::Postgres(config) => Self::Postgres(config.into()),
            AnyConfig::SqlServer(config) => Self::SqlServer(config.into()),
            AnyConfig::Cosmos(config) => Self::Cosmos(CosmosSettings {
                source: (&config.source).into(),
                polling: config.polling.clone(),
                capture: (),
                common: (&config.common).into(),
            }),
        }
    }
}
