//! One connector for many schemas with an outbox each.

pub mod fixture;
mod isolation;
mod new_tenants;
mod statements;
