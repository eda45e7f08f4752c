//! The way from a slot of another plug-in. Here, `test_decoding` stands in for Debezium's.

mod decoderbufs;

use rdkafka::producer::BaseRecord;
use tokio_postgres::Client;

use super::prerequisites::exceed_wal_keep_size;
use super::recovery_slot::assert_only_failover_slot;
use crate::guarantee::form::Form;
use crate::support::database::{TestDatabase, execute};
use crate::support::missing_events::run_as_printed;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::{
    DedicatedPostgres, Services, postgres_version, skip_before_postgres,
};
use crate::support::topic::{self, Record};
use crate::support::{deduplicate, eventually};

const CAN_STOP: &str = "Debezium can stop now";
const BEHIND: &str = "which pgoutput cannot read";
const UNPUBLISHED: &str = "must first exist and include every outbox";
const WAY_BACK: &str = r#""plugin.name": "pgoutput""#;
const UNFINISHED: &str = "is unfinished";

/// An application that owns its tables, and a relay with Debezium's privileges.
struct Migration {
    database: TestDatabase,
    setup: Setup,
    application: Client,
    slot: String,
}

/// Inserts and deletes an event, and returns its ID.
async fn write_event(session: &Client) -> String {
    let id = uuid::Uuid::new_v4();
    let sql = format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         VALUES ('{id}', 'claim', 'CLM-1', 'ClaimSubmitted', '{{}}');
         DELETE FROM outbox WHERE id = '{id}'"
    );
    execute(session, &sql).await;
    id.to_string()
}

#[track_caller]
fn assert_refusal(output: &CommandOutput, reason: &str) {
    assert!(
        output.code == 3 && output.to_string().contains(reason),
        "{reason}: {output}"
    );
}

impl Migration {
    async fn without_slot(services: Services) -> Self {
        let database = TestDatabase::with_outbox(services).await;
        database.create_application_role().await;
        let name = database.name.clone();
        let sql = format!(
            "ALTER TABLE outbox OWNER TO {name}_app; CREATE TABLE others (id int);
             CREATE ROLE {name} LOGIN REPLICATION PASSWORD 'secret'; GRANT SELECT ON outbox TO {name}"
        );
        database.execute(&sql).await;

        let mut setup = Setup::new(&database);
        setup.set("database.user", &name);
        setup.set("database.password", "secret");
        setup.set("plugin.name", "decoderbufs");
        setup.connector.remove("publication.autocreate.mode");
        setup.connector.remove("snapshot.mode");
        Self {
            application: database.open_application_session().await,
            database,
            setup,
            slot: name,
        }
    }

    async fn new() -> Self {
        let migration = Self::without_slot(Services::shared()).await;
        migration.create_slot("test_decoding").await;
        migration
    }

    fn use_slot(&mut self, slot: &str) {
        self.slot = slot.to_owned();
        self.setup.set("slot.name", slot);
    }

    /// Runs SQL in which `$SLOT`, `$COPY` and `$PUBLICATION` stand for their names.
    async fn execute(&self, sql: &str) {
        // Later releases must find the copy under this name.
        let copy =
            "(left($SLOT, 43) || '_converting_' || left(encode(sha256($SLOT), 'hex'), 8))::name";
        let sql = sql
            .replace("$COPY", copy)
            .replace("$SLOT", &format!("'{}'", self.slot))
            .replace("$PUBLICATION", &self.database.name);
        self.database.execute(&sql).await;
    }

    async fn create_slot(&self, plugin: &str) {
        self.execute(&format!(
            "SELECT pg_create_logical_replication_slot($SLOT, '{plugin}')"
        ))
        .await;
    }

    /// Moves the slot as its reader would, by delivering everything so far.
    async fn catch_up(&self) {
        self.execute("SELECT pg_replication_slot_advance($SLOT, pg_current_wal_lsn())")
            .await;
    }

