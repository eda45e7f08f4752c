//! A database's connection options together with the mapping of its tables.

use std::error::Error;
use std::ops::{Deref, DerefMut};
use std::time::SystemTime;

use async_trait::async_trait;

use super::interface::{PollSession, PollSource};
use crate::model::finding::Finding;
use crate::model::{ErrorClass, MappingOptions};
use crate::source::{DatabaseError, SourceOrigin};

/// The settings of a source whose tables can be polled.
#[derive(Debug, Clone)]
pub(crate) struct Mapped<O> {
    pub(crate) options: O,
    pub(crate) mapping: MappingOptions,
}

/// Connection options that can be combined with a mapping.
#[async_trait]
pub(crate) trait MappableSource: Send + Sync {
    /// Returns the released options, which describe the source.
    fn base(&self) -> &dyn PollSource;

    async fn connect_mapped(
        &self,
        mapping: &MappingOptions,
    ) -> Result<Box<dyn PollSession>, DatabaseError>;
}

impl<O> Deref for Mapped<O> {
    type Target = O;

    fn deref(&self) -> &O {
        &self.options
    }
}

impl<O> DerefMut for Mapped<O> {
    fn deref_mut(&mut self) -> &mut O {
        &mut self.options
    }
}

#[async_trait]
impl<O: MappableSource> PollSource for Mapped<O> {
    fn database(&self) -> &str {
        self.options.base().database()
    }

    fn location(&self) -> String {
        self.options.base().location()
    }

    fn origin(&self) -> SourceOrigin<'_> {
        self.options.base().origin()
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        self.options.base().token_expiry()
    }

    async fn connect(&self) -> Result<Box<dyn PollSession>, DatabaseError> {
        self.options.connect_mapped(&self.mapping).await
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding {
        self.options.base().diagnose(error, class)
    }
}
