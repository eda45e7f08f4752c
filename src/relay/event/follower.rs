//! The queue through which a source passes new events to `outboxd peek --follow`.

use tokio::sync::mpsc;

use super::OwnedRecord;

/// The number of updates after which the source waits for the output (rule R5).
const CAPACITY: usize = 8;

/// Something that a followed source has to show.
pub(crate) enum FollowUpdate {
    /// The start of the period in which every commit is seen. The text completes "listening to".
    Listening(String),
    /// A remark that does not end the command.
    Notice(String),
    Event {
        /// The record, or the reason that the event cannot be sent.
        record: Result<OwnedRecord, String>,
        /// The position of its transaction, if the source is a log.
        position: Option<String>,
    },
}

/// The source's end of the queue. The command cancels the source once it needs no more updates.
pub(crate) struct FollowQueue(mpsc::Sender<FollowUpdate>);

impl FollowQueue {
    pub(crate) fn new() -> (Self, mpsc::Receiver<FollowUpdate>) {
        let (sender, receiver) = mpsc::channel(CAPACITY);
        (Self(sender), receiver)
    }

    /// Queues an update, and waits for room if necessary.
    pub(in crate::relay) async fn send(&self, update: FollowUpdate) {
        let _ = self.0.send(update).await;
    }

    /// Queues a notice, unless the queue is full.
    pub(in crate::relay) fn try_notice(&self, text: String) {
        let _ = self.0.try_send(FollowUpdate::Notice(text));
    }
}
