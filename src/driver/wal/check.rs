//! `outboxd check` for the database of a connector that reads the WAL.

use std::collections::BTreeSet;
use std::fmt::Display;

use super::checklist::check_production;
use super::functions::check_functions;
use super::start_queries::check_start_queries;
use crate::config::PostgresSettings;
use crate::driver::Output;
use crate::model::finding::Finding;
use crate::model::{SourceTopics, TopicName};
use crate::relay::cleanup::check_cleanup;
use crate::relay::findings::{TopicSample, check_keys};
use crate::relay::wal::findings::conversion::{unconverted_finding, unconverted_slot};
use crate::relay::wal::findings::{cannot_tell, check_changed_deletes, existing_rows_warning};
use crate::relay::wal::{
    Convertibility, DueStart, Outcome, Survey, check_existing_rows, check_standby_lag,
    check_waiting_events, decode_external_slot, external_slot_finding,
};
use crate::relay::{
    ExpectedGap, Failure, GapForecast, GapList, StoredEvents, WalStore, inspect_server,
    review_missing_slot, review_older_rows,
};
use crate::source::postgres::findings::{diagnose_login, diagnose_replication_login};
use crate::source::postgres::{Database, Facts, SnapshotMode, StreamFacts, try_replication_login};
use crate::source::table::OutboxFacts;

/// Returns the database findings and what the tables show about the topics.
pub(super) async fn check_database(
    config: &PostgresSettings,
    output: &dyn Output,
) -> (Vec<Finding>, TopicSample) {
    let source = &config.source;
    let store = WalStore::for_command(config);
    let mut findings = Vec::new();
    let inspection = async {
        let database = Database::connect(source).await?;
        findings.extend(check_functions(&database, source).await);
        let facts = inspect_server(source, &database, |it| output.notice(&it)).await?;
        let survey = Survey::for_command(&database, &store, facts).await?;
        Ok((database, survey))
    };
    let (database, mut survey) = match inspection.await {
        Ok(result) => result,
        Err(error) => {
            findings.push(diagnose_login(&error, source));
            return (findings, TopicSample::default());
        }
    };
    let outcome = survey.rehearse(&database).await;
    if let Some(refusal) = survey.exclusive_finding(outcome) {
        findings.push(refusal);
        return (findings, TopicSample::default());
    }

    review_older_rows(&mut survey).await;
    if outcome == Outcome::FirstStart {
        review_missing_slot(&mut survey, source).await;
    }

    let facts = &survey.facts;
    findings.extend(survey.owner_finding());
    let of_slot = Box::pin(check_slot(&database, &survey)).await;
    findings.extend(survey.findings(survey.strict_checklist(), of_slot));
    findings.extend(survey.unknown.iter().cloned());
    findings.extend(check_changed_deletes(&survey));
    findings.extend(Box::pin(check_earlier_events(&database, &survey)).await);

    let expected = Box::pin(check_expected_gaps(&database, &survey)).await;
    findings.extend(or_unknown(expected, "the next start will open a gap"));
    let is_slot_lost = survey.situation.awaits_resumption();
    let gaps = GapList::from_state(config, &survey.state).with_lost_slot(is_slot_lost);
    findings.extend(gaps.findings(config));
    let cleanup = check_cleanup(&database, config, &facts.stream).await;
    findings.extend(or_unknown(cleanup, "delivered rows can be deleted"));
    let production = check_production(&database, facts, config).await;
    findings.extend(or_unknown(production, "anything deletes the outbox's rows"));
    let standbys = check_standby_lag(&database, &source.slot).await;
    findings.extend(or_unknown(standbys, "a standby holds back events"));
    if facts.role.is_none() {
        let role = database.role_facts(None).await.map(|_| None::<Finding>);
        findings.extend(or_unknown(role, "the role has the required privileges"));
    }
    let can_replicate = facts
        .role
        .as_ref()
        .is_none_or(|role| role.superuser || role.replication);
    // Without the privilege, the login would fail for a reason that has already been reported.
    if can_replicate && let Err(error) = try_replication_login(source, database.server()).await {
        findings.push(diagnose_replication_login(&error, source));
    }
    // The errors so far can make a query fail, and keep the slot from being read.
    if !findings.iter().any(Finding::is_failure) {
        findings.extend(Box::pin(check_start_queries(&database, &survey)).await);
        let waiting = Box::pin(check_waiting_events(&database, facts, config)).await;
        findings.extend(or_unknown(
            waiting,
            "the waiting events have the configured columns",
        ));
    }
    if !is_slot_lost {
        findings.extend(check_preexisting_rows(&database, facts, config).await);
    }
    let start = DueStart::find(&database, &survey).await.ok().flatten();
    if start.is_some_and(|start| start.snapshot.is_some()) && !facts.stream.tables.is_empty() {
        let keys = check_keys(&StoredEvents::Wal(config), &findings).await;
        findings.extend(keys);
    }
    let sample = TopicSample {
        route_values: sample_route_values(&database, facts, config).await,
        table_topics: table_topics(&facts.stream, config),
    };
    (findings, sample)
}

