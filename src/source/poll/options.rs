//! Polling settings.

use std::time::Duration;

use super::Sharing;

/// The settings for polling an outbox table (`outboxd.source.mode=poll`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Polling {
    /// The way multiple instances share a table (`outboxd.poll.instances`).
    pub instances: Instances,
    /// The poll interval after new rows were found.
    pub shortest_pause: Duration,
    /// The maximum poll interval for an idle table (`outboxd.poll.interval.ms`, 5 s).
    pub longest_pause: Duration,
    /// The policy for later rows with the key of a rejected row (`outboxd.poll.refused`).
    pub on_refusal: OnRefusal,
    /// The column, retry and retention settings of the tables.
    pub queue: QueueOptions,
}

/// `outboxd.poll.instances`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Instances {
    /// A single instance publishes, and the others stand by until it stops.
    Single,
    /// The instances divide the keys. Rows with the same key stay in order.
    Keys,
    /// Each instance reads rows that no other has locked. There is no ordering between instances.
    Any,
}

/// `outboxd.poll.refused`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnRefusal {
    /// Later rows are blocked until the rejected row is delivered or discarded.
    Hold,
    /// Later rows are sent.
    Skip,
}

impl Polling {
    /// The maximum fraction by which an idle interval is randomly shortened, so that instances
    /// drift apart.
    pub(crate) const JITTER: f64 = 0.25;

    pub(crate) const fn sharing(&self) -> Sharing {
        match self.instances {
            Instances::Single => Sharing::One,
            Instances::Keys => Sharing::Keys,
            Instances::Any => Sharing::Rows,
        }
    }

    /// Returns the number of polls of an idle table per hour.
    pub(crate) fn idle_polls_per_hour(max_interval: Duration) -> f64 {
        3600.0 / (max_interval.as_secs_f64() * (1.0 - Self::JITTER / 2.0))
    }
}

/// The column, retry and retention settings of a polled table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueOptions {
    /// The retention of delivered rows (`outboxd.poll.keep.days`, forever).
    pub keep: Keep,
    /// The number of rejections after which a row is dead (`outboxd.poll.max.attempts`, 10).
    pub max_attempts: i32,
    /// Columns that are configured instead of detected by name (`outboxd.poll.column.*`).
    pub columns: QueueColumns,
}

/// The retention of delivered rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// outboxd never deletes them.
    Forever,
    /// They are deleted after this many days.
    Days(u32),
    /// They are deleted instead of marked.
    NotAtAll,
}

/// Column names that override automatic detection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueColumns {
    /// The column that determines the read order (`outboxd.poll.column.order`).
    pub order: Option<String>,
    /// The column that marks a row as delivered (`outboxd.poll.column.processed`).
    pub processed: Option<String>,
    /// The column with a row's creation time (`outboxd.poll.column.created`).
    pub created: Option<String>,
    /// The column that counts rejections (`outboxd.poll.column.attempts`).
    pub attempts: Option<String>,
    /// The column with the reason for the last rejection (`outboxd.poll.column.error`).
    pub error: Option<String>,
}
