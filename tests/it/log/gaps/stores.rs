//! A role that does not own the publication keeps its state elsewhere (rule R7).
//!
//! The application deletes its rows at once, so only the stored state can reveal a loss.

use rdkafka::producer::BaseRecord;
use serde_json::{Map, Value};

use super::fixture::{Fixture, Role, insert};
use crate::log::holding_slot::{holding_slot_of, insert_and_delete_sql, keys_until, slots};
use crate::support::database::OUTBOX_DDL;
use crate::support::missing_events::{
    open_gaps, run_as_printed, wait_for_open_gap, wait_until_gaps_close,
};
use crate::support::outboxd::{CommandOutput, Outboxd, Setup, warnings_and_errors};
use crate::support::proxy::{Fault, Proxy};
use crate::support::role::state_topic;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services};
use crate::support::{eventually, topic};

impl Fixture {
    async fn with_topic(services: Services) -> Self {
        let mut fixture = Self::create(services, OUTBOX_DDL, Role::Reader).await;
        fixture
            .setup
            .set("offset.storage.topic", &state_topic(&fixture.database));
        fixture
    }

    async fn with_topic_behind_proxy() -> (Self, DedicatedKafka, Proxy) {
        let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
        let mut fixture = Self::with_topic(Services::shared().with_kafka(&kafka)).await;
        fixture.setup.use_kafka_proxy(&proxy);
        (fixture, kafka, proxy)
    }

    async fn write_and_delete(&self, key: &str) {
        self.run_in_new_session(&insert_and_delete_sql("outbox", key))
            .await;
    }

    async fn stop(&self, mut outboxd: Outboxd) {
        assert_eq!(outboxd.stop().await, 0);
        self.database.wait_until_slot_is_free().await;
    }

    /// Stops the connector, drops its slot, and writes an event.
    async fn lose_event(&self, outboxd: Outboxd) {
        self.stop(outboxd).await;
        self.database
            .execute("SELECT pg_drop_replication_slot(current_database())")
            .await;
        self.write_and_delete("lost").await;
    }

    /// Asserts that a start waits for the command that replaces the slot, and runs that.
    fn refuse_and_resume(&self) {
        let (code, log) = self.setup.run_until_exit();
        assert!(code == 3 && log.contains("holds every event"), "{log}");
        self.setup
            .run_command("setup", &["--apply", "--resume"])
            .assert_exit(0, &[]);
    }

    /// Makes the stopped connector miss an event, and returns the gap that its next start opens.
    async fn open_gap(&self) -> String {
        self.write_and_delete("lost").await;
        self.advance_slot().await;

        let outboxd = self.setup.start().await;
        let id = wait_for_open_gap(&outboxd, "unknown").await.id;
        self.stop(outboxd).await;
        id
    }

    /// Runs the command that `check` prints for a connector without a store.
    fn create_state_publication(&self) {
        let check = self.setup.run_command("check", &[]);
        check.assert_exit(0, &["Gaps are not stored"]);
        let (_, advice) = check.stdout.split_once("Gaps are not stored").unwrap();
        let command = advice.split('`').nth(1).expect(advice);

        let port = self.database.services.pg_port;
        let admin = format!("postgres:postgres@localhost:{port}");
        let command = command.replace("ADMIN@HOST:PORT", &admin);
        run_as_printed(command.trim_start_matches("outboxd ")).assert_exit(0, &["done: a store"]);
    }

    async fn give_publication_to(&self, role: &str) {
        let sql = format!("ALTER PUBLICATION {} OWNER TO {role}", self.database.name);
        self.database.execute(&sql).await;
    }

    fn list_gaps(&self) -> CommandOutput {
        self.setup.run_subcommand(&["gaps", "list"], &[])
    }

    fn close_gap(&self, id: &str) {
        let arguments = ["--gap", id, "--reason", "accepted"];
        self.setup
            .run_subcommand(&["gaps", "close"], &arguments)
            .assert_exit(0, &[]);
    }

