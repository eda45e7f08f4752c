use std::time::{Duration, Instant, SystemTime};

use super::PolledDatabase;
use super::held::Held;
use super::look::FoundTable;
use super::pause::Pause;
use super::unmarked::UnmarkedRows;
use crate::config::{Instances, Polling};
use crate::convert;
use crate::model::{ErrorClass, RelationId, Timestamp, hurried};
use crate::ops::QueueMetrics;
use crate::relay::error::RelayError;
use crate::source::postgres::{
    Backlog, FetchSize, Frontier, Queue, QueuedRow, Share, Sharing, Taken, Wanted,
};

/// A polled table, and how far this instance is with it.
pub(super) struct PolledTable {
    pub(super) queue: Queue,
    pub(super) metrics: QueueMetrics,
    /// The column with the key, among the table's.
    key: usize,
    pub(super) share: Share,
    /// Whether it was said that this instance publishes the table, or that it waits.
    publishes: Option<bool>,
    pub(super) frontier: Frontier,
    pub(super) fetch_size: FetchSize,
    pub(super) pause: Pause,
    pub(super) held: Held,
    /// How much of the share is to be given back, once nothing of the table is on its way.
    pub(super) surplus: usize,
    /// When to look again who shares the table.
    pub(super) share_again: Instant,
    /// When to look again for what escapes the usual look: rows that others fixed, or that committed
    /// very late.
    pub(super) sweep: Instant,
    pub(super) cleaning: Cleaning,
}

/// The deletion of old rows.
#[derive(Debug)]
pub(super) struct Cleaning {
    pub(super) after: i64,
    pub(super) next: Instant,
}

impl PolledTable {
    /// How often it is looked whether another instance came or went.
    const SHARE: Duration = Duration::from_secs(2);
    const SWEEP: Duration = Duration::from_secs(10);
    /// Delivery waits for it.
    const MOST_CLEANING: Duration = Duration::from_millis(50);
    /// While old rows are left, deleting them takes one of so many parts of the time.
    const CLEANING_SHARE: u32 = 5;

    /// Joins those who poll the table.
    pub(super) async fn open(
        database: &PolledDatabase,
        table: FoundTable,
        polling: &Polling,
        metrics: QueueMetrics,
    ) -> Result<Self, RelayError> {
        let FoundTable { queue, key, .. } = table;
        let table = queue.relation().id;
        let sharing = match polling.instances {
            Instances::Single => Sharing::One,
            Instances::Keys => Sharing::Keys,
            Instances::Any => Sharing::Rows,
        };
        let now = Instant::now();
        Ok(Self {
            share: database.join(table, sharing).await?,
            publishes: None,
            queue,
            metrics,
            key,
            frontier: Frontier::default(),
            fetch_size: FetchSize::default(),
            pause: Pause::new(polling.shortest_pause, polling.longest_pause, now),
            held: Held::new(polling.on_refusal),
            surplus: 0,
            share_again: now,
            sweep: now,
            cleaning: Cleaning {
                after: i64::MIN,
                next: now,
            },
        })
    }

    /// Goes on with what the session `before` knew of the table's rows, if their numbers still mean the same.
    pub(super) fn inherit(&mut self, before: &mut [Self]) -> bool {
        let is_same =
            |it: &&mut Self| it.id() == self.id() && it.queue.numbering() == self.queue.numbering();
        let same = before.iter_mut().find(is_same);
        same.map(|it| std::mem::swap(&mut self.held, &mut it.held))
            .is_some()
    }

    /// When a row was written, as far as the table says it.
    pub(super) fn written(&self, row: &QueuedRow) -> Result<Option<Timestamp>, RelayError> {
        let Some(created) = self.queue.created() else {
            return Ok(None);
        };
        let micros = row.row().text(created)?.and_then(convert::unix_micros);
        Ok(micros.map(Timestamp::of_unix_micros))
    }

    pub(super) fn id(&self) -> RelationId {
        self.queue.relation().id
    }

    /// Whether rows may be read now.
    pub(super) fn is_ours(&self) -> bool {
        !self.share.is_empty() && self.surplus == 0
    }

    /// When there is something to do.
    pub(super) fn due(&self) -> impl Iterator<Item = Instant> {
        let looks = self.is_ours().then(|| self.pause.next());
        let times = [
            Some(self.share_again),
            Some(self.sweep),
            self.held.next(),
            looks,
            Some(self.cleaning.next),
        ];
        times.into_iter().flatten()
    }

    /// Reads the next rows, at most so many. Some that are known come again.
    pub(super) async fn read(
        &self,
        database: &PolledDatabase,
        rows: usize,
        unmarked: &UnmarkedRows,
    ) -> Result<Taken, RelayError> {
        let known = unmarked.runs(self.id());
        let left_out = known.iter().map(|(first, last)| last - first + 1);
        let left_out = usize::try_from(left_out.sum::<i64>()).unwrap_or_default();
        let come_again = unmarked.count(self.id()).saturating_sub(left_out);
        let wanted = Wanted {
            after: self.frontier.after(),
            without_keys: self.held.keys().collect(),
            without: self.held.numbers().collect(),
            known,
            rows: rows + come_again,
            again: come_again,
        };
        let begun = Instant::now();
        let taken = database.take(&self.queue, &self.share, wanted).await?;
        self.metrics.read(begun.elapsed());
        Ok(taken)
    }

