//! Converts between the released source options, which carry the newer settings, and the core's.

use std::sync::Arc;

use crate::model::{CarriedSettings, MappingOptions, TableSelection};
use crate::source::cosmos::{self, CosmosError, CosmosOptions, CosmosSource};
use crate::source::poll::Mapped;
use crate::source::postgres::{self, SourceError, SourceOptions, StreamFacts};
use crate::source::sqlserver::SqlServerOptions;

fn carry(tables: &mut TableSelection, mapping: MappingOptions) {
    Arc::make_mut(&mut tables.carried).mapping = mapping;
}

fn mapped<O>(options: O, carried: &CarriedSettings) -> Mapped<O> {
    Mapped {
        options,
        mapping: carried.mapping.clone(),
    }
}

impl From<&SourceOptions> for Mapped<SourceOptions> {
    fn from(options: &SourceOptions) -> Self {
        mapped(options.clone(), &options.tables.carried)
    }
}

impl From<&SqlServerOptions> for Mapped<SqlServerOptions> {
    fn from(options: &SqlServerOptions) -> Self {
        mapped(options.clone(), &options.tables.carried)
    }
}

impl From<&CosmosOptions> for Mapped<CosmosSource> {
    fn from(options: &CosmosOptions) -> Self {
        mapped(options.with_carried_client(), &options.tables.carried)
    }
}

impl From<Mapped<Self>> for SourceOptions {
    fn from(
        Mapped {
            mut options,
            mapping,
        }: Mapped<Self>,
    ) -> Self {
        carry(&mut options.tables, mapping);
        options
    }
}

impl From<Mapped<Self>> for SqlServerOptions {
    fn from(
        Mapped {
            mut options,
            mapping,
        }: Mapped<Self>,
    ) -> Self {
        carry(&mut options.tables, mapping);
        options
    }
}

impl From<Mapped<CosmosSource>> for CosmosOptions {
    fn from(
        Mapped {
            mut options,
            mapping,
        }: Mapped<CosmosSource>,
    ) -> Self {
        carry(&mut options.tables, mapping);
        options.into_released()
    }
}

impl postgres::Database {
    /// Inspects the tables that would be polled, with the privileges of `role` if it is given.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    #[cfg_attr(test, deprecated = "the core uses `polled_outboxes`")]
    pub async fn polled_tables(
        &self,
        options: &SourceOptions,
        role: Option<&str>,
    ) -> Result<StreamFacts, SourceError> {
        self.polled_outboxes(&options.into(), role).await
    }
}

impl cosmos::Database {
    /// Authenticates and reads the container's settings.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    #[cfg_attr(test, deprecated = "the core uses `open`")]
    pub async fn connect(options: &CosmosOptions) -> Result<Self, CosmosError> {
        Self::open(options.into()).await
    }
}
