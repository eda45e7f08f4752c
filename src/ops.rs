//! Logging, metrics, spans, health checks, the status page and the Kafka Connect REST API.
//!
//! Each relay reports its state to a [`ConnectorStatus`] and reads control requests from it. A
//! [`Monitor`] aggregates all connectors of the process, and the [`Server`] exposes the result over
//! HTTP. Nothing here blocks the relay: an update costs a few atomic operations.

mod access;
mod blockers;
mod catch_up;
mod connect;
mod connector_info;
mod connector_status;
mod control;
mod counters;
mod delay;
mod freshness;
mod gap_watch;
mod health;
mod http;
mod interruptions;
mod log_levels;
mod logging;
mod metrics;
mod monitor;
pub(crate) mod open_files;
mod overview;
mod page;
mod pause;
mod progress;
mod quarkus;
mod readiness;
mod recent_errors;
mod registrar;
mod reports;
mod runbooks;
mod skips;
mod slot_watch;
mod snapshot_progress;
mod standing;
mod status_summary;
#[cfg(test)]
mod testing;
mod traces;
mod trend;
mod verdict;
mod worker_status;

pub(crate) use access::{AccessSettings, BearerToken};
pub use connect::{EventFinder, EventQuery, FoundEvent};
pub use connector_info::ConnectorInfo;
pub use connector_status::ConnectorStatus;
pub use control::DesiredState;
pub use http::{ListenError, Server};
pub use logging::{LogFormat, init, set_default_connector};
#[cfg(test)]
pub(crate) use metrics::METRIC_SECTIONS;
pub use metrics::{CaptureMetrics, Handles, QueueMetrics, Stages, TableMetrics};
pub use monitor::{HealthResponse, Monitor};
pub(crate) use registrar::{
    ChangeOutcome, ConnectorChange, IdleState, OptionDefinition, OptionError, Refusal, Registrar,
    Registration,
};
pub use runbooks::{Runbook, RunbookVariables};
pub(crate) use traces::{
    ExportSettings, Span, SpanError, SpanExporter, SpanMessage, SpanSource, Tracer,
};

pub(crate) use blockers::BlockerView;
pub(crate) use control::PauseWriter;
pub(crate) use freshness::Freshness;
pub(crate) use progress::AttemptStage;
pub(crate) use reports::{ConnectorReport, Involvement, ReportedState};
pub(crate) use skips::{SKIP_TIMEOUT, SkipOrder, SkipRefusal, SkippedRow};
pub(crate) use snapshot_progress::SnapshotProgress;
pub(crate) use standing::Standing;
pub(crate) use verdict::ProblemView;
pub(crate) use worker_status::WorkerStatus;

/// The commit that outboxd was built from, as determined by `build.rs`.
pub(crate) const COMMIT: &str = env!("OUTBOXD_COMMIT");
