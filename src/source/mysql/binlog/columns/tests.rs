//! Tests of the evidence for column names.

use super::*;
use crate::model::{TableFilter, TableName, TableSelection};
use crate::source::mysql::binlog::statement::{Statement, TableChange};
use crate::source::mysql::binlog::table_map::TableMap;
use crate::source::mysql::catalog::{ColumnDefinition, TableDefinition};

pub(in crate::source::mysql::binlog) fn table(name: &str) -> TableName {
    let (schema, name) = ("app".to_owned(), name.to_owned());
    TableName { schema, name }
}

/// Defines an outbox from words such as `name`, `name:int` and `name:enum('a')`.
pub(in crate::source::mysql::binlog) fn define(columns: &str) -> TableDefinition {
    let columns = columns.split(' ').map(|column| {
        let (name, sql_type) = column.split_once(':').unwrap_or((column, "varchar(10)"));
        ColumnDefinition {
            name: name.to_owned(),
            sql_type: sql_type.to_owned(),
            charset: (sql_type != "int").then(|| "utf8mb4".to_owned()),
            ..ColumnDefinition::default()
        }
    });
    let (name, columns) = (table("outbox"), columns.collect());
    TableDefinition { name, columns }
}

/// Returns the minimal table map of the columns that [`define`] takes.
pub(in crate::source::mysql::binlog) fn encode_map(columns: &str) -> Vec<u8> {
    let (mut types, mut metadata) = (Vec::new(), Vec::new());
    for column in define(columns).columns {
        let (code, bytes): (u8, &[u8]) = match column.sql_type.as_str() {
            "int" => (3, &[]),
            "varchar(10)" => (15, &[40, 0]),
            _ => (254, &[247, 1]),
        };
        types.push(code);
        metadata.extend(bytes);
    }
    let (counts, nullable) = ([types.len() as u8, metadata.len() as u8], [0]);
    let signs_and_charset = [1, 1, 0, 2, 1, 45];
    let parts = [
        &counts[..1],
        &types,
        &counts[1..],
        &metadata,
        &nullable,
        &signs_and_charset,
    ];
    parts.concat()
}

fn outboxes() -> Outboxes {
    let lists = TableFilter::new(Some("app.outbox"), None).unwrap();
    Outboxes::new(TableSelection::new(lists), false)
}

fn parse(statements: &str) -> Vec<TableChange> {
    let parse = |sql: &str| match Statement::parse(sql.as_bytes(), "app", 0) {
        Statement::Ddl { changes, .. } => changes,
        _ => Vec::new(),
    };
    statements.split(';').flat_map(parse).collect()
}

/// The history of the outbox around one row.
#[derive(Default)]
struct Case {
    stored: Option<&'static str>,
    before: &'static str,
    row: &'static str,
    after: &'static str,
    /// The outbox as it is now. No other table exists.
    catalog: Option<&'static str>,
    setting: Option<&'static str>,
}

impl Case {
    fn resolve(&self) -> Result<String, ColumnDoubt> {
        let (name, mut known) = (table("outbox"), KnownDefinitions::default());
        if let Some(stored) = self.stored {
            known.define(&name, &define(stored));
        }
        for change in parse(self.before) {
            known.apply(&change, &outboxes());
        }
        let known: KnownDefinitions =
            serde_json::from_str(&serde_json::to_string(&known).unwrap()).unwrap();
        let mut lineage = ColumnLineage::new(name.clone());
        for change in parse(self.after) {
            lineage.apply(&change);
        }
        let describe = |it: TableName| self.catalog.filter(|_| it == name).map(define);
        let later = lineage.trace_back(&Vec::from_iter(lineage.names().into_iter().map(describe)));
        let setting = self.setting.map(|it| format!("b.1:4:0 app.outbox ({it})"));
        let setting = ColumnNames::parse(&setting.unwrap_or_default()).unwrap();
        let evidence = ColumnEvidence {
            name: &name,
            map: &TableMap::parse(&encode_map(self.row)).unwrap(),
            earlier: known.columns(&name),
            later: later.as_deref(),
            setting: setting.find("b.1:4:00000000", &name),
        };
        let columns = evidence.resolve()?.columns.into_iter().map(|column| {
            format!("{}:{}", column.name, column.sql_type).replace(":varchar(10)", "")
        });
        Ok(Vec::from_iter(columns).join(" "))
    }

