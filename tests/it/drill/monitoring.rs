//! Prometheus with the shipped rules, and the alerts that each step raises.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::{Duration, Instant, SystemTime};

use fancy_regex::Regex;

use crate::support::prometheus::Prometheus;
use crate::support::size_from_env;
use crate::support::worker::program;

/// The longest `for` of a rule. Only an alert that flaps is pending for longer.
const MAX_PENDING_TIME: Duration = Duration::from_secs(30 * 60);

/// An alert of one replica.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Alert {
    /// Its name, severity and cause.
    description: String,
    instance: String,
}

pub struct Monitoring {
    prometheus: Prometheus,
    speedup: u32,
    step_start: Instant,
    /// The alerts that an earlier step has reported, and that were active when this one began.
    standing: BTreeSet<Alert>,
    reported: BTreeSet<Alert>,
}

impl Monitoring {
    pub async fn start(targets: &[&str]) -> Self {
        let speedup = size_from_env("OUTBOXD_TEST_ALERT_SPEEDUP", 1) as u32;
        let output = program().arg("alerts").stderr(Stdio::inherit()).output();
        let rules = String::from_utf8(output.expect("run outboxd").stdout).expect("UTF-8 rules");

        let prometheus = Prometheus::start_for(targets, &speed_up(&rules, speedup)).await;
        assert!(!prometheus.rules().await.is_empty(), "no rule was loaded");
        prometheus
            .wait_for_series(&format!("sum(up) == {}", targets.len()))
            .await;

        Self {
            prometheus,
            speedup,
            step_start: Instant::now(),
            standing: BTreeSet::new(),
            reported: BTreeSet::new(),
        }
    }

    /// Deletes the history of the metrics. In a real month, no rule's window spans two incidents.
    pub async fn begin_step(&mut self) {
        let end = SystemTime::now() - Duration::from_secs(3);
        self.prometheus.delete_samples_before(end).await;
        self.prometheus.wait_for_evaluation().await;

        self.standing = &self.list_active().await & &self.reported;
        self.step_start = Instant::now();
    }

    /// Waits until each alert that the step has made pending has fired or ended.
    pub async fn wait_until_decided(&self) {
        let started = Instant::now();
        let mut ticks = tokio::time::interval(Duration::from_secs(1));
        while started.elapsed() < MAX_PENDING_TIME / self.speedup {
            ticks.tick().await;

            let decided = &self.standing | &self.list_fired().await;
            if self.list_active().await.is_subset(&decided) {
                return;
            }
        }
    }

    /// Describes the alerts that the step has raised.
    pub async fn end_step(&mut self) -> BTreeSet<String> {
        // The last check of delivery may have made further alerts pending.
        self.wait_until_decided().await;

        let raised = &self.list_fired().await - &self.standing;
        self.reported.extend(raised.clone());
        describe(raised)
    }

    pub async fn describe_active(&self) -> BTreeSet<String> {
        describe(self.list_active().await)
    }

    /// Returns the alerts that are pending or firing.
    async fn list_active(&self) -> BTreeSet<Alert> {
        self.list("ALERTS").await
    }

    async fn list_fired(&self) -> BTreeSet<Alert> {
        let window = self.step_start.elapsed().as_millis();
        self.list(&format!("ALERTS{{alertstate='firing'}}[{window}ms]"))
            .await
    }

    async fn list(&self, query: &str) -> BTreeSet<Alert> {
        let series = self.prometheus.query(query).await;
        let alerts = series.iter().map(|series| {
            let label = |name| series["metric"][name].as_str();
            let name = label("alertname").expect("an alert's name");
            let name = name.trim_start_matches("Outboxd");
            let details = Vec::from_iter(["severity", "cause"].into_iter().filter_map(label));
            Alert {
                description: format!("{name} ({})", details.join(": ")),
                instance: label("instance").unwrap_or_default().to_owned(),
            }
        });
        alerts.collect()
    }
}

fn describe(alerts: BTreeSet<Alert>) -> BTreeSet<String> {
    alerts.into_iter().map(|alert| alert.description).collect()
}

/// Divides each rule's `for` and each range by one factor. Thresholds stay as they are.
fn speed_up(rules: &str, factor: u32) -> String {
    let durations = Regex::new(r"(?<=for: |\[)\d+[smhd]\b").unwrap();
    let mut scaled = String::new();
    let mut copied = 0;
    for duration in durations.find_iter(rules).map(Result::unwrap) {
        let (number, unit) = duration.as_str().split_at(duration.as_str().len() - 1);
        let unit_seconds = match unit {
            "s" => 1,
            "m" => 60,
            "h" => 3600,
            _ => 86_400,
        };
        let seconds = number.parse::<u32>().unwrap() * unit_seconds;

        scaled += &format!(
            "{}{}s",
            &rules[copied..duration.start()],
            seconds.div_ceil(factor)
        );
        copied = duration.end();
    }
    scaled + &rules[copied..]
}

#[test]
fn one_factor_divides_all_durations() {
    let rule = "expr: rate(errors[1h]) > 60 and deriv(lag[90s]) > 0\nfor: 5m\n";
    let expected = "expr: rate(errors[600s]) > 60 and deriv(lag[15s]) > 0\nfor: 50s\n";
    assert_eq!(speed_up(rule, 6), expected);
}
