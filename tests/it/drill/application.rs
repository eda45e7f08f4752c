//! The application, which commits the guarantee suite's events at a steady rate through every incident.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tokio_postgres::Client;

use super::database::{self, OUTBOXES};
use crate::guarantee::oracle::{Event, Promise};
use crate::guarantee::writer::{IdType, new_event, transaction_sql};
use crate::support::database::execute;
use crate::support::eventually;

const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Enough to reach most partitions of a topic. Each outbox has half of them.
const KEYS_PER_TYPE: usize = 8;

/// What the application writes, and what it has written.
#[derive(Default)]
pub struct Journal {
    /// The aggregate types in use, each of which has a topic.
    pub types: Vec<&'static str>,
    /// The events that the oracle has yet to take. One appears here before its transaction begins.
    pub new_events: Vec<Event>,
    /// When each event's transaction ended, or began if it is still open.
    times: Vec<SystemTime>,
    /// The periods from a failed write to the next commit.
    outages: Vec<Range<SystemTime>>,
}

impl Journal {
    pub fn next_id(&self) -> usize {
        self.times.len() + 1
    }

    pub fn keys(&self) -> Vec<String> {
        let keys_of = |name| (0..KEYS_PER_TYPE).map(move |number| format!("{name}-{number}"));
        self.types.iter().flat_map(keys_of).collect()
    }

    pub fn commit_time(&self, id: usize) -> SystemTime {
        self.times[id - 1]
    }

    /// Gives up the deleted rows that were written so far, which no snapshot can send.
    pub fn give_up_deleted_rows(&mut self) {
        for event in self.new_events.iter_mut().filter(|event| !event.has_row) {
            event.promise = Promise::Nothing;
        }
    }

    /// Returns for how much of a period the application could not commit.
    pub fn outage_within(&self, period: Range<SystemTime>) -> Duration {
        let overlaps = self.outages.iter().filter_map(|outage| {
            let start = outage.start.max(period.start);
            outage.end.min(period.end).duration_since(start).ok()
        });
        overlaps.sum()
    }

    /// Returns how long an event has waited while the database was available.
    pub fn wait_of(&self, id: usize, arrival: SystemTime) -> Duration {
        let commit = self.commit_time(id);
        let wait = arrival.duration_since(commit).unwrap_or_default();
        wait.saturating_sub(self.outage_within(commit..arrival))
    }

    /// Records the next event, and returns its ID and its transaction.
    fn prepare(&mut self) -> (usize, String) {
        let id = self.next_id();
        let keys = self.keys();
        let turn = id % keys.len();
        let (table, rows) = OUTBOXES[turn % OUTBOXES.len()];
        let event = new_event(id, &keys[turn], table, rows);
        let aggregate_type = self.types[turn / KEYS_PER_TYPE];
        let sql = transaction_sql(&event, IdType::Number, aggregate_type, "payload");

        self.new_events.push(event);
        self.times.push(SystemTime::now());
        (id, format!("INSERT INTO business VALUES ({id}); {sql}"))
    }
}

#[derive(Default)]
pub struct Application {
    journal: Arc<Mutex<Journal>>,
    task: JoinSet<()>,
}

impl Application {
    /// Commits events without a pause, before the steady load starts. Returns their IDs.
    pub async fn write_at_once(&self, session: &Client, count: usize) -> Range<usize> {
        let first = self.journal().next_id();
        for _ in 0..count {
            let (_, sql) = self.journal().prepare();
            execute(session, &sql).await;
        }
        first..first + count
    }

    pub fn start(&mut self, port: u16) {
        self.task
            .spawn(keep_writing(port, Arc::clone(&self.journal)));
    }

    pub async fn stop(&mut self) {
        self.task.shutdown().await;
    }

    pub async fn wait_for_writes(&self, count: usize) {
        let end = self.journal().next_id() + count;
        let has_written = async || (self.journal().next_id() >= end).then_some(());
        eventually("the application writes", has_written).await;
    }

    pub fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock()
    }
}

async fn keep_writing(port: u16, journal: Arc<Mutex<Journal>>) {
    let mut ticks = tokio::time::interval(WRITE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut session = None;
    let mut failing_since = None;

    loop {
        ticks.tick().await;
        let started = SystemTime::now();
        session = write(port, session, &journal).await.ok();

        if session.is_none() {
            failing_since.get_or_insert(started);
        } else if let Some(since) = failing_since.take() {
            journal.lock().outages.push(since..SystemTime::now());
        }
    }
}

/// Commits one event, and returns the session for the next. A failed transaction is not repeated,
/// because it may have committed. Its business row decides that later.
async fn write(
    port: u16,
    session: Option<Client>,
    journal: &Mutex<Journal>,
) -> Result<Client, tokio_postgres::Error> {
    let session = match session {
        Some(session) => session,
        None => database::connect_as_application(port).await?,
    };

    let (id, sql) = journal.lock().prepare();
    session.batch_execute(&sql).await?;
    journal.lock().times[id - 1] = SystemTime::now();
    Ok(session)
}

#[test]
fn wait_leaves_out_the_outages_of_the_database() {
    let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    let journal = Journal {
        times: vec![at(10)],
        outages: vec![at(1)..at(5), at(11)..at(30), at(33)..at(50)],
        ..Journal::default()
    };

    assert_eq!(journal.wait_of(1, at(35)), Duration::from_secs(4));
    assert_eq!(journal.wait_of(1, at(9)), Duration::ZERO);
}
