//! Consumes the ranges of many partitions through one queue.
//!
//! A partition usually finishes at its last record. If its last offsets are transaction markers or
//! have been compacted away, only an end-of-partition event shows that it is complete, and the
//! client reports that event with a partition number but no topic. A finished partition is therefore
//! unassigned at once, which discards its queued events, and an event is trusted only if a single
//! assigned partition has that number. Partitions that remain in doubt are read one after another.
//!
//! Event Hubs can report the end one record early. The client then sends the event, and gets the record
//! with its next fetch. An end before that of the range must therefore be confirmed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use super::cursor::{Partition, PartitionCursor};
use super::error::ReadError;
use super::lookup::Operation;
use crate::sink::ConsumedRecord;
use crate::sink::kafka::admin::{AdminConnection, AdminError, AssignedPartition};

/// The timeout of a single poll, which limits the delay of a cancellation.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// How long to wait for the other partitions after a denial, to tell which topics were denied.
const DENIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The silence after which an early end is put to the test. It exceeds the client's backoff after a failed fetch.
const CONFIRMATION_DELAY: Duration = Duration::from_millis(700);

/// The unfinished partitions that have the same number, as indexes of their cursors.
#[derive(Default)]
struct Lane<'a> {
    assigned: BTreeMap<usize, AssignedPartition<'a>>,
    /// The partitions that wait to be assigned alone.
    deferred: Vec<usize>,
    /// The number of end-of-partition events that could not be attributed.
    ambiguous_ends: usize,
    /// Whether the only assigned partition has reported an end before that of its range.
    has_early_end: bool,
}

struct Fetch<'a> {
    connection: &'a AdminConnection,
    cursors: &'a mut [PartitionCursor],
    lanes: BTreeMap<i32, Lane<'a>>,
}

