//! Findings about reading records back from Kafka, as `audit`, gap checks and cleanup do.

use std::time::Duration;

use crate::model::finding::Finding;
use crate::model::{advice, format_age};
use crate::sink::driver::CHECK_TIMEOUT;
use crate::sink::kafka::read::{Compaction, KafkaReader};
use crate::sink::{BrokerError, CheckScope, ClusterInfo, KafkaOptions};

const REQUIREMENT: &str = "`audit`, `find`, gap checks and cleanup need the Kafka permissions Read, Describe and \
                           DescribeConfigs on the topics";

/// Tests the permissions on the first of the topics that exists. If cleanup is enabled, also reports
/// the topics whose compaction or retention removes records before cleanup reads them.
pub(super) async fn check(
    kafka: &KafkaOptions,
    cluster: &ClusterInfo,
    scope: &CheckScope,
) -> Vec<Finding> {
    let names = scope.topics.iter().map(ToString::to_string);
    let existing: Vec<String> = names
        .filter(|topic| cluster.topics.contains_key(topic))
        .collect();
    let Some(probed) = existing.first() else {
        return vec![
            undecided("no topic of this connector is known to exist").omit_after_failure(),
        ];
    };
    let probe = async {
        let reader = KafkaReader::open(kafka, CHECK_TIMEOUT).await?;
        let can_read = reader.can_read(probed).await?;
        Ok::<_, BrokerError>((reader, can_read))
    };
    let (reader, can_read) = match probe.await {
        Ok(result) => result,
        Err(error) => return vec![undecided(&error.reasons)],
    };
    let compaction = reader.compaction(&existing).await;
    let denied = |problem: &str| {
        Finding::warning(
            format!("{REQUIREMENT}, but {problem}. Delivery is not affected."),
            advice(reader.grant_command(&existing)),
        )
    };
    let mut findings = vec![match (can_read, compaction.get(probed)) {
        (false, _) => denied(&format!("Read is denied on {probed}")),
        (true, Some(Compaction::Withheld)) => denied(&format!(
            "DescribeConfigs is denied on {probed}, so a compacted record cannot be told from a missing one"
        )),
        (true, Some(_)) => Finding::ok(format!("{REQUIREMENT}; the client has them on {probed}.")),
        (true, None) => Finding::unknown(
            format!(
                "{REQUIREMENT}; the client can read {probed}, but cannot tell whether it is compacted."
            ),
            advice("look up the topic's cleanup.policy"),
        ),
    }];
    for (topic, compaction) in compaction {
        if let Compaction::Enabled { min_lag, .. } = compaction
            && scope.cleanup_after.is_some_and(|delay| min_lag <= delay)
        {
            findings.push(Finding::warning(
                format!(
                    "Topic {topic} is compacted, so outboxd.cleanup.after will not delete rows whose records have \
                     been replaced by later ones with the same key."
                ),
                advice(
                    "set the topic's min.compaction.lag.ms well above outboxd.cleanup.after, or delete old rows with sql/cleanup.sql",
                ),
            ));
        }
    }

    if let Some(delay) = scope.cleanup_after {
        for (topic, retention) in reader.expiry(&existing).await {
            findings.extend(check_retention(&topic, retention, delay));
        }
    }
    findings
}

fn check_retention(topic: &str, retention: Duration, delay: Duration) -> Option<Finding> {
    (retention <= delay).then(|| {
        Finding::warning(
            format!(
                "Topic {topic} keeps its records for {}, but outboxd.cleanup.after is {}. A row is deleted only while \
                 its record exists, so these rows may stay for ever.",
                format_age(retention),
                format_age(delay)
            ),
            advice("shorten outboxd.cleanup.after, or set the topic's retention.ms well above it"),
        )
    })
}

fn undecided(reason: &str) -> Finding {
    Finding::unknown(
        format!("{REQUIREMENT}; cannot tell whether the client has them: {reason}."),
        advice("check again once an event has been delivered; delivery is not affected"),
    )
}
