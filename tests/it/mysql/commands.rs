//! The commands, with an account that has only what `outboxd setup` grants.

use serde_json::Value;

use crate::support::eventually;
use crate::support::mysql::{Outbox, Server};

const PASSWORD: &str = "relay-secret";

/// Creates the connector's account without privileges, and runs the script of `outboxd setup`.
async fn set_up(outbox: &mut Outbox) -> String {
    let user = outbox.name.clone();
    outbox.setup.set("database.user", &user);
    outbox.setup.set("database.password", PASSWORD);
    let script = print_script(outbox);
    let mut lines = script.lines().map(|it| it.trim_start_matches(['-', ' ']));
    let account = lines
        .find(|it| it.starts_with("CREATE USER"))
        .expect(&script);
    outbox.execute(&account.replace("...", PASSWORD)).await;
    outbox.execute(&script).await;
    script
}

fn print_script(outbox: &Outbox) -> String {
    let output = outbox.setup.run_command("setup", &[]);
    output.assert_exit(0, &[]);
    output.stdout
}

fn status(outbox: &Outbox) -> Value {
    let output = outbox.setup.run_command("status", &["--json"]);
    output.assert_exit(0, &[]);
    serde_json::from_str(&output.stdout).expect("JSON")
}

/// Inserts an event into the table that `outboxd setup` creates.
async fn insert(outbox: &Outbox, id: u64) {
    let columns = "id, aggregatetype, aggregateid, type, payload";
    let values = format!(r#"{id}, 'order', 'A-1', 'Placed', '{{"n": {id}}}'"#);
    let sql = format!("INSERT INTO outbox ({columns}) VALUES ({values})");
    outbox.execute(&sql).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_commands_work_with_the_privileges_from_setup() {
    let mut outbox = Outbox::with_table(&Server::shared(), "DO 0").await;
    let script = set_up(&mut outbox).await;
    assert_eq!(script.matches("\nGRANT ").count(), 2, "{script}");
    let again = print_script(&outbox);
    assert!(!again.contains("CREATE "), "{again}");
    outbox.execute(&again).await;
    let run = |command, arguments: &[&str]| outbox.setup.run_command(command, arguments);
    run("setup", &["--apply"]).assert_exit(2, &[]);
    run("check", &[]).assert_exit(0, &["`outboxd run` can start"]);
    assert_eq!(status(&outbox)["confirmed_position"], Value::Null);

    let mut outboxd = outbox.start().await;
    insert(&outbox, 1).await;
    outbox.wait_for_id(1).await;
    run("check", &[]).assert_exit(0, &["Existing topics: "]);
    assert_eq!(status(&outbox)["active"], true);
    let page = eventually("the page shows the binlog", async || {
        let overview: Value = serde_json::from_str(&outboxd.get("/overview").await.1).ok()?;
        let page = overview["connectors"][0].clone();
        page["binlog"]["headroom_seconds"].is_u64().then_some(page)
    })
    .await;
    assert_eq!(page["capture"], Value::Null);
    let (_, metrics) = outboxd.get("/metrics").await;
    assert!(metrics.contains(r#"plugin="mysql""#) && !metrics.contains("outboxd_capture_"));
    assert_eq!(outboxd.stop().await, 0);

    insert(&outbox, 2).await;
    let binlog = status(&outbox)["binlog"].take();
    assert_eq!(binlog["retention_seconds"], 30 * 24 * 60 * 60);
    assert!(binlog["lag_bytes"].as_u64() > Some(0), "{binlog}");
    let peeked = run("peek", &[]);
    peeked.assert_exit(0, &[r#"{"n":2}"#]);
    assert!(!peeked.stdout.contains(r#"{"n":1}"#), "{peeked}");
    run("audit", &["--all"]).assert_exit(0, &["delivered      1", "pending        1"]);
    run("find", &["1"]).assert_exit(0, &["offset 0"]);
    run("replay", &["--id", "1", "--apply"]).assert_exit(0, &[]);
    assert_eq!(outbox.delivered_ids(), [1, 1]);
    outbox.execute(&format!("DROP USER {}", outbox.name)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_prepares_the_position_table_for_another_sink() {
    let mut outbox = Outbox::with_table(&Server::shared(), "DO 0").await;
    outbox.setup.set("outboxd.sink.type", "stdout");
    set_up(&mut outbox).await;
    for id in [1, 2] {
        let mut outboxd = outbox.start().await;
        insert(&outbox, id).await;
        let payload = format!(r#"{{"n":{id}}}"#);
        let has_event = async || outboxd.stdout().contains(&payload).then_some(());
        eventually("the event is printed", has_event).await;
        assert_eq!(outboxd.stop().await, 0);
        // Both processes append to one file.
        let printed = outboxd.stdout();
        assert_eq!(printed.lines().count() as u64, id, "{printed}");
    }
    assert!(status(&outbox)["confirmed_position"].is_string());
    outbox.execute(&format!("DROP USER {}", outbox.name)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_tables_work_with_the_script_from_setup() {
    for server in [Server::shared(), Server::shared_mariadb()] {
        let mut outbox = Outbox::with_table(&server, "DO 0").await;
        if server.is_mariadb() {
            outbox.setup.set("connector.class", "MariaDbConnector");
            let refusal = outbox.setup.run_command("check", &[]);
            refusal.assert_exit(2, &[]);
            let has = |text| refusal.stderr.contains(text);
            assert!(
                has("MariaDB's binlog") && has("outboxd.source.mode"),
                "{refusal}"
            );
        }
        outbox.setup.set("outboxd.source.mode", "poll");
        let script = set_up(&mut outbox).await;
        assert_eq!(script.matches("\nGRANT ").count(), 1, "{script}");
        let again = print_script(&outbox);
        assert!(
            !again.contains("CREATE ") && !again.contains("ALTER "),
            "{again}"
        );

        // An existing table gets what it lacks.
        let drop = "ALTER TABLE outbox DROP INDEX outbox_pending, DROP COLUMN processed_on_utc";
        outbox.execute(drop).await;
        outbox.execute(&print_script(&outbox)).await;
        let run = |command, arguments: &[&str]| outbox.setup.run_command(command, arguments);
        run("check", &[]).assert_exit(0, &["`outboxd run` can start"]);

        insert(&outbox, 1).await;
        run("status", &[]).assert_exit(0, &["pending         1 "]);
        let mut outboxd = outbox.start().await;
        outbox.wait_for_id(1).await;
        assert_eq!(outboxd.stop().await, 0);
        run("audit", &["--all"]).assert_exit(0, &["delivered      1"]);
        outbox.execute(&format!("DROP USER {}", outbox.name)).await;
    }
}
