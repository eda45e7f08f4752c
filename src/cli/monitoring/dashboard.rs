//! `outboxd dashboard`: generates a Grafana dashboard.

use clap::Args;
use serde_json::{Value, json};

use crate::cli::{Exit, print_error, print_line};

/// `outboxd dashboard`
#[derive(Debug, Args)]
pub(in crate::cli) struct DashboardArgs {
    /// Dashboard title.
    #[arg(long, default_value = "outboxd")]
    title: String,
    /// Only show series with this label, e.g. job=outboxd. Can be repeated.
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
}

/// A Grafana panel. Each query is an (expression, legend) pair; `@` in an expression is replaced
/// with the connector's label selector.
struct Panel {
    title: &'static str,
    unit: &'static str,
    kind: &'static str,
    width: u32,
    queries: &'static [(&'static str, &'static str)],
}

const fn graph(
    title: &'static str,
    unit: &'static str,
    queries: &'static [(&'static str, &'static str)],
) -> Panel {
    panel(title, unit, "timeseries", 8, queries)
}

const fn panel(
    title: &'static str,
    unit: &'static str,
    kind: &'static str,
    width: u32,
    queries: &'static [(&'static str, &'static str)],
) -> Panel {
    Panel {
        title,
        unit,
        kind,
        width,
        queries,
    }
}

