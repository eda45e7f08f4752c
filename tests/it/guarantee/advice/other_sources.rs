//! Advice about MySQL's binlog, SQL Server's change tables, and the topics that store state.

use super::Step;
use crate::guarantee::deployment::{Deployment, OUTBOX, Rows, find_between};
use crate::guarantee::source::PositionStore::{Table, Topic};
use crate::guarantee::source::{Binlog, ChangeTables, Publication, Source, Wal};
use crate::support::missing_events::run_as_printed;
use crate::support::outboxd::Setup;
use crate::support::topic;
use crate::support::worker::{WorkerSetup, registrable};

/// The user name by which outboxd recognises Event Hubs. The broker of these tests asks for no login.
const EVENT_HUBS_USER: &str = "$ConnectionString";

cells! {
    super::position_leaves_an_uncompacted_event_hub {
        wal: cannot "The slot is the position.",
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Topic),
    }
    super::missing_privilege_is_granted {
        wal: cannot "The WAL's own advice covers this.",
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Table),
    }
    super::trial_consumes_nothing {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Table),
        change_tables: runs ChangeTables::new(Table),
    }
}

/// Returns the step that runs the script of the `setup` command in a message.
fn setup_script(message: &str) -> Step {
    let arguments = find_between(message, "`outboxd setup ", "`").expect(message);
    let output = run_as_printed(&format!("setup {arguments}"));
    output.assert_exit(0, &[]);
    Step::Sql(output.stdout)
}

/// Returns a running deployment whose `option` names an event hub that deletes old records.
async fn with_uncompacted_hub(mut deployment: Deployment, option: &str) -> Deployment {
    // A first start would search a topic that has "offset" in its name.
    let hub = format!("{}.positions", deployment.source.name());
    topic::create(&deployment.kafka, &hub, 1).await;

    deployment.set(option, &hub);
    deployment.set("producer.override.sasl.username", EVENT_HUBS_USER);
    deployment.set("snapshot.mode", "no_data");
    deployment.begin_delivery().await;
    deployment
}

async fn create_advised_hub(kafka: &str, advice: &str) {
    let name = find_between(advice, "create event hub ", " ").expect(advice);
    topic::create_with_config(kafka, name, 1, &[("cleanup.policy", "compact")]).await;
}

fn check(setup: &Setup) -> String {
    setup.run_command("check", &[]).stdout
}

