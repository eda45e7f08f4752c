//! The points of the production checklist that a connector's configuration shows.
//!
//! None of them affects delivery, so they never fail `check`, and `run` does not log them. A database on
//! this machine is taken for a developer's, and gets none.

use crate::config::Connector;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::source::poll::Keep;

pub(super) fn check_checklist(config: &Connector) -> Vec<Finding> {
    if !config.has_remote_tables() {
        return Vec::new();
    }

    let findings = [check_verification(config), check_deletion(config)];
    findings.into_iter().flatten().collect()
}

fn check_verification(config: &Connector) -> Option<Finding> {
    let (setting, authority) = config.missing_verification()?;
    Some(Finding::warning(
        "The database's certificate is not verified, so another server could pose as it.",
        advice(format!(
            "unless the network is trusted, set {setting}, and name any private CA in {authority}"
        )),
    ))
}

/// Reports that outboxd deletes no rows. Whether a job does is not visible.
fn check_deletion(config: &Connector) -> Option<Finding> {
    // The WAL's check also reads the table's statistics.
    if config.wal().is_some() {
        return None;
    }

    let fix = match config.source().polled() {
        Some(polled) if polled.polling.queue.keep != Keep::Forever => return None,
        Some(_) => {
            "unless you want to keep them, set outboxd.poll.keep.days=7, for example, and run `outboxd setup FILE` again"
        }
        None => {
            "unless the application deletes them, schedule a job that deletes those that are older than any outage"
        }
    };
    Some(Finding::unknown(
        "outboxd deletes no delivered rows, and cannot tell whether anything else keeps the outbox from growing.",
        advice(fix),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{self, Environment};

    const UNVERIFIED: &str = "is not verified";
    const GROWING: &str = "deletes no delivered rows";

    fn findings_for(class: &str, options: &str) -> Vec<Finding> {
        let common = "name=shop topic.prefix=shop database.user=relay database.password=x database.dbname=shop \
            table.include.list=shop.outbox outboxd.message.topic=events outboxd.message.value=payload \
            outboxd.message.key=aggregate_id outboxd.message.id=id bootstrap.servers=kafka:9092";
        let text = format!("connector.class={class} {common} {options}");

        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("shop.properties");
        std::fs::write(&file, text.replace(' ', "\n")).unwrap();
        let loaded = config::load_connector(&file, None, &[], &Environment::default());
        check_checklist(&loaded.unwrap().config)
    }

    #[test]
    fn open_points_are_reported_except_on_this_machine() {
        let cases: [(&str, &str, &[&str]); 8] = [
            ("Postgres", "", &[UNVERIFIED]),
            ("Postgres", "database.sslmode=require", &[UNVERIFIED]),
            ("Postgres", "database.sslmode=verify-full", &[]),
            (
                "Postgres",
                "outboxd.source.mode=poll outboxd.poll.keep.days=forever",
                &[UNVERIFIED, GROWING],
            ),
            (
                "Postgres",
                "outboxd.source.mode=poll outboxd.poll.keep.days=7",
                &[UNVERIFIED],
            ),
            ("MySql", "", &[UNVERIFIED, GROWING]),
            ("MySql", "database.ssl.mode=verify_identity", &[GROWING]),
            (
                "MySql",
                "outboxd.source.mode=poll outboxd.poll.keep.days=7",
                &[UNVERIFIED],
            ),
        ];

        for (class, options, expected) in cases {
            let findings = findings_for(class, &format!("database.hostname=db {options}"));
            assert_eq!(findings.len(), expected.len(), "{options}: {findings:?}");
            for (finding, text) in findings.iter().zip(expected) {
                assert!(
                    finding.what.contains(text) && !finding.is_failure(),
                    "{finding}"
                );
            }

            for host in ["localhost", "127.0.0.1"] {
                let local = format!("database.hostname={host} {options}");
                assert_eq!(findings_for(class, &local), []);
            }
        }
    }
}
