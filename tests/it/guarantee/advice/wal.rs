//! Advice about PostgreSQL's WAL.

mod fixes;
mod lost_slot;
mod runbooks;
mod unread_slot;

use super::{Step, fix_below};
use crate::guarantee::deployment::{Deployment, OUTBOX, Rows};
use crate::guarantee::form::Form;
use crate::guarantee::source::{Publication, Wal};
use crate::support::missing_events::run_as_printed;
use crate::support::role::Role;
use crate::support::services::{Services, scratch_dir, skip_before_postgres};

/// Returns a connector that has never run, after [`administer`] has run `sql`. The application owns the
/// outbox, and the connector's role has only REPLICATION, SELECT and a publication of the inserts.
/// The advice for other operations differs, so it always has the router.
async fn deployment_after(sql: &str) -> Deployment {
    let source = Wal::with_form(Publication::OfOutboxes, Role::Owner, Form::Routed).await;
    let deployment = Deployment::new(Box::new(source)).await;
    deployment.create_outbox(OUTBOX).await;
    administer(&deployment, sql).await;
    deployment
}

/// Runs SQL in which `$N` is the connector's role, publication and slot, and `$N_app` the application.
async fn administer(deployment: &Deployment, sql: &str) {
    let sql = sql.replace("$N", deployment.source.name());
    deployment.source.execute(&sql).await;
}

/// Returns the `setup` command of a message, with the administrator filled in.
fn setup_step(message: &str) -> Step {
    Step::command(&message.replace("ADMIN@", "postgres:postgres@"), "setup")
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_publication_is_one_error_in_init_check_and_run() {
    let mut deployment = deployment_after("DROP PUBLICATION $N").await;
    let setup = &mut deployment.relay.setup;
    setup.connector.remove("publication.autocreate.mode");

    let name = deployment.source.name();
    let file = scratch_dir("init").join("connector.properties");
    let init = run_as_printed(&format!(
        "init --database postgres://{name}:relay-password@localhost:{}/{name} --brokers {} {}",
        Services::shared().pg_port,
        deployment.kafka,
        file.display()
    ));
    init.assert_exit(3, &[&format!("`outboxd setup {} --apply", file.display())]);
    let check = setup.run_command("check", &[]);
    for report in [&init, &check] {
        assert_eq!(report.stdout.matches("error: ").count(), 1, "{report}");
    }

    let (code, log) = setup.run_until_exit();
    assert_eq!(code, 3, "{log}");
    for text in [&init.stdout, &check.stdout, &log] {
        assert!(text.contains("may not create it"), "{text}");
        let promise = format!("Publication {name} does not exist; `run` will create it");
        assert!(!text.contains(&promise), "{text}");
        assert!(
            !text.contains("OWNER TO") && !text.contains("GRANT CREATE"),
            "{text}"
        );
    }

    deployment
        .follow_while_writing(&[Rows::Kept], [setup_step(&log), Step::Start])
        .await;
    deployment.assert_unharmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_adds_a_table_without_a_key_to_a_publication_of_deletes() {
    let sql = "ALTER PUBLICATION $N DROP TABLE outbox;
        ALTER PUBLICATION $N SET (publish = 'insert, update, delete');
        ALTER TABLE outbox DROP CONSTRAINT outbox_pkey";
    let mut deployment = deployment_after(sql).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    let script = deployment.relay.setup.run_command("setup", &[]).stdout;
    deployment
        .follow_while_writing(&[Rows::Kept], Step::script(&script))
        .await;
    deployment.start().await;
    deployment.assert_unharmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_is_not_published_if_its_deletes_would_fail() {
    if skip_before_postgres(18) {
        return;
    }
    let sql = "ALTER PUBLICATION $N DROP TABLE outbox;
        ALTER PUBLICATION $N SET (publish = 'insert, update, delete');
        ALTER TABLE outbox DROP CONSTRAINT outbox_pkey; GRANT $N_app TO $N";
    let mut deployment = deployment_after(sql).await;
    deployment.set("publication.autocreate.mode", "filtered");
    let setup = &deployment.relay.setup;

    let (code, log) = setup.run_until_exit();
    assert!(code == 3 && log.contains("REPLICA IDENTITY FULL"), "{log}");

    let refusal = "without generated column 'kind'";
    for change in [
        "ADD kind text GENERATED ALWAYS AS (aggregatetype) STORED",
        "REPLICA IDENTITY FULL",
        "DROP kind, ADD kind text GENERATED ALWAYS AS (aggregatetype) VIRTUAL",
    ] {
        administer(&deployment, &format!("ALTER TABLE outbox {change}")).await;
        let applied = setup.run_command("setup", &["--apply"]);
        assert!(
            applied.code == 3 && applied.stderr.contains(refusal),
            "{applied}"
        );
        let (code, log) = setup.run_until_exit();
        assert!(code == 3 && log.contains(refusal), "{log}");
        administer(&deployment, "DELETE FROM outbox").await;
    }

    let check = setup.run_command("check", &[]);
    let mut steps = Step::script(&fix_below(&check.stdout, refusal));
    steps.push(Step::Start);
    deployment.follow_while_writing(&[Rows::Kept], steps).await;
    deployment.assert_unharmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn command_that_checks_for_missed_events_sends_nothing() {
    let mut deployment = deployment_after("ALTER PUBLICATION $N DROP TABLE outbox").await;
    administer(
        &deployment,
        "SELECT pg_create_logical_replication_slot('$N', 'pgoutput')",
    )
    .await;
    deployment.write(OUTBOX, 2, Rows::Kept).await;
    // This sink cannot be read back.
    deployment.set("outboxd.sink.type", "null");

    let check = deployment.relay.setup.run_command("check", &[]);
    let fix = fix_below(&check.stdout, "does not include table");
    let (_, command) = fix.split_once("were missed: outboxd ").expect(&fix);
    run_as_printed(command).assert_exit(0, &["2 events would be"]);
}
