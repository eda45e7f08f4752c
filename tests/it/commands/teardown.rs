//! `outboxd teardown`: what it removes and keeps, when it refuses, and the first start after it.

use std::collections::BTreeSet;

use rdkafka::producer::BaseRecord;
use serde_json::json;

use crate::sqlserver::cdc::CdcFixture;
use crate::sqlserver_mock::USER;
use crate::support::cosmos::MockCosmos;
use crate::support::database::{TestDatabase, execute};
use crate::support::mysql::Outbox;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::role::Role;
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::worker::{WorkerSetup, registrable};
use crate::support::{eventually, free_port, topic};

const CATALOG_QUERY: &str = "
    SELECT concat_ws(' ', 'publication', pubname, obj_description(oid, 'pg_publication')) FROM pg_publication
    UNION ALL SELECT concat_ws(' ', 'slot', slot_name) FROM pg_replication_slots WHERE database = current_database()
    UNION ALL SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE NOT tgisinternal
    UNION ALL SELECT concat_ws(' ', 'function', proname) FROM pg_proc WHERE pronamespace = 'public'::regnamespace
    UNION ALL SELECT concat_ws(' ', 'column', relname, attname) FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
        WHERE relnamespace = 'public'::regnamespace";

async fn dump_catalog(database: &TestDatabase) -> BTreeSet<String> {
    let rows = database.client.query(CATALOG_QUERY, &[]).await.unwrap();
    rows.iter().map(|row| row.get(0)).collect()
}

fn admin_url(database: &TestDatabase) -> String {
    let port = database.services.pg_port;
    format!("postgres://postgres:postgres@localhost:{port}")
}

fn apply(setup: &Setup, flags: &[&str]) -> CommandOutput {
    setup.run_command("teardown", &[&["--apply"][..], flags].concat())
}

#[track_caller]
fn assert_refused(output: &CommandOutput, reason: &str) {
    output.assert_exit(3, &[]);
    assert!(output.stderr.contains(reason), "{output}");
}

/// Asserts that a teardown fails, names the slot first, and changes nothing. Returns its output.
pub async fn assert_slot_and_state_stay(setup: &Setup, database: &TestDatabase) -> CommandOutput {
    let before = dump_catalog(database).await;
    let output = apply(setup, &["--discard-pending"]);

    output.assert_exit(1, &[]);
    let first_line = format!("not removed: replication slot {}", database.name);
    assert!(output.stdout.starts_with(&first_line), "{output}");
    assert!(!output.stdout.contains("\nremoved: "), "{output}");
    assert!(!output.stdout.contains("DROP "), "{output}");
    assert_eq!(dump_catalog(database).await, before);
    output
}

fn wal_setup(database: &TestDatabase) -> Setup {
    let mut setup = Setup::new(database);
    // Other tests have offsets under the usual prefix.
    setup.set("topic.prefix", &database.name);
    setup
}

async fn deliver_one(setup: &Setup, database: &TestDatabase) {
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    database.wait_until_slot_is_free().await;
}

fn assert_no_gap(setup: &Setup) {
    let gaps = setup.run_subcommand(&["gaps", "list"], &[]);
    gaps.assert_exit(0, &["No gap is open"]);
}

