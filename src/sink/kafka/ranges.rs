//! Validation of setting values against librdkafka's limits.
//!
//! The Java client accepts wider ranges: 0 or -1 can mean "never", and durations are unbounded.

use std::ops::RangeInclusive;

use rdkafka::ClientConfig;

/// The result of validating a value for a librdkafka setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingValidity {
    /// The value is valid.
    Good,
    /// The value is out of range. Contains the nearest valid value.
    Nearest(i64),
    /// The value is invalid.
    Bad,
}

/// The valid ranges of user-configurable numeric settings, from librdkafka's CONFIGURATION.md.
const RANGES: [(&str, RangeInclusive<i64>); 29] = [
    ("api.version.request.timeout.ms", 1..=300_000),
    ("batch.num.messages", 1..=1_000_000),
    ("batch.size", 1..=2_147_483_647),
    ("broker.address.ttl", 0..=86_400_000),
    ("compression.level", -1..=12),
    ("connections.max.idle.ms", 0..=2_147_483_647),
    ("linger.ms", 0..=900_000),
    ("log_level", 0..=7),
    ("message.copy.max.bytes", 0..=1_000_000_000),
    ("message.max.bytes", 1000..=1_000_000_000),
    ("metadata.max.age.ms", 1..=86_400_000),
    (
        "metadata.recovery.rebootstrap.trigger.ms",
        0..=2_147_483_647,
    ),
    ("receive.message.max.bytes", 1000..=2_147_483_647),
    ("reconnect.backoff.jitter.ms", 0..=3_600_000),
    ("reconnect.backoff.max.ms", 0..=3_600_000),
    ("reconnect.backoff.ms", 0..=3_600_000),
    ("request.timeout.ms", 1..=900_000),
    ("retry.backoff.max.ms", 1..=300_000),
    ("retry.backoff.ms", 1..=300_000),
    ("socket.connection.setup.timeout.ms", 1000..=2_147_483_647),
    ("socket.max.fails", 0..=1_000_000),
    ("socket.receive.buffer.bytes", 0..=100_000_000),
    ("socket.send.buffer.bytes", 0..=100_000_000),
    ("socket.timeout.ms", 10..=300_000),
    ("statistics.interval.ms", 0..=86_400_000),
    ("sticky.partitioning.linger.ms", 0..=900_000),
    ("topic.metadata.propagation.max.ms", 0..=3_600_000),
    ("topic.metadata.refresh.fast.interval.ms", 1..=60_000),
    ("topic.metadata.refresh.interval.ms", -1..=3_600_000),
];

/// Checks whether librdkafka accepts `value` for the setting `name`.
pub fn validate_setting(name: &str, value: &str) -> SettingValidity {
    let range = RANGES.iter().find(|(setting, _)| *setting == name);
    let number = value.trim().parse::<i64>();
    if let (Some((_, range)), Ok(number)) = (range, number) {
        return match range.contains(&number) {
            true => SettingValidity::Good,
            false => SettingValidity::Nearest(number.clamp(*range.start(), *range.end())),
        };
    }
    let native_config = ClientConfig::new().set(name, value).create_native_config();
    match native_config {
        Ok(_) => SettingValidity::Good,
        Err(_) => SettingValidity::Bad,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_match_librdkafka() {
        let accepts = |name: &str, number: i64| {
            let mut config = ClientConfig::new();
            config.set(name, number.to_string());
            config.create_native_config().is_ok()
        };
        for (name, range) in RANGES {
            let (min, max) = (*range.start(), *range.end());
            assert!(accepts(name, min) && accepts(name, max), "{name}");
            // librdkafka truncates values to 32 bits, so larger ones cannot be tested.
            let can_exceed_max = max < i64::from(i32::MAX);
            assert!(!accepts(name, min - 1), "{name}: {min}");
            assert!(!can_exceed_max || !accepts(name, max + 1), "{name}: {max}");
        }
    }

    #[test]
    fn values_are_accepted_clamped_or_rejected() {
        assert_eq!(validate_setting("linger.ms", "20"), SettingValidity::Good);
        assert_eq!(validate_setting("linger.ms", "0.5"), SettingValidity::Good);
        assert_eq!(
            validate_setting("linger.ms", &i64::MAX.to_string()),
            SettingValidity::Nearest(900_000)
        );
        assert_eq!(
            validate_setting("retry.backoff.ms", "0"),
            SettingValidity::Nearest(1)
        );
        assert_eq!(
            validate_setting("compression.codec", "zstd"),
            SettingValidity::Good
        );
        for (name, value) in [("compression.codec", "brotli"), ("linger.ms", "soon")] {
            assert_eq!(
                validate_setting(name, value),
                SettingValidity::Bad,
                "{name}"
            );
        }
    }
}