    #[track_caller]
    fn assert_resolved(&self) {
        assert_eq!(
            self.resolve().as_deref(),
            Ok(self.row),
            "{}{}",
            self.before,
            self.after
        );
    }
}

#[test]
fn stored_list_follows_any_number_of_migrations() {
    for (before, row) in [
        (
            "ALTER TABLE outbox ADD x int AFTER a; ALTER TABLE outbox DROP B",
            "a x:int c",
        ),
        ("ALTER TABLE outbox DROP a, ADD a varchar(10)", "b c a"),
        (
            "ALTER TABLE outbox CHANGE a b varchar(10), RENAME COLUMN b TO a",
            "b a c",
        ),
        (
            "ALTER TABLE outbox MODIFY a varchar(10) AFTER c, ADD x int AFTER a",
            "b c a x:int",
        ),
        (
            "ALTER TABLE outbox ADD x int AFTER a, MODIFY a varchar(10) AFTER c",
            "x:int b c a",
        ),
        (
            "ALTER TABLE outbox MODIFY b ENUM('y','x'); ALTER TABLE outbox ALTER b DROP DEFAULT",
            "a b:enum('y','x') c",
        ),
        (
            "CREATE TABLE IF NOT EXISTS outbox (c int, b int, a int)",
            "a b c",
        ),
        (
            "DROP DATABASE app; CREATE TABLE outbox (c text, b text, a text)",
            "c b a",
        ),
        (
            "CREATE TABLE _gho LIKE outbox; ALTER TABLE _gho MODIFY c varchar(10) FIRST; \
             RENAME TABLE outbox TO _del, _gho TO outbox",
            "c a b",
        ),
    ] {
        let (stored, after) = (Some("a b c"), "DROP TABLE outbox");
        let case = Case {
            stored,
            before,
            row,
            after,
            ..Case::default()
        };
        case.assert_resolved();
    }
}

#[test]
fn catalog_is_traced_back_through_later_migrations() {
    for (row, after, catalog) in [
        (
            "a b",
            "ALTER TABLE outbox ADD x int FIRST; ALTER TABLE outbox ADD y int AFTER a",
            "x:int a y:int b",
        ),
        (
            "a b",
            "ALTER TABLE outbox RENAME COLUMN a TO b, CHANGE b a int",
            "b a:int",
        ),
        ("a x:int b", "ALTER TABLE outbox DROP x", "a b"),
        (
            "a x:int b",
            "ALTER TABLE outbox MODIFY x int FIRST",
            "x:int a b",
        ),
        (
            "a b",
            "RENAME TABLE outbox TO old; RENAME TABLE old TO outbox",
            "a b",
        ),
        (
            "a b",
            "CREATE TABLE _gho LIKE outbox; ALTER TABLE _gho ADD x int FIRST; \
             RENAME TABLE outbox TO _del, _gho TO outbox; DROP TABLE _del",
            "x:int a b",
        ),
    ] {
        let catalog = Some(catalog);
        let case = Case {
            row,
            after,
            catalog,
            ..Case::default()
        };
        case.assert_resolved();
    }
}

