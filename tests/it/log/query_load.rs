//! The queries that outboxd runs while streaming.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services};

/// Returns the statements executed by outboxd's sessions, according to the server log.
fn statements(postgres: &DedicatedPostgres) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for line in postgres.log().lines() {
        match entries.last_mut() {
            // Continuation lines start with a tab.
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

/// Events are read only from the WAL: the table is never queried, and the catalog only rarely.
#[tokio::test(flavor = "multi_thread")]
async fn outbox_table_is_not_queried_while_streaming() {
    const EVENTS: usize = 300;
    // Log every statement, prefixed with the application name.
    let postgres = DedicatedPostgres::start_with(&["log_statement=all", "log_line_prefix=%a|"]);
    let services = Services::shared().with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;
    let mut setup = Setup::new(&database);
    // Use the production check intervals.
    setup.use_real_timers();
    let _outboxd = setup.start().await;
    database.insert_event("CLM-0", "{}").await;
    database.wait_until_confirmed().await;
    let before = statements(&postgres).len();
    assert!(before > 0, "{}", postgres.log());

    for number in 0..EVENTS {
        database
            .insert_event(&format!("CLM-{}", number % 7), "{}")
            .await;
    }
    database.wait_until_confirmed().await;
    // Wait for two of the periodic checks.
    let queries = eventually("two periodic checks run", async || {
        let recent = statements(&postgres).split_off(before);
        let queries = recent
            .iter()
            .filter(|line| line.contains("pg_replication_slots"));
        (queries.count() >= 2).then_some(recent)
    })
    .await;
    println!(
        "{EVENTS} events and two periodic checks: {} statements",
        queries.len()
    );
    assert!(queries.len() < 60, "{queries:#?}");
    for statement in &queries {
        // One catalog query has a column named `outbox`, and another has that name in an array.
        let statement = statement.replace(r#"'{"outbox"}'"#, "");
        let names = [
            "public.outbox",
            "\"outbox\"",
            "FROM outbox",
            "JOIN outbox",
            "ONLY outbox",
        ];
        let references_outbox = names.iter().any(|name| statement.contains(name));
        assert!(!references_outbox, "{statement}");
    }
}
