//! The steps of a scenario: what an application, an administrator and an operator do.

use super::form::Form;
pub use super::form::STRING_CONVERTER;
use super::oracle::{Event, Oracle, Process, Promise, assert_commands_agree};
use super::relay::{Gap, Relay, Verdict};
use super::source::{Loss, Source};
pub use super::writer::Rows;
use super::writer::{IdType, new_event, transaction_sql};
use crate::support::missing_events::{replay_commands, run_as_printed};
use crate::support::services::Services;
use crate::support::topic::{self, Record, TopicReader};

/// The table that a deployment lists at first.
pub const OUTBOX: &str = "outbox";
/// The aggregate type of ordinary events, whose topic exists.
pub const ORDER: &str = "order";
/// The size of the largest batch that a topic accepts.
pub const MAX_MESSAGE_BYTES: usize = 20_000;

/// A database, a broker, and a connector between them. The events of one table have the same key.
pub struct Deployment {
    // Fields are dropped in this order, so the process ends before its database does.
    pub relay: Relay,
    oracle: Oracle,
    pub source: Box<dyn Source>,
    pub kafka: String,
    payload_column: &'static str,
    /// The tables whose IDs are UUIDs.
    uuid_tables: Vec<String>,
    /// The gaps that the last repair has left open.
    unproven_gaps: Vec<Gap>,
}

impl Deployment {
    /// Writes a file that lists [`OUTBOX`], but creates no table.
    pub async fn new(source: Box<dyn Source>) -> Self {
        Self::with_broker(source, &Services::without_postgres().kafka).await
    }

    pub async fn with_broker(source: Box<dyn Source>, kafka: &str) -> Self {
        let mut setup = source.connector();
        setup.set_kafka_address(kafka);

        setup.set("topic.prefix", source.name());
        setup.set("table.include.list", &source.qualify(OUTBOX));
        source.form().configure(&mut setup, source.name());

        let mut deployment = Self {
            relay: Relay::new(setup),
            oracle: Oracle::default(),
            source,
            kafka: kafka.to_owned(),
            payload_column: "payload",
            uuid_tables: Vec::new(),
            unproven_gaps: Vec::new(),
        };
        deployment.oracle.form = deployment.source.form();
        deployment.create_topic(ORDER).await;
        deployment
    }

    /// Returns a running deployment that has delivered one event from [`OUTBOX`].
    pub async fn delivering(source: Box<dyn Source>) -> Self {
        let mut deployment = Self::new(source).await;
        deployment.begin_delivery().await;
        deployment
    }

    /// Creates [`OUTBOX`], starts the connector, and waits until it has delivered one event.
    pub async fn begin_delivery(&mut self) {
        self.create_outbox(OUTBOX).await;
        self.start().await;
        self.write(OUTBOX, 1, Rows::Kept).await;
        self.wait_for_last_event().await;
    }

    // The administrator

    pub async fn create_topic(&mut self, aggregate_type: &str) {
        let name = format!("{}.{aggregate_type}", self.source.name());
        let limit = MAX_MESSAGE_BYTES.to_string();
        topic::create_with_max_message_bytes(&self.kafka, &name, &limit).await;
        self.oracle
            .watch_topic(TopicReader::open(&self.kafka, &name));
    }

    /// Creates a table, and lets the connector read it and its changes.
    pub async fn create_outbox(&self, table: &str) {
        self.source.create_table(table).await;
        self.enable(table).await;
    }

    /// Like [`Self::create_outbox`], for a table in which only a time records the order.
    pub async fn create_outbox_with_uuids(&mut self, table: &str) {
        self.source.create_table_with_uuids(table).await;
        self.enable(table).await;
        self.uuid_tables.push(table.to_owned());
    }

    pub async fn enable(&self, table: &str) {
        self.source.enable(table, &self.relay.setup).await;
    }

    pub async fn drop_table(&mut self, table: &str) {
        self.source.execute(&format!("DROP TABLE {table}")).await;

        for event in &mut self.oracle.events {
            event.has_row &= event.table != table;
        }
    }

    /// Renames the payload's column, for the application too.
    pub async fn rename_payload_column(&mut self, table: &str, new_name: &'static str) {
        let old_name = std::mem::replace(&mut self.payload_column, new_name);
        let sql = format!("ALTER TABLE {table} RENAME COLUMN {old_name} TO {new_name}");
        self.source.execute_as_application(&sql).await;
    }

    /// Restores the backup, which undoes these events.
    pub async fn restore(&mut self, table: &str, undone: &[usize]) {
        self.source.restore(table).await;
        self.give_up(undone);
    }

