//! Tests of the state machine, with events that are built by hand.

use std::sync::LazyLock;

use super::assembler::{Assembler, Need};
use super::migrations::Migrations;
use super::naming::DefinitionRegistry;
use super::search::OutcomeFinder;
use crate::source::changes::{Change, ChangeContext, Result, TableFact};
use crate::source::mysql::binlog::columns::tests::{define, encode_map, table};
use crate::source::mysql::binlog::columns::{ColumnNames, KnownDefinitions, Outboxes};
use crate::source::mysql::binlog::event::{BinlogEvent, Body, Rows, RowsKind};
use crate::source::mysql::binlog::position::{BinlogFile, BinlogPosition};
use crate::source::mysql::binlog::resume::{Located, LogStream};
use crate::source::mysql::binlog::table_map::TableMap;
use crate::source::mysql::gtid::{Gtid, GtidOrigin, GtidSet};
use crate::source::mysql::options::MySqlOptions;
use crate::source::table::Table;

const SMALL_BUDGET: usize = 600;

static OPTIONS: LazyLock<MySqlOptions> = LazyLock::new(MySqlOptions::example);

fn gtid(number: u8) -> Gtid {
    let origin = GtidOrigin::new(uuid::Uuid::max(), b"").unwrap();
    Gtid::new(origin, number.into()).unwrap()
}

/// A connector that uses every column.
pub(in crate::source::mysql::binlog) struct Connector;

impl ChangeContext for Connector {
    fn register(&mut self, table: &Table) -> Result<Option<Vec<bool>>> {
        Ok(Some(vec![true; table.relation.columns.len()]))
    }

    fn recovery_command(&self) -> String {
        String::new()
    }
}

/// Returns the changes in a stream whose events arrive in groups of this size.
pub(in crate::source::mysql::binlog) async fn read_stream(
    start: &Located,
    mut stream: impl LogStream,
    group: usize,
) -> Vec<Change> {
    let outboxes = Outboxes::new(OPTIONS.tables.clone(), false);
    let after = start.position.clone();
    let mut assembler = Assembler::new(after, outboxes, None, ColumnNames::default(), 1 << 20);
    if start.suspicion.is_none() {
        assembler.suspect_repeats();
    }
    let map = TableMap::parse(&encode_map("id")).unwrap();

    let mut changes = Vec::new();
    let mut count = 0;
    while let Some(event) = stream.next().await.unwrap() {
        assembler.on_event(&event).unwrap();
        count += 1;
        if count % group == 0 {
            changes.extend(assembler.take_batch().changes);
        }

        if assembler.need().is_some() {
            let columns = Ok(define("id"));
            let answer = DefinitionRegistry::default().answer(
                &table("outbox"),
                &map,
                columns,
                Default::default(),
                &OPTIONS,
                &mut Connector,
            );
            assembler.on_answer(answer.unwrap());
        }
    }
    changes.extend(assembler.take_batch().changes);
    changes
}

/// Reads a log whose entries are separated by `|`. Entry N, from 1, has the offset 10 N.
///
/// `G` is a GTID event, `X` a commit, `+a` a table map and an insert into the outbox, and `@t` the
/// same for another table. Anything that [`with_events`] does not list is a statement.
struct Run {
    assembler: Assembler,
    output: Vec<String>,
    largest_batch: usize,
    lookaheads: usize,
}