async fn assert_database_is_as_before_setup(role: Role) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let mut setup = wal_setup(&database);
    role.configure(&mut setup, &database);
    let mut expected = dump_catalog(&database).await;
    expected.insert(format!("publication {name}"));
    let url = admin_url(&database);

    role.create(&setup, &database).await;
    deliver_one(&setup, &database).await;
    let before = dump_catalog(&database).await;
    let listing = setup.run_command("teardown", &[]);
    listing.assert_exit(0, &[&format!("would remove: replication slot {name}")]);
    if role != Role::Owner {
        assert_refused(&apply(&setup, &[]), "use --as");
    }
    assert_eq!(dump_catalog(&database).await, before);

    let kept = [
        format!("kept: publication {name}"),
        format!("DROP ROLE \"{name}\";"),
    ];
    apply(&setup, &["--as", &url]).assert_exit(0, &[&kept[0], &kept[1]]);
    assert_eq!(dump_catalog(&database).await, expected);
    apply(&setup, &[]).assert_exit(0, &["Nothing to remove"]);

    // Any remaining state would take this event for a loss.
    database.insert_unchecked_event("CLM-2", "{}").await;
    if role == Role::WithEmptyPublication {
        // The store is gone, and the topics look as they would after a lost slot.
        let output = setup.run_command("setup", &["--apply", "--as", &url]);
        assert_refused(&output, "--apply --take-over");
        let output = setup.run_command("setup", &["--apply", "--take-over", "--as", &url]);
        output.assert_exit(0, &[]);
    }
    deliver_one(&setup, &database).await;
    assert_no_gap(&setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_leaves_the_database_as_before_setup() {
    assert_database_is_as_before_setup(Role::Owner).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn role_with_a_topic_leaves_the_database_as_before_setup() {
    assert_database_is_as_before_setup(Role::WithTopic).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn role_with_an_empty_publication_leaves_the_database_as_before_setup() {
    assert_database_is_as_before_setup(Role::WithEmptyPublication).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_comment_loses_only_this_connector_and_needs_no_broker() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let sql = format!(
        "CREATE PUBLICATION {name} FOR TABLE outbox; COMMENT ON PUBLICATION {name} IS 'Ours; keep it'"
    );
    database.execute(&sql).await;
    let mut other = wal_setup(&database);
    other.set("name", "other");
    other.set("slot.name", &format!("{name}_2"));
    other.set("transforms.outbox.route.topic.replacement", "other");
    other.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    let before = dump_catalog(&database).await;

    let mut setup = wal_setup(&database);
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    other.set("slot.name", name);
    assert_refused(
        &apply(&other, &["--discard-pending"]),
        "belongs to connector",
    );

    database.insert_unchecked_event("CLM-1", "{}").await;
    setup.set_kafka_address(&format!("127.0.0.1:{}", free_port()));
    assert_refused(&apply(&setup, &[]), "1 event is waiting");
    apply(&setup, &["--discard-pending"]).assert_exit(0, &["another connector uses it"]);
    assert_eq!(dump_catalog(&database).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn state_that_was_not_judged_is_not_removed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let mut setup = wal_setup(&database);
    deliver_one(&setup, &database).await;
    let drop_slot = format!("SELECT pg_drop_replication_slot('{name}')");
    database.execute(&drop_slot).await;
    let before = dump_catalog(&database).await;

    setup.set("publication.name", "other");
    assert_refused(&apply(&setup, &[]), "a gap may be open in the comment");

    setup.set("name", "other");
    setup.set("transforms.outbox.route.topic.replacement", "other");
    let output = apply(&setup, &["--discard-pending"]);
    assert_refused(&output, "belongs to connector");
    assert_eq!(dump_catalog(&database).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn state_that_a_new_publication_has_taken_over_is_removed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let create = "CREATE PUBLICATION new FOR TABLE outbox WITH (publish = 'insert')";
    database.execute(create).await;
    let mut setup = wal_setup(&database);
    deliver_one(&setup, &database).await;

    setup.set("publication.name", "new");
    deliver_one(&setup, &database).await;

    let removed = format!("removed: the connector's state in the comment on publication {name}");
    apply(&setup, &[]).assert_exit(0, &[&removed]);
    let catalog = dump_catalog(&database).await;
    assert!(
        !catalog.iter().any(|entry| entry.contains("outboxd ")),
        "{catalog:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_offsets_topic_leaves_the_slot_and_its_state() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = wal_setup(&database);
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    let before = dump_catalog(&database).await;

    setup.set("offset.storage.topic", &database.name);
    setup.set_kafka_address(&format!("127.0.0.1:{}", free_port()));
    let output = apply(&setup, &["--discard-pending"]);
    assert_refused(&output, "the offsets topic cannot be read");
    assert_eq!(dump_catalog(&database).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn administrator_of_another_server_is_refused() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let other = DedicatedPostgres::start();
    let namesake = TestDatabase::empty(Services::shared().with_postgres(&other)).await;
    let create = format!("CREATE DATABASE {}", database.name);
    namesake.execute(&create).await;

    let output = apply(&wal_setup(&database), &["--as", &admin_url(&namesake)]);
    output.assert_exit(2, &[]);
    assert!(output.stderr.contains("--as leads to"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_that_may_be_another_readers_is_kept() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let setup = wal_setup(&database);
    deliver_one(&setup, &database).await;

    database.insert_unchecked_event("CLM-2", "{}").await;
    let advance = format!("SELECT pg_replication_slot_advance('{name}', pg_current_wal_lsn())");
    database.execute(&advance).await;
    let output = assert_slot_and_state_stay(&setup, &database).await;

    database.execute(&output.suggested_sql()).await;
    apply(&setup, &["--discard-pending"]).assert_exit(0, &["removed: the connector's state"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_that_only_another_client_has_read_is_kept() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let setup = wal_setup(&database);
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);

    database.insert_unchecked_event("CLM-1", "{}").await;
    let read = format!(
        "SELECT pg_logical_slot_get_binary_changes('{name}', NULL, NULL, 'proto_version', '1', 'publication_names', '{name}')"
    );
    database.execute(&read).await;
    let reads = format!(
        "SELECT max(slot_name) FROM pg_stat_replication_slots WHERE slot_name = '{name}' AND total_txns > 0"
    );
    eventually("the read is counted", async || {
        database.query_text(&reads).await
    })
    .await;

    assert_slot_and_state_stay(&setup, &database).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_of_a_dropped_table_and_updates_of_a_key_are_waiting() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let sql = format!(
        "CREATE SCHEMA t2; CREATE TABLE t2.outbox (LIKE outbox INCLUDING ALL);
         CREATE PUBLICATION {name} FOR TABLE outbox, t2.outbox"
    );
    database.execute(&sql).await;
    let mut setup = wal_setup(&database);
    setup.set("table.include.list", r".*\.outbox");
    deliver_one(&setup, &database).await;
    let steps = setup.run_command("status", &["--for-upgrade"]).stdout;
    let (_, block) = steps.split_once("\nDO ").expect(&steps);
    let (block, _) = block.split_once("\n\n2. ").expect(&steps);

    database
        .execute("UPDATE outbox SET id = gen_random_uuid()")
        .await;
    let refusal = database.client.batch_execute(&format!("DO {block}")).await;
    assert!(
        format!("{refusal:?}").contains("further writes"),
        "{refusal:?}"
    );
    assert_refused(&apply(&setup, &[]), "1 event is waiting");

    let sql = "INSERT INTO t2.outbox (id, aggregate_type, aggregate_id, type, payload)
               SELECT gen_random_uuid(), 'claim', 'CLM-2', 'Sent', '{}' FROM generate_series(1, 5)";
    database.execute(sql).await;
    database.execute("DROP SCHEMA t2 CASCADE").await;
    let status = setup.run_command("status", &["--for-upgrade"]);
    status.assert_exit(1, &["6 events"]);
    assert_refused(&apply(&setup, &[]), "6 events are waiting");
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_events_of_a_dropped_table_are_waiting() {
    let mut outbox = Outbox::new().await;
    let pattern = format!(r"{}\.outbox.*", outbox.name);
    outbox.setup.set("table.include.list", &pattern);
    outbox.setup.set("database.user", "root");
    outbox.setup.set("database.password", "root");
    outbox.execute("CREATE TABLE outbox2 LIKE outbox").await;
    deliver_from_binlog(&outbox).await;

    outbox
        .execute("INSERT INTO outbox2 SELECT * FROM outbox")
        .await;
    outbox.execute("DROP TABLE outbox2").await;
    assert_refused(
        &apply_once_free(&outbox.setup, &[]).await,
        "1 event is waiting",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_of_a_role_without_a_store_is_kept() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let sql = format!(
        "CREATE ROLE {name} LOGIN REPLICATION PASSWORD 'postgres';
         GRANT SELECT ON outbox TO {name};
         CREATE PUBLICATION {name} FOR TABLE outbox"
    );
    database.execute(&sql).await;
    let mut setup = wal_setup(&database);
    setup.set("database.user", name);

    deliver_one(&setup, &database).await;
    assert_slot_and_state_stay(&setup, &database).await;

    database.insert_unchecked_event("CLM-2", "{}").await;
    database.execute("DROP TABLE outbox").await;
    let output = setup.run_command("teardown", &[]);
    assert!(output.stdout.contains("1 waiting event"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_is_removed_after_a_kill_unless_debezium_may_have_it() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (name, kafka) = (&database.name, &database.services.kafka);
    let mut setup = wal_setup(&database);
    setup.set("name", name);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.kill();
    database.wait_until_slot_is_free().await;

    setup.worker = Some("offset.storage.file.filename=offsets.dat".to_owned());
    assert_slot_and_state_stay(&setup, &database).await;
    setup.worker = None;

    // No setting names this topic.
    let offsets = format!("{name}-offsets");
    let key = json!([name, {"server": name}]).to_string();
    let record = || BaseRecord::<str, str>::to(&offsets).key(key.as_str());
    topic::create(kafka, &offsets, 1).await;
    topic::write_record(kafka, record().payload(r#"{"lsn":8,"txId":7,"ts_usec":1}"#));
    assert_slot_and_state_stay(&setup, &database).await;
    topic::write_record(kafka, record());

    apply(&setup, &[]).assert_exit(0, &[]);
    assert_eq!(database.slot_column("slot_name").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn former_slot_that_stays_fails_the_teardown() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let mut setup = wal_setup(&database);
    deliver_one(&setup, &database).await;
    setup.set("slot.name", &format!("{name}_2"));
    let mut outboxd = setup.start().await;
    assert_eq!(outboxd.stop().await, 0);

    let output = eventually("the new slot is free", async || {
        Some(apply(&setup, &["--discard-pending"])).filter(|output| output.code != 3)
    })
    .await;
    output.assert_exit(1, &[&format!("removed: replication slot {name}_2")]);

    for slot in [name.clone(), format!("{name}_2")] {
        setup.set("slot.name", &slot);
        apply(&setup, &["--discard-pending"]).assert_exit(0, &[]);
    }
    assert_eq!(database.slot_column("slot_name").await, None);
    let comment = "SELECT obj_description(oid) FROM pg_publication";
    assert_eq!(database.query_text(comment).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_sql_works_for_an_administrator_who_is_no_superuser() {
    for role in [Role::Owner, Role::WithEmptyPublication] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let name = &database.name;
        let admin = format!("{name}_admin");
        // Before PostgreSQL 16, only a superuser can give a role REPLICATION.
        let sql = format!(
            "CREATE ROLE {admin} LOGIN CREATEROLE REPLICATION PASSWORD 'admin';
             ALTER DATABASE {name} OWNER TO {admin};
             ALTER TABLE outbox OWNER TO {admin};
             SET ROLE {admin}; CREATE ROLE {name} LOGIN PASSWORD 'postgres'; RESET ROLE;
             ALTER ROLE {name} REPLICATION"
        );
        database.execute(&sql).await;
        let session = database.open_session().await;
        execute(&session, &format!("SET SESSION AUTHORIZATION {admin}")).await;
        let before = dump_catalog(&database).await;

        if role != Role::Owner {
            let migration = format!("CREATE PUBLICATION {name} FOR TABLE outbox");
            execute(&session, &migration).await;
        }
        let mut setup = wal_setup(&database);
        role.configure(&mut setup, &database);
        let port = database.services.pg_port;
        let url = format!("postgres://{admin}:admin@localhost:{port}");
        let output = setup.run_command("setup", &["--apply", "--as", &url]);
        output.assert_exit(0, &[]);

        if role != Role::Owner {
            let refusal = apply(&setup, &[]);
            assert_refused(&refusal, "have an administrator run:\n");
            let (_, sql) = refusal.stderr.split_once("administrator run:\n").unwrap();
            execute(&session, sql).await;
        }
        let output = apply(&setup, &[]);
        output.assert_exit(0, &[]);
        let has_removed = output.stdout.contains("removed: ");
        assert_eq!(has_removed, role == Role::Owner, "{output}");
        execute(&session, &output.suggested_sql()).await;

        assert_eq!(dump_catalog(&database).await, before);
        let find_role = format!("SELECT to_regrole('{name}')::text");
        assert_eq!(database.query_text(&find_role).await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_paused_or_registered_connector_is_refused() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = wal_setup(&database);
    let mut outboxd = setup.start().await;
    assert_refused(&apply(&setup, &["--discard-pending"]), "is in use");
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let listing = setup.run_command("teardown", &[]);
    listing.assert_exit(0, &["it is being read"]);
    assert!(
        !listing.stdout.contains("pg_drop_replication_slot"),
        "{listing}"
    );

    outboxd.send_control("pause").await;
    let address = outboxd.wait_for_http_address().await;
    assert_refused(
        &apply(&setup, &["--discard-pending", "--http", &address]),
        "has this connector",
    );
    assert_eq!(outboxd.stop().await, 0);
    database.wait_until_slot_is_free().await;

    let worker = WorkerSetup::new(&database);
    let configs = format!("{}-configs", database.name);
    let compacted = [("cleanup.policy", "compact")];
    topic::create(&database.services.kafka, &configs, 1).await;
    topic::set_configs(&database.services.kafka, &configs, &compacted).await;
    worker.store("test", &registrable(&setup));
    let output =
        worker.run_command(&["teardown", "connector:test", "--apply", "--discard-pending"]);
    assert_refused(&output, "is registered in config topic");
    assert!(database.slot_column("slot_name").await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_table_loses_only_its_trigger() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let database = &polled.database;
    let setup = polled.instance_setup("single");
    let before = dump_catalog(database).await;
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    polled.write_claim("CLM-1", "Submitted").await;
    assert_refused(&apply(&setup, &[]), "waiting");

    let mut outboxd = setup.spawn();
    polled.wait_until_processed().await;
    assert_refused(&apply(&setup, &["--discard-pending"]), "an instance polls");
    assert_eq!(outboxd.stop().await, 0);

    let output = apply_once_free(&setup, &[]).await;
    output.assert_exit(0, &["removed: trigger", "removed: function"]);
    assert_eq!(dump_catalog(database).await, before);
}

/// Waits until the server has noticed the end of the last instance's session.
async fn apply_once_free(setup: &Setup, flags: &[&str]) -> CommandOutput {
    eventually("the instance's locks are released", async || {
        let output = apply(setup, flags);
        (!output.stderr.contains("stop it first")).then_some(output)
    })
    .await
}

async fn deliver_from_binlog(outbox: &Outbox) -> u64 {
    let mut outboxd = outbox.start().await;
    let id = outbox.insert("k", "{}").await;
    outbox.wait_for_id(id).await;
    assert_refused(
        &apply(&outbox.setup, &["--discard-pending"]),
        "holds the connector's lock",
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    id
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_position_is_removed_from_the_topic_and_from_a_table() {
    let mut outbox = Outbox::new().await;
    let mut delivered = Vec::new();
    for has_table in [false, true] {
        if has_table {
            let table = format!("{}.position", outbox.name);
            outbox.setup.set("database.user", "root");
            outbox.setup.set("database.password", "root");
            outbox.setup.set("outboxd.position.table", &table);
            let check = outbox.setup.run_command("check", &[]);
            outbox.execute(&check.suggested_sql()).await;
        }
        delivered.push(deliver_from_binlog(&outbox).await);

        outbox.insert("given up", "{}").await;
        let refusal = apply_once_free(&outbox.setup, &[]).await;
        assert_refused(&refusal, "1 event is waiting");
        let output = apply_once_free(&outbox.setup, &["--discard-pending"]).await;
        output.assert_exit(0, &["removed: the connector's"]);
    }

    let rows = outbox.query_text("SELECT COUNT(*) FROM `position`").await;
    assert_eq!(rows.as_deref(), Some("0"));
    delivered.push(deliver_from_binlog(&outbox).await);
    assert_eq!(outbox.delivered_ids(), delivered);
    assert_no_gap(&outbox.setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_that_debezium_has_stored_is_kept() {
    let mut outbox = Outbox::new().await;
    outbox.setup.set("name", "orders");
    let (file, position) = outbox.binlog_end().await;
    let key = json!(["orders", {"server": outbox.name}]).to_string();
    let offset = json!({"ts_sec": 1, "file": file, "pos": position}).to_string();
    topic::create(&outbox.kafka, &outbox.offsets_topic, 1).await;
    let record = BaseRecord::to(&outbox.offsets_topic);
    topic::write_record(&outbox.kafka, record.key(&key).payload(offset.as_str()));
    deliver_from_binlog(&outbox).await;

    let output = apply_once_free(&outbox.setup, &[]).await;
    output.assert_exit(0, &["Debezium has stored it"]);
    let mut records = topic::read_all(&outbox.kafka, &outbox.offsets_topic).into_iter();
    let last = records.rfind(|record| record.key_text() == key).unwrap();
    assert!(last.value.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn position_rows_on_sql_server_need_the_delete_privilege() {
    let mut fixture = CdcFixture::with_changes();
    fixture.submit(0..1);
    let mut outboxd = fixture.setup.spawn();
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    assert_eq!(outboxd.stop().await, 0);

    let refusal = apply_once_free(&fixture.setup, &[]).await;
    assert_refused(&refusal, "DELETE FROM [dbo].[outboxd_position]");
    let grant = format!("GRANT DELETE ON dbo.outboxd_position TO {USER}");
    fixture.mock.run(&grant);
    let output = apply_once_free(&fixture.setup, &[]).await;
    output.assert_exit(
        0,
        &["removed: the connector's rows", "sp_cdc_disable_table"],
    );

    assert!(fixture.mock.state().cdc.records.is_empty());
    assert_eq!(fixture.mock.state().cdc.positions, Some(Default::default()));
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn cosmos_lease_is_removed_once_it_is_free() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    cosmos.write_orders(1, 1, 1);
    let documents = cosmos.documents().await.len();

    let mut outboxd = setup.spawn();
    cosmos.wait_until_published().await;
    assert_refused(&apply(&setup, &["--discard-pending"]), "an instance polls");
    assert_eq!(outboxd.stop().await, 0);

    apply(&setup, &[]).assert_exit(0, &["removed: lease document outboxd-lease-"]);
    assert_eq!(cosmos.documents().await.len(), documents);
}

#[tokio::test(flavor = "multi_thread")]
async fn cosmos_lease_of_killed_instance_is_listed_and_kept_until_it_expires() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    let id = "outboxd-lease-OutboxEvent";
    let lease = json!({"id": id, "OrderId": id, "Type": "OutboxdLease", "Holder": "killed"});
    cosmos.insert_documents(&[lease]).await;

    let listing = setup.run_command("teardown", &[]);
    listing.assert_exit(0, &["would keep: lease document outboxd-lease-"]);
    assert_refused(&apply(&setup, &["--discard-pending"]), "was killed");
    assert_eq!(cosmos.documents().await.len(), 1);

    cosmos.send_control("clock", json!({"advance": 31})).await;
    apply(&setup, &[]).assert_exit(0, &["removed: lease document outboxd-lease-"]);
    assert!(cosmos.documents().await.is_empty());
}
