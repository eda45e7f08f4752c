//! In each ordinary state of each source, `status`, the page, the alerts and the dashboard agree.
//!
//! A slow broker is imitated by a producer that has one record in flight, and lingers before it sends it.

pub(super) mod surfaces;

use async_trait::async_trait;

use self::surfaces::{Expected, assert_shown, run_status, status_without_http};
use super::deployment::{Deployment, OUTBOX, Rows};
use super::form::Form;
use super::polled::deployment::{Columns, Deployment as PolledDeployment};
use super::polled::source::{self as polled_source, Cosmos, MySql, Postgres, SqlServer};
use super::relay::{Relay, Verdict};
use super::source::PositionStore::{Table, Topic};
use super::source::{Binlog, ChangeTables, Publication, Source, Wal};
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::{eventually, free_port};

/// The delay in seconds from which events are late in these tests.
const LATE_AFTER: &str = "3";
/// The number of events in a backlog. The slow producer needs a second for each.
const BACKLOG: usize = 100;
const SLOW_PRODUCER: [(&str, &str); 2] = [
    ("max.queue.size", "1"),
    ("producer.override.linger.ms", "1000"),
];

cells! {
    super::log_is_stopped_late_and_idle {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Table),
    }
    super::snapshot_is_not_late {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: cannot "The connector takes no snapshot. It starts from the oldest change.",
    }
}

mod table_is_stopped_late_and_idle {
    use super::*;

