//! Without the router, commands, gaps and cleanup identify an event by its row's primary key.

use serde_json::{Value, json};
use tokio_postgres::error::SqlState;

use super::gap_matrix::comment;
use crate::guarantee::deployment::find_between;
use crate::guarantee::form::Form;
use crate::guarantee::relay::{Relay, Verdict};
use crate::guarantee::source::{Loss, Publication, Source, Wal};
use crate::support::missing_events::run_as_printed;
use crate::support::role::Role;
use crate::support::services::Services;
use crate::support::{eventually, topic};

/// A connector that sends envelopes. The key's order is not that of the table.
struct Site {
    relay: Relay,
    wal: Wal,
    kafka: String,
    topic: String,
}

impl Site {
    async fn new() -> Self {
        let wal = Wal::with_form(Publication::OfOutboxes, Role::Owner, Form::Envelope).await;
        let tables = "
            CREATE TABLE outbox (tenant text DEFAULT 'a', id int, note text, day date DEFAULT '2026-01-01',
                                 PRIMARY KEY (id, tenant, day));
            CREATE TABLE only_keyless (note text);
            ALTER TABLE only_keyless REPLICA IDENTITY FULL";
        wal.execute_as_application(tables).await;

        let mut setup = wal.connector();
        Form::Envelope.configure(&mut setup, wal.name());
        setup.set("topic.prefix", wal.name());
        setup.set("table.include.list", "public.outbox");
        wal.enable("outbox", &setup).await;

        let kafka = Services::shared().kafka;
        let topic = format!("{}.order", wal.name());
        topic::create_with_max_message_bytes(&kafka, &topic, "50000").await;
        Self {
            relay: Relay::new(setup),
            wal,
            kafka,
            topic,
        }
    }

    async fn start(&mut self) {
        self.relay.spawn();
        let is_ready =
            |verdict: &Verdict| (verdict.is_ready && verdict.has_audited_gaps()).then_some(());
        self.relay.wait_until("outboxd is ready", is_ready).await;
    }

    async fn stop(&mut self) {
        self.relay.stop().await;
        self.wal.wait_until_released().await;
    }

    async fn deliver(&self, sql: &str) {
        self.wal.execute_as_application(sql).await;
        self.wal.database.wait_for_confirmed_lsn().await;
    }

    async fn lose(&self, sql: &str) {
        self.wal
            .commit_and_lose(Loss::Bypassed, "outbox", &[sql.to_owned()])
            .await;
    }

    fn ask(&self, command: &str, arguments: &[&str]) -> Value {
        let output = self
            .relay
            .setup
            .run_command(command, &[arguments, &["--json"]].concat());
        serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output}"))
    }

    /// Returns each record's operation and `id`, with `t` for a tombstone.
    fn changes(&self) -> String {
        let parse = |part: Option<Vec<u8>>| {
            serde_json::from_slice::<Value>(&part.unwrap_or_default()).unwrap_or_default()
        };
        let records = topic::read_all(&self.kafka, &self.topic).into_iter();
        let changes = records.map(|record| {
            let value = parse(record.value);
            let operation = value["payload"]["op"].as_str().unwrap_or("t");
            format!("{operation}{}", parse(record.key)["payload"]["id"])
        });
        Vec::from_iter(changes).join(" ")
    }

    /// Waits until the row with this note is deleted, and returns the notes of the others.
    async fn wait_for_cleanup_of(&self, note: &str) -> String {
        let sql = "SELECT string_agg(note, ' ') FROM outbox";
        eventually("the delivered row is deleted", async || {
            let notes = self.wal.database.query_text(sql).await;
            Some(notes.unwrap_or_default()).filter(|notes| !notes.contains(note))
        })
        .await
    }

    /// Returns the ID of a gap with this state and text.
    async fn wait_for_gap(&self, state: &str, text: &str) -> String {
        let find = |verdict: &Verdict| {
            let mut gaps = verdict.gaps.iter();
            let gap = gaps.find(|gap| gap.state == state && gap.description.contains(text))?;
            Some(gap.id.to_string())
        };
        self.relay.wait_until(text, find).await
    }
}

