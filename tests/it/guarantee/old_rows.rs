//! Scenarios in which an outbox has rows before the connector reads it. They get the same guarantee as
//! new events, both at the first start and when a working connector gains the outbox.

use std::time::Duration;

use serde_json::Value;

use super::deployment::{Deployment, MAX_MESSAGE_BYTES, ORDER, OUTBOX, Rows};
use super::form::Form;
use super::oracle::Process;
use super::relay::Verdict;
use super::source::PositionStore::{Table, Topic};
use super::source::{Binlog, Publication, Source, Wal};
use super::states::surfaces::{run_status, status_without_http};
use crate::support::proxy::Fault;
use crate::support::role::Role;
use crate::support::services::DedicatedKafka;
use crate::support::{WAIT_TIMEOUT, eventually, topic};

/// The outboxes that have old rows, in the order in which they are read.
const FIRST: &str = "tenant_1";
const SECOND: &str = "tenant_2";

mod at_the_first_start {
    use super::*;

    cells! {
        super::order_is_kept {
            wal: runs routed_wal(Publication::OfOutboxes, Role::for_this_test()),
            binlog: runs Binlog::shared(Topic),
            change_tables: cannot "The connector takes no snapshot. It starts from the oldest change.",
        }
        super::bad_rows_are_skipped {
            wal: runs Wal::new(Publication::OfOutboxes),
            binlog: runs Binlog::shared(Table),
            change_tables: cannot "The connector takes no snapshot. It starts from the oldest change.",
        }
        super::bad_rows_are_released_without_a_skip {
            wal: runs routed_wal(Publication::OfOutboxes, Role::for_this_test()),
            binlog: runs Binlog::shared(Topic),
            change_tables: cannot "The connector takes no snapshot. It starts from the oldest change.",
        }
        super::broker_is_away_during_a_migration {
            wal: runs Wal::new(Publication::OfOutboxes),
            binlog: runs Binlog::shared(Table),
            change_tables: cannot "The connector takes no snapshot. It starts from the oldest change.",
        }
    }

    async fn order_is_kept(source: Box<dyn Source>) {
        super::order_is_kept(source, Occasion::FirstStart).await;
    }

    async fn bad_rows_are_skipped(source: Box<dyn Source>) {
        super::bad_rows_are_skipped(source, Occasion::FirstStart).await;
    }

    async fn broker_is_away_during_a_migration(source: Box<dyn Source>) {
        super::broker_is_away_during_a_migration(source, Occasion::FirstStart).await;
    }
}

mod of_a_new_outbox {
    use super::*;

    cells! {
        super::order_is_kept {
            wal: runs routed_wal(Publication::ExtendedByConnector, Role::Owner),
            binlog: runs Binlog::shared(Table),
            change_tables: cannot "The rows of a new outbox are not sent, but get a gap.",
        }
        super::bad_rows_are_skipped {
            wal: runs Wal::with_role(Publication::ExtendedByConnector, Role::Owner),
            binlog: runs Binlog::shared(Topic),
            change_tables: cannot "The rows of a new outbox are not sent, but get a gap.",
        }
        super::broker_is_away_during_a_migration {
            wal: runs Wal::with_role(Publication::ExtendedByConnector, Role::Owner),
            binlog: runs Binlog::shared(Table),
            change_tables: cannot "The rows of a new outbox are not sent, but get a gap.",
        }
    }

    async fn order_is_kept(source: Box<dyn Source>) {
        super::order_is_kept(source, Occasion::NewOutbox).await;
    }

    async fn bad_rows_are_skipped(source: Box<dyn Source>) {
        super::bad_rows_are_skipped(source, Occasion::NewOutbox).await;
    }

    async fn broker_is_away_during_a_migration(source: Box<dyn Source>) {
        super::broker_is_away_during_a_migration(source, Occasion::NewOutbox).await;
    }
}

/// Without the router, each row has a key of its own, and its topic does not depend on a column.
async fn routed_wal(publication: Publication, role: Role) -> Wal {
    Wal::with_form(publication, role, Form::Routed).await
}

/// The reason why a connector sends existing rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    FirstStart,
    NewOutbox,
}

impl Occasion {
    /// Makes the next start send the rows that these tables have now.
    async fn arrange(self, deployment: &mut Deployment, tables: &[&str]) {
        if self == Self::FirstStart {
            return deployment.list(tables);
        }

        // The connector's position follows the rows, so the log does not supply their events.
        deployment.begin_delivery().await;
        deployment.stop().await;
        deployment.list(&[&[OUTBOX], tables].concat());
    }

    /// Checks that every event is delivered, and that no gap is open.
    async fn assert_delivered(self, deployment: &mut Deployment) {
        if self == Self::FirstStart || deployment.source.can_prove_repairs() {
            deployment.assert_delivered().await;
        } else {
            // It stays unverified whether rows were deleted before the outbox was listed.
            deployment.assert_delivered_without_page().await;
        }
    }
}

