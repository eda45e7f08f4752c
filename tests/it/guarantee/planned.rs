//! Scenarios in which an operator changes the connector on purpose. The application deletes its rows at
//! once, so only the log has the events.

use super::deployment::{Deployment, OUTBOX, Rows, find_between};
use super::form::Form;
use super::relay::Verdict;
use super::source::{Loss, Source};
use crate::support::missing_events::run_as_printed;
use crate::support::topic;

/// Returns a stopped deployment with waiting events.
async fn stopped_with_backlog(source: Box<dyn Source>) -> Deployment {
    let mut deployment = Deployment::delivering(source).await;
    deployment.stop().await;
    deployment.write(OUTBOX, 3, Rows::Deleted).await;
    deployment
}

async fn deliver_one_more(deployment: &mut Deployment) {
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.assert_delivered().await;
}

async fn wait_for_problem(deployment: &Deployment, cause: &str) -> String {
    let find = |verdict: &Verdict| {
        let mut problems = verdict.problems.iter();
        Some(
            problems
                .find(|problem| problem.cause == cause)?
                .detail
                .clone(),
        )
    };
    deployment.relay.wait_until(cause, find).await
}

async fn wait_until_resolved(deployment: &Deployment, cause: &str) {
    let is_resolved = |verdict: &Verdict| (!verdict.has_cause(&[cause])).then_some(());
    deployment
        .relay
        .wait_until("the problem has ended", is_resolved)
        .await;
}

pub async fn slot_is_renamed(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    deployment.set("slot.name", &format!("{}_new", deployment.source.name()));
    // This would otherwise create the slot, after the waiting events.
    deployment.set("snapshot.mode", "no_data");
    let setup = deployment.relay.setup.run_command("setup", &["--apply"]);
    assert!(!setup.stdout.contains("pg_create_logical"), "{setup}");
    deployment.start().await;
    deliver_one_more(&mut deployment).await;

    let message = wait_for_problem(&deployment, "slot_abandoned").await;
    let call = find_between(&message, "SELECT ", ")").expect(&message);
    deployment.source.execute(&format!("SELECT {call})")).await;
    wait_until_resolved(&deployment, "slot_abandoned").await;
    deliver_one_more(&mut deployment).await;
}

/// A role that loses its publication and has no other store cannot record its slot.
pub async fn slot_is_renamed_without_a_record(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    let old = deployment.source.name().to_owned();
    let sql = format!(
        "ALTER PUBLICATION {old} OWNER TO CURRENT_USER; COMMENT ON PUBLICATION {old} IS NULL"
    );
    deployment.source.execute(&sql).await;
    deployment.set("slot.name", &format!("{old}_new"));
    deployment.set("snapshot.mode", "no_data");
    let (code, log) = deployment.relay.setup.run_until_exit();
    assert_eq!(code, 3, "{log}");

    let former = find_between(&log, "run it with slot.name=", " ").expect(&log);
    deployment.set("slot.name", former);
    deployment.start().await;
    deployment.wait_for_last_event().await;
    deployment.assert_commands_agree().await;
}

pub async fn slot_name_and_tables_change_at_once(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    let former = deployment.relay.setup.connector.clone();
    deployment.set("slot.name", &format!("{}_new", deployment.source.name()));
    deployment.set("name", "successor");
    deployment.list(&[OUTBOX, "later_outbox"]);
    deployment.set("snapshot.mode", "no_data");
    deployment.relay.spawn();
    wait_for_problem(&deployment, "slot_abandoned").await;
    deployment.stop().await;

    deployment.relay.setup.connector = former;
    deployment.start().await;
    deployment.wait_for_last_event().await;
    deployment.assert_commands_agree().await;
}