    async fn publish_as_application(&self) {
        let sql = format!("CREATE PUBLICATION {} FOR TABLE outbox", self.database.name);
        execute(&self.application, &sql).await;
    }

    fn publish_with_setup(&mut self) {
        self.setup
            .use_role_from_setup(&self.database, &self.database.name, "secret");
    }

    fn check(&self) -> CommandOutput {
        self.setup.run_command("check", &[])
    }

    fn convert(&self) -> CommandOutput {
        self.setup
            .run_command("setup", &["--apply", "--convert-slot"])
    }

    /// Runs a conversion that fails when only its copy exists.
    async fn interrupt_after_the_drop(&self) {
        let copy_back = "EXECUTE ON FUNCTION pg_copy_logical_replication_slot(name, name, boolean)";
        self.execute(&format!("REVOKE {copy_back} FROM PUBLIC"))
            .await;
        let failure = self.convert();
        assert!(failure.stderr.contains("Drop no slot"), "{failure}");
        assert_eq!(self.slots("slot_name ~ '_converting_'").await, "true");
        self.execute(&format!("GRANT {copy_back} TO PUBLIC")).await;
    }

    /// Returns an expression's value for each lasting slot of the database.
    async fn slots(&self, expression: &str) -> String {
        let sql = format!(
            "SELECT string_agg(({expression})::text, ' ' ORDER BY slot_name) FROM pg_replication_slots
             WHERE database = current_database() AND NOT temporary"
        );
        self.database.query_text(&sql).await.unwrap_or_default()
    }

    /// Asserts that `check` and the conversion give this reason, and leave the slots as they are.
    async fn assert_not_ready(&self, reason: &str) {
        let before = self.slots("slot_name, plugin, confirmed_flush_lsn").await;
        assert_refusal(&self.check(), reason);
        assert_refusal(&self.convert(), reason);
        assert_eq!(
            self.slots("slot_name, plugin, confirmed_flush_lsn").await,
            before
        );
    }

    /// Waits for the last event, asserts that exactly these came in order, and counts the duplicates.
    fn wait_for_events(&self, expected: &[String]) -> usize {
        let topic = format!("{}.claim.events", self.database.name);
        let records = topic::read_until(&self.database.services.kafka, &topic, |records| {
            records.last().map(Record::id).as_ref() == expected.last()
        });
        assert_eq!(deduplicate(records.iter().map(Record::id)), expected);
        records.len() - expected.len()
    }

    /// Asserts that outboxd delivers these events, and suspects no gap.
    async fn assert_delivers(&self, expected: &[String]) {
        let mut outboxd = self.setup.start().await;
        self.wait_for_events(expected);
        for state in ["checking", "missing", "unknown", "unverified"] {
            let gaps = outboxd
                .metric(&format!("outboxd_open_gaps,state=\"{state}\""))
                .await;
            assert_eq!(gaps, Some(0.0), "{}", outboxd.log());
        }
        assert_eq!(outboxd.stop().await, 0);
    }

