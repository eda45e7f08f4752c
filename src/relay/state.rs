//! Where a connector keeps its state (rule R7).
//!
//! Every log stores its state as records of text, behind [`StateRecord`]. A record is one of these:
//!
//! - `comment`: the comment of a PostgreSQL publication;
//! - `table`: a row beside a change log's position;
//! - `topic`: a key in Kafka Connect's offsets topic.
//!
//! `removal` deletes such keys, for a teardown.

pub(super) mod comment;
pub(super) mod removal;
pub(super) mod table;
pub(super) mod topic;

use async_trait::async_trait;

/// One record of a connector's state.
///
/// An implementer must guarantee the following:
///
/// - **Unreadable is never reported as absent.** A store that is unavailable or denied is an error.
/// - **A write is atomic, and stored when it returns.** One that fails may still take effect.
#[async_trait]
pub(super) trait StateRecord: Send + Sync {
    type Error;

    /// Returns the text, or `None` if it has never been written.
    async fn read(&self) -> Result<Option<String>, Self::Error>;

    /// Replaces the text. Returns `false`, and changes nothing, if another writer came first.
    ///
    /// Only a comment can always tell that. Any other record must have one writer at a time, or else hold
    /// nothing whose loss would hide a gap.
    async fn write(&self, text: &str) -> Result<bool, Self::Error>;
}
