use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;

use super::absent::{MissingEvent, judge, written};
use super::topics::{event_of, read};
use super::waiting::{Bookmark, dead_among, leave_out_unmarked};
use super::{Counts, table, topics_of};
use crate::config::{AnyConfig, Common, PoisonPolicy};
use crate::model::{Outbox, TableName};
use crate::relay::error::RelayError;
use crate::relay::event::ids::{IdHash, IdSet, decode_id};
use crate::relay::event::scan::RowScan;
use crate::relay::replay::{Replay, Selection, table_selections};
use crate::sink::{ConsumedRecord, TimeWindow};
use crate::source::postgres::SourceError;

/// More events than these are not followed at once.
const MOST_EVENTS: usize = 10_000;

/// An event, and where it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Whereabouts {
    pub id: String,
    /// Its row; `None` where that is deleted.
    pub row: Option<WrittenRow>,
    /// Its records in the topics.
    pub places: Vec<Place>,
    /// Why it has none.
    pub absence: Option<Absence>,
}

/// Why an event is in no topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    Waiting,
    /// Its polled row was refused too often.
    Dead,
    /// Its topic may have removed the record, or the configuration sends none.
    NotKnown,
    /// Nothing will deliver it any more.
    Missing,
}

/// A row of an outbox table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenRow {
    pub table: TableName,
    /// When it was written, as the table says it.
    pub written: Option<String>,
}

/// Where a record stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since 1970.
    pub timestamp: Option<i64>,
    /// Whether it says why the event could not be sent.
    pub is_dead_letter: bool,
}

/// What is looked for in the topics, and what was found: each record with its event.
struct Looking {
    topic: String,
    ids: IdSet,
    keys: Vec<String>,
    is_all: bool,
    found: Vec<(String, Place)>,
}

impl Whereabouts {
    /// Follows the chosen events from their rows to the topics, also those whose row is deleted. `topics`
    /// are looked into as well as those that the tables' rows go to.
    ///
    /// # Errors
    /// When one of the ends cannot be read, or there are too many events.
    pub async fn find(
        config: &AnyConfig,
        wanted: &Selection,
        topics: &[String],
    ) -> Result<Vec<Self>, RelayError> {
        let kafka = topics_of(config)?;
        let bookmark = Bookmark::of(config).await?;
        let mut rows = Replay::new(config, wanted, None).await?;
        if rows.total > MOST_EVENTS as u64 {
            let what = format!(
                "these are {} events; choose fewer, such as with --since",
                rows.total
            );
            return Err(SourceError::Unusable(what).into());
        }
        let mut events = Vec::new();
        let mut read_rows = RowScan::new(&*rows.reader, table_selections(&rows.tables));
        while let Some(row) = read_rows.next(&mut rows.translator).await? {
            let event = row.event()?;
            if let (id, Outbox::Table(table)) = rows.translator.try_identify(&event)? {
                events.push(Self {
                    row: Some(WrittenRow {
                        written: written(&rows.tables, &table, &event),
                        table,
                    }),
                    id,
                    places: Vec::new(),
                    absence: None,
                });
            }
        }
        let known = table::ids(&mut rows, 0, 1).await?;
        let dead = dead_among(config, &mut rows).await?;
        // Before the topics are read: what is marked by then is in them.
        let marked = match rows
            .tables
            .iter()
            .any(|table| table.delivered_condition.is_some())
        {
            true => {
                leave_out_unmarked(&mut rows).await?;
                Some(table::ids(&mut rows, 0, 1).await?.ids)
            }
            false => None,
        };
        let mut topics: BTreeSet<String> = topics.iter().cloned().chain(known.topics).collect();
        if events.is_empty() {
            // Their rows are deleted, so any topic can have them.
            let mut all = Replay::new(config, &Selection::default(), None).await?;
            topics.extend(table::ids(&mut all, 0, 1).await?.topics);
        }
        if let PoisonPolicy::DeadLetter(topic) = &config.poison {
            topics.insert(topic.to_string());
        }
        let mut typed = wanted.ids.clone();
        if matches!(config, AnyConfig::SqlServer(_)) {
            // Applications log a uniqueidentifier in lower case, and records have it in upper case.
            typed.extend(wanted.ids.iter().map(|id| id.to_uppercase()));
        }
        let ids = events.iter().map(|event| &event.id).chain(&typed);
        let mut looking = Looking {
            topic: String::new(),
            ids: IdSet::new(ids.map(|id| IdHash::new(id.as_bytes())).collect()),
            keys: wanted.aggregates.clone(),
            is_all: false,
            found: Vec::new(),
        };
        // Rows that are deleted can have been older.
        let since = known
            .since
            .filter(|_| wanted.aggregates.is_empty() && !events.is_empty());
        let mut extents = BTreeMap::new();
        for topic in topics {
            tracing::info!("Reading topic {topic}.");
            looking.topic.clone_from(&topic);
            let window = TimeWindow {
                since,
                ..TimeWindow::default()
            };
            let extent;
            (looking, extent) = read(kafka, &topic, window, looking, Looking::see).await?;
            extents.insert(topic, extent);
        }
        sort_in(&mut events, looking.found);

        let absent = events.iter().filter(|event| event.places.is_empty());
        let absent = absent.map(|event| IdHash::new(event.id.as_bytes()));
        let mut absent = IdSet::new(absent.collect());
        if absent.len() == 0 {
            return Ok(events);
        }
        if let Some(bookmark) = bookmark {
            bookmark.find(&rows, &mut absent).await?;
        }
        let is_marked =
            |print: &IdHash| marked.as_ref().is_none_or(|marked| marked.contains(*print));
        let passed: Vec<IdHash> = absent.unseen().filter(is_marked).collect();
        let mut missing = BTreeSet::new();
        let mut tell = |event: MissingEvent| missing.extend([event.id]);
        judge(
            &mut rows,
            IdSet::new(passed.clone()),
            &extents,
            &mut Counts::default(),
            &mut tell,
        )
        .await?;
        for event in events.iter_mut().filter(|event| event.places.is_empty()) {
            let print = IdHash::new(event.id.as_bytes());
            event.absence = Some(if missing.contains(&event.id) {
                Absence::Missing
            } else if passed.contains(&print) {
                Absence::NotKnown
            } else if dead.contains(print) {
                Absence::Dead
            } else {
                Absence::Waiting
            });
        }
        Ok(events)
    }
}

