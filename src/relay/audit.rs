//! Compares outbox tables with the topics, by the header that has an event's id. `table` reads the ids of the
//! rows, `topics` looks for them in the topics, `waiting` knows those that are still to come, and `absent` judges the rest.
//!
//! What is delivered meanwhile is never missing: the place in the log is noted before the tables are read, and the
//! topics are read after them. A row that is not in the topics either comes behind that place, or never will.

mod absent;
mod find;
mod table;
pub(super) mod topics;
mod waiting;

use std::collections::BTreeMap;

use super::error::RelayError;
use super::replay::{Replay, Selection};
use crate::config::{AnyConfig, Common, PoisonPolicy};
use crate::relay::event::ids::IdSet;
use crate::sink::{KafkaOptions, SinkOptions};
use crate::source::postgres::SourceError;
use topics::Seeing;
use waiting::{Bookmark, dead_among, leave_out_unmarked};

pub use absent::MissingEvent;
pub use find::{Absence, Place, Whereabouts, WrittenRow};

/// So many ids are compared at a time. Of more, each share is looked for in the topics by itself.
const MOST_IDS: u64 = 8 * 1024 * 1024;
/// The clocks of applications, databases and brokers differ by less, in milliseconds.
pub(super) const CLOCKS_MS: i64 = 10 * 60 * 1000;

/// A time without a zone can be local time, which is at most so far ahead of UTC.
pub(super) const ZONES_MS: i64 = 14 * 60 * 60 * 1000;

/// What became of the events of outbox tables.
pub struct Audit {
    pub counts: Counts,
    /// The topics that were looked into, and whether they exist.
    pub topics: BTreeMap<String, bool>,
    /// The missing events.
    missing: Replay,
}

/// How many events of the tables there are of each kind, by their ids.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts {
    /// They are in a topic.
    pub delivered: u64,
    /// Of these, more than once.
    pub repeated: u64,
    /// They are in the dead-letter topic instead.
    pub dead_letters: u64,
    /// The log still has them to deliver, or their polled table has.
    pub waiting: u64,
    /// Polled rows that were refused too often.
    pub dead: u64,
    /// Rows with the id of another row: one record passes for all of them.
    pub same_id: u64,
    /// Nothing will deliver them any more.
    pub missing: u64,
    /// Of these, some cannot be sent as they are.
    pub unsendable: u64,
    /// They may have been in a topic that has removed its old records.
    pub removed: u64,
    /// The configuration sends no record for them.
    pub left_out: u64,
    /// Records with an id that no row has.
    pub unknown: u64,
    /// Records without an id.
    pub without_id: u64,
}

impl Counts {
    /// Whether the tables have no event.
    pub fn is_empty(&self) -> bool {
        let nowhere = self.missing + self.dead + self.removed + self.left_out;
        self.delivered + self.dead_letters + self.waiting + nowhere == 0
    }
}

impl Audit {
    /// Looks at everything and changes nothing. `tell` learns of each missing event, in order.
    ///
    /// # Errors
    /// When one of the ends cannot be read, or does not let itself be compared.
    pub async fn run(
        config: &AnyConfig,
        wanted: &Selection,
        tell: &mut dyn FnMut(MissingEvent),
    ) -> Result<Self, RelayError> {
        let kafka = topics_of(config)?;
        let bookmark = Bookmark::of(config).await?;
        let mut rows = Replay::new(config, wanted, None).await?;
        let dead = dead_among(config, &mut rows).await?.len() as u64;
        let mut counts = Counts {
            waiting: leave_out_unmarked(&mut rows).await?.saturating_sub(dead),
            dead,
            ..Counts::default()
        };
        let (mut extents, mut absent) = (BTreeMap::new(), Vec::new());
        let shares = rows.total.div_ceil(MOST_IDS).max(1);
        for share in 0..shares {
            if shares > 1 {
                tracing::info!("Comparing part {} of {shares}.", share + 1);
            }
            let found = table::ids(&mut rows, share, shares).await?;
            counts.same_id += found.shared;
            let mut topics = found.topics;
            if let PoisonPolicy::DeadLetter(topic) = &config.poison {
                topics.insert(topic.to_string());
            }
            let mut seeing = Seeing::new(found.ids, share, shares);
            for topic in topics {
                let extent;
                (seeing, extent) = seeing.look_into(kafka, &topic, found.since).await?;
                extents.insert(topic, extent);
            }
            seeing.count(&mut counts);
            absent.extend(seeing.ids.unseen());
            if absent.len() as u64 > MOST_IDS {
                let what = format!(
                    "more than {MOST_IDS} events are in no topic, too many to look at each; choose fewer, for instance with --since"
                );
                return Err(SourceError::Unusable(what).into());
            }
        }
        let mut absent = IdSet::new(absent);
        if let Some(bookmark) = bookmark.filter(|_| absent.len() > 0) {
            bookmark.find(&rows, &mut absent).await?;
            let all = absent.len();
            absent = IdSet::new(absent.unseen().collect());
            counts.waiting += (all - absent.len()) as u64;
        }
        absent::judge(&mut rows, absent, &extents, &mut counts, tell).await?;
        let topics = extents.into_iter();
        Ok(Self {
            counts,
            topics: topics
                .map(|(topic, extent)| (topic, extent.is_some()))
                .collect(),
            missing: rows,
        })
    }

    /// The missing events, to be sent.
    pub fn into_missing(self) -> Replay {
        self.missing
    }
}

/// Where events go that can be read again.
fn topics_of(config: &Common) -> Result<&KafkaOptions, RelayError> {
    let why = match &config.sink {
        SinkOptions::Kafka(kafka) => return Ok(kafka),
        SinkOptions::ServiceBus(_) => {
            "Service Bus gives a message to one reader and forgets it then, so nobody can look what was delivered"
        }
        SinkOptions::Stdout | SinkOptions::Null => "nothing keeps what is sent there",
    };
    let what = format!("{} cannot be audited, because {why}", config.sink);
    Err(SourceError::Unusable(what).into())
}