    async fn run(source: impl polled_source::Source + 'static, created: &str) {
        let mut deployment = PolledDeployment::new(Box::new(source), Columns::Detected).await;
        deployment.allow_duplicates();
        deployment.set("outboxd.poll.column.created", created);
        deployment.source.grant(&mut deployment.relay.setup).await;
        visit_states(&mut deployment, "rows_late", "OutboxdRowsWait").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn postgres() {
        run(Postgres::new().await, "created_at").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn mysql() {
        run(MySql::new().await, "created_at").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn sqlserver() {
        run(SqlServer::new().await, "created_at").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn cosmos() {
        run(Cosmos::new().await, "_ts").await;
    }
}

/// The steps that logs and polled tables share.
#[async_trait(?Send)]
trait Steps {
    fn relay(&mut self) -> &mut Relay;
    async fn commit(&mut self, count: usize);
    fn new_setup(&self) -> Setup;
    async fn shut_down(&mut self);
    async fn wait_for_events(&mut self);
}

#[async_trait(?Send)]
impl Steps for Deployment {
    fn relay(&mut self) -> &mut Relay {
        &mut self.relay
    }

    async fn commit(&mut self, count: usize) {
        // A delete that is sent would be counted too.
        let rows = match self.source.form() {
            Form::Routed => Rows::Deleted,
            Form::Envelope => Rows::Kept,
        };
        self.write(OUTBOX, count, rows).await;
    }

    fn new_setup(&self) -> Setup {
        self.source.connector()
    }

    async fn shut_down(&mut self) {
        self.stop().await;
    }

    async fn wait_for_events(&mut self) {
        self.assert_delivered().await;
    }
}

#[async_trait(?Send)]
impl Steps for PolledDeployment {
    fn relay(&mut self) -> &mut Relay {
        &mut self.relay
    }

    async fn commit(&mut self, count: usize) {
        for _ in 0..count {
            self.write("key").await;
        }
    }

    fn new_setup(&self) -> Setup {
        self.source.connector()
    }

    async fn shut_down(&mut self) {
        self.relay.stop().await;
    }

    async fn wait_for_events(&mut self) {
        self.assert_arrived().await;
    }
}

fn shorten_limit(relay: &mut Relay) {
    let limit = ("OUTBOXD_TEST_LATE_AFTER".to_owned(), LATE_AFTER.to_owned());
    relay.setup.environment.push(limit);
}

/// Starts a process on a port that is in its file, so that `status` finds it by itself.
fn spawn(relay: &mut Relay, options: &[(&str, &str)]) {
    relay
        .setup
        .set("outboxd.http.port", &free_port().to_string());
    let file = relay.setup.connector.clone();
    for (option, value) in options {
        relay.setup.set(option, value);
    }
    relay.spawn();
    relay.setup.connector = file;
}

async fn log_is_stopped_late_and_idle(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.create_outbox(OUTBOX).await;
    visit_states(&mut deployment, "events_late", "OutboxdEventsLate").await;
}

async fn visit_states(steps: &mut dyn Steps, cause: &'static str, alert: &'static str) {
    spawn(steps.relay(), &[]);
    let relay = steps.relay();
    relay
        .wait_until("outboxd is ready", |verdict| verdict.is_ready.then_some(()))
        .await;
    steps.commit(1).await;
    steps.wait_for_events().await;
    // A consumer can have the event before outboxd counts it, and its time is recorded last.
    let process = steps.relay().on_call().outboxd;
    eventually("the acknowledgement is recorded", async || {
        process.overview().await["seconds_since_last_event"].as_f64()
    })
    .await;
    let healthy = assert_shown("healthy", steps.relay(), Expected::HEALTHY).await;
    assert_eq!(healthy["events"], 1);
    assert!(healthy["seconds_since_last_event"].is_number());

    // A short rollout is neither late nor green.
    steps.shut_down().await;
    steps.commit(1).await;
    let (code, status) = status_without_http(steps.relay());
    assert_eq!(code, 0, "{status}");
    assert_eq!(status["verdict"]["severity"], "unknown", "{status}");

    steps.commit(BACKLOG).await;
    shorten_limit(steps.relay());
    let stopped = eventually("status fails without a reader", async || {
        let (code, status) = status_without_http(steps.relay());
        (code == 1).then_some(status)
    })
    .await;
    println!("stopped: {} {}", stopped["verdict"], stopped["progress"]);
    assert_eq!(stopped["verdict"]["cause"], cause);
    assert_eq!(stopped["pending_events"], BACKLOG + 1);

    spawn(steps.relay(), &SLOW_PRODUCER);
    let process = steps.relay().on_call().outboxd;
    process.wait_for_log(" late. ").await;
    assert_shown("late", steps.relay(), Expected::late(cause, alert)).await;
    assert_late_at_a_standby(steps, cause).await;

    eventually("the backlog grows", async || {
        steps.commit(1).await;
        let problem = steps.relay().on_call().outboxd.find_problem(cause).await?;
        problem.contains("The backlog is growing").then_some(())
    })
    .await;

    // The last event that this process delivers is late.
    steps.shut_down().await;
    spawn(steps.relay(), &[]);
    steps.wait_for_events().await;
    assert_shown("idle", steps.relay(), Expected::HEALTHY).await;
}

/// A standby knows nothing of the delay, so `status` must find it in the database.
async fn assert_late_at_a_standby(steps: &mut dyn Steps, cause: &str) {
    let mut standby = Relay::new(steps.new_setup());
    let active = &steps.relay().setup;
    standby.setup.connector.clone_from(&active.connector);
    standby.setup.environment.clone_from(&active.environment);
    spawn(&mut standby, &[]);
    let stands_by = |verdict: &Verdict| verdict.has_cause(&["standby"]).then_some(());
    standby.wait_until("it stands by", stands_by).await;

    for (code, status) in [
        run_status(&standby, &["--json"]),
        status_without_http(&standby),
    ] {
        assert_eq!(code, 1, "{status}");
        assert_eq!(status["verdict"]["cause"], cause, "{status}");
    }
    standby.kill();
}

async fn snapshot_is_not_late(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.allow_duplicates();
    deployment.set("outboxd.shutdown.timeout.ms", "500");
    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, BACKLOG, Rows::Kept).await;
    shorten_limit(&mut deployment.relay);

    // Five rows take longer than the limit, and a new event waits for them.
    spawn(&mut deployment.relay, &SLOW_PRODUCER);
    let sent = wait_for_deliveries(&deployment.relay, 1).await;
    deployment.commit(1).await;
    wait_for_deliveries(&deployment.relay, sent + 5).await;
    assert_shown("snapshot", &deployment.relay, Expected::SNAPSHOT).await;
    let (code, status) = status_without_http(&deployment.relay);
    assert_eq!(code, 0, "{status}");

    deployment.stop().await;
    let interrupted = eventually("status fails for the interrupted snapshot", async || {
        let (code, status) = status_without_http(&deployment.relay);
        (code == 1).then_some(status)
    })
    .await;
    assert!(!interrupted.to_string().contains("pg_drop"));

    spawn(&mut deployment.relay, &[]);
    deployment.assert_delivered().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_does_not_hide_an_unavailable_broker() {
    let mut deployment = Deployment::new(Box::new(Wal::new(Publication::OfOutboxes).await)).await;
    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    let broker = Proxy::with_target(&deployment.kafka, Framing::Kafka).await;
    broker.set_fault(Fault::Cut);
    deployment.relay.setup.use_kafka_proxy(&broker);
    spawn(&mut deployment.relay, &[]);
    deployment.assert_waiting(&["broker_unavailable"]).await;

    let status = deployment.relay.setup.run_command("status", &[]);
    status.assert_exit(1, &["page: broker_unavailable", "delivering      no"]);
    assert!(!status.stdout.contains("pg_drop"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_row_is_late_only_after_its_due_time() {
    let mut deployment =
        PolledDeployment::new(Box::new(Postgres::new().await), Columns::Mapped).await;
    deployment
        .source
        .execute("ALTER TABLE outbox ADD available_at timestamptz")
        .await;
    deployment.set("table.include.list", "public.outbox");
    deployment.set("outboxd.poll.due", "available_at <= now()");
    deployment.commit(1).await;

    for (due, code) in [
        ("now() + '1 h'", 0),
        ("now()", 0),
        ("now() - interval '61 s'", 1),
        ("'-infinity'", 1),
    ] {
        let sql = format!("UPDATE outbox SET created_at = 'yesterday', available_at = {due}");
        deployment.source.execute(&sql).await;

        let (exit, status) = status_without_http(&deployment.relay);
        assert_eq!(exit, code, "{due}: {status}");
        assert_eq!(status["progress"]["late"], code == 1, "{due}");
    }

    // The first row has just become due, and must not hide the late one after it.
    deployment.commit(1).await;
    for sql in [
        "UPDATE outbox SET available_at = now() WHERE available_at IS NOT NULL",
        "UPDATE outbox SET created_at = now() - interval '1 h', available_at = now() - interval '1 h'
         WHERE available_at IS NULL",
    ] {
        deployment.source.execute(sql).await;
    }

    let (_, status) = status_without_http(&deployment.relay);
    assert_eq!(status["progress"]["late"], true, "{status}");
}

async fn wait_for_deliveries(relay: &Relay, count: u64) -> u64 {
    eventually("events are delivered", async || {
        let page = relay.on_call().outboxd.overview().await;
        page["events"].as_u64().filter(|events| *events >= count)
    })
    .await
}
