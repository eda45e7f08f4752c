//! Configuration files and the behaviour that they select.

mod changing_secrets;
mod configuration;
pub(crate) mod connectors;
mod deployments;
mod forms;
mod refusals;
mod transforms;
mod vectors;