#[test]
fn equal_types_never_name_a_column() {
    for after in [
        "ALTER TABLE outbox DROP x, ADD c varchar(10)",
        "ALTER TABLE outbox MODIFY a varchar(10) FIRST",
        "ALTER TABLE outbox SHUFFLE COLUMNS",
        "RENAME TABLE outbox TO old, new TO outbox",
        "DROP TABLE outbox; CREATE TABLE outbox (a text, b text, c text)",
        "DROP DATABASE app",
    ] {
        let (row, catalog) = ("a b c", Some("a b c"));
        let mut case = Case {
            row,
            after,
            catalog,
            ..Case::default()
        };
        assert_eq!(case.resolve(), Err(ColumnDoubt::Unknown), "{after}");
        case.setting = Some("a, b");
        assert_eq!(case.resolve(), Err(ColumnDoubt::WrongCount(2)));
        case.setting = Some("a, b, `c`");
        case.assert_resolved();
    }
}

#[test]
fn unlogged_migration_is_resolved_only_by_types() {
    let case = |row, catalog| {
        let (stored, catalog) = (Some("a b"), Some(catalog));
        Case {
            stored,
            row,
            catalog,
            ..Case::default()
        }
    };
    case("a b", "x:int a b").assert_resolved();
    case("x:int a b", "x:int a b").assert_resolved();
    assert_eq!(case("a b", "b a").resolve(), Err(ColumnDoubt::Conflict));
}

#[test]
fn labels_are_never_taken_from_another_time() {
    let mut case = Case {
        row: "k:enum('x','y')",
        after: "ALTER TABLE outbox MODIFY k ENUM('y','x')",
        catalog: Some("k:enum('y','x')"),
        ..Case::default()
    };
    assert_eq!(case.resolve().as_deref(), Ok("k:enum()"));
    case.stored = Some(case.row);
    case.assert_resolved();
    case.after = "";
    assert_eq!(case.resolve().as_deref(), Ok("k:enum()"), "not logged");
    case.setting = Some("k ENUM('x', 'y')");
    case.assert_resolved();
}

#[test]
fn equal_lists_are_stored_once() {
    let mut known = KnownDefinitions::default();
    for tenant in 0..100 {
        let columns = ["id:int payload", "id body"][tenant % 2];
        known.define(&table(&format!("outbox{tenant}")), &define(columns));
    }
    let stored = serde_json::to_string(&known).unwrap();
    assert_eq!(stored.matches("payload").count(), 1, "{stored}");
    assert_eq!(
        serde_json::from_str::<KnownDefinitions>(&stored).unwrap(),
        known
    );
}

#[test]
fn copies_of_an_outbox_do_not_accumulate() {
    let mut known = KnownDefinitions::default();
    known.define(&table("outbox"), &define("a"));
    for index in 0..20 {
        let copy = parse(&format!("CREATE TABLE t{index} LIKE outbox"));
        known.apply(&copy[0], &outboxes());
    }
    let is_known = |name| known.columns(&table(name)).is_some();
    assert!(is_known("outbox") && is_known("t19") && !is_known("t0"));
}

#[test]
fn setting_applies_to_one_table_in_one_transaction() {
    let text = "b.1:4:0000abcd app.outbox (k ENUM('é;')); b.1:90:0000abcd `app`.other (a, b);";
    let names = ColumnNames::parse(text).unwrap();
    let count = |transaction, name| names.find(transaction, &table(name)).map(<[_]>::len);
    assert_eq!(count("b.1:4:0000abcd", "outbox"), Some(1));
    assert_eq!(count("b.1:90:0000abcd", "other"), Some(2));
    assert_eq!(count("b.1:90:0000abcd", "outbox"), None);
    assert_eq!(count("b.1:4:0000abce", "outbox"), None);
    let template = ColumnNames::template("b.1:4:0000abcd", &table("outbox"));
    for text in [
        "a, b",
        "b.1:4 app.outbox (a)",
        "b.1:4:0 outbox (a)",
        "b.1:4:0 app.outbox (a, A)",
        "b.1:4:0 app.outbox ()",
        "b.1:4:0 app.outbox (a b, c)",
        template.split_once('=').unwrap().1,
    ] {
        assert!(ColumnNames::parse(text).is_err(), "{text}");
    }
}
