//! Tests for the Cosmos DB options on request units, certificates, the lease and the change feed.

use super::cosmos::{V2_CONFIG, load_cosmos};
use super::*;
use crate::source::cosmos::ThroughputControl;

/// Returns the configuration with these lines, in which `~` stands for the throughput prefix.
fn with_lines(lines: &str) -> String {
    let lines = lines.replace('~', "azure.cosmos.throughputControl.");
    format!("{V2_CONFIG}{lines}\n")
}

#[test]
fn throughput_control_is_read_like_microsofts_connector() {
    let (config, warnings) = load_cosmos(&with_lines(
        "~enabled=true\n~targetThroughput=100\n~targetThroughputThreshold=0.25\n~priorityLevel=low\n~group.name=outbox",
    ));
    let expected = ThroughputControl {
        target: Some(100.0),
        threshold: Some(0.25),
        priority: Some("Low"),
    };
    assert_eq!(config.source.client.throughput, expected);
    assert_eq!(warnings, []);
}

#[test]
fn options_without_effect_cause_one_warning() {
    for (lines, expected) in [
        ("~targetThroughput=100", "is not enabled"),
        ("~enabled=true\n~targetThroughputThreshold=-1.0", "no limit"),
        ("~globalControl.container.name=control", "its own budget"),
        (
            "azure.cosmos.source.changeFeed.startFrom=Now",
            "does not read the change feed",
        ),
        (
            "azure.cosmos.source.changeFeed.mode=LatestVersion",
            "does not read the change feed",
        ),
        (
            "connect.cosmos.offset.useLatest=true",
            "does not read the change feed",
        ),
    ] {
        let (config, warnings) = load_cosmos(&with_lines(lines));
        let control = config.source.client.throughput;
        assert_eq!(control, ThroughputControl::default());
        assert_eq!(warnings.len(), 1, "{lines}: {warnings:?}");
        assert!(warnings[0].to_string().contains(expected), "{warnings:?}");
    }
}

#[test]
fn invalid_limits_and_locations_are_rejected() {
    for (lines, expected) in [
        ("~targetThroughput=0", "at least 1"),
        ("~targetThroughput=inf", "at least 1"),
        ("~targetThroughputThreshold=25", "such as 0.25"),
        ("~targetThroughputThreshold=NaN", "such as 0.25"),
        ("~priorityLevel=Medium", "None, Low, High"),
        ("outboxd.cosmos.certificate=a.pem", "does not use TLS"),
        ("outboxd.cosmos.lease.container=a/b", "not a container name"),
    ] {
        let text = with_lines(&format!("~enabled=true\n{lines}")).replace("https:", "http:");
        let errors = ConfigFixture::new_key("orders.properties", &text).load();
        let errors = errors.expect_err(lines).to_string();
        assert!(errors.contains(expected), "{errors}");
    }
}
