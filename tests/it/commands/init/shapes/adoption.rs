//! `adopt` accepts the right file for each of these tables, and none that has one wrong line.

use super::{NewUser, Shape};
use crate::commands::adopt::run_worker;
use crate::support::database::TestDatabase;
use crate::support::services::Services;
use crate::support::topic;

impl Shape {
    /// Writes a row with one of three keys and of one type. Its payload sorts against its age.
    async fn write_event(&self, database: &TestDatabase, number: usize, assignments: Option<&str>) {
        let payload = format!(
            r#"{{"a": {}, "key": "key-{}", "shop": "{} {}"}}"#,
            99 - number,
            number % 3,
            database.name,
            self.name
        );
        let mut insert = self
            .insert_sql(database)
            .await
            .replace(r#"{"n": $n}"#, &payload);
        for kind in ["type", "name", "routing_key", "destination", "listener_id"] {
            insert = insert.replace(&format!("{kind}-$n"), kind);
        }

        let (id, _) = self.write(database, &insert, number).await;
        if let Some(assignments) = assignments {
            self.update(database, &id, assignments).await;
        }
    }

    /// Returns the number of wrong files, and a description of each wrong verdict.
    async fn judge_files(&self, database: &TestDatabase, topic: &str) -> (usize, Vec<String>) {
        let definition = self.get("table").expect("a table");
        database.execute(self.get("sql").unwrap_or_default()).await;
        database
            .execute(&format!("CREATE TABLE {definition}"))
            .await;

        // Row 1 is a month old.
        for (number, assignments) in [1, 9].into_iter().zip(self.all("unsent")) {
            self.write_event(database, number, Some(assignments)).await;
        }
        for number in 10..22 {
            self.write_event(database, number, self.get("delivered"))
                .await;
        }

        let payload = self.get("payload").unwrap_or("payload");
        let key = format!("(substring({payload}::text, 'key-.'))");
        let select = format!(
            r#"SELECT {key}, {payload}::text, 'event' FROM {}, substring({payload}::text, '"a": (..)') AS countdown
               WHERE countdown < '90' ORDER BY countdown DESC"#,
            self.table()
        );
        topic::create(&database.services.kafka, topic, 1).await;
        run_worker(database, topic, &select).await;
        for number in 22..25 {
            self.write_event(database, number, None).await;
        }

        let user = NewUser::new(database);
        user.init_with("").assert_exit(0, &[]);
        let column = payload.trim_matches('"');
        let message = format!(
            "outboxd.message.topic={topic}\noutboxd.message.key={key}\noutboxd.message.value={column}\n\
             outboxd.message.header.type='event'"
        );
        let drafted = std::fs::read_to_string(user.file()).expect("the file");
        let is_kept = |line: &&str| {
            !line.starts_with("outboxd.message.") || line.starts_with("outboxd.message.id=")
        };
        let lines = Vec::from_iter(drafted.lines().filter(is_kept).chain(message.lines()));
        std::fs::write(user.file(), lines.join("\n")).expect("the file is written");

        let pending = lines
            .iter()
            .find_map(|line| line.strip_prefix("outboxd.poll.pending="))
            .expect("a condition");
        let mut edits = Vec::from_iter(self.all("wrong").map(str::to_owned));
        edits.push(format!(
            "poll.pending=({pending}) AND {payload}::text NOT LIKE '%key-1%'"
        ));
        edits.push(format!("poll.order.by={column}"));

        let setup = user.setup();
        let mut mistakes = Vec::new();
        let right = setup.run_command("adopt", &[]);
        if right.code != 0 {
            mistakes.push(format!("{}: the right file is refused: {right}", self.name));
        }
        for edit in &edits {
            let wrong = setup.run_command("adopt", &["--set", &format!("outboxd.{edit}")]);
            if wrong.code == 0 {
                mistakes.push(format!("{}: called safe: {edit}", self.name));
            } else if wrong.code != 1 || wrong.stdout.contains("is not valid") {
                mistakes.push(format!("{}: {edit} is invalid: {wrong}", self.name));
            }
        }
        (edits.len(), mistakes)
    }
}

async fn judge_shapes(group: &str, tables: usize, wrong_files: usize) {
    let database = TestDatabase::empty(Services::shared()).await;
    database.execute("SET TimeZone = 'UTC'").await;
    let mut shapes = Shape::load(group);
    shapes.retain(|shape| shape.get("wrong").is_some());

    let mut files = 0;
    let mut mistakes = Vec::new();
    for (number, shape) in shapes.iter().enumerate() {
        let topic = format!("{}.{number}", database.name);
        let (count, found) = shape.judge_files(&database, &topic).await;
        files += count;
        mistakes.extend(found);

        database
            .execute(&format!("DROP TABLE {}", shape.table()))
            .await;
        topic::delete(&database.services.kafka, &topic).await;
    }
    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
    assert_eq!((shapes.len(), files), (tables, wrong_files));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_right_files_for_application_tables_are_safe() {
    judge_shapes("application", 6, 30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_right_files_for_framework_tables_are_safe() {
    judge_shapes("framework", 6, 30).await;
}
