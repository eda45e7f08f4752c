//! A record in the comment of a publication.

use async_trait::async_trait;

use super::StateRecord;
use crate::source::postgres::{Comment, SlotSession, SourceError, SourceOptions};

/// A comment as a query has just found it. It is replaced only if it is still the same.
pub(in crate::relay) struct CommentRecord<'r> {
    pub(in crate::relay) database: &'r dyn SlotSession,
    pub(in crate::relay) source: &'r SourceOptions,
    pub(in crate::relay) found: &'r Comment,
}

#[async_trait]
impl StateRecord for CommentRecord<'_> {
    type Error = SourceError;

    async fn read(&self) -> Result<Option<String>, SourceError> {
        Ok(self.found.text.clone())
    }

    async fn write(&self, text: &str) -> Result<bool, SourceError> {
        let target = self.source.with_publication(&self.found.publication);
        let old = self.found.text.as_deref();
        self.database.replace_comment(&target, old, text).await
    }
}
