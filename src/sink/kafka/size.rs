//! Explains which size limit a record exceeds, and how to raise it.

use super::{KafkaOptions, settings};
use crate::model::Record;
use crate::sink::DestinationLimit;

/// The most that librdkafka adds to a record (`RD_KAFKAP_MESSAGE_V2_MAX_OVERHEAD`).
const RECORD_OVERHEAD: usize = 36;
/// The header of a record batch, which counts towards a topic's limit.
const BATCH_OVERHEAD: usize = 61;
const MEGABYTE: usize = 1_000_000;

/// See [`SinkDriver::explain_size`](crate::sink::SinkDriver::explain_size).
pub(super) fn explain(
    options: &KafkaOptions,
    record: &Record<'_>,
    topic_limit: DestinationLimit,
) -> Option<String> {
    let size = wire_size(record);
    let producer_limit = settings::max_message_bytes(&settings::client_config(options));
    let needed = (size + BATCH_OVERHEAD).next_multiple_of(MEGABYTE);
    let raise_topic_limit =
        options.alter_topic_command(record.topic, &format!("max.message.bytes={needed}"));
    let topic_setting = "max.message.bytes, which defaults to the broker's message.max.bytes";
    let is_over_topic = |bytes| size + BATCH_OVERHEAD > bytes;
    let limit = match topic_limit {
        _ if size > producer_limit => format!("the producer's limit of {producer_limit} bytes"),
        DestinationLimit::Exceeded(None) => format!("the topic's limit ({topic_setting})"),
        DestinationLimit::Exceeded(Some(bytes)) => {
            format!("the topic's limit of {bytes} bytes ({topic_setting})")
        }
        DestinationLimit::Untested(bytes) => {
            let bytes = bytes.filter(|bytes| is_over_topic(*bytes))?;
            format!("the topic's limit of {bytes} bytes ({topic_setting})")
        }
    };
    let fix = if options.is_event_hubs() {
        "Event Hubs takes at most 1046528 bytes per request, and less in the Basic tier".to_owned()
    } else if size > producer_limit {
        format!(
            "to send it, set `max.request.size={needed}` and restart outboxd, or update a registered connector; unless the topic \
             already allows that size, also run `{raise_topic_limit}`"
        )
    } else {
        format!("to send it, run `{raise_topic_limit}`, which needs no restart")
    };
    Some(format!(
        "the record has {size} bytes, which exceeds {limit}; {fix}"
    ))
}

/// Returns the size that the client compares with its limit (`rd_kafka_msg_max_wire_size`).
fn wire_size(record: &Record<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    // A length is a zigzag varint.
    let with_prefix = |bytes: usize| bytes + (bytes * 2).max(1).ilog2() as usize / 7 + 1;
    let headers = record.headers.iter();
    let headers = headers.map(|it| with_prefix(it.name.len()) + with_prefix(length(it.value)));
    RECORD_OVERHEAD + length(record.key) + length(record.value) + headers.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Header, Sequence};
    use crate::sink::{SinkDriver, SinkError};

    fn options(brokers: &str) -> KafkaOptions {
        KafkaOptions {
            bootstrap_servers: brokers.to_owned(),
            properties: vec![("message.max.bytes".to_owned(), "1000".to_owned())],
            creation: None,
            tokens: None,
            placement: None,
            renewal: None,
        }
    }

    fn record(value: &[u8]) -> Record<'_> {
        Record {
            topic: "claims",
            key: Some(b"key"),
            value: Some(value),
            headers: &[Header {
                name: "id",
                value: Some(&[0; 100]),
            }],
            ..Record::EMPTY
        }
    }

    #[test]
    fn explanation_names_the_limit_and_its_fix() {
        use DestinationLimit::{Exceeded, Untested};
        let topic = "exceeds the topic's limit of 500 bytes";
        for (brokers, bytes, limit, expected) in [
            (
                "b:1",
                2000,
                Exceeded(None),
                "2144 bytes, which exceeds the producer's limit of 1000",
            ),
            (
                "b:1",
                2000,
                Untested(None),
                "`max.request.size=1000000` and restart",
            ),
            ("b:1", 600, Exceeded(Some(500)), topic),
            ("b:1", 600, Untested(Some(500)), topic),
            (
                "b:1",
                600,
                Exceeded(None),
                "claims --add-config max.message.bytes=1000000`, which needs no",
            ),
            (
                "a.servicebus.windows.net:9093",
                2000,
                Exceeded(None),
                "bytes; Event Hubs takes",
            ),
        ] {
            let text = explain(&options(brokers), &record(&vec![0; bytes]), limit).unwrap();
            assert!(text.contains(expected), "{text}");
        }
        assert_eq!(
            explain(&options("b:1"), &record(b""), Untested(Some(500))),
            None
        );
    }

    #[tokio::test]
    async fn client_agrees_on_the_size() {
        let options = options("");
        for (bytes, is_too_large) in [(856, false), (857, true)] {
            let mut producer = options.open(std::sync::Arc::default()).unwrap();
            let value = vec![0; bytes];
            let outcome = producer.enqueue(Sequence(0), &record(&value));
            assert_eq!(matches!(outcome, Err(SinkError::Refused(_))), is_too_large);
            assert_eq!(wire_size(&record(&value)) > 1000, is_too_large);
        }
    }
}
