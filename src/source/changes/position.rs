//! Opaque positions in a change log, and their storage.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::Result;
use crate::model::finding::Finding;
use crate::model::{ErrorClass, TableName, Timestamp};
use crate::source::DatabaseError;

/// The interval at which a position that has passed no events is stored, where each write has a
/// lasting cost. It is Kafka Connect's default for all offsets.
pub(crate) const IDLE_STORE_INTERVAL: Duration = Duration::from_secs(60);

/// A source's own type of position. Its text appears in messages.
///
/// # Guarantees
///
/// The shared code knows a position only through [`covers`](Self::covers), which decides what is
/// stored and which events count as delivered.
///
/// - **Every position covers itself, and covering is transitive.** Two positions that cover each
///   other are treated as equal.
/// - **Each position that reading reaches covers the earlier ones,** also after a failover or an
///   accepted gap. Otherwise the stored position could move backwards (rule R1).
/// - **In doubt, a position does not cover another** (rule R18). Offsets in the logs of two servers,
///   for example, say nothing about each other.
pub(crate) trait LogOrder: Any + fmt::Display + Send + Sync {
    /// Returns whether every transaction up to `other` is also at or before this position. The
    /// order can be partial, as between sets of transaction IDs.
    fn covers(&self, other: &Self) -> bool;

    /// If a snapshot is due at this position, returns the same position with the snapshot complete.
    /// That one covers this one, but not the reverse.
    fn after_snapshot(&self) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Returns a time before which nothing after this position was committed, if one is certain. A
    /// gap starts at this time, so one that is too late would hide missing events from its audit.
    fn time(&self) -> Option<Timestamp> {
        None
    }

    /// Returns whether this position should replace `stored` soon, although no event lies between
    /// them: for example, because the part of the log with `stored` could now be removed.
    fn supersedes(&self, _stored: &Self) -> bool {
        false
    }
}

/// [`LogOrder`] as a trait object.
trait ErasedOrder: Any + fmt::Display + Send + Sync {
    fn covers_any(&self, other: &dyn Any) -> bool;
    fn supersedes_any(&self, stored: &dyn Any) -> bool;
    fn after_any_snapshot(&self) -> Option<SourcePosition>;
    fn any_time(&self) -> Option<Timestamp>;
}

impl<P: LogOrder> ErasedOrder for P {
    fn covers_any(&self, other: &dyn Any) -> bool {
        other.downcast_ref().is_some_and(|other| self.covers(other))
    }

    fn supersedes_any(&self, stored: &dyn Any) -> bool {
        stored.downcast_ref().is_some_and(|it| self.supersedes(it))
    }

    fn after_any_snapshot(&self) -> Option<SourcePosition> {
        self.after_snapshot().map(SourcePosition::new)
    }

    fn any_time(&self) -> Option<Timestamp> {
        self.time()
    }
}

/// A position between two transactions. Only its source can look inside.
#[derive(Clone)]
pub(crate) struct SourcePosition(Arc<dyn ErasedOrder>);

impl SourcePosition {
    pub(crate) fn new(position: impl LogOrder) -> Self {
        Self(Arc::new(position))
    }

    /// See [`LogOrder::covers`].
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.0.covers_any(other.as_any())
    }

    /// See [`LogOrder::supersedes`].
    pub(crate) fn supersedes(&self, stored: &Self) -> bool {
        self.0.supersedes_any(stored.as_any())
    }

    /// See [`LogOrder::after_snapshot`].
    pub(crate) fn after_snapshot(&self) -> Option<Self> {
        self.0.after_any_snapshot()
    }

    /// See [`LogOrder::time`].
    pub(crate) fn time(&self) -> Option<Timestamp> {
        self.0.any_time()
    }

    /// Returns the source's own position.
    ///
    /// # Errors
    /// Fails if another kind of source created it.
    pub(crate) fn get<P: LogOrder>(&self) -> Result<&P> {
        self.as_any().downcast_ref().ok_or_else(|| {
            let message = format!("position {self} belongs to another kind of source");
            DatabaseError::new(ErrorClass::Fatal, message)
        })
    }

    fn as_any(&self) -> &dyn Any {
        &*self.0
    }
}