    /// Starts the connector, and asserts whether it has this gap.
    async fn assert_start_has_gap(&self, id: &str, is_open: bool) {
        let outboxd = self.setup.start().await;
        let gaps = open_gaps(&outboxd).await;
        assert_eq!(gaps.iter().any(|gap| gap.id == id), is_open, "{gaps:?}");
        self.stop(outboxd).await;
    }

    /// Asserts that a loss is reported, survives a rollout, and ends when an operator accepts it.
    async fn assert_gap_lasts_until_closed(&self) {
        let mut first = self.setup.start().await;
        let gap = wait_for_open_gap(&first, "unknown").await;
        self.list_gaps().assert_exit(1, &[&gap.id]);

        let second = self.start_standby().await;
        assert_eq!(first.stop().await, 0);
        self.deliver("after").await;
        assert_eq!(wait_for_open_gap(&second, "unknown").await.id, gap.id);

        self.close_gap(&gap.id);
        wait_until_gaps_close(&second).await;
        self.setup
            .run_command("status", &[])
            .assert_exit(0, &["open gaps       0"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_reveals_a_slot_that_was_dropped_during_a_stop() {
    let fixture = Fixture::with_topic(Services::shared()).await;
    fixture.lose_event(fixture.setup.start().await).await;

    fixture.list_gaps().assert_exit(1, &["will open a gap"]);
    fixture.refuse_and_resume();
    fixture.assert_gap_lasts_until_closed().await;

    // Kafka Connect requires a name and a partition, and objects without nested values.
    for record in topic::read_all(fixture.kafka(), &state_topic(&fixture.database)) {
        let (name, partition): (String, Map<String, Value>) =
            serde_json::from_str(&record.key_text()).unwrap();
        let value: Map<String, Value> = serde_json::from_str(&record.value_text()).unwrap();
        let names = ["state", "amendment"]
            .map(|kind| format!("outboxd {kind} of {}", fixture.database.name));
        assert!(names.contains(&name), "{name}");
        assert_eq!(
            Vec::from_iter(partition.keys()),
            ["server", "system", "database"]
        );
        assert!(
            value
                .values()
                .all(|field| field.is_string() || field.is_number())
        );
    }
}

/// The topic then has a final position that is ahead of the slot, on the same timeline.
#[tokio::test(flavor = "multi_thread")]
async fn event_after_a_restore_of_the_files_is_delivered() {
    let postgres = DedicatedPostgres::start();
    let mut fixture = Fixture::with_topic(Services::shared().with_postgres(&postgres)).await;
    fixture.stop(fixture.setup.start().await).await;
    let copy = postgres.copy_files();
    fixture.database.reconnect().await;

    let outboxd = fixture.setup.start().await;
    for _ in 0..20 {
        fixture.write_and_delete("old").await;
    }
    fixture.deliver("last").await;
    fixture.stop(outboxd).await;

    postgres.restore_files(&copy);
    fixture.database.reconnect().await;
    fixture.write_and_delete("new").await;
    let outboxd = fixture.setup.start().await;
    fixture.write_and_delete("next").await;

    let keys = keys_until(&fixture.database, "next").await;
    assert_eq!(keys[keys.len() - 2..], ["new", "next"]);
    assert!(open_gaps(&outboxd).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn connector_without_a_store_is_healthy_and_the_advice_gives_it_one() {
    let fixture = Fixture::create(Services::shared(), OUTBOX_DDL, Role::Reader).await;
    let outboxd = fixture.setup.start().await;
    outboxd.wait_for_log("Gaps are not stored").await;
    assert_eq!(outboxd.find_problem("state_not_stored").await, None);
    fixture
        .setup
        .run_command("status", &[])
        .assert_exit(0, &["gaps are not stored"]);

    fixture.create_state_publication();
    let checkpoint =
        "SELECT max(description) FROM pg_description WHERE description LIKE '%outboxd gaps of%'";
    eventually("the state is stored", async || {
        fixture.database.query_text(checkpoint).await
    })
    .await;

    fixture.lose_event(outboxd).await;
    fixture.create_slot().await;
    fixture.assert_gap_lasts_until_closed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_gap_moves_with_ownership_and_settings() {
    let mut fixture = Fixture::create(Services::shared(), OUTBOX_DDL, Role::Reader).await;
    let name = fixture.database.name.clone();
    fixture
        .setup
        .set("offset.storage.topic", &format!("{name}-offsets-1"));
    fixture.lose_event(fixture.setup.start().await).await;
    fixture.refuse_and_resume();
    let outboxd = fixture.setup.start().await;
    let id = wait_for_open_gap(&outboxd, "unknown").await.id;
    fixture.stop(outboxd).await;

    for (key, value) in [
        ("topic.prefix", "renamed"),
        ("offset.storage.topic", &state_topic(&fixture.database)),
    ] {
        fixture.setup.set(key, value);
        fixture.assert_start_has_gap(&id, true).await;
    }

    let outboxd = fixture.setup.start().await;
    fixture.give_publication_to(&name).await;
    let comment =
        format!("SELECT max(description) FROM pg_description WHERE description LIKE '%:{id},%'");
    eventually("the gap is in the comment", async || {
        fixture.database.query_text(&comment).await
    })
    .await;
    fixture.stop(outboxd).await;

    fixture.setup.connector.remove("offset.storage.topic");
    fixture.give_publication_to("postgres").await;
    fixture.create_state_publication();
    fixture.assert_start_has_gap(&id, true).await;

    // The former stores still list it.
    fixture.close_gap(&id);
    fixture.give_publication_to(&name).await;
    fixture.assert_start_has_gap(&id, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn former_publication_overrides_the_gaps_in_a_former_topic() {
    let mut fixture = Fixture::with_topic(Services::shared()).await;
    let name = fixture.database.name.clone();
    let create = format!(
        "CREATE PUBLICATION new FOR TABLE outbox WITH (publish = 'insert'); ALTER PUBLICATION new OWNER TO {name}"
    );
    fixture.database.execute(&create).await;
    fixture.stop(fixture.setup.start().await).await;
    let closed = fixture.open_gap().await;

    fixture.give_publication_to(&name).await;
    fixture.assert_start_has_gap(&closed, true).await;
    fixture.close_gap(&closed);
    fixture.assert_start_has_gap(&closed, false).await;
    let open = fixture.open_gap().await;

    fixture.setup.set("publication.name", "new");
    fixture.assert_start_has_gap(&open, true).await;
    fixture.assert_start_has_gap(&closed, false).await;
}

/// The owner has read the topic while it was still empty.
#[tokio::test(flavor = "multi_thread")]
async fn outbox_that_another_role_has_left_out_gets_a_gap() {
    let schema = format!("{OUTBOX_DDL} CREATE TABLE second (LIKE outbox INCLUDING ALL);");
    let mut fixture = Fixture::create(Services::shared(), &schema, Role::Reader).await;
    let name = fixture.database.name.clone();
    let offsets = state_topic(&fixture.database);
    let publish = format!("ALTER PUBLICATION {name} ADD TABLE second");
    fixture.database.execute(&publish).await;

    let mut as_owner = Setup::new(&fixture.database);
    as_owner.set("table.include.list", "public.outbox,public.second");
    as_owner.set("offset.storage.topic", &offsets);
    let owner = as_owner.start().await;
    owner.freeze().await;
    let disconnect = "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = current_database()";
    fixture.database.execute(disconnect).await;
    fixture.database.wait_until_slot_is_free().await;

    fixture.setup.set("offset.storage.topic", &offsets);
    let other = fixture.setup.start().await;
    let lost = insert("lost", 1).replace("INTO outbox", "INTO second");
    fixture.run_in_new_session(&lost).await;
    fixture.deliver("next").await;
    fixture.stop(other).await;

    owner.signal("CONT");
    let gap = eventually("the topic's state has opened a gap", async || {
        let mut gaps = open_gaps(&owner).await.into_iter();
        gaps.find(|gap| gap.description.contains("was not listed") && gap.state != "checking")
    })
    .await;

    // Without a start, the gap cannot tell the row from one that `snapshot.mode=no_data` has left out.
    let arguments = ["--gap", &gap.id, "--send", "--send-unknown"];
    as_owner.run_command("audit", &arguments);
    assert_eq!(
        keys_until(&fixture.database, "lost-1").await,
        ["next-1", "lost-1"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_keeps_the_slot_of_a_stopped_connector_until_it_is_taken_over() {
    let mut fixture = Fixture::with_topic(Services::shared()).await;
    fixture.stop(fixture.setup.start().await).await;

    let setup = &mut fixture.setup;
    setup
        .arguments
        .extend(["--set", "name=billing"].map(str::to_owned));
    setup.set("topic.prefix", "billing");
    setup.set("transforms.outbox.route.topic.replacement", "billing");
    setup
        .run_command("check", &[])
        .assert_exit(3, &["according to topic"]);

    setup
        .run_command("setup", &["--apply", "--take-over"])
        .assert_exit(0, &[]);
    setup.run_command("check", &[]).assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unavailable_topic_delays_neither_a_stop_nor_a_new_position() {
    let (fixture, _kafka, proxy) = Fixture::with_topic_behind_proxy().await;
    let outboxd = fixture.setup.start().await;
    proxy.set_fault(Fault::Cut);
    fixture.lose_event(outboxd).await;

    let mut outboxd = fixture.setup.spawn();
    outboxd.wait_for_cause("broker_unavailable").await;
    let holding_slot = holding_slot_of(&fixture.database, &fixture.database.name).await;
    assert_eq!(slots(&fixture.database).await, Some(holding_slot));
    fixture.write_and_delete("held").await;

    proxy.set_fault(Fault::None);
    assert_eq!(outboxd.wait_for_exit().await, 3);
    fixture.refuse_and_resume();
    let outboxd = fixture.setup.start().await;
    assert_eq!(keys_until(&fixture.database, "held").await, ["held"]);
    wait_for_open_gap(&outboxd, "unknown").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unavailable_topic_does_not_turn_a_new_slot_name_into_a_first_start() {
    let (mut fixture, _kafka, proxy) = Fixture::with_topic_behind_proxy().await;
    fixture.stop(fixture.setup.start().await).await;
    fixture.write_and_delete("waiting").await;

    proxy.set_fault(Fault::Cut);
    fixture
        .setup
        .set("slot.name", &format!("{}_new", fixture.database.name));
    let outboxd = fixture.setup.spawn();
    outboxd.wait_for_cause("broker_unavailable").await;
    fixture.write_and_delete("held").await;

    proxy.set_fault(Fault::None);
    assert_eq!(
        keys_until(&fixture.database, "held").await,
        ["waiting", "held"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn holding_slot_that_is_replaced_while_the_topic_is_unavailable_opens_a_gap() {
    let (mut fixture, _kafka, proxy) = Fixture::with_topic_behind_proxy().await;
    let database = &fixture.database;
    database.execute("INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'large', 'T', to_jsonb(repeat('x', 3000000)))").await;
    fixture.setup.set("snapshot.mode", "initial");
    fixture.setup.set("outboxd.on.fatal", "exit");
    let (_, log) = fixture.setup.run_until_exit();
    let holding_slot = holding_slot_of(database, &database.name).await;
    assert_eq!(slots(database).await.as_ref(), Some(&holding_slot), "{log}");

    database
        .execute(&format!(
            "DELETE FROM outbox; SELECT pg_drop_replication_slot('{holding_slot}')"
        ))
        .await;
    fixture.write_and_delete("lost").await;
    proxy.set_fault(Fault::Cut);
    let outboxd = fixture.setup.spawn();
    outboxd.wait_for_cause("broker_unavailable").await;

    proxy.set_fault(Fault::None);
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert!(gap.description.contains("disappeared"), "{gap:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_topic_stops_no_delivery_and_is_never_taken_for_empty() {
    assert_gap_opens_after_a_denial(async |fixture, outboxd| {
        fixture.lose_event(outboxd).await;
        let recreate = "SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')";
        fixture.database.execute(recreate).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_topic_hides_no_change_to_the_publication() {
    assert_gap_opens_after_a_denial(async |fixture, outboxd| {
        fixture.stop(outboxd).await;
        let database = &fixture.database;
        let alter = format!("ALTER PUBLICATION {}", database.name);

        database
            .execute(&format!("{alter} DROP TABLE outbox"))
            .await;
        fixture.write_and_delete("lost").await;
        database.execute(&format!("{alter} ADD TABLE outbox")).await;
    })
    .await;
}

/// Starts a broker on which only the topics with an ACL are restricted.
fn start_kafka_with_acls() -> DedicatedKafka {
    DedicatedKafka::start_with(&[
        "--prop",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--prop",
        "allow.everyone.if.no.acl.found=true",
    ])
}

fn allow(kafka: &DedicatedKafka, user: &str, operation: &str, topic: &str) {
    kafka.run_tool(
        "acls",
        &[
            "--add",
            "--allow-principal",
            user,
            "--operation",
            operation,
            "--topic",
            topic,
        ],
    );
}

/// Lets `lose` stop the connector, whose next start is denied the topic for a while.
async fn assert_gap_opens_after_a_denial(lose: impl AsyncFnOnce(&Fixture, Outboxd)) {
    let kafka = start_kafka_with_acls();
    let fixture = Fixture::with_topic(Services::shared().with_kafka(&kafka)).await;
    let name = state_topic(&fixture.database);
    lose(&fixture, fixture.setup.start().await).await;
    // Tests shorten the audit's wait for the statistics, but not the server's delay.
    fixture.wait_for_counter("n_tup_del", 1).await;

    allow(&kafka, "User:connect", "All", &name);
    eventually("the denial has taken effect", async || {
        fixture
            .list_gaps()
            .stderr
            .contains("not stored")
            .then_some(())
    })
    .await;

    let outboxd = fixture.setup.start().await;
    fixture.deliver("denied").await;
    outboxd
        .wait_for_problem("state_not_stored", "not authorised")
        .await;

    allow(&kafka, "User:*", "All", &name);
    wait_for_open_gap(&outboxd, "unknown").await;
    eventually("the warning has ended", async || {
        outboxd
            .find_problem("state_not_stored")
            .await
            .is_none()
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn former_topic_is_found_among_those_of_other_teams() {
    const OTHER_KEY: &str = r#"["billing",{"server":"billing"}]"#;
    let kafka = start_kafka_with_acls();
    let mut fixture = Fixture::with_topic(Services::shared().with_kafka(&kafka)).await;
    let address = &fixture.kafka().to_owned();

    for name in [
        "carbon-offset.orders",
        "carbon-offset.secrets",
        "billing-offsets",
    ] {
        topic::create(address, name, 1).await;
        topic::write(address, name, "first");
    }
    topic::set_config(address, "billing-offsets", "cleanup.policy", "compact").await;
    allow(&kafka, "User:*", "Describe", "carbon-offset.secrets");
    let _orders = topic::open_transaction(address, "carbon-offset.orders", "order-1");
    let _billing = topic::open_transaction(address, "billing-offsets", OTHER_KEY);

    fixture.setup.set("offset.storage.topic", "our-offsets");
    fixture.lose_event(fixture.setup.start().await).await;
    fixture.refuse_and_resume();
    let outboxd = fixture.setup.start().await;
    let id = wait_for_open_gap(&outboxd, "unknown").await.id;
    fixture.stop(outboxd).await;

    fixture.setup.set("offset.storage.topic", "new-offsets");
    fixture.assert_start_has_gap(&id, true).await;
    let warnings = warnings_and_errors(&fixture.setup.combined_log()).concat();
    assert!(!warnings.contains("carbon-offset"), "{warnings}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_topic_and_slot_name_together_lose_no_waiting_event() {
    let mut fixture = Fixture::with_topic(Services::shared()).await;
    let name = fixture.database.name.clone();
    let use_topic = |fixture: &mut Fixture, suffix: &str| {
        let topic = format!("{name}-offsets-{suffix}");
        fixture.setup.set("offset.storage.topic", &topic);
    };
    use_topic(&mut fixture, "old");
    fixture.stop(fixture.setup.start().await).await;
    fixture.write_and_delete("waiting").await;

    use_topic(&mut fixture, "new");
    fixture.setup.set("slot.name", &format!("{name}_new"));
    let _outboxd = fixture.setup.start().await;
    fixture.write_and_delete("later").await;
    assert_eq!(
        keys_until(&fixture.database, "later").await,
        ["waiting", "later"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn new_slot_and_publication_together_name_the_idle_slot() {
    let mut fixture = Fixture::with_topic(Services::shared()).await;
    fixture.stop(fixture.setup.start().await).await;

    let name = fixture.database.name.clone();
    fixture.setup.set("slot.name", &format!("{name}_new"));
    fixture.setup.set("publication.name", "new");
    fixture
        .setup
        .set("offset.storage.topic", &format!("{name}-other"));
    let check = fixture.setup.run_command("check", &["--json"]);
    assert!(check.stdout.contains("slot_abandoned"), "{check}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_name_and_prefix_after_a_crash_hide_no_lost_slot() {
    let mut fixture = Fixture::with_topic(Services::shared()).await;
    fixture.lose_event(fixture.setup.start().await).await;

    // A crash resets the server's statistics, whose time is in the record.
    let name = state_topic(&fixture.database);
    for record in topic::read_all(fixture.kafka(), &name) {
        let mut value: Value = serde_json::from_str(&record.value_text()).unwrap();
        value["connector"] = "former".into();
        value["since"] = 1.into();
        let (key, value) = (record.key_text(), value.to_string());
        let record = BaseRecord::to(&name).key(key.as_str());
        topic::write_record(fixture.kafka(), record.payload(value.as_str()));
    }

    fixture.setup.set("topic.prefix", "renamed");
    fixture.refuse_and_resume();
    wait_for_open_gap(&fixture.setup.start().await, "unknown").await;
}

/// A new slot inherits the other one's `catalog_xmin`, so the publication looks newer than the slot.
#[tokio::test(flavor = "multi_thread")]
async fn first_start_beside_an_older_slot_opens_no_gap() {
    for (has_topic, snapshot_mode) in [(true, "initial"), (false, "initial"), (false, "no_data")] {
        let mut fixture = Fixture::with_topic(Services::shared()).await;
        let name = &fixture.database.name;
        for sql in [
            format!("DROP PUBLICATION {name}"),
            format!("SELECT pg_create_logical_replication_slot('{name}_older', 'pgoutput')"),
            format!("CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert')"),
        ] {
            fixture.database.execute(&sql).await;
        }
        // Without a store or a snapshot, a used outbox would look like a lost slot.
        if snapshot_mode == "initial" {
            fixture.write_and_delete("earlier").await;
        }
        fixture.setup.set("snapshot.mode", snapshot_mode);
        if !has_topic {
            fixture.setup.connector.remove("offset.storage.topic");
        }

        let outboxd = fixture.setup.start().await;
        fixture.deliver("first").await;
        let gaps = open_gaps(&outboxd).await;
        assert!(gaps.is_empty(), "{has_topic} {snapshot_mode}: {gaps:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_may_be_a_clones_are_inherited_but_not_replaced() {
    for changed in ["name", "topic.prefix", "offset.storage.topic"] {
        let mut fixture = Fixture::with_topic(Services::shared()).await;
        let name = format!("{}-offsets", fixture.database.name);
        fixture.setup.set("offset.storage.topic", &name);
        fixture.stop(fixture.setup.start().await).await;

        // A former name before a failover leaves the same record. Its damaged list is a gap.
        let key = topic::read_all(fixture.kafka(), &name)[0].key_text();
        let state = format!("outboxd gaps of {}: ?", fixture.database.name);
        let value =
            serde_json::json!({"revision": 99, "connector": "clone", "since": 1, "state": state})
                .to_string();
        let record = BaseRecord::to(&name).key(key.as_str());
        topic::write_record(fixture.kafka(), record.payload(value.as_str()));

        fixture
            .setup
            .set(changed, &format!("{}-new", fixture.database.name));
        fixture.assert_start_has_gap("1", true).await;

        let records = topic::read_all(fixture.kafka(), &name);
        let latest = records.iter().rfind(|record| record.key_text() == key);
        assert_eq!(latest.unwrap().value_text(), value, "{changed}");
    }
}
