//! Tests of the statements for a polled table, and of what is concluded from their results.

use std::slice;
use std::sync::Arc;

use super::{Database, Layout};
use crate::model::{DatabaseKind, TypeOid, advice};
use crate::source::mysql::catalog::{ColumnDefinition, TableDefinition};
use crate::source::mysql::connection::Connection;
use crate::source::poll::snapshots::{
    Arguments, StatementSnapshot, assert_sent, mapping, refuse, reply, take_statements,
};
use crate::source::poll::{
    Cursor, DeadSelection, DefaultRow, Purge, RowHandle, RowId, Share, Sharing, TableMapping,
};
use crate::source::sql::{ColumnDefault, dead_rows, default_row};

/// Returns a session without a server, and the table of a snapshot case.
fn open(case: &str) -> (Database, TableMapping) {
    let table = mapping(DatabaseKind::MySql, case);
    let columns = table.relation().columns.iter().map(|column| {
        let sql_type = match column.type_oid {
            TypeOid::INT8 => "bigint",
            TypeOid::UUID => "char(36)",
            TypeOid::TIMESTAMP => "datetime(6)",
            TypeOid::TIMESTAMPTZ => "timestamp(6)",
            _ => "text",
        };
        ColumnDefinition {
            name: column.name.clone(),
            sql_type: sql_type.to_owned(),
            ..ColumnDefinition::default()
        }
    });
    let layout = Layout::without_indexes(TableDefinition {
        name: table.name().clone(),
        columns: columns.collect(),
    });

    let database = Database {
        connection: Connection::recording(),
        session_id: 1,
        has_locked_rows: Default::default(),
        layouts: Default::default(),
    };
    database.set_layout(table.relation().id, Arc::new(layout));
    (database, table)
}

#[tokio::test]
async fn statements_match_the_snapshot() {
    let mut out = StatementSnapshot::default();
    for case in [
        "time",
        "no mark and all others",
        "key in a field",
        "all states",
    ] {
        let (database, table) = &open(case);
        let arguments = Arguments::new(table);
        let request = &arguments.request();
        let id = if table.keys.is_numbered { "7" } else { "a7" };
        out.start_section(case);

        reply("ORDER BY", &[&[id]]);
        let cursor = &mut Cursor::default();
        out.run(
            "read",
            database.read(table, &arguments.share, cursor, request),
        )
        .await;

        reply("FOR UPDATE", &[&[id, "42"]]);
        let mark = database.mark_delivered(table, slice::from_ref(&arguments.row));
        out.run("mark", mark).await;

        reply("FOR UPDATE", &[&[id, "42"]]);
        let reject = database.record_rejection(table, &arguments.row, Arguments::rejection(10));
        out.run("reject", reject).await;

        reply("ORDER BY", &[&[id]]);
        reply("FOR UPDATE", &[&[id]]);
        let by_id = DeadSelection::Ids(vec![id.to_owned()]);
        let discard = dead_rows::discard(database, table, "payload", &by_id, "old", Some(1));
        out.run("discard", discard).await;

        reply("ORDER BY", &[&[id, "expired"], &["8", "kept"], &["9"]]);
        reply("FOR UPDATE", &[&[id]]);
        out.run("purge", database.purge(table, None, Purge::Delete))
            .await;

        reply("ORDER BY", &[&[id, "expired"]]);
        out.run("count", database.purge(table, None, Purge::Count))
            .await;

        let share = Share::new(table.relation().id, Sharing::Rows);
        out.run(
            "read and lock",
            database.read(table, &share, cursor, request),
        )
        .await;
    }
    out.assert_matches("mysql.txt");
}

#[tokio::test]
async fn mark_reaches_only_the_version_that_was_sent() {
    let (database, table) = open("time");
    let sent = [1, 2, 3, 4].map(|number| RowHandle::new(RowId::from_number(number), 42));
    reply("FOR UPDATE", &[&["1", "43"], &["2", "42"], &["3", "NULL"]]);

    let marked = database.mark_delivered(&table, &sent).await.unwrap();
    assert_eq!(marked, Some(1));
    assert_sent(&["NOW(6) WHERE `id` IN (2) "]);
}

#[tokio::test]
async fn discard_changes_nothing_if_two_rows_have_the_id() {
    let (database, table) = open("time");
    let by_id = Arguments::new(&table).by_id;
    reply("ORDER BY", &[&["1"], &["2"]]);

    let discard = dead_rows::discard(&database, &table, "k", &by_id, "old", Some(1));
    assert_eq!(discard.await.unwrap(), []);
    assert_eq!(take_statements().len(), 1);
}

#[tokio::test]
async fn table_is_claimed_only_with_its_lock_and_while_no_part_is_held() {
    let (database, table) = open("time");
    for (lock, part_holder, size) in [
        ("1", "NULL", 1),
        ("0", "NULL", 0),
        ("NULL", "NULL", 0),
        ("1", "9", 0),
    ] {
        reply("GET_LOCK", &[&[lock]]);
        reply("IS_USED_LOCK('outboxd:poll:1:part:", &[&[part_holder]]);

        let mut share = Share::new(table.relation().id, Sharing::One);
        database.claim(&mut share).await.unwrap();
        assert_eq!(share.size(), size, "{lock}, {part_holder}");
        assert_sent(&["GET_LOCK('outboxd:poll:1:table:0', 0)"]);
    }
}

#[tokio::test]
async fn default_is_harmless_only_if_the_server_shows_it() {
    let (database, table) = open("time");
    let declared = || ColumnDefault::Declared("NOW()".to_owned());
    let examine = async |default: ColumnDefault| {
        let defaults = vec![("processed_at".to_owned(), default)];
        default_row::examine(&database, &table, defaults)
            .await
            .unwrap()
    };

    reply("NOW() AS `processed_at`", &[&["0"]]);
    assert_eq!(examine(declared()).await, DefaultRow::Harmless);

    for answer in ["1", "NULL"] {
        reply("SELECT", &[&[answer]]);
        assert_ne!(examine(declared()).await, DefaultRow::Harmless);
    }

    refuse("SELECT", 1054);
    for default in [declared(), ColumnDefault::Hidden(advice(""))] {
        assert!(matches!(examine(default).await, DefaultRow::Unknown { .. }));
    }
}