/// Returns the topics of the tables without the event router, unless they depend on the row.
fn table_topics(stream: &StreamFacts, config: &PostgresSettings) -> Vec<TopicName> {
    let tables = &config.source.tables;
    let naming = config.router.message().naming;

    // Unless they are published under their root, partitions can have topics of their own.
    let names = stream.tables.iter().flat_map(|outbox| {
        let publication = stream.publication.as_ref();
        let entries = publication.and_then(|publication| publication.published_as(outbox));
        let mut names = Vec::from_iter(entries.into_iter().flatten().map(|entry| &entry.name));
        names.retain(|name| tables.includes(name) == Ok(true));
        if names.is_empty() {
            names.push(&outbox.table.name);
        }
        names
    });

    let topics = names
        .filter(|name| tables.is_unrouted(name))
        .filter_map(|name| {
            let topic = SourceTopics::sanitise(&format!("{}.{name}", config.topic_prefix));
            naming.topic(config.transforms.final_topic(&topic)?).ok()
        });
    Vec::from_iter(BTreeSet::from_iter(topics))
}

/// Describes the slot. One that has to be converted is tried, so that its finding has the next step.
async fn check_slot(database: &Database, survey: &Survey) -> Vec<Finding> {
    let (config, stream) = (survey.config(), &survey.facts.stream);
    let source = &config.source;
    let Some(slot) = unconverted_slot(stream) else {
        return survey.slot_findings();
    };

    let convertibility =
        Convertibility::find(database, source, stream, &survey.stored, config).await;
    let problem = unconverted_finding(slot, &source.slot).what;
    vec![convertibility.explain(&problem, stream, source)]
}

/// Reports what another tool's slot cannot deliver. A start leaves these searches to the stream.
async fn check_earlier_events(database: &Database, survey: &Survey) -> Vec<Finding> {
    let (config, stream) = (survey.config(), &survey.facts.stream);
    let situation = survey.situation;
    let mut findings = Vec::new();

    if !situation.is_copied_slot && !situation.record.is_marked {
        let decoding = Box::pin(decode_external_slot(database, stream, &config.source)).await;
        let finding = decoding.map(|it| external_slot_finding(it, None, &config.source));
        findings.extend(or_unknown(finding, "the publication has the slot's events"));
    }
    findings
}

async fn check_expected_gaps(
    database: &Database,
    survey: &Survey,
) -> Result<Vec<Finding>, Failure> {
    let forecast = GapForecast::of_wal(database, survey).await?;

    // A bypass that continues has a finding of its own, with the fix, and so has a lost slot's only gap.
    let gap_count = forecast.expected.iter().filter(|gap| gap.is_gap()).count();
    let is_slot_lost = survey.situation.awaits_resumption() && gap_count == 1;
    let is_reported = |gap: &ExpectedGap| gap.is_ongoing() || is_slot_lost && gap.is_gap();
    let ended = forecast.expected.iter().filter(|gap| !is_reported(gap));
    Ok(ended.map(ExpectedGap::finding).collect())
}

/// Returns the findings of a query or, if it has failed, the question that remains.
fn or_unknown(
    result: Result<impl IntoIterator<Item = Finding>, impl Display>,
    question: &str,
) -> Vec<Finding> {
    match result {
        Ok(findings) => Vec::from_iter(findings),
        Err(error) => vec![cannot_tell(question, error)],
    }
}

async fn check_preexisting_rows(
    database: &Database,
    facts: &Facts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let source = &config.source;
    if facts.stream.slot.is_some() || source.snapshot == SnapshotMode::NoData {
        return findings;
    }

    let mut with_rows = Vec::new();
    for outbox in outboxes_with_data(database, facts).await {
        // If the table cannot be read, the missing privilege has already been reported.
        if let Ok(true) = database.has_rows(&outbox.table).await {
            findings.push(existing_rows_warning(&outbox.table.name));
            with_rows.push(outbox);
        }
    }

    let needs = check_existing_rows(database, config, &with_rows).await;
    findings.extend(or_unknown(needs, "the snapshot needs temporary space"));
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
    let message = config.router.message();
    let is_computed = message.expression(message.topic_option()).is_some();
    if config.router.has_fixed_topic() || is_computed {
        return values;
    }
    for outbox in outboxes_with_data(database, facts).await {
        if config.source.tables.is_unrouted(&outbox.table.name) {
            continue;
        }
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
