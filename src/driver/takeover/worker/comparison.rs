//! Finds the differences between a connector's messages and a worker's records.

use std::collections::{BTreeMap, BTreeSet};

use super::lookalikes::Lookalikes;
use crate::convert::Role;
use crate::convert::comparison::fresh::{self, Freshness, FreshnessEvidence};
use crate::convert::comparison::{Likeness, trace};
use crate::model::{TraceParent, shell_word};
use crate::relay::OwnedRecord;
use crate::relay::sampler::SampledRow;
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
    /// The same for this header.
    HeaderFormatting(String),
    /// A part differs only in these times of sending and random ids, such as `value.sentAt`.
    Fresh(Vec<String>),
    /// This header describes a trace that starts in the worker.
    Trace(String),
    /// Only the connector sends this header.
    ExtraHeader(String),
}

impl Aspect {
    /// Returns whether consumers must be expected to notice.
    pub(crate) const fn is_blocker(&self) -> bool {
        !matches!(
            self,
            Self::Formatting
                | Self::HeaderFormatting(_)
                | Self::Fresh(_)
                | Self::Trace(_)
                | Self::ExtraHeader(_)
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
    /// The names of the times and ids that may be fresh but lack proof, if nothing else differs.
    pub(crate) unproven: Vec<String>,
}

impl Difference {
    /// Takes the user's word that the worker makes these values as it sends.
    pub(crate) fn accept_fresh(&mut self, names: &[String]) {
        if !self.unproven.is_empty() && self.unproven.iter().all(|name| names.contains(name)) {
            self.aspect = Aspect::Fresh(self.unproven.clone());
        }
    }

    /// Returns the question on which it depends whether consumers would notice, if there is one.
    pub(crate) fn question(&self) -> Option<String> {
        if self.unproven.is_empty() || !self.aspect.is_blocker() {
            return None;
        }
        Some(format!(
            "Does the worker make {} anew each time that it sends? The records do not prove it. If its code does, \
             run this command with --fresh {}. Otherwise, outboxd must take the value from the row.",
            self.unproven.join(" and "),
            shell_word(&self.unproven.join(","))
        ))
    }
}

/// One part of a row's record and of its message.
#[derive(Clone, Copy)]
struct Pair<'p> {
    row: &'p SampledRow,
    record: &'p OwnedRecord,
    worker: Option<&'p [u8]>,
    own: Option<&'p [u8]>,
}

impl<'p> Pair<'p> {
    const fn with(self, worker: Option<&'p [u8]>, own: Option<&'p [u8]>) -> Self {
        Self {
            worker,
            own,
            ..self
        }
    }

    fn count_in(self, differences: &mut BTreeMap<Aspect, Difference>, aspect: Aspect) {
        let example = |aspect: &Aspect| Difference {
            aspect: aspect.clone(),
            rows: 0,
            id: self.row.id.clone(),
            worker: self.worker.map(<[u8]>::to_vec),
            own: self.own.map(<[u8]>::to_vec),
            unproven: Vec::new(),
        };
        differences.entry(aspect).or_insert_with_key(example).rows += 1;
    }
}

pub(super) struct Differences<'m> {
    options: &'m MessageOptions,
    found: BTreeMap<Aspect, Difference>,
    /// The parts that differ only in times and ids, which are judged once all records are known.
    replaced: BTreeMap<Aspect, Difference>,
    /// The evidence on those times and ids, by their names.
    evidence: BTreeMap<Aspect, BTreeMap<String, FreshnessEvidence>>,
}

impl<'m> Differences<'m> {
    pub(super) const fn new(options: &'m MessageOptions) -> Self {
        Self {
            options,
            found: BTreeMap::new(),
            replaced: BTreeMap::new(),
            evidence: BTreeMap::new(),
        }
    }

    /// Compares a row's message, which would go to `partition`, with the worker's record.
    pub(super) fn add(&mut self, row: &SampledRow, partition: Option<i32>, record: &OwnedRecord) {
        let topic = Some(record.topic.as_bytes());
        let pair = Pair {
            row,
            record,
            worker: topic,
            own: None,
        };
        let message = match &row.message {
            Some(Ok(message)) => message,
            Some(Err(reason)) => {
                return self.note(Aspect::Unsent, pair.with(topic, Some(reason.as_bytes())));
            }
            None => return self.note(Aspect::Unsent, pair),
        };
        if message.topic != record.topic {
            self.note(
                Aspect::Topic,
                pair.with(topic, Some(message.topic.as_bytes())),
            );
        }

        let keys = pair.with(record.key.as_deref(), message.key.as_deref());
        if Likeness::of(Role::Key, keys.worker, keys.own) == Likeness::Different {
            // outboxd makes no random keys, but the row's own id spreads the records just as well.
            let is_id = keys
                .own
                .is_some_and(|key| uuid::Uuid::try_parse_ascii(key).is_ok());
            self.note_unless_fresh(Aspect::Key, "key", usize::from(is_id), keys);
        } else if let Some((worker, own)) = record.partition.zip(partition)
            && worker != own
        {
            let [worker, own] = [worker, own].map(|number| number.to_string().into_bytes());
            self.note(Aspect::Partition, pair.with(Some(&worker), Some(&own)));
        }

        let values = pair.with(record.value.as_deref(), message.value.as_deref());
        match Likeness::of(Role::Value, values.worker, values.own) {
            Likeness::Equal => {}
            Likeness::EqualAsJson => self.note(Aspect::Formatting, values),
            Likeness::Different => {
                let limit = self.fresh_values(MessageOptions::VALUE);
                self.note_unless_fresh(Aspect::Value, "value", limit, values);
            }
        }

        self.add_headers(message, pair);
    }

