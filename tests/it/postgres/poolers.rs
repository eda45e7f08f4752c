//! Poolers that share server sessions are always detected, and session pooling is supported.
//!
//! `commands::footprint` verifies that no command leaves session state behind.

use tokio::task::JoinSet;

use crate::support::database::execute;
use crate::support::pgbouncer::PgBouncer;
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn shared_session_is_detected_on_idle_busy_and_rotating_pools() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    for (settings, is_busy) in [
        (["pool_mode=transaction", "server_round_robin=1"], false),
        (["pool_mode=transaction", "default_pool_size=2"], true),
        (["pool_mode=transaction", "default_pool_size=10"], true),
        (["pool_mode=statement", "default_pool_size=2"], false),
    ] {
        let pooler = PgBouncer::start(&polled.database, &settings).await;
        let mut application = JoinSet::new();
        if settings[0] == "pool_mode=transaction" {
            // Open at least two server connections.
            let clients = [pooler.client().await, pooler.client().await];
            for statement in ["BEGIN", "COMMIT"] {
                for client in &clients {
                    execute(client, statement).await;
                }
            }
        }
        for _ in 0..if is_busy { 4 } else { 0 } {
            let client = pooler.client().await;
            application.spawn(async move {
                while client.batch_execute("SELECT pg_sleep(0.002)").await.is_ok() {}
            });
        }
        let mut setup = polled.instance_setup("single");
        pooler.configure(&mut setup);
        for _ in 0..3 {
            setup
                .run_command("check", &[])
                .assert_exit(3, &["pooler", "pool_mode=session"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_works_through_session_pool_of_any_size() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    for size in ["default_pool_size=5", "default_pool_size=1"] {
        let pooler = PgBouncer::start(&polled.database, &["pool_mode=session", size]).await;
        let mut setup = polled.instance_setup("single");
        setup.set("topic.prefix", &polled.database.name);
        pooler.configure(&mut setup);
        polled.write_claim("CLM-1", "submitted").await;
        let mut outboxd = setup.spawn();
        outboxd.wait_until_publishing().await;
        polled.wait_until_processed().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }
}