fn counts(audit: &Value) -> Value {
    json!(["delivered", "pending", "missing", "unknown"].map(|name| &audit[name]))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_insert_of_a_key_proves_its_row() {
    let mut site = Site::new().await;
    site.wal.enable("only_keyless", &site.relay.setup).await;
    site.relay
        .setup
        .set("table.include.list", "public.outbox,public.only_keyless");
    site.start().await;
    site.deliver(
        "INSERT INTO outbox VALUES ('a', 1), ('a', 2), ('b,c', 3), ('a', 4); INSERT INTO only_keyless VALUES ('kept');
         UPDATE outbox SET note = 'marked' WHERE id = 1; DELETE FROM outbox WHERE id IN (2, 4)",
    )
    .await;
    site.stop().await;

    site.lose("INSERT INTO outbox VALUES ('b', 1), ('a', 2); INSERT INTO outbox VALUES ('a', 5)")
        .await;
    let pending =
        "UPDATE outbox SET note = 'marked' WHERE id = 5; INSERT INTO outbox VALUES ('a', 6)";
    site.wal.execute_as_application(pending).await;

    for (id, state) in [
        ("1,a", "delivered"),
        ("2,a", "missing"),
        ("4,a", "delivered"),
    ] {
        assert_eq!(site.ask("find", &[id])["state"], state, "{id}");
    }

    let earlier = site.changes();
    let audit = site.ask("audit", &["--all", "--send"]);
    assert_eq!(counts(&audit), json!([3, 1, 3, 0]), "{audit}");
    assert_eq!(audit["not_audited"], "updates and deletes");

    let replay = site
        .relay
        .setup
        .run_command("replay", &["--id", "3,b,c", "--apply"]);
    replay.assert_exit(0, &["can arrive after updates and deletes"]);
    assert_eq!(site.changes(), earlier + " c1 c2 c5 c3");

    // Nothing links an updated row without a key to its record.
    site.wal
        .execute_as_application("UPDATE only_keyless SET note = 'marked'")
        .await;
    let audit = site.ask("audit", &["--all"]);
    assert_eq!(counts(&audit), json!([5, 1, 0, 1]), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kill_is_quiet_but_unpublished_updates_leave_a_gap() {
    let mut site = Site::new().await;
    site.relay.setup.set("snapshot.mode", "no_data");
    site.wal
        .execute_as_application("INSERT INTO outbox VALUES ('a', 1)")
        .await;
    site.start().await;
    site.deliver("UPDATE outbox SET note = 'delivered'").await;

    site.relay.kill();
    site.wal.wait_until_released().await;
    site.start().await;
    site.deliver("INSERT INTO outbox VALUES ('a', 2)").await;
    comment::wait_until_none_is_open(&site.wal.database).await;
    let list = site.relay.list_gaps();
    assert!(
        list.code == 0 && !list.stdout.contains("No bypass was observed, but"),
        "{list}"
    );

    site.wal.alter_publication("SET (publish = 'insert')").await;
    site.wait_for_gap("unknown", "no longer publishes the updates and deletes")
        .await;
    site.deliver("UPDATE outbox SET note = 'lost' WHERE id = 2")
        .await;

    let check = site.relay.setup.run_command("check", &[]);
    let fix = find_between(&check.stdout, "ALTER PUBLICATION", ";").expect(&check.stdout);
    site.wal.execute(&format!("ALTER PUBLICATION {fix}")).await;

    let doubt = "may contain updates and deletes, which";
    let gap = site.wait_for_gap("unknown", doubt).await;
    let repair = ["--gap", &gap, "--send", "--send-unknown"];
    site.relay
        .setup
        .run_command("audit", &repair)
        .assert_exit(1, &[doubt]);
    site.relay.list_gaps().assert_exit(1, &[&gap]);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_statement_refuses_to_skip_an_update_or_a_delete() {
    let mut site = Site::new().await;
    site.start().await;
    site.deliver("INSERT INTO outbox VALUES ('a', 1)").await;

    for change in ["UPDATE outbox SET note = 'late'", "DELETE FROM outbox"] {
        site.stop().await;
        let status = site.relay.setup.run_command("status", &["--for-upgrade"]);
        let mut paragraphs = status.stdout.split("\n\n");
        let statement = paragraphs
            .find(|text| text.starts_with("DO "))
            .expect(&status.stdout);
        site.wal.execute_as_application(change).await;

        let session = site.wal.database.open_session().await;
        let refusal = session.batch_execute(statement).await.expect_err(change);
        assert_eq!(refusal.code(), Some(&SqlState::RAISE_EXCEPTION));

        site.start().await;
        site.wal.database.wait_for_confirmed_lsn().await;
    }
    assert_eq!(site.changes(), "c1 u1 d1 t1");
}

#[tokio::test(flavor = "multi_thread")]
async fn skip_leaves_the_other_changes_of_its_row() {
    let mut site = Site::new().await;
    site.start().await;
    let changes = |id: u32| {
        format!(
            "INSERT INTO outbox VALUES ('a', {id}); UPDATE outbox SET note = repeat('x', 60000);
             UPDATE outbox SET note = 'short'; DELETE FROM outbox"
        )
    };

    site.wal.execute_as_application(&changes(1)).await;
    site.relay.on_call().wait_for_blocker("1,a").await;
    let address = site.relay.process().wait_for_http_address().await;
    let skip = ["--id", "1,a", "--reason", "too large", "--http", &address];
    site.relay
        .setup
        .run_command("skip", &skip)
        .assert_exit(0, &[]);
    site.wal.database.wait_for_confirmed_lsn().await;

    site.wal.execute_as_application(&changes(2)).await;
    site.relay.on_call().wait_for_blocker("2,a").await;
    let message = site
        .relay
        .wait_until("outboxd stops", Verdict::failure)
        .await;
    site.stop().await;
    let arguments = find_between(&message, "`outboxd skip ", "`").expect(&message);
    run_as_printed(&format!("skip {arguments}")).assert_exit(0, &[]);

    // The second process repeats the start of the transaction.
    let changes = site.changes();
    let mut changes = Vec::from_iter(changes.split(' '));
    changes.dedup();
    assert_eq!(changes.join(" "), "c1 u1 d1 t1 c2 u2 d2 t2");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_of_an_update_hides_no_missing_insert() {
    let mut site = Site::new().await;
    let setup = &mut site.relay.setup;
    setup.set("snapshot.mode", "no_data");
    setup.set("outboxd.poison.policy", "dead-letter");
    let dead_letters = format!("{}.dead", site.topic);
    setup.set("outboxd.poison.topic", &dead_letters);
    site.wal
        .execute_as_application("INSERT INTO outbox VALUES ('a', 1)")
        .await;

    site.start().await;
    site.deliver(
        "UPDATE outbox SET note = repeat('x', 60000); UPDATE outbox SET note = 'short';
         INSERT INTO outbox VALUES ('a', 2, repeat('x', 60000))",
    )
    .await;

    let audit = site.ask("audit", &["--all"]);
    assert_eq!(counts(&audit), json!([0, 0, 1, 0]), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_accounts_only_for_the_row_with_its_values() {
    let mut site = Site::new().await;
    let setup = &mut site.relay.setup;
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &format!("{}.dead", site.topic));
    site.start().await;
    site.deliver(
        "INSERT INTO outbox VALUES ('a', 1, repeat('x', 60000)), ('a', 2, repeat('x', 60000));
         DELETE FROM outbox WHERE id = 1",
    )
    .await;
    site.stop().await;

    // The day is part of the key, but not of the id.
    site.lose(
        "INSERT INTO outbox VALUES ('a', 1, 'lost', DEFAULT), ('a', 2, 'lost', '2026-01-02')",
    )
    .await;
    let audit = site.ask("audit", &["--all"]);
    assert_eq!(counts(&audit), json!([0, 0, 2, 0]), "{audit}");
    assert_eq!(audit["dead_letters"], 1, "{audit}");
    assert_eq!(site.ask("find", &["1,a"])["state"], "missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_insert_hides_no_other_unsendable_row_with_its_id() {
    let mut site = Site::new().await;
    site.start().await;
    site.stop().await;
    site.lose("INSERT INTO outbox VALUES ('a', 1, 'lost')")
        .await;

    // The day is part of the key, but not of the id.
    site.wal
        .execute_as_application(
            "INSERT INTO outbox VALUES ('a', 1, 'gone', '2026-01-02'), ('a', 2, 'kept', DEFAULT);
             DELETE FROM outbox WHERE note = 'gone'",
        )
        .await;
    let setup = &mut site.relay.setup;
    setup.set("transforms", "field");
    setup.set(
        "transforms.field.type",
        "org.apache.kafka.connect.transforms.ExtractField$Value",
    );
    setup.set("transforms.field.field", "absent");

    let audit = site.ask("audit", &["--all"]);
    assert_eq!(counts(&audit), json!([0, 1, 1, 0]), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_update_and_delete_prevent_a_teardown() {
    let mut site = Site::new().await;
    site.start().await;
    site.deliver("INSERT INTO outbox VALUES ('a', 1)").await;
    site.stop().await;
    site.wal
        .execute_as_application("UPDATE outbox SET note = 'new'; DELETE FROM outbox")
        .await;

    let output = site.relay.setup.run_command("teardown", &["--apply"]);
    output.assert_exit(3, &[]);
    assert!(output.stderr.contains("2 events are waiting"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn delivered_update_permits_no_cleanup_of_an_unsent_row() {
    let mut site = Site::new().await;
    let unsent = "INSERT INTO outbox VALUES ('a', 1)";
    site.wal.execute_as_application(unsent).await;
    let grant = format!("GRANT DELETE ON outbox TO {}", site.wal.name());
    site.wal.execute(&grant).await;

    let setup = &mut site.relay.setup;
    setup.set("snapshot.mode", "no_data");
    setup.set("skipped.operations", "d,t");
    setup.set("outboxd.cleanup.after", "1 second");
    site.start().await;
    site.deliver("UPDATE outbox SET note = 'updated'; INSERT INTO outbox VALUES ('a', 2, 'sent')")
        .await;

    assert_eq!(site.wait_for_cleanup_of("sent").await, "updated");
}

/// Deletes are not sent, so only the values show that a key has been used again.
#[tokio::test(flavor = "multi_thread")]
async fn reused_key_neither_closes_a_gap_nor_permits_cleanup() {
    let mut site = Site::new().await;
    site.relay.setup.set("skipped.operations", "u,d,t");
    site.start().await;
    site.deliver("INSERT INTO outbox VALUES ('a', 1, 'first'), ('a', 2, 'sent'); DELETE FROM outbox WHERE id = 1").await;
    site.stop().await;
    site.lose(
        "INSERT INTO outbox VALUES ('a', 1, 'new'); UPDATE outbox SET note = 'second' WHERE id = 1",
    )
    .await;

    site.wal
        .execute(&format!("GRANT DELETE ON outbox TO {}", site.wal.name()))
        .await;
    site.relay.setup.set("outboxd.cleanup.after", "1 second");
    site.start().await;
    let find = |verdict: &Verdict| {
        Some(
            verdict
                .gaps
                .first()
                .filter(|_| verdict.has_audited_gaps())?
                .id,
        )
    };
    let gap = site
        .relay
        .wait_until("the gap is audited", find)
        .await
        .to_string();
    let audit = site.ask("audit", &["--gap", &gap]);
    assert!(audit["missing"] == 1 || audit["unknown"] == 1, "{audit}");

    let close = ["--gap", &gap, "--reason", "accepted"];
    site.relay
        .setup
        .run_subcommand(&["gaps", "close"], &close)
        .assert_exit(0, &[]);
    assert_eq!(site.wait_for_cleanup_of("sent").await, "second");
}