    // The application

    /// Commits each event in its own transaction, and returns their IDs.
    pub async fn write(&mut self, table: &str, count: usize, rows: Rows) -> Vec<usize> {
        let first = self.next_id();
        for sql in self.prepare_events(table, count, rows) {
            self.source.execute_as_application(&sql).await;
        }
        Vec::from_iter(first..self.next_id())
    }

    /// Commits events that the log will not yield.
    pub async fn write_and_lose(&mut self, table: &str, count: usize, rows: Rows, loss: Loss) {
        let transactions = self.prepare_events(table, count, rows);
        self.source
            .commit_and_lose(loss, table, &transactions)
            .await;
    }

    /// Commits an event that is too large for its topic, and returns its ID.
    pub async fn write_oversized(&mut self, table: &str) -> usize {
        let mut event = self.next_event(table, Rows::Kept);
        event.payload = "x".repeat(2 * MAX_MESSAGE_BYTES);
        let id = event.id;

        let sql = self.prepare(event, ORDER);
        self.source.execute_as_application(&sql).await;
        id
    }

    /// Commits an event of another aggregate type, which has a topic and a key of its own.
    pub async fn write_with_type(&mut self, table: &str, aggregate_type: &str) {
        let mut event = self.next_event(table, Rows::Kept);
        event.key = aggregate_type.to_owned();

        // Without the router, only another table has another topic.
        if self.source.form() == Form::Envelope {
            event.table = format!("only_{aggregate_type}");
            self.create_outbox(&event.table).await;
            self.list(&[table, &event.table]);
        }

        let sql = self.prepare(event, aggregate_type);
        self.source.execute_as_application(&sql).await;
    }

    /// Commits an event and then removes its aggregate type, so that it has no topic. Returns its ID.
    pub async fn write_unroutable(&mut self, table: &str) -> usize {
        let id = self.write(table, 1, Rows::Kept).await[0];
        self.update_rows(&[id], "aggregatetype = NULL").await;
        id
    }

    /// Updates the rows of these events, which are in one table.
    pub async fn update_rows(&self, ids: &[usize], assignment: &str) {
        let (table, condition) = self.locate_rows(ids);
        let sql = format!("UPDATE {table} SET {assignment} WHERE {condition}");
        self.source.execute_as_application(&sql).await;
    }

    /// Deletes the rows of these events, which are in one table, and thereby gives the events up.
    pub async fn delete_rows(&mut self, ids: &[usize]) {
        let (table, condition) = self.locate_rows(ids);
        let sql = format!("DELETE FROM {table} WHERE {condition}");
        self.source.execute_as_application(&sql).await;

        for id in ids {
            self.oracle.events[id - 1].has_row = false;
        }
        self.give_up(ids);
    }

    /// Returns the table of these events, and the condition that selects their rows.
    fn locate_rows(&self, ids: &[usize]) -> (&str, String) {
        let table = &self.oracle.events[ids[0] - 1].table;
        let literals = Vec::from_iter(ids.iter().map(|id| self.id_type(table).literal(*id)));
        (table, format!("id IN ({})", literals.join(", ")))
    }

    fn id_type(&self, table: &str) -> IdType {
        if self.uuid_tables.iter().any(|name| name == table) {
            IdType::Uuid
        } else {
            IdType::Number
        }
    }

    fn next_id(&self) -> usize {
        self.oracle.events.len() + 1
    }

    fn next_event(&self, table: &str, rows: Rows) -> Event {
        new_event(self.next_id(), table, table, rows)
    }

    fn prepare_events(&mut self, table: &str, count: usize, rows: Rows) -> Vec<String> {
        let prepare_next = |_| self.prepare(self.next_event(table, rows), ORDER);
        (0..count).map(prepare_next).collect()
    }

    /// Tells the oracle of an event, and returns the statements of its transaction.
    fn prepare(&mut self, event: Event, aggregate_type: &str) -> String {
        let id_type = self.id_type(&event.table);
        let sql = transaction_sql(&event, id_type, aggregate_type, self.payload_column);
        if !event.has_row && self.source.form() == Form::Envelope {
            self.oracle.owed_removals.insert(event.id, 2);
        }
        self.oracle.events.push(event);
        sql
    }

    // The operator

    /// Changes an option in the file, which takes effect at the next start.
    pub fn set(&mut self, key: &str, value: &str) {
        self.relay.setup.set(key, value);
    }

    pub fn require_exactly_once(&mut self) {
        // The name is part of the transactional ID, which tests must not share.
        self.relay.setup.set("name", self.source.name());
        self.set("exactly.once.support", "required");
        self.oracle.transactional_broker = Some(self.kafka.clone());
    }