impl Whereabouts {
    /// The events that came last into these topics, the latest first.
    ///
    /// # Errors
    /// When the topics cannot be read.
    pub async fn latest(
        config: &Common,
        topics: &[String],
        most: usize,
    ) -> Result<Vec<Self>, RelayError> {
        let kafka = topics_of(config)?;
        let mut looking = Looking {
            topic: String::new(),
            ids: IdSet::default(),
            keys: Vec::new(),
            is_all: true,
            found: Vec::new(),
        };
        let window = TimeWindow {
            last: i64::try_from(most).ok(),
            ..TimeWindow::default()
        };
        for topic in topics {
            looking.topic.clone_from(topic);
            (looking, _) = read(kafka, topic, window, looking, Looking::see).await?;
        }
        let mut found = looking.found;
        found.sort_by_key(|(_, place)| std::cmp::Reverse((place.timestamp, place.offset)));
        found.truncate(most);
        let mut events = Vec::new();
        sort_in(&mut events, found);
        Ok(events)
    }
}

impl Looking {
    fn see(&mut self, record: &ConsumedRecord<'_>) -> ControlFlow<()> {
        let Some((id, is_dead_letter)) = event_of(record) else {
            return ControlFlow::Continue(());
        };
        let key = record.key().map(decode_id);
        let has_key = |key: &[u8]| self.keys.iter().any(|wanted| wanted.as_bytes() == key);
        if self.is_all
            || self.ids.contains(IdHash::new(&id))
            || key.is_some_and(|key| has_key(&key))
        {
            let place = Place {
                topic: self.topic.clone(),
                partition: record.partition(),
                offset: record.offset(),
                timestamp: record.timestamp(),
                is_dead_letter,
            };
            self.found
                .push((String::from_utf8_lossy(&id).into_owned(), place));
        }
        match self.found.len() < MOST_EVENTS {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    }
}

/// Gives the events their records; what no event has is one whose row is deleted.
fn sort_in(events: &mut Vec<Whereabouts>, found: Vec<(String, Place)>) {
    let places = events.iter().enumerate();
    let mut places: HashMap<String, usize> = places
        .map(|(index, event)| (event.id.clone(), index))
        .collect();
    for (id, place) in found {
        let index = *places.entry(id).or_insert_with_key(|id| {
            events.push(Whereabouts {
                id: id.clone(),
                row: None,
                places: Vec::new(),
                absence: None,
            });
            events.len() - 1
        });
        if let Some(event) = events.get_mut(index) {
            event.places.push(place);
        }
    }
}
