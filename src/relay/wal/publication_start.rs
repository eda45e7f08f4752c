//! Locates the start of a publication that is newer than the slot's position.

use crate::model::Lsn;
use crate::source::postgres::{Database, Server, SourceError, SourceOptions};

/// The cached start position of a publication that is newer than the slot's position. The search
/// reads WAL, so it runs only once per slot position.
#[derive(Debug, Default)]
pub(crate) struct PublicationStartCache {
    /// The slot position and the search result for it.
    entry: Option<(Option<Lsn>, Option<Lsn>)>,
}

impl PublicationStartCache {
    /// Adds the publication's start position to the error. `slot` is the slot's position.
    pub(crate) async fn annotate_error(
        &mut self,
        error: SourceError,
        source: &SourceOptions,
        server: &Server,
        slot: Option<Lsn>,
    ) -> SourceError {
        match error {
            SourceError::PublicationIsYoung {
                slot: name,
                publication,
                ..
            } => SourceError::PublicationIsYoung {
                slot: name,
                publication,
                begins_at: self.find_start(source, server, slot).await,
            },
            error => error,
        }
    }

    async fn find_start(
        &mut self,
        source: &SourceOptions,
        server: &Server,
        slot: Option<Lsn>,
    ) -> Option<Lsn> {
        if let Some((cached_slot, start_lsn)) = self.entry
            && cached_slot == slot
        {
            return start_lsn;
        }
        let search = async {
            let database = Database::connect_to(source, server).await?;
            database.publication_begins_at(source).await
        };
        let start_lsn = search.await.unwrap_or_else(|error| {
            tracing::debug!(error = %error, "Could not determine the publication's start position.");
            None
        });
        self.entry = Some((slot, start_lsn));
        start_lsn
    }
}
