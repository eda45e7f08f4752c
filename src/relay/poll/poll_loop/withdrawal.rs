//! Keeps a destination that does not accept events from delaying the others.
//!
//! Its records would fill the producer, so they are *withdrawn*: the loop exits, the producer is
//! replaced, and the unacknowledged rows are read again. The rows of that destination then stay in
//! the table. A whole topic is held through [`HeldTopics`]. If the sink holds only one route, which
//! is an exchange and a routing key, each of its rows is blocked on its own.

use std::time::Duration;

use super::PollLoop;
use crate::clock;
use crate::config::PoisonPolicy;
use crate::model::{Blocker, Cause, Problem};
use crate::relay::delivery::{Delivery, WaitStrategy};
use crate::relay::error::Failure;
use crate::relay::event::event_from_row;
use crate::relay::poll::held_topics::HeldTopics;
use crate::relay::poll::table::PolledTable;
use crate::sink::{RouteRefusal, SinkError};
use crate::source::poll::PolledRow;
use crate::translate::Position;

/// The time that a record has in any case before it is withdrawn to make room for other rows.
const MIN_TRIAL_TIME: Duration = Duration::from_secs(1);
/// The time after which a record for an unavailable topic is withdrawn in any case, before the Kafka
/// client fails it or its row lock expires.
const MAX_WAIT_TIME: Duration = Duration::from_secs(20);

/// Whether a row may be sent to its topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    /// The topic is not held.
    Free,
    /// The topic is held, and this row is sent to find out whether it accepts events again.
    Trial,
    /// The topic is held, and the row stays in the table.
    Held,
}

impl PollLoop<'_, '_> {
    /// Returns whether records that may be withdrawn keep a table from being read.
    pub(super) fn is_out_of_capacity(&self) -> bool {
        let lacks_capacity = |table: &PolledTable| {
            (!table.is_readable() && self.unmarked.has_rows(table.id()))
                || self.delivery.capacity_for(table.fetch_size.rows()) == 0
        };
        (!self.held_topics.is_empty() || self.delivery.is_oldest_held())
            && (self.marking.holds_locks() || self.tables.iter().any(lacks_capacity))
    }

    /// Holds the topic of the oldest record if it does not accept events. Returns whether the
    /// records in flight must be withdrawn, for that reason or because its route is held.
    pub(super) fn hold_topic(&mut self, is_in_the_way: bool) -> bool {
        let Some(topic) = topic_to_hold(self.delivery, self.held_topics, is_in_the_way) else {
            return must_withdraw_route(self.delivery, is_in_the_way);
        };

        let is_bypassed = self.delivery.sink().is_topic_bypassed(&topic);
        let reason = self.delivery.stall_reason();
        self.held_topics
            .hold(&topic, reason, is_bypassed, clock::now());
        true
    }

    /// Forgets the held topics that have no more rows, and has rows read for the trials that are due.
    pub(super) fn refresh_held_topics(&mut self) {
        if self.held_topics.is_empty() {
            return;
        }

        if self.tables.iter().all(PolledTable::has_nothing_to_read) {
            let awaited = self.delivery.oldest_record().map(|(topic, _)| topic);
            self.held_topics.on_caught_up(awaited);
        }

        let now = clock::now();
        // Without a share, this instance will never mark its trial.
        let has_share = |id| {
            let mut tables = self.tables.iter();
            tables.any(|table| table.id() == id && !table.share.is_empty())
        };
        let is_unmarked = |id, row: &_| has_share(id) && self.unmarked.rows(id).contains(row);
        if self.held_topics.schedule_trials(now, is_unmarked) {
            self.tables.iter_mut().for_each(|table| table.restart(now));
        }
    }

    /// Decides whether a row may be sent, and records it if it becomes its topic's trial.
    pub(super) fn admit(
        &mut self,
        table: &PolledTable,
        row: &PolledRow,
    ) -> Result<Admission, Failure> {
        if self.held_topics.is_empty() {
            return Ok(Admission::Free);
        }
        // A row that cannot be translated is rejected when it is sent.
        let Some(topic) = self.topic_of(table, row)? else {
            return Ok(Admission::Free);
        };

        let topic = topic.as_str();
        let route = table.route(row)?;
        Ok(if !self.held_topics.contains(topic) {
            Admission::Free
        } else if self.held_topics.admit(topic, route, table.id(), row.id()) {
            Admission::Trial
        } else {
            Admission::Held
        })
    }

