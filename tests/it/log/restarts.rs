//! A clean shutdown and restart causes neither lost events nor duplicates (rule R4).

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;
use crate::support::workload::{Anomalies, Workload};

const RESTARTS: usize = 10;

#[tokio::test(flavor = "multi_thread")]
async fn clean_restarts_under_load_cause_no_loss_or_duplicates() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    let load = Workload::start_throttled(&database, 4).await;
    for _ in 0..RESTARTS {
        // Stop outboxd while it delivers and more events are written.
        let (kafka, topic) = (
            &database.services.kafka,
            format!("{}.load.events", database.name),
        );
        let delivered = topic::count(kafka, &topic);
        eventually("more events are delivered", async || {
            (topic::count(kafka, &topic) > delivered + 500).then_some(())
        })
        .await;
        let target = load.committed_events() + 500;
        eventually("the workload makes progress", async || {
            (load.committed_events() > target).then_some(())
        })
        .await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        outboxd = setup.start().await;
    }
    let (events, verdict) = load.finish_and_verify(&database).await;
    println!("10 x SIGTERM and restart under load: {events} events, {verdict:?}");
    assert_eq!(verdict, Anomalies::default());
}
