//! `outboxd check`: inspects the database and the broker and prints the findings.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::config_args::ConfigArgs;
use super::{Exit, block_on, print_error, print_line, traces};
use crate::config::{Connector, PoisonPolicy, PostgresSettings, RelayMode, Settings, Source};
use crate::model::TopicName;
use crate::relay::findings::{self, Finding, Fix, Severity, SlotUse};
use crate::relay::{
    self, GapList, check_polled_tables, check_slot_owner, check_standby_lag, inspect_server,
};
use crate::sink::{self, ServiceBusOptions, SinkOptions};
use crate::source::postgres::{Database, Facts, OutboxFacts, SnapshotMode, try_replication_login};

/// Timeout for broker requests.
const BROKER_TIMEOUT: Duration = Duration::from_secs(10);

/// `outboxd check`
#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    /// Connector configuration files. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
}

impl CheckArgs {
    /// Checks each connector and returns the most severe result. In decreasing severity: an invalid
    /// configuration, an error that prevents `run` from starting, a condition that delays delivery.
    pub(super) fn execute(self) -> Exit {
        let connectors = match self.sources.connectors(self.connectors) {
            Ok(connectors) => connectors,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let mut max_severity = Severity::Ok;
        let mut has_invalid_config = false;
        for connector in &connectors {
            let loaded = match self.sources.load(Some(connector.clone())) {
                Ok(loaded) => loaded,
                Err(errors) => {
                    print_error(
                        &format_args!("{}: {errors}", connector.display()),
                        Exit::Usage,
                    );
                    has_invalid_config = true;
                    continue;
                }
            };
            let mut findings: Vec<Finding> = loaded
                .warnings
                .iter()
                .map(findings::config_warning)
                .collect();
            match block_on(check_connector(&loaded.config)) {
                Ok(connector_findings) => findings.extend(connector_findings),
                Err(error) => return print_error(&error, Exit::Failed),
            }
            if let Ok(environment) = self.sources.environment() {
                findings.extend(traces::check_exporter(&loaded.config, &environment));
            }
            // A configuration that comes only from environment variables has no file.
            let origin = match connector.as_os_str().is_empty() {
                true => "the environment".to_owned(),
                false => connector.display().to_string(),
            };
            print_line(&format_args!(
                "{origin}: connector {}\n",
                loaded.config.name
            ));
            findings
                .iter()
                .for_each(|finding| print_line(&format_finding(finding)));
            print_line(&format_summary(&findings));
            max_severity = findings
                .iter()
                .map(|finding| finding.severity)
                .fold(max_severity, Severity::max);
        }
        match max_severity {
            _ if has_invalid_config => Exit::Usage,
            Severity::Error => Exit::Preflight,
            Severity::Wait => Exit::Failed,
            Severity::Warning | Severity::Ok => Exit::Clean,
        }
    }
}

/// Checks the database and the broker independently, so that one failure does not hide another.
pub(super) async fn check_connector(config: &Connector) -> Vec<Finding> {
    let database = async {
        let (mut results, routes) = match config.mode() {
            RelayMode::Log(config) => check_database(config).await,
            RelayMode::Cdc(config) => (
                relay::changes::check_change_tables(config).await,
                Vec::new(),
            ),
            RelayMode::Poll(config) => check_polled_tables(config, print_notice).await,
        };
        if results.iter().all(|it| it.severity < Severity::Wait)
            && let Source::PostgresLog(config) | Source::PostgresPoll(config, _) = config.source()
        {
            results.extend(Box::pin(findings::check_large_objects(config)).await);
        }
        (results, routes)
    };
    let cleanup_after = match config.mode() {
        RelayMode::Log(config) => config.cleanup_after,
        RelayMode::Cdc(_) | RelayMode::Poll(_) => None,
    };
    let (mut findings, guarantee) = tokio::join!(
        check_with_sink(config, cleanup_after, Box::pin(database)),
        Box::pin(findings::check_exactly_once(config.mode()))
    );
    findings.extend(guarantee.findings);
    findings
}

/// Runs the `database` check concurrently with the broker check and merges their findings.
pub(super) async fn check_with_broker(
    config: &Settings,
    database: impl Future<Output = (Vec<Finding>, Vec<String>)>,
) -> Vec<Finding> {
    check_with_sink(config, None, database).await
}

/// Checks like [`check_with_broker`], and also checks the topics for cleanup if it is enabled.
async fn check_with_sink(
    config: &Settings,
    cleanup_after: Option<Duration>,
    database: impl Future<Output = (Vec<Finding>, Vec<String>)>,
) -> Vec<Finding> {
    let brokers = async {
        match &config.sink {
            SinkOptions::Kafka(kafka) => Some(sink::inspect_kafka(kafka, BROKER_TIMEOUT).await),
            SinkOptions::ServiceBus(_) | SinkOptions::Stdout | SinkOptions::Null => None,
        }
    };
    let ((mut findings, route_values), brokers) = tokio::join!(database, brokers);
    let has_topics = brokers.is_some() || matches!(config.sink, SinkOptions::ServiceBus(_));
    let (topics, routing_findings) = findings::topics(&config.router, &route_values);
    findings.extend(findings::check_registries(config, &topics).await);
    if !has_topics {
        return findings;
    }
    findings.extend(routing_findings);
    if let Some(inspection) = brokers {
        findings.extend(findings::check_broker(&inspection, &topics));
        if let (SinkOptions::Kafka(kafka), Ok(cluster)) = (&config.sink, &inspection) {
            let check = findings::check_read_permissions(
                kafka,
                cluster,
                &topics,
                cleanup_after,
                BROKER_TIMEOUT,
            );
            findings.extend(check.await);
        }
    }
    if let SinkOptions::ServiceBus(bus) = &config.sink {
        findings.extend(check_service_bus(bus, config, &topics).await);
    }
    findings
}

/// Checks each Service Bus queue and topic individually, which requires the routed topic names.
async fn check_service_bus(
    bus: &ServiceBusOptions,
    config: &Settings,
    topics: &[TopicName],
) -> Vec<Finding> {
    let mut entities: Vec<String> = match &bus.entity {
        Some(entity) => vec![entity.clone()],
        None => topics.iter().map(ToString::to_string).collect(),
    };
    if let PoisonPolicy::DeadLetter(topic) = &config.poison {
        entities.push(topic.to_string());
    }
    let inspection = sink::inspect_service_bus(bus, &entities, BROKER_TIMEOUT).await;
    findings::check_service_bus(&bus.host, bus.max_retry_delay(), &inspection)
}

fn print_notice(message: &str) {
    print_error(&message, Exit::Clean);
}

/// Returns the database findings and a sample of the routing column's values.
async fn check_database(config: &PostgresSettings) -> (Vec<Finding>, Vec<String>) {
    let source = &config.source;
    let inspection = async {
        let database = Database::connect(source).await?;
        let facts = inspect_server(source, &database, print_notice).await?;
        let owner = database.slot_owner(source).await?;
        Ok((database, facts, owner))
    };
    let (database, facts, owner) = match inspection.await {
        Ok(result) => result,
        Err(error) => return (vec![findings::diagnose_login(&error, source)], Vec::new()),
    };
    let mut findings = Vec::from_iter(check_slot_owner(&owner, config));
    if findings.iter().any(|it| it.severity == Severity::Error) {
        // The fixes of other findings would alter the other connector's publication.
        return (findings, Vec::new());
    }
    findings.extend(relay::log::findings::check_database(
        &facts,
        config,
        SlotUse::Unknown,
    ));
    if let Ok(history) = database.slot_history(source, &facts.stream).await {
        findings.extend(relay::log::findings::check_slot_history(
            history,
            &facts.stream,
            config,
        ));
    }
    findings.extend(GapList::from_facts(config, &facts.stream).findings(config));
    if let Ok(cleanup_findings) =
        relay::cleanup::check_cleanup(&database, config, &facts.stream).await
    {
        findings.extend(cleanup_findings);
    }
    if let Ok(standby_findings) = check_standby_lag(&database, &source.slot).await {
        findings.extend(standby_findings);
    }
    let can_replicate = facts
        .role
        .as_ref()
        .is_some_and(|role| role.superuser || role.replication);
    // Without the privilege, the login would fail for a reason that has already been reported.
    if can_replicate && let Err(error) = try_replication_login(source, database.server()).await {
        findings.push(findings::diagnose_replication_login(&error, source));
    }
    findings.extend(check_preexisting_rows(&database, &facts, config).await);
    (
        findings,
        sample_route_values(&database, &facts, config).await,
    )
}

async fn check_preexisting_rows(
    database: &Database,
    facts: &Facts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    if facts.stream.slot.is_some() || config.source.snapshot == SnapshotMode::NoData {
        return findings;
    }
    for outbox in outboxes_with_data(database, facts).await {
        // If the table cannot be read, the missing privilege has already been reported.
        if let Ok(true) = database.has_rows(&outbox.table).await {
            findings.push(findings::existing_rows_warning(&outbox.table.name));
        }
    }
    findings
}

/// Returns the outboxes that may have rows.
async fn outboxes_with_data<'f>(database: &Database, facts: &'f Facts) -> Vec<&'f OutboxFacts> {
    let outboxes = &facts.stream.tables;
    let with_data = database.outboxes_with_data(outboxes).await;
    with_data.unwrap_or_else(|_| outboxes.iter().collect())
}

