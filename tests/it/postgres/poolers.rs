//! Poolers that share server sessions are always detected, and session pooling is supported.
//!
//! `commands::footprint` verifies that no command leaves session state behind.

use outboxd::internals::postgres::Database;
use tokio::task::JoinSet;
use tokio_postgres::Client;

use crate::support::database::{TestDatabase, execute};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::pgbouncer::PgBouncer;
use crate::support::polled::PolledOutbox;
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::Services;
use crate::support::statement_filter::StatementFilter;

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

/// The client to which a pooler gives the process of a silent session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Successor {
    /// It has no name, and arrives before outboxd has noticed the silence.
    Application,
    /// It is the connector's next session.
    Outboxd,
}

#[tokio::test(flavor = "multi_thread")]
async fn end_of_a_silent_session_spares_the_next_client_of_its_process() {
    tokio::join!(
        Box::pin(assert_is_spared(Successor::Application)),
        Box::pin(assert_is_spared(Successor::Outboxd)),
    );
}

async fn assert_is_spared(successor: Successor) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let pooler = PgBouncer::start(&database, &["pool_mode=session"]).await;
    let proxy = Proxy::with_postgres_target(pooler.port()).await;
    let filter = StatementFilter::default();
    proxy.set_filter(filter.clone());

    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    let options = setup.load_config().into_postgres();
    let session = Database::connect(&options).await.unwrap();
    let pid = session.backend().await.unwrap();

    let old_links = proxy.links();
    proxy.set_fault_for_new_connections(Fault::Cut);
    for link in &old_links {
        link.set_fault(Fault::HalfOpen);
    }

    let open_session = (successor == Successor::Application).then_some(session);
    let client = take_process(&database, &pooler, pid).await;
    if successor == Successor::Outboxd {
        execute(&client, "SET application_name = 'outboxd'").await;
    }
    drop(open_session);

    proxy.set_fault_for_new_connections(Fault::None);
    eventually("outboxd tries to end its session", async || {
        let mut statements = filter.reset().into_iter();
        statements.find(|sql| sql.contains("pg_terminate_backend"))
    })
    .await;
    eventually("that statement has finished", async || {
        let old_count = old_links.iter().filter(|link| link.is_open()).count();
        (proxy.links().len() == old_count).then_some(())
    })
    .await;
    execute(&client, "SELECT 1").await;
}

/// Returns the pooler's next client that gets this server process.
async fn take_process(database: &TestDatabase, pooler: &PgBouncer, pid: i32) -> Client {
    let last_query =
        format!("SELECT query FROM pg_stat_activity WHERE pid = {pid} AND state = 'idle'");
    eventually("the pooler has reset the process", async || {
        (database.query_text(&last_query).await? == "DISCARD ALL").then_some(())
    })
    .await;

    let mut other_clients = Vec::new();
    loop {
        let client = pooler.client().await;
        let row = client.query_one("SELECT pg_backend_pid()", &[]).await;
        if row.unwrap().get::<_, i32>(0) == pid {
            return client;
        }
        other_clients.push(client);
    }
}
