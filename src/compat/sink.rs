//! The released sink types, which name every kind of sink, as adapters over the drivers.

pub(crate) mod options;
pub(crate) mod producer;
pub(crate) mod topics;
