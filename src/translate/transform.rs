//! Applies the transforms before and after the router, and caches their results.

use std::collections::HashMap;
use std::sync::Arc;

use super::problem::{EventProblem, TableProblem};
use crate::model::{RecordMetadata, TopicName};
use crate::router::{
    self, Chain, HeaderSource, PreRouteOutcome, RouteError, TransformHeader, TransformRecord,
};

/// The header added to an event whose primary key changed (`ChangeRecordEmitter`).
pub(crate) const OLD_KEY_HEADER: &str = "__debezium.oldkey";

/// Maximum number of cached results. The cache is cleared when it is full.
const MAX_CACHED_RESULTS: usize = 10_000;

/// A cache of transform results for one table. A result depends only on the topic and on whether
/// the record has a value and an old key, so it is computed once per combination.
pub(crate) struct TransformCache {
    chain: Arc<Chain>,
    /// The topic before routing.
    source_topic: String,
    /// The names of the headers that a record has before the router runs.
    initial_headers: Vec<String>,
    /// The names of the headers that the router adds.
    added_headers: Vec<String>,
    /// The results, by topic, whether the record is a tombstone, and whether it has an old key.
    results: HashMap<(Arc<TopicName>, bool, bool), Arc<TransformResult>>,
}

/// The result of applying the transforms to a record.
pub(crate) struct TransformResult {
    pub(crate) topic: Arc<TopicName>,
    /// The topic before the topic map applies.
    pub(crate) routed_topic: String,
    pub(crate) headers: Vec<TransformedHeader>,
    /// Whether a transform dropped the record.
    pub(crate) is_dropped: bool,
    /// The names and versions that transforms give to the schemas of the key and the value.
    pub(crate) metadata: RecordMetadata,
}

/// A header that remains after the transforms.
pub(crate) struct TransformedHeader {
    pub(crate) name: String,
    pub(crate) source: HeaderValue,
}

/// The origin of a header's value. A result is shared between events, so it cannot hold their values.
pub(crate) enum HeaderValue {
    /// An index into the input headers, which are ordered as follows: the initial headers, the old
    /// key, then the headers added by the router.
    Input(usize),
    /// A constant that a transform inserts.
    Literal(String),
}

impl TransformCache {
    /// Creates the cache for a table, or returns `None` if the router is the only transform.
    ///
    /// # Errors
    /// Fails if the transforms before the router fail, or keep the table's rows from reaching it.
    pub(crate) fn new(
        chain: &Arc<Chain>,
        source_topic: String,
        initial_headers: Vec<String>,
        added_headers: Vec<String>,
    ) -> Result<Option<Self>, TableProblem> {
        if chain.is_router_only() {
            return Ok(None);
        }

        let transforms = Self {
            chain: Arc::clone(chain),
            source_topic,
            initial_headers,
            added_headers,
            results: HashMap::new(),
        };

        let mut record = transforms.initial_record(false);
        let outcome = chain.apply_before_router(&mut record);
        match outcome.map_err(|error| TableProblem::Plan(router::PlanError::Transforms(error)))? {
            PreRouteOutcome::Router => Ok(Some(transforms)),
            PreRouteOutcome::PassedOver | PreRouteOutcome::Dropped => Err(TableProblem::Bypassed {
                topic: record.topic,
            }),
        }
    }

    /// Returns whether any transform sets a schema's name or version.
    pub(crate) fn has_metadata(&self) -> bool {
        self.chain.has_metadata()
    }

    /// Returns a row's record as it enters the first transform.
    fn initial_record(&self, has_old_key: bool) -> TransformRecord<'_> {
        let names = self.initial_headers.iter().map(String::as_str);
        let old_key = has_old_key.then_some(OLD_KEY_HEADER);
        let headers = names
            .chain(old_key)
            .enumerate()
            .map(|(index, name)| TransformHeader {
                name,
                source: HeaderSource::Given(index),
            });
        TransformRecord {
            topic: self.source_topic.clone(),
            headers: headers.collect(),
            is_tombstone: false,
            is_event: true,
        }
    }

    /// Returns the transform result for an event that the router sends to `topic`.
    pub(crate) fn get_or_compute(
        &mut self,
        topic: &Arc<TopicName>,
        is_tombstone: bool,
        has_old_key: bool,
    ) -> Result<Arc<TransformResult>, EventProblem> {
        let key = (Arc::clone(topic), is_tombstone, has_old_key);
        if let Some(result) = self.results.get(&key) {
            return Ok(Arc::clone(result));
        }

        let result = self.compute(topic, is_tombstone, has_old_key, std::iter::empty())?;
        if self.results.len() >= MAX_CACHED_RESULTS {
            self.results.clear();
        }
        self.results.insert(key, Arc::clone(&result));
        Ok(result)
    }

    /// Returns the transform result for an event that has these further headers. It is not cached,
    /// because their names can differ for every event.
    pub(crate) fn compute<'n>(
        &'n self,
        topic: &TopicName,
        is_tombstone: bool,
        has_old_key: bool,
        selected_headers: impl Iterator<Item = &'n str>,
    ) -> Result<Arc<TransformResult>, EventProblem> {
        let record = self.initial_record(has_old_key);
        let added_headers = self.added_headers.iter().map(String::as_str);
        let added_headers = added_headers.chain(selected_headers);
        transform(&self.chain, record, added_headers, topic, is_tombstone).map(Arc::new)
    }
}

/// Runs a record through the transform chain, given the topic that the router chose and the
/// headers that it added.
pub(crate) fn transform<'n>(
    chain: &'n Chain,
    mut record: TransformRecord<'n>,
    added_headers: impl Iterator<Item = &'n str>,
    topic: &TopicName,
    is_tombstone: bool,
) -> Result<TransformResult, EventProblem> {
    let first_added_index = record.headers.len();
    chain
        .apply_before_router(&mut record)
        .map_err(RouteError::Transforms)?;

    // The router has already run, so only its effect on the record is reproduced here.
    record.topic = topic.as_str().to_owned();
    record.is_tombstone = is_tombstone;
    for (index, name) in added_headers.enumerate() {
        record.headers.push(TransformHeader {
            name,
            source: HeaderSource::Given(first_added_index + index),
        });
    }

    let metadata = chain.metadata(&record).map_err(RouteError::Transforms)?;
    let mut routed_topic = String::new();
    let is_sent = chain
        .apply_and_map(&mut record, &mut routed_topic)
        .map_err(RouteError::Transforms)?;

    let topic = if is_sent {
        chain.destination(record.topic)?
    } else {
        topic.clone()
    };
    let headers = record.headers.into_iter().map(|header| TransformedHeader {
        name: header.name.to_owned(),
        source: match header.source {
            HeaderSource::Given(index) => HeaderValue::Input(index),
            HeaderSource::Literal(text) => HeaderValue::Literal(text.to_owned()),
        },
    });
    Ok(TransformResult {
        headers: headers.collect(),
        topic: Arc::new(topic),
        routed_topic,
        is_dropped: !is_sent,
        metadata,
    })
}
