//! Scenarios that follow the advice about a polled table, as [`crate::guarantee::advice`] describes.

use super::deployment::{Deployment, Flaw, ORDER, OUTBOX};
use crate::guarantee::advice::Step;
use crate::support::missing_events::run_as_printed;
use crate::support::{eventually, topic};

impl Deployment {
    /// Performs the steps while the application writes. It keeps its rows, as polling requires.
    async fn follow(&mut self, steps: impl IntoIterator<Item = Step>) {
        let rights = self.source.application_rights().await;
        self.write("a").await;

        for step in steps {
            println!("following {step:?}");
            match &step {
                Step::Sql(sql) => self.source.execute(sql).await,
                Step::Command(arguments) => run_as_printed(arguments).assert_exit(0, &[]),
                Step::Stop => self.relay.stop().await,
                Step::Start => self.relay.spawn(),
                _ => unreachable!("no advice about a polled table has {step:?}"),
            }

            let remaining = self.source.application_rights().await;
            step.assert_rights_kept(&rights, &remaining);
            self.write("a").await;
        }
    }

    /// Checks that every event is delivered, and that the application can still write and migrate.
    async fn assert_unharmed(&mut self) {
        let id = self.write("a").await;
        self.assert_delivered().await;

        self.source.update_delete_and_migrate(id).await;
        self.write("a").await;
        self.assert_delivered().await;
    }
}

/// Returns the SQL that `check` prints for a table without the optional columns.
async fn provoke_fixes(deployment: &mut Deployment) -> String {
    deployment.source.grant(&mut deployment.relay.setup).await;
    for (column, new_name) in [("attempts", "x"), ("last_error", "y"), ("created_at", "z")] {
        deployment.source.rename_column(column, new_name).await;
    }

    let check = deployment.run("check");
    check.assert_exit(0, &["counting delivery attempts"]);
    check.suggested_sql()
}

pub async fn columns_and_indexes_are_added(mut deployment: Deployment) {
    let fixes = provoke_fixes(&mut deployment).await;
    deployment.follow(Step::script(&fixes)).await;

    // PostgreSQL's role has privileges on single columns, and the new time can change the order.
    let fixes = deployment.run("check").suggested_sql();
    let scripts = Some(fixes.as_str()).filter(|sql| !sql.is_empty());
    let steps = scripts.into_iter().flat_map(Step::script);
    deployment.follow(steps.chain([Step::Start])).await;

    deployment.assert_unharmed().await;
    assert_eq!(deployment.run("check").suggested_sql(), "");
}

/// A statement that kept waiting for its lock would block every later insert.
pub async fn fix_yields_to_an_open_transaction(mut deployment: Deployment) {
    let fixes = provoke_fixes(&mut deployment).await;
    let fix = fixes
        .lines()
        .find(|line| line.contains("attempts"))
        .expect(&fixes);
    deployment.source.rename_column("x", "attempts").await;
    let id = deployment.write("a").await;

    let _transaction = deployment.source.lock(id).await;
    let error = deployment
        .source
        .expect_error(&fix.replace("attempts", "tries"))
        .await;
    assert!(error.contains("timeout"), "{error}");
    deployment.write("a").await;
}

pub async fn default_mark_is_removed(mut deployment: Deployment) {
    deployment.write("a").await;
    deployment.start().await;
    deployment.assert_delivered().await;

    let old = "'2020-01-01'";
    deployment.source.set_default("processed_at", old).await;
    let advice = deployment.wait_for_problem("default_mark").await;
    deployment.mark = "DEFAULT";
    let check = deployment.run("check").stdout;
    assert!(
        check.contains("stop outboxd, change the default"),
        "{advice}\n{check}"
    );

    let steps = [
        Step::Stop,
        Step::Sql(format!(
            "ALTER TABLE {OUTBOX} ALTER COLUMN processed_at SET DEFAULT NULL"
        )),
        Step::Sql(format!(
            "UPDATE {OUTBOX} SET processed_at = NULL WHERE processed_at = {old}"
        )),
        Step::Start,
    ];
    deployment.follow(steps).await;
    deployment.assert_unharmed().await;
}

pub async fn dead_row_is_retried(mut deployment: Deployment) {
    deployment.set("outboxd.poll.max.attempts", "1");
    deployment.write_with("a", Flaw::Oversized).await;
    deployment.start().await;
    let log = eventually("the row is dead", async || {
        Some(deployment.relay.setup.combined_log())
            .filter(|log| log.contains("`outboxd dead retry "))
    })
    .await;

    let name = format!("{}.{ORDER}", deployment.source.name());
    topic::set_config(&deployment.kafka, &name, "max.message.bytes", "1000000").await;

    // A running instance trusts the old limit for 2 s, which would use up this row's only attempt.
    deployment
        .follow([Step::Stop, Step::command(&log, "dead retry"), Step::Start])
        .await;
    deployment.assert_unharmed().await;
}

pub async fn trial_consumes_nothing(mut deployment: Deployment) {
    deployment.source.grant(&mut deployment.relay.setup).await;
    let check = deployment
        .relay
        .setup
        .run_command("check", &["--set", "outboxd.sink.type=null"]);
    check.assert_exit(0, &["consumes events"]);

    deployment
        .follow([Step::command(&check.stdout, "peek"), Step::Start])
        .await;
    deployment.assert_unharmed().await;
}