    pub fn list(&mut self, tables: &[&str]) {
        let names = Vec::from_iter(tables.iter().map(|table| self.source.qualify(table)));
        self.set("table.include.list", &names.join(","));
    }

    /// Starts the connector, and waits until it is ready.
    pub async fn start(&mut self) {
        self.relay.spawn();
        let is_ready = |verdict: &Verdict| verdict.is_ready.then_some(());
        self.relay.wait_until("outboxd is ready", is_ready).await;
    }

    /// Starts a connector that cannot deliver yet. It must report one of these causes, or refuse.
    pub async fn try_to_start(&mut self, causes: &[&str]) -> Process {
        self.relay.spawn();
        self.assert_waiting(causes).await
    }

    /// Starts the connector after an incident. If it stops before the last event, runs the one
    /// command that it prints, and starts it again.
    pub async fn start_with_printed_fix(&mut self) {
        self.relay.spawn();

        let find_stop = |verdict: &Verdict| {
            let failure = verdict.failure();
            // A connector that replaces its slot by itself has the last event in its gap.
            let has_new_slot = verdict.is_ready
                && verdict.gaps.iter().any(|gap| {
                    gap.state == "missing" && gap.description.contains("was moved or recreated")
                });
            (failure.is_some() || has_new_slot || self.oracle.has_last_event()).then_some(failure)
        };
        let description = "outboxd delivers the last event, or stops";
        let result = self.relay.try_wait_until(description, find_stop).await;

        if let Some(message) = result.unwrap_or_else(|refusal| Some(refusal.log)) {
            self.stop().await;
            self.run_printed_fix(&message).await;
            self.start().await;
        }
    }

    /// Starts a second process with a copy of the file and these options, and waits until it stands by.
    pub async fn start_standby(&self, options: &[(&str, &str)]) -> Relay {
        let mut setup = self.source.connector();
        setup.connector = self.relay.setup.connector.clone();
        setup.program.clone_from(&self.relay.setup.program);
        setup.set_kafka_address(&self.kafka);
        for (key, value) in options {
            setup.set(key, value);
        }

        let mut standby = Relay::new(setup);
        standby.spawn();
        let stands_by = |verdict: &Verdict| verdict.has_cause(&["standby"]).then_some(());
        standby.wait_until("it stands by", stands_by).await;
        standby
    }

    pub async fn stop(&mut self) {
        self.relay.stop().await;
        self.source.wait_until_released().await;
    }

    pub async fn kill(&mut self) {
        self.relay.kill();
        self.source.wait_until_released().await;
    }

    pub async fn restart(&mut self) {
        self.stop().await;
        self.start().await;
    }

    /// Runs the command or the SQL that a message gives. If it has neither, `check` has the SQL.
    pub async fn run_printed_fix(&self, message: &str) {
        if let Some(arguments) = find_between(message, "`outboxd skip ", "`") {
            run_as_printed(&format!("skip {arguments}")).assert_exit(0, &[]);
        } else if let Some(arguments) = find_between(message, ", run `outboxd setup ", "`")
            .filter(|arguments| arguments.ends_with("--resume"))
        {
            run_as_printed(&format!("setup {arguments}")).assert_exit(0, &[]);
        } else if let Some(call) = find_between(message, "run: SELECT ", ". ") {
            self.source.execute(&format!("SELECT {call}")).await;
        } else {
            let check = self.relay.setup.run_command("check", &[]);
            check.assert_exit(3, &[]);
            self.source.execute(&check.suggested_sql()).await;
        }
    }

    /// Waits until the connector has singled out a rejected event, and runs the printed command.
    pub async fn skip_as_printed(&mut self, id: usize) {
        let description = "outboxd stops at the event";
        let message = self.relay.wait_until(description, Verdict::failure).await;

        self.run_printed_fix(&message).await;
        self.give_up(&[id]);
    }

