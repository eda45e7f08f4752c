//! Access to the content that a database stores outside its tables.

use std::sync::Arc;

use async_trait::async_trait;

/// The large objects of a database, to which a row refers by number.
#[async_trait]
pub(crate) trait LargeObjects: Send + Sync {
    /// Returns whether one of them has this number.
    ///
    /// # Errors
    /// Returns the reason if the database cannot be asked.
    async fn contains(&self, number: u32) -> Result<bool, String>;

    /// Returns a handle that does not borrow the source's settings.
    fn to_shared(&self) -> Arc<dyn LargeObjects>;
}
