//! A snapshot of the statements that decide what the WAL relay may pass or delete.

use std::slice;

use super::cleanup::TupleVersion;
use super::gap::{not_written_by, written_before};
use crate::model::{DatabaseKind, Lsn, Xid};
use crate::source::poll::snapshots::{StatementSnapshot, mapping};
use crate::source::postgres::settings::SQL_SESSION;
use crate::source::postgres::{Database, RowReader, SourceOptions, create_publication};
use crate::source::table::{
    CapturedTable, OutboxFacts, RowCondition, RowSecurity, RowSelection, Table,
};

fn outbox_of(table: &Table) -> OutboxFacts {
    OutboxFacts {
        table: CapturedTable {
            id: table.relation.id,
            name: table.name().clone(),
            usable_identity: true,
            partitioned: false,
            logged: true,
        },
        primary_key: true,
        partitions: Vec::new(),
        roots: Vec::new(),
        children: Vec::new(),
        identity: None,
        columns: Vec::new(),
        facts: table.facts.clone(),
        may_use_schema: true,
        may_select: true,
        row_security: RowSecurity::Off,
        owned: true,
    }
}

#[tokio::test]
async fn statements_match_the_snapshot() {
    let database = Database::recording().await;
    let options = &SourceOptions::example();
    let slot = &options.slot;
    let table = mapping(DatabaseKind::Postgres, "no mark").table;
    let outbox = &outbox_of(&table);
    let outboxes = slice::from_ref(outbox);
    let ids = &[table.relation.id];
    let mut out = StatementSnapshot::default();

    out.start_section("first start");
    out.run("settings", database.set(SQL_SESSION)).await;
    out.run("claim", database.claim_slot(slot)).await;
    out.run("publish", create_publication(&database, options, outboxes))
        .await;
    out.run("copy", database.copy_slot(&slot.holding(), slot))
        .await;
    out.run("with data", database.outboxes_with_data(outboxes))
        .await;
    out.run("unused", database.unused_tables(ids)).await;
    out.run("new", database.are_created_since(ids, Xid(7)))
        .await;

    out.start_section("gaps");
    out.run("observe", database.observe(options, ids)).await;
    out.run("horizon", database.horizon(options)).await;
    out.run("writer", database.open_writer(ids, Xid(7))).await;
    out.run(
        "store",
        database.replace_comment(options, Some("old"), "new"),
    )
    .await;
    out.run("skip", database.skip_transaction(slot, Lsn::new(16)))
        .await;

    out.start_section("cleanup");
    let version = TupleVersion("(0,1) 1 42 7".to_owned());
    let id = &table.relation.columns[0];
    out.run("delete", database.delete_versions(outbox, id, &[&version]))
        .await;

    out.start_section("snapshots and audits");
    let not_skipped = RowCondition::NoneOf {
        column: "id".to_owned(),
        texts: vec!["1".to_owned()],
    };
    let selection = RowSelection {
        conditions: vec![
            not_skipped,
            RowCondition::SinceTransaction(Xid(7)),
            not_written_by(8),
            written_before(Xid(9)),
        ],
        order_by: vec!["id".to_owned()],
    };
    let reader = RowReader::begin(database, 18, Some("exported"))
        .await
        .unwrap();
    out.run("scan", reader.open_scan(&table, &selection)).await;

    out.assert_matches("postgres-wal.txt");
}