    /// Returns the headers in which a row's message differs from any record that may be its own.
    ///
    /// Times and ids that the connector generates are left out if a paired row has them in the same
    /// header, because its record shows whether the worker generates them too. Add those rows first.
    pub(super) fn compare_lookalikes(
        &self,
        row: &SampledRow,
        lookalikes: &Lookalikes,
    ) -> Vec<String> {
        let Some(message) = row.record() else {
            return Vec::new();
        };

        let mut differences = Self::new(self.options);
        let mut record = message.clone();
        for headers in &lookalikes.headers {
            record.headers.clone_from(headers);
            let pair = Pair {
                row,
                record: &record,
                worker: None,
                own: None,
            };
            differences.add_headers(message, pair);
        }

        let replaced = differences.replaced.into_keys();
        let untested = replaced.filter(|aspect| !self.replaced.contains_key(aspect));
        let names =
            differences
                .found
                .into_keys()
                .chain(untested)
                .filter_map(|aspect| match aspect {
                    Aspect::Header(name) | Aspect::MissingHeader(name) => Some(name),
                    _ => None,
                });
        names.collect()
    }

    fn add_headers(&mut self, message: &OwnedRecord, pair: Pair<'_>) {
        let headers = pair.record.headers.iter().chain(&message.headers);
        for name in headers.map(|(name, _)| name).collect::<BTreeSet<_>>() {
            self.add_header(name, message, pair);
        }
    }

    fn add_header(&mut self, name: &str, message: &OwnedRecord, pair: Pair<'_>) {
        let worker = header_values(pair.record, name);
        let own = header_values(message, name);
        let [worker_text, own_text] = [join(&worker), join(&own)];
        let pair = pair.with(worker_text.as_deref(), own_text.as_deref());

        let mut named = self.options.named_headers.iter();
        let column =
            named.find_map(|(header, column)| column.as_deref().filter(|_| header == name));
        let aspect = match (&worker[..], &own[..]) {
            _ if worker == own => return,
            // A tracer may append its header to the one that the worker has copied from the row.
            ([Some(worker), ..], [Some(own)]) if trace::is_same_trace(name, worker, own) => return,
            ([], _) => Aspect::ExtraHeader,
            _ if is_workers_trace(name, column.is_some(), pair) => Aspect::Trace,
            (_, []) => Aspect::MissingHeader,
            _ if Likeness::of(Role::Header, pair.worker, pair.own) == Likeness::EqualAsJson => {
                Aspect::HeaderFormatting
            }
            _ => {
                let limit = column.map_or(0, |column| self.fresh_values(column));
                let aspect = Aspect::Header(name.to_owned());
                return self.note_unless_fresh(aspect, &format!("header.{name}"), limit, pair);
            }
        };
        self.note(aspect(name.to_owned()), pair);
    }

    fn fresh_values(&self, column: &str) -> usize {
        self.options
            .expression(column)
            .map_or(0, Expression::fresh_values)
    }

    fn note(&mut self, aspect: Aspect, pair: Pair<'_>) {
        pair.count_in(&mut self.found, aspect);
    }

    /// Notes a difference, or postpones that if the part differs only in up to `limit` times and ids.
    fn note_unless_fresh(&mut self, aspect: Aspect, name: &str, limit: usize, pair: Pair<'_>) {
        let parts = pair.worker.zip(pair.own).filter(|_| limit > 0);
        let replaced = parts.and_then(|(worker, own)| fresh::find_replaced(name, worker, own));
        let Some(replaced) = replaced.filter(|values| (1..=limit).contains(&values.len())) else {
            return self.note(aspect, pair);
        };

        let by_name = self.evidence.entry(aspect.clone()).or_default();
        for (path, value) in replaced {
            let evidence = by_name.entry(path).or_default();
            evidence.add(&value, &pair.row.values, pair.record.timestamp);
        }
        pair.count_in(&mut self.replaced, aspect);
    }

    /// Returns the differences, blockers first.
    pub(super) fn into_list(mut self) -> Vec<Difference> {
        for (aspect, mut difference) in self.replaced {
            let by_name = self.evidence.remove(&aspect).unwrap_or_default();
            let names = |freshness: Freshness| {
                let matching = by_name
                    .iter()
                    .filter(|(_, evidence)| evidence.freshness() == freshness);
                Vec::from_iter(matching.map(|(name, _)| name.clone()))
            };

            if names(Freshness::Refuted).is_empty() {
                difference.unproven = names(Freshness::Unknown);
                if difference.unproven.is_empty() {
                    difference.aspect = Aspect::Fresh(names(Freshness::Proven));
                }
            }
            // Rows that differ in more than times and ids take precedence.
            self.found
                .entry(difference.aspect.clone())
                .or_insert(difference);
        }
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

/// Returns whether a header describes a trace that starts in the worker, which no file can continue.
/// If the header `is_configured`, its option must not put anything but a trace in its place.
fn is_workers_trace(name: &str, is_configured: bool, pair: Pair<'_>) -> bool {
    let is_trace = |own: &[u8]| TraceParent::parse(&String::from_utf8_lossy(own)).is_some();
    trace::is_trace_header(name)
        && !trace::is_stored(pair.worker.unwrap_or_default(), &pair.row.values)
        && (!is_configured || pair.own.is_none_or(is_trace))
}
