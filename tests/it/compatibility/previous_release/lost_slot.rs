//! A slot that is lost during a rolling upgrade.

use super::Release;
use crate::log::slot_repair::site::{Site, write};
use crate::support::role::Role;

#[tokio::test(flavor = "multi_thread")]
async fn position_that_the_previous_release_holds_waits_for_the_command() {
    for role in Role::ALL {
        let mut site = Site::new(role, &[]).await;
        site.run_once().await;

        site.setup.program = Release::Previous.program();
        let mut previous = site.setup.start().await;
        site.fail_over(&write(2)).await;
        previous.wait_for_log("holds every event").await;
        previous.kill();

        site.setup.program = Release::Current.program();
        site.assert_waits("holds every event");
        site.assert_command_repairs().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn previous_release_sends_nothing_ahead_of_an_interrupted_repair() {
    for role in Role::ALL {
        let mut site = Site::new(role, &[]).await;
        site.run_once().await;
        let id = uuid::Uuid::new_v4();
        let blocker = format!("INSERT INTO outbox VALUES ('{id}', 'not a topic', 'k', 'T', '0')");
        site.fail_over(&blocker).await;
        site.execute(&write(2)).await;

        let mut current = site.setup.spawn();
        current.wait_for_log(&id.to_string()).await;
        current.kill();
        site.execute(&format!("DELETE FROM outbox WHERE id = '{id}'"))
            .await;

        site.setup.program = Release::Previous.program();
        site.assert_waits("holds every event");

        site.setup.program = Release::Current.program();
        site.assert_command_repairs().await;
    }
}
