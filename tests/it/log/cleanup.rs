//! `outboxd.cleanup.after` deletes only rows whose records have been in Kafka long enough.

use std::time::{Duration, Instant};

use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::BaseRecord;

use crate::support::database::{TestDatabase, execute};
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::{eventually, topic};

async fn remaining_keys(database: &TestDatabase) -> Option<String> {
    let sql = "SELECT string_agg(aggregate_id, ' ' ORDER BY aggregate_id) FROM outbox";
    database.query_text(sql).await
}

/// Waits until no row has this key, and returns the keys that remain.
async fn wait_until_deleted(database: &TestDatabase, key: &str) -> String {
    eventually(&format!("row {key} is deleted"), async || {
        Some(remaining_keys(database).await.unwrap_or_default()).filter(|keys| !keys.contains(key))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_delivered_rows_are_deleted() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    // The second event is never sent.
    let withhold = (
        "FAILPOINTS".to_owned(),
        "withhold-event=1*off->1*return->off".to_owned(),
    );
    setup.environment.push(withhold);
    let mut outboxd = setup.start().await;
    for key in ["a-sent", "b-withheld", "c-sent"] {
        database.insert_unchecked_event(key, "{}").await;
    }
    database
        .execute("INSERT INTO outbox VALUES (gen_random_uuid(), 'no topic', 'd-dead', 't', '{}')")
        .await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    setup.environment.clear();
    // Cleanup is disabled by default.
    assert_eq!(
        remaining_keys(&database).await.as_deref(),
        Some("a-sent b-withheld c-sent d-dead")
    );

    setup.set("outboxd.cleanup.after", "1 second");
    let mut outboxd = setup.start().await;
    database.insert_event("e-later", "{}").await;
    eventually("delivered rows are deleted", async || {
        (remaining_keys(&database).await.as_deref() == Some("b-withheld d-dead")).then_some(())
    })
    .await;
    eventually("the cleanup metrics are updated", async || {
        let with_table_label = |metric: &str| format!("{metric},table=\"public.outbox\"");
        let deleted = outboxd
            .metric(&with_table_label("outboxd_deleted_rows_total"))
            .await?;
        let remaining = outboxd
            .metric(&with_table_label("outboxd_table_rows"))
            .await?;
        (deleted == 3.0 && remaining == 2.0).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    // Deletions produce no events, and the remaining rows can still be replayed.
    setup
        .run_command("audit", &["--all"])
        .assert_exit(1, &["missing        1\n", "dead letters   1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_is_kept_if_record_is_recent_or_misrouted() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let claims = format!("{}.claim.events", database.name);
    let now = std::time::UNIX_EPOCH
        .elapsed()
        .expect("the clock should be after 1970")
        .as_millis() as i64;
    for (key, route, hours) in [
        ("old", "claim", 3),
        ("elsewhere", "order", 3),
        ("young", "claim", 1),
    ] {
        let id = uuid::Uuid::new_v4().to_string();
        let row = format!(
            "INSERT INTO outbox VALUES ('{id}', '{route}', '{key}', 't', '{{}}', now() - interval '3 hours')"
        );
        database.execute(&row).await;
        let headers = OwnedHeaders::new().insert(Header {
            key: "id",
            value: Some(&id),
        });
        let record = BaseRecord::to(&claims)
            .key(key)
            .payload("{}")
            .headers(headers);
        topic::write_record(
            &database.services.kafka,
            record.timestamp(now - hours * 3_600_000),
        );
    }
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "no_data");
    setup.set("outboxd.cleanup.after", "2 hours");
    let _outboxd = setup.start().await;
    let remaining = eventually("the old row is deleted", async || {
        Some(remaining_keys(&database).await.unwrap_or_default())
            .filter(|remaining_keys| !remaining_keys.contains("old"))
    });
    assert_eq!(remaining.await, "elsewhere young");
}

/// `pg_cron` is not installed, so a plain table simulates `cron.job`.
#[tokio::test(flavor = "multi_thread")]
async fn check_reports_missing_privilege_and_unsafe_cron_job() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    database
        .execute(&format!(
            "CREATE ROLE {name} LOGIN REPLICATION PASSWORD 'pw'; GRANT SELECT ON outbox TO {name};
             CREATE SCHEMA cron; GRANT USAGE ON SCHEMA cron TO {name};
             CREATE TABLE cron.job (jobid bigint, command text, database text, active boolean); GRANT SELECT ON cron.job TO {name};
             INSERT INTO cron.job VALUES (7, 'DELETE FROM outbox WHERE created_at < now() - interval ''1 day''', '{name}', true)"
        ))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", name);
    setup.set("database.password", "pw");
    setup.set("outboxd.cleanup.after", "2 days");
    let grant = format!("GRANT DELETE ON \"public\".\"outbox\" TO \"{name}\";");
    let output = setup.run_command("check", &[]);
    for expected in [grant.as_str(), "pg_cron job 7", "cron.unschedule(7)"] {
        assert!(
            output.stdout.contains(expected),
            "{expected} is missing from {output}"
        );
    }
    database
        .execute(&format!("REVOKE USAGE ON SCHEMA cron FROM {name}"))
        .await;
    let output = setup.run_command("check", &[]);
    assert!(
        output.stdout.contains(&grant) && output.stdout.contains("cannot view pg_cron jobs"),
        "{output}"
    );
    database.execute(&grant).await;
    let output = setup.run_command("check", &[]);
    assert!(!output.stdout.contains("GRANT DELETE"), "{output}");
    assert!(!output.stdout.contains("ids are numbers"), "{output}");
    assert!(!output.stdout.contains("CREATE INDEX"), "{output}");
    // Numeric IDs can collide with those of another producer.
    let numeric_ids = "ALTER TABLE outbox ALTER COLUMN id TYPE bigint USING 1";
    database.execute(numeric_ids).await;
    let output = setup.run_command("check", &[]);
    assert!(output.stdout.contains("ids are numbers"), "{output}");
    setup.set("extended.headers.enabled", "true");
    let output = setup.run_command("check", &[]);
    assert!(!output.stdout.contains("ids are numbers"), "{output}");
    database
        .execute(&format!("DROP OWNED BY {name}; DROP ROLE {name}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_deletes_only_the_delivered_row_version() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, ADD seq bigserial PRIMARY KEY")
        .await;
    let mut setup = Setup::new(&database);
    // Rows inserted before the slot exists are never sent.
    let insert = |id: u8, key: &str, kind: &str, payload: &str| {
        format!(
            "INSERT INTO outbox VALUES ('00000000-0000-4000-8000-00000000000{id}', 'claim', '{key}', '{kind}', '{payload}');"
        )
    };
    let lost = [
        insert(1, "a", "lost", "{}"),
        insert(1, "a", "T", "[]"),
        insert(1, "b", "T", "{}"),
        insert(2, "twin", "T", "{}"),
    ];
    database.execute(&lost.concat()).await;
    let mut outboxd = setup.start().await;
    let sent = [
        insert(1, "a", "T", "{}"),
        insert(2, "twin", "T", "{}"),
        insert(3, "updated", "T", "{}"),
    ];
    database.execute(&sent.concat()).await;
    database
        .execute("UPDATE outbox SET payload = '[]' WHERE aggregate_id = 'updated'")
        .await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);

    setup.set("outboxd.cleanup.after", "1 second");
    let _outboxd = setup.start().await;
    let remaining = "SELECT string_agg(seq::text, ' ' ORDER BY seq) FROM outbox";
    let remaining = eventually("the delivered row is deleted", async || {
        Some(database.query_text(remaining).await.unwrap_or_default())
            .filter(|remaining| !remaining.contains('5'))
    });
    assert_eq!(remaining.await, "1 2 3 4 6 7");
}

#[tokio::test(flavor = "multi_thread")]
async fn old_event_timestamp_does_not_shorten_retention() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("ALTER TABLE outbox ADD occurred_at timestamp NOT NULL DEFAULT now() - interval '3 days'")
        .await;
    let mut setup = Setup::new(&database);
    setup.set(
        "transforms.outbox.table.field.event.timestamp",
        "occurred_at",
    );
    let mut outboxd = setup.start().await;
    let written_at = Instant::now();
    database.insert_event("delivered", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);

    setup.set("outboxd.cleanup.after", "4 seconds");
    let _outboxd = setup.start().await;
    eventually("the row is deleted", async || {
        remaining_keys(&database).await.is_none().then_some(())
    })
    .await;
    // This is a lower bound, so it also applies on a slow machine.
    assert!(
        written_at.elapsed() >= Duration::from_secs(4),
        "{:?}",
        written_at.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_with_text_ids_are_deleted() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("ALTER TABLE outbox ALTER COLUMN id TYPE text")
        .await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.cleanup.after", "1 second");
    let _outboxd = setup.start().await;
    // Without context headers, the record with id 7 could be another producer's.
    database
        .execute("INSERT INTO outbox VALUES ('7', 'claim', 'number', 't', '{}'), ('evt_0''1', 'claim', 'text', 't', '{}')")
        .await;
    assert_eq!(wait_until_deleted(&database, "text").await, "number");
}

#[tokio::test(flavor = "multi_thread")]
async fn integer_id_needs_record_of_same_connector() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute(
            "ALTER TABLE outbox ALTER COLUMN id TYPE int USING 1;
             INSERT INTO outbox VALUES (1, 'claim', 'other', 't', '{}'), (2, 'claim', 'unnamed', 't', '{}')",
        )
        .await;
    let claims = format!("{}.claim.events", database.name);
    topic::create(&database.services.kafka, &claims, 1).await;
    for (id, key, connector) in [
        ("1", "other", Some("another")),
        ("2", "unnamed", None),
        ("not a number", "invalid", None),
    ] {
        let mut headers = OwnedHeaders::new().insert(Header {
            key: "id",
            value: Some(id),
        });
        if connector.is_some() {
            headers = headers.insert(Header {
                key: "__debezium.context.connectorLogicalName",
                value: connector,
            });
        }
        let record = BaseRecord::to(&claims).key(key).payload("{}");
        topic::write_record(&database.services.kafka, record.headers(headers));
    }
    let mut setup = Setup::new(&database);
    setup.set("extended.headers.enabled", "true");
    setup.set("outboxd.cleanup.after", "1 second");
    let _outboxd = setup.start().await;
    database
        .execute("INSERT INTO outbox VALUES (3, 'claim', 'sent', 't', '{}')")
        .await;
    assert_eq!(wait_until_deleted(&database, "sent").await, "other unnamed");
}

#[tokio::test(flavor = "multi_thread")]
async fn large_table_is_not_scanned_to_find_new_topics() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let insert_unsent = "INSERT INTO outbox SELECT gen_random_uuid(), 'unsent', 'x', 't', '{}' FROM generate_series(1, 5000)";
    database.execute(insert_unsent).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.cleanup.after", "1 second");
    let outboxd = setup.start().await;
    let rows = "outboxd_table_rows,table=\"public.outbox\"";
    let wait_for_rows = async |expected: f64| {
        eventually("the table is surveyed", async || {
            (outboxd.metric(rows).await? == expected).then_some(())
        })
        .await;
    };
    wait_for_rows(5000.0).await;
    let send_and_wait = async |route: &str| {
        let insert = format!(
            "INSERT INTO outbox VALUES (gen_random_uuid(), '{route}', '{route}', 't', '{{}}')"
        );
        database.execute(&insert).await;
        wait_until_deleted(&database, route).await;
    };
    // The first deletion is followed by a second survey.
    let delete_unsent =
        "DELETE FROM outbox WHERE id IN (SELECT id FROM outbox WHERE aggregate_id = 'x' LIMIT 1)";
    database.execute(delete_unsent).await;
    send_and_wait("first").await;
    wait_for_rows(4999.0).await;
    // Any later survey would notice this deletion.
    database.execute(delete_unsent).await;
    send_and_wait("second").await;
    send_and_wait("third").await;
    assert_eq!(outboxd.metric(rows).await, Some(4999.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_topic_and_missing_index_are_reported() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, ADD seq bigserial PRIMARY KEY")
        .await;
    let claims = format!("{}.claim.events", database.name);
    let compact = [("cleanup.policy", "compact")];
    topic::create_with_config(&database.services.kafka, &claims, 1, &compact).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.cleanup.after", "1 second");
    let mut outboxd = setup.start().await;
    for key in ["first", "second"] {
        database.insert_event(key, "{}").await;
        wait_until_deleted(&database, key).await;
    }
    assert_eq!(outboxd.stop().await, 0);
    let compacted = format!("Topic {claims} is compacted");
    let log = outboxd.log();
    assert_eq!(log.matches(&compacted).count(), 1, "{log}");

    database.insert_event("sample", "{}").await;
    let index = "CREATE INDEX CONCURRENTLY ON \"public\".\"outbox\" (\"id\");";
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &[&compacted, index]);
    database.execute(index).await;
    let output = setup.run_command("check", &[]);
    assert!(!output.stdout.contains("CREATE INDEX"), "{output}");

    let kafka = &database.services.kafka;
    let one_day = [("cleanup.policy", "delete"), ("retention.ms", "86400000")];
    topic::set_configs(kafka, &claims, &one_day).await;
    let expiry = format!("Topic {claims} keeps its records for 24 h");
    eventually("check compares the periods", async || {
        let output = setup.run_command("check", &["--set", "outboxd.cleanup.after=2 days"]);
        assert_eq!(output.code, 0, "{output}");
        output.stdout.contains(&expiry).then_some(())
    })
    .await;
    let output = setup.run_command("check", &["--set", "outboxd.cleanup.after=2 h"]);
    assert!(!output.stdout.contains(&expiry), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_about_a_remote_outbox_until_a_row_is_deleted() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let warning = "may grow without limit";
    let is_reported = |setup: &Setup| setup.run_command("check", &[]).stdout.contains(warning);
    assert!(!is_reported(&setup));

    // The second host is never tried.
    setup.set("database.hostname", "localhost,primary.invalid");
    assert!(is_reported(&setup));

    database.insert_unchecked_event("old", "{}").await;
    let session = database.open_session().await;
    execute(&session, "DELETE FROM outbox").await;
    drop(session);
    eventually("the server has counted the deletion", async || {
        (!is_reported(&setup)).then_some(())
    })
    .await;
}

/// The row that was never sent has the same `ctid` as the delivered one, and the same id.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_delivered_row_of_a_partitioned_outbox_is_deleted() {
    for (id_type, id) in [
        ("uuid", "0b6f5c1e-8f0a-4c7e-9d55-3f1d2a9b7c10"),
        ("int", "7"),
        ("varchar(9)", r"it''s\"),
    ] {
        let database = TestDatabase::empty(Services::shared()).await;
        database
            .execute(&format!(
                "CREATE TABLE outbox (id {id_type}, aggregate_type text, aggregate_id text, type text, payload jsonb,
                     PRIMARY KEY (id, aggregate_id)) PARTITION BY LIST (aggregate_id);
                 CREATE TABLE first PARTITION OF outbox FOR VALUES IN ('unsent');
                 CREATE TABLE second PARTITION OF outbox DEFAULT"
            ))
            .await;
        let insert =
            |key| format!("INSERT INTO outbox VALUES ('{id}', 'claim', '{key}', 'T', '1')");
        database.execute(&insert("unsent")).await;

        let mut setup = Setup::new(&database);
        setup.set("outboxd.cleanup.after", "1 second");
        // A number proves a row only together with the connector's name.
        setup.set("extended.headers.enabled", "true");
        let _outboxd = setup.start().await;
        database.execute(&insert("delivered")).await;
        assert_eq!(wait_until_deleted(&database, "delivered").await, "unsent");
    }
}
