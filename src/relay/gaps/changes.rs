//! The gaps of a change log, as the instance that holds the connector's claim knows them.
//!
//! A change takes effect in memory first. Every write of the position stores it before the position,
//! so a stored position never passes a gap that is not stored (rule R8).
//!
//! - `record` is the stored state, and decides which gaps open.
//! - `store` reads and writes it.

mod record;
mod store;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

pub(in crate::relay) use record::{LedgerRecord, ListedOutboxes};
pub(in crate::relay) use store::{LedgerStore, Loaded};

use crate::config::Settings;
use crate::model::TableName;
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::{GapLedger, OwedRows, Skipped, routing_hash};
use crate::source::changes::{ChangeSource, EarlierRows, TableFact};

/// The time for which an audit waits until its result is stored.
const STORE_TIMEOUT: Duration = Duration::from_secs(60);

/// A shared handle to a connector's ledger.
#[derive(Clone)]
pub(in crate::relay) struct ChangeLedger(Arc<Shared>);

struct Shared {
    settings: Settings,
    status: ConnectorStatus,
    routing: u32,
    earlier_rows: EarlierRows,
    state: Mutex<State>,
    /// Notified whenever the state changes.
    changes: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    record: LedgerRecord,
    /// What the connector's store has.
    stored: LedgerRecord,
    /// Whether a read loop is running, which will store a change.
    is_reading: bool,
    /// Whether a snapshot is running, which does so too. No gap is audited meanwhile.
    is_in_snapshot: bool,
}

impl State {
    fn is_stored(&self) -> bool {
        self.record == self.stored
    }

    fn is_about_to_be_stored(&self) -> bool {
        !self.is_stored() && (self.is_reading || self.is_in_snapshot)
    }
}

/// The sign of a running read loop or snapshot.
pub(in crate::relay) struct ReadingGuard(ChangeLedger);

impl Drop for ReadingGuard {
    fn drop(&mut self) {
        self.0
            .modify(|state| (state.is_reading, state.is_in_snapshot) = (false, false));
    }
}

impl ChangeLedger {
    pub(in crate::relay) fn new(
        settings: &Settings,
        source: &dyn ChangeSource,
        status: &ConnectorStatus,
    ) -> Self {
        Self(Arc::new(Shared {
            settings: settings.clone(),
            status: status.clone(),
            routing: routing_hash(settings, source.origin().tables),
            earlier_rows: source.earlier_rows(),
            state: Mutex::default(),
            changes: watch::Sender::default(),
        }))
    }

    pub(in crate::relay) fn gaps(&self) -> GapLedger {
        self.0.state.lock().record.gaps.clone()
    }

    pub(in crate::relay) fn owed_rows(&self) -> Option<OwedRows> {
        self.0.state.lock().record.owed_rows
    }

    pub(in crate::relay) fn is_reading(&self) -> bool {
        self.0.state.lock().is_reading
    }

    /// Applies an audit's change, and gives the read loop some time to store it. Otherwise that happens
    /// before the position next moves.
    pub(in crate::relay) async fn update<T>(
        &self,
        change: impl FnOnce(&mut GapLedger) -> T,
    ) -> Result<T, Failure> {
        if !self.is_reading() {
            let message = "the gaps cannot be stored at present";
            return Err(Failure::NotYet(message.to_owned()));
        }

        let result = self.change(|record| change(&mut record.gaps));
        self.wait_until_stored().await;
        Ok(result)
    }

    /// Adds a skip, and waits until it is stored, unless that must be left to the next attempt.
    pub(in crate::relay) async fn store_skip(&self, skipped: &Skipped) {
        self.change(|record| record.gaps.add_skip(skipped));
        self.wait_until_stored().await;
    }

    /// Gives the read loop or the snapshot some time to store the changes so far.
    pub(in crate::relay) async fn wait_until_stored(&self) {
        let wait = self.wait_for(|state| !state.is_about_to_be_stored());
        let _ = timeout(STORE_TIMEOUT, wait).await;
    }

    /// Waits until the store lacks a change. Cancel-safe.
    pub(in crate::relay) async fn wait_for_unstored(&self) {
        self.wait_for(|state| !state.is_stored()).await;
    }

    async fn wait_for(&self, condition: impl Fn(&State) -> bool) {
        let mut changes = self.0.changes.subscribe();
        let _ = changes.wait_for(|()| condition(&self.0.state.lock())).await;
    }

    /// See [`LedgerRecord::on_table`].
    pub(in crate::relay) fn on_table(&self, table: &TableName, fact: &TableFact) {
        self.change(|record| record.on_table(table, fact, self.0.earlier_rows));
    }

    /// Changes the record in memory, and reports the gaps that this opens.
    pub(in crate::relay) fn change<T>(&self, change: impl FnOnce(&mut LedgerRecord) -> T) -> T {
        let last_id = self.0.state.lock().record.last_id();
        let result = self.modify(|state| {
            let result = change(&mut state.record);
            for gap in state
                .record
                .gaps
                .open
                .iter_mut()
                .filter(|gap| gap.id > last_id)
            {
                gap.routing.get_or_insert(self.0.routing);
                if !gap.is_tentative {
                    tracing::warn!("Gap {} opened: {}.", gap.id, gap.describe());
                }
            }
            result
        });
        self.publish();
        result
    }

    /// Takes over what the store has after the claim was free. Returns `false` if that discards a
    /// change, whose cause must then be read from the log again.
    pub(in crate::relay) fn on_loaded(&self, loaded: Loaded) -> bool {
        let is_complete = self.modify(|state| {
            let is_own = |record: &LedgerRecord| *record == state.stored || *record == state.record;
            let foreign = loaded.record.clone().filter(|record| !is_own(record));
            let is_complete = foreign.is_none() || state.is_stored();
            if let Some(record) = foreign {
                state.record = record;
            }
            is_complete
        });
        self.on_reloaded(loaded);
        is_complete
    }

    /// Takes over the gaps that commands have closed. This instance has held the claim since it loaded
    /// the ledger, so any other content is from a late write, and will be replaced.
    pub(in crate::relay) fn on_reloaded(&self, loaded: Loaded) {
        self.modify(|state| {
            state.record.apply(&loaded.closures);
            let stored = loaded.record.filter(|_| !loaded.is_from_former_store);
            state.stored = stored.unwrap_or_default();
        });
        self.publish();
    }

    /// Returns the record if the store does not have it yet.
    pub(in crate::relay) fn unstored(&self) -> Option<LedgerRecord> {
        let state = self.0.state.lock();
        (!state.is_stored()).then(|| state.record.clone())
    }

    pub(in crate::relay) fn on_stored(&self, record: LedgerRecord) {
        self.modify(|state| state.stored = record);
    }

    /// See [`LedgerRecord::holds_position`].
    pub(in crate::relay) fn holds_position(&self) -> bool {
        self.0.state.lock().record.holds_position
    }

    pub(in crate::relay) fn start_reading(&self) -> ReadingGuard {
        self.modify(|state| state.is_reading = true);
        ReadingGuard(self.clone())
    }

    pub(in crate::relay) fn start_snapshot(&self) -> ReadingGuard {
        self.modify(|state| state.is_in_snapshot = true);
        ReadingGuard(self.clone())
    }

    /// Shows the open gaps on the status page and in the metrics.
    fn publish(&self) {
        let shared = &*self.0;
        let views = self.gaps().views(&shared.settings, shared.routing);
        shared.status.set_gaps(views, true);
    }

    fn modify<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.0.state.lock());
        self.0.changes.send_replace(());
        result
    }
}
