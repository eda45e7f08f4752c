//! Scenarios in which two replicas poll one table.

use super::deployment::Deployment;
use crate::guarantee::relay::{Relay, Verdict};
use crate::guarantee::replicas::{assert_pause_is_refused, assert_standby_refers_to};

pub async fn standby_answers_for_the_connector(mut deployment: Deployment) {
    deployment.start().await;
    deployment.write("a").await;
    deployment.assert_arrived().await;

    let mut setup = deployment.source.connector();
    setup.connector = deployment.relay.setup.connector.clone();
    setup.set_kafka_address(&deployment.kafka);
    let mut standby = Relay::new(setup);
    standby.spawn();
    let stands_by = |verdict: &Verdict| verdict.has_cause(&["standby"]).then_some(());
    standby.wait_until("it stands by", stands_by).await;

    if deployment.source.shows_address() {
        assert_standby_refers_to(&deployment.relay, &standby).await;
    }
    assert_pause_is_refused(standby.process()).await;
    if deployment.source.shows_standbys() {
        assert_pause_is_refused(deployment.relay.process()).await;
    }
}
