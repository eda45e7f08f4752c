//! Compares the SQL that each database generates with the files in `tests/data/sql`.
//!
//! Existing partial indexes must match the conditions for pending rows, and the replicas of a rolling
//! upgrade must contend for the same locks. After a deliberate change, run the tests with
//! `OUTBOXD_TEST_UPDATE_SNAPSHOTS=1` and review the difference.
//!
//! A session without a server records its statements here. They return no rows, unless the test has
//! prepared a [`reply`].

use std::cell::RefCell;
use std::collections::HashSet;
use std::path::Path;

use super::mapping::tests::{parse_settings, parse_table};
use super::{
    DeadSelection, EventColumns, HeldRows, ReadRequest, Rejection, RowHandle, RowId, RowSet, Share,
    Sharing, TableMapping,
};
use crate::model::{DatabaseKind, JsonPath, KeySource};

const NUMBERED: &str = "id int key, k text null, payload text";
const UNNUMBERED: &str = "id uuid key, k text null, payload text";
const FAILURES: &str = "attempts int null, last_error varchar null";
const STATUS: &str =
    "status text, tries int, reason text null, sent_at local null, created_at local";

/// The name, the columns and the `outboxd.poll.*` settings of each mapping. `key` is the key's source.
#[rustfmt::skip]
const CASES: &[(&str, &[&str], &[&str])] = &[
    ("time", &[NUMBERED, "processed_at time null"], &["keep.days=7"]),
    ("flag", &[NUMBERED, "sent bool"], &["keep.days=7"]),
    ("nullable flag", &[NUMBERED, "sent bool null"], &["keep.days=7"]),
    ("no mark", &[NUMBERED], &["keep.days=0"]),
    ("time and attempts", &[NUMBERED, "processed_at time null, attempts int"], &[]),
    ("time and error", &[NUMBERED, "processed_at time null, error text null"], &[]),
    ("local time and all others", &[NUMBERED, "processed_at local null, created_at local, locked_until local null", FAILURES], &["keep.days=7"]),
    ("flag and all others", &[NUMBERED, "sent bool, created_at time, locked_until time null", FAILURES], &["keep.days=7"]),
    ("nullable flag and all others", &[UNNUMBERED, "sent bool null, created_at time", FAILURES], &["keep.days=7"]),
    ("no mark and all others", &[UNNUMBERED, "created_at time, locked_until time null", FAILURES], &["keep.days=0"]),
    ("mark of rows that are deleted", &[NUMBERED, "processed_at time null", FAILURES], &["keep.days=0"]),
    ("guards", &[NUMBERED, "processed_at time null, status text, available_at local, failed_at time null"], &["keep.days=7"]),
    ("time and due", &[NUMBERED, "processed_at time null, at time, locked_until time null", FAILURES], &["due=at < CURRENT_TIMESTAMP", "ignored=k = 'x'"]),
    ("key in a field", &[NUMBERED, "processed_at time null", FAILURES], &["key=field"]),
    ("no key", &[NUMBERED, "processed_at time null", FAILURES], &["key=none"]),
    ("quoted names", &[r#"id uuid, k text, N"o] int key, Do"ne] local null, A"t] local, Tr"y] int, Wh"y] text null"#],
        &[r#"column.order=N"o]"#, r#"column.processed=Do"ne]"#, r#"column.created=A"t]"#, r#"column.attempts=Tr"y]"#, r#"column.error=Wh"y]"#, "keep.days=7"]),
    ("status", &[NUMBERED, STATUS], &["pending=status = 'NEW'", "on.delivered=status = 'SENT'", "keep.days=7"]),
    ("status of rows that are deleted", &[NUMBERED, STATUS], &["pending=status = 'NEW' OR status = 'RETRY'", "keep.days=0"]),
    ("all states", &[UNNUMBERED, STATUS], &[
        "pending=status = 'NEW' AND created_at < CURRENT_TIMESTAMP", "due=tries < 99", "ignored=status = 'VOID'",
        "dead=status = 'FAILED' AND reason LIKE 'outboxd gave up:%'", "delivered=status IN ('SENT', 'DONE')",
        "on.delivered=status = 'SENT', sent_at = CURRENT_TIMESTAMP, reason = NULL", "on.failure=tries = tries + 1, reason = :error",
        "on.dead=status = 'FAILED', reason = :error", "on.retry=status = 'NEW', tries = 0", "keep.days=7",
    ]),
    ("states with quoted names", &[NUMBERED, r#"Se"nt] local null, Tries int"#], &[
        r#"pending="Se""nt]" IS NULL"#, r#"dead="Tries" >= 5"#, r#"on.delivered="Se""nt]" = CURRENT_TIMESTAMP"#,
        r#"on.failure="Tries" = "Tries" + 1"#, "keep.days=7",
    ]),
];

/// Returns each mapping with its name.
pub(in crate::source) fn mappings(
    database: DatabaseKind,
) -> impl Iterator<Item = (&'static str, TableMapping)> {
    CASES.iter().map(move |(name, columns, settings)| {
        let (table, properties) = parse_table(&columns.join(", "));
        let (polling, options) = parse_settings(settings, database);
        let mapping = TableMapping::resolve(&table, &properties, "k", &polling.queue, &options);
        let mut mapping = mapping.expect(name);
        mapping.set_event_columns(EventColumns {
            id: "id".to_owned(),
            key: "k".to_owned(),
            key_index: 1,
            key_source: match settings {
                ["key=field"] => KeySource::Field(JsonPath::new(vec!["a".into(), "b'\"".into()])),
                ["key=none"] => KeySource::None,
                _ => KeySource::Column,
            },
            route: "k".to_owned(),
            used: vec![0, 1, 2],
        });
        mapping.identity_types = vec!["key_type".to_owned()];
        mapping.numbering = "is_numbering_valid".to_owned();
        (*name, mapping)
    })
}

/// The arguments of the operations on one mapping.
pub(in crate::source) struct Arguments {
    pub(in crate::source) row: RowHandle,
    pub(in crate::source) by_id: DeadSelection,
    /// A share of some keys.
    pub(in crate::source) share: Share,
    in_flight: RowSet,
}

impl Arguments {
    pub(in crate::source) fn new(table: &TableMapping) -> Self {
        let mut share = Share::new(table.relation().id, Sharing::Keys);
        share.add_parts([0, 63]);
        let id = match table.keys.is_numbered {
            true => RowId::from_number(7),
            false => RowId::from_values(["a7"]),
        };
        Self {
            row: RowHandle::new(id, 42),
            by_id: DeadSelection::Ids(vec!["It's".to_owned()]),
            share,
            in_flight: RowSet::default(),
        }
    }

    /// Returns a request with every kind of exclusion.
    pub(in crate::source) fn request(&self) -> ReadRequest<'_> {
        ReadRequest {
            blocked_keys: vec!["blocked"],
            held: HeldRows {
                routes: vec!["held"],
                up_to: Some(self.row.id()),
                blocks_keys: true,
                has_dead_keys: true,
            },
            ..ReadRequest::new(100, &self.in_flight)
        }
    }

    pub(in crate::source) const fn rejection(count: i32) -> Rejection<'static> {
        let reason = "it's too large";
        Rejection { reason, count }
    }
}

/// Returns the mapping of the case with this name.
pub(in crate::source) fn mapping(database: DatabaseKind, name: &str) -> TableMapping {
    mappings(database)
        .find(|(case, _)| *case == name)
        .unwrap()
        .1
}

/// A statement's rows, or the server's error code.
type ScriptedReply = Result<Vec<Vec<Option<String>>>, u16>;

thread_local! {
    static STATEMENTS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static REPLIES: RefCell<Vec<(&'static str, ScriptedReply)>> = const { RefCell::new(Vec::new()) };
}

/// Makes the next statement that contains `fragment` return these rows. `NULL` is a null value.
pub(in crate::source) fn reply(fragment: &'static str, rows: &[&[&str]]) {
    let to_value = |text: &&str| (*text != "NULL").then(|| (*text).to_owned());
    let rows = rows.iter().map(|row| row.iter().map(to_value).collect());
    REPLIES.with_borrow_mut(|replies| replies.push((fragment, Ok(rows.collect()))));
}

/// Makes the next statement that contains `fragment` fail. Only MySQL's session supports this.
pub(in crate::source) fn refuse(fragment: &'static str, code: u16) {
    REPLIES.with_borrow_mut(|replies| replies.push((fragment, Err(code))));
}

/// Notes a statement that a session without a server has received, and returns its result.
pub(in crate::source) fn record(statement: &str) -> ScriptedReply {
    let statement = Vec::from_iter(statement.split_whitespace()).join(" ");
    let result = REPLIES.with_borrow_mut(|replies| {
        let index = replies
            .iter()
            .position(|(fragment, _)| statement.contains(fragment))?;
        Some(replies.remove(index).1)
    });

    STATEMENTS.with_borrow_mut(|statements| statements.push(statement));
    result.unwrap_or(Ok(Vec::new()))
}

/// Returns the recorded statements, and forgets them and any unused replies.
pub(in crate::source) fn take_statements() -> Vec<String> {
    REPLIES.take();
    STATEMENTS.take()
}

/// Takes the recorded statements, and asserts that they contain each fragment.
#[track_caller]
pub(in crate::source) fn assert_sent(fragments: &[&str]) {
    let statements = take_statements().join("\n");
    for fragment in fragments {
        assert!(statements.contains(fragment), "{fragment}:\n{statements}");
    }
}

/// The text of a snapshot. A line that an earlier mapping has produced is omitted.
#[derive(Default)]
pub(in crate::source) struct StatementSnapshot {
    text: String,
    lines: HashSet<String>,
}

impl StatementSnapshot {
    pub(in crate::source) fn start_section(&mut self, name: &str) {
        self.text += &format!("\n== {name}\n");
    }

    pub(in crate::source) fn add(&mut self, label: &str, value: &str) {
        let value = Vec::from_iter(value.split_whitespace()).join(" ");
        let line = format!("{label}: {value}\n");
        if self.lines.insert(line.clone()) {
            self.text += &line;
        }
    }

    /// Adds the statements that an operation sends.
    pub(in crate::source) async fn run(&mut self, label: &str, operation: impl Future) {
        operation.await;
        for statement in take_statements() {
            self.add(label, &statement);
        }
    }

    pub(in crate::source) fn assert_matches(&self, file: &str) {
        let path = Path::new("tests/data/sql").join(file);
        if std::env::var_os("OUTBOXD_TEST_UPDATE_SNAPSHOTS").is_some() {
            std::fs::write(&path, &self.text).unwrap();
        }
        let expected = std::fs::read_to_string(&path).unwrap();
        for (actual, expected) in self.text.lines().zip(expected.lines()) {
            assert_eq!(actual, expected, "{file}");
        }
        assert_eq!(self.text.len(), expected.len(), "{file}");
    }
}
