//! Five incidents. Each pages with its runbook, and every surface names the same cause.

use serde_json::Value;

use super::site::Site;
use crate::log::tenants::fixture::insert;
use crate::support::eventually;
use crate::support::missing_events::wait_for_open_gap;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services};

async fn assert_pages(site: &Site, cause: &str, runbook: &str) {
    site.wait_for_pages(&[runbook]).await;
    let (_, probe) = site.active.get("/health/ready").await;
    let probe = serde_json::from_str::<Value>(&probe).expect("JSON")["connectors"][0].take();
    for surface in [probe, site.active.overview().await] {
        assert_eq!(
            [&surface["cause"], &surface["severity"]],
            [cause, "page"],
            "{surface}"
        );
    }
    let series = format!(r#"outboxd_problem,cause="{cause}",severity="page",runbook="{runbook}""#);
    assert_eq!(site.active.metric(&series).await, Some(1.0));
    let status = site.run_command("status", &[]).await;
    status.assert_exit(1, &[]);
    assert!(status.to_string().contains(cause), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_incident_pages_with_its_runbook() {
    let (kafka, postgres) = (DedicatedKafka::borrow(), DedicatedPostgres::start());
    let services = Services::shared()
        .with_postgres(&postgres)
        .with_kafka(&kafka);
    let mut site = Box::pin(Site::start_for_incidents(services)).await;
    let name = site.tenants.database.name.clone();

    let id = uuid::Uuid::new_v4().to_string();
    let poison =
        format!("INSERT INTO t0.outbox VALUES ('{id}', 'claim', 't0', 'T', repeat('x', 3000000));");
    site.tenants.run(&[poison]).await;
    assert_pages(&site, "event_rejected", "poison-event").await;
    for (command, arguments) in [
        ("status", &[][..]),
        ("check", &[]),
        ("find", &[id.as_str()]),
    ] {
        let output = site.run_command(command, arguments).await;
        output.assert_exit(1, &["page: event_rejected", &format!("event {id}")]);
    }
    let reason = site.active.overview().await["reason"].take();
    let (_, lsn) = reason
        .as_str()
        .and_then(|it| it.split_once("commits at "))
        .expect("a position");
    let lsn = lsn.split(',').next().expect("a position");
    let skip = ["--lsn", lsn, "--id", &id, "--reason", "too large"];
    site.tenants
        .setup
        .run_command("skip", &skip)
        .assert_exit(0, &[]);
    site.assert_settles("the skip").await;

    kafka.suspend();
    site.tenants.run(&[insert(0, 1, 1)]).await;
    assert_pages(&site, "broker_unavailable", "broker-away").await;
    kafka.resume();
    site.assert_settles("the broker's return").await;

    postgres.stop("fast");
    assert_pages(&site, "database_unavailable", "database-unavailable").await;
    postgres.restart(&[]);
    site.tenants.database.reconnect().await;
    site.assert_settles("the database's return").await;

    let remove = format!("ALTER PUBLICATION {name} DROP TABLE t0.outbox;");
    site.tenants
        .run(&[remove, insert(0, 2, 2), site.tenants.publish(0)])
        .await;
    assert_pages(&site, "gap_open", "gap").await;
    wait_for_open_gap(&site.active, "missing").await.repair();
    site.wait_for_pages(&[]).await;

    let drop_slot = format!(
        "SELECT pg_terminate_backend(active_pid, 5000) FROM pg_replication_slots WHERE slot_name = '{name}';
         SELECT pg_drop_replication_slot('{name}')"
    );
    eventually("the slot is dropped", async || {
        site.tenants
            .database
            .client
            .batch_execute(&drop_slot)
            .await
            .ok()
    })
    .await;
    assert_pages(&site, "position_lost", "slot-lost").await;
}