pub async fn publication_is_renamed(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    let old = deployment.source.name().to_owned();
    let new = format!("{old}_new");
    deployment.set("publication.name", &new);
    let advice = format!("run with publication.name={old}");

    let check = deployment.relay.setup.run_command("check", &[]);
    check.assert_exit(3, &[&advice]);
    deployment.source.execute(&check.suggested_sql()).await;
    let sql = format!(
        "DO $$BEGIN EXECUTE (SELECT 'ALTER PUBLICATION {new} OWNER TO ' || pubowner::regrole
                             FROM pg_publication WHERE pubname = '{old}'); END$$"
    );
    deployment.source.execute(&sql).await;

    let (code, log) = deployment.relay.setup.run_until_exit();
    assert!(code == 3 && log.contains(&advice), "{log}");
    let setup = &deployment.relay.setup;
    setup.run_command("status", &[]).assert_exit(1, &[&advice]);
    setup
        .run_command("status", &["--for-upgrade"])
        .assert_exit(1, &[]);
    setup
        .run_subcommand(&["gaps", "list"], &[])
        .assert_exit(1, &[]);

    deployment.set("publication.name", &old);
    deployment.start().await;
    deliver_one_more(&mut deployment).await;
    deployment.stop().await;

    for name in [&new, &old] {
        deployment.write(OUTBOX, 2, Rows::Deleted).await;
        deployment.set("publication.name", name);
        deployment.start().await;
        deliver_one_more(&mut deployment).await;
        deployment.stop().await;
    }

    // The outbox joins the other publication too late, and then the backlog grows too large to count.
    let alter = |action| format!("ALTER PUBLICATION {new} {action} TABLE {OUTBOX}");
    deployment.source.execute(&alter("DROP")).await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.source.execute(&alter("ADD")).await;
    deployment.set("publication.name", &new);
    for sql in [
        "SELECT 1",
        "SELECT pg_logical_emit_message(true, 'filler', repeat('x', 70000000))",
    ] {
        deployment.source.execute(sql).await;
        let check = deployment.relay.setup.run_command("check", &[]);
        check.assert_exit(3, &[&advice]);
    }
}

pub async fn connector_switches_to_polling(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    let polling = ["--set", "outboxd.source.mode=poll"];
    let check = deployment.relay.setup.run_command("check", &polling);
    assert!(
        check
            .stdout
            .contains("with outboxd.source.mode=log until it"),
        "{check}"
    );

    deployment.start().await;
    deliver_one_more(&mut deployment).await;
}

pub async fn connector_is_renamed(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    deployment.set("name", "renamed");
    // Without the router, the prefix is a part of the destination.
    if deployment.source.form() == Form::Routed {
        deployment.set("topic.prefix", &format!("{}_new", deployment.source.name()));
    }
    deployment.set("snapshot.mode", "no_data");
    deployment.start().await;
    deliver_one_more(&mut deployment).await;
}

/// Under Debezium, a new name is the usual remedy for a position that the log has lost.
pub async fn connector_is_renamed_after_a_purge(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    deployment.allow_duplicates();
    deployment.stop().await;
    deployment
        .write_and_lose(OUTBOX, 2, Rows::Deleted, Loss::Purged)
        .await;

    // The second name inherits the gap.
    for name in ["renamed", "renamed-again"] {
        deployment.set("name", name);
        deployment.start().await;
        deployment.write(OUTBOX, 1, Rows::Kept).await;
        deployment.assert_gap_is_open().await;
        deployment.assert_commands_agree().await;
        deployment.stop().await;
    }
}

pub async fn offsets_topic_is_renamed(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    let topic = format!("{}-other", deployment.source.name());
    deployment.set("offset.storage.topic", &topic);
    deployment.set("snapshot.mode", "no_data");

    let foreign = format!("{}-carbon-offset.orders", deployment.source.name());
    topic::create(&deployment.kafka, &foreign, 1).await;
    let _producer = topic::open_transaction(&deployment.kafka, &foreign, "order-1");

    deployment.start().await;
    deliver_one_more(&mut deployment).await;
    topic::delete(&deployment.kafka, &foreign).await;
}

pub async fn position_table_is_renamed(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    let setup = &mut deployment.relay.setup;
    deployment.source.replace_position_table(setup).await;
    deployment.set("snapshot.mode", "no_data");
    deployment.start().await;
    deliver_one_more(&mut deployment).await;
}

