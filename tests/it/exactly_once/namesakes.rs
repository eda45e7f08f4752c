//! Connectors of different databases that have the same transactional ID.

use super::fixture::{Outbox, Source};
use crate::support::exactly_once;
use crate::support::services::Services;

const WARNING: &str = "a connector with the same name";

#[tokio::test(flavor = "multi_thread")]
async fn namesake_is_reported_but_not_a_replica_or_an_earlier_configuration() {
    let production = Outbox::create(Source::Wal, Services::shared()).await;
    let staging = Outbox::create(Source::Wal, Services::shared()).await;
    let original = production.setup();
    let mut copy = staging.at_least_once_setup();
    exactly_once::enable(&mut copy, &production.database);
    let mut outboxd = original.spawn();
    production.insert("claim", 1).await;
    production.assert_delivered_once("claim").await;
    assert_eq!(outboxd.stop().await, 0);
    for (setup, command, setting, is_reported) in [
        (&original, "check", "name=test", false),
        (&original, "check", "topic.prefix=staging", true),
        (&copy, "setup", "name=test", true),
        (&copy, "check", "name=staging", false),
    ] {
        let output = setup.run_command(command, &["--set", setting]);
        output.assert_exit(0, &[]);
        assert_eq!(
            output.to_string().contains(WARNING),
            is_reported,
            "{setting}: {output}"
        );
    }

    let outboxd = copy.spawn();
    staging.insert("claim", 1).await;
    staging.assert_delivered_once("claim").await;
    assert!(outboxd.log().contains(WARNING), "{}", outboxd.log());
    let check = copy.run_command("check", &[]);
    assert!(!check.stdout.contains(WARNING), "{check}");
}
