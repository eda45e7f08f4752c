//! The snapshots of SQL Server's statements and locks.

use std::time::Duration;

use tokio::sync::Mutex;

use super::assignment::{instance_prefix, part_prefix, table_lock};
use super::columns::CatalogColumn;
use super::indexes::IndexAdvisor;
use super::liveness::{GROUP_PREFIX, SESSION_PREFIX, activity_prefix, holder_prefix};
use super::peers::identity_prefix;
use super::{Database, TableUse, TableUses};
use crate::model::{DatabaseKind, RelationId, TableFilter, TableSelection, TypeOid};
use crate::source::poll::snapshots::{
    Arguments, StatementSnapshot, assert_sent, mapping, mappings, reply, take_statements,
};
use crate::source::poll::{Cursor, DeadSelection, Purge, Share, Sharing, TableMapping};
use crate::source::sql::backlog::count_rejected;
use crate::source::sql::validation::sample_statuses;
use crate::source::sql::{SqlDatabase, dead_rows};
use crate::source::sqlserver::{
    ApplicationIntent, Encryption, ServerTrust, Session, SqlServerLogin, SqlServerOptions,
};

pub(super) fn recording_database() -> Database {
    let tables = TableSelection::new(TableFilter::new(None, None).unwrap());
    Database {
        session: Session::recording(),
        registrations: Mutex::default(),
        liveness: Mutex::default(),
        refused_seeks: Default::default(),
        catalog_version: Mutex::default(),
        table_uses: TableUses::new(&tables),
        options: SqlServerOptions {
            host: String::new(),
            port: None,
            instance: None,
            database: String::new(),
            login: SqlServerLogin::Password {
                user: String::new(),
                password: "".into(),
            },
            renewal: None,
            encryption: Encryption::Optional,
            trust: ServerTrust::System,
            java_store: None,
            host_name_in_certificate: None,
            intent: ApplicationIntent::ReadWrite,
            connect_timeout: Duration::ZERO,
            command_timeout: Duration::ZERO,
            application_name: String::new(),
            tables,
        },
    }
}

fn catalog_columns(table: &TableMapping) -> Vec<CatalogColumn> {
    let columns = table.relation().columns.iter().map(|column| {
        let type_name = match column.type_oid {
            TypeOid::INT8 => "bigint",
            TypeOid::BOOL => "bit",
            TypeOid::TIMESTAMP => "datetime2",
            TypeOid::TIMESTAMPTZ => "datetimeoffset",
            _ => "nvarchar",
        };
        let row = [&*column.name, type_name, "0", "7", "100"];
        let mut entry = CatalogColumn::from_row(&row.map(|it| Some(it.to_owned())));
        entry.is_nullable = table.table.is_nullable(column);
        entry
    });
    columns.collect()
}

