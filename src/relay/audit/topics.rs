use std::borrow::Cow;
use std::ops::ControlFlow;
use std::time::Duration;

use super::Counts;
use crate::relay::delivery::DEAD_LETTER_ID;
use crate::relay::error::RelayError;
use crate::relay::event::ids::{IdHash, IdSet, decode_id};
use crate::router::ID_HEADER;
use crate::sink::{self, ConsumedRecord, KafkaOptions, Offsets, Span, TimeWindow, TopicExtent};
use crate::source::postgres::SourceError;

/// Brokers that bring nothing for so long are given up.
const PATIENCE: Duration = Duration::from_secs(60);

/// Reads a topic, as [`sink::read_topic`].
pub(in crate::relay) async fn read<S: Send + 'static>(
    kafka: &KafkaOptions,
    topic: &str,
    window: TimeWindow,
    state: S,
    see: fn(&mut S, &ConsumedRecord<'_>) -> ControlFlow<()>,
) -> Result<(S, Option<TopicExtent>), RelayError> {
    let (state, found) = read_span(kafka, topic, Span::Time(window), state, see).await?;
    Ok((state, found.map(|(extent, _)| extent)))
}

/// Reads a topic, as [`sink::read_span`].
pub(in crate::relay) async fn read_span<S: Send + 'static>(
    kafka: &KafkaOptions,
    topic: &str,
    span: Span,
    state: S,
    see: fn(&mut S, &ConsumedRecord<'_>) -> ControlFlow<()>,
) -> Result<(S, Option<(TopicExtent, Offsets)>), RelayError> {
    let read = sink::read_span(kafka, topic, span, PATIENCE, state, see).await;
    read.map_err(|trouble| {
        let what = format!("topic {topic} cannot be read: {trouble}");
        SourceError::Unusable(what).into()
    })
}

/// The event that a record is about, as its header has the id; and whether that is a dead letter.
pub(in crate::relay) fn event_of<'r>(
    record: &'r ConsumedRecord<'_>,
) -> Option<(Cow<'r, [u8]>, bool)> {
    match record.header(DEAD_LETTER_ID) {
        Some(id) => Some((Cow::Borrowed(id), true)),
        None => Some((decode_id(record.header(ID_HEADER)?), false)),
    }
}

/// Which of the ids are in the topics.
pub(super) struct Seeing {
    pub(super) ids: IdSet,
    share: (u64, u64),
    repeated: u64,
    dead_letters: u64,
    unknown: u64,
    without_id: u64,
}

impl Seeing {
    /// Of all ids, these are a share.
    pub(super) fn new(ids: IdSet, share: u64, shares: u64) -> Self {
        Self {
            ids,
            share: (share, shares),
            repeated: 0,
            dead_letters: 0,
            unknown: 0,
            without_id: 0,
        }
    }

    /// Reads a topic, from what was sent since then; what it still has, if there is such a topic.
    pub(super) async fn look_into(
        self,
        kafka: &KafkaOptions,
        topic: &str,
        since: Option<i64>,
    ) -> Result<(Self, Option<TopicExtent>), RelayError> {
        tracing::info!("Reading topic {topic}.");
        let window = TimeWindow {
            since,
            ..TimeWindow::default()
        };
        read(kafka, topic, window, self, |seeing, record| {
            seeing.see(record);
            ControlFlow::Continue(())
        })
        .await
    }

    fn see(&mut self, record: &ConsumedRecord<'_>) {
        let Some((id, is_dead)) = event_of(record) else {
            self.without_id += u64::from(self.share.0 == 0);
            return;
        };
        let print = IdHash::new(&id);
        match self.ids.mark_seen(print) {
            None => self.unknown += u64::from(print.is_in_shard(self.share.0, self.share.1)),
            Some(0) => self.dead_letters += u64::from(is_dead),
            Some(1) => self.repeated += 1,
            Some(_) => {}
        }
    }

    pub(super) fn count(&self, counts: &mut Counts) {
        let unmet = self.ids.unseen().count();
        counts.delivered += (self.ids.len() - unmet) as u64 - self.dead_letters;
        counts.repeated += self.repeated;
        counts.dead_letters += self.dead_letters;
        counts.unknown += self.unknown;
        counts.without_id += self.without_id;
    }
}