    /// Converts the slot with a waiting event, which must then be delivered.
    async fn finish(&self) {
        let waiting = write_event(&self.application).await;
        let check = self.check();
        check.assert_exit(3, &[CAN_STOP, "--apply --convert-slot"]);

        let admin = format!(
            "postgres://postgres:postgres@localhost:{}",
            self.database.services.pg_port
        );
        let mut arguments = vec!["--apply", "--convert-slot"];
        if check.stdout.contains("--convert-slot --as") {
            arguments.extend(["--as", admin.as_str()]);
        }
        self.setup
            .run_command("setup", &arguments)
            .assert_exit(0, &[WAY_BACK]);

        self.assert_delivers(&[waiting]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_is_converted_only_once_it_is_past_the_publication() {
    let mut migration = Migration::new().await;
    write_event(&migration.application).await;
    let (code, log) = migration.setup.run_until_exit();
    assert!(code == 3 && log.contains("keep the slot"), "{log}");
    migration.assert_not_ready(UNPUBLISHED).await;

    migration.publish_with_setup();
    write_event(&migration.application).await;
    migration.assert_not_ready(BEHIND).await;

    migration.catch_up().await;
    let dropping = migration
        .setup
        .run_command("check", &["--set", "slot.drop.on.stop=true"]);
    assert_refusal(&dropping, "Debezium drops it");

    migration.finish().await;
    migration.convert().assert_exit(0, &["already exists"]);
    assert_eq!(migration.slots("plugin").await, "pgoutput");
    execute(&migration.application, "ALTER TABLE outbox ADD note text").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_that_lacked_a_partitioned_outbox_is_no_proof() {
    let mut migration = Migration::without_slot(Services::shared()).await;
    let partition = r#"CREATE PUBLICATION $PUBLICATION WITH (publish = 'delete', publish_via_partition_root);
        ALTER TABLE outbox RENAME TO "Part 1";
        CREATE TABLE outbox (LIKE "Part 1" INCLUDING ALL) PARTITION BY RANGE (id);
        ALTER TABLE outbox ATTACH PARTITION "Part 1" DEFAULT; GRANT ALL ON outbox TO PUBLIC"#;
    migration.execute(partition).await;
    migration.create_slot("test_decoding").await;
    migration.assert_not_ready(UNPUBLISHED).await;

    migration.publish_with_setup();
    migration.assert_not_ready("does not publish inserts").await;

    write_event(&migration.application).await;
    migration
        .execute("ALTER PUBLICATION $PUBLICATION SET (publish = 'insert')")
        .await;
    migration.assert_not_ready(BEHIND).await;

    migration.catch_up().await;
    migration.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn event_under_a_former_table_name_delays_the_conversion() {
    let migration = Migration::new().await;
    migration.execute("CREATE PUBLICATION $PUBLICATION").await;
    let sql = "ALTER TABLE outbox RENAME TO former;
        INSERT INTO former (id, aggregate_type, aggregate_id, type, payload)
        VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'ClaimSubmitted', '{}');
        DELETE FROM former; ALTER TABLE former RENAME TO outbox; ALTER PUBLICATION $PUBLICATION ADD TABLE outbox";
    migration.execute(sql).await;
    migration.assert_not_ready(BEHIND).await;

    migration.execute("CREATE TABLE former (id int)").await;
    migration.assert_not_ready(BEHIND).await;

    migration.catch_up().await;
    migration.execute("INSERT INTO others VALUES (1)").await;
    migration.check().assert_exit(3, &[CAN_STOP]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unpublished_update_or_delete_delays_the_conversion_only_if_it_is_sent() {
    let mut migration = Migration::without_slot(Services::shared()).await;
    let row = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
        VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'ClaimSubmitted', '{}')";
    migration.execute(row).await;
    migration.execute("CREATE PUBLICATION $PUBLICATION").await;
    migration.create_slot("test_decoding").await;
    migration
        .setup
        .connector
        .retain(|key, _| !key.starts_with("transforms"));
    Form::Envelope.configure(&mut migration.setup, &migration.database.name);
    migration.setup.set("snapshot.mode", "no_data");

    let publish = "ALTER PUBLICATION $PUBLICATION ADD TABLE outbox";
    let update = format!("UPDATE outbox SET type = 'Changed'; {publish}");
    migration.execute(&update).await;
    migration.assert_not_ready(BEHIND).await;

    migration.setup.set("skipped.operations", "u,t");
    migration.check().assert_exit(3, &[CAN_STOP]);

    let unpublish = "ALTER PUBLICATION $PUBLICATION DROP TABLE outbox";
    migration
        .execute(&format!("{unpublish}; DELETE FROM outbox; {publish}"))
        .await;
    migration.assert_not_ready(BEHIND).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_or_unknown_snapshot_delays_the_conversion() {
    const UNKNOWN: &str = "unknown whether Debezium has finished";
    let mut migration = Migration::without_slot(Services::shared()).await;
    let older_row = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
        VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'ClaimSubmitted', '{}')";
    migration.execute(older_row).await;
    migration.publish_as_application().await;
    migration.create_slot("test_decoding").await;

    let kafka = &migration.database.services.kafka;
    let offsets = format!("{}.offsets", migration.database.name);
    migration.setup.set("offsets.storage.topic", &offsets);
    migration.setup.set("topic.prefix", "db");
    migration.assert_not_ready(UNKNOWN).await;
    topic::create(kafka, &offsets, 1).await;
    migration.assert_not_ready(UNKNOWN).await;

    let store = |offset: &str| {
        let record = BaseRecord::to(&offsets).key(r#"["test",{"server":"db"}]"#);
        topic::write_record(kafka, record.payload(offset));
    };
    for offset in [
        r#"{"lsn":5,"snapshot":"INITIAL","snapshot_completed":false}"#,
        r#"{"lsn":5,"snapshot":true,"last_snapshot_record":false}"#,
    ] {
        store(offset);
        migration
            .assert_not_ready("has not finished its initial snapshot")
            .await;
    }
    store(r#"{"lsn":5,"snapshot":true,"last_snapshot_record":true}"#);
    migration.check().assert_exit(3, &[CAN_STOP]);

    store("{}");
    let waiting = write_event(&migration.application).await;
    let check = migration.check();
    assert_refusal(&check, UNKNOWN);
    let command = check
        .stdout
        .split('`')
        .find(|part| part.contains("--convert-slot"));
    let admin = format!(
        "postgres:postgres@localhost:{}",
        migration.database.services.pg_port
    );
    let command = command.unwrap().replace("ADMIN@HOST:PORT", &admin);
    run_as_printed(command.trim_start_matches("outboxd ")).assert_exit(0, &[WAY_BACK]);
    migration.assert_delivers(&[waiting]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_that_is_in_use_is_not_sent_back_to_its_original() {
    let mut migration = Migration::new().await;
    let copy = format!("{}_pgoutput", migration.slot);
    migration.execute("CREATE PUBLICATION $PUBLICATION").await;
    migration.use_slot(&copy);
    migration.create_slot("pgoutput").await;
    write_event(&migration.application).await;
    migration
        .execute("ALTER PUBLICATION $PUBLICATION ADD TABLE outbox")
        .await;

    let check = migration.check();
    assert!(
        !check.stdout.contains("from which it was copied"),
        "{check}"
    );
    let mut outboxd = migration.setup.start().await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_from_before_the_publication_delays_the_conversion() {
    let migration = Migration::new().await;
    let early = migration.database.open_application_session().await;
    execute(&early, "SET synchronous_commit = off; BEGIN").await;
    write_event(&early).await;
    migration.publish_as_application().await;
    migration.catch_up().await;
    migration.assert_not_ready("is still open").await;

    execute(&early, "COMMIT").await;
    migration.assert_not_ready(BEHIND).await;

    migration.catch_up().await;
    migration.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_change_to_another_table_does_not_stop_delivery() {
    let mut migration = Migration::new().await;
    migration.execute("INSERT INTO others VALUES (1)").await;
    migration.publish_with_setup();
    migration.assert_not_ready(BEHIND).await;

    migration.catch_up().await;
    migration.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_copy_that_was_made_by_hand_is_refused() {
    let mut migration = Migration::new().await;
    write_event(&migration.application).await;
    migration.publish_with_setup();
    let original = migration.slot.clone();
    let copy = format!("{original}_pgoutput");
    migration
        .execute(&format!(
            "SELECT pg_copy_logical_replication_slot($SLOT, '{copy}', false, 'pgoutput')"
        ))
        .await;

    migration.use_slot(&copy);
    let fix = format!(r#"set "slot.name": "{original}","#);
    let drop_copy = format!("SELECT pg_drop_replication_slot('{copy}')");
    migration
        .check()
        .assert_exit(3, &[BEHIND, &fix, &drop_copy]);
    let (code, log) = migration.setup.run_until_exit();
    assert!(code == 3 && log.contains(&fix), "{log}");

    migration.use_slot(&original);
    migration.catch_up().await;
    migration.finish().await;
    migration.execute(&drop_copy).await;
}

/// The server has one spare slot, the name is as long as possible, and the role can store no marker.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_conversion_is_finished_from_every_state() {
    const COPY: &str = "SELECT pg_copy_logical_replication_slot($SLOT, $COPY, false, 'pgoutput')";
    const DROP: &str = "SELECT pg_drop_replication_slot($SLOT)";
    let interruptions: [&[&str]; 6] = [
        &[],
        &["SELECT pg_replication_slot_advance($SLOT, pg_current_wal_lsn())"],
        &[DROP],
        &[
            DROP,
            "SELECT pg_create_logical_replication_slot($SLOT, 'test_decoding')",
        ],
        &[
            DROP,
            "SELECT pg_create_logical_replication_slot($SLOT, 'pgoutput')",
        ],
        &[
            DROP,
            "SELECT pg_copy_logical_replication_slot($COPY, $SLOT)",
        ],
    ];
    let postgres = DedicatedPostgres::start_with(&["max_replication_slots=2"]);
    let mut migration = Migration::without_slot(Services::shared().with_postgres(&postgres)).await;
    migration.use_slot(&"s".repeat(63));
    migration.setup.set("slot.failover", "true");
    migration.publish_as_application().await;

    let mut events = Vec::new();
    for statements in interruptions {
        migration.create_slot("test_decoding").await;
        events.push(write_event(&migration.application).await);
        for sql in [COPY].iter().chain(statements) {
            migration.execute(sql).await;
        }

        assert_refusal(&migration.check(), UNFINISHED);
        assert_refusal(
            &migration.setup.run_command("setup", &["--apply"]),
            UNFINISHED,
        );
        let (code, log) = migration.setup.run_until_exit();
        assert!(code == 3 && log.contains(UNFINISHED), "{log}");

        if statements.iter().any(|sql| sql.contains("pg_create")) {
            let arguments = [
                "--apply",
                "--convert-slot",
                "--set",
                "exactly.once.support=required",
                "--set",
                "offsets.storage.topic=offsets",
            ];
            assert_refusal(
                &migration.setup.run_command("setup", &arguments),
                "would skip them",
            );
        }

        migration.convert().assert_exit(0, &[]);
        assert_eq!(migration.slots("plugin").await, "pgoutput");
        if postgres_version() >= 17 {
            assert_eq!(migration.slots("failover").await, "true");
        }
        migration.assert_delivers(&events).await;
        eventually("the slot is free", async || {
            (migration.slots("active").await == "false").then_some(())
        })
        .await;
        migration.execute(DROP).await;
    }

    migration.create_slot("test_decoding").await;
    migration
        .execute("SELECT pg_create_physical_replication_slot('standby')")
        .await;
    migration.assert_not_ready("no free slot").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_flag_outlasts_an_interruption() {
    if skip_before_postgres(17) {
        return;
    }
    let migration = Migration::without_slot(Services::shared()).await;
    migration.publish_as_application().await;
    migration
        .execute(
            "SELECT pg_create_logical_replication_slot($SLOT, 'test_decoding', false, false, true)",
        )
        .await;
    let waiting = write_event(&migration.application).await;

    migration.interrupt_after_the_drop().await;
    assert_eq!(migration.slots("failover").await, "true");

    migration.convert().assert_exit(0, &[WAY_BACK]);
    assert_eq!(migration.slots("failover").await, "true");
    migration.assert_delivers(&[waiting]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_copy_opens_a_gap() {
    const RECREATE: &str = "SELECT pg_create_logical_replication_slot($SLOT, 'test_decoding')";
    const DROP_COPY: &str = "SELECT pg_drop_replication_slot($COPY)";
    let postgres = DedicatedPostgres::start_with(&["max_slot_wal_keep_size=1MB"]);

    for sequel in ["", DROP_COPY, RECREATE] {
        let mut migration =
            Migration::without_slot(Services::shared().with_postgres(&postgres)).await;
        migration.publish_as_application().await;
        migration.create_slot("test_decoding").await;
        migration.publish_with_setup();
        write_event(&migration.application).await;
        migration.interrupt_after_the_drop().await;
        exceed_wal_keep_size(&migration.database).await;
        migration.execute(sequel).await;

        let flag = if sequel == RECREATE {
            "--convert-slot"
        } else {
            let (code, log) = migration.setup.run_until_exit();
            assert!(code == 3 && log.contains("--resume"), "{log}");
            "--resume"
        };
        let held = write_event(&migration.application).await;
        migration
            .setup
            .run_command("setup", &["--apply", flag])
            .assert_exit(0, &[]);

        let mut outboxd = migration.setup.start().await;
        migration.wait_for_events(&[held]);
        assert_eq!(outboxd.stop().await, 0);
        let sql =
            "SELECT string_agg(obj_description(oid, 'pg_publication'), '') FROM pg_publication";
        let state = migration.database.query_text(sql).await.unwrap();
        assert!(
            state.contains(r#""cause":"replication slot"#),
            "{state}: {}",
            outboxd.log()
        );
        assert_eq!(migration.slots("slot_name").await, migration.slot);
    }

    // Without a store, the invalidated copy is the only evidence.
    let mut migration = Migration::without_slot(Services::shared().with_postgres(&postgres)).await;
    migration.publish_as_application().await;
    migration.create_slot("test_decoding").await;
    migration.interrupt_after_the_drop().await;
    exceed_wal_keep_size(&migration.database).await;
    assert_eq!(migration.setup.run_until_exit().0, 3);

    migration.setup.set("slot.failover", "true");
    let refusal = migration.convert();
    assert_refusal(&refusal, "the server has invalidated it");
    let fix = refusal.stderr.find("DO $$").expect("the fix has SQL");
    migration.execute(&refusal.stderr[fix..]).await;
    assert_only_failover_slot(&migration.database, &migration.slot).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_is_not_replaced_by_a_copy_that_does_not_decode() {
    let mut migration = Migration::new().await;
    write_event(&migration.application).await;
    migration
        .execute("SELECT pg_copy_logical_replication_slot($SLOT, $COPY, false, 'pgoutput')")
        .await;
    migration.publish_as_application().await;
    migration.catch_up().await;

    let refusal = migration.convert();
    assert_refusal(&refusal, "to continue without that copy");
    assert_eq!(migration.slots("plugin").await, "test_decoding pgoutput");

    let fix = refusal.stderr.find("DO $$").expect("the fix has SQL");
    migration.execute(&refusal.stderr[fix..]).await;
    let rights = migration.database.application_rights().await;
    migration.publish_with_setup();
    migration.finish().await;
    assert_eq!(migration.database.application_rights().await, rights);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_phase_slot_is_converted_with_its_events() {
    let migration = Migration::without_slot(Services::shared()).await;
    migration.publish_as_application().await;
    migration
        .execute("SELECT pg_create_logical_replication_slot($SLOT, 'pgoutput', false, true)")
        .await;

    let (code, log) = migration.setup.run_until_exit();
    assert!(code == 3 && log.contains("two_phase is on"), "{log}");
    migration.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_that_names_decoderbufs_starts_without_a_slot() {
    let mut migration = Migration::without_slot(Services::shared()).await;
    assert_refusal(&migration.convert(), "nothing to convert");

    migration.publish_with_setup();
    let event = write_event(&migration.application).await;
    migration.assert_delivers(&[event]).await;
}
