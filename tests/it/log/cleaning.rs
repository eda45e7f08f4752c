//! `outboxd.cleanup.after` deletes rows whose records are in their topics for long enough, and no others.

use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::BaseRecord;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::{eventually, topic};

async fn rows(database: &TestDatabase) -> Option<String> {
    let sql = "SELECT string_agg(aggregate_id, ' ' ORDER BY aggregate_id) FROM outbox";
    database.ask(sql).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_is_in_its_topic_is_deleted() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    // The second event never goes anywhere.
    let withhold = (
        "FAILPOINTS".to_owned(),
        "withhold-event=1*off->1*return->off".to_owned(),
    );
    setup.environment.push(withhold);
    let mut outboxd = setup.start().await;
    for key in ["a-sent", "b-withheld", "c-sent"] {
        database.event(key, "{}").await;
    }
    database
        .execute("INSERT INTO outbox VALUES (gen_random_uuid(), 'no topic', 'd-dead', 't', '{}')")
        .await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    setup.environment.clear();
    // Nothing is deleted unless it is asked for.
    assert_eq!(
        rows(&database).await.as_deref(),
        Some("a-sent b-withheld c-sent d-dead")
    );

    setup.set("outboxd.cleanup.after", "1 second");
    let mut outboxd = setup.start().await;
    database.event("e-later", "{}").await;
    eventually("delivered rows are gone", async || {
        (rows(&database).await.as_deref() == Some("b-withheld d-dead")).then_some(())
    })
    .await;
    eventually("it is measured", async || {
        let of_table = |metric: &str| format!("{metric},table=\"public.outbox\"");
        let deleted = outboxd
            .metric(&of_table("outboxd_deleted_rows_total"))
            .await?;
        let left = outboxd.metric(&of_table("outboxd_table_rows")).await?;
        (deleted == 3.0 && left == 2.0).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    // The deletions are no events, and what is left can still be sent.
    setup
        .tell("audit", &["--all"])
        .expect(1, &["missing        1\n", "dead letters   1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_is_young_or_in_another_topic_deletes_nothing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let claims = format!("{}.claim.events", database.name);
    let now = std::time::UNIX_EPOCH
        .elapsed()
        .expect("after 1970")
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
    let mut setup = Setup::of(&database);
    setup.set("snapshot.mode", "no_data");
    setup.set("outboxd.cleanup.after", "2 hours");
    let _outboxd = setup.start().await;
    let left = eventually("the old row is gone", async || {
        Some(rows(&database).await.unwrap_or_default()).filter(|rows| !rows.contains("old"))
    });
    assert_eq!(left.await, "elsewhere young");
}

/// `pg_cron` is not installed here: a table stands for its own.
#[tokio::test(flavor = "multi_thread")]
async fn check_names_the_right_that_lacks_and_who_deletes_without_looking() {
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
    let mut setup = Setup::of(&database);
    setup.set("database.user", name);
    setup.set("database.password", "pw");
    setup.set("outboxd.cleanup.after", "2 days");
    let grant = format!("GRANT DELETE ON \"public\".\"outbox\" TO \"{name}\";");
    let said = setup.tell("check", &[]);
    for words in [grant.as_str(), "Job 7 of pg_cron", "cron.unschedule(7)"] {
        assert!(said.output.contains(words), "{words} is missing in {said}");
    }
    database
        .execute(&format!("REVOKE USAGE ON SCHEMA cron FROM {name}"))
        .await;
    let said = setup.tell("check", &[]);
    assert!(
        said.output.contains(&grant) && said.output.contains("may not see the jobs"),
        "{said}"
    );
    database.execute(&grant).await;
    let said = setup.tell("check", &[]);
    assert!(!said.output.contains("GRANT DELETE"), "{said}");
    assert!(!said.output.contains("no UUIDs"), "{said}");
    // Another producer can have the same numbers.
    let numbers = "ALTER TABLE outbox ALTER COLUMN id TYPE bigint USING 1";
    database.execute(numbers).await;
    let said = setup.tell("check", &[]);
    assert!(said.output.contains("no UUIDs"), "{said}");
    database
        .execute(&format!("DROP OWNED BY {name}; DROP ROLE {name}"))
        .await;
}