/// Neither the rows' places, nor their IDs, nor their latest transactions are in the order of the events.
async fn order_is_kept(source: Box<dyn Source>, occasion: Occasion) {
    let mut deployment = Deployment::new(source).await;
    deployment.create_outbox_with_uuids(FIRST).await;

    let cleaned_up = deployment.write(FIRST, 4, Rows::Kept).await;
    let oldest = deployment.write(FIRST, 2, Rows::Kept).await;
    deployment.write(FIRST, 2, Rows::Kept).await;
    deployment.delete_rows(&cleaned_up).await;
    deployment.source.reclaim_space(FIRST).await;
    deployment.write(FIRST, 3, Rows::Kept).await;
    deployment.update_rows(&oldest, "payload = payload").await;
    deployment.write(FIRST, 1, Rows::Kept).await;

    occasion.arrange(&mut deployment, &[FIRST]).await;
    deployment.start().await;
    deployment.write(FIRST, 1, Rows::Kept).await;

    match occasion {
        Occasion::FirstStart => deployment.assert_delivered().await,
        // The deleted rows may rightly have a gap.
        Occasion::NewOutbox => deployment.assert_arrived().await,
    }
}

/// One row is skipped through the running process, and one while none runs.
async fn bad_rows_are_skipped(source: Box<dyn Source>, occasion: Occasion) {
    let mut deployment = Deployment::new(source).await;
    deployment.allow_duplicates();
    deployment.create_outbox(FIRST).await;

    deployment.write(FIRST, 3, Rows::Kept).await;
    let first_bad = deployment.write_oversized(FIRST).await;
    let follower = deployment.write(FIRST, 1, Rows::Kept).await[0];
    let second_bad = deployment.write_oversized(FIRST).await;
    deployment.write(FIRST, 2, Rows::Kept).await;

    occasion.arrange(&mut deployment, &[FIRST]).await;
    deployment.relay.spawn();
    assert_blocked_by(&mut deployment, first_bad).await;
    assert_pending(&deployment, 5).await;

    let on_call = deployment.relay.on_call();
    let blocker = on_call
        .release(&first_bad.to_string(), &follower.to_string())
        .await;
    assert_eq!(blocker["table"], deployment.source.qualify(FIRST));
    deployment.give_up(&[first_bad]);

    let message = assert_blocked_by(&mut deployment, second_bad).await;
    assert_pending(&deployment, 3).await;
    deployment.write(FIRST, 1, Rows::Kept).await;

    deployment.kill().await;
    let (_, status) = status_without_http(&deployment.relay);
    assert!(status["pending_events"].as_u64() >= Some(3), "{status}");
    deployment.run_printed_fix(&message).await;
    deployment.give_up(&[second_bad]);

    // The rows are read from the beginning, so both skips must have been stored.
    deployment.start().await;
    deployment.write(FIRST, 1, Rows::Kept).await;
    occasion.assert_delivered(&mut deployment).await;
    deployment.assert_none_is_overtaken();

    let setup = &deployment.relay.setup;
    let output = setup.run_command("audit", &["--all", "--json"]);
    output.assert_exit(0, &[]);
    let audit: Value = serde_json::from_str(&output.stdout).expect("JSON");
    assert_eq!([&audit["discarded"], &audit["missing"]], [2, 0], "{audit}");

    let log = setup.combined_log();
    let is_total = |line: &&str| line.contains(" sent and ack") && !line.contains(" 0 rows");
    let mut totals = log.lines().filter(is_total);
    assert!(totals.all(|line| line.contains("and 2 skipped")), "{log}");
}

