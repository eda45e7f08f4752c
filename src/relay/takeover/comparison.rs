//! Finds the differences between a connector's messages and a worker's records.

use std::collections::{BTreeMap, BTreeSet};

use super::{fresh, json};
use crate::model::TRACEPARENT_HEADER;
use crate::relay::event::OwnedRecord;
use crate::router::{Expression, MessageOptions};

/// A way in which a message differs from the worker's record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Aspect {
    /// The connector drops the row, or cannot send it.
    Unsent,
    Topic,
    Partition,
    Key,
    Value,
    MissingHeader(String),
    Header(String),
    /// The values are equal as JSON, but not as bytes.
    Formatting,
    /// The value, or this header, differs only in times of sending and random ids.
    Fresh(Option<String>),
    /// Only the connector sends this header.
    ExtraHeader(String),
}

impl Aspect {
    /// Returns whether consumers must be expected to notice.
    pub(crate) const fn is_blocker(&self) -> bool {
        !matches!(
            self,
            Self::Formatting | Self::Fresh(_) | Self::ExtraHeader(_)
        )
    }
}

/// The rows that differ in one way, with the newest as an example.
pub(crate) struct Difference {
    pub(crate) aspect: Aspect,
    pub(crate) rows: usize,
    pub(crate) id: String,
    /// The example's part in the worker's record, or `None` if it is null or absent.
    pub(crate) worker: Option<Vec<u8>>,
    /// The same for the connector's message, or the reason that it cannot be sent.
    pub(crate) own: Option<Vec<u8>>,
}

pub(super) struct Differences<'m> {
    options: &'m MessageOptions,
    found: BTreeMap<Aspect, Difference>,
}

impl<'m> Differences<'m> {
    pub(super) const fn new(options: &'m MessageOptions) -> Self {
        let found = BTreeMap::new();
        Self { options, found }
    }

    /// Compares a row's message, which would go to `partition`, with the worker's record.
    pub(super) fn add(
        &mut self,
        id: &str,
        message: Option<&Result<OwnedRecord, String>>,
        partition: Option<i32>,
        record: &OwnedRecord,
    ) {
        let options = self.options;
        let is_fresh = |column: &str, worker: &[u8], own: &[u8]| {
            let count = options
                .expression(column)
                .map_or(0, Expression::fresh_values);
            fresh::count_differences(worker, own).is_some_and(|it| it <= count)
        };
        let mut note = |aspect: Aspect, worker: Option<&[u8]>, own: Option<&[u8]>| {
            let example = || Difference {
                aspect: aspect.clone(),
                rows: 0,
                id: id.to_owned(),
                worker: worker.map(<[u8]>::to_vec),
                own: own.map(<[u8]>::to_vec),
            };
            self.found
                .entry(aspect.clone())
                .or_insert_with(example)
                .rows += 1;
        };
        let topic = Some(record.topic.as_bytes());
        let message = match message {
            Some(Ok(message)) => message,
            Some(Err(reason)) => return note(Aspect::Unsent, topic, Some(reason.as_bytes())),
            None => return note(Aspect::Unsent, topic, None),
        };
        if message.topic != record.topic {
            note(Aspect::Topic, topic, Some(message.topic.as_bytes()));
        }
        // Keys must be equal as bytes, because partitioning and compaction compare them so.
        if message.key != record.key {
            note(Aspect::Key, record.key.as_deref(), message.key.as_deref());
        } else if let Some((worker, own)) = record.partition.zip(partition)
            && worker != own
        {
            let [worker, own] = [worker, own].map(|it| it.to_string().into_bytes());
            note(Aspect::Partition, Some(&worker), Some(&own));
        }
        let (worker, own) = (record.value.as_deref(), message.value.as_deref());
        if worker != own {
            let aspect = match worker.zip(own) {
                Some((worker, own)) if json::is_equal(worker, own) => Aspect::Formatting,
                Some((worker, own)) if is_fresh(MessageOptions::VALUE, worker, own) => {
                    Aspect::Fresh(None)
                }
                _ => Aspect::Value,
            };
            note(aspect, worker, own);
        }
        let headers = record.headers.iter().chain(&message.headers);
        for name in headers.map(|(name, _)| name).collect::<BTreeSet<_>>() {
            let (worker, own) = (header_values(record, name), header_values(message, name));
            let mut named = options.named_headers.iter();
            let column = named.find_map(|(it, column)| column.as_deref().filter(|_| it == name));
            let aspect = match (&worker[..], &own[..]) {
                _ if worker == own => continue,
                ([Some(worker)], [Some(own)]) if is_same_trace(name, worker, own) => continue,
                ([Some(worker)], [Some(own)])
                    if column.is_some_and(|it| is_fresh(it, worker, own)) =>
                {
                    Aspect::Fresh(Some(name.clone()))
                }
                ([], _) => Aspect::ExtraHeader(name.clone()),
                (_, []) => Aspect::MissingHeader(name.clone()),
                _ => Aspect::Header(name.clone()),
            };
            note(aspect, join(&worker).as_deref(), join(&own).as_deref());
        }
    }

    /// Returns the differences, blockers first.
    pub(super) fn into_list(self) -> Vec<Difference> {
        self.found.into_values().collect()
    }
}

fn header_values<'r>(record: &'r OwnedRecord, name: &str) -> Vec<Option<&'r [u8]>> {
    let headers = record.headers.iter().filter(|(other, _)| other == name);
    headers.map(|(_, value)| value.as_deref()).collect()
}

/// Joins the values of a header that may be repeated.
fn join(values: &[Option<&[u8]>]) -> Option<Vec<u8>> {
    let values: Vec<&[u8]> = values.iter().flatten().copied().collect();
    (!values.is_empty()).then(|| values.join(&b", "[..]))
}

/// Returns whether both headers name the same trace. Each sender adds the id of its own span.
fn is_same_trace(name: &str, first: &[u8], second: &[u8]) -> bool {
    const TRACE_ID: std::ops::Range<usize> = 3..35;
    let trace = first.get(TRACE_ID);
    name == TRACEPARENT_HEADER && trace.is_some() && trace == second.get(TRACE_ID)
}
