//! One active instance for each connector, and the replica id with which it reads.

use std::process::{Command, Stdio};

use super::resume::{insert, use_proxy, wait_for_cause};
use crate::support::deduplicate;
use crate::support::mysql::{Outbox, READER, READER_PASSWORD};
use crate::support::outboxd::Outboxd;
use crate::support::proxy::{Direction, Fault};

async fn reconnects(outboxd: &Outboxd) -> f64 {
    let count = outboxd.metric("outboxd_reconnects_total").await;
    count.unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_and_commands_leave_the_reader_alone_until_it_stops() {
    let mut outbox = Outbox::new().await;
    let mut active = outbox.start().await;
    // A standby with another destination says so.
    outbox.setup.set("outboxd.topic.map", "other=elsewhere");
    let standby = outbox.setup.spawn();
    standby.wait_for_cause("replicas_differ").await;
    for command in ["check", "status", "peek"] {
        outbox.setup.run_command(command, &[]).assert_exit(0, &[]);
    }
    insert(&outbox, [1]).await;
    outbox.wait_for_id(1).await;
    assert_eq!(reconnects(&active).await, 0.0);

    assert_eq!(active.stop().await, 0);
    insert(&outbox, [2]).await;
    assert_eq!(outbox.wait_for_id(2).await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_or_partitioned_holder_is_replaced_and_stands_by() {
    let mut outbox = Outbox::new().await;
    let first = outbox.start().await;
    let proxy = use_proxy(&mut outbox).await;
    let second = outbox.setup.spawn();
    wait_for_cause(&second, "standby").await;

    first.signal("STOP");
    insert(&outbox, [1]).await;
    outbox.wait_for_id(1).await;
    // The event and the eviction are waiting in its socket.
    first.signal("CONT");
    wait_for_cause(&first, "standby").await;
    assert_eq!(outbox.delivered_ids(), [1]);

    proxy.set_fault(Fault::Stalled(Direction::Both));
    insert(&outbox, [2]).await;
    outbox.wait_for_id(2).await;
    assert_eq!(second.get("/health/ready").await.0, 503);
    proxy.set_fault(Fault::None);
    wait_for_cause(&second, "standby").await;
    assert_eq!(deduplicate(outbox.delivered_ids()), [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_server_id_is_avoided_and_eviction_is_fatal() {
    let (mut outbox, mut other) = (Outbox::new().await, Outbox::new().await);
    let id = outbox.setup.connector["database.server.id"].clone();
    let id = id.as_str().unwrap();
    other.setup.set("database.server.id", id);
    outbox.setup.set("outboxd.on.fatal", "exit");
    let mut outboxd = outbox.start().await;
    let second = other.start().await;
    for outbox in [&outbox, &other] {
        insert(outbox, [1]).await;
        outbox.wait_for_id(1).await;
    }
    assert_eq!(
        (reconnects(&outboxd).await, reconnects(&second).await),
        (0.0, 0.0)
    );

    let home = outbox.query_text("SELECT @@basedir").await.unwrap();
    let (file, offset) = outbox.binlog_end().await;
    let mut reader = Command::new(format!("{home}/bin/mysqlbinlog"))
        .args(["--no-defaults", "--read-from-remote-server", "--stop-never"])
        .args(["--host=127.0.0.1", "--user", READER, &file])
        .arg(format!("--port={}", outbox.server.port()))
        .arg(format!("--connection-server-id={id}"))
        .arg(format!("--start-position={offset}"))
        .env("MYSQL_PWD", READER_PASSWORD)
        .env("LD_LIBRARY_PATH", format!("{home}/lib"))
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let code = outboxd.wait_for_exit().await;
    reader.kill().unwrap();
    reader.wait().unwrap();
    assert_eq!(code, 1);
}
