//! `outboxd alerts`: generates Prometheus alerting rules.

use clap::Args;

use super::general_pages;
use crate::cli::{Exit, print_error, print_verbatim};

/// The rule template, with `<<NAME>>` placeholders for the job name, labels and limits.
const RULES_TEMPLATE: &str = include_str!("alerts.yml");

/// A configurable alert threshold.
struct Limit {
    name: &'static str,
    default: &'static str,
    description: &'static str,
}

const LIMITS: [Limit; 16] = [
    limit(
        "retained-wal",
        "5GiB",
        "WAL retained by the slot (alerts only while growing)",
    ),
    limit(
        "wal-budget",
        "20GiB",
        "retained WAL projected four hours ahead at the current rate",
    ),
    limit(
        "safe-wal",
        "2GiB",
        "WAL that can still be written before the slot may be invalidated",
    ),
    limit(
        "delay",
        "60",
        "age of the oldest undelivered event in a log, in seconds",
    ),
    limit("lag", "1GiB", "unconfirmed WAL"),
    limit(
        "oldest",
        "60",
        "age of the oldest unacknowledged event, in seconds",
    ),
    limit(
        "latency",
        "2",
        "p99 latency from commit to broker, in seconds",
    ),
    limit(
        "throttle",
        "0.1",
        "broker throttle time per request, in seconds",
    ),
    limit(
        "throttled",
        "1",
        "requests per second throttled by Cosmos DB",
    ),
    limit(
        "xmin-age",
        "500000000",
        "age of the slot's catalog_xmin, in transactions",
    ),
    limit(
        "token",
        "120",
        "time left to a token whose renewal is overdue, in seconds",
    ),
    limit(
        "table-lag",
        "60",
        "age of the oldest pending row in a polled table, in seconds",
    ),
    limit(
        "cleanup",
        "86400",
        "seconds since the last cleanup of a polled table",
    ),
    limit(
        "capture",
        "60",
        "latency of SQL Server's capture job, in seconds",
    ),
    limit(
        "no-capture",
        "900",
        "seconds since the capture job last saw a commit",
    ),
    limit(
        "changes-lag",
        "86400",
        "backlog in change tables or in a binlog, in seconds",
    ),
];
/// Default runbook location, relative to the repository root.
const DEFAULT_RUNBOOKS_URL: &str = "docs/runbooks";
/// A Prometheus template for the runbook of the connector's most urgent cause, up to its default. A
/// label would restart an alert's `for` period whenever the cause changed.
const RUNBOOK_OF_CAUSE: &str = r#"{{ with printf "outboxd_problem{<<replica>>,severity=\"page\"} == 1" <<replica-values>> | query }}{{ . | first | label "runbook" | <<to-link>> }}{{ else }}"#;
/// A Prometheus template function that turns a runbook's name, `PAGE` or `PAGE#SECTION`, into its link.
const NAME_TO_LINK: &str = r#"reReplaceAll "^[A-Za-z-]+" "$0.md""#;

/// A Prometheus template for a sentence about the trend of the connector's backlog, if that is known.
const BACKLOG_TREND: &str = r#"{{ range printf "outboxd_backlog_trend{<<replica>>} >= -1" <<replica-values>> | query }} The backlog is {{ if lt .Value 0.0 }}shrinking{{ else if gt .Value 0.0 }}growing{{ else }}unchanged{{ end }}.{{ end }}"#;

/// The labels that the replicas of a connector share, and that tell it from other connectors.
const CONNECTOR_LABELS: &str = "cluster, job, namespace, connector";

/// The labels that the processes of a deployment share. There are more than for a connector, because
/// these are never compared with an alert's labels, to which users often add their own `env`.
const DEPLOYMENT_LABELS: &str = "cluster, env, environment, job, namespace";

/// A format for the matchers that select an alert's replica, and its arguments. Two deployments can
/// have the same `instance`.
const REPLICA_MATCHERS: &str = "cluster=%q,job=%q,namespace=%q,instance=%q,connector=%q";
const REPLICA_VALUES: &str =
    "$labels.cluster $labels.job $labels.namespace $labels.instance $labels.connector";

