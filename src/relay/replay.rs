//! Resends events that are still in their tables.
//!
//! A [`TableReader`] reads the events.
//!
//! - `selection` defines which events to replay.
//! - `period` finds out whether rows of the selected period have been deleted.
//! - `key_field` selects events by a key that is a JSON field.
//! - `logged` finds the tables for WAL streaming.
//! - `polled` finds the tables for polling.
//! - `captured` finds the tables behind a change log.

mod captured;
mod key_field;
mod logged;
mod period;
mod polled;
mod selection;

use std::ops::Deref;
use std::sync::Arc;

pub use selection::Selection;

use crate::config::{PoisonPolicy, PollConfig, PostgresSettings, Settings};
use crate::model::{KeySource, Operations, TableName, TopicName, TypeOid};
use crate::ops;
use crate::relay::changes::ChangeConfig;
use crate::relay::delivery::{BrokerWait, Delivery, DeliveryHealth};
use crate::relay::error::{EventError, EventLocation, Failure};
use crate::relay::event::scan::{
    RejectedRows, RowFilter, RowScan, ScanActivity, ScanProgress, ScanSender,
};
use crate::relay::event::translation::build_translator;
use crate::relay::event::{ChangeReader, EventSender, OwnedRecord, RecordComparison};
use crate::relay::run_id::new_run_id;
use crate::relay::stop::Stop;
use crate::source::SourceOrigin;
use crate::source::table::{RowCondition, RowSelection, Table, TableReader};
use crate::translate::{EventTranslator, Position};

/// The events in a connector's tables. The relay loop that delivers them determines how they are
/// found, and which are pending. A source's driver selects the variant.
pub(crate) enum StoredEvents<'c> {
    Wal(&'c PostgresSettings),
    Changes(&'c dyn ChangeConfig),
    Polled(PollConfig<'c>),
}

impl StoredEvents<'_> {
    /// Returns whether a table's changes can be sent without the router.
    pub(in crate::relay) fn has_unrouted(&self) -> bool {
        matches!(self, Self::Wal(config) if config.source.tables.has_unrouted())
    }

    pub(in crate::relay) fn is_unrouted(&self, table: &TableName) -> bool {
        matches!(self, Self::Wal(config) if config.source.tables.is_unrouted(table))
    }

    /// Returns the operations that can give a record for any of these tables.
    pub(in crate::relay) fn wanted_operations<'t>(
        &self,
        tables: impl Iterator<Item = &'t TableName>,
    ) -> Operations {
        let Self::Wal(config) = self else {
            return Operations::INSERTS;
        };
        let wanted = tables.map(|table| config.source.tables.wanted_operations(table));
        wanted.fold(Operations::INSERTS, Operations::union)
    }

    async fn find_tables(&self, selection: &Selection) -> Result<Replay, Failure> {
        let mut replay = match *self {
            Self::Wal(config) => Box::pin(logged::find(config, selection)).await?,
            Self::Changes(config) => Box::pin(captured::find(config, selection)).await?,
            Self::Polled(config) => Box::pin(polled::find(config, selection)).await?,
        };
        replay.has_end = selection.until.is_some();
        Ok(replay)
    }
}

impl Deref for StoredEvents<'_> {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        match self {
            Self::Wal(config) => config,
            Self::Changes(config) => config.settings(),
            Self::Polled(config) => config.common,
        }
    }
}

/// A set of events to resend unchanged from their tables. Replay affects neither the slot nor its
/// reader.
pub struct Replay {
    pub(in crate::relay) config: Settings,
    pub(in crate::relay) reader: Box<dyn TableReader>,
    pub(in crate::relay) translator: EventTranslator,
    pub(in crate::relay) tables: Vec<SelectedRows>,
    /// The reader for the records of all unrouted tables, selected or not.
    pub(in crate::relay) changes: Arc<ChangeReader>,
    /// Whether the connector has several outboxes, even if `tables` has been narrowed to one.
    pub(in crate::relay) has_several_outboxes: bool,
    /// Whether the selection ends at a time.
    pub(in crate::relay) has_end: bool,
    pub(in crate::relay) total: u64,
    /// An optional filter that further restricts the selected rows.
    pub(in crate::relay) filter: Option<Box<RowFilter>>,
    /// A caveat for the user, if the order of the events is a guess.
    pub(in crate::relay) order_note: Option<String>,
    /// The operations that the connector sends for these tables.
    pub(crate) operations: Operations,
}

