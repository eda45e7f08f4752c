//! The settings with which a client fetches records. Its buffer is small, unless a person waits (rule R5).

use rdkafka::ClientConfig;

/// librdkafka's default for `receive.message.max.bytes`.
const RESPONSE_LIMIT: u64 = 100_000_000;
/// The size of a response, which expands when it is decompressed and split into records. Brokers
/// return a larger batch regardless of it.
const FETCH_KIB: u32 = 256;
/// The same for a search. A broker answers one fetch at a time, so this is all that a round trip yields.
const SEARCH_FETCH_KIB: u32 = 4096;

/// What librdkafka sets for a whole client. Reads that differ in it cannot share one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::sink::kafka) struct FetchMode {
    /// Whether the client reads past open transactions, and returns aborted records.
    pub(in crate::sink::kafka) is_uncommitted: bool,
    pub(in crate::sink::kafka) is_search: bool,
}

impl FetchMode {
    /// Turns a producer's settings into those of a consumer without a group.
    pub(in crate::sink::kafka) fn apply(self, mut config: ClientConfig) -> ClientConfig {
        config.remove("group.id");
        // A limit that suits a producer would make the settings below invalid.
        let limit = config.get("receive.message.max.bytes");
        if limit.and_then(|bytes| bytes.trim().parse().ok()) < Some(RESPONSE_LIMIT) {
            config.remove("receive.message.max.bytes");
        }

        let isolation = if self.is_uncommitted {
            "read_uncommitted"
        } else {
            "read_committed"
        };
        let fetch_kib = if self.is_search {
            SEARCH_FETCH_KIB
        } else {
            FETCH_KIB
        };
        let fetch_bytes = (fetch_kib * 1024).to_string();
        let queued_kib = (fetch_kib * 4).to_string();
        let queued_records = (fetch_kib * 16).to_string();

        for (name, value) in [
            ("isolation.level", isolation),
            // A producer ID would take another request, and a permission.
            ("enable.idempotence", "false"),
            ("enable.gapless.guarantee", "false"),
            ("enable.auto.commit", "false"),
            ("enable.auto.offset.store", "false"),
            ("enable.partition.eof", "true"),
            // By default, the client silently skips to the end if its position has been deleted.
            ("auto.offset.reset", "error"),
            ("fetch.max.bytes", &fetch_bytes),
            ("max.partition.fetch.bytes", &fetch_bytes),
            // The client requires this to be no larger.
            ("message.max.bytes", &fetch_bytes),
            // These limits apply to all partitions together, because they share one queue.
            ("queued.max.messages.kbytes", &queued_kib),
            ("queued.min.messages", &queued_records),
            // By default, the client pauses for a second whenever the prefetch queue is full.
            ("fetch.queue.backoff.ms", "1"),
            ("fetch.wait.max.ms", "10"),
        ] {
            config.set(name, value);
        }
        config
    }
}

#[cfg(test)]
mod tests {
    use rdkafka::consumer::BaseConsumer;

    use super::*;

    #[test]
    fn client_fetches_every_committed_record_whatever_the_producer_sets() {
        let mut producer = ClientConfig::new();
        producer.set("group.id", "connect");
        producer.set("isolation.level", "read_uncommitted");
        producer.set("receive.message.max.bytes", "2000000");

        let config = FetchMode::default().apply(producer);
        assert_eq!(config.get("group.id"), None);
        assert_eq!(config.get("isolation.level"), Some("read_committed"));
        assert_eq!(config.get("auto.offset.reset"), Some("error"));
        config.create::<BaseConsumer>().unwrap();
    }
}
