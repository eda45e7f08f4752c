//! Translates values that the Java client and librdkafka interpret differently.

use std::ops::Range;

use super::ciphers;
use crate::config::resolve::stores::pem;

/// The values of `batch.size` from Java's default to librdkafka's. In Java they limit one
/// partition's part of a request, but librdkafka's request has only one partition, so they would
/// throttle it. A smaller value is a deliberate limit in either client.
const JAVA_BATCH_SIZES: Range<u64> = 16_384..1_000_000;

/// Returns the librdkafka name and value for a setting, or `None` if the setting has no effect.
pub(super) fn translate<'n>(name: &'n str, text: &str, codec: &str) -> Option<(&'n str, String)> {
    let lower = || text.to_ascii_lowercase();
    let (name, text) = match name {
        // In Java, an empty value disables hostname verification.
        "ssl.endpoint.identification.algorithm" if text.is_empty() => (name, "none".to_owned()),
        // In Java, an empty value selects the default.
        _ if text.is_empty() => return None,
        "max.request.size" => ("message.max.bytes", text.to_owned()),
        "compression.gzip.level" | "compression.lz4.level" | "compression.zstd.level" => {
            let level_codec = name.split('.').nth(1).unwrap_or_default();
            // Java has one level per codec; librdkafka has a single level for the active codec.
            if !codec.eq_ignore_ascii_case(level_codec) {
                return None;
            }
            ("compression.level", text.to_owned())
        }
        "send.buffer.bytes" | "receive.buffer.bytes" if text == "-1" => return None,
        "send.buffer.bytes" => ("socket.send.buffer.bytes", text.to_owned()),
        "receive.buffer.bytes" => ("socket.receive.buffer.bytes", text.to_owned()),
        // In Java, 0 disables batching.
        "batch.size" if text == "0" => (name, "1".to_owned()),
        // If a topic has a lower limit, `sink/kafka/oversized_batch.rs` finds it.
        "batch.size" if text.parse().is_ok_and(|it| JAVA_BATCH_SIZES.contains(&it)) => return None,
        // In Java, a negative value disables the idle timeout.
        "connections.max.idle.ms" if text.starts_with('-') => (name, "0".to_owned()),
        // The value used by clients before 2.6.
        "client.dns.lookup" if text == "default" => return None,
        "ssl.ca.pem" | "ssl.certificate.pem" | "ssl.key.pem" => (name, pem::normalise(text)),
        "ssl.cipher.suites" => (name, ciphers::to_openssl(text)),
        "security.protocol"
        | "metadata.recovery.strategy"
        | "ssl.endpoint.identification.algorithm" => (name, lower()),
        _ => (name, text.to_owned()),
    };
    (!text.is_empty()).then_some((name, text))
}

/// Returns the extra properties needed when librdkafka would reject a combination of values or
/// enforce a different limit.
pub(super) fn reconcile(properties: &[(String, String)]) -> Vec<(String, String)> {
    const BACKOFF: &str = "reconnect.backoff.ms";
    const MAX_BACKOFF: &str = "reconnect.backoff.max.ms";
    /// librdkafka's default initial and maximum backoff.
    const DEFAULT_BACKOFFS: (u64, u64) = (100, 10_000);
    /// librdkafka's default and maximum socket timeout.
    const SOCKET_TIMEOUTS: (u64, u64) = (60_000, 300_000);
    let number = |key: &str| {
        let entry = properties.iter().rev().find(|(name, _)| name == key);
        entry.and_then(|(_, text)| text.parse::<u64>().ok())
    };
    let mut extra = Vec::new();
    match (number(BACKOFF), number(MAX_BACKOFF)) {
        // As in Java, a backoff above the maximum stays constant.
        (Some(backoff), None) if backoff > DEFAULT_BACKOFFS.1 => extra.push((MAX_BACKOFF, backoff)),
        (backoff, Some(max_backoff)) if backoff.unwrap_or(DEFAULT_BACKOFFS.0) > max_backoff => {
            extra.push((BACKOFF, max_backoff));
        }
        _ => {}
    }
    // A long broker-side timeout is useless if the client's socket times out first.
    if let (Some(timeout), None) = (number("request.timeout.ms"), number("socket.timeout.ms"))
        && timeout > SOCKET_TIMEOUTS.0
    {
        extra.push(("socket.timeout.ms", timeout.min(SOCKET_TIMEOUTS.1)));
    }
    let text = |(name, number): (&str, u64)| (name.to_owned(), number.to_string());
    extra.into_iter().map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_specific_values_are_translated() {
        for (name, text, expected) in [
            (
                "max.request.size",
                "5000",
                Some(("message.max.bytes", "5000")),
            ),
            (
                "compression.zstd.level",
                "7",
                Some(("compression.level", "7")),
            ),
            ("compression.gzip.level", "7", None),
            ("send.buffer.bytes", "-1", None),
            (
                "connections.max.idle.ms",
                "-1",
                Some(("connections.max.idle.ms", "0")),
            ),
            ("batch.size", "0", Some(("batch.size", "1"))),
            ("batch.size", "16383", Some(("batch.size", "16383"))),
            ("batch.size", "16384", None),
            ("batch.size", "524288", None),
            ("batch.size", "2000000", Some(("batch.size", "2000000"))),
            ("client.id", "", None),
            (
                "security.protocol",
                "SASL_SSL",
                Some(("security.protocol", "sasl_ssl")),
            ),
            ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384", None),
            (
                "ssl.endpoint.identification.algorithm",
                "",
                Some(("ssl.endpoint.identification.algorithm", "none")),
            ),
        ] {
            let actual = translate(name, text, "zstd");
            let actual = actual.as_ref().map(|(name, text)| (*name, text.as_str()));
            assert_eq!(actual, expected, "{name}={text}");
        }
    }

    #[test]
    fn conflicting_values_are_reconciled() {
        let extra = |properties: &[(&str, &str)]| {
            let to_owned_pair =
                |(name, text): &(&str, &str)| ((*name).to_owned(), (*text).to_owned());
            let actual = reconcile(&properties.iter().map(to_owned_pair).collect::<Vec<_>>());
            let formatted = actual.iter().map(|(name, text)| format!("{name}={text}"));
            formatted.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(extra(&[("reconnect.backoff.ms", "1000")]), "");
        assert_eq!(
            extra(&[("reconnect.backoff.ms", "20000")]),
            "reconnect.backoff.max.ms=20000"
        );
        assert_eq!(
            extra(&[("reconnect.backoff.max.ms", "50")]),
            "reconnect.backoff.ms=50"
        );
        assert_eq!(extra(&[("request.timeout.ms", "30000")]), "");
        assert_eq!(
            extra(&[("request.timeout.ms", "120000")]),
            "socket.timeout.ms=120000"
        );
    }
}