/// Samples the routing column. Unreadable tables are skipped; they have already been reported.
async fn sample_route_values(
    database: &Database,
    facts: &Facts,
    config: &PostgresSettings,
) -> Vec<String> {
    let mut values = Vec::new();
    if config.router.has_fixed_topic() {
        return values;
    }
    for outbox in outboxes_with_data(database, facts).await {
        let router = config.router.with_detected_columns(&outbox.relation());
        let column = &router.route_column;
        values.extend(
            database
                .sample_values(&outbox.table, column)
                .await
                .unwrap_or_default(),
        );
    }
    values
}

/// Formats a finding, with its fix indented on separate lines so that SQL can be copied.
pub(super) fn format_finding(finding: &Finding) -> String {
    let label = match finding.severity {
        Severity::Ok => "ok",
        Severity::Warning => "warning",
        Severity::Wait => "waiting",
        Severity::Error => "error",
    };
    let mut text = format!("{label}: {}\n", finding.what);
    match &finding.mend {
        None => {}
        Some(Fix::Sql(sql)) => sql
            .lines()
            .for_each(|line| text.push_str(&format!("    {line}\n"))),
        Some(Fix::Do(action)) => text.push_str(&format!("    -> {action}\n")),
    }
    text
}

fn format_summary(findings: &[Finding]) -> String {
    let count = |severity| findings.iter().filter(|f| f.severity == severity).count();
    let (errors, waits, warnings) = (
        count(Severity::Error),
        count(Severity::Wait),
        count(Severity::Warning),
    );
    let conclusion = match (errors, waits) {
        (0, 0) => "`outboxd run` can start.",
        (0, _) => "`outboxd run` would start, but would not deliver events immediately.",
        _ => "`outboxd run` cannot start until the errors are fixed.",
    };
    format!("errors: {errors}, waiting: {waits}, warnings: {warnings}; {conclusion}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fix_is_indented_below_its_finding() {
        let finding = Finding {
            severity: Severity::Error,
            what: "Something is missing.".to_owned(),
            mend: Some(Fix::Sql("CREATE THIS;\nAND THAT;".to_owned())),
            at_its_place: false,
            runbook: None,
        };
        assert_eq!(
            format_finding(&finding),
            "error: Something is missing.\n    CREATE THIS;\n    AND THAT;\n"
        );
        assert!(format_summary(&[finding]).starts_with("errors: 1, waiting: 0, warnings: 0"));
    }
}