async fn position_leaves_an_uncompacted_event_hub(source: Box<dyn Source>) {
    let deployment = Deployment::new(source).await;
    let mut deployment = with_uncompacted_hub(deployment, "offset.storage.topic").await;
    let advice = check(&deployment.relay.setup).replace("SCHEMA.", &deployment.source.qualify(""));

    deployment
        .follow([Step::setting(&advice, "outboxd.position.table")])
        .await;
    deployment.relay.setup.write_connector_file();
    deployment
        .follow([setup_script(&advice), Step::Stop, Step::Start])
        .await;

    deployment.assert_unharmed().await;
    assert!(!check(&deployment.relay.setup).contains("cleanup policy"));
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_once_moves_to_a_compacted_event_hub() {
    let source = Wal::new(Publication::OfOutboxes).await;
    let mut deployment = Deployment::new(Box::new(source)).await;
    deployment.require_exactly_once();
    let mut deployment = with_uncompacted_hub(deployment, "offsets.storage.topic").await;
    let advice = check(&deployment.relay.setup);

    create_advised_hub(&deployment.kafka, &advice).await;
    let setting = Step::setting(&advice, "offsets.storage.topic");
    deployment.follow([Step::Stop, setting, Step::Start]).await;

    deployment.assert_unharmed().await;
    assert!(!check(&deployment.relay.setup).contains("cleanup policy"));
}

#[tokio::test(flavor = "multi_thread")]
async fn connectors_move_to_a_compacted_event_hub() {
    let source = ChangeTables::new(Topic).await;
    let mut deployment = Deployment::delivering(Box::new(source)).await;
    deployment.stop().await;
    deployment.set("snapshot.mode", "no_data");
    let connector = registrable(&deployment.relay.setup);

    let mut setup = WorkerSetup::in_group(&deployment.kafka, deployment.source.name());
    setup.set("CONNECT_SASL_USERNAME", EVENT_HUBS_USER);
    topic::create(
        &deployment.kafka,
        &setup.environment["CONFIG_STORAGE_TOPIC"],
        1,
    )
    .await;
    setup.store("test", &connector);
    let mut worker = setup.start().await;
    let (_, refusal) = worker.api.register("other", &connector).await;
    let advice = refusal.to_string();

    let saved = worker
        .api
        .get(find_between(&advice, "save GET ", ",").expect(&advice))
        .await;
    create_advised_hub(&deployment.kafka, &advice).await;
    assert_eq!(worker.process.stop().await, 0);
    deployment.write(OUTBOX, 1, Rows::Deleted).await;

    let hub = find_between(&advice, "config.storage.topic=", ",").expect(&advice);
    setup.set("CONFIG_STORAGE_TOPIC", hub);
    let mut worker = setup.start().await;
    let last = deployment.write(OUTBOX, 1, Rows::Deleted).await[0];

    let mut config = saved["test"]["info"]["config"].as_object().unwrap().clone();
    config["database.password"] = connector["database.password"].clone();
    assert_eq!(worker.api.register("test", &config).await.0, 201);
    let events = format!("{}.order", deployment.source.name());
    topic::read_until(&deployment.kafka, &events, |records| records.len() >= last);

    assert_eq!(worker.process.stop().await, 0);
    deployment.follow([Step::Start]).await;
    deployment.assert_unharmed().await;
}

async fn missing_privilege_is_granted(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    deployment.stop().await;
    deployment.source.revoke_privilege(OUTBOX).await;

    let fixes = deployment
        .relay
        .setup
        .run_command("check", &[])
        .suggested_sql();
    // Any other fix would change a server that tests share.
    let grants = fixes.lines().filter(|line| line.starts_with("GRANT"));
    deployment
        .follow(grants.flat_map(Step::script).chain([Step::Start]))
        .await;
    deployment.assert_unharmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_settings_are_corrected() {
    let source = Binlog::dedicated(Table).await;
    let mut deployment = Deployment::delivering(Box::new(source)).await;
    deployment.stop().await;
    let settings = "SET GLOBAL binlog_format = MIXED, GLOBAL binlog_row_image = MINIMAL, \
                    GLOBAL binlog_expire_logs_seconds = 3600, GLOBAL sync_binlog = 0";
    deployment.source.execute(settings).await;

    let output = deployment.relay.setup.run_command("check", &[]);
    output.assert_exit(
        3,
        &[
            "PERSIST binlog_format",
            "PERSIST binlog_row_image",
            "PERSIST binlog_expire",
            "PERSIST sync_binlog",
        ],
    );
    let steps = Step::script(&output.suggested_sql());
    deployment
        .follow(steps.into_iter().chain([Step::Start]))
        .await;

    deployment.assert_unharmed().await;
    assert!(!check(&deployment.relay.setup).contains("SET PERSIST"));
}

#[tokio::test(flavor = "multi_thread")]
async fn capture_is_enabled_without_limiting_the_applications_inserts() {
    let source = ChangeTables::new(Table).await;
    let mut deployment = Deployment::new(Box::new(source)).await;
    deployment.source.create_table(OUTBOX).await;

    let script = setup_script(&check(&deployment.relay.setup));
    let text = format!("{script:?}");
    let (before_capture, _) = text.split_once("sp_cdc_enable_table").expect(&text);
    assert!(before_capture.contains("max text repl size"), "{text}");

    // No log has the events from before the capture.
    deployment.follow_while_writing(&[], [script]).await;
    deployment.follow([Step::Start]).await;
    deployment.assert_unharmed().await;
}

async fn trial_consumes_nothing(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    deployment.stop().await;

    let output = deployment
        .relay
        .setup
        .run_command("check", &["--set", "outboxd.sink.type=stdout"]);
    output.assert_exit(0, &["consumes events"]);
    deployment
        .follow([Step::command(&output.stdout, "peek"), Step::Start])
        .await;
    deployment.assert_unharmed().await;
}