pub async fn connector_is_renamed_and_readdressed(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    deployment.source.wait_until_cluster_is_recorded().await;
    deployment.stop().await;
    deployment.write(OUTBOX, 3, Rows::Deleted).await;

    deployment.set("name", "renamed");
    let address = deployment.kafka.replace("127.0.0.1", "localhost");
    assert_ne!(address, deployment.kafka);
    deployment.relay.setup.set_kafka_address(&address);
    deployment.start().await;
    deliver_one_more(&mut deployment).await;
}

pub async fn file_is_copied(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    let differs = |verdict: &Verdict| Some(verdict.has_cause(&["replicas_differ"]));

    let route = [(deployment.source.form().topic_option(), "elsewhere")];
    let mut copy = deployment.start_standby(&route).await;
    assert!(copy.wait_until("there is a verdict", differs).await);
    copy.stop().await;

    let replica = deployment.start_standby(&[]).await;
    assert!(!replica.wait_until("there is a verdict", differs).await);
    deployment.write(OUTBOX, 3, Rows::Deleted).await;
    std::mem::replace(&mut deployment.relay, replica)
        .stop()
        .await;
    deliver_one_more(&mut deployment).await;
}

pub async fn another_connector_takes_over(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    deployment.set("name", "successor");
    deployment.list(&[OUTBOX, "later_outbox"]);
    deployment.relay.spawn();

    let message = wait_for_problem(&deployment, "source_in_use").await;
    let arguments = find_between(&message, "`outboxd setup ", "`").expect(&message);
    deployment.list(&[OUTBOX]);
    run_as_printed(&format!("setup {arguments}")).assert_exit(0, &[]);
    deliver_one_more(&mut deployment).await;
}

/// Waits for the verdict of a connector that can write no comment. Returns whether it still stores its
/// state, as it must if it has a topic.
async fn wait_for_refused_comment(deployment: &Deployment) -> bool {
    let relay = &deployment.relay;
    let has_topic = relay.setup.connector.contains_key("offset.storage.topic");
    let is_shown = |verdict: &Verdict| {
        verdict
            .gaps_stored
            .filter(|is_stored| *is_stored == has_topic)
    };
    relay.wait_until("the store is judged", is_shown).await
}

pub async fn ddl_is_banned(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    let ban = "CREATE FUNCTION ban() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no DDL'; END$$;
               CREATE EVENT TRIGGER ban ON ddl_command_start EXECUTE FUNCTION ban()";
    deployment.source.execute(ban).await;

    // The second process finds a slot that has been read beyond its record.
    for _ in 0..2 {
        deployment.start().await;
        deployment.write(OUTBOX, 1, Rows::Deleted).await;
        deployment.wait_for_last_event().await;
        if !wait_for_refused_comment(&deployment).await {
            wait_for_problem(&deployment, "state_not_stored").await;
        }
        let is_quiet = |verdict: &Verdict| Some(verdict.is_quiet());
        assert!(
            deployment
                .relay
                .wait_until("there is a verdict", is_quiet)
                .await
        );
        deployment.stop().await;
    }

    deployment.start().await;
    deployment.source.execute("DROP EVENT TRIGGER ban").await;
    wait_until_resolved(&deployment, "state_not_stored").await;
    deployment.assert_delivered_without_page().await;
}

pub async fn role_is_rotated(source: Box<dyn Source>) {
    let mut deployment = stopped_with_backlog(source).await;
    let old = deployment.source.name().to_owned();
    let sql = format!(
        "CREATE ROLE {old}_2 LOGIN REPLICATION PASSWORD 'rotated'; GRANT SELECT ON {OUTBOX} TO {old}_2"
    );
    deployment.source.execute(&sql).await;
    deployment.set("database.user", &format!("{old}_2"));
    deployment.set("database.password", "rotated");

    deployment.start().await;
    deployment.wait_for_last_event().await;
    wait_for_refused_comment(&deployment).await;
    deployment.stop().await;

    deployment
        .source
        .execute(&format!("GRANT {old} TO {old}_2"))
        .await;
    deployment.start().await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.assert_delivered_without_page().await;
}
