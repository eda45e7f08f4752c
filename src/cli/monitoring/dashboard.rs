//! `outboxd dashboard`: generates a Grafana dashboard.

use clap::Args;
use serde_json::{Value, json};

use crate::cli::{Exit, print_error, print_verbatim};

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
/// with the connector's label selector, and `#` with that of the process.
struct Panel {
    title: &'static str,
    unit: &'static str,
    kind: &'static str,
    width: u32,
    queries: &'static [(&'static str, &'static str)],
    /// The text and colour of the values 0, 1 and so on, if the panel shows states.
    states: &'static [(&'static str, &'static str)],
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
        states: &[],
    }
}

const fn state_panel(
    title: &'static str,
    states: &'static [(&'static str, &'static str)],
    queries: &'static [(&'static str, &'static str)],
) -> Panel {
    Panel {
        states,
        ..panel(title, "none", "stat", 6, queries)
    }
}

/// The worst verdict among a connector's replicas. It is unknown if only standbys respond, or if none
/// does any more.
const VERDICT: &str = concat!(
    r#"4 * group by (connector) (outboxd_problem{@, severity="page"} > 0)"#,
    r#" or 3 * group by (connector) (outboxd_problem{@, severity="warn"} > 0)"#,
    r#" or 0 * group by (connector) (outboxd_ready{@} == 1 unless ignoring (cause, severity, runbook) outboxd_problem{@, cause="standby"} > 0)"#,
    r#" or group by (connector) (outboxd_problem{@, cause="starting"} > 0)"#,
    " or 2 * group by (connector) (last_over_time(outboxd_ready{@}[1h]))",
);

/// All panels, most important first. `>= 0` leaves out the NaN of connectors without a slot.
#[rustfmt::skip] // Keep one query per line, so that the list reads as a table.
const PANELS: &[Panel] = &[
    state_panel("Verdict", &[("ok", "green"), ("starting", "blue"), ("unknown", "orange"), ("warn", "yellow"), ("page", "red")], &[(VERDICT, "{{connector}}")]),
    state_panel("Problems", &[("none", "green"), ("warn", "yellow"), ("page", "red")], &[
        (r#"2 * group by (connector, cause) (outboxd_problem{@, severity="page"} > 0) or group by (connector, cause) (outboxd_problem{@, severity="warn"} > 0) or on (connector) 0 * group by (connector) (outboxd_ready{@})"#, "{{connector}} {{cause}}"),
    ]),
    state_panel("Delivering", &[("no", "red"), ("yes", "green"), ("snapshot", "blue")], &[("2 * group by (connector) (outboxd_snapshot_running{@} == 1) or max by (connector) (outboxd_ready{@})", "{{connector}}")]),
    panel("Events per second", "cps", "stat", 6, &[("sum by (connector) (rate(outboxd_events_delivered_total{@}[$__rate_interval]))", "{{connector}}")]),
    graph("Delay", "s", &[("max by (connector) (outboxd_delay_seconds{@})", "{{connector}}")]),
    graph("Backlog in the WAL", "bytes", &[("max by (connector) (outboxd_slot_confirmed_lag_bytes{@} >= 0)", "{{connector}}")]),
    graph("Backlog in polled tables", "none", &[("max by (connector, table) (outboxd_pending_rows{@})", "{{connector}}, {{table}}")]),
    graph("Backlog in the binlog", "s", &[("max by (connector) (outboxd_binlog_lag_seconds{@})", "{{connector}}")]),
    graph("Backlog in change tables", "s", &[
        ("max by (connector) (outboxd_changes_lag_seconds{@})", "captured, not delivered, {{connector}}"),
        ("max by (connector) (outboxd_capture_latency_seconds{@})", "commit to capture, {{connector}}"),
    ]),
    graph("Polled rows that are not sent", "none", &[
        ("max by (connector, table) (outboxd_dead_rows{@})", "dead, {{connector}}, {{table}}"),
        ("max by (connector, table) (outboxd_stranded_rows{@})", "stranded, {{connector}}, {{table}}"),
    ]),
    panel("Standbys", "none", "stat", 4, &[(r#"sum by (connector) (outboxd_problem{@, cause="standby"} > bool 0)"#, "{{connector}}")]),
    panel("Paused", "bool_yes_no", "stat", 4, &[("max by (connector) (outboxd_paused{@})", "{{connector}}")]),
    panel("Slot active", "bool_yes_no", "stat", 4, &[("max by (connector) (outboxd_slot_active{@} >= 0)", "{{connector}}")]),
    panel("wal_status", "none", "stat", 6, &[("max by (connector, status) (outboxd_slot_wal_status{@}) == 1", "{{connector}}: {{status}}")]),
    panel("Version", "none", "stat", 6, &[("count by (version, commit) (outboxd_build_info{#})", "{{version}} {{commit}}")]),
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
    graph("WAL retained by the slot", "bytes", &[("max by (connector) (outboxd_slot_retained_wal_bytes{@})", "{{connector}}")]),
    graph("WAL remaining before slot invalidation", "bytes", &[("max by (connector) (outboxd_slot_safe_wal_size_bytes{@})", "{{connector}}")]),
    graph("Slot inactive time", "s", &[("max by (connector) (outboxd_slot_inactive_seconds{@})", "{{connector}}")]),
    graph("In flight", "none", &[
        ("max by (connector) (outboxd_in_flight_events{@})", "events, {{connector}}"),
        ("max by (connector) (outboxd_in_flight_events_limit{@})", "limit, {{connector}}"),
    ]),
    graph("Oldest unacknowledged", "s", &[("max by (connector) (outboxd_oldest_unacknowledged_age_seconds{@})", "{{connector}}")]),
    graph("Time since last progress", "s", &[("time() - max by (connector) (outboxd_last_progress_timestamp_seconds{@} > 0)", "{{connector}}")]),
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
    graph("Open gaps", "none", &[("max by (connector, state) (outboxd_open_gaps{@})", "{{state}}, {{connector}}")]),
    graph("Missing events", "none", &[("max by (connector) (outboxd_missing_events{@})", "{{connector}}")]),
    graph("Gap detection", "bool_yes_no", &[
        ("max by (connector) (outboxd_check_failing{@})", "check failing, {{connector}}"),
        ("max by (connector) (outboxd_gaps_stored{@})", "gaps stored, {{connector}}"),
    ]),
    graph("Broker round trip", "s", &[("outboxd_broker_round_trip_seconds{@}", "{{broker}} {{quantile}}")]),
    graph("Broker throttling", "s", &[("outboxd_broker_throttle_seconds{@}", "{{broker}}")]),
    graph("Broker requests", "none", &[
        ("outboxd_broker_waiting_requests{@}", "queued, {{broker}}"),
        ("outboxd_broker_unanswered_requests{@}", "in flight, {{broker}}"),
    ]),
    graph("Batches", "none", &[("max by (connector) (outboxd_client_batch_records{@})", "records, {{connector}}")]),
    graph("Batch size", "bytes", &[("max by (connector) (outboxd_client_batch_bytes{@})", "{{connector}}")]),
    graph("Brokers connected", "none", &[("outboxd_broker_up{@}", "{{broker}}")]),
    graph("catalog_xmin age", "none", &[("max by (connector) (outboxd_slot_catalog_xmin_age{@})", "{{connector}}")]),
    graph("Remaining token lifetime", "s", &[("outboxd_token_expiry_timestamp_seconds{@} - time()", "{{connector}}, {{for}}")]),
    graph("Time until the binlog expires", "s", &[("min by (connector) (outboxd_binlog_headroom_seconds{@})", "{{connector}}")]),
    graph("Memory", "bytes", &[("process_resident_memory_bytes{#} * on (instance, job) group_left () outboxd_build_info{#}", "{{instance}}")]),
    graph("CPU", "none", &[("rate(process_cpu_seconds_total{#}[$__rate_interval]) * on (instance, job) group_left () outboxd_build_info{#}", "{{instance}}")]),
];

impl DashboardArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        match self
            .to_json()
            .map(|json| serde_json::to_string_pretty(&json))
        {
            Ok(Ok(text)) => {
                print_verbatim(&text);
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
            labels.push_str(&format!("{name}={}, ", json!(value)));
        }

        let (mut x, mut y) = (0, 0);
        let mut panels = Vec::new();
        for (panel, id) in PANELS.iter().zip(1_u32..) {
            let height = if panel.kind == "stat" { 4 } else { 8 };
            panels.push(panel.to_json(id, [x, y, panel.width, height], &labels));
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
                 "query": {"query": add_selectors("label_values(outboxd_ready{#}, connector)", &labels), "refId": "connector"},
                 "includeAll": true, "allValue": ".*", "multi": true, "refresh": 2,
                 "current": {"text": "All", "value": "$__all"}},
            ]},
            "annotations": {"list": [
                {"name": "Starts", "enable": true, "iconColor": "blue", "datasource": datasource,
                 "expr": add_selectors("changes(process_start_time_seconds{#}[1m]) > 0 and on (instance, job) outboxd_build_info{#}", &labels),
                 "titleFormat": "started"},
            ]},
            "panels": panels,
        }))
    }
}

