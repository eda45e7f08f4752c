//! Tests of the setup steps for reading the WAL.

use std::path::Path;

use super::*;
use crate::config;

fn steps_with(overrides: &[&str]) -> Vec<SetupStep> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("connectors/claims-outbox.json");
    let defaults = ["bootstrap.servers=localhost:9092", "database.password=x'y"];
    let overrides: Vec<String> = defaults
        .iter()
        .chain(overrides)
        .map(|o| (*o).to_owned())
        .collect();
    let config = config::load_connector(&file, None, &overrides, &config::Environment::default())
        .unwrap()
        .config
        .into_postgres();
    plan_steps(None, &RowFacts::default(), &config.unwrap()).unwrap()
}

fn sql(steps: &[SetupStep]) -> Vec<String> {
    let one_line = |sql: &String| sql.split_whitespace().collect::<Vec<_>>().join(" ");
    steps
        .iter()
        .flat_map(|step| step.sql.as_ref())
        .map(one_line)
        .collect()
}

#[test]
fn empty_database_gets_all_steps_in_order() {
    let mut statements = sql(&steps_with(&["snapshot.mode=no_data"]));
    let marker_sql = statements.pop().unwrap();
    assert!(
        marker_sql.contains("'outboxd slot=claims_outbox_slot'"),
        "{marker_sql}"
    );
    let store_sql = statements.remove(statements.len() - 2);
    assert!(
        store_sql.contains(r#"ALTER PUBLICATION "outboxd_state_debezium" OWNER TO "debezium";"#),
        "{store_sql}"
    );
    let publication_sql = statements.remove(statements.len() - 2);
    let creation = r#"CREATE PUBLICATION "claims_outbox_pub" FOR TABLE "public"."outbox" WITH (publish = 'insert, update');"#;
    assert!(publication_sql.contains(creation), "{publication_sql}");
    assert_eq!(
        statements,
        [
            r#"CREATE TABLE IF NOT EXISTS "public"."outbox" ( "id" uuid PRIMARY KEY, "aggregate_type" text NOT NULL, "aggregate_id" text NOT NULL, "type" text NOT NULL, "payload" jsonb, "created_at" timestamptz NOT NULL DEFAULT now() );"#,
            r#"CREATE ROLE "debezium" LOGIN REPLICATION PASSWORD :'password';"#,
            r#"GRANT CONNECT ON DATABASE "claims" TO "debezium";"#,
            r#"GRANT USAGE ON SCHEMA "public" TO "debezium";"#,
            r#"GRANT SELECT ON "public"."outbox" TO "debezium";"#,
            r#"SELECT pg_create_logical_replication_slot('claims_outbox_slot', 'pgoutput') WHERE pg_try_advisory_xact_lock(hashtextextended('outboxd slot=claims_outbox_slot', 0)) AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'claims_outbox_slot_holding_13ac46f7') AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'claims_outbox_slot');"#,
        ]
    );
}

#[test]
fn names_come_from_the_configuration() {
    let script = sql(&steps_with(&[
        "table.include.list=app.events,debezium.outbox",
        "database.user=we \"ird",
        "slot.name=s1",
        "publication.name=p1",
        "transforms.outbox.table.field.event.key=key",
        "transforms.outbox.table.fields.additional.placement=tenant:header",
    ]))
    .join("\n");
    for expected in [
        r#"CREATE TABLE IF NOT EXISTS "app"."events" ("#,
        r#""key" text NOT NULL"#,
        r#""tenant" text )"#,
        r#"CREATE ROLE "we ""ird" LOGIN"#,
        r#"GRANT USAGE ON SCHEMA "debezium" TO "we ""ird";"#,
        r#"ON SCHEMA "app" TO"#,
        r#"CREATE PUBLICATION "p1" FOR TABLE "app"."events", "debezium"."outbox""#,
        "slot('s1', 'pgoutput')",
        "'outboxd slot=s1'",
        "pubname = 'p1'",
    ] {
        assert!(
            script.contains(expected),
            "{expected} not found in\n{script}"
        );
    }
    assert!(
        !script.contains(" debezium") && !script.contains("claims_outbox"),
        "{script}"
    );
    assert!(!script.contains("x'y"), "{script}");
}

#[test]
fn publication_has_all_tables_on_request() {
    let statements = sql(&steps_with(&["publication.autocreate.mode=all_tables"]));
    let creation =
        r#"CREATE PUBLICATION "claims_outbox_pub" FOR ALL TABLES WITH (publish = 'insert');"#;
    assert!(
        statements.iter().any(|sql| sql == creation),
        "{statements:#?}"
    );
}
