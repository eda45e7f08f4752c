//! Sends the rows that precede a log: those of a first start, and those of a new outbox.

use super::{RejectedRows, RowScan, ScanActivity, ScanProgress, ScanSender};
use crate::config::{OnFatal, Settings};
use crate::model::{Begin, Lsn, RelationId};
use crate::ops::{ConnectorStatus, SnapshotProgress};
use crate::relay::delivery::{BrokerWait, Delivery};
use crate::relay::error::Failure;
use crate::relay::event::EventSender;
use crate::translate::EventTranslator;

/// A sender for which stored rows are events like any other: they count as pending, and one that cannot
/// be sent holds up those after it.
pub(crate) struct SnapshotSender<'s, 'c> {
    pub(crate) config: &'s Settings,
    pub(crate) delivery: &'s mut Delivery,
    pub(crate) translator: &'s mut EventTranslator,
    pub(crate) waiter: BrokerWait<'s, 'c>,
    /// The position in the WAL that the rows precede.
    pub(crate) position: Option<Lsn>,
    /// The transaction and the first table of an initial snapshot, if its records can show them.
    pub(crate) initial: Option<(Begin, RelationId)>,
}

/// Withdraws the progress however the snapshot ends.
struct ProgressGuard<'s>(&'s ConnectorStatus);

impl Drop for ProgressGuard<'_> {
    fn drop(&mut self) {
        self.0.set_snapshot_progress(None);
    }
}

impl SnapshotSender<'_, '_> {
    /// Sends about `total` rows, and waits until all are acknowledged.
    ///
    /// # Errors
    /// See [`ScanSender::send_all`].
    pub(crate) async fn send(
        self,
        rows: RowScan<'_>,
        total: Option<u64>,
        activity: &ScanActivity,
    ) -> Result<(), Failure> {
        let status = self.waiter.status;
        let report = |done| status.set_snapshot_progress(Some(SnapshotProgress { done, total }));
        let _guard = ProgressGuard(status);
        report(0);

        let mut last = ScanProgress::default();
        let mut on_progress = |progress: ScanProgress| {
            let rows_read = progress.rows_read - last.rows_read;
            status.metrics().snapshot_rows.increment(rows_read);
            if progress.rows_acknowledged != last.rows_acknowledged {
                report(progress.rows_acknowledged);
            }
            last = progress;
        };

        let sender = EventSender {
            delivery: self.delivery,
            translator: self.translator,
            poison: &self.config.poison,
            status,
            waiter: self.waiter,
        };
        let rejected = match self.config.on_fatal {
            OnFatal::Exit => RejectedRows::Fail,
            _ => RejectedRows::Block,
        };
        let mut sender = ScanSender::new(sender, rejected, self.position, activity);
        if let Some((transaction, first_table)) = self.initial {
            sender.mark_as_initial(transaction, first_table);
        }
        sender.send_all(rows, &mut on_progress).await
    }
}
