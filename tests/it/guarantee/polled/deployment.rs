//! The steps of a scenario with polled tables.

use super::source::{Extras, Source};
use crate::guarantee::deployment::{MAX_MESSAGE_BYTES, STRING_CONVERTER, find_between};
use crate::guarantee::oracle::{Event, Oracle, Promise, assert_commands_agree};
use crate::guarantee::relay::{Relay, Verdict};
use crate::support::missing_events::run_as_printed;
use crate::support::outboxd::CommandOutput;
use crate::support::services::Services;
use crate::support::topic::{self, TopicReader};

/// The table in which something goes wrong, and the one that must continue.
pub const OUTBOX: &str = "outbox";
pub const SECOND: &str = "invoices";
/// The aggregate type of ordinary events, whose topic exists.
pub const ORDER: &str = "order";

/// The way in which the file describes the row states.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Columns {
    Detected,
    /// As SQL, like a file from `outboxd init`.
    Mapped,
}

/// The way in which a row differs from an ordinary one.
#[derive(Clone, Copy)]
pub enum Flaw {
    None,
    /// It is too large for its topic.
    Oversized,
    /// Its column `meta` is not JSON.
    BrokenMeta,
    Type(&'static str),
    State(&'static str),
}

/// A database, a broker, and a connector between them.
pub struct Deployment {
    // Fields are dropped in this order, so the process ends before its database does.
    pub relay: Relay,
    oracle: Oracle,
    pub source: Box<dyn Source>,
    pub kafka: String,
    /// The column to which the application writes the key.
    pub key_column: &'static str,
    /// The SQL that the application writes to the mark's column.
    pub mark: &'static str,
}

impl Deployment {
    pub async fn new(source: Box<dyn Source>, columns: Columns) -> Self {
        let kafka = Services::without_postgres().kafka;
        let mut setup = source.connector();
        setup.set_kafka_address(&kafka);
        for (option, value) in source.options(columns) {
            setup.set(option, &value);
        }
        setup.set("key.converter", STRING_CONVERTER);
        setup.set("value.converter", STRING_CONVERTER);
        setup.set("outboxd.poll.interval.ms", "50");
        source.create_tables().await;

        let mut deployment = Self {
            relay: Relay::new(setup),
            oracle: Oracle::default(),
            source,
            kafka,
            key_column: "aggregateid",
            mark: "NULL",
        };
        deployment.create_topic(ORDER).await;
        deployment
    }

    pub async fn create_topic(&mut self, aggregate_type: &str) {
        let name = format!("{}.{aggregate_type}", self.source.name());
        let limit = MAX_MESSAGE_BYTES.to_string();
        topic::create_with_max_message_bytes(&self.kafka, &name, &limit).await;
        self.oracle
            .watch_topic(TopicReader::open(&self.kafka, &name));
    }

    // The application

    /// Commits an ordinary event to [`OUTBOX`], and returns its ID.
    pub async fn write(&mut self, key: &str) -> usize {
        self.write_with(key, Flaw::None).await
    }

    pub async fn write_with(&mut self, key: &str, flaw: Flaw) -> usize {
        self.write_to(OUTBOX, key, flaw).await
    }

    async fn write_to(&mut self, table: &str, key: &str, flaw: Flaw) -> usize {
        let id = self.oracle.events.len() + 1;
        let meta = format!(r#"{{"key": "{key}"}}"#);
        let mut event = Event {
            id,
            key: key.to_owned(),
            payload: format!("payload {id}"),
            table: table.to_owned(),
            has_row: true,
            promise: Promise::InOrder,
        };
        let mut extras = Extras {
            key_column: self.key_column,
            aggregate_type: ORDER,
            meta: &meta,
            state: "NEW",
            mark: self.mark,
        };
        match flaw {
            Flaw::None => {}
            Flaw::Oversized => event.payload = "x".repeat(2 * MAX_MESSAGE_BYTES),
            Flaw::BrokenMeta => extras.meta = "payload",
            Flaw::Type(name) => extras.aggregate_type = name,
            Flaw::State(name) => extras.state = name,
        }

        self.source.insert(&event, extras).await;
        self.oracle.events.push(event);
        id
    }

    pub async fn repair_meta(&self, id: usize) {
        let key = &self.oracle.events[id - 1].key;
        let sql = format!(r#"UPDATE {OUTBOX} SET meta = '{{"key": "{key}"}}' WHERE id = {id}"#);
        self.source.execute(&sql).await;
    }

    // The operator

    pub fn set(&mut self, key: &str, value: &str) {
        self.relay.setup.set(key, value);
    }

    /// Grants the privileges, and starts the connector without waiting for it.
    pub async fn start(&mut self) {
        self.source.grant(&mut self.relay.setup).await;
        self.relay.spawn();
    }

    pub async fn restart(&mut self) {
        self.relay.stop().await;
        self.relay.spawn();
    }

    pub fn run(&self, command: &str) -> CommandOutput {
        self.relay.setup.run_command(command, &[])
    }

    /// Runs the command that a message gives to discard an event.
    pub fn discard_as_printed(&mut self, id: usize, message: &str) {
        let arguments = find_between(message, "`outboxd dead discard ", "`").expect(message);
        run_as_printed(&format!("dead discard {arguments}")).assert_exit(0, &[]);
        self.give_up(id);
    }

    pub fn give_up(&mut self, id: usize) {
        self.expect(id, Promise::Nothing);
    }

    // The expectations

    pub fn expect(&mut self, id: usize, promise: Promise) {
        self.oracle.events[id - 1].promise = promise;
    }

    pub fn allow_duplicates(&mut self) {
        self.oracle.allows_duplicates = true;
    }

    /// Waits until the connector reports a cause, and returns its description, which must have no payload.
    pub async fn wait_for_problem(&self, cause: &str) -> String {
        let find = |verdict: &Verdict| {
            let mut problems = verdict.problems.iter();
            let problem = problems.find(|problem| problem.cause == cause)?;
            Some(problem.detail.clone())
        };
        let detail = self
            .relay
            .wait_until(&format!("{cause} is reported"), find)
            .await;
        assert!(!detail.contains("payload "), "{detail}");
        detail
    }

    /// Waits until the connector names a row that it cannot process, and returns the message.
    pub async fn wait_for_failed_row(&self, id: usize) -> String {
        let detail = self.wait_for_problem("row_failed").await;
        let text = detail.to_lowercase().replace(',', " ");
        assert!(text.contains(&format!("event {id} ")), "{detail}");
        detail
    }

    /// Checks that a new event with this key waits, whereas one with another key and one in another table
    /// are delivered. Returns the ID of the first.
    pub async fn assert_only_key_waits(&mut self, key: &str) -> usize {
        let waiting = self.write(key).await;
        self.write("other key").await;
        self.oracle.wait_for_last_event(&self.relay).await;
        self.assert_other_table_continues(waiting).await;
        waiting
    }

    /// Checks that an event in another table is delivered, while this one is not.
    pub async fn assert_other_table_continues(&mut self, waiting: usize) {
        self.write_to(self.source.other_table(), "other table", Flaw::None)
            .await;
        self.oracle.wait_for_last_event(&self.relay).await;
        let missing = self.oracle.read_missing();
        assert!(
            missing.contains(&waiting),
            "{waiting} is not in {missing:?}"
        );
    }

    pub fn read_missing(&mut self) -> Vec<usize> {
        self.oracle.read_missing()
    }

    pub async fn assert_arrived(&mut self) {
        self.oracle.assert_arrived_in_order(&self.relay).await;
    }

    /// Checks that every event is delivered in order, and that nothing pages or remains pending.
    pub async fn assert_delivered(&mut self) {
        self.assert_arrived().await;

        let is_green = |verdict: &Verdict| verdict.is_quiet().then_some(());
        self.relay
            .wait_until("the verdict is green", is_green)
            .await;
        assert_commands_agree(&self.relay).await;
        self.assert_arrived().await;
    }
}
