//! Generators for Prometheus alerting rules and a Grafana dashboard.

mod alerts;
mod dashboard;
mod general_pages;

pub(super) use alerts::AlertsArgs;
#[cfg(test)]
pub(super) use alerts::default_rules;
pub(super) use dashboard::DashboardArgs;
