//! Minimum role privileges, and how `outboxd check` reports each missing one.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

/// Extracts the SQL that `check` suggests below its errors, as a user would copy it.
fn extract_suggested_sql(output: &str) -> Vec<&str> {
    let mut sql = Vec::new();
    let mut is_error = false;
    for line in output.lines() {
        match line.strip_prefix("    ") {
            Some(statement) if is_error => sql.push(statement),
            Some(_) => {}
            None => is_error = line.starts_with("error: "),
        }
    }
    sql
}

#[tokio::test(flavor = "multi_thread")]
async fn each_privilege_is_required_and_suggested_sql_grants_it() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!(
            "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'pw';
             REVOKE ALL ON DATABASE {name} FROM PUBLIC; REVOKE ALL ON SCHEMA public FROM PUBLIC;
             GRANT CONNECT ON DATABASE {name} TO {role};
             GRANT USAGE ON SCHEMA public TO {role};
             GRANT SELECT ON outbox TO {role};
             CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert')"
        ))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", &role);
    setup.set("database.password", "pw");
    // This mode checks whether the table is empty, which requires SELECT.
    setup.set("snapshot.mode", "initial");
    let check = || setup.run_command("check", &[]);
    check().assert_exit(
        0,
        &[&format!("ok: Role {role} has the required privileges")],
    );

    for (revoke, expected, fix) in [
        (
            format!("ALTER ROLE {role} NOLOGIN"),
            "not permitted to log in",
            format!(r#"ALTER ROLE "{role}" LOGIN;"#),
        ),
        (
            format!("ALTER ROLE {role} NOREPLICATION"),
            "lacks the REPLICATION attribute",
            format!(r#"ALTER ROLE "{role}" REPLICATION;"#),
        ),
        (
            format!("REVOKE CONNECT ON DATABASE {name} FROM {role}"),
            "CONNECT",
            format!(r#"GRANT CONNECT ON DATABASE "{name}" TO "{role}";"#),
        ),
        (
            format!("REVOKE USAGE ON SCHEMA public FROM {role}"),
            "lacks USAGE on schema public",
            format!(r#"GRANT USAGE ON SCHEMA "public" TO "{role}";"#),
        ),
        (
            format!("REVOKE SELECT ON outbox FROM {role}"),
            "lacks SELECT on table public.outbox",
            format!(r#"GRANT SELECT ON "public"."outbox" TO "{role}";"#),
        ),
    ] {
        database.execute(&revoke).await;
        let output = check();
        output.assert_exit(3, &[expected]);
        let sql = extract_suggested_sql(&output.stdout);
        assert_eq!(sql, [fix.as_str()], "{output}");
        // `run` also fails without the privilege, and creates nothing.
        let (code, error) = setup.run_until_exit();
        assert_eq!(code, 3, "after {revoke}: {error}");
        assert_eq!(database.slot_column("slot_name").await, None, "{revoke}");
        for statement in sql {
            database.execute(statement).await;
        }
        check().assert_exit(
            0,
            &[&format!("ok: Role {role} has the required privileges")],
        );
    }

    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{name}.claim.events");
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
    assert_eq!(outboxd.stop().await, 0);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}
