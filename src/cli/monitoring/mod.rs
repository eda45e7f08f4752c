//! Generators for Prometheus alerting rules and a Grafana dashboard.

mod alerts;
mod dashboard;

pub(super) use alerts::AlertsArgs;
pub(super) use dashboard::DashboardArgs;
