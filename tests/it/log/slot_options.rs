//! Slot options other than `slot.name`.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn slot_failover_and_drop_on_stop_are_honoured() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("slot.failover", "true");
    setup.set("slot.drop.on.stop", "true");
    let has_failover = "SELECT (current_setting('server_version_num')::int >= 170000)::text";
    let has_failover = database.query_text(has_failover).await;
    for (mode, events) in [("no_data", 1), ("initial", 3)] {
        setup.set("snapshot.mode", mode);
        let mut outboxd = setup.start().await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
        if has_failover.as_deref() == Some("true") {
            assert_eq!(
                database.slot_column("failover").await.as_deref(),
                Some("true"),
                "{mode}"
            );
        }
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        outboxd.wait_for_log("slot.drop.on.stop=true").await;
        assert_eq!(database.slot_column("slot_name").await, None, "{mode}");
        let topic = format!("{}.claim.events", database.name);
        // The second start also resends the event from the first.
        let sent = topic::count(&database.services.kafka, &topic);
        assert_eq!(sent, events, "{mode}");
    }
}
