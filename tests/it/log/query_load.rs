//! What outboxd asks of the database while it streams.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnPostgres, Services};

/// The statements that outboxd's sessions have executed, as the server logged them.
fn statements(postgres: &OwnPostgres) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for line in postgres.log().lines() {
        match entries.last_mut() {
            // Further lines of an entry begin with a tab.
            Some(entry) if line.starts_with('\t') => entry.push_str(line),
            _ => entries.push(line.to_owned()),
        }
    }
    entries.retain(|entry| {
        entry.starts_with("outboxd|")
            && (entry.contains("execute ") || entry.contains("statement: "))
    });
    entries
}

/// Events come by the log alone: the table is never read, and the catalog seldom.
#[tokio::test(flavor = "multi_thread")]
async fn while_it_streams_the_outbox_is_not_asked_for_anything() {
    const EVENTS: usize = 300;
    // In one line each, so that a line is a statement.
    let postgres = OwnPostgres::start_with(&["log_statement=all", "log_line_prefix=%a|"]);
    let services = Services::shared().with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;
    let mut setup = Setup::of(&database);
    // As often as it looks for its users.
    setup.use_real_timers();
    let _outboxd = setup.start().await;
    database.event("CLM-0", "{}").await;
    database.all_confirmed().await;
    let before = statements(&postgres).len();
    assert!(before > 0, "{}", postgres.log());

    for number in 0..EVENTS {
        database.event(&format!("CLM-{}", number % 7), "{}").await;
    }
    database.all_confirmed().await;
    // Two of the looks that are taken all the time.
    let looks = eventually("the server is looked at twice", async || {
        let since = statements(&postgres).split_off(before);
        let looks = since
            .iter()
            .filter(|line| line.contains("pg_replication_slots"));
        (looks.count() >= 2).then_some(since)
    })
    .await;
    println!(
        "{EVENTS} events and two looks at the server: {} statements",
        looks.len()
    );
    assert!(looks.len() < 60, "{looks:#?}");
    for statement in &looks {
        let names = ["public.outbox", "\"outbox\"", " outbox "];
        let is_asked = names.iter().any(|name| statement.contains(name));
        assert!(!is_asked, "{statement}");
    }
}
