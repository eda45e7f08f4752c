//! The position that a connector has stored under another `name`, `topic.prefix` or offsets topic.
//!
//! A first start would leave out the events that wait after that position. Each connector therefore
//! stores its name in a record whose key says what it does: its database, tables and destination.

use std::time::Duration;

use openssl::sha::sha256;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::planner::ChangePlanner;
use super::store::Positions;
use crate::config::Settings;
use crate::model::finding::Finding;
use crate::model::{Cause, advice};
use crate::relay::error::Failure;
use crate::relay::gaps::changes::{LedgerStore, Loaded};
use crate::relay::offsets;
use crate::source::changes::{ChangeSession, ChangeSource, SideRecord, SourcePosition};

/// The time for which a start waits for the brokers to identify themselves.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(2);

/// The content of [`SideRecord::Name`].
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Name {
    name: String,
    topic_prefix: String,
}

impl Name {
    fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    fn of(settings: &Settings) -> Self {
        Self {
            name: settings.name.clone(),
            topic_prefix: settings.topic_prefix.clone(),
        }
    }
}

/// Returns whether the content of a [`SideRecord::Name`] names this connector.
pub(super) fn is_own_name(settings: &Settings, text: &str) -> bool {
    Name::parse(text) == Some(Name::of(settings))
}

/// What the connector has stored under its former key.
pub(super) struct FormerState {
    pub(super) position: SourcePosition,
    pub(super) ledger: Loaded,
    /// A sentence that says where the position is from.
    pub(super) description: String,
}

/// Records that the connector's position is stored under its current name.
pub(super) async fn record_name(
    settings: &Settings,
    source: &dyn ChangeSource,
    session: &mut dyn ChangeSession,
) -> Result<(), Failure> {
    let store = LedgerStore::new(settings, source, true);
    let name = Name::of(settings);
    for record in name_records(settings, source, session).await {
        let stored = store.read(session, record).await?;
        if stored.as_deref().and_then(Name::parse).as_ref() != Some(&name) {
            store.start_write(session, record, &name).await?.await?;
        }
    }
    Ok(())
}

/// Returns the predecessor of a connector that has no position.
pub(super) async fn find(
    settings: &Settings,
    source: &dyn ChangeSource,
    session: &mut dyn ChangeSession,
    findings: &mut Vec<Finding>,
) -> Result<Option<FormerState>, Failure> {
    let Some(former) = find_former_settings(settings, source, session, findings).await? else {
        return Ok(None);
    };

    let source = source.with_name(&former.name, &former.topic_prefix);
    let mut session = source.connect().await?;
    let mut planner = ChangePlanner::new(&former, &*source, "")?;
    planner.inspect(&mut *session).await?;

    let mut positions = Positions::for_command(&former, &*source);
    let Some(position) = positions.load(&mut *session, findings).await? else {
        return Ok(None);
    };
    let store = LedgerStore::new(&former, &*source, false);
    let ledger = store.load(&mut *session, positions.is_in_table).await?;

    let place = if positions.is_in_table {
        "the position table".to_owned()
    } else {
        format!("topic {}", former.offsets.position_topic())
    };
    Ok(Some(FormerState {
        position,
        ledger: ledger.into_former(),
        description: format!(
            "Connector {} has sent the same tables to the same destination. This one continues from its position in {place}.",
            former.name
        ),
    }))
}

/// Returns the settings with the key under which the position was last stored, if that is another one.
async fn find_former_settings(
    settings: &Settings,
    source: &dyn ChangeSource,
    session: &mut dyn ChangeSession,
    findings: &mut Vec<Finding>,
) -> Result<Option<Settings>, Failure> {
    let store = LedgerStore::new(settings, source, false);
    let mut former = settings.clone();

    for record in name_records(settings, source, session).await {
        let mut text = store.read(session, record).await?;
        if text.is_none()
            && session.position_store().is_none()
            && let Some((topic, value)) = search_topics(settings, &store, record, findings).await
        {
            former = settings.with_former_offsets_topic(topic);
            text = Some(value);
        }

        if let Some(name) = text.as_deref().and_then(Name::parse) {
            let is_own = name == Name::of(settings) && former.offsets == settings.offsets;
            (former.name, former.topic_prefix) = (name.name, name.topic_prefix);
            return Ok((!is_own).then_some(former));
        }
    }
    Ok(None)
}

async fn search_topics(
    settings: &Settings,
    store: &LedgerStore<'_>,
    record: SideRecord,
    findings: &mut Vec<Finding>,
) -> Option<(String, String)> {
    let wanted = store.key(record).to_string();
    let search = offsets::search_other_topics(settings, move |key| key == wanted.as_bytes());
    let latest = search.await.map(|found| found.into_iter().next());
    latest.unwrap_or_else(|error| {
        let finding = Finding::wait(
            format!("Cannot tell whether another offsets topic has a position of this connector: {error}."),
            advice("if the connector has run before, name the topic that it used in offset.storage.topic"),
        );
        findings.push(finding.with_cause(Cause::BrokerUnavailable));
        None
    })
}

/// Returns the records for what the connector does. A topic implies its cluster. In a table, the brokers
/// are part of the key, once by their addresses and once by their cluster's ID.
pub(super) async fn name_records(
    settings: &Settings,
    source: &dyn ChangeSource,
    session: &mut dyn ChangeSession,
) -> Vec<SideRecord> {
    let mut brokers = vec![String::new()];
    if session.position_store().is_some() {
        let cluster = timeout(CLUSTER_TIMEOUT, settings.sink.cluster_id()).await;
        brokers = vec![settings.sink.signature()];
        brokers.extend(cluster.ok().flatten());
    }

    let tables = source.origin().tables.signature();
    let to_record = |brokers: String| {
        let destination = settings.destination_signature_in(&brokers);
        let work = format!("{}\n{tables}\n{destination}", source.address());
        let [a, b, c, d, e, f, g, h, ..] = sha256(work.as_bytes());
        SideRecord::Name(u64::from_be_bytes([a, b, c, d, e, f, g, h]))
    };
    brokers.into_iter().map(to_record).collect()
}