    /// Blocks a row whose dead letter is about to be withdrawn.
    ///
    /// Holding the dead-letter topic is not enough. The row's own topic is another one, so it would
    /// be read and rejected again, and its dead letter would end the next producer too.
    pub(super) fn block_if_dead_letter_is_stuck(
        &self,
        table: &mut PolledTable,
        row: &PolledRow,
        key: Option<&str>,
    ) {
        if let PoisonPolicy::DeadLetter(topic) = self.poison
            && let Some((oldest_topic, _)) = self.delivery.oldest_record()
            && oldest_topic == topic.as_str()
        {
            let detail = format!(
                "dead-letter topic {topic} (outboxd.poison.topic) does not accept events; check that \
                 it exists and that outboxd may write to it"
            );
            let reason = Problem::new(Cause::DestinationUnavailable, detail);
            let key = key.map(str::to_owned);
            table.blocked.on_dead_letter_stuck(row.id(), key, reason);
        }
    }

    /// Names a withdrawn row and its route.
    pub(super) fn describe_refusal(
        &mut self,
        table: &PolledTable,
        row: &PolledRow,
        refusal: RouteRefusal,
    ) -> Result<Problem, Failure> {
        let event = event_from_row(table.id(), &row.values)?;
        let (id, outbox) = self.translator.try_identify(&event)?;

        let mut address = String::new();
        let mut topic = None;
        if let Ok(Some(record)) = self.translator.translate(&event, Position::outside_wal()) {
            address = format!(" on exchange {:?}", record.topic.as_str());
            topic = Some(record.topic.to_string());
            // A record key must not be shown.
            let key = record.properties.routing_key();
            if Some(key) != record.key {
                address += &format!(" with routing key {:?}", String::from_utf8_lossy(key));
            }
        }

        let to_problem = |cause, detail: String| {
            let blocker = Blocker::new(&id, &outbox, topic.as_deref(), &detail);
            Problem::new(cause, detail).with_blocker(blocker)
        };
        if refusal == RouteRefusal::Unavailable {
            let detail = format!(
                "the broker refuses event {id} from {outbox}{address}; check whether a queue is full or has \
                 lost its leader, and whether the user's topic permissions allow the routing key"
            );
            return Ok(to_problem(Cause::DestinationUnavailable, detail));
        }

        if let PoisonPolicy::DeadLetter(topic) = self.poison {
            address += &format!(", or its dead letter on exchange {:?}", topic.as_str());
        }
        let detail = format!(
            "no queue receives event {id} from {outbox}{address}; bind a queue, or set outboxd.rabbitmq.unroutable to dead-letter; only a delayed-message \
                 exchange needs drop"
        );
        Ok(to_problem(Cause::Unroutable, detail))
    }
}

/// Returns the topic of the oldest record if that record must be withdrawn, because its topic does
/// not accept events. `is_in_the_way` tells whether other rows are waiting for it.
fn topic_to_hold(
    delivery: &Delivery,
    held_topics: &HeldTopics,
    is_in_the_way: bool,
) -> Option<String> {
    let (topic, since) = delivery
        .oldest_record()
        .filter(|_| held_topics.can_hold())?;
    let age = clock::elapsed(since);

    let is_urgent = if held_topics.contains(topic) {
        is_in_the_way
    } else {
        delivery.stall_reason().is_some()
    };
    let is_overdue = age >= MAX_WAIT_TIME || (is_urgent && age >= MIN_TRIAL_TIME);
    (is_overdue && delivery.is_topic_unavailable(topic)).then(|| topic.to_owned())
}

/// Returns whether the oldest record must be withdrawn because its route is held. Its row is
/// blocked when it is read again, so that it holds back only its own key.
fn must_withdraw_route(delivery: &Delivery, is_in_the_way: bool) -> bool {
    let limit = if is_in_the_way {
        MIN_TRIAL_TIME
    } else {
        MAX_WAIT_TIME
    };
    let oldest = delivery.oldest_record();
    oldest.is_some_and(|(_, since)| clock::elapsed(since) >= limit) && delivery.is_oldest_held()
}

/// A wait strategy that gives up with [`SinkError::Full`] if it waits for a record that can be
/// withdrawn.
pub(super) struct TopicWait<'w, W> {
    pub(super) wait: W,
    pub(super) held_topics: &'w HeldTopics,
}

impl<W: WaitStrategy> WaitStrategy for TopicWait<'_, W> {
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), Failure> {
        self.wait.wait(delivery).await?;

        if topic_to_hold(delivery, self.held_topics, true).is_some()
            || must_withdraw_route(delivery, true)
        {
            return Err(SinkError::Full.into());
        }
        Ok(())
    }
}
