//! Only a replica stands by for a slot, table or lease (rule R17).

mod slots;
mod tables;

use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};

/// The readiness probe of the shipped deployments, which a standby passes.
const PROBE: &str = "/health/ready?connectors=any";
const COPY: &str = "billing";

/// Gives the connector the name [`COPY`].
fn rename(setup: &mut Setup) {
    (setup.arguments).extend(["--set".to_owned(), format!("name={COPY}")]);
}

/// Asserts that the command refuses the connector, and names this difference.
fn assert_command_refuses(setup: &Setup, command: &[&str], difference: &str) {
    let output = setup.run_subcommand(command, &[]);
    assert!(
        output.code == 3 && output.to_string().contains(difference),
        "{output}"
    );
}

async fn wait_for_probe(outboxd: &Outboxd) {
    eventually("the probe passes", async || {
        (outboxd.get(PROBE).await.0 == 200).then_some(())
    })
    .await;
}

/// Asserts that the renamed connector is not ready after another complete attempt to start.
async fn assert_refused(copy: &Outboxd) {
    let attempts = async || {
        let series = r#"outboxd_errors_total,class="retry""#;
        copy.connector_metric(COPY, series)
            .await
            .unwrap_or_default()
    };
    let before = attempts().await;
    eventually("the connector is refused", async || {
        (attempts().await >= before + 2.0).then_some(())
    })
    .await;
    let (code, reason) = copy.get(PROBE).await;
    assert!(code == 503 && reason.contains("two-relays"), "{reason}");
}