/// The selected rows of one table.
pub(in crate::relay) struct SelectedRows {
    pub(in crate::relay) table: Table,
    pub(in crate::relay) selection: RowSelection,
    /// The column that contains a row's creation time, if any.
    pub(in crate::relay) time_column: Option<String>,
    /// The condition that identifies delivered rows in a polled table.
    pub(in crate::relay) delivered_condition: Option<RowCondition>,
    pub(in crate::relay) polled: Option<PolledColumns>,
}

impl SelectedRows {
    /// Returns the condition that a row's creation time, read as UTC, is not before this one.
    pub(in crate::relay) fn created_since(&self, unix_millis: i64) -> Option<RowCondition> {
        const TIME_TYPES: [TypeOid; 3] = [
            TypeOid::TIMESTAMP,
            TypeOid::TIMESTAMPTZ,
            TypeOid::DATETIMEOFFSET,
        ];
        let name = self.time_column.as_ref()?;
        let mut columns = self.table.relation.columns.iter();
        columns.find(|column| column.name == *name && TIME_TYPES.contains(&column.type_oid))?;

        let earliest = time::OffsetDateTime::from_unix_timestamp(unix_millis / 1000).ok()?;
        let (hour, minute, second) = earliest.to_hms();
        Some(RowCondition::Since {
            column: name.clone(),
            text: format!("{} {hour:02}:{minute:02}:{second:02}", earliest.date()),
        })
    }
}

/// The columns and the condition that say more about a polled row than whether it is delivered.
pub(in crate::relay) struct PolledColumns {
    /// The column of the key, if a rejected row holds back the others with its value.
    pub(in crate::relay) key: Option<String>,
    pub(in crate::relay) mark: Option<String>,
    pub(in crate::relay) error: Option<String>,
    /// The condition that leaves out the rows that are scheduled for later or abandoned.
    pub(in crate::relay) sendable: Option<RowCondition>,
}

impl Replay {
    /// Finds the selected events for any connector. `to_topic` overrides their original topic.
    ///
    /// # Errors
    /// Fails if the database cannot be read, or a table has no column to filter or order by.
    pub(crate) async fn prepare(
        config: &StoredEvents<'_>,
        selection: &Selection,
        to_topic: Option<&TopicName>,
    ) -> Result<Self, Failure> {
        let mut replay = Self::open(config, selection).await?;
        for rows in &replay.tables {
            replay.total += replay.reader.count(&rows.table, &rows.selection).await?;
        }
        replay.translator.redirect(to_topic.cloned());
        Ok(replay)
    }

    /// Finds the tables of the selected events, without counting the events.
    pub(in crate::relay) async fn open(
        config: &StoredEvents<'_>,
        selection: &Selection,
    ) -> Result<Self, Failure> {
        let (message, keys) = (config.router.message(), &selection.aggregates);
        if !keys.is_empty() && message.key_source() == KeySource::None {
            let message = "events cannot be selected by key, because outboxd.message.key is none; \
                           select them by id or time";
            return Err(Failure::Unusable(message.to_owned()));
        }
        let Some(key) = message.key_expression().filter(|_| !keys.is_empty()) else {
            return config.find_tables(selection).await;
        };
        let any_key = Selection {
            aggregates: Vec::new(),
            ..selection.clone()
        };
        let mut replay = config.find_tables(&any_key).await?;
        Box::pin(key_field::restrict_to_keys(&mut replay, &key, keys)).await?;
        Ok(replay)
    }

