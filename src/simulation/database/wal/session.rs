//! A regular session on the simulated PostgreSQL, whose catalog never changes.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;

use super::state::{SYSTEM_ID, State};
use super::{Postgres, Result};
use crate::model::{
    ConnectorIdentity, Lsn, Relation, RelationId, SlotName, TableFacts, TypeNames, Xid,
};
use crate::relay::log::findings::samples;
use crate::simulation::link::Link;
use crate::simulation::options::SESSION_TIMEOUT;
use crate::source::memory;
use crate::source::postgres::{
    APPLICATION_NAME, CatalogWrites, Database, Facts, Fingerprint, Horizon, Observation,
    ObservedPublication, ObservedSlot, OutboxColumn, Server, SlotFacts, SlotHistory, SlotHolder,
    SlotOwner, SlotReads, SlotSession, SourceOptions, Standbys, StreamFacts, TableActivity,
    TableHistories, WaitReporter,
};

/// A valid catalog, whose outbox has the columns of the in-memory table.
pub(super) static FACTS: LazyLock<Facts> = LazyLock::new(|| {
    let (mut facts, columns) = (samples::facts(), memory::table().relation.columns);
    let timeout = SESSION_TIMEOUT.as_millis().to_string();
    (facts.server.settings).insert("wal_sender_timeout".to_owned(), (timeout.clone(), timeout));
    let publication = facts.stream.publication.as_mut().unwrap();
    publication.may_alter = true;
    publication.tables[0].columns = Some(columns.iter().map(|it| it.name.clone()).collect());
    let published = |column| OutboxColumn {
        column,
        generated: None,
        published: true,
    };
    facts.stream.tables[0].columns = columns.into_iter().map(published).collect();
    facts
});

fn slot_facts(state: &State) -> Option<SlotFacts> {
    Some(SlotFacts {
        active: state.holder.is_some(),
        holder: state.holder.as_ref().map(|holder| SlotHolder {
            pid: holder.pid,
            application: Some(APPLICATION_NAME.to_owned()),
            role: None,
            client: None,
            sent_lsn: None,
        }),
        confirmed_flush_lsn: Some(Lsn::new(state.confirmed)),
        server_lsn: Some(Lsn::new(state.wal_end)),
        ..FACTS.stream.slot.clone()?
    })
}

fn facts(state: &State) -> Facts {
    let mut facts = FACTS.clone();
    facts.stream.slot = slot_facts(state);
    facts.stream.publication.as_mut().unwrap().comment = Some(state.comment.clone());
    facts
}

fn observe(state: &State, time: Duration) -> Observation {
    Observation {
        oldest_running: Xid(state.oldest_running()),
        next_xid: Xid(state.next_xid),
        log_end: Lsn::new(state.wal_end),
        time: time.as_millis() as i64,
        recovery_end: state.recovery_end.map(Lsn::new),
        timelines: Vec::new(),
        slot: Some(ObservedSlot {
            confirmed: Lsn::new(state.confirmed),
            catalog_xmin: Some(Xid(state.oldest_needed())),
            is_synced: !state.timelines.is_empty(),
            holder: state.holder.as_ref().map(|holder| holder.pid),
            is_held_by_relay: state.holder.is_some(),
        }),
        reads: SlotReads {
            transactions: state.reads,
            system: SYSTEM_ID.to_owned(),
            since: state.resets,
        },
        publication: Some(ObservedPublication {
            comment: Some(state.comment.clone()),
            may_alter: true,
            fingerprint: Fingerprint {
                publication: (1, 1),
                ..Fingerprint::default()
            },
            changed_by: 1,
            ..ObservedPublication::default()
        }),
        activity: TableActivity::default(),
    }
}

pub(super) struct CatalogSession {
    server: Arc<Postgres>,
    link: Arc<Link>,
    address: Server,
}

impl CatalogSession {
    pub(super) fn new(server: &Arc<Postgres>, link: Arc<Link>) -> Self {
        let address = Server {
            name: "a simulated server".to_owned(),
            address: ([0, 0, 0, 0], 0).into(),
        };
        Self {
            server: Arc::clone(server),
            link,
            address,
        }
    }

    async fn query<T>(&self, query: impl FnOnce(&mut State) -> T) -> Result<T> {
        let query = || query(&mut self.server.state.lock());
        Ok(self.link.request(query).await?)
    }
}

impl Drop for CatalogSession {
    fn drop(&mut self) {
        self.link.close();
    }
}

/// A query whose result is constant takes no time, which keeps idle runs short.
#[async_trait]
impl SlotSession for CatalogSession {
    fn server(&self) -> &Server {
        &self.address
    }

    async fn ended(&mut self) -> bool {
        self.link.client_end.cancelled().await;
        false
    }