fn with_events(entry: &str, start: u64, visit: &mut dyn FnMut(&BinlogEvent<'_>)) {
    // The server only announces the file after one that it has not closed.
    let length = if entry.starts_with('^') { 0 } else { 10 };
    let mut emit = |body| {
        visit(&BinlogEvent {
            timestamp: 1,
            server_id: 1,
            start,
            end: start + length,
            checksum: 7,
            body,
        });
    };
    let (head, tail) = entry.split_at(1);
    let map = encode_map("id");
    let image = match head {
        "+" if tail.is_empty() => vec![1, 0],
        "+" => [&[1, 1, 0, tail.len() as u8], tail.as_bytes()].concat(),
        _ => b"never decoded".to_vec(),
    };
    let rows = |table_id, kind| {
        Body::Rows(Rows {
            kind,
            table_id,
            rest: &image,
        })
    };
    match (head, tail) {
        ("G", number) => emit(Body::Gtid {
            gtid: number.parse().ok().map(gtid),
            commit_micros: Some(start),
        }),
        ("X", "") => emit(Body::Xid),
        ("P", phases) => emit(Body::XaPrepare {
            is_one_phase: phases == "1",
        }),
        ("!", _) => emit(Body::Incident),
        ("?", _) => emit(Body::Unknown(99)),
        ("*", _) => emit(rows(99, RowsKind::Insert)),
        ("~", _) => emit(Body::Heartbeat),
        (".", _) => emit(Body::Shutdown),
        ("/" | "^", file) => emit(Body::Rotate { file, offset: 4 }),
        ("=", number) => {
            let mut gtids = GtidSet::default();
            gtids.add(gtid(number.parse().unwrap()));
            emit(Body::PreviousGtids(gtids));
        }
        (">", file) => {
            emit(Body::Rotate { file, offset: 4 });
            emit(Body::FormatDescription);
            emit(Body::PreviousGtids(GtidSet::default()));
        }
        ("+" | "-" | "@", _) => {
            let table = if head == "@" { tail } else { "outbox" };
            let table_id = table.len() as u64;
            emit(Body::TableMap {
                table_id,
                database: "app",
                table,
                rest: &map,
            });
            let kind = if head == "-" {
                RowsKind::Delete
            } else {
                RowsKind::Insert
            };
            emit(rows(table_id, kind));
        }
        _ => emit(Body::Query {
            database: "app",
            sql: entry.as_bytes(),
            sql_mode: 0,
            variables: &[],
        }),
    }
}

fn for_each_event(log: &str, first: u64, visit: &mut dyn FnMut(&BinlogEvent<'_>)) {
    let entries = (10..).step_by(10).zip(log.split('|'));
    for (start, entry) in entries.filter(|(start, _)| *start >= first) {
        with_events(entry, start, visit);
    }
}

impl Run {
    fn new(max_bytes: usize, column_names: &str, ignores_case: bool) -> Self {
        let mut position = BinlogPosition::new(BinlogFile::parse("b.1").unwrap(), 10);
        let mut tables = KnownDefinitions::default();
        tables.define(&table("outbox"), &define("id"));
        position.tables = tables.into();
        let outboxes = Outboxes::new(OPTIONS.tables.clone().on_mysql(), ignores_case);
        let (own, names) = (table("position"), ColumnNames::parse(column_names).unwrap());
        Self {
            assembler: Assembler::new(position, outboxes, Some(&own), names, max_bytes),
            output: Vec::new(),
            largest_batch: 0,
            lookaheads: 0,
        }
    }

    /// Returns the changes, in short.
    fn read(&mut self, log: &str) -> String {
        for_each_event(log, 0, &mut |event| {
            self.assembler.on_event(event).unwrap();
            while !self.assembler.wants_events() {
                self.take_batch();
                if let Some(need) = self.assembler.need() {
                    self.meet(need, log);
                }
            }
        });
        self.take_batch();
        std::mem::take(&mut self.output).join(" ")
    }

    fn meet(&mut self, need: Need, log: &str) {
        if let Need::Outcome(mark) = need {
            let mut finder = OutcomeFinder::default();
            let mut is_complete = false;
            for_each_event(log, mark.start, &mut |event| {
                is_complete = is_complete || finder.visit(event, &mut self.assembler);
            });
            self.lookaheads += 1;
            return assert!(is_complete);
        }
        let question = self.assembler.question().unwrap();
        let map = TableMap::parse(question.table.columns.as_ref().unwrap()).unwrap();
        let (name, resolution) = (&question.table.name, question.to_evidence(&map).resolve());
        let answer = DefinitionRegistry::default().answer(
            name,
            &map,
            resolution,
            Default::default(),
            &OPTIONS,
            &mut Connector,
        );
        self.assembler.on_answer(answer.unwrap());
    }

    fn take_batch(&mut self) {
        let mut batch = self.assembler.take_batch();
        batch
            .changes
            .retain(|change| !matches!(change, Change::Table(_, TableFact::Decoded)));
        self.largest_batch = self.largest_batch.max(batch.changes.len());
        (self.output).extend(batch.findings.iter().map(|_| "warning".to_owned()));
        self.output
            .extend(batch.changes.iter().map(|change| match change {
                Change::Begin { position, .. } => format!("begin:{position}").replace("b.1:", ""),
                Change::Insert(_, row) => row.get(0).unwrap().unwrap().to_owned(),
                Change::Update(..) => panic!("no update is wanted"),
                Change::Obstacle(obstacle) => {
                    format!("stop:{}", obstacle.place).replace("b.1:", "")
                }
                Change::Suspicion(suspicion) if suspicion.is_routine => "routine".to_owned(),
                Change::Suspicion(suspicion) => match &suspicion.table {
                    Some(table) => format!("suspect:{}", table.name),
                    None => "suspect".to_owned(),
                },
                Change::Table(table, fact) => format!("{fact:?}:{}", table.name),
                Change::End(position) => format!("end:{position}").replace("b.1:", ""),
            }));
    }
}

fn read(log: &str) -> String {
    Run::new(1 << 20, "", false).read(log)
}

/// Returns the delivered rows, which must not depend on whether they fit in the budget.
#[track_caller]
fn rows(log: &str) -> String {
    let outputs = [1, SMALL_BUDGET, 2000, 4000, 1 << 20].map(|budget| {
        let output = Run::new(budget, "", false).read(log);
        let words = output
            .split(' ')
            .filter(|it| !it.starts_with("begin:") && !it.starts_with("end:"));
        Vec::from_iter(words).join(" ")
    });
    assert!(outputs.iter().all(|it| *it == outputs[0]), "{outputs:?}");
    outputs[0].clone()
}

#[test]
fn position_moves_only_at_commits() {
    assert_eq!(read("G|BEGIN|+a|@t|-|+b|X"), "begin:10 a b end:80");
    assert_eq!(read("BEGIN|+a|COMMIT"), "begin:10 a end:40");
    assert_eq!(read("G|BEGIN|@t|X|G|CREATE USER u|~|G|BEGIN|+a"), "end:70");
    assert_eq!(read("G|BEGIN|+a|~"), "");
    assert_eq!(read(">b.2"), "end:b.2:20");
}

#[test]
fn position_enters_a_file_only_after_its_header() {
    assert_eq!(read("G|DROP USER u|/b.2"), "end:30");
}

#[test]
fn gtid_is_added_at_its_commit_and_never_read_twice() {
    let mut run = Run::new(1 << 20, "", false);
    run.read("G1|BEGIN|+a|X|G3|DROP TABLE t|G2|BEGIN|+b");
    let has_read = |number| run.assembler.position().has_read(&gtid(number));
    assert_eq!([1, 2, 3].map(has_read), [true, false, true]);
    let log = "G1|BEGIN|+a|X|G2|DROP USER u|G1|BEGIN|+a|X|G2|DROP TABLE outbox|G3|BEGIN|+b|X";
    assert_eq!(rows(log), "a b");
}

#[test]
fn own_position_causes_no_further_position() {
    assert_eq!(read("G|BEGIN|@position|X|~"), "");
    assert_eq!(read("G|BEGIN|UPDATE position SET a=1|X"), "");
    assert_eq!(read("G|BEGIN|@position|@t|X"), "end:60");
}

#[test]
fn large_transaction_streams_after_one_look_ahead() {
    let mut run = Run::new(SMALL_BUDGET, "", false);
    let output = run.read(&format!("G|BEGIN|{}X|G|BEGIN|+b|X", "+a|".repeat(50)));
    let rows = "a ".repeat(50);
    assert_eq!(
        output,
        format!("begin:10 {rows}end:540 begin:540 b end:580")
    );
    assert!(run.largest_batch <= 4, "{}", run.largest_batch);
    assert_eq!(run.lookaheads, 1);
}

#[test]
fn rolled_back_rows_are_never_returned() {
    for (events, expected) in [
        ("+a|+b|+c|ROLLBACK", ""),
        ("+a|SAVEPOINT `s`|+b|+c|X", "a b c"),
        (
            "+a|SAVEPOINT `S`|+b|ROLLBACK TO \"s\"|+c|ROLLBACK TO s|+d|X",
            "a d",
        ),
        ("SAVEPOINT s|+a|SAVEPOINT s|+b|ROLLBACK TO s|X", "a"),
        (
            "+a|SAVEPOINT s|+b|SAVEPOINT t|+c|ROLLBACK TO t|+d|ROLLBACK TO s|+e|X",
            "a e",
        ),
        (
            "SAVEPOINT s|+a|ROLLBACK TO s|+b|SAVEPOINT t|+c|ROLLBACK TO t|X",
            "b",
        ),
        ("+a|SAVEPOINT t|+b|ROLLBACK TO unlogged|+c|X", "c"),
        ("+a|SAVEPOINT `é`|+b|X", "a b"),
        ("+a|SAVEPOINT `é`|+b|ROLLBACK TO e|X", "stop:10"),
    ] {
        assert_eq!(rows(&format!("G|BEGIN|{events}")), expected, "{events}");
    }
}

#[test]
fn xa_rows_are_returned_only_once_committed() {
    let prepared = "G|XA START X'78',X'',1|+a|+b|+c|XA END X'78',X'',1";
    let other = "G|XA COMMIT X'79',X'',1|G|BEGIN|+d|X";
    for (rest, expected) in [
        ("P1".to_owned(), "a b c"),
        (
            format!("P2|{other}|>b.2|G|XA COMMIT X'78',X'',1"),
            "a b c d",
        ),
        (format!("P2|{other}|G|XA ROLLBACK X'78',X'',1"), "d"),
        ("P2|G|XA START X'78',X'',1|P1".to_owned(), "stop:10"),
    ] {
        assert_eq!(rows(&format!("{prepared}|{rest}")), expected, "{rest}");
    }
    assert_eq!(read("G|XA START X'78',X'',1|@t|P2"), "end:50");
}

/// Returns a prepared XA transaction, which has three further entries.
fn prepare(id: &str, entries: &str) -> String {
    format!("G|XA START {id}|{entries}|P2")
}

#[test]
fn interleaved_xa_transactions_keep_their_order_without_a_look_ahead() {
    let log = [
        prepare("x", "+a|SAVEPOINT s|+undone|ROLLBACK TO s").as_str(),
        &prepare("y", "+undone"),
        "G|BEGIN|+b|X|G|XA ROLLBACK y",
        &prepare("y", "+c"),
        "G|XA COMMIT y|G|XA COMMIT x",
        &prepare("x", "+d"),
        "G|XA COMMIT x",
    ]
    .join("|");
    assert_eq!(rows(&log), "a b c d");

    let mut run = Run::new(1 << 20, "", false);
    run.read(&log);
    assert_eq!(run.lookaheads, 0);
    assert_eq!(run.assembler.output.withheld_bytes(), 0);
}

#[test]
fn nothing_passes_an_undecided_transaction() {
    let log = format!("G|DROP USER u|{}|G|BEGIN|+b|X|G|!|>b.2", prepare("x", "+a"));
    let mut run = Run::new(1 << 20, "", false);
    assert_eq!(run.read(&log), "end:30");

    let bytes = run.assembler.output.withheld_bytes();
    assert_eq!(run.read("G|BEGIN|@t|X"), "");
    assert_eq!(run.assembler.output.withheld_bytes(), bytes);

    // A command must not take the end of its stream for the end of the pending events.
    run.assembler.on_end_of_stream();
    assert!(matches!(run.assembler.need(), Some(Need::Outcome(_))));
}

#[test]
fn one_look_ahead_decides_all_transactions_that_fill_the_budget() {
    let prepared = ["x", "y", "z"].map(|id| prepare(id, "+a")).join("|");
    let others = "G|BEGIN|+b|X|".repeat(50);
    let log = format!("{prepared}|{others}G|XA COMMIT x|G|XA ROLLBACK z|G|XA COMMIT y");

    let mut run = Run::new(8000, "", false);
    assert_eq!(run.read(&log).matches(" a ").count(), 2);
    assert_eq!(run.lookaheads, 1);
}

#[test]
fn withheld_rows_are_returned_before_their_table_is_redefined() {
    let migration = "G|ALTER TABLE outbox RENAME COLUMN id TO other";
    let log = format!(
        "{}|{migration}|G|BEGIN|+b|X|G|XA COMMIT x",
        prepare("x", "+a")
    );

    let mut run = Run::new(1 << 20, "", false);
    run.read(&log);
    assert_eq!(run.lookaheads, 1);
    assert_eq!(rows(&log), "a b");
}

#[test]
fn prepared_transaction_without_a_certain_outcome_is_an_obstacle() {
    let uncertain = prepare("x", "+a|SAVEPOINT e|+b|ROLLBACK TO `é`");
    assert_eq!(rows(&format!("{uncertain}|G|XA COMMIT x")), "stop:10");
    assert_eq!(rows(&format!("{uncertain}|G|XA ROLLBACK x")), "");

    let mut run = Run::new(1 << 20, "", false);
    run.read(&format!("{}|G|BEGIN|+b|X", prepare("x", "+a")));
    let next = BinlogPosition::new(BinlogFile::parse("b.2").unwrap(), 4);
    run.assembler.on_damage(&next);
    assert_eq!(run.read("~"), "stop:10 end:50 begin:50 b end:90 stop:90");
}

#[test]
fn obstacle_comes_after_earlier_events_and_is_passed() {
    for (events, expected) in [
        (
            "BEGIN|+b|INSERT INTO outbox VALUES (1)|X",
            "stop:70 begin:70 b end:120",
        ),
        ("!", "stop:70 end:90"),
        ("BEGIN|?|?|X", "stop:70 end:120"),
        ("BEGIN|*|X", "stop:70 end:110"),
        ("BEGIN|+|X", "stop:70 end:110"),
        ("BEGIN|+b|G", "stop:70 end:100"),
    ] {
        let output = read(&format!("G|BEGIN|+a|X|G|DROP USER u|G|{events}"));
        assert_eq!(
            output,
            format!("begin:10 a end:50 end:70 {expected}"),
            "{events}"
        );
    }
    assert_eq!(rows("G|BEGIN|+a|+b|+c|G|BEGIN|+d|X"), "stop:10 d");
}

#[test]
fn transaction_without_a_certain_outcome_is_an_obstacle() {
    assert_eq!(rows("G|BEGIN|+a|>b.2|G|BEGIN|+d|X"), "stop:10 d");
    assert_eq!(
        rows("G|BEGIN|+a|SAVEPOINT e|+b|ROLLBACK TO `é`|X"),
        "stop:10"
    );
}

#[test]
fn other_statement_writes_are_suspected_in_each_batch_and_warn_once_for_each_table() {
    let log = "G|BEGIN|REPLACE INTO sums SELECT * FROM outbox|UPDATE sums SET a=1|\
        INSERT INTO mysql.rds_heartbeat2 VALUES (1)|DELETE FROM outbox|X";
    let mut run = Run::new(1 << 20, "", false);
    assert_eq!(run.read(log), "warning warning suspect end:80");
    assert_eq!(run.read(log), "suspect end:80");
    assert_eq!(read("G|BEGIN|DELETE FROM mysql.rds_heartbeat2|X"), "end:50");
}

#[test]
fn table_that_becomes_an_outbox_is_suspected_unless_it_is_a_copy() {
    let rename = |from| read(&format!("G|RENAME TABLE outbox TO old, {from} TO outbox"));
    assert_eq!(rename("events"), "suspect:outbox end:30");
    assert_eq!(rename("_outbox_gho"), "end:30");
}

#[test]
fn swap_is_routine_only_if_the_new_table_was_never_written() {
    for (between, expected) in [
        ("BEGIN|@t|X", "routine"),
        ("ALTER TABLE fresh AUTO_INCREMENT = 9", "routine"),
        ("BEGIN|@fresh|X", "suspect:outbox"),
        ("BEGIN|INSERT INTO t VALUES (1)|X", "suspect:outbox"),
        ("BEGIN|DELETE FROM percona.checksums|X", "suspect:outbox"),
        ("RENAME TABLE fresh TO u, t TO fresh", "suspect:outbox"),
    ] {
        let output = read(&format!(
            "G|CREATE TABLE fresh LIKE outbox|G|{between}|G|RENAME TABLE outbox TO old, fresh TO outbox"
        ));
        assert!(output.contains(expected), "{between}: {output}");
    }
}

#[test]
fn checksum_does_not_excuse_another_statement_of_its_batch() {
    let log = "G|BEGIN|DELETE FROM percona.checksums|DELETE FROM t|X";
    assert_eq!(read(log), "warning routine suspect end:60");
}

#[test]
fn only_a_certain_creation_covers_an_outbox() {
    for (creation, expected) in [
        ("CREATE TABLE outbox (id int)", "Covered:outbox end:30"),
        ("CREATE TABLE outbox LIKE template", "Covered:outbox end:30"),
        ("CREATE TABLE IF NOT EXISTS outbox (id int)", "end:30"),
        (
            "CREATE TABLE outbox SELECT 1",
            "Covered:outbox stop:10 end:30",
        ),
        ("CREATE TABLE orders (id int)", "end:30"),
    ] {
        assert_eq!(read(&format!("G|{creation}")), expected);
    }
}

#[test]
fn file_that_was_not_closed_is_suspected() {
    assert_eq!(read("^b.1|G|DROP USER u|^b.2"), "end:40 routine");
    assert_eq!(rows("G1|DROP USER u|^b.2|=1"), "routine");
    assert_eq!(rows("G1|DROP USER u|^b.2|=2"), "routine suspect");
    assert_eq!(read("^b.1|G|DROP USER u|.|^b.2|/b.3|^b.3"), "end:40");
}

#[test]
fn named_columns_apply_to_their_transaction_and_then_follow() {
    let log = "G|ALTER TABLE outbox SHUFFLE|G|BEGIN|-|X|G|BEGIN|+a|X|G|BEGIN|+b|X|G|BEGIN|+c|X";
    let read = |place| Run::new(1 << 20, &format!("b.1:{place} app.outbox (id)"), false).read(log);
    let rest = "begin:110 b end:150 begin:150 c end:190";
    assert_eq!(read("70:7"), format!("end:70 begin:70 a end:110 {rest}"));
    assert_eq!(read("110:7"), format!("end:70 stop:70 end:110 {rest}"));
    assert_eq!(read("70:8").matches("stop").count(), 3);
}

#[test]
fn case_of_table_names_matters_as_on_the_server() {
    let log = "G|BEGIN|+a|X|G|ALTER TABLE App.OUTBOX SHUFFLE|G|BEGIN|+b|X";
    assert!(Run::new(1 << 20, "", true).read(log).contains("stop:70"));
    assert!(!Run::new(1 << 20, "", false).read(log).contains("stop"));
}

/// Reads ahead of a row of `outbox` in the first transaction, through files with these entries.
fn list_migrations(files: &[(&str, &str)]) -> Migrations {
    let outboxes = Outboxes::new(OPTIONS.tables.clone(), false);
    let mut migrations = Migrations::new(&table("outbox"), "b.1", 10);
    for (file, log) in files {
        for_each_event(log, 0, &mut |event| {
            migrations.visit(file, event, &outboxes);
        });
    }
    migrations
}

#[test]
fn later_row_gets_only_the_listed_migrations_after_its_transaction() {
    let files = [
        ("b.1", "G|X|G|CREATE TABLE t (a int)|G|RENAME TABLE t TO u"),
        ("a.1", "G|X|G|RENAME TABLE t TO v, u TO w|G|X"),
    ];
    for (file, start, expected) in [
        ("b.1", 10, Some(vec![])),
        ("b.1", 30, Some(vec![table("w")])),
        ("a.1", 10, Some(vec![table("v")])),
        ("a.1", 50, Some(vec![table("t")])),
        ("a.1", 70, None),
        ("a.2", 10, None),
    ] {
        let moved = list_migrations(&files).move_to(&table("t"), file, start);
        assert_eq!(
            moved.map(|moved| moved.lineage.names()),
            expected,
            "{file}:{start}"
        );
    }
}

#[test]
fn overlong_list_of_migrations_serves_only_its_own_row() {
    let drops = "t,".repeat(50_000);
    let log = format!("G|X|G|DROP TABLE {drops}t|G|RENAME TABLE outbox TO last");
    let migrations = list_migrations(&[("b.1", &log)]);

    assert_eq!(migrations.lineage.names(), [table("last")]);
    assert!(migrations.move_to(&table("outbox"), "b.1", 10).is_none());
}
