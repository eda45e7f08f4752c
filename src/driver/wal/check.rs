//! `outboxd check` for the database of a connector that reads the WAL.

use std::collections::BTreeSet;
use std::fmt::Display;

use crate::config::PostgresSettings;
use crate::driver::Output;
use crate::model::finding::{Finding, FindingSubject, Severity};
use crate::model::{SourceTopics, TopicName, advice};
use crate::relay::cleanup::check_cleanup;
use crate::relay::findings::{SlotUse, TopicSample};
use crate::relay::wal::findings::conversion::check_unfinished_conversion;
use crate::relay::wal::findings::existing_rows_warning;
use crate::relay::wal::{
    Convertibility, FormerPublication, FormerSlots, check_external_slot, check_standby_lag,
};
use crate::relay::{
    ExpectedGap, Failure, GapForecast, GapList, StoredState, WalStore, check_older_rows,
    check_slot_owner, find_slot_owner, inspect_server, wal,
};
use crate::source::postgres::findings::{diagnose_login, diagnose_replication_login};
use crate::source::postgres::{
    Database, Facts, OutboxFacts, SlotOwner, SnapshotMode, StreamFacts, try_replication_login,
};

/// Returns the database findings and what the tables show about the topics.
pub(super) async fn check_database(
    config: &PostgresSettings,
    output: &dyn Output,
) -> (Vec<Finding>, TopicSample) {
    let source = &config.source;
    let store = WalStore::for_command(config);
    let inspection = async {
        let database = Database::connect(source).await?;
        let facts = inspect_server(source, &database, |it| output.notice(&it)).await?;
        let state = store.read(&database).await?;
        let owner = find_slot_owner(&database, &store).await?;
        let first_start = database.first_start_facts(source).await?;
        Ok((database, facts, first_start, owner, state))
    };
    let (database, facts, first_start, owner, state) = match inspection.await {
        Ok(result) => result,
        Err(error) => return (vec![diagnose_login(&error, source)], TopicSample::default()),
    };
    let stored = state.about(&facts.stream);
    let mut findings = Vec::from_iter(check_slot_owner(&owner, config));
    if findings.iter().any(|it| it.severity == Severity::Error) {
        // The fixes of other findings would alter the other connector's publication.
        return (findings, TopicSample::default());
    }
    if let Some(unfinished) = check_unfinished_conversion(&first_start, &stored, config) {
        // The other findings would take a missing slot for a first start or a loss.
        return (vec![unfinished], TopicSample::default());
    }
    let former = FormerPublication::find(&database, &store, &facts.stream, &stored).await;
    match former.map(|former| former?.check(&facts.stream, source)) {
        // Their fixes would give up the events that only the former publication has.
        Ok(Some(refusal)) => return (vec![refusal], TopicSample::default()),
        result => findings.extend(or_unknown(
            result,
            "the slot was read with another publication",
        )),
    }
    findings.extend(wal::findings::check_start(
        &facts,
        &stored,
        &first_start,
        config,
        SlotUse::Unknown,
    ));
    let slot = facts.stream.slot.as_ref();
    let recovery_slot = first_start.recovery_slot.as_ref();
    let was_held = wal::has_held_position(&facts.stream, &stored);
    wal::findings::add_recovery_slot(&mut findings, slot, recovery_slot, was_held, config);
    // `run` stops at a slot that has been lost, unless it is told to start again.
    let is_slot_lost = findings.iter().any(Finding::is_lost_position);
    Box::pin(add_conversion_step(
        &mut findings,
        &database,
        &facts,
        &stored,
        config,
    ))
    .await;
    let external = Box::pin(check_external_slot(
        &database,
        &facts.stream,
        &stored,
        &first_start,
        source,
    ))
    .await;
    findings.extend(or_unknown(
        external,
        "the publication has the slot's events",
    ));
    let former = FormerSlots::find_for_start(&database, &store, &facts.stream).await;
    let former = former.map(|former| former.findings(&facts.stream, &stored, source));
    findings.extend(or_unknown(former, "the connector has used another slot"));
    if state.is_known() {
        let unread = Box::pin(check_first_read(
            &database,
            config,
            &facts.stream,
            &stored,
            &owner,
        ))
        .await;
        findings.extend(or_unknown(unread, "the slot has every row of the outbox"));
    }
    let expected = Box::pin(check_expected_gaps(
        &database,
        &store,
        &facts.stream,
        &stored,
    ))
    .await;
    findings.extend(or_unknown(expected, "the next start will open a gap"));
    let gaps = GapList::from_state(config, &state).with_slot_findings(&findings);
    findings.extend(gaps.findings(config));
    let cleanup = check_cleanup(&database, config, &facts.stream).await;
    findings.extend(or_unknown(cleanup, "delivered rows can be deleted"));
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
    if !is_slot_lost {
        findings.extend(check_preexisting_rows(&database, &facts, config).await);
    }
    let sample = TopicSample {
        route_values: sample_route_values(&database, &facts, config).await,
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

/// Reports what a slot that nobody has read cannot deliver.
async fn check_first_read(
    database: &Database,
    config: &PostgresSettings,
    stream: &StreamFacts,
    stored: &StoredState,
    owner: &SlotOwner,
) -> Result<Option<Finding>, Failure> {
    if !wal::is_slot_unread(database, &config.source, stream, stored, owner).await? {
        return Ok(None);
    }
    match wal::check_unread_slot(database, config, stream, stored).await? {
        None => Box::pin(check_older_rows(database, config, stream)).await,
        refusal => Ok(refusal),
    }
}

async fn check_expected_gaps(
    database: &Database,
    store: &WalStore,
    stream: &StreamFacts,
    stored: &StoredState,
) -> Result<Vec<Finding>, Failure> {
    let config = store.config();
    let forecast = GapForecast::of_wal(database, store, stream, stored).await?;
    // A bypass that continues has a finding of its own, with the fix.
    let ended = forecast.expected.iter().filter(|gap| !gap.is_ongoing());
    let mut findings = Vec::from_iter(ended.map(ExpectedGap::finding));

    if !forecast.has_position
        && stored.is_marked
        && database.is_slot_younger(&config.source).await?
    {
        findings.extend(wal::findings::younger_slot_warning(stream, config));
    }
    Ok(findings)
}

/// Tries a slot that has to be converted, and puts the result into the finding about it.
async fn add_conversion_step(
    findings: &mut [Finding],
    database: &Database,
    facts: &Facts,
    stored: &StoredState,
    config: &PostgresSettings,
) {
    let source = &config.source;
    for finding in findings {
        if finding.is_about(FindingSubject::UnconvertedSlot) {
            let convertibility =
                Convertibility::find(database, source, &facts.stream, stored, config).await;
            *finding = convertibility.explain(&finding.what, &facts.stream, source);
        }
    }
}

/// Returns the findings of a query or, if it has failed, the question that remains.
fn or_unknown(
    result: Result<impl IntoIterator<Item = Finding>, impl Display>,
    question: &str,
) -> Vec<Finding> {
    match result {
        Ok(findings) => Vec::from_iter(findings),
        Err(error) => vec![Finding::unknown(
            format!("Cannot tell whether {question}: {error}."),
            advice("fix the cause, and run outboxd check again"),
        )],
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
    for outbox in outboxes_with_data(database, facts).await {
        // If the table cannot be read, the missing privilege has already been reported.
        if let Ok(true) = database.has_rows(&outbox.table).await {
            findings.push(existing_rows_warning(&outbox.table.name));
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