    async fn inspect(&self, options: &SourceOptions, _: &WaitReporter<'_>) -> Result<Facts> {
        self.facts(options).await
    }

    async fn facts(&self, _: &SourceOptions) -> Result<Facts> {
        self.query(|state| facts(state)).await
    }

    async fn stand_by(&self, _: &SourceOptions) -> Result<()> {
        while self.query(|state| state.holder.is_some()).await? {
            let is_active = || self.server.state.lock().holder.is_some();
            while is_active() && !self.link.broken.is_cancelled() {
                tokio::select! {
                    biased;
                    () = self.server.changed.notified() => {}
                    () = self.link.broken.cancelled() => {}
                }
            }
        }
        Ok(())
    }

    async fn slot_facts(&self, _: &SlotName) -> Result<Option<SlotFacts>> {
        self.query(|state| slot_facts(state)).await
    }

    async fn stream_facts_with_slot(
        &self,
        options: &SourceOptions,
        slot: Option<SlotFacts>,
    ) -> Result<StreamFacts> {
        let stream = self.facts(options).await?.stream;
        Ok(StreamFacts { slot, ..stream })
    }

    async fn observe(&self, _: &SourceOptions, _: &[RelationId]) -> Result<Observation> {
        (self.query(|state| observe(state, self.server.world.elapsed()))).await
    }

    async fn catalog_writes(&self, _: &[u32]) -> Result<Vec<CatalogWrites>> {
        self.query(|_| Vec::new()).await
    }

    async fn horizon(&self, _: &SourceOptions) -> Result<Horizon> {
        let horizon = self.query(|state| Horizon {
            oldest_running: Xid(state.oldest_running()),
            log_end: Lsn::new(state.wal_end),
            publication: None,
            changed_since_mark: false,
            changed_since_slot: false,
        });
        horizon.await
    }

    async fn read_comment(&self, _: &SourceOptions) -> Result<Option<String>> {
        self.query(|state| Some(state.comment.clone())).await
    }

    async fn replace_comment(
        &self,
        _: &SourceOptions,
        old: Option<&str>,
        new: &str,
    ) -> Result<bool> {
        let replace = self.query(|state| {
            let is_unchanged = old == Some(&state.comment);
            is_unchanged.then(|| state.set_comment(new)).is_some()
        });
        replace.await
    }

    async fn table_facts(&self, _: RelationId) -> Result<TableFacts> {
        self.query(|_| FACTS.stream.tables[0].facts.clone()).await
    }

    async fn tables_facts(&self, ids: &[RelationId]) -> Result<HashMap<RelationId, TableFacts>> {
        let facts = self.table_facts(FACTS.stream.tables[0].table.id).await?;
        Ok(ids.iter().map(|id| (*id, facts.clone())).collect())
    }

    async fn add_former_types(
        &self,
        facts: TableFacts,
        _: &Relation,
        _: &TypeNames,
    ) -> Result<TableFacts> {
        Ok(facts)
    }

    async fn remember_external_slot(&self, _: &SourceOptions, _: &StreamFacts) -> Result<()> {
        Ok(())
    }

    async fn slot_owner(&self, _: &SourceOptions) -> Result<SlotOwner> {
        Ok(SlotOwner::default())
    }

    async fn record_slot_owner(
        &self,
        _: &SourceOptions,
        _: &ConnectorIdentity,
        _: bool,
    ) -> Result<()> {
        Ok(())
    }

    async fn slot_history(&self, _: &SourceOptions, _: &StreamFacts) -> Result<SlotHistory> {
        Ok(SlotHistory::Unbroken)
    }

    async fn limit_statements(&self, _: Duration) -> Result<()> {
        Ok(())
    }

    async fn standbys(&self, _: &SlotName) -> Result<Standbys> {
        Ok(Standbys::default())
    }

    async fn request_standby_feedback(&self) -> Result<()> {
        Ok(())
    }

    async fn wait_for_catalog(&self, _: Option<Xid>) -> Result<()> {
        Ok(())
    }

    async fn invisible_schema_changes(&self) -> Result<Vec<Xid>> {
        Ok(Vec::new())
    }

    fn into_database(self: Box<Self>) -> Result<Database> {
        unimplemented!("the simulated slot always exists")
    }

    async fn claim_slot(&self, _: &SlotName) -> Result<()> {
        unimplemented!("the simulated slot always exists")
    }

    async fn drop_slot(&self, _: &SlotName) -> Result<()> {
        unimplemented!("the simulated slot always exists")
    }

    async fn histories(
        &self,
        _: &[RelationId],
        _: &SlotName,
        _: Option<Xid>,
    ) -> Result<TableHistories> {
        unimplemented!("the simulated table is never renamed")
    }
}