impl PartialEq for SourcePosition {
    fn eq(&self, other: &Self) -> bool {
        self.covers(other) && other.covers(self)
    }
}

impl fmt::Display for SourcePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for SourcePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A JSON text that is stored beside the position.
/// Each has one kind of writer, so the last write may simply win.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SideRecord {
    /// The open gaps, and the outboxes that the position covers. The holder of the claim writes it.
    Ledger,
    /// The gaps that commands have closed, and the last pause or resume. It is written without the claim.
    Closures,
    /// The name of the connector whose work has this digest. It is the only record that is not
    /// found by that name.
    Name(u64),
}

impl SideRecord {
    /// Returns the word that is part of the record's key.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Ledger => "gaps",
            Self::Closures => "closed",
            Self::Name(_) => "name",
        }
    }

    /// Returns what stands for the connector in the record's key, if that is not its name.
    pub(crate) fn shared_owner(self) -> Option<String> {
        match self {
            Self::Name(digest) => Some(format!("{digest:016x}")),
            Self::Ledger | Self::Closures => None,
        }
    }
}

/// A connector's rows in one position table.
pub(crate) struct ConnectorRows {
    pub(crate) table: TableName,
    /// The one statement that deletes them, and no other connector's.
    pub(crate) deletion: String,
}

/// The durable record of the position up to which a connector's events are delivered (rule R7).
///
/// Only the session that holds the connector's claim writes the position, and it calls
/// [`load`](Self::load) first.
///
/// # Guarantees
///
/// - **A write is committed when it returns.** The caller stores a gap and then the position that
///   passes it, and relies on that order (rule R8).
/// - **A write is atomic.** One that fails may have taken effect, but a later load must return either
///   the old or the new position.
/// - **"Nothing is stored" is never a guess.** A missing privilege or an invalid value is not the
///   same as an empty store.
/// - **Connectors that share a store do not see each other's state,** apart from
///   [`SideRecord::Name`].
#[async_trait]
pub(crate) trait PositionStore: Send + Sync {
    /// Returns the position, or `None` before the first start. A store that is unreadable must
    /// fail, or add an error to `findings`, because a first start can skip events.
    async fn load(&mut self, findings: &mut Vec<Finding>) -> Result<Option<SourcePosition>>;

    /// Returns whether a connector without a position continues from Debezium's offset. It always
    /// continues from one that outboxd has stored.
    fn continues_debezium(&self) -> bool {
        false
    }

    /// Returns the shortest interval at which a position is stored that has passed no events.
    fn idle_interval(&self) -> Duration {
        Duration::ZERO
    }

    /// Reports why positions cannot be stored, without writing one.
    async fn check_writable(&self) -> Result<Option<Finding>> {
        Ok(None)
    }

    /// Records the position at which delivery starts, unless [`load`](Self::load) has returned it.
    async fn initialise(&mut self, start: &SourcePosition) -> Result<()>;

    /// Replaces the position. Fails with a transient error if it is no longer `previous`, so that
    /// an operator's correction is not overwritten.
    async fn store(&mut self, previous: &SourcePosition, position: &SourcePosition) -> Result<()>;

    /// Returns a record, or `None` if it has never been written. A reader never sees half a write.
    async fn read_record(&self, record: SideRecord) -> Result<Option<String>>;

    /// Creates or replaces a record, which can have tens of kilobytes of any text.
    async fn write_record(&self, record: SideRecord, text: &str) -> Result<()>;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A set of transactions, one for each bit.
    struct Set(u8);

    impl fmt::Display for Set {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "{:04b}", self.0)
        }
    }

    impl LogOrder for Set {
        fn covers(&self, other: &Self) -> bool {
            self.0 & other.0 == other.0
        }
    }

    #[test]
    fn positions_can_be_partially_ordered() {
        let set = |bits| SourcePosition::new(Set(bits));
        assert!(set(0b111).covers(&set(0b101)) && !set(0b101).covers(&set(0b111)));
        assert!(!set(0b110).covers(&set(0b011)) && !set(0b011).covers(&set(0b110)));
        assert_eq!(set(0b110), set(0b110));
        assert_ne!(set(0b111), set(0b110));
        assert_eq!(set(0b110).get::<Set>().unwrap().0, 0b110);
    }
}