#[tokio::test]
async fn statements_match_the_snapshot() {
    let (db, mut out) = (recording_database(), StatementSnapshot::default());
    for (name, mut mapping) in mappings(DatabaseKind::SqlServer) {
        let (table, arguments) = (&mapping, Arguments::new(&mapping));
        let (row, by_id, share) = (&arguments.row, &arguments.by_id, &arguments.share);
        let (all, columns) = (&DeadSelection::All, &catalog_columns(table));
        out.start_section(name);
        out.add("pending", &Database::sql(table).pending_condition());
        let advisor = IndexAdvisor {
            mapping: table,
            columns,
            indexes: &[],
        };
        for index in [advisor.for_pending_rows(), advisor.for_dead_rows()]
            .iter()
            .flatten()
        {
            out.add("advised index", index);
        }
        out.add("delivered", &Database::sql(table).delivered_condition());
        let sendable = Database::sql(table).sendable_rows();
        out.add("sendable", &format!("{sendable:?}"));
        let usage = TableUse::of_polling(table);
        out.add("read columns", &usage.read.join(", "));
        out.add("written columns", &usage.written.join(", "));
        let (cursor, request) = (Cursor::default(), &arguments.request());
        if table.keys.is_numbered {
            let query = cursor.plan(request);
            out.run("read", db.read_batch(table, share, query, Some(request)))
                .await;
        } else {
            out.run("read", db.read_ordered(table, share, request))
                .await;
        }
        out.run("mark", db.mark_delivered(table, std::slice::from_ref(row)))
            .await;
        for count in [1, 10] {
            out.run("reject", db.reject(table, row, Arguments::rejection(count)))
                .await;
        }
        out.run("backlog", db.backlog(table)).await;
        out.run("rejected", count_rejected(&db, table)).await;
        out.run("dead keys", db.dead_keys(table, 5)).await;
        out.run("dead list", db.dead_rows(table, "id", by_id, 5))
            .await;
        out.run("retry", db.retry(table, "id", all)).await;
        out.run("discard", db.discard(table, "id", all, "it's old"))
            .await;
        out.run("purge", db.purge(table, None, Purge::Delete)).await;
        out.run("stranded", db.find_stranded_rows(table, None, 1))
            .await;
        out.run("validate", db.validate(table, columns)).await;
        out.run("statuses", sample_statuses(&db, &mut mapping))
            .await;
    }
    out.assert_matches("sqlserver.txt");
}

#[test]
fn locks_match_the_snapshot() {
    let (table, session, mut out) = (RelationId(7), 51, StatementSnapshot::default());
    out.add("table", &table_lock(table));
    out.add("instances", &instance_prefix(table));
    out.add("parts", &part_prefix(table));
    out.add("holders", &holder_prefix(table));
    out.add("session groups", GROUP_PREFIX);
    out.add("sessions", SESSION_PREFIX);
    out.add("activity", &activity_prefix(session));
    out.add("connector", &identity_prefix(session));
    out.assert_matches("sqlserver-locks.txt");
}

#[tokio::test]
async fn discard_changes_a_row_only_if_no_other_has_its_id() {
    let database = recording_database();
    let table = mapping(DatabaseKind::SqlServer, "time");
    let by_id = Arguments::new(&table).by_id;
    let discard = || dead_rows::discard(&database, &table, "k", &by_id, "old", Some(1));

    reply("ORDER BY", &[&["1"], &["2"]]);
    assert_eq!(discard().await.unwrap(), []);
    assert_eq!(take_statements().len(), 1);

    reply("ORDER BY", &[&["1"]]);
    reply("SELECT @result", &[&["1"]]);
    assert_eq!(discard().await.unwrap().len(), 1);
    assert_sent(&["WHERE [id] IN (@P1) AND CASE WHEN [processed_at] IS NULL AND "]);
}

#[tokio::test]
async fn read_stops_before_a_row_that_the_first_scan_missed() {
    let database = recording_database();
    let table = mapping(DatabaseKind::SqlServer, "time");
    let arguments = Arguments::new(&table);
    let request = &arguments.request();
    reply("SELECT TOP", &[&["1", "0"], &["3", "0"]]);
    reply("SELECT TOP", &[&["1", "42"], &["2", "42"], &["3", "42"]]);

    let cursor = Cursor::default();
    let read = database.read_batch(&table, &arguments.share, cursor.plan(request), None);
    assert_eq!(read.await.unwrap().rows.len(), 1);
}

#[tokio::test]
async fn instance_that_shares_rows_locks_what_it_reads() {
    let database = recording_database();
    let table = mapping(DatabaseKind::SqlServer, "all states");
    let arguments = Arguments::new(&table);
    let share = Share::new(table.relation().id, Sharing::Rows);

    database
        .read_ordered(&table, &share, &arguments.request())
        .await
        .unwrap();
    assert_sent(&["BEGIN TRANSACTION", "WITH (UPDLOCK, READPAST, ROWLOCK"]);
}
