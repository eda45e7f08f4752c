//! The librdkafka configuration of the producer.
//!
//! `linger.ms` defaults to 0, because it would also delay events outside a backlog.

use std::str::FromStr;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::config::RDKafkaLogLevel;

use super::spread::SpreadOptions;
use crate::model::always_spreads;
use crate::sink::{KafkaOptions, TransactionOptions};

const TRANSACTIONAL_ID: &str = "transactional.id";
const TRANSACTION_TIMEOUT: &str = "transaction.timeout.ms";
/// Properties that no client takes from [`KafkaOptions::properties`]. A transactional producer gets
/// its own from [`TransactionOptions`], and a second client with its ID would fence it.
pub(crate) const TRANSACTION_PROPERTIES: [&str; 4] = [
    TRANSACTIONAL_ID,
    TRANSACTION_TIMEOUT,
    TransactionOptions::COMMIT_INTERVAL,
    "outboxd.exactly.once.event.hubs",
];

/// Defaults that users can override.
const DEFAULTS: [(&str, &str); 6] = [
    // The Java client's max.request.size, so that any record Kafka Connect accepted still fits.
    ("message.max.bytes", "1048576"),
    ("client.id", "outboxd"),
    // A backlog is batched before it reaches the client (`relay/delivery/gather.rs`).
    ("linger.ms", "0"),
    ("socket.nagle.disable", "true"),
    ("socket.keepalive.enable", "true"),
    // A new bootstrap discards the known brokers, with their backoff and their statistics. A client whose
    // brokers have all moved is replaced instead (R10).
    ("metadata.recovery.strategy", "none"),
];

/// The default and maximum of `statistics.interval.ms`. Only the statistics reveal throttling, so
/// they cannot be turned off.
const MAX_STATISTICS_INTERVAL_MILLIS: u32 = 10_000;

/// Settings that the delivery rules require. Applied last so that they cannot be overridden.
const REQUIRED_SETTINGS: [(&str, &str); 9] = [
    // R1: an acknowledged record is durable.
    ("acks", "all"),
    // R3: retries preserve order and do not create duplicates.
    ("enable.idempotence", "true"),
    // R3: these two settings make an undeliverable record stop the producer instead of being
    // skipped while later records are sent.
    ("enable.gapless.guarantee", "true"),
    ("message.timeout.ms", "0"),
    // R5: the relay limits in-flight records, so a second, smaller limit would only interfere.
    ("queue.buffering.max.messages", "0"),
    ("queue.buffering.max.kbytes", "2147483647"),
    // The relay needs reports for successful deliveries too.
    ("delivery.report.only.error", "false"),
    // R3: the client would otherwise place a record without a key behind the partitioner's back. The
    // user's setting applies to `partitions.rs`.
    ("sticky.partitioning.linger.ms", "0"),
    // Only a record may create a topic. The user's setting applies to `auto_create.rs`.
    ("allow.auto.create.topics", "false"),
];

/// librdkafka's default for `batch.size`.
const DEFAULT_BATCH_SIZE: usize = 1_000_000;
/// librdkafka's default for `sticky.partitioning.linger.ms`.
const DEFAULT_STICKY_MILLIS: u64 = 10;

fn number<T: FromStr>(options: &KafkaOptions, property: &str) -> Option<T> {
    let mut properties = options.properties.iter();
    let (_, value) = properties.rfind(|(name, _)| name == property)?;
    value.trim().parse().ok()
}

/// Returns the size in bytes up to which the client combines a partition's records.
pub(super) fn batch_size(options: &KafkaOptions) -> usize {
    number(options, "batch.size").unwrap_or(DEFAULT_BATCH_SIZE)
}

/// Returns the time for which records without a key go to the same partition.
pub(super) fn sticky_time(options: &KafkaOptions) -> Duration {
    let millis = number(options, "sticky.partitioning.linger.ms");
    Duration::from_millis(millis.unwrap_or(DEFAULT_STICKY_MILLIS))
}

pub(super) fn spread_options(options: &KafkaOptions, trust_store_bytes: usize) -> SpreadOptions {
    let max_clients = number(options, SpreadOptions::MAX_CLIENTS);
    SpreadOptions {
        max_clients: max_clients.unwrap_or(SpreadOptions::DEFAULT_MAX_CLIENTS),
        trust_store_bytes,
        is_eager: always_spreads(),
    }
}