    /// Runs the command that each open gap prints. That must send exactly the missing events whose
    /// rows exist, and must not close all gaps while an event is still missing.
    pub async fn repair_gaps(&mut self) {
        let mut gaps = self.oracle.assert_delivered_or_in_gap(&self.relay).await;

        let stays_open = |gap: &Gap| {
            if let Some(until) = &gap.until {
                assert!(
                    gap.since <= gap.until && gap.description.contains(until),
                    "{gap:?}"
                );
            } else {
                assert!(gap.description.contains("detected at"), "{gap:?}");
            }

            let command = replay_commands(&gap.description).next();
            let output = run_as_printed(command.expect(&gap.description));
            println!("the repair of gap {} ended with {output}", gap.id);

            assert!(matches!(output.code, 0 | 1), "{output}");
            // After the repair of an overlapping gap, the automatic audit may have closed this one.
            output.code == 1 && !output.stderr.contains("is not open")
        };
        self.oracle.assert_repairs(|| gaps.retain(stays_open));

        let missing = self.oracle.read_missing();
        assert!(
            missing.is_empty() || !gaps.is_empty(),
            "no gap covers {missing:?}"
        );

        let has_all_rows = self.oracle.events.iter().all(|event| event.has_row);
        // Only a person closes the gap of a connector that also sends those.
        let has_updates = |gap: &Gap| gap.description.contains("may contain updates and deletes");
        if has_all_rows && self.source.can_prove_repairs() && !gaps.iter().all(has_updates) {
            assert!(gaps.is_empty(), "a complete repair has left {gaps:?}");
        }
        self.unproven_gaps = gaps;
    }

    /// Records that the row of this event has been written again.
    pub fn expect_payload(&mut self, id: usize, payload: &str) {
        payload.clone_into(&mut self.oracle.events[id - 1].payload);
    }

    /// Closes the gaps that [`Self::repair_gaps`] could not, and thereby gives up their events.
    pub fn close_remaining_gaps(&mut self) {
        let gaps = std::mem::take(&mut self.unproven_gaps);
        self.close_gaps(&gaps);

        let missing = self.oracle.read_missing();
        self.give_up(&missing);
    }

    pub fn close_gaps(&self, gaps: &[Gap]) {
        for gap in gaps {
            let arguments = [
                "--gap",
                &gap.id.to_string(),
                "--reason",
                "the loss is accepted",
            ];
            let output = self
                .relay
                .setup
                .run_subcommand(&["gaps", "close"], &arguments);
            output.assert_exit(0, &[]);
        }
    }

    pub fn give_up(&mut self, ids: &[usize]) {
        for id in ids {
            self.oracle.events[id - 1].promise = Promise::Nothing;
        }
    }

    // The expectations, which the methods of the same names in `Oracle` describe

    pub fn allow_duplicates(&mut self) {
        self.oracle.allows_duplicates = true;
    }

    /// Returns the records of the ordinary events, for a scenario that judges them itself.
    pub fn read_records(&self) -> Vec<Record> {
        topic::read_all(&self.kafka, &format!("{}.{ORDER}", self.source.name()))
    }

    pub fn read_missing(&mut self) -> Vec<usize> {
        self.oracle.read_missing()
    }

    pub fn count_copies(&mut self, id: usize) -> usize {
        self.oracle.count_copies(id)
    }

    pub async fn wait_for_event(&mut self, id: usize) {
        self.oracle.wait_for_event(&self.relay, id).await;
    }

    pub fn assert_none_is_overtaken(&mut self) {
        self.oracle.assert_none_is_overtaken();
    }

    pub async fn wait_for_last_event(&mut self) {
        self.oracle.wait_for_last_event(&self.relay).await;
    }

    pub async fn assert_arrived(&mut self) {
        self.oracle.assert_arrived_in_order(&self.relay).await;
    }

    pub async fn assert_delivered(&mut self) {
        self.oracle.assert_delivered(&self.relay).await;
    }

    pub async fn assert_delivered_or_in_gap(&mut self) {
        self.oracle.assert_delivered_or_in_gap(&self.relay).await;
    }

    pub async fn assert_delivered_without_page(&mut self) {
        self.oracle.assert_delivered_without_page(&self.relay).await;
    }

    /// Asks the commands, for a scenario that does not end with a green verdict.
    pub async fn assert_commands_agree(&self) {
        let has_looked = |verdict: &Verdict| verdict.gaps_stored;
        self.relay
            .wait_until("outboxd has looked for gaps", has_looked)
            .await;
        assert_commands_agree(&self.relay).await;
    }

    pub async fn assert_waiting(&mut self, causes: &[&str]) -> Process {
        self.oracle.assert_waiting(&self.relay, causes).await
    }

    pub async fn assert_not_falsely_green(&mut self) {
        self.oracle.assert_not_falsely_green(&self.relay).await;
    }

    pub async fn assert_gap_is_open(&mut self) -> Vec<Gap> {
        self.oracle.assert_gap_is_open(&self.relay).await
    }
}

pub fn find_between<'t>(text: &'t str, start: &str, end: &str) -> Option<&'t str> {
    let (_, rest) = text.split_once(start)?;
    Some(rest.split_once(end)?.0)
}