/// The default of `--slots`, which the Helm chart replaces.
const ALL_SLOTS: &str = ".+";

/// Maximum number of process starts in 15 minutes.
const MAX_RESTARTS: &str = "3";

const fn limit(name: &'static str, default: &'static str, description: &'static str) -> Limit {
    Limit {
        name,
        default,
        description,
    }
}

/// `outboxd alerts`
#[derive(Debug, Args)]
#[command(after_help = limits_help())]
pub(in crate::cli) struct AlertsArgs {
    /// Name of the Prometheus scrape job.
    #[arg(long, default_value = "outboxd")]
    job: String,
    /// Regular expression for the slots to watch in postgres_exporter's metrics.
    #[arg(long, value_name = "REGEX", default_value = ALL_SLOTS)]
    slots: String,
    /// Base URL for runbook links: the project's docs/runbooks directory, or your own copy.
    #[arg(long, value_name = "URL", default_value = DEFAULT_RUNBOOKS_URL)]
    runbooks: String,
    /// Add a label to every alert. Can be repeated.
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// Override a limit. Sizes accept units, e.g. 10GiB. Can be repeated.
    #[arg(long = "limit", value_name = "NAME=VALUE")]
    limits: Vec<String>,
}

fn limits_help() -> String {
    let lines = LIMITS.iter().map(|limit| {
        format!(
            "  {:<13} {:<10} {}",
            limit.name, limit.default, limit.description
        )
    });
    format!("Limits:\n{}", lines.collect::<Vec<_>>().join("\n"))
}

impl AlertsArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        match self.render_rules() {
            Ok(rules) => {
                print_verbatim(&rules.trim_end());
                Exit::Clean
            }
            Err(reason) => print_error(&reason, Exit::Usage),
        }
    }

    fn render_rules(&self) -> Result<String, String> {
        let mut labels = String::new();
        for label in &self.labels {
            let (name, value) = parse_pair(label)?;
            let is_valid_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            if !is_valid_name || value.contains(['"', '\\', '\n']) {
                return Err(format!("--label {label}: not a valid Prometheus label"));
            }
            labels.push_str(&format!(", {name}: \"{value}\""));
        }
        if self.job.contains(['"', '\\', '\n']) {
            return Err("--job: not a valid Prometheus job name".to_owned());
        }
        // Prometheus refuses all rules if one has an invalid expression.
        if self.slots.contains(['"', '\\', '\n']) || fancy_regex::Regex::new(&self.slots).is_err() {
            return Err(
                "--slots: expected a regular expression without quotes or backslashes, such as claims|orders"
                    .to_owned(),
            );
        }
        // The URL is inserted into the YAML unquoted.
        if self
            .runbooks
            .contains(|c: char| c.is_whitespace() || "\"'#{}[]".contains(c))
        {
            return Err("--runbooks: not a valid URL".to_owned());
        }
        let mut rules = general_pages::silence_under_specific_pages(RULES_TEMPLATE)
            .replace("<<connector>>", CONNECTOR_LABELS)
            .replace("<<deployment>>", DEPLOYMENT_LABELS)
            .replace("<<job>>", &self.job)
            .replace("<<slots>>", &self.slots)
            .replace("<<runbooks>>", self.runbooks.trim_end_matches('/'))
            .replace("<<cause-or>>", RUNBOOK_OF_CAUSE)
            .replace("<<to-link>>", NAME_TO_LINK)
            .replace("<<trend>>", BACKLOG_TREND)
            .replace("<<replica>>", REPLICA_MATCHERS)
            .replace("<<replica-values>>", REPLICA_VALUES)
            .replace("<<labels>>", &labels)
            .replace("<<restarts>>", MAX_RESTARTS);
        let mut overrides = Vec::new();
        for limit in &self.limits {
            let (name, value) = parse_pair(limit)?;
            if LIMITS.iter().all(|definition| definition.name != name) {
                return Err(format!("--limit {name}: unknown limit; see --help"));
            }
            overrides.push((name, value));
        }
        for limit in &LIMITS {
            let user_override = overrides.iter().rev().find(|(name, _)| *name == limit.name);
            let text = user_override.map_or(limit.default, |(_, value)| value);
            let literal = parse_number(text).ok_or_else(|| {
                format!("--limit {}={text}: expected a number or a size", limit.name)
            })?;
            rules = rules.replace(&format!("<<{}>>", limit.name), &literal);
        }
        Ok(rules)
    }
}

