//! Record previews, for commands that show an event instead of sending it.

use super::unsent;
use crate::model::OutgoingRecord;
use crate::relay::error::{EventLocation, RelayError};
use crate::translate::{Event, EventTranslator, Position};

/// A record that would be sent.
#[derive(Clone, PartialEq, Eq)]
pub struct PeekedRecord {
    /// The destination topic.
    pub topic: String,
    /// The partition, if the event specifies one.
    pub partition: Option<i32>,
    /// Milliseconds since the Unix epoch, if the event specifies a timestamp.
    pub timestamp: Option<i64>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// The headers in order.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

impl PeekedRecord {
    /// Returns the record that would be sent for an event, or the reason it cannot be sent. Returns
    /// `None` if the event is skipped.
    ///
    /// # Errors
    /// Fails on errors that are not caused by the event.
    pub(in crate::relay) fn from_event(
        translator: &mut EventTranslator,
        event: &Event<'_>,
        position: Position,
        location: EventLocation,
    ) -> Result<Option<Result<Self, String>>, RelayError> {
        let cause = match translator.translate(event, position) {
            Ok(None) => return Ok(None),
            Ok(Some(translated)) => return Ok(Some(Ok(Self::from_record(&translated.record())))),
            Err(cause) => cause.into(),
        };
        match unsent::to_event_error(translator, event, location, cause) {
            error @ RelayError::Event(_) => Ok(Some(Err(error.to_string()))),
            error => Err(error),
        }
    }

    pub(crate) fn from_record(record: &OutgoingRecord<'_>) -> Self {
        let to_owned_bytes = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
        let headers = record.headers.iter();
        Self {
            topic: record.topic.to_owned(),
            partition: record.partition,
            timestamp: record.timestamp,
            key: to_owned_bytes(record.key),
            value: to_owned_bytes(record.value),
            headers: headers
                .map(|header| (header.name.to_owned(), to_owned_bytes(header.value)))
                .collect(),
        }
    }
}

/// Omits the payload.
impl std::fmt::Debug for PeekedRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a record for {}", self.topic)
    }
}
