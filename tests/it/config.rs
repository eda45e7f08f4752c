//! Tests of configuration files and the behaviour that they select.

pub(crate) mod connectors;
mod deployments;
mod formats;
mod secret_rotation;
mod startup_errors;
mod tls;
mod validation;
mod vectors;