#[cfg(test)]
pub(in crate::cli) fn default_rules() -> String {
    let arguments = AlertsArgs {
        job: "outboxd".to_owned(),
        slots: ALL_SLOTS.to_owned(),
        runbooks: DEFAULT_RUNBOOKS_URL.to_owned(),
        labels: Vec::new(),
        limits: Vec::new(),
    };
    arguments.render_rules().unwrap()
}

fn parse_pair(text: &str) -> Result<(&str, &str), String> {
    let (name, value) = text
        .split_once('=')
        .ok_or_else(|| format!("{text}: expected NAME=VALUE"))?;
    Ok((name.trim(), value.trim()))
}

/// Converts a number, or a size such as `5GiB`, to a PromQL literal.
fn parse_number(text: &str) -> Option<String> {
    const UNITS: [(&str, u32); 4] = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    for (unit, power) in UNITS {
        if let Some(count) = text.strip_suffix(unit) {
            let bytes = count.trim().parse::<u64>().ok()?;
            return Some(bytes.checked_mul(1 << power)?.to_string());
        }
    }
    let value = text.parse::<f64>().ok()?;
    value.is_finite().then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alerts(labels: &[&str], limits: &[&str]) -> Result<String, String> {
        let to_strings = |items: &[&str]| items.iter().map(|text| (*text).to_owned()).collect();
        AlertsArgs {
            job: "relays".to_owned(),
            slots: "claims|orders".to_owned(),
            runbooks: "https://wiki/runbooks/".to_owned(),
            labels: to_strings(labels),
            limits: to_strings(limits),
        }
        .render_rules()
    }

    #[test]
    fn arguments_are_substituted_and_no_placeholder_remains() {
        let rules = alerts(&["team=payments"], &["retained-wal=10GiB", "latency=0.5"]).unwrap();
        assert!(rules.contains(r#"up{job="relays"}"#));
        assert!(rules.contains(r#"slot_name=~"claims|orders"}"#));
        assert!(rules.contains(r#"{severity: page, team: "payments"}"#));
        assert!(rules.contains("outboxd_slot_retained_wal_bytes > 10737418240\n"));
        assert!(rules.contains("> 0.5\n"));
        assert!(rules.contains("runbook_url: https://wiki/runbooks/slot-lost.md\n"));
        assert!(!rules.contains("<<") && !rules.contains(">>\n"), "{rules}");
    }

    #[test]
    fn fixed_links_lead_directly_to_a_runbook() {
        let rules = alerts(&[], &[]).unwrap();
        let links = rules.split("runbook_url: https://wiki/runbooks/").skip(1);
        let links = links.filter_map(|rest| rest.lines().next());
        for link in links.filter(|link| !link.contains("{{")) {
            let runbook = crate::ops::Runbook::find(Some(link)).expect(link);
            assert_eq!(runbook.link(), link);
        }
    }

    #[test]
    fn invalid_labels_and_limits_are_rejected() {
        for (labels, limits) in [
            (vec!["team"], vec![]),
            (vec!["te-am=x"], vec![]),
            (vec!["team=\"x"], vec![]),
            (vec![], vec!["unknown=1"]),
            (vec![], vec!["lag=much"]),
            (vec![], vec!["lag=99999999999TiB"]),
        ] {
            assert!(alerts(&labels, &limits).is_err(), "{labels:?} {limits:?}");
        }
    }
}