    /// Rows were read; those of them that are new.
    pub(super) fn looked(&mut self, taken: Taken, unmarked: &UnmarkedRows) -> Vec<QueuedRow> {
        let id = self.id();
        self.fetch_size.learn(taken.rows.iter().map(QueuedRow::row));
        self.frontier.passed(&taken);
        let (is_full, rows) = (taken.is_full, taken.rows.into_iter());
        let fresh: Vec<_> = rows.filter(|row| !unmarked.have(id, row.number)).collect();
        self.pause
            .looked(!fresh.is_empty(), is_full, Instant::now());
        fresh
    }

    /// Marks rows as delivered.
    pub(super) async fn mark(
        &self,
        database: &PolledDatabase,
        numbers: &mut [i64],
    ) -> Result<(), RelayError> {
        if numbers.is_empty() {
            return Ok(());
        }
        let begun = Instant::now();
        let marked = database.settle(&self.queue, numbers).await?;
        let others = (numbers.len() as u64).saturating_sub(marked);
        self.metrics.marked(begun.elapsed(), others);
        if others > 0 {
            tracing::warn!(
                "{others} rows of {} were delivered, and somebody else had marked or deleted them before.",
                self.queue.relation().table
            );
        }
        Ok(())
    }

    /// Counts what waits.
    pub(super) async fn count(&self, database: &PolledDatabase) -> Result<(), RelayError> {
        let Backlog {
            pending,
            dead,
            oldest,
        } = database.backlog(&self.queue).await?;
        let is_ours = !self.share.is_empty();
        self.metrics.waits(pending, dead, oldest, is_ours);
        Ok(())
    }

    /// Deletes some of the rows that were delivered long ago, if it is time for that.
    pub(super) async fn clean_up(&mut self, database: &PolledDatabase) -> Result<(), RelayError> {
        /// So long nothing is looked for once everything old is gone.
        const REST: Duration = Duration::from_secs(3600);
        let begun = Instant::now();
        while begun >= self.cleaning.next {
            if begun.elapsed() >= Self::MOST_CLEANING {
                self.cleaning.next = begun + begun.elapsed() * Self::CLEANING_SHARE;
                break;
            }
            let cleaned = database.clean_up(&self.queue, self.cleaning.after).await;
            let (last, gone) = match cleaned {
                Err(error) if error.class() == ErrorClass::Fatal => {
                    tracing::warn!(
                        "Old rows of {} cannot be deleted: {error}. Delivery goes on.",
                        self.queue.relation().table
                    );
                    self.cleaning.next = begun + hurried(REST);
                    return Ok(());
                }
                cleaned => cleaned?,
            };
            self.metrics.deleted(gone);
            match last {
                Some(last) => self.cleaning.after = last,
                None => {
                    self.metrics.cleaned_up(SystemTime::now());
                    self.cleaning = Cleaning {
                        after: i64::MIN,
                        next: begun + hurried(REST),
                    };
                }
            }
        }
        Ok(())
    }

    /// Whether the row waits for another, or for its own time.
    pub(super) fn has_to_wait(&self, row: &QueuedRow) -> Result<bool, RelayError> {
        if self.held.is_empty() {
            return Ok(false);
        }
        Ok(self.held.holds(row.number, self.key(row)?.as_deref()))
    }

    /// Once each time that it changes.
    fn say_who_publishes(&mut self) {
        let publishes = !self.share.is_empty();
        if self.publishes.replace(publishes) == Some(publishes) {
            return;
        }
        match publishes && self.queue.cleans_up() {
            true => self.metrics.cleaned_up(SystemTime::now()),
            false => self.metrics.does_not_clean_up(),
        }
        let table = &self.queue.relation().table;
        match publishes {
            true => tracing::info!("Publishing {table}."),
            false => tracing::info!(
                "Another instance publishes {table}; this one takes over when it is gone."
            ),
        }
    }

    /// A row's key.
    pub(super) fn key(&self, row: &QueuedRow) -> Result<Option<String>, RelayError> {
        Ok(row.row().text(self.key)?.map(str::to_owned))
    }

    /// Takes what is free of the table, and sees which keys wait for dead rows.
    pub(super) async fn look_around(
        &mut self,
        database: &PolledDatabase,
        has_rows_on_their_way: bool,
    ) -> Result<(), RelayError> {
        let now = Instant::now();
        if self.surplus > 0 && !has_rows_on_their_way {
            database.give_back(&mut self.share, self.surplus).await?;
            self.surplus = 0;
        }
        if now >= self.share_again && self.surplus == 0 {
            let before = self.share.size();
            self.surplus = database.take_share(&mut self.share).await?;
            self.share_again = now + hurried(Self::SHARE);
            if self.share.size() > before {
                self.sweep = now;
            }
            self.say_who_publishes();
        }
        let mut is_released = self.held.release(now);
        if now >= self.sweep && !self.share.is_empty() {
            is_released |= self
                .held
                .dead_are(database.dead_keys(&self.queue, MOST_HELD).await?);
            self.frontier = Frontier::default();
            self.sweep = now + hurried(Self::SWEEP);
        }
        if is_released {
            database.start_again().await;
            self.frontier = Frontier::default();
            self.pause.notified(now);
        }
        Ok(())
    }
}

/// So many keys at most can wait for dead rows.
const MOST_HELD: usize = 10_000;