/// Passes the records in the cursors' ranges to `visit` until it returns `Break`. After a failure,
/// another call continues where the cursors are.
pub(super) fn fetch(
    operation: &Operation<'_>,
    cursors: &mut [PartitionCursor],
    visit: &mut dyn FnMut(&ConsumedRecord<'_>) -> ControlFlow<()>,
) -> Result<(), ReadError> {
    let mut fetch = Fetch {
        connection: operation.connection,
        cursors,
        lanes: BTreeMap::new(),
    };
    let result = fetch.run(operation, visit);

    // This unassigns the partitions, and frees what they have prefetched.
    drop(fetch);
    operation.connection.serve_events();
    result
}

impl Fetch<'_> {
    fn run(
        &mut self,
        operation: &Operation<'_>,
        visit: &mut dyn FnMut(&ConsumedRecord<'_>) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        let consumer = self.connection.consumer();
        let indexes = self.assign_all()?;
        let mut last_activity = Instant::now();
        // The client reports a denial once for each partition, without naming it.
        let mut denials = 0;
        let mut are_ends_confirmed = false;
        while !self.lanes.is_empty() {
            operation.check_cancelled()?;
            let mut is_active = true;
            let event = consumer.poll(POLL_TIMEOUT);
            are_ends_confirmed &= event.is_none();
            match event {
                Some(Ok(record)) => {
                    let record = ConsumedRecord(&record);
                    let topic = indexes.get(record.topic());
                    if let Some(index) = topic.and_then(|topic| topic.get(&record.partition()))
                        && self.advance(*index, &record, visit)?.is_break()
                    {
                        return Ok(());
                    }
                }
                Some(Err(KafkaError::PartitionEOF(number))) => self.reach_end(number)?,
                Some(Err(KafkaError::MessageConsumption(code))) => match code {
                    RDKafkaErrorCode::TopicAuthorizationFailed => denials += 1,
                    RDKafkaErrorCode::AutoOffsetReset => return Err(ReadError::Truncated),
                    _ if is_harmless(code) => is_active = false,
                    _ => return Err(KafkaError::MessageConsumption(code).into()),
                },
                Some(Err(error)) => return Err(error.into()),
                None if std::mem::take(&mut are_ends_confirmed) => self.accept_early_ends()?,
                None if self.early_ends().next().is_some()
                    && last_activity.elapsed() >= CONFIRMATION_DELAY =>
                {
                    operation.wait_for_fetches(self.early_ends())?;
                    are_ends_confirmed = true;
                }
                None => is_active = false,
            }
            if is_active {
                last_activity = Instant::now();
            }
            if denials > 0 {
                let silent = self.assigned().filter(|cursor| !cursor.has_seen_record);
                if denials >= silent.count() || last_activity.elapsed() >= DENIAL_TIMEOUT {
                    return Err(ReadError::Denied(self.stalled_topics()));
                }
            } else if !is_active && last_activity.elapsed() >= operation.timeout {
                let topic = self.stalled_topics().into_iter().next();
                return Err(ReadError::Timeout(topic.unwrap_or_default()));
            }
        }
        Ok(())
    }

    /// Assigns the unfinished partitions. Returns their indexes by topic and partition number.
    fn assign_all(&mut self) -> Result<HashMap<String, BTreeMap<i32, usize>>, AdminError> {
        let mut indexes = HashMap::<_, BTreeMap<_, _>>::new();
        for (index, cursor) in self.cursors.iter().enumerate() {
            if !cursor.is_finished {
                let (topic, number) = cursor.partition.clone();
                indexes.entry(topic).or_default().insert(number, index);
                let lane = self.lanes.entry(number).or_default();
                lane.assigned
                    .insert(index, assign(self.connection, cursor)?);
            }
        }
        Ok(indexes)
    }

    /// Moves a cursor past a record, and visits that if it is in the range.
    fn advance(
        &mut self,
        index: usize,
        record: &ConsumedRecord<'_>,
        visit: &mut dyn FnMut(&ConsumedRecord<'_>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, AdminError> {
        let cursor = self.cursors.get_mut(index);
        let Some(cursor) = cursor.filter(|cursor| !cursor.is_finished) else {
            return Ok(ControlFlow::Continue(()));
        };
        if cursor.advance(record.offset(), || record.timestamp()) && visit(record).is_break() {
            return Ok(ControlFlow::Break(()));
        }

        if cursor.is_finished {
            if let Some(lane) = self.lanes.get_mut(&record.partition()) {
                lane.assigned.remove(&index);
            }
            self.rearrange(record.partition())?;
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Handles an end-of-partition event from one of the assigned partitions with this number.
    fn reach_end(&mut self, number: i32) -> Result<(), AdminError> {
        let Some(lane) = self.lanes.get_mut(&number) else {
            return Ok(());
        };
        if lane.assigned.len() > 1 {
            lane.ambiguous_ends += 1;
            return self.rearrange(number);
        }

        if let Some((index, assignment)) = lane.assigned.first_key_value()
            && let Some(cursor) = self.cursors.get(*index)
            && !cursor.unread.is_empty()
            && !is_at_end(cursor, assignment)
        {
            lane.has_early_end = true;
            return Ok(());
        }
        self.finish_only_partition(number)
    }

    /// Returns the partitions whose early ends have yet to be confirmed.
    fn early_ends(&self) -> impl Iterator<Item = &Partition> {
        let lanes = self.lanes.values().filter(|lane| lane.has_early_end);
        lanes.filter_map(|lane| Some(&self.cursors.get(*lane.assigned.keys().next()?)?.partition))
    }

    /// Finishes those partitions after a further fetch has returned nothing, as after compaction.
    fn accept_early_ends(&mut self) -> Result<(), AdminError> {
        let numbers = Vec::from_iter(self.early_ends().map(|(_, number)| *number));
        numbers
            .into_iter()
            .try_for_each(|number| self.finish_only_partition(number))
    }

    fn finish_only_partition(&mut self, number: i32) -> Result<(), AdminError> {
        let only = self
            .lanes
            .get_mut(&number)
            .and_then(|lane| lane.assigned.pop_first());
        if let Some(cursor) = only.and_then(|(index, _)| self.cursors.get_mut(index)) {
            cursor.finish();
        }
        self.rearrange(number)
    }

    /// Defers a lane's partitions once they all seem to be at their ends, and assigns the next
    /// deferred partition when the lane is free. The count of events is only a hint, because a
    /// growing partition reports its end repeatedly.
    fn rearrange(&mut self, number: i32) -> Result<(), AdminError> {
        let Some(lane) = self.lanes.get_mut(&number) else {
            return Ok(());
        };
        if !lane.assigned.is_empty() && lane.ambiguous_ends >= lane.assigned.len() {
            for (index, assignment) in std::mem::take(&mut lane.assigned) {
                let Some(cursor) = self.cursors.get_mut(index) else {
                    continue;
                };
                if cursor.has_seen_record && is_at_end(cursor, &assignment) {
                    cursor.finish();
                } else {
                    lane.deferred.push(index);
                }
            }
        }
        if lane.assigned.is_empty() {
            lane.ambiguous_ends = 0;
            lane.has_early_end = false;
            let Some(index) = lane.deferred.pop() else {
                self.lanes.remove(&number);
                return Ok(());
            };
            if let Some(cursor) = self.cursors.get(index) {
                lane.assigned
                    .insert(index, assign(self.connection, cursor)?);
            }
        }
        Ok(())
    }

    fn assigned(&self) -> impl Iterator<Item = &PartitionCursor> {
        let indexes = self.lanes.values().flat_map(|lane| lane.assigned.keys());
        indexes.filter_map(|index| self.cursors.get(*index))
    }

    /// Returns the assigned topics that have returned no record, or all if each has returned one.
    fn stalled_topics(&self) -> Vec<String> {
        let has_silent = self.assigned().any(|cursor| !cursor.has_seen_record);
        let stalled = self
            .assigned()
            .filter(|cursor| !(has_silent && cursor.has_seen_record));
        let topics: BTreeSet<_> = stalled.map(|cursor| &cursor.partition.0).collect();
        topics.into_iter().cloned().collect()
    }
}

/// Returns whether the client's position has left the cursor's range. It moves past transaction markers,
/// but not past compacted offsets.
fn is_at_end(cursor: &PartitionCursor, assignment: &AssignedPartition<'_>) -> bool {
    assignment.position() >= Some(cursor.unread.end)
}

/// Returns whether the client recovers by itself.
fn is_harmless(code: RDKafkaErrorCode) -> bool {
    matches!(
        code,
        RDKafkaErrorCode::AllBrokersDown
            | RDKafkaErrorCode::BrokerTransportFailure
            | RDKafkaErrorCode::Resolve
    )
}

/// Starts to fetch at the cursor's next offset.
fn assign<'c>(
    connection: &'c AdminConnection,
    cursor: &PartitionCursor,
) -> Result<AssignedPartition<'c>, AdminError> {
    let (topic, number) = &cursor.partition;
    AssignedPartition::start(connection.consumer(), topic, *number, cursor.unread.start)
}
