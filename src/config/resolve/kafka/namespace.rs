//! Client defaults and limits for the Kafka endpoint of an Azure Event Hubs namespace.
//!
//! See "Recommended configurations for Apache Kafka clients" and "Event Hubs quotas and limits" in
//! the Azure documentation.

use std::collections::BTreeMap;

use super::super::ConfigReader;
use super::settings::ClientSetting;
use crate::model::HostPort;
use crate::sink::kafka::SpreadOptions;

/// The DNS suffixes of namespaces in each Azure cloud.
const DOMAINS: [&str; 4] = [
    ".servicebus.windows.net",
    ".servicebus.chinacloudapi.cn",
    ".servicebus.usgovcloudapi.net",
    ".servicebus.cloudapi.de",
];

/// Defaults that explicit settings override. The service closes connections that are idle for four
/// minutes or that send a request larger than 1,046,528 bytes.
pub(super) const PRESET: [(&str, &str); 9] = [
    ("security.protocol", "sasl_ssl"),
    ("connections.max.idle.ms", "180000"),
    ("metadata.max.age.ms", "180000"),
    ("topic.metadata.refresh.interval.ms", "180000"),
    // Event hubs are created in advance, so a missing one should be reported quickly.
    ("allow.auto.create.topics", "false"),
    ("topic.metadata.propagation.max.ms", "5000"),
    ("request.timeout.ms", "60000"),
    ("message.max.bytes", "1000000"),
    // A namespace limits its connections, and further ones have not been measured there.
    (SpreadOptions::MAX_CLIENTS, "1"),
];

/// The time after which the service closes an idle connection.
const IDLE_TIMEOUT_MILLIS: u64 = 240_000;
const MAX_REQUEST_BYTES: u64 = 1_046_528;
const MIN_REQUEST_TIMEOUT_MILLIS: u64 = 20_000;

/// Returns whether any of the brokers is an Event Hubs namespace.
pub(super) fn is_event_hubs(bootstrap_servers: &str) -> bool {
    HostPort::parse_brokers(bootstrap_servers)
        .flatten()
        .any(|broker| is_namespace(&broker.host))
}

fn is_namespace(host: &str) -> bool {
    DOMAINS.iter().any(|domain| host.ends_with(domain))
}

/// Returns the Microsoft Entra token scope for the namespace.
pub(super) fn scope(bootstrap_servers: &str) -> Option<String> {
    let host = HostPort::parse_brokers(bootstrap_servers).next()??.host;
    is_namespace(&host).then(|| format!("https://{host}/.default"))
}

/// Reports each setting that the service would reject. Returns whether all settings are usable.
pub(super) fn check(
    reader: &mut ConfigReader<'_>,
    settings: &BTreeMap<&str, ClientSetting<'_>>,
    is_emulator: bool,
) -> bool {
    let mut is_valid = true;
    for (name, setting) in settings {
        let (key, text) = (setting.key, setting.text);
        let number = text.parse::<u64>().ok();
        let rejection = match *name {
            "compression.codec" | "compression.type" => match text {
                "none" => None,
                "gzip" => {
                    let message = "only the Premium and Dedicated tiers of Event Hubs accept gzip; \
                        the Standard tier rejects every gzip batch";
                    reader.warning(key, message, "remove this option on the Standard tier");
                    None
                }
                _ => Some((
                    "Event Hubs accepts only uncompressed or gzip batches",
                    "use none, or gzip on the Premium and Dedicated tiers",
                )),
            },
            "connections.max.idle.ms"
            | "metadata.max.age.ms"
            | "topic.metadata.refresh.interval.ms" => {
                let is_short =
                    number.is_some_and(|millis| millis > 0 && millis < IDLE_TIMEOUT_MILLIS);
                (!is_short).then_some((
                    "Event Hubs silently closes a connection that is idle for 240000 ms",
                    "set this option to less than 240000, or remove it",
                ))
            }
            "message.max.bytes" | "max.request.size" => number
                .is_some_and(|bytes| bytes > MAX_REQUEST_BYTES)
                .then_some((
                    "Event Hubs closes the connection when a request exceeds 1046528 bytes",
                    "set this option to at most 1046528, or remove it",
                )),
            "security.protocol" if !is_emulator => (!text.eq_ignore_ascii_case("sasl_ssl"))
                .then_some(("Event Hubs supports only SASL_SSL", "use SASL_SSL")),
            "sasl.mechanism" | "sasl.mechanisms" => {
                let supported_mechanisms = ["PLAIN", "OAUTHBEARER"];
                (!supported_mechanisms.contains(&text.to_ascii_uppercase().as_str())).then_some((
                    "Event Hubs supports only the PLAIN and OAUTHBEARER mechanisms",
                    "use PLAIN with the connection string, or OAUTHBEARER with outboxd.kafka.login=azure",
                ))
            }
            "sasl.username" => (text != "$ConnectionString").then_some((
                "the user name for an Event Hubs namespace must be $ConnectionString",
                "use the literal text $ConnectionString",
            )),
            "sasl.password" | "sasl.jaas.config" => {
                let has_signature = text.to_ascii_lowercase().contains("sharedaccesssignature=");
                has_signature.then_some((
                    "the Event Hubs Kafka endpoint does not accept a SharedAccessSignature",
                    "use a connection string with a SharedAccessKey",
                ))
            }
            "request.timeout.ms" | "request.required.acks.timeout.ms" => {
                if number.is_some_and(|millis| millis < MIN_REQUEST_TIMEOUT_MILLIS) {
                    let message =
                        "Event Hubs enforces a minimum of 20000 ms, regardless of this setting";
                    reader.warning(key, message, "set it to 60000, or remove it");
                }
                None
            }
            _ => None,
        };
        if let Some((message, fix)) = rejection {
            reader.problem(key, message, fix);
            is_valid = false;
        }
    }
    is_valid
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_is_detected_by_host_name_in_every_cloud() {
        for servers in [
            "claims.servicebus.windows.net:9093",
            "kafka:9092, claims.servicebus.chinacloudapi.cn:9093",
        ] {
            assert!(is_event_hubs(servers), "{servers}");
        }
        assert_eq!(
            scope("SASL_SSL://a.servicebus.windows.net:9093").as_deref(),
            Some("https://a.servicebus.windows.net/.default")
        );
        for servers in ["kafka:9092", "servicebus.windows.net.example:9093", ""] {
            assert!(!is_event_hubs(servers), "{servers}");
        }
        assert_eq!(
            scope("claims.servicebus.windows.net:9093").as_deref(),
            Some("https://claims.servicebus.windows.net/.default")
        );
        assert_eq!(scope("kafka:9092"), None);
    }
}
