//! The commands that pass a stop and repair its gap, and the proof that no row was deleted.

use crate::support::mysql::{OUTBOX_DDL, Outbox, Server, insert_sql};
use crate::support::outboxd::CommandOutput;

/// Runs the `skip` that a message suggests.
#[track_caller]
pub(super) fn skip_as_printed(outbox: &Outbox, message: &str) -> CommandOutput {
    let (_, rest) = message.split_once("--position ").expect(message);
    let place = rest.split(' ').next().unwrap();

    let arguments = ["--transaction", "--position", place, "--reason", "test"];
    let skip = outbox.setup.run_command("skip", &arguments);
    skip.assert_exit(0, &[]);
    skip
}

pub(super) fn list_gaps(outbox: &Outbox) -> CommandOutput {
    outbox.setup.run_subcommand(&["gaps", "list"], &[])
}

/// Returns the ID in the first command that a message suggests for a gap.
#[track_caller]
pub(super) fn find_gap(message: &str) -> String {
    let (_, rest) = message.split_once("--gap ").expect(message);
    rest.chars().take_while(char::is_ascii_digit).collect()
}

pub(super) fn send_missing(outbox: &Outbox, gap: &str) -> CommandOutput {
    outbox.setup.run_command("audit", &["--gap", gap, "--send"])
}

#[track_caller]
pub(super) fn close_gap(outbox: &Outbox, gap: &str) {
    let arguments = ["--gap", gap, "--reason", "test"];
    let close = outbox.setup.run_subcommand(&["gaps", "close"], &arguments);
    close.assert_exit(0, &[]);
}

/// Inserts an event in statement format, skips the stop, and returns the gap. Every connector on the
/// server suspects such a statement, so it must be a dedicated one.
pub(super) async fn open_gap(outbox: &Outbox, id: u64) -> String {
    assert!(!outbox.server.is_shared());
    let insert = insert_sql(id, "k", "{}");
    let sql = format!("SET binlog_format = STATEMENT; {insert}; SET binlog_format = ROW");
    outbox.execute(&sql).await;

    let peek = outbox.setup.run_command("peek", &[]);
    find_gap(&skip_as_printed(outbox, &peek.stderr).stdout)
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_closes_a_gap_only_if_the_server_shows_that_no_row_was_removed() {
    let ddl = OUTBOX_DDL.replace(
        "payload json",
        "payload json, created_at datetime DEFAULT CURRENT_TIMESTAMP",
    );
    let mut outbox = Outbox::with_table(&Server::dedicated().start(), &ddl).await;
    let account = "CREATE USER relay IDENTIFIED BY 'secret'; GRANT SELECT ON outbox TO relay; \
        GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO relay";
    outbox.execute(account).await;
    outbox.setup.set("database.user", "relay");
    outbox.setup.set("database.password", "secret");
    assert_eq!(outbox.start().await.stop().await, 0);

    let gap = open_gap(&outbox, 1).await;
    send_missing(&outbox, &gap).assert_exit(1, &["GRANT SELECT ON performance_schema"]);
    let script = outbox.setup.run_command("setup", &[]).stdout;
    outbox.execute(&script).await;

    let instrument = |is_enabled| {
        format!(
            "UPDATE performance_schema.setup_instruments SET enabled = '{is_enabled}' \
             WHERE name = 'wait/io/table/sql/handler'"
        )
    };
    outbox.execute(&instrument("NO")).await;
    send_missing(&outbox, &gap).assert_exit(1, &["does not count"]);
    outbox.execute(&instrument("YES")).await;
    send_missing(&outbox, &gap).assert_exit(0, &[]);

    // A backdated row lies outside the gap's period.
    let gap = open_gap(&outbox, 3).await;
    outbox
        .execute("UPDATE outbox SET created_at = now() - INTERVAL 2 DAY WHERE id = 3")
        .await;
    send_missing(&outbox, &gap).assert_exit(1, &["backdate", "--all"]);
    outbox
        .setup
        .run_command("audit", &["--all", "--send"])
        .assert_exit(0, &[]);
    list_gaps(&outbox).assert_exit(0, &["No gap is open"]);

    // The rename makes the server forget the delete.
    let gap = open_gap(&outbox, 2).await;
    for removal in [
        "DELETE FROM outbox WHERE id = 2",
        "ALTER TABLE outbox RENAME TO away; ALTER TABLE away RENAME TO outbox",
    ] {
        outbox.execute(removal).await;
        send_missing(&outbox, &gap).assert_exit(1, &["gaps close"]);
    }
    assert_eq!(outbox.delivered_ids(), [1, 3]);
}
