//! Source-specific views of a configuration.

use std::time::SystemTime;

use super::{Connector, CosmosSettings, Polling, PostgresSettings, Settings, SqlServerSettings};
use crate::model::SourceKind;
use crate::source::poll::PollSource;

/// A connector's source and its settings.
#[derive(Clone, Copy)]
pub(crate) enum Source<'c> {
    PostgresLog(&'c PostgresSettings),
    PostgresPoll(&'c PostgresSettings, &'c Polling),
    SqlServerCdc(&'c SqlServerSettings),
    SqlServerPoll(&'c SqlServerSettings, &'c Polling),
    Cosmos(&'c CosmosSettings),
}

/// The kind of relay loop that reads a source, with all polled databases in a single variant.
#[derive(Clone, Copy)]
pub(crate) enum RelayMode<'c> {
    Log(&'c PostgresSettings),
    Cdc(&'c SqlServerSettings),
    Poll(PollConfig<'c>),
}

/// The database-independent configuration of a polling connector.
#[derive(Clone, Copy)]
pub(crate) struct PollConfig<'c> {
    pub(crate) common: &'c Settings,
    pub(crate) polling: &'c Polling,
    pub(crate) source: &'c dyn PollSource,
}

impl<'c> PollConfig<'c> {
    pub(crate) fn new(
        common: &'c Settings,
        polling: &'c Polling,
        source: &'c dyn PollSource,
    ) -> Self {
        Self {
            common,
            polling,
            source,
        }
    }
}

impl Connector {
    pub(crate) fn mode(&self) -> RelayMode<'_> {
        self.source().mode()
    }

    /// Describes the source's location, such as "database claims at db.example.com".
    pub(crate) fn location(&self) -> String {
        self.mode().location()
    }

    /// Returns the purpose and expiry time of each access token in use.
    pub(crate) fn token_expiries(&self) -> impl Iterator<Item = (&'static str, SystemTime)> {
        self.token_expiries_with(self.mode().database())
    }

    /// Returns the connector's source.
    pub(crate) fn source(&self) -> Source<'_> {
        match self {
            Self::Postgres(config) => match &config.polling {
                None => Source::PostgresLog(config),
                Some(polling) => Source::PostgresPoll(config, polling),
            },
            Self::SqlServer(config) => match &config.polling {
                None => Source::SqlServerCdc(config),
                Some(polling) => Source::SqlServerPoll(config, polling),
            },
            Self::Cosmos(config) => Source::Cosmos(config),
        }
    }
}

impl<'c> RelayMode<'c> {
    pub(crate) fn common(self) -> &'c Settings {
        match self {
            Self::Log(config) => config,
            Self::Cdc(config) => config,
            Self::Poll(config) => config.common,
        }
    }

    /// See [`Connector::location`].
    pub(crate) fn location(self) -> String {
        self.database().location()
    }

    /// Returns the connection settings, which do not depend on the mode.
    fn database(self) -> &'c dyn PollSource {
        match self {
            Self::Log(config) => &config.source,
            Self::Cdc(config) => &config.source,
            Self::Poll(config) => config.source,
        }
    }
}

impl Settings {
    pub(crate) fn token_expiries_with(
        &self,
        database: &dyn PollSource,
    ) -> impl Iterator<Item = (&'static str, SystemTime)> + use<> {
        let sink = self.sink.tokens().and_then(|tokens| tokens.expires());
        let expiries = [("kafka", sink), ("database", database.token_expiry())];
        expiries
            .into_iter()
            .filter_map(|(purpose, expiry)| Some((purpose, expiry?)))
    }
}

impl<'c> Source<'c> {
    pub(crate) fn mode(self) -> RelayMode<'c> {
        let poll =
            |common, polling, source| RelayMode::Poll(PollConfig::new(common, polling, source));
        match self {
            Self::PostgresLog(config) => RelayMode::Log(config),
            Self::PostgresPoll(config, polling) => poll(&config.common, polling, &config.source),
            Self::SqlServerCdc(config) => RelayMode::Cdc(config),
            Self::SqlServerPoll(config, polling) => poll(&config.common, polling, &config.source),
            Self::Cosmos(config) => poll(&config.common, &config.polling, &config.source),
        }
    }

    pub(crate) const fn kind(self) -> SourceKind {
        match self {
            Self::PostgresLog(_) => SourceKind::PostgresLog,
            Self::PostgresPoll(..) => SourceKind::PostgresPoll,
            Self::SqlServerCdc(_) => SourceKind::SqlServerCdc,
            Self::SqlServerPoll(..) => SourceKind::SqlServerPoll,
            Self::Cosmos(_) => SourceKind::Cosmos,
        }
    }
}
