//! Determines which captured tables are outboxes, and which of them are sent without the router.

use std::sync::Arc;

use super::{ConfigReader, changes, cleanup, unsupported};
use crate::config::transforms::Transforms;
use crate::model::{
    ChangeOptions, DispositionResolver, Operations, SourceKind, SourceTopics, TableKind, TableName,
    TableSelection, TopicName, UnroutedTables,
};
use crate::router::{self, ChainError, TransformChain};

/// A connector's transforms, with what names the topic of a table's changes.
#[derive(Clone)]
pub(super) struct TransformContext {
    pub(super) chain: Arc<TransformChain>,
    pub(super) topic_prefix: String,
    pub(super) topics: SourceTopics,
}

impl TransformContext {
    fn source_topic(&self, table: &TableName) -> String {
        self.chain
            .source_topic(&self.topics, &self.topic_prefix, table)
    }

    /// Implements [`UnroutedTables::operations`].
    fn operations(&self, table: &TableName, options: &ChangeOptions) -> Result<Operations, String> {
        let topic = SourceTopics::sanitise(&self.source_topic(table));
        if let Some(alias) = self.chain.unknown_transform(&topic, None) {
            return Err(format!("transforms.{alias}.type"));
        }

        Ok(options.operations.without(Operations {
            updates: false,
            deletes: self.chain.drops_deletes(&topic, options.has_tombstones),
        }))
    }
}

/// Selects the tables that have the router's columns and whose changes reach the router. An unknown
/// transform is allowed as long as it never applies to an event.
pub(super) fn outboxes(
    reader: &mut ConfigReader<'_>,
    lists: TableSelection,
    router: &router::RouterSettings,
    context: &TransformContext,
) -> TableSelection {
    // The ID column is excluded because every table has one. If column names are auto-detected,
    // only the table lists identify outboxes.
    let has_explicit_columns =
        context.chain.has_router() && router.unnamed == router::AutoDetect::default();
    let columns = router.part_columns().iter().map(|(column, _)| column);
    let columns = columns.filter(|column| has_explicit_columns && *column != router.id_column);
    let columns = columns.map(str::to_owned).collect();

    let disposition = {
        let context = context.clone();
        DispositionResolver::new(move |table| {
            context.chain.disposition(&context.source_topic(table))
        })
    };
    let selection = lists.routed(columns, disposition);

    // The tables without a router become outboxes only in `add_unrouted`.
    let outbox_kind = if context.chain.has_router() {
        TableKind::Outbox
    } else {
        TableKind::SentAsItIs
    };
    let mut names = selection.plain_names().unwrap_or_default();
    names.retain(|(_, kind)| *kind == outbox_kind);
    let topics = Vec::from_iter(names.iter().map(|(name, _)| context.source_topic(name)));
    check_transforms(reader, &context.chain, &topics, router);
    selection
}

/// Refuses the transforms that cannot run on the outboxes with these source topics.
fn check_transforms(
    reader: &mut ConfigReader<'_>,
    chain: &TransformChain,
    topics: &[String],
    router: &router::RouterSettings,
) {
    // What follows the router is judged by one sample topic.
    let sample = router.topic_for("events").ok();
    let sample = sample.as_ref().map(TopicName::as_str);

    // If the transform applies to only some tables, they may not be outboxes. That is determined
    // later from their columns.
    let unknown = topics
        .iter()
        .map(|topic| chain.unknown_transform(topic, sample));
    let unknown: Option<Vec<Arc<str>>> = unknown.collect();
    if let Some(alias) = unknown.as_deref().and_then(<[_]>::first) {
        let message = ChainError::Unknown(Arc::clone(alias)).to_string();
        let fix = "an outbox relay either does not need this transform or cannot replicate it";
        reader.problem(&format!("transforms.{alias}.type"), message, fix);
    }

    if reader.raw().source() != SourceKind::PostgresLog
        && !topics.is_empty()
        && topics.iter().all(|topic| chain.needs_envelope(topic))
    {
        let message = "a transform before the event router reads Debezium's change event, which outboxd builds \
                       only from PostgreSQL's WAL";
        let fix = "remove that transform, or keep this connector on Debezium";
        reader.problem("transforms", message, fix);
    }
}

/// Adds the tables that no router handles.
///
/// Beside a router, such a table need not exist. An unsupported option therefore refuses only the
/// table, and not the file.
pub(super) fn add_unrouted(
    reader: &mut ConfigReader<'_>,
    selection: TableSelection,
    transforms: &Transforms,
    options: Arc<ChangeOptions>,
    context: TransformContext,
) -> TableSelection {
    let is_beside_router = !transforms.sends_changes();
    if reader.raw().source() != SourceKind::PostgresLog
        || is_beside_router && !reader.is_set("predicates")
    {
        return selection;
    }

    let ((), refused_key) = reader.trial(|reader| {
        changes::options(reader);
        unsupported::check(reader, transforms);
    });
    let via_root = reader.text("publish.via.partition.root");
    let selection = selection.with_unrouted(UnroutedTables {
        is_beside_router,
        publishes_via_root: via_root.is_some_and(|text| text.eq_ignore_ascii_case("true")),
        operations: Arc::new(move |table: &TableName| match &refused_key {
            Some(key) => Err(key.clone()),
            None => context.operations(table, &options),
        }),
    });

    if selection.has_unrouted() {
        unsupported::check_truncates(reader);
    }
    if !is_beside_router {
        cleanup::check_unrouted(reader, &selection);
    }
    selection
}
