//! Event lookup for the HTTP API of a running connector.

use std::sync::Arc;

use crate::cli::block_on;
use crate::config::Connector;
use crate::driver;
use crate::ops::{EventFinder, EventQuery, FoundEvent};
use crate::relay::{EventSearch, Failure, LocatedEvent, Selection, Whereabouts};

/// Number of events returned by a query for the latest events.
const LATEST_EVENT_COUNT: usize = 20;

/// Creates the event lookup callback.
pub(in crate::cli) fn event_finder(config: &Connector) -> Arc<EventFinder> {
    let config = config.clone();
    Arc::new(move |query, topics| {
        // Use a separate runtime so that the lookup does not block the relay's thread.
        let events =
            block_on(find(&config, query, topics)).map_err(|error| format!("{error:#}"))?;
        let events = events.map_err(|error| format!("{:#}", anyhow::Error::from(error)))?;
        Ok(events.iter().flat_map(to_found_events).collect())
    })
}

async fn find(
    config: &Connector,
    query: &EventQuery,
    topics: &[String],
) -> Result<Vec<LocatedEvent>, Failure> {
    let driver = driver::select(config);
    let stored = driver.stored_events();
    let mut selection = Selection::default();
    match query {
        EventQuery::Id(id) => selection.ids.push(id.clone()),
        EventQuery::Aggregate(key) => selection.aggregates.push(key.clone()),
        EventQuery::Latest if config.sink.records().is_err() => return Ok(Vec::new()),
        EventQuery::Latest => {
            // This process knows only the topics that it has sent to since it started.
            let mut all_topics = Box::pin(Whereabouts::likely_topics(&stored)).await;
            all_topics.extend(topics.iter().cloned());
            let topics = Vec::from_iter(all_topics);
            let decoder = Box::pin(stored.id_decoder()).await?;
            let latest =
                Whereabouts::list_latest(config, decoder, &topics, LATEST_EVENT_COUNT).await?;
            return Ok(latest
                .into_iter()
                .map(|event| LocatedEvent::new(event, None))
                .collect());
        }
    }

    let search = EventSearch {
        selection,
        topics: topics.to_vec(),
        history: driver.log_history().await?,
        ..EventSearch::default()
    };
    Ok(Box::pin(search.run(&stored)).await?.0)
}

/// Returns one entry per record of the event, or a single entry if it has no record.
fn to_found_events(LocatedEvent { event, state }: &LocatedEvent) -> Vec<FoundEvent> {
    let written_at = event.row.as_ref().and_then(|row| row.written.clone());
    let base = FoundEvent {
        id: event.id.clone(),
        written: written_at,
        state: state.name(),
        topic: None,
        partition: None,
        offset: None,
        delivered: None,
    };
    if event.places.is_empty() {
        return vec![base];
    }
    let locations = event.places.iter().map(|location| FoundEvent {
        state: match location.is_dead_letter {
            true => "dead-letter",
            false => "delivered",
        },
        topic: Some(location.topic.clone()),
        partition: Some(location.partition),
        offset: Some(location.offset),
        delivered: location.timestamp.map(|millis| millis as f64 / 1000.0),
        ..base.clone()
    });
    locations.collect()
}