/// A higher limit, a correction, a deletion and a dead letter each release one row.
async fn bad_rows_are_released_without_a_skip(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.allow_duplicates();
    deployment.create_outbox(OUTBOX).await;

    let earliest = deployment.write(OUTBOX, 2, Rows::Kept).await[0];
    let oversized = deployment.write_oversized(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    let corrected = deployment.write_unroutable(OUTBOX).await;
    let deleted = deployment.write_unroutable(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    let dead = deployment.write_unroutable(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    deployment.relay.spawn();
    assert_blocked_by(&mut deployment, oversized).await;
    let copies = deployment.count_copies(earliest);

    // Only another attempt can notice the new limit, and it must not repeat the earlier rows.
    let orders = format!("{}.{ORDER}", deployment.source.name());
    let limit = (4 * MAX_MESSAGE_BYTES).to_string();
    topic::set_config(&deployment.kafka, &orders, "max.message.bytes", &limit).await;
    assert_blocked_by(&mut deployment, corrected).await;
    assert_eq!(deployment.count_copies(earliest), copies);

    // The snapshot has read these rows already, so the runbook asks for a restart.
    let correction = format!("aggregatetype = '{ORDER}'");
    deployment.update_rows(&[corrected], &correction).await;
    deployment.delete_rows(&[deleted]).await;
    deployment.stop().await;
    deployment.relay.spawn();
    assert_blocked_by(&mut deployment, dead).await;

    deployment.stop().await;
    deployment.set("outboxd.on.fatal", "exit");
    let (code, log) = deployment.relay.setup.run_until_exit();
    assert_eq!(code, 1, "{log}");
    deployment.source.wait_until_released().await;

    let dead_letters = format!("{}.dead", deployment.source.name());
    topic::create(&deployment.kafka, &dead_letters, 1).await;
    deployment.set("outboxd.poison.policy", "dead-letter");
    deployment.set("outboxd.poison.topic", &dead_letters);
    deployment.give_up(&[dead]);
    deployment.start().await;

    // The deleted row was never sent, which only a person can accept.
    let gaps = deployment.assert_gap_is_open().await;
    deployment.close_gaps(&gaps);
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
    deployment.assert_none_is_overtaken();

    let letters = topic::read_all(&deployment.kafka, &dead_letters);
    let ids = letters
        .iter()
        .filter_map(|letter| letter.header("__outboxd.error.event.id"));
    assert_eq!(Vec::from_iter(ids), [dead.to_string()]);
}

/// The broker leaves while the first table is sent, and before the second is reached.
async fn broker_is_away_during_a_migration(source: Box<dyn Source>, occasion: Occasion) {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let mut deployment = Deployment::with_broker(source, &kafka.address()).await;
    deployment.relay.setup.use_kafka_proxy(&proxy);
    deployment.allow_duplicates();
    deployment.set("max.queue.size", "1");
    deployment.set("max.batch.size", "1");
    deployment.set("producer.override.linger.ms", "0");
    deployment.set("outboxd.ready.max.unacknowledged.ms", "1000");

    deployment.create_outbox(FIRST).await;
    deployment.create_outbox(SECOND).await;
    let earliest = deployment.write(FIRST, 50, Rows::Kept).await[0];
    deployment.write(SECOND, 3, Rows::Kept).await;
    occasion.arrange(&mut deployment, &[FIRST, SECOND]).await;

    // At one row for each response, the first table would take ten seconds.
    proxy.set_fault(Fault::Delayed(Duration::from_millis(200)));
    deployment.relay.spawn();
    deployment.wait_for_event(earliest).await;
    proxy.set_fault(Fault::Cut);
    deployment.assert_waiting(&["broker_unavailable"]).await;

    let migrate_and_write = async {
        deployment.source.rewrite_table(SECOND).await;
        deployment.write(SECOND, 1, Rows::Kept).await;
        deployment.source.add_column(FIRST, "note").await;
        deployment.write(FIRST, 1, Rows::Kept).await;
    };
    let outcome = tokio::time::timeout(WAIT_TIMEOUT, migrate_and_write).await;
    outcome.expect("the application must not wait for the broker");

    proxy.set_fault(Fault::None);
    occasion.assert_delivered(&mut deployment).await;
    deployment.assert_none_is_overtaken();
}

/// Waits until a connector that keeps running has stopped at this row, and checks that exactly the
/// earlier events of its key have arrived. Returns the connector's message.
pub async fn assert_blocked_by(deployment: &mut Deployment, id: usize) -> String {
    let process = deployment.assert_waiting(&["event_rejected"]).await;
    assert!(process == Process::KeepsRunning, "outboxd has exited");

    let argument = format!("--id {id} ");
    let find_message = |verdict: &Verdict| {
        let mut problems = verdict.problems.iter();
        let problem = problems.find(|problem| problem.detail.contains(&argument))?;
        assert_eq!(
            [&problem.cause, &problem.severity],
            ["event_rejected", "page"]
        );
        (!verdict.is_ready).then(|| problem.detail.clone())
    };
    let description = format!("outboxd stops at event {id}");
    let message = deployment
        .relay
        .wait_until(&description, find_message)
        .await;

    let on_call = deployment.relay.on_call();
    on_call.wait_for_blocker(&id.to_string()).await;
    assert_eq!(deployment.read_missing().first(), Some(&id));
    deployment.assert_none_is_overtaken();
    message
}

async fn assert_pending(deployment: &Deployment, count: u64) {
    let relay = &deployment.relay;
    let address = relay.process().http_address().expect("outboxd listens");

    let mut shown = Value::Null;
    eventually(
        &format!("status counts {count} pending events"),
        async || {
            let (_, status) = run_status(relay, &["--json", "--http", &address]);
            if status["pending_events"] != shown {
                shown = status["pending_events"].clone();
                println!("pending events: {shown}");
            }
            (shown == count).then_some(())
        },
    )
    .await;
}
