//! The slot and topics of one benchmark run.

use crate::backlog::Format;
use crate::contender::{Goal, RelaySpec};
use crate::destination::{Destination, Topics};
use crate::network::Link;
use crate::support::topic;
use crate::testbed::{EVENT_TYPES, PARTITIONS, Testbed};

pub struct BenchRun<'s> {
    pub testbed: &'s Testbed,
    pub destination: &'s Destination,
    pub slot: String,
    pub prefix: String,
    pub topics: Topics,
}

impl<'s> BenchRun<'s> {
    /// Creates the topics. The caller creates the slot.
    pub async fn begin(testbed: &'s Testbed) -> Self {
        Self::with_topic_count(testbed, None).await
    }

    /// Like [`Self::begin`], but with this many single-partition topics, if a count is given.
    pub async fn with_topic_count(testbed: &'s Testbed, topic_count: Option<usize>) -> Self {
        let prefix = generate_prefix();
        let topics = match topic_count {
            None => testbed.create_topics(&prefix).await,
            Some(count) => {
                let names = (0..count).map(|number| format!("{prefix}.type{number}"));
                testbed.create_named_topics(names.collect(), 1).await
            }
        };
        Self::new(testbed, &testbed.local, prefix, topics)
    }

    /// Like [`Self::begin`], but with the table's own topic, which has all the usual partitions.
    pub async fn with_table_topic(testbed: &'s Testbed) -> Self {
        let prefix = generate_prefix();
        let names = vec![format!("{prefix}.public.outbox")];
        let partitions = PARTITIONS * EVENT_TYPES.len() as i32;
        let topics = testbed.create_named_topics(names, partitions).await;
        Self::new(testbed, &testbed.local, prefix, topics)
    }

    /// Like [`Self::begin`], but on other brokers, whose leader also gets the relay's offsets topic.
    pub async fn with_destination(testbed: &'s Testbed, destination: &'s Destination) -> Self {
        let prefix = generate_prefix();
        destination
            .create_internal_topic(format!("{prefix}-offsets"))
            .await;
        let names = EVENT_TYPES.map(|event_type| format!("{prefix}.{event_type}"));
        let topics = destination
            .create_topics(names.into(), destination.partitions)
            .await;
        Self::new(testbed, destination, prefix, topics)
    }

    fn new(
        testbed: &'s Testbed,
        destination: &'s Destination,
        prefix: String,
        topics: Topics,
    ) -> Self {
        Self {
            testbed,
            destination,
            slot: format!("turn_{prefix}"),
            topics,
            prefix,
        }
    }

    pub fn relay_spec<'t>(
        &'t self,
        link: &'t Link,
        database: &'t str,
        goal: Goal,
    ) -> RelaySpec<'t> {
        RelaySpec {
            testbed: self.testbed,
            destination: self.destination,
            link,
            database,
            slot: &self.slot,
            other_source: None,
            prefix: &self.prefix,
            goal,
            format: Format::Text,
        }
    }

    pub async fn clean_up(self) {
        self.testbed.drop_slot(&self.slot).await;
        self.delete_topics().await;
    }

    pub async fn delete_topics(self) {
        self.topics.delete().await;
        let worker_topics = format!("{}-", self.prefix);
        topic::delete_with_prefix(&self.destination.own_address, &worker_topics).await;
    }
}

fn generate_prefix() -> String {
    format!("b{}", uuid::Uuid::new_v4().simple())
}
