//! The variants of the readiness check, which the query of `/health/ready` selects.

use serde::Deserialize;

use super::{HealthResponse, Monitor, WorkerStatus};
use crate::clock;

/// The query parameters of `/health/ready`.
#[derive(Deserialize)]
pub(super) struct ReadinessQuery {
    /// Whether a connector on standby counts as ready.
    standbyok: Option<bool>,
    #[serde(default)]
    connectors: Quorum,
}

/// The connectors that must be ready for the process to be ready.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Quorum {
    #[default]
    All,
    Any,
}

impl ReadinessQuery {
    /// Checks the readiness of the process. The response always lists every connector.
    pub(super) fn check(&self, monitor: &Monitor) -> HealthResponse {
        let is_any_enough = self.connectors == Quorum::Any;
        // `any` is meant for rolling updates, in which the old replica still holds every slot.
        let accepts_standby = self.standbyok.unwrap_or(is_any_enough);
        let mut health = match accepts_standby {
            true if is_any_enough => {
                monitor.check_all(|connector| connector.ready_to_take_over(clock::now()))
            }
            true => monitor.ready_or_standby(),
            false => monitor.ready(),
        };
        if is_any_enough {
            // A worker without connectors must be able to receive its first registration.
            health.ok = health.connectors().iter().any(|connector| connector.ok)
                || health.connectors().is_empty() && monitor.worker().is_some();
        }
        health.worker = monitor.worker_problem();
        health.ok &= health.worker.is_none()
            || accepts_standby && monitor.worker().is_some_and(WorkerStatus::is_standby);
        health
    }
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;

    use super::*;
    use crate::model::{Cause, Problem};
    use crate::ops::ConnectorInfo;

    fn parse(query: &str) -> Option<ReadinessQuery> {
        let uri = format!("/health/ready?{query}").parse().unwrap();
        Query::try_from_uri(&uri).ok().map(|Query(query)| query)
    }

    fn is_ready(query: &str, states: &[&str]) -> bool {
        let monitor = Monitor::new("2");
        let problem = |cause| Problem::new(cause, "detail");
        for state in states {
            let connector = monitor.connector(ConnectorInfo::named(state));
            match *state {
                "streaming" => connector.report_streaming(None),
                "degraded" => connector.report_streaming(Some(problem(Cause::BrokerUnavailable))),
                "standby" => connector.report_standby(problem(Cause::Standby)),
                "cut off" => {
                    connector.set_standby_problem(Some(problem(Cause::BrokerUnavailable)));
                    connector.report_standby(problem(Cause::Standby));
                }
                "waiting" => connector.report_waiting(problem(Cause::DatabaseUnavailable)),
                "failed" => connector.report_failed(problem(Cause::InvalidConfiguration)),
                "paused" => connector.set_paused(),
                "starting" => {}
                other => panic!("unknown state {other}"),
            }
        }
        let health = parse(query).unwrap().check(&monitor);
        assert_eq!(health.connectors().len(), states.len());
        health.ok
    }

    const NOT_WORKING: [&str; 5] = ["cut off", "degraded", "waiting", "failed", "starting"];

    #[test]
    fn one_working_connector_is_enough_for_any() {
        for working in ["streaming", "standby", "paused"] {
            let states = [&NOT_WORKING[..], &[working]].concat();
            assert!(is_ready("connectors=any", &states), "{working}");
            for query in ["", "connectors=all", "standbyok=true"] {
                assert!(!is_ready(query, &states), "{working}, {query}");
            }
        }
    }

    #[test]
    fn process_in_which_nothing_works_is_not_ready() {
        assert!(!is_ready("connectors=any", &NOT_WORKING));
        assert!(!is_ready("connectors=any", &[]));
    }

    #[test]
    fn standbyok_overrides_the_default_of_each_variant() {
        assert!(!is_ready("", &["standby"]));
        assert!(is_ready("standbyok=true", &["standby", "cut off"]));
        assert!(!is_ready("connectors=any&standbyok=false", &["standby"]));
    }

    #[test]
    fn unknown_variant_is_rejected() {
        assert!(parse("connectors=some").is_none());
    }
}