/// Returns whether the brokers may create a record's topic (`allow.auto.create.topics`).
pub(super) fn allows_auto_creation(options: &KafkaOptions) -> bool {
    let mut properties = options.properties.iter();
    let setting = properties.rfind(|(name, _)| name == "allow.auto.create.topics");
    // librdkafka's spellings of false.
    !setting.is_some_and(|(_, value)| matches!(&*value.trim().to_lowercase(), "false" | "f" | "0"))
}

/// Returns the size above which the client rejects a record.
pub(super) fn max_message_bytes(config: &ClientConfig) -> usize {
    let bytes = config.get("message.max.bytes");
    bytes
        .and_then(|bytes| bytes.parse().ok())
        .unwrap_or_default()
}

/// Raises `linger.ms` to at least this time.
pub(super) fn require_linger(config: &mut ClientConfig, minimum: Duration) {
    let minimum = minimum.as_secs_f64() * 1000.0;
    let millis = config
        .get("linger.ms")
        .and_then(|it| it.trim().parse::<f64>().ok());
    if millis.is_none_or(|millis| millis < minimum) {
        config.set("linger.ms", minimum.to_string());
    }
}

/// Makes a producer transactional.
pub(super) fn enable_transactions(config: &mut ClientConfig, options: &TransactionOptions) {
    let timeout = options.timeout.as_millis();
    config.set(TRANSACTIONAL_ID, &options.id);
    config.set(TRANSACTION_TIMEOUT, timeout.to_string());
    // The client rejects a request timeout that exceeds the transaction's.
    let socket_timeout = config.get("socket.timeout.ms");
    let socket_timeout = socket_timeout.and_then(|millis| millis.trim().parse::<u128>().ok());
    if socket_timeout.is_some_and(|millis| millis > timeout) {
        config.set("socket.timeout.ms", timeout.to_string());
    }
}

/// Builds the complete producer configuration.
pub(super) fn client_config(options: &KafkaOptions) -> ClientConfig {
    let mut config = ClientConfig::new();
    let overrides = options
        .properties
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .filter(|(name, _)| !TRANSACTION_PROPERTIES.contains(name))
        .filter(|(name, _)| *name != SpreadOptions::MAX_CLIENTS);
    for (name, value) in DEFAULTS
        .into_iter()
        .chain(overrides)
        .chain(REQUIRED_SETTINGS)
    {
        config.set(name, value);
    }
    let interval = config.get("statistics.interval.ms");
    let interval = interval.and_then(|millis| millis.trim().parse().ok());
    let interval = interval
        .filter(|millis| (1..MAX_STATISTICS_INTERVAL_MILLIS).contains(millis))
        .unwrap_or(MAX_STATISTICS_INTERVAL_MILLIS);
    config.set("statistics.interval.ms", interval.to_string());
    config.set("bootstrap.servers", &options.bootstrap_servers);
    if (config.log_level as i32) < RDKafkaLogLevel::Info as i32 {
        // librdkafka reports some rejections only in its info-level log.
        config.set_log_level(RDKafkaLogLevel::Info);
    }
    if options.tokens.is_some() {
        config.set("sasl.mechanism", "OAUTHBEARER");
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config_with(properties: &[(&str, &str)]) -> ClientConfig {
        client_config(&KafkaOptions {
            bootstrap_servers: "localhost:9092".to_owned(),
            properties: properties
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            creation: None,
            tokens: None,
            placement: None,
            renewal: None,
        })
    }

    #[test]
    fn fixed_settings_cannot_be_overridden() {
        let config = config_with(&[
            ("acks", "1"),
            ("message.timeout.ms", "1000"),
            ("linger.ms", "20"),
        ]);
        assert_eq!(config.get("acks"), Some("all"));
        assert_eq!(config.get("enable.idempotence"), Some("true"));
        assert_eq!(config.get("enable.gapless.guarantee"), Some("true"));
        assert_eq!(config.get("message.timeout.ms"), Some("0"));
        assert_eq!(config.get("linger.ms"), Some("20"));
    }

    #[test]
    fn statistics_interval_can_only_be_shortened() {
        for (configured, used) in [("0", "10000"), ("60000", "10000"), ("200", "200")] {
            let config = config_with(&[("statistics.interval.ms", configured)]);
            assert_eq!(config.get("statistics.interval.ms"), Some(used));
        }
    }

    #[test]
    fn librdkafka_accepts_every_setting() {
        config_with(&[])
            .create_native_config()
            .expect("librdkafka should accept all settings");
    }
}
