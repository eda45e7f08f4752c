//! Settings for automatic topic creation.

use crate::model::JavaPattern;

/// Rules for creating a missing topic before its first record is sent (Kafka Connect's
/// `topic.creation.*`, KIP-158).
#[derive(Debug, Clone)]
pub struct TopicCreation {
    /// The topic groups (`topic.creation.groups`). The first matching group applies.
    pub groups: Vec<TopicGroup>,
    /// The settings for topics that match no group (`topic.creation.default.*`).
    pub default: TopicSettings,
}

/// A group of topics that are created with the same settings.
#[derive(Debug, Clone)]
pub struct TopicGroup {
    /// The pattern for topics in the group (`include`).
    pub include: JavaPattern,
    /// The pattern for topics to exclude from the group (`exclude`).
    pub exclude: Option<JavaPattern>,
    /// The settings for topics in the group.
    pub settings: TopicSettings,
}

/// The settings for a new topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSettings {
    /// The number of partitions (`partitions`), or -1 for the broker's default.
    pub partitions: i32,
    /// The replication factor (`replication.factor`), or -1 for the broker's default.
    pub replication_factor: i32,
    /// Additional topic-level configuration properties.
    pub config: Vec<(String, String)>,
}

impl TopicCreation {
    /// Returns the settings for `topic` (`TopicCreationGroup.matches`). A pattern that fails to
    /// evaluate is treated as not matching.
    pub fn settings(&self, topic: &str) -> &TopicSettings {
        let matches = |pattern: &JavaPattern| pattern.matches(topic).unwrap_or(false);
        let group = self
            .groups
            .iter()
            .find(|group| matches(&group.include) && !group.exclude.as_ref().is_some_and(matches));
        group.map_or(&self.default, |group| &group.settings)
    }
}
