//! Tests of the derivation, with functions that play the worker.

mod envelopes;
mod parts;

use super::derive;
use crate::infer::dialect::SqlFlavour;
use crate::infer::setting::{Basis, Setting};
use crate::model::{Column, Relation, RelationId, TableName, TypeOid, WorkerRecord};

const COLUMNS: [(&str, TypeOid); 16] = [
    ("id", TypeOid::UUID),
    ("aggregate_type", TypeOid::TEXT),
    ("aggregate_id", TypeOid::TEXT),
    ("event_type", TypeOid::TEXT),
    ("payload", TypeOid::JSONB),
    ("body", TypeOid::TEXT),
    ("metadata", TypeOid::JSONB),
    ("tenant", TypeOid::TEXT),
    ("correlation_id", TypeOid::TEXT),
    ("number", TypeOid::INT8),
    ("status", TypeOid::TEXT),
    ("attempts", TypeOid::INT4),
    ("created_at", TypeOid::TIMESTAMPTZ),
    ("published_at", TypeOid::TIMESTAMPTZ),
    ("owner", TypeOid::BYTEA),
    ("updated_at", TypeOid::TIMESTAMPTZ),
];
const ROWS: usize = 24;
const TYPES: [(&str, &str); 3] = [
    ("Order", "OrderPlaced"),
    ("Order", "OrderPaid"),
    ("Parcel", "ParcelSent"),
];

/// A row, and the record that is being made of it.
struct Event {
    index: usize,
    record: WorkerRecord,
}

impl Event {
    /// Creates a row with one of the first `types` types, and a record with only its payload.
    fn new(index: usize, types: usize) -> Self {
        let (aggregate, name) = TYPES[index % types];
        let (entity, field) = (700 + index / 2, aggregate.to_lowercase());
        let payload = format!(r#"{{"sum": {index}.50, "{field}Id": "e{entity}", "note": "a+b"}}"#);
        let row = [
            Some(format!(
                "0190a0b0-0000-7000-8000-{:012x}",
                index * 7919 + 0xabc
            )),
            Some(aggregate.to_owned()),
            Some(format!("a{entity}")),
            Some(name.to_owned()),
            Some(payload.clone()),
            Some(format!(r#"{{"n":{index}}}"#)),
            Some(format!(r#"{{"user": "u{index}", "hops": 1}}"#)),
            (index % 4 == 1).then(|| format!("t{index}")),
            None,
            Some((index + 100).to_string()),
            Some("SENT".to_owned()),
            Some("1".to_owned()),
            Some(format!("2026-01-02 03:04:{index:02}.12+00")),
            Some("2026-01-02 04:00:00.123+00".to_owned()),
            Some(format!(r"\x00112233445566778899aabbccddee{index:02}")),
            Some(format!("2026-01-02 03:59:{index:02}.123+00")),
        ];
        let record = WorkerRecord {
            row: row.into(),
            topic: "events".to_owned(),
            partition: 0,
            partitions: 1,
            // 04:00:00.200, just after the mark.
            timestamp: Some(1_767_326_400_200),
            key: None,
            value: Some(payload.into_bytes()),
            headers: Vec::new(),
        };
        Self { index, record }
    }

    fn cell(&mut self, name: &str) -> &mut Option<String> {
        let index = COLUMNS.iter().position(|(it, _)| *it == name).unwrap();
        &mut self.record.row[index]
    }

    /// Replaces `<COLUMN>` with its value, `<n>` with the index and `<time>` with the creation time
    /// up to its seconds. `<compact>` is the payload as a parser would write it again, and
    /// `<random>` has 12 hexadecimal digits that are not in the row.
    fn fill(&self, text: &str) -> String {
        let columns = COLUMNS.iter().zip(&self.record.row);
        let text = columns.fold(text.to_owned(), |text, ((name, _), value)| {
            text.replace(&format!("<{name}>"), value.as_deref().unwrap_or_default())
        });
        let payload = self.record.row[4].as_deref().unwrap_or_default();
        text.replace("<n>", &self.index.to_string())
            .replace("<random>", &format!("{:012x}", (self.index + 3).pow(7)))
            .replace("<time>", &format!("2026-01-02T03:04:{:02}", self.index))
            .replace("<compact>", &payload.replace(' ', ""))
    }

    fn topic(&mut self, text: &str) {
        self.record.topic = self.fill(text);
    }

    fn key(&mut self, text: &str) {
        self.record.key = Some(self.fill(text).into_bytes());
    }

    fn value(&mut self, text: &str) {
        self.record.value = Some(self.fill(text).into_bytes());
    }

    fn header(&mut self, name: &str, text: &str) {
        let value = self.fill(text).into_bytes();
        self.record.headers.push((name.to_owned(), Some(value)));
    }
}

struct Derived(Vec<Setting>);

impl Derived {
    /// Derives the options from events of this many types.
    fn of(types: usize, worker: impl Fn(&mut Event)) -> Self {
        Self::in_dialect(SqlFlavour::Postgres, types, worker)
    }

    fn in_dialect(dialect: SqlFlavour, types: usize, worker: impl Fn(&mut Event)) -> Self {
        let column = |(name, type_oid): (&str, TypeOid)| Column {
            name: name.to_owned(),
            type_oid,
            type_modifier: -1,
            is_key: name == "id",
        };
        let relation = Relation {
            id: RelationId(1),
            table: TableName {
                schema: "public".to_owned(),
                name: "outbox".to_owned(),
            },
            columns: COLUMNS.map(column).into(),
        };
        let records = Vec::from_iter((0..ROWS).map(|index| {
            let mut event = Event::new(index, types);
            worker(&mut event);
            event.record
        }));
        Self(derive(&relation, &records, dialect))
    }

    fn setting(&self, name: &str) -> Option<&Setting> {
        let suffix = format!(".{name}");
        self.0.iter().find(|it| it.key.ends_with(&suffix))
    }

    /// Returns an option's value, followed by ` ?` if it is a guess, or nothing if it is not set.
    /// For a question, returns `ask` and the choices.
    fn get(&self, name: &str) -> String {
        self.setting(name).map_or(String::new(), |setting| {
            let Some(value) = &setting.value else {
                return format!("ask {}", setting.choices.join(" or "));
            };
            let doubt = if setting.basis == Basis::Guess {
                " ?"
            } else {
                ""
            };
            format!("{value}{doubt}")
        })
    }

    #[track_caller]
    fn assert_says(&self, text: &str) {
        let comments = Vec::from_iter(self.0.iter().map(|it| it.comment.as_str()));
        assert!(comments.iter().any(|it| it.contains(text)), "{comments:#?}");
    }
}

/// Checks lines of the form `TYPES ; WHAT THE WORKER SENDS ; OPTION`.
#[track_caller]
fn assert_derived(name: &str, send: impl Fn(&mut Event, &str), cases: &str) {
    let mut failures = Vec::new();
    for case in cases.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let parts = Vec::from_iter(case.split(';').map(str::trim));
        let derived = Derived::of(parts[0].parse().unwrap(), |event| send(event, parts[1]));
        if derived.get(name) != parts[2] {
            failures.push(format!("{case}\n    derived: {}", derived.get(name)));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
