//! Another server behind the same name, and the GTIDs that find the position there.

use serde_json::json;

use super::resume::{
    accept_gap_at_start, address, deliver, insert, use_proxy, wait_for_cause, write_offset,
};
use crate::support::mysql::{Outbox, Server, insert_sql};
use crate::support::proxy::{Fault, Proxy};
use crate::support::{deduplicate, eventually};

/// Promotes a replica, and points the endpoint and the test's session at it.
async fn fail_over(outbox: &mut Outbox, endpoint: &Proxy, replica: &Server) {
    replica.root().await.promote().await;
    outbox.move_to(replica).await;
    endpoint.set_target(&address(replica));
    endpoint.cut();
    endpoint.set_fault_for_new_connections(Fault::None);
}

async fn catch_up(outbox: &Outbox, replica: &Server) {
    let gtids = outbox.executed_gtids().await;
    replica.root().await.wait_for_gtids(&gtids).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_continues_by_gtid_without_loss_or_duplicates() {
    let primary = Server::dedicated().gtids().start();
    let replica = Server::dedicated().replica_of(&primary).start();
    let mut outbox = Outbox::on(&primary).await;
    let endpoint = use_proxy(&mut outbox).await;
    let mut outboxd = outbox.start().await;
    insert(&outbox, [1, 2]).await;
    outbox.wait_for_id(2).await;

    // The connector cannot reach the primary any more, which commits one more event.
    endpoint.set_fault(Fault::Cut);
    insert(&outbox, [3]).await;
    catch_up(&outbox, &replica).await;
    fail_over(&mut outbox, &endpoint, &replica).await;
    insert(&outbox, [4]).await;
    assert_eq!(outbox.wait_for_id(4).await, [1, 2, 3, 4]);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_that_restarts_on_a_lagging_replica_misses_no_row() {
    let primary = Server::dedicated().gtids().start();
    let replica = Server::dedicated().replica_of(&primary).start();
    let mut outbox = Outbox::on(&primary).await;
    outbox.setup.set("snapshot.mode", "initial");
    let endpoint = use_proxy(&mut outbox).await;
    insert(&outbox, [1]).await;
    catch_up(&outbox, &replica).await;
    replica.root().await.execute("STOP REPLICA").await;
    insert(&outbox, [2]).await;

    // A prepared transaction holds up the snapshot for longer than the server lets a session idle.
    let gate = outbox.open_session().await;
    let prepare = format!(
        "XA START 'x'; {}; XA END 'x'; XA PREPARE 'x'",
        insert_sql(3, "A", "{}")
    );
    gate.execute(&prepare).await;
    outbox.execute("SET GLOBAL wait_timeout = 2").await;
    let mut outboxd = outbox.setup.spawn();
    let idle = "SELECT 1 FROM information_schema.processlist WHERE user = 'debezium' AND command = 'Sleep' AND time > 3";
    eventually(
        "a session of the snapshot outlasts the timeout",
        async || outbox.query_text(idle).await,
    )
    .await;
    outboxd.kill();
    gate.execute("XA ROLLBACK 'x'; SET GLOBAL wait_timeout = DEFAULT")
        .await;

    endpoint.set_target(&address(&replica));
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(0, &["has not applied all transactions"]);
    let mut outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(1).await, [1]);
    replica.root().await.execute("START REPLICA").await;
    insert(&outbox, [4]).await;
    assert_eq!(deduplicate(outbox.wait_for_id(4).await), [1, 2, 4]);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_that_does_not_log_its_updates_is_refused_and_then_a_gap() {
    let primary = Server::dedicated().gtids().start();
    let replica = Server::dedicated().replica_of(&primary);
    let replica = replica.option("--log-replica-updates=OFF").start();
    let mut outbox = Outbox::on(&primary).await;
    let endpoint = use_proxy(&mut outbox).await;
    deliver(&outbox, &[1]).await;
    insert(&outbox, [2]).await;
    catch_up(&outbox, &replica).await;
    endpoint.set_target(&address(&replica));
    (outbox.setup.run_command("check", &[])).assert_exit(3, &["log_replica_updates=OFF"]);

    fail_over(&mut outbox, &endpoint, &replica).await;
    insert(&outbox, [3]).await;
    accept_gap_at_start(&outbox, "has not read the transactions");
    assert_eq!(deliver(&outbox, &[4]).await, [1, 3, 4]);
    outbox.setup.run_command("audit", &["--all", "--send"]);
    assert_eq!(outbox.delivered_ids(), [1, 3, 4, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn holes_purges_and_mode_changes_lose_no_event() {
    let outbox = Outbox::on(&Server::dedicated().gtids().start()).await;
    outbox.reset_binlog().await;
    insert(&outbox, 1..=10).await;
    let uuid = outbox.query_text("SELECT @@server_uuid").await.unwrap();
    let (file, pos) = outbox.binlog_end().await;
    let offset = json!({"file": file, "pos": pos, "gtids": format!("{uuid}:1-7:9-10")});
    write_offset(&outbox, offset).await;
    assert_eq!(deliver(&outbox, &[11]).await, [8, 11]);
    assert_eq!(
        outbox.stored_offset().unwrap()["gtids"],
        format!("{uuid}:1-11")
    );

    // The GTIDs show that the purged file had nothing more.
    outbox.purge_binlogs().await;
    insert(&outbox, [12]).await;
    assert_eq!(deliver(&outbox, &[13]).await, [8, 11, 12, 13]);

    let set_modes = async |modes: [&str; 3]| {
        for mode in modes {
            outbox
                .execute(&format!("SET GLOBAL gtid_mode = {mode}"))
                .await;
        }
    };
    set_modes(["ON_PERMISSIVE", "OFF_PERMISSIVE", "OFF"]).await;
    insert(&outbox, [14]).await;
    set_modes(["OFF_PERMISSIVE", "ON_PERMISSIVE", "ON"]).await;
    let mut outboxd = outbox.setup.spawn();
    let problem = wait_for_cause(&outboxd, "other").await;
    assert!(problem.contains("ON_PERMISSIVE"), "{problem}");
    outbox.execute("SET GLOBAL gtid_mode = ON_PERMISSIVE").await;
    insert(&outbox, [15]).await;
    outbox.wait_for_id(15).await;
    assert_eq!(outboxd.stop().await, 0);

    // The server now withholds the last transaction, which has no GTID, but it is not needed.
    outbox.execute("SET gtid_next = ANONYMOUS").await;
    deliver(&outbox, &[16]).await;
    outbox
        .execute("SET gtid_next = AUTOMATIC; SET GLOBAL gtid_mode = ON")
        .await;
    let unlogged = "SET GLOBAL gtid_purged = '+aaaaaaaa-0000-0000-0000-000000000000:1'";
    outbox.execute(unlogged).await;
    (outbox.setup.run_command("check", &[])).assert_exit(0, &["without writing them"]);
    assert_eq!(
        deliver(&outbox, &[17]).await,
        [8, 11, 12, 13, 14, 15, 16, 17]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_replica_is_reported_and_a_switchover_is_followed() {
    let primary = Server::dedicated().gtids().start();
    let replica = Server::dedicated().replica_of(&primary).start();
    let mut outbox = Outbox::on(&primary).await;
    let endpoint = use_proxy(&mut outbox).await;
    catch_up(&outbox, &replica).await;
    endpoint.set_target(&address(&replica));
    let mut outboxd = outbox.start().await;

    replica.root().await.execute("STOP REPLICA").await;
    insert(&outbox, [1]).await;
    outboxd
        .wait_for_problem("primary_moved", "stopped replicating")
        .await;

    // No connection is cut, as with a change in the DNS.
    endpoint.set_target(&address(&primary));
    outbox.wait_for_id(1).await;

    replica.root().await.execute("START REPLICA").await;
    catch_up(&outbox, &replica).await;
    outbox.execute("SET GLOBAL super_read_only = ON").await;
    outboxd
        .wait_for_problem("server_read_only", "read-only")
        .await;

    replica.root().await.promote().await;
    outbox.move_to(&replica).await;
    endpoint.set_target(&address(&replica));
    insert(&outbox, [2]).await;
    assert_eq!(outbox.wait_for_id(2).await, [1, 2]);
    assert_eq!(outboxd.stop().await, 0);
}
