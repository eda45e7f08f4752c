//! What is asked of the slot besides its name.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_is_kept_by_standbys_and_dropped_at_a_clean_stop_where_that_is_asked_for() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("slot.failover", "true");
    setup.set("slot.drop.on.stop", "true");
    let has_failover = "SELECT (current_setting('server_version_num')::int >= 170000)::text";
    let has_failover = database.ask(has_failover).await;
    for (mode, events) in [("no_data", 1), ("initial", 3)] {
        setup.set("snapshot.mode", mode);
        let mut outboxd = setup.start().await;
        database.event("CLM-1", "{}").await;
        database.all_confirmed().await;
        if has_failover.as_deref() == Some("true") {
            assert_eq!(
                database.slot("failover").await.as_deref(),
                Some("true"),
                "{mode}"
            );
        }
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        outboxd.says("slot.drop.on.stop=true").await;
        assert_eq!(database.slot("slot_name").await, None, "{mode}");
        let topic = format!("{}.claim.events", database.name);
        // The second start sends what the first has sent, too.
        let sent = topic::count(&database.services.kafka, &topic);
        assert_eq!(sent, events, "{mode}");
    }
}
