//! `init` and `run` deliver and mark exactly the pending rows of other people's tables.

mod adoption;

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::NewUser;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::services::Services;

const DELIVERED: std::ops::Range<usize> = 1..5;
const PENDING: std::ops::Range<usize> = 5..13;
/// The number of the row that is written while outboxd runs.
const LATE: usize = 50;

/// A section of shapes.ini.
struct Shape {
    name: &'static str,
    entries: Vec<(&'static str, &'static str)>,
}

type Row = Map<String, Value>;

impl Shape {
    fn load(group: &str) -> Vec<Self> {
        let sections = include_str!("shapes.ini").split("\n[").skip(1);
        let parse = |section: &'static str| {
            let (name, entries) = section.split_once("]\n").expect("a section name");
            let entries = entries.lines().filter_map(|line| line.split_once(" = "));
            Self {
                name,
                entries: entries.collect(),
            }
        };
        sections
            .filter(|section| section.starts_with(group))
            .map(parse)
            .collect()
    }

    fn all(&self, key: &'static str) -> impl Iterator<Item = &'static str> {
        let entries = self.entries.iter().filter(move |(name, _)| *name == key);
        entries.map(|(_, value)| *value)
    }

    fn get(&self, key: &'static str) -> Option<&'static str> {
        self.all(key).next()
    }

    fn table(&self) -> &'static str {
        self.get("table")
            .and_then(|sql| sql.split(' ').next())
            .expect("a table")
    }

    fn id(&self) -> &'static str {
        self.get("id").unwrap_or("id")
    }

    /// Returns the statement that inserts row `$n`, written `$age` ago.
    async fn insert_sql(&self, database: &TestDatabase) -> String {
        let (table, id, payload) = (
            self.table(),
            self.id(),
            self.get("payload").unwrap_or("payload"),
        );
        let sql = format!(
            r#"SELECT format('INSERT INTO %s (%s) VALUES (%s)', '{table}', string_agg(name, ', '), string_agg(value, ', '))
               FROM (SELECT quote_ident(attname) AS name, CASE
                   WHEN quote_ident(attname) = '{payload}' THEN $$'{{"n": $n}}'$$
                   WHEN typcategory = 'D' AND (attnotnull OR atthasdef) THEN $$now() - interval '$age'$$
                   WHEN NOT attnotnull OR atthasdef OR attidentity <> '' THEN 'DEFAULT'
                   WHEN typname = 'uuid' THEN 'gen_random_uuid()'
                   WHEN quote_ident(attname) = '{id}' THEN $$'$id'$$
                   WHEN typname = 'text' THEN quote_literal(lower(attname) || '-$n')
                   WHEN typname = 'jsonb' THEN $$'{{}}'$$
                   ELSE $$'0'$$ END AS value
               FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
               WHERE attrelid = '{table}'::regclass AND attnum > 0) AS columns"#
        );
        let insert = database.query_text(&sql).await.expect("a statement");
        format!("{insert} RETURNING {id}::text")
    }

    async fn update(&self, database: &TestDatabase, id: &str, assignments: &str) {
        let sql = format!(
            "UPDATE {} SET {assignments} WHERE {}::text = '{id}'",
            self.table(),
            self.id()
        );
        database.execute(&sql).await;
    }

    /// Writes a pending row, and returns its id and its values.
    async fn write(&self, database: &TestDatabase, insert: &str, number: usize) -> (String, Row) {
        let age = match number {
            1 | 2 => "30 days".to_owned(),
            _ => format!("{} seconds", LATE - number),
        };
        let expand = |sql: &str| {
            sql.replace("$n", &number.to_string())
                .replace("$id", &(100 + number).to_string())
                .replace("$age", &age)
        };
        database.execute("BEGIN").await;
        let id = database.query_text(&expand(insert)).await.expect("an id");
        if let Some(assignments) = self.get("row") {
            self.update(database, &id, &expand(assignments)).await;
        }
        let row = self.rows(database).await.remove(&id).expect("the row");
        database.execute("COMMIT").await;
        (id, row)
    }

    async fn rows(&self, database: &TestDatabase) -> BTreeMap<String, Row> {
        let sql = format!(
            "SELECT coalesce(jsonb_object_agg({}, to_jsonb(t)), '{{}}')::text FROM {} t",
            self.id(),
            self.table()
        );
        serde_json::from_str(&database.query_text(&sql).await.expect("rows")).expect("JSON")
    }

    async fn verify(&self, database: &TestDatabase) {
        let user = NewUser::new(database);
        let name = self.name;
        database.execute(self.get("sql").unwrap_or_default()).await;
        database
            .execute(&format!(
                "CREATE TABLE {}",
                self.get("table").expect("a table")
            ))
            .await;
        if let Some(reason) = self.get("refused") {
            let init = user.init_with(self.get("flag").unwrap_or_default());
            assert!(
                init.code == 2 && init.stderr.contains(reason) && !user.file().exists(),
                "{name}: {init}"
            );
            return;
        }
        let start = database
            .query_text("SELECT to_jsonb(localtimestamp) #>> '{}'")
            .await
            .expect("a time");
        let insert = self.insert_sql(database).await;
        let mut marks = Row::new();
        for number in DELIVERED {
            let Some(assignments) = self.get("delivered") else {
                break;
            };
            let (id, before) = self.write(database, &insert, number).await;
            self.update(database, &id, assignments).await;
            marks = self.rows(database).await.remove(&id).expect("the row");
            marks.retain(|column, value| before[column] != *value);
        }
        let mut pending = Vec::new();
        for number in PENDING {
            pending.push((number, self.write(database, &insert, number).await));
        }
        for (number, assignments) in (PENDING.end..).zip(self.all("unsent")) {
            let (id, _) = self.write(database, &insert, number).await;
            self.update(database, &id, assignments).await;
        }
        let mut expected = self.rows(database).await;

        let init = user.init_with(self.get("flag").unwrap_or_default());
        let questions = init.stderr.matches("could not be inferred").count();
        assert_eq!(questions, self.all("answer").count(), "{name}: {init}");
        self.all("answer")
            .for_each(|setting| user.answer(&init, setting));
        if questions == 0 {
            let has_preview = init.stdout.contains("pending          8")
                && init.stdout.contains("First message:");
            assert!(init.code == 0 && has_preview, "{name}: {init}");
        }
        let file = std::fs::read_to_string(user.file()).expect("the file");
        let mut outboxd = user.printing_setup().spawn();
        outboxd.wait_for_ready_status(200).await;
        pending.push((LATE, self.write(database, &insert, LATE).await));
        eventually(&format!("the rows of {name} are marked"), async || {
            let rows = self.rows(database).await;
            pending
                .iter()
                .all(|(_, (id, before))| rows.get(id) != Some(before))
                .then_some(())
        })
        .await;
        assert_eq!(outboxd.stop().await, 0, "{name}: {}", outboxd.log());

        let rows = self.rows(database).await;
        for (_, (id, before)) in &pending {
            expected.remove(id);
            if marks.is_empty() {
                continue;
            }
            let mut row = before.clone();
            for (column, mark) in &marks {
                let is_recent = |value: &Value| {
                    value
                        .as_str()
                        .is_some_and(|text| text.starts_with('2') && *text >= *start)
                };
                let actual = &rows[id][column];
                row[column] = if is_recent(mark) && is_recent(actual) {
                    actual
                } else {
                    mark
                }
                .clone();
            }
            expected.insert(id.clone(), row);
        }
        assert_eq!(rows, expected, "{name}:\n{file}");

        let stdout = outboxd.stdout();
        let records: Vec<&str> = stdout.lines().collect();
        assert_eq!(records.len(), pending.len(), "{name}:\n{stdout}\n{file}");
        for (record, (number, (id, _))) in records.iter().zip(&pending) {
            let expand = |text: &str| {
                text.replace("$DB", &database.name)
                    .replace("$n", &number.to_string())
            };
            let (topic, key) = (
                self.get("topic").unwrap_or("$DB.events"),
                self.get("key").unwrap_or(id),
            );
            let value = self.get("value").unwrap_or(r#"{"n": $n}"#);
            let has_header = |header: &str| {
                let mut starts = ["[", ", "].into_iter();
                starts.any(|start| record.contains(&format!("{start}{header}")))
            };
            let is_right = record.starts_with(&expand(&format!("{topic}  key={key}  ")))
                && has_header(&format!("id:{id}"))
                && record.ends_with(&expand(&format!("  value={value}")))
                && self.all("header").all(|header| has_header(&expand(header)));
            assert!(is_right, "{name}, row {number}: {record}\n{file}");
        }
    }
}

async fn verify_shapes(group: &str, count: usize) {
    let database = TestDatabase::empty(Services::shared()).await;
    database.execute("SET TimeZone = 'UTC'").await;
    let shapes = Shape::load(group);
    assert_eq!(shapes.len(), count);
    for shape in shapes {
        shape.verify(&database).await;
        // Companion tables stay, so that later searches must pass over them.
        database
            .execute(&format!("DROP TABLE {}", shape.table()))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn application_tables_are_delivered_as_their_workers_would() {
    verify_shapes("application", 7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn framework_tables_are_delivered_or_refused_by_name() {
    verify_shapes("framework", 10).await;
}