    /// Creates a replay of these tables.
    async fn from_tables(
        config: &Settings,
        origin: SourceOrigin<'_>,
        reader: Box<dyn TableReader>,
        tables: Vec<SelectedRows>,
    ) -> Result<Self, Failure> {
        let mut config = config.clone();
        // A row that is read from its table has no WAL position.
        config.position_headers = false;
        Ok(Self {
            translator: build_translator(&config, origin, &new_run_id().to_string())?,
            config,
            reader,
            has_several_outboxes: tables.len() > 1,
            tables,
            changes: Arc::default(),
            has_end: false,
            total: 0,
            filter: None,
            order_note: None,
            operations: Operations::INSERTS,
        })
    }

    /// Returns what it takes to compare records with the rows of the registered tables.
    pub(in crate::relay) fn comparison(&self) -> RecordComparison {
        RecordComparison::of(&self.translator, &self.changes)
    }

    /// Gives the events new message IDs, so that duplicate detection does not drop them.
    pub(crate) fn use_new_message_ids(&mut self) {
        self.translator.use_new_message_ids();
    }

    /// Returns the number of selected events.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns a caveat for the user, if the order of the events is a guess.
    pub(crate) fn order_note(&self) -> Option<&str> {
        self.order_note.as_deref()
    }

    /// Invokes the callback with the record or error for each of the first `limit` events, in order.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub(crate) async fn preview(
        mut self,
        limit: usize,
        on_record: &mut dyn FnMut(Result<OwnedRecord, String>),
    ) -> Result<(), Failure> {
        let rows = RowScan::new(
            &*self.reader,
            table_selections(&self.tables),
            self.config.delivery,
        );
        let mut rows = rows.filter(self.filter.as_deref());
        // Any other transform may drop any number of rows.
        if self.config.transforms.is_router_only() {
            rows = rows.first(limit);
        }
        let mut count = 0;
        while count < limit
            && let Some(row) = rows.next(&mut self.translator).await?
        {
            let event = row.event()?;
            let position = Position::outside_wal();
            let (translator, location) = (&mut self.translator, EventLocation::Replay);
            if let Some(record) = OwnedRecord::from_event(translator, &event, position, location)? {
                on_record(record);
                count += 1;
            }
        }
        Ok(())
    }

    /// Resends the events in order, and waits until all are acknowledged.
    ///
    /// `progress` receives the number of events acknowledged so far. `on_rejected` receives each
    /// event that cannot be sent; such an event does not stop the replay. Returns the number of
    /// acknowledged events that the sink has dropped or dead-lettered, because no queue receives them.
    ///
    /// # Errors
    /// Returns the error that ended the replay, or [`Failure::Overdue`] if a stop was requested.
    pub(crate) async fn deliver(
        mut self,
        stop: &Stop,
        status: &ops::ConnectorStatus,
        progress: &mut dyn FnMut(u64),
        on_rejected: &mut dyn FnMut(&EventError),
    ) -> Result<u64, Failure> {
        let config = &self.config;
        self.reader.release_locks().await?;
        let mut delivery = Delivery::open(&config.sink, &config.delivery, status.clone()).await?;
        let sender = EventSender {
            delivery: &mut delivery,
            translator: &mut self.translator,
            // Poison events are reported to the user who runs the command.
            poison: &PoisonPolicy::Stop,
            status,
            waiter: BrokerWait {
                health: &mut DeliveryHealth::new(status, None),
                stop,
                status,
            },
        };
        let rows = RowScan::new(
            &*self.reader,
            table_selections(&self.tables),
            config.delivery,
        );
        let rows = rows.filter(self.filter.as_deref()).without_locks();
        let activity = ScanActivity::default();
        let rejected = RejectedRows::Report(on_rejected);
        let scan_sender = ScanSender::new(sender, rejected, None, &activity);
        let mut on_progress = |current: ScanProgress| progress(current.rows_acknowledged);
        let result = scan_sender.send_all(rows, &mut on_progress).await;
        let unsent = delivery.unsent_count();
        delivery.close().await;
        result.map(|()| unsent)
    }
}

fn table_selections(tables: &[SelectedRows]) -> impl Iterator<Item = (&Table, &RowSelection)> {
    let tables = tables.iter();
    tables.map(|selected_rows| (&selected_rows.table, &selected_rows.selection))
}
