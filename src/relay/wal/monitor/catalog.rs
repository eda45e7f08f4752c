//! Serves the stream's catalog queries over the monitor's session, to avoid an extra connection.

use tokio::sync::oneshot;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::{CHECK_TIMEOUT, MonitorTask, ServerMonitor};
use crate::model::{Begin, Relation, RelationId, TableFacts, TypeNames, Xid};
use crate::relay::wal::relations::Catalog;
use crate::source::postgres::{
    RowCompletion, RowSearch, Server, SlotSession, SourceError, TableHistories,
};

/// A catalog query for a specific server.
pub(super) struct CatalogRequest {
    server: Server,
    query_kind: CatalogQuery,
}

enum CatalogQuery {
    Facts(Relation, TypeNames, Option<Begin>, Reply<TableFacts>),
    Histories(Vec<RelationId>, Option<Xid>, Reply<TableHistories>),
    Completion(RowSearch, Reply<RowCompletion>),
}

type Reply<T> = oneshot::Sender<Result<T, SourceError>>;

/// The catalog of a stream's server, queried over the monitor's session.
pub(in crate::relay::wal) struct MonitorCatalog<'w> {
    pub(in crate::relay::wal) monitor: &'w ServerMonitor,
    pub(in crate::relay::wal) server: &'w Server,
    /// The stream's current transaction.
    pub(in crate::relay::wal) transaction: Option<Begin>,
}

impl MonitorCatalog<'_> {
    async fn request<T>(
        &self,
        query_kind: impl FnOnce(Reply<T>) -> CatalogQuery,
    ) -> Result<T, SourceError> {
        let (reply, response) = oneshot::channel();
        let request = CatalogRequest {
            server: self.server.clone(),
            query_kind: query_kind(reply),
        };
        let stopped_error = || SourceError::NotYet("the server monitor has stopped".to_owned());
        self.monitor
            .requests
            .send(request)
            .await
            .map_err(|_| stopped_error())?;
        response.await.map_err(|_| stopped_error())?
    }
}

impl Catalog for MonitorCatalog<'_> {
    async fn relation_facts(
        &self,
        relation: &Relation,
        types: TypeNames,
    ) -> Result<TableFacts, SourceError> {
        self.request(|reply| CatalogQuery::Facts(relation.clone(), types, self.transaction, reply))
            .await
    }

    async fn histories(&self, tables: Vec<RelationId>) -> Result<TableHistories, SourceError> {
        let xid = self.transaction.map(|begin| begin.xid);
        self.request(|reply| CatalogQuery::Histories(tables, xid, reply))
            .await
    }

    async fn find_completion(&self, search: RowSearch) -> Result<RowCompletion, SourceError> {
        self.request(|reply| CatalogQuery::Completion(search, reply))
            .await
    }
}

impl MonitorTask {
    pub(super) async fn handle_request(
        &mut self,
        CatalogRequest { server, query_kind }: CatalogRequest,
    ) {
        match query_kind {
            CatalogQuery::Facts(relation, types, begin, reply) => {
                let stream = self.current_stream.borrow().number;
                let cache = self
                    .facts_cache
                    .take()
                    .filter(|(number, _)| *number == stream);
                let mut cache = cache.map(|(_, cache)| cache).unwrap_or_default();

                let source = self.config.source.clone();
                let outboxes = self.gaps.table_ids();
                let query = async {
                    let database = self.session_on(&server).await?;
                    let facts = cache.get(database, &source, &outboxes, relation.id, begin);
                    database
                        .add_former_types(facts.await?, &relation, &types)
                        .await
                };
                let result = timeout(CHECK_TIMEOUT, query).await;

                self.reply(&server, result, reply).await;
                self.facts_cache = Some((stream, cache));
            }
            CatalogQuery::Completion(search, reply) => {
                let query = async {
                    let database = self.session_on(&server).await?;
                    database.find_completion(&search).await
                };
                let result = timeout(CHECK_TIMEOUT, query).await;
                self.reply(&server, result, reply).await;
            }
            CatalogQuery::Histories(tables, transaction, reply) => {
                let slot = self.config.source.slot.clone();
                let query = async {
                    let database = self.session_on(&server).await?;
                    database.histories(&tables, &slot, transaction).await
                };
                let result = timeout(CHECK_TIMEOUT, query).await;
                self.reply(&server, result, reply).await;
            }
        }
    }

    /// Returns the session, after moving it to this server if necessary.
    async fn session_on(&mut self, server: &Server) -> Result<&dyn SlotSession, SourceError> {
        if self.session.as_ref().map(|session| session.server()) != Some(server) {
            let database = self.connect(Some(server)).await?;
            self.on_connected(database).await?;
        }
        self.session.as_deref().ok_or_else(|| no_response(server))
    }

    async fn reply<T>(
        &mut self,
        server: &Server,
        result: Result<Result<T, SourceError>, Elapsed>,
        sender: Reply<T>,
    ) {
        let result = result.unwrap_or_else(|_| Err(no_response(server)));
        let is_shutdown = result.as_ref().is_err_and(SourceError::is_shutdown);
        if result.is_err() && !is_shutdown {
            self.session = None;
        }

        // The requester may no longer be waiting.
        let _ = sender.send(result);
        if is_shutdown {
            self.on_session_ended(true).await;
        }
    }
}

fn no_response(server: &Server) -> SourceError {
    SourceError::NotYet(format!(
        "PostgreSQL at {server} is not responding to catalog queries"
    ))
}
