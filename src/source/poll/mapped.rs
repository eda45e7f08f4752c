//! A database's connection options together with the mapping of its tables.

use std::ops::{Deref, DerefMut};

use crate::model::MappingOptions;

/// The settings of a source whose tables can be polled.
#[derive(Debug, Clone)]
pub(crate) struct Mapped<O> {
    pub(crate) options: O,
    pub(crate) mapping: MappingOptions,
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
