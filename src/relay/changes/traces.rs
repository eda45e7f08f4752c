//! Finds what a connector has stored about a change log, for a teardown.

use serde_json::{Value, json};

use super::config::ChangeConfig;
use super::planner::ChangePlanner;
use super::predecessor::{is_own_name, name_records};
use super::store::LOCATION_FIELD;
use crate::relay::error::Failure;
use crate::relay::gaps::changes::LedgerStore;
use crate::relay::offsets::StoredOffsets;
use crate::relay::state::removal::{RecordQuery, TopicSearch};
use crate::relay::state::topic::source_partition;
use crate::source::changes::{ChangeSession, ConnectorRows, SideRecord};

/// A connector's position and records, in every store that a first start would search.
pub(crate) struct ChangeTraces {
    pub(crate) session: Box<dyn ChangeSession>,
    /// Whether another session is the connector's reader.
    pub(crate) is_claimed: bool,
    pub(crate) rows: Vec<ConnectorRows>,
    pub(crate) topics: TopicSearch,
}

impl ChangeTraces {
    /// Changes nothing. If it `should_claim`, no instance can deliver until the session is dropped.
    pub(crate) async fn find(
        config: &dyn ChangeConfig,
        should_claim: bool,
    ) -> Result<Self, Failure> {
        let settings = config.settings();
        let source = config.change_source();
        let mut session = source.connect().await?;

        // The inspection selects the store.
        let mut planner = ChangePlanner::new(settings, &*source, "")?;
        planner.inspect(&mut *session).await?;
        let is_claimed = if should_claim {
            !session.claim().await?
        } else {
            session.is_claimed().await?
        };

        let store = LedgerStore::new(settings, &*source, false);
        let names = name_records(settings, &*source, &mut *session).await;
        let mut records = vec![SideRecord::Ledger, SideRecord::Closures];
        let ledger_keys = Vec::from_iter(records.iter().map(|record| to_key(&store.key(*record))));
        let has_table = session.position_store().is_some();
        if let Some(table) = session.position_store() {
            for name in &names {
                // The table may be missing. A record that stays leads to no position.
                let text = table.read_record(*name).await.ok().flatten();
                if text.is_some_and(|text| is_own_name(settings, &text)) {
                    records.push(*name);
                }
            }
        }
        let rows = session.connector_rows(&records).await?;

        let partitions = [
            Some(source.offset_partition()),
            session.debezium_partition(),
        ];
        let offset_key =
            |fields| to_key(&json!([settings.name, source_partition(settings, fields)]));
        let offset_keys = Vec::from_iter(partitions.into_iter().flatten().map(offset_key));
        let name_keys = Vec::from_iter(names.iter().map(|name| store.key(*name)));
        let location = source.location();

        let select = |values: &StoredOffsets| {
            let mut positions = offset_keys.iter().filter_map(|key| values.get(key));
            if positions.any(|position| is_of_other_source(position, &location)) {
                return Vec::new();
            }

            let has_own_name = |key: &Vec<u8>| {
                let text = values.get(key).map(|value| String::from_utf8_lossy(value));
                text.is_some_and(|text| is_own_name(settings, &text))
            };
            // The gaps must outlast the position that has passed them.
            let mut keys = [offset_keys.clone(), ledger_keys.clone()].concat();
            keys.retain(|key| values.contains_key(key));
            keys.extend(name_keys.iter().map(to_key).filter(has_own_name));
            keys
        };
        let wanted = RecordQuery {
            is_store: !has_table,
            revealing_keys: if has_table {
                Vec::new()
            } else {
                name_keys.clone()
            },
            partition: None,
            offset_keys: offset_keys.clone(),
            is_trace_of_slot: &|_| false,
            select: &select,
        };
        let topics = TopicSearch::run(settings, &wanted).await;
        Ok(Self {
            session,
            is_claimed,
            rows,
            topics,
        })
    }
}

fn to_key(key: &Value) -> Vec<u8> {
    key.to_string().into_bytes()
}

fn is_of_other_source(position: &[u8], location: &str) -> bool {
    let position: Value = serde_json::from_slice(position).unwrap_or_default();
    let stored = position.get(LOCATION_FIELD).and_then(Value::as_str);
    stored.is_some_and(|stored| stored != location)
}