/// Replaces a query's `@` and `#`. Each matcher in `labels` ends with a comma and a space.
fn add_selectors(query: &str, labels: &str) -> String {
    let connector = format!("{labels}connector=~\"$connector\"");
    let parts = query.split('#').map(|part| part.replace('@', &connector));
    Vec::from_iter(parts).join(labels.trim_end_matches(", "))
}

impl Panel {
    fn to_json(&self, id: u32, [x, y, width, height]: [u32; 4], labels: &str) -> Value {
        let datasource = json!({"type": "prometheus", "uid": "${datasource}"});
        // A range query would keep showing a state that has ended.
        let is_stat = self.kind == "stat";
        let ref_ids = ["A", "B", "C", "D"];
        let targets = self.queries.iter().zip(ref_ids);
        let targets: Vec<Value> = targets
            .map(|((query, legend), ref_id)| {
                let query = add_selectors(query, labels);
                json!({"refId": ref_id, "datasource": datasource, "expr": query, "legendFormat": legend, "instant": is_stat})
            })
            .collect();

        let states = self.states.iter().enumerate();
        let states = Value::from_iter(states.map(|(value, (text, colour))| {
            (value.to_string(), json!({"text": text, "color": colour}))
        }));
        let (defaults, options) = if is_stat {
            let mappings = json!([{"type": "value", "options": states}]);
            let colour = json!({"mode": "fixed", "fixedColor": "text"});
            (
                json!({"unit": self.unit, "mappings": mappings, "color": colour}),
                json!({"textMode": "value_and_name"}),
            )
        } else {
            (json!({"unit": self.unit}), json!({}))
        };

        json!({
            "id": id,
            "title": self.title,
            "type": self.kind,
            "datasource": datasource,
            "gridPos": {"x": x, "y": y, "w": width, "h": height},
            "fieldConfig": {"defaults": defaults, "overrides": []},
            "options": options,
            "targets": targets,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panels_fit_the_grid_and_every_metric_has_the_labels() {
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

        let text = json.to_string();
        for prefix in ["outboxd_", "process_"] {
            for metric in text.split(prefix).skip(1) {
                let selector = metric.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
                assert!(selector.starts_with(r#"{job=\"relays\""#), "{metric}");
            }
        }
    }
}
