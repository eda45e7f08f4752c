//! Scenarios in which one event cannot be delivered.

use super::deployment::{Deployment, OUTBOX, Rows};
use super::source::Source;

pub async fn rejected_event_is_found_and_skipped(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;

    let id = deployment.write_oversized(OUTBOX).await;
    deployment.assert_waiting(&["event_rejected"]).await;
    deployment.write(OUTBOX, 2, Rows::Kept).await;

    let found = deployment
        .relay
        .setup
        .run_command("find", &[&id.to_string()]);
    found.assert_exit(0, &["is pending"]);

    // The process continues without a restart.
    deployment.skip_as_printed(id).await;
    deployment.assert_delivered().await;
}
