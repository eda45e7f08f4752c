//! Each stop at a place in the binlog, and its resumption.

use std::os::unix::fs::FileExt;

use super::insert;
use crate::mysql::gaps::skip_as_printed;
use crate::support::mysql::{OUTBOX_DDL, Outbox, Server};

/// The offset of the type in an event, and of the flags.
const TYPE: usize = 4;
const FLAGS: usize = 17;

/// Runs the connector until it stops, and returns its error message.
pub(in crate::mysql) fn run_until_stop(outbox: &Outbox) -> String {
    let (code, log) = outbox.setup.run_until_exit();
    assert_ne!(code, 0, "{log}");
    log
}

/// Expects a stop after exactly these events, and skips it as the message says.
#[track_caller]
pub(in crate::mysql) fn skip_stop(outbox: &Outbox, delivered: &[u64]) {
    let log = run_until_stop(outbox);
    assert_eq!(outbox.delivered_ids(), delivered, "{log}");
    assert!(!log.contains("confidential"), "{log}");
    skip_as_printed(outbox, &log);
}

/// Stores a first position, and makes the connector exit at a stop.
pub(in crate::mysql) async fn prepare(outbox: &mut Outbox) {
    outbox.setup.set("outboxd.on.fatal", "exit");
    assert_eq!(outbox.start().await.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_the_binlog_lacks_stop_delivery_until_skipped() {
    // Every connector on a server suspects a write in statement format.
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    prepare(&mut outbox).await;
    let values = "(aggregatetype, aggregateid, id) VALUES ('order', 'confidential', 100)";
    let steps = [
        format!(
            "SET binlog_format = STATEMENT; /* c */ REPLACE `{}`.outbox {values}",
            outbox.name
        ),
        "SET binlog_format = STATEMENT; RENAME TABLE outbox TO old; \
         CREATE TABLE outbox (PRIMARY KEY (id)) SELECT * FROM old"
            .to_owned(),
        format!("DELETE FROM outbox; SET binlog_row_image = MINIMAL; INSERT INTO outbox {values}"),
        format!(
            "DELETE FROM outbox; ALTER TABLE outbox DROP payload; INSERT INTO outbox {values}; \
             ALTER TABLE outbox ADD payload json"
        ),
    ];
    for (id, sql) in (1..).zip(&steps) {
        outbox.execute(&insert(id)).await;
        let session = outbox.open_session().await;
        let isolation = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";
        session.execute(&format!("{isolation}; {sql}")).await;
    }
    outbox.execute(&insert(5)).await;
    // The first skip passes both statements, and none of the other stops.
    for count in [1, 3] {
        skip_stop(&outbox, &Vec::from_iter(1..=count));
    }

    // A row from before its payload's column is a single event.
    let log = run_until_stop(&outbox);
    assert!(log.contains("event 100 from"), "{log}");
    let arguments = ["--id", "100", "--reason", "test"];
    let skip = outbox.setup.run_command("skip", &arguments);
    skip.assert_exit(0, &[]);

    let _outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(5).await, [1, 2, 3, 4, 5]);
}

/// Runs a transaction, and rewrites the last of its events whose description starts with `info`.
async fn run_and_edit(outbox: &Outbox, sql: &str, info: &str, edit: impl Fn(&mut [u8])) {
    let (file, start) = outbox.binlog_end().await;
    outbox.execute(sql).await;
    let events = format!("SHOW BINLOG EVENTS IN '{file}' FROM {start}");
    let events = outbox.query(&events).await;
    let mut events = events.iter();
    let event = events.rfind(|it| it[5].as_ref().unwrap().starts_with(info));
    let offset = |index: usize| {
        event.unwrap()[index]
            .as_ref()
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    let path = outbox.server.data_dir().join(file);
    let file = std::fs::File::options()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let mut bytes = vec![0; (offset(4) - offset(1)) as usize];
    file.read_exact_at(&mut bytes, offset(1)).unwrap();
    let (event, checksum) = bytes.split_last_chunk_mut().unwrap();
    edit(event);
    *checksum = crc32fast::hash(event).to_le_bytes();
    file.write_all_at(&bytes, offset(1)).unwrap();
}

/// Replaces the end of a statement's text.
fn end_with(text: &'static str) -> impl Fn(&mut [u8]) {
    move |event| {
        let start = event.len() - text.len();
        event[start..].copy_from_slice(text.as_bytes());
    }
}

/// The server has to be provoked into an incident. It writes the other events only in other
/// versions or with other storage engines, so they are edited into its binlog.
#[tokio::test(flavor = "multi_thread")]
async fn incidents_and_unreadable_transactions_stop_delivery_until_skipped() {
    let server = Server::dedicated().gtids();
    let server = server.option("--max-binlog-stmt-cache-size=4096");
    let server = server.option("--binlog-stmt-cache-size=4096").start();
    let mut outbox = Outbox::with_table(&server, OUTBOX_DDL).await;
    prepare(&mut outbox).await;
    let transaction = |first, between: &str, last| {
        format!(
            "BEGIN; {}; {between}; {}; COMMIT",
            insert(first),
            insert(last)
        )
    };
    let savepoints = format!("SAVEPOINT s; {}; SAVEPOINT sxx", insert(100));
    let rollback = end_with("ROLLBACK TO `s`");
    run_and_edit(
        &outbox,
        &transaction(1, &savepoints, 2),
        "SAVEPOINT",
        rollback,
    )
    .await;

    outbox
        .execute("CREATE TABLE notes (note text) ENGINE=MyISAM")
        .await;
    let too_large = "INSERT INTO notes VALUES (REPEAT('x', 60000))";
    outbox.try_execute(too_large).await.unwrap_err();

    let unknown = |event: &mut [u8]| event[TYPE] = 99;
    run_and_edit(
        &outbox,
        &transaction(3, "SAVEPOINT s", 4),
        "SAVEPOINT",
        unknown,
    )
    .await;

    let ignorable = |event: &mut [u8]| (event[TYPE], event[FLAGS]) = (28, 0x80);
    run_and_edit(&outbox, &insert(101), "COMMIT", ignorable).await;
    outbox.execute(&insert(5)).await;

    let accented = transaction(102, "SAVEPOINT `é`; SAVEPOINT exx", 103);
    run_and_edit(&outbox, &accented, "SAVEPOINT", end_with("ROLLBACK TO `e`")).await;
    outbox.execute(&insert(6)).await;

    for delivered in [2, 2, 4, 5] {
        skip_stop(&outbox, &Vec::from_iter(1..=delivered));
    }
    let _outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(6).await, [1, 2, 3, 4, 5, 6]);
}