/// All panels, most important first.
#[rustfmt::skip] // Keep one query per line, so that the list reads as a table.
const PANELS: &[Panel] = &[
    panel("Delivering", "bool_yes_no", "stat", 4, &[("outboxd_ready{@}", "{{connector}}")]),
    panel("Slot active", "bool_yes_no", "stat", 4, &[("outboxd_slot_active{@}", "{{connector}}")]),
    panel("wal_status", "none", "stat", 4, &[("outboxd_slot_wal_status{@} == 1", "{{connector}}: {{status}}")]),
    panel("Paused", "bool_yes_no", "stat", 4, &[("outboxd_paused{@}", "{{connector}}")]),
    panel("Events per second", "cps", "stat", 4, &[("sum by (connector) (rate(outboxd_events_delivered_total{@}[$__rate_interval]))", "{{connector}}")]),
    panel("Version", "none", "stat", 4, &[("outboxd_build_info", "{{version}} {{commit}}")]),
    graph("Events by topic", "cps", &[("sum by (topic) (rate(outboxd_events_delivered_total{@}[$__rate_interval]))", "{{topic}}")]),
    graph("Commit to acknowledgement", "s", &[
        ("histogram_quantile(0.5, sum by (le) (rate(outboxd_commit_to_acknowledged_seconds_bucket{@}[$__rate_interval])))", "p50"),
        ("histogram_quantile(0.95, sum by (le) (rate(outboxd_commit_to_acknowledged_seconds_bucket{@}[$__rate_interval])))", "p95"),
        ("histogram_quantile(0.99, sum by (le) (rate(outboxd_commit_to_acknowledged_seconds_bucket{@}[$__rate_interval])))", "p99"),
    ]),
    graph("Average latency by stage", "s", &[
        ("sum(rate(outboxd_commit_to_decoded_seconds_sum{@}[$__rate_interval])) / sum(rate(outboxd_commit_to_decoded_seconds_count{@}[$__rate_interval]))", "PostgreSQL: commit to read"),
        ("sum(rate(outboxd_decoded_to_enqueued_seconds_sum{@}[$__rate_interval])) / sum(rate(outboxd_decoded_to_enqueued_seconds_count{@}[$__rate_interval]))", "waiting for capacity"),
        ("sum(rate(outboxd_enqueued_to_acknowledged_seconds_sum{@}[$__rate_interval])) / sum(rate(outboxd_enqueued_to_acknowledged_seconds_count{@}[$__rate_interval]))", "Kafka: enqueued to acknowledged"),
    ]),
    graph("WAL retained by the slot", "bytes", &[
        ("outboxd_slot_retained_wal_bytes{@}", "retained, {{connector}}"),
        ("outboxd_slot_confirmed_lag_bytes{@}", "unconfirmed, {{connector}}"),
    ]),
    graph("WAL remaining before slot invalidation", "bytes", &[("outboxd_slot_safe_wal_size_bytes{@}", "{{connector}}")]),
    graph("Slot inactive time", "s", &[("outboxd_slot_inactive_seconds{@}", "{{connector}}")]),
    graph("In flight", "none", &[
        ("outboxd_in_flight_events{@}", "events, {{connector}}"),
        ("outboxd_in_flight_events_limit{@}", "limit, {{connector}}"),
    ]),
    graph("Oldest unacknowledged", "s", &[("outboxd_oldest_unacknowledged_age_seconds{@}", "{{connector}}")]),
    graph("Time since last progress", "s", &[("time() - outboxd_last_progress_timestamp_seconds{@}", "{{connector}}")]),
    graph("Errors by class", "cps", &[("sum by (class) (rate(outboxd_errors_total{@}[$__rate_interval]))", "{{class}}")]),
    graph("Events that could not be sent", "none", &[
        ("increase(outboxd_poison_events_total{@}[$__rate_interval])", "poison events, {{connector}}"),
        ("increase(outboxd_dead_letters_total{@}[$__rate_interval])", "dead letters, {{connector}}"),
        ("increase(outboxd_skipped_events_total{@}[$__rate_interval])", "skipped, {{connector}}"),
    ]),
    graph("Reconnects and skipped duplicates", "none", &[
        ("increase(outboxd_reconnects_total{@}[$__rate_interval])", "reconnects, {{connector}}"),
        ("increase(outboxd_skipped_duplicates_total{@}[$__rate_interval])", "skipped duplicates, {{connector}}"),
    ]),
    graph("Open gaps", "none", &[("outboxd_open_gaps{@}", "{{state}}, {{connector}}")]),
    graph("Missing events", "none", &[("outboxd_missing_events{@}", "{{connector}}")]),
    graph("Gap detection", "bool_yes_no", &[
        ("outboxd_check_failing{@}", "check failing, {{connector}}"),
        ("outboxd_gaps_stored{@}", "gaps stored, {{connector}}"),
    ]),
    graph("Broker round trip", "s", &[("outboxd_broker_round_trip_seconds{@}", "{{broker}} {{quantile}}")]),
    graph("Broker throttling", "s", &[("outboxd_broker_throttle_seconds{@}", "{{broker}}")]),
    graph("Broker requests", "none", &[
        ("outboxd_broker_waiting_requests{@}", "queued, {{broker}}"),
        ("outboxd_broker_unanswered_requests{@}", "in flight, {{broker}}"),
    ]),
    graph("Batches", "none", &[("outboxd_client_batch_records{@}", "records, {{connector}}")]),
    graph("Batch size", "bytes", &[("outboxd_client_batch_bytes{@}", "{{connector}}")]),
    graph("Brokers connected", "none", &[("outboxd_broker_up{@}", "{{broker}}")]),
    graph("catalog_xmin age", "none", &[("outboxd_slot_catalog_xmin_age{@}", "{{connector}}")]),
    graph("Remaining token lifetime", "s", &[("outboxd_token_expiry_timestamp_seconds{@} - time()", "{{connector}}, {{for}}")]),
    graph("MySQL binlog", "s", &[
        ("outboxd_binlog_lag_seconds{@}", "lag, {{connector}}"),
        ("outboxd_binlog_headroom_seconds{@}", "time until expiry, {{connector}}"),
    ]),
    graph("Memory", "bytes", &[("process_resident_memory_bytes * on (instance, job) group_left () outboxd_build_info", "{{instance}}")]),
    graph("CPU", "none", &[("rate(process_cpu_seconds_total[$__rate_interval]) * on (instance, job) group_left () outboxd_build_info", "{{instance}}")]),
];

