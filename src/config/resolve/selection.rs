//! Determines which captured tables are outboxes.

use std::sync::Arc;

use super::ConfigReader;
use crate::config::ContextHeaders;
use crate::model::{MatchError, SourceTopics};
use crate::router::{
    self, Chain, ChainError, HeaderSource, PreRouteOutcome, TransformHeader, TransformRecord,
};
use crate::source::postgres::{Disposition, DispositionResolver, TableSelection};

/// The context that transforms receive for a table's changes.
#[derive(Debug, Clone)]
pub(super) struct TransformContext {
    pub(super) topic_prefix: String,
    pub(super) topics: SourceTopics,
    /// Whether changes carry Debezium's context headers.
    pub(super) has_context: bool,
}

impl TransformContext {
    fn change_for<'n>(&self, chain: &Chain, table: &dyn std::fmt::Display) -> TransformRecord<'n> {
        let names = ContextHeaders::NAMES.iter().filter(|_| self.has_context);
        let headers = names.enumerate().map(|(index, name)| TransformHeader {
            name,
            source: HeaderSource::Given(index),
        });
        TransformRecord {
            topic: chain.source_topic(&self.topics, &self.topic_prefix, table),
            headers: headers.collect(),
            is_tombstone: false,
            is_event: true,
        }
    }
}

/// Selects the outbox tables: those that have the router's columns and whose changes reach the
/// router. An unknown transform is allowed as long as it never applies to an event.
pub(super) fn outboxes(
    reader: &mut ConfigReader<'_>,
    lists: TableSelection,
    chain: &Arc<Chain>,
    router: &router::RouterSettings,
    changes: TransformContext,
) -> TableSelection {
    // The ID column is excluded because every table has one. If column names are auto-detected,
    // only the table lists identify outboxes.
    let has_explicit_columns = router.unnamed == router::AutoDetect::default();
    let columns = router.part_columns().iter().map(|(column, _)| column);
    let columns = columns.filter(|column| has_explicit_columns && *column != router.id_column);
    let columns = columns.map(str::to_owned).collect();
    let route_table = {
        let (chain, changes) = (Arc::clone(chain), changes.clone());
        DispositionResolver::new(move |table| {
            route_table(&chain, changes.change_for(&chain, table))
        })
    };
    let selection = lists.routed(columns, route_table);
    let names = selection.named_outboxes().unwrap_or_default();
    let unknown_transforms = names
        .iter()
        .map(|name| find_unknown_transform(chain, changes.change_for(chain, name), router));
    // If the transform applies to only some tables, they may not be outboxes. That is determined
    // later from their columns.
    let unknown_transforms: Option<Vec<Arc<str>>> = unknown_transforms.collect();
    if let Some(alias) = unknown_transforms.as_deref().and_then(<[_]>::first) {
        let message = ChainError::Unknown(Arc::clone(alias)).to_string();
        let key = format!("transforms.{alias}.type");
        let fix = "an outbox relay either does not need this transform or cannot replicate it";
        reader.problem(&key, message, fix);
    }
    selection
}

fn route_table<'c>(
    chain: &'c Chain,
    mut change: TransformRecord<'c>,
) -> Result<Disposition, MatchError> {
    let outcome = match chain.apply_before_router(&mut change) {
        Ok(outcome) => outcome,
        Err(ChainError::Match(error)) => return Err(error),
        // An outbox table is rejected later because of the unknown transform. Other tables need
        // neither the transform nor the router.
        Err(ChainError::Unknown(_)) => match chain.router_accepts(&change)? {
            true => PreRouteOutcome::Router,
            false => PreRouteOutcome::PassedOver,
        },
    };
    Ok(match outcome {
        PreRouteOutcome::Router => Disposition::Routed,
        PreRouteOutcome::PassedOver => Disposition::AsTheyAre,
        PreRouteOutcome::Dropped => Disposition::Dropped,
    })
}

/// Returns an unknown transform that applies to this table's events, either before the router or,
/// judging by one sample topic, after it.
fn find_unknown_transform<'c>(
    chain: &'c Chain,
    mut change: TransformRecord<'c>,
    router: &router::RouterSettings,
) -> Option<Arc<str>> {
    let mut result = chain.apply_before_router(&mut change).map(|_| true);
    if result.is_ok()
        && let Ok(topic) = router.topic_for("events")
    {
        change.topic = topic.as_str().to_owned();
        result = chain.apply_after_router(&mut change);
    }
    match result {
        Err(ChainError::Unknown(alias)) => Some(alias),
        _ => None,
    }
}
