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

/// The labels that tell deployments apart, each with the title of its variable. "All" also matches a
/// series without the label.
const DEPLOYMENT_LABELS: [(&str, &str); 3] = [
    ("cluster", "Cluster"),
    ("namespace", "Namespace"),
    ("job", "Job"),
];

const GRID_WIDTH: u32 = 24;

/// A Grafana panel. Each query is an (expression, legend) pair; `@` in an expression is replaced
/// with the connector's label selector, `#` with that of the process, and `%` with the names of the
/// deployment's labels. Their values are appended to the legend.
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
    r#"4 * group by (%, connector) (outboxd_problem{@, severity="page"} > 0)"#,
    r#" or 3 * group by (%, connector) (outboxd_problem{@, severity="warn"} > 0)"#,
    r#" or 0 * group by (%, connector) (outboxd_ready{@} == 1 unless ignoring (cause, severity, runbook) outboxd_problem{@, cause="standby"} > 0)"#,
    r#" or group by (%, connector) (outboxd_problem{@, cause="starting"} > 0)"#,
    " or 2 * group by (%, connector) (last_over_time(outboxd_ready{@}[1h]))",
);

/// The panels of a WAL connector, most important first. Most apply to every source.
/// `>= 0` leaves out the NaN of connectors without a slot.
#[rustfmt::skip] // Keep one query per line, so that the list reads as a table.
const PANELS: &[Panel] = &[
    state_panel("Verdict", &[("ok", "green"), ("starting", "blue"), ("unknown", "orange"), ("warn", "yellow"), ("page", "red")], &[(VERDICT, "{{connector}}")]),
    state_panel("Problems", &[("none", "green"), ("warn", "yellow"), ("page", "red")], &[
        (r#"2 * group by (%, connector, cause) (outboxd_problem{@, severity="page"} > 0) or group by (%, connector, cause) (outboxd_problem{@, severity="warn"} > 0) or on (%, connector) 0 * group by (%, connector) (outboxd_ready{@})"#, "{{connector}} {{cause}}"),
    ]),
    state_panel("Delivering", &[("no", "red"), ("yes", "green"), ("snapshot", "blue"), ("unknown", "orange")], &[("2 * group by (%, connector) (outboxd_snapshot_running{@} == 1) or max by (%, connector) (outboxd_ready{@}) or 3 * group by (%, connector) (last_over_time(outboxd_ready{@}[1h]))", "{{connector}}")]),
    panel("Events per second", "cps", "stat", 6, &[("sum by (%, connector) (rate(outboxd_events_delivered_total{@}[$__rate_interval]))", "{{connector}}")]),
    graph("Delay", "s", &[("max by (%, connector) (outboxd_delay_seconds{@})", "{{connector}}")]),
    graph("Backlog in the WAL", "bytes", &[("max by (%, connector) (outboxd_slot_confirmed_lag_bytes{@} >= 0)", "{{connector}}")]),
    graph("WAL retained by the slot", "bytes", &[("max by (%, connector) (outboxd_slot_retained_wal_bytes{@})", "{{connector}}")]),
    graph("Events by topic", "cps", &[("sum by (%, topic) (rate(outboxd_events_delivered_total{@}[$__rate_interval]))", "{{topic}}")]),
    graph("Commit to acknowledgement", "s", &[
        ("histogram_quantile(0.5, sum by (%, le) (rate(outboxd_commit_to_acknowledged_seconds_bucket{@}[$__rate_interval])))", "p50"),
        ("histogram_quantile(0.95, sum by (%, le) (rate(outboxd_commit_to_acknowledged_seconds_bucket{@}[$__rate_interval])))", "p95"),
        ("histogram_quantile(0.99, sum by (%, le) (rate(outboxd_commit_to_acknowledged_seconds_bucket{@}[$__rate_interval])))", "p99"),
    ]),
    graph("Average latency by stage", "s", &[
        ("sum by (%) (rate(outboxd_commit_to_decoded_seconds_sum{@}[$__rate_interval])) / sum by (%) (rate(outboxd_commit_to_decoded_seconds_count{@}[$__rate_interval]))", "PostgreSQL: commit to read"),
        ("sum by (%) (rate(outboxd_decoded_to_enqueued_seconds_sum{@}[$__rate_interval])) / sum by (%) (rate(outboxd_decoded_to_enqueued_seconds_count{@}[$__rate_interval]))", "waiting for capacity"),
        ("sum by (%) (rate(outboxd_enqueued_to_acknowledged_seconds_sum{@}[$__rate_interval])) / sum by (%) (rate(outboxd_enqueued_to_acknowledged_seconds_count{@}[$__rate_interval]))", "Kafka: enqueued to acknowledged"),
    ]),
    panel("Standbys", "none", "stat", 4, &[(r#"sum by (%, connector) (outboxd_problem{@, cause="standby"} > bool 0)"#, "{{connector}}")]),
    panel("Paused", "bool_yes_no", "stat", 4, &[("max by (%, connector) (outboxd_paused{@})", "{{connector}}")]),
    panel("Slot active", "bool_yes_no", "stat", 4, &[("max by (%, connector) (outboxd_slot_active{@} >= 0)", "{{connector}}")]),
    panel("wal_status", "none", "stat", 6, &[("max by (%, connector, status) (outboxd_slot_wal_status{@}) == 1", "{{connector}}: {{status}}")]),
    panel("Version", "none", "stat", 6, &[("count by (%, version, commit) (outboxd_build_info{#})", "{{version}} {{commit}}")]),
    graph("WAL remaining before slot invalidation", "bytes", &[("max by (%, connector) (outboxd_slot_safe_wal_size_bytes{@})", "{{connector}}")]),
    graph("Slot inactive time", "s", &[("max by (%, connector) (outboxd_slot_inactive_seconds{@})", "{{connector}}")]),
    graph("In flight", "none", &[
        ("max by (%, connector) (outboxd_in_flight_events{@})", "events, {{connector}}"),
        ("max by (%, connector) (outboxd_in_flight_events_limit{@})", "limit, {{connector}}"),
    ]),
    graph("Oldest unacknowledged", "s", &[("max by (%, connector) (outboxd_oldest_unacknowledged_age_seconds{@})", "{{connector}}")]),
    graph("Time since last progress", "s", &[("time() - max by (%, connector) (outboxd_last_progress_timestamp_seconds{@} > 0)", "{{connector}}")]),
    graph("Errors by class", "cps", &[("sum by (%, class) (rate(outboxd_errors_total{@}[$__rate_interval]))", "{{class}}")]),
    graph("Events that could not be sent", "none", &[
        ("sum by (%, connector) (increase(outboxd_poison_events_total{@}[$__rate_interval]))", "poison events, {{connector}}"),
        ("sum by (%, connector) (increase(outboxd_dead_letters_total{@}[$__rate_interval]))", "dead letters, {{connector}}"),
        ("sum by (%, connector) (increase(outboxd_skipped_events_total{@}[$__rate_interval]))", "skipped, {{connector}}"),
    ]),
    graph("Reconnects and skipped duplicates", "none", &[
        ("sum by (%, connector) (increase(outboxd_reconnects_total{@}[$__rate_interval]))", "reconnects, {{connector}}"),
        ("sum by (%, connector) (increase(outboxd_skipped_duplicates_total{@}[$__rate_interval]))", "skipped duplicates, {{connector}}"),
    ]),
    graph("Open gaps", "none", &[("max by (%, connector, state) (outboxd_open_gaps{@})", "{{state}}, {{connector}}")]),
    graph("Missing events", "none", &[("max by (%, connector) (outboxd_missing_events{@})", "{{connector}}")]),
    graph("Gap detection", "bool_yes_no", &[
        ("max by (%, connector) (outboxd_check_failing{@})", "check failing, {{connector}}"),
        ("max by (%, connector) (outboxd_gaps_stored{@})", "gaps stored, {{connector}}"),
    ]),
    graph("Broker round trip", "s", &[("outboxd_broker_round_trip_seconds{@}", "{{broker}} {{quantile}}, {{connector}}, {{instance}}")]),
    graph("Broker throttling", "s", &[("outboxd_broker_throttle_seconds{@}", "{{broker}}, {{connector}}, {{instance}}")]),
    graph("Broker requests", "none", &[
        ("outboxd_broker_waiting_requests{@}", "queued, {{broker}}, {{connector}}, {{instance}}"),
        ("outboxd_broker_unanswered_requests{@}", "in flight, {{broker}}, {{connector}}, {{instance}}"),
    ]),
    graph("Batches", "none", &[("max by (%, connector) (outboxd_client_batch_records{@})", "records, {{connector}}")]),
    graph("Batch size", "bytes", &[("max by (%, connector) (outboxd_client_batch_bytes{@})", "{{connector}}")]),
    graph("Brokers connected", "none", &[("outboxd_broker_up{@}", "{{broker}}, {{connector}}, {{instance}}")]),
    graph("catalog_xmin age", "none", &[("max by (%, connector) (outboxd_slot_catalog_xmin_age{@})", "{{connector}}")]),
    graph("Remaining token lifetime", "s", &[("outboxd_token_expiry_timestamp_seconds{@} - time()", "{{for}}, {{connector}}, {{instance}}")]),
    graph("Memory", "bytes", &[("process_resident_memory_bytes{#} * on (%, instance) group_left () outboxd_build_info{#}", "{{instance}}")]),
    graph("CPU", "none", &[("rate(process_cpu_seconds_total{#}[$__rate_interval]) * on (%, instance) group_left () outboxd_build_info{#}", "{{instance}}")]),
];

/// The titles and panels of the collapsed rows, which follow the other panels.
#[rustfmt::skip]
const ROWS: &[(&str, &[Panel])] = &[
    ("Polled tables and Cosmos DB", &[
        graph("Backlog in polled tables", "none", &[("max by (%, connector, table) (outboxd_pending_rows{@})", "{{connector}}, {{table}}")]),
        graph("Polled rows that are not sent", "none", &[
            ("max by (%, connector, table) (outboxd_dead_rows{@})", "dead, {{connector}}, {{table}}"),
            ("max by (%, connector, table) (outboxd_stranded_rows{@})", "stranded, {{connector}}, {{table}}"),
        ]),
    ]),
    ("MySQL binlog", &[
        graph("Backlog in the binlog", "s", &[("max by (%, connector) (outboxd_binlog_lag_seconds{@})", "{{connector}}")]),
        graph("Time until the binlog expires", "s", &[("min by (%, connector) (outboxd_binlog_headroom_seconds{@})", "{{connector}}")]),
    ]),
    ("SQL Server change tables", &[
        graph("Backlog in change tables", "s", &[
            ("max by (%, connector) (outboxd_changes_lag_seconds{@})", "captured, not delivered, {{connector}}"),
            ("max by (%, connector) (outboxd_capture_latency_seconds{@})", "commit to capture, {{connector}}"),
        ]),
    ]),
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

        // Each variable offers the values that the earlier ones leave.
        let mut variables = vec![
            json!({"name": "datasource", "type": "datasource", "query": "prometheus", "label": "Prometheus"}),
        ];
        for (name, title) in DEPLOYMENT_LABELS {
            variables.push(label_variable(name, title, &labels));
            labels.push_str(&format!("{name}=~\"${name}\", "));
        }
        variables.push(label_variable("connector", "Connector", &labels));

        let mut grid = Grid::default();
        let mut panels = grid.add_panels(PANELS, &labels);
        for (title, members) in ROWS {
            panels.push(grid.add_collapsed_row(title, members, &labels));
        }

        Ok(json!({
            "title": self.title,
            "uid": "outboxd",
            "tags": ["outboxd"],
            "schemaVersion": 39,
            "editable": true,
            "refresh": "10s",
            "time": {"from": "now-1h", "to": "now"},
            "templating": {"list": variables},
            "annotations": {"list": [
                {"name": "Starts", "enable": true, "iconColor": "blue", "datasource": datasource(),
                 "expr": add_selectors("changes(process_start_time_seconds{#}[1m]) > 0 and on (%, instance) outboxd_build_info{#}", &labels),
                 "titleFormat": "started"},
            ]},
            "panels": panels,
        }))
    }
}

fn datasource() -> Value {
    json!({"type": "prometheus", "uid": "${datasource}"})
}

/// Returns a variable that selects values of a label, and initially all of them.
fn label_variable(name: &str, title: &str, labels: &str) -> Value {
    let query = format!("label_values(outboxd_ready{{#}}, {name})");
    json!({
        "name": name, "type": "query", "label": title, "datasource": datasource(),
        "query": {"query": add_selectors(&query, labels), "refId": name},
        "includeAll": true, "allValue": ".*", "multi": true, "refresh": 2,
        "current": {"text": "All", "value": "$__all"},
    })
}

/// Replaces a query's `%`, `@` and `#`. Each matcher in `labels` ends with a comma and a space.
fn add_selectors(query: &str, labels: &str) -> String {
    let query = query.replace('%', &DEPLOYMENT_LABELS.map(|(name, _)| name).join(", "));
    let connector = format!("{labels}connector=~\"$connector\"");
    let parts = query.split('#').map(|part| part.replace('@', &connector));
    Vec::from_iter(parts).join(labels.trim_end_matches(", "))
}

/// The positions and ids of the panels, which are placed from left to right.
#[derive(Default)]
struct Grid {
    last_id: u32,
    x: u32,
    y: u32,
    bottom: u32,
}

impl Grid {
    /// Returns the id and position of the next panel.
    fn place(&mut self, width: u32, height: u32) -> (u32, Value) {
        if self.x + width > GRID_WIDTH {
            self.x = 0;
            self.y = self.bottom;
        }
        let position = json!({"x": self.x, "y": self.y, "w": width, "h": height});

        self.x += width;
        self.bottom = self.bottom.max(self.y + height);
        self.last_id += 1;
        (self.last_id, position)
    }

    fn add_panels(&mut self, panels: &[Panel], labels: &str) -> Vec<Value> {
        let mut placed = Vec::new();
        for panel in panels {
            let height = if panel.kind == "stat" { 4 } else { 8 };
            let (id, position) = self.place(panel.width, height);
            placed.push(panel.to_json(id, &position, labels));
        }
        placed
    }

    fn add_collapsed_row(&mut self, title: &str, panels: &[Panel], labels: &str) -> Value {
        let (id, position) = self.place(GRID_WIDTH, 1);
        let panels = self.add_panels(panels, labels);
        json!({"id": id, "title": title, "type": "row", "collapsed": true, "gridPos": position, "panels": panels})
    }
}

impl Panel {
    fn to_json(&self, id: u32, position: &Value, labels: &str) -> Value {
        let datasource = datasource();
        let deployment = DEPLOYMENT_LABELS.map(|(name, _)| format!("{{{{{name}}}}}"));
        let deployment = deployment.join(" ");
        // A range query would keep showing a state that has ended.
        let is_stat = self.kind == "stat";
        let ref_ids = ["A", "B", "C", "D"];
        let targets = self.queries.iter().zip(ref_ids);
        let targets: Vec<Value> = targets
            .map(|((query, legend), ref_id)| {
                let query = add_selectors(query, labels);
                let legend = format!("{legend} · {deployment}");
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
            "gridPos": position,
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
        assert_eq!(panels.len(), PANELS.len() + ROWS.len());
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

    #[test]
    fn queries_keep_deployments_apart_and_legends_name_replicas() {
        let members = ROWS.iter().flat_map(|(_, panels)| *panels);
        let queries = PANELS.iter().chain(members).flat_map(|panel| panel.queries);
        for (query, legend) in queries {
            for operator in [" by (", " on ("] {
                let mut label_lists = query.split(operator).skip(1);
                assert!(label_lists.all(|list| list.starts_with('%')), "{query}");
            }
            let is_aggregated = query.contains(" by (");
            assert!(is_aggregated || legend.contains("{{instance}}"), "{query}");
        }
    }
}