impl DashboardArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        match self
            .to_json()
            .map(|json| serde_json::to_string_pretty(&json))
        {
            Ok(Ok(text)) => {
                print_line(&text);
                Exit::Clean
            }
            Ok(Err(error)) => print_error(&error, Exit::Failed),
            Err(reason) => print_error(&reason, Exit::Usage),
        }
    }

    fn to_json(&self) -> Result<Value, String> {
        let mut labels = String::new();
        for label in &self.labels {
            let (name, value) = label
                .split_once('=')
                .ok_or_else(|| format!("--label {label}: expected NAME=VALUE"))?;
            labels.push_str(&format!("{name}=\"{value}\", "));
        }
        let selector = format!("{labels}connector=~\"$connector\"");
        let (mut x, mut y) = (0, 0);
        let mut panels = Vec::new();
        for (panel, id) in PANELS.iter().zip(1_u32..) {
            let height = if panel.kind == "stat" { 4 } else { 8 };
            panels.push(panel.to_json(id, [x, y, panel.width, height], &selector));
            x += panel.width;
            // All panels in a row have the same height.
            if x >= 24 {
                (x, y) = (0, y + height);
            }
        }
        let datasource = json!({"type": "prometheus", "uid": "${datasource}"});
        Ok(json!({
            "title": self.title,
            "uid": "outboxd",
            "tags": ["outboxd"],
            "schemaVersion": 39,
            "editable": true,
            "refresh": "10s",
            "time": {"from": "now-1h", "to": "now"},
            "templating": {"list": [
                {"name": "datasource", "type": "datasource", "query": "prometheus", "label": "Prometheus"},
                {"name": "connector", "type": "query", "label": "Connector", "datasource": datasource,
                 "query": {"query": format!("label_values(outboxd_ready{{{}}}, connector)", labels.trim_end_matches(", ")), "refId": "connector"},
                 "includeAll": true, "allValue": ".*", "multi": true, "refresh": 2,
                 "current": {"text": "All", "value": "$__all"}},
            ]},
            "annotations": {"list": [
                {"name": "Starts", "enable": true, "iconColor": "blue", "datasource": datasource,
                 "expr": "changes(process_start_time_seconds[1m]) > 0 and on (instance, job) outboxd_build_info",
                 "titleFormat": "started"},
            ]},
            "panels": panels,
        }))
    }
}

impl Panel {
    fn to_json(&self, id: u32, [x, y, width, height]: [u32; 4], selector: &str) -> Value {
        let datasource = json!({"type": "prometheus", "uid": "${datasource}"});
        let ref_ids = ["A", "B", "C", "D"];
        let targets = self.queries.iter().zip(ref_ids);
        let targets: Vec<Value> = targets
            .map(|((query, legend), ref_id)| {
                let query = query.replace('@', selector);
                json!({"refId": ref_id, "datasource": datasource, "expr": query, "legendFormat": legend})
            })
            .collect();
        json!({
            "id": id,
            "title": self.title,
            "type": self.kind,
            "datasource": datasource,
            "gridPos": {"x": x, "y": y, "w": width, "h": height},
            "fieldConfig": {"defaults": {"unit": self.unit}, "overrides": []},
            "targets": targets,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panels_fit_the_grid_and_keep_all_queries() {
        let dashboard = DashboardArgs {
            title: "t".to_owned(),
            labels: vec!["job=relays".to_owned()],
        };
        let json = dashboard.to_json().unwrap();
        let panels = json["panels"].as_array().unwrap();
        assert_eq!(panels.len(), PANELS.len());
        for (panel, json) in PANELS.iter().zip(panels) {
            let targets = json["targets"].as_array().unwrap();
            assert_eq!(targets.len(), panel.queries.len(), "{}", panel.title);
            let right_edge =
                json["gridPos"]["x"].as_u64().unwrap() + json["gridPos"]["w"].as_u64().unwrap();
            assert!(right_edge <= 24, "{}", panel.title);
        }
        let expr = panels[0]["targets"][0]["expr"].as_str().unwrap();
        assert_eq!(
            expr,
            r#"outboxd_ready{job="relays", connector=~"$connector"}"#
        );
    }
}
