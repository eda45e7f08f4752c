//! A scripted PostgreSQL server, for testing the WAL loop without a real one.
//!
//! It has one existing slot and publication, and speaks the replication protocol over a pipe.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::watch;

use crate::model::{
    ConnectorIdentity, Lsn, Relation, RelationId, SlotName, TableFacts, TypeNames, Xid,
};
use crate::source::postgres::{
    Database, Facts, Fingerprint, Horizon, Inbound, Observation, ObservedPublication, ObservedSlot,
    ReplicationStream, Server, SlotFacts, SlotHistory, SlotOwner, SlotReads, SlotServer,
    SlotSession, SourceError, SourceOptions, Standbys, StreamFacts, SystemIdentity, TableActivity,
    TableHistories, TimelineSwitch, WaitReporter,
};

type Result<T> = std::result::Result<T, SourceError>;

const SYSTEM_ID: &str = "7";
const WALSENDER_PID: i32 = 100;
/// The length of every transaction in the WAL.
const TRANSACTION_BYTES: u64 = 0x100;

/// The server's state, which a test reads, changes and waits for.
pub(super) struct ServerState {
    pub(super) facts: Facts,
    /// The committed transactions: the end of each, and the texts of its row.
    transactions: Vec<(Lsn, Vec<String>)>,
    wal_end: Lsn,
    pub(super) streams_started: u32,
    /// The number of the current stream. Removing it closes the connection.
    pub(super) stream: Option<u32>,
}

impl ServerState {
    /// Commits a transaction that inserts one row into the outbox, and returns its end.
    pub(super) fn insert(&mut self, values: &[&str]) -> Lsn {
        self.wal_end = Lsn::new(self.wal_end.offset() + TRANSACTION_BYTES);
        let values = values.iter().map(|it| (*it).to_owned()).collect();
        self.transactions.push((self.wal_end, values));
        self.wal_end
    }

    /// Returns the slot's position.
    pub(super) fn confirmed(&self) -> Lsn {
        let slot = self.facts.stream.slot.as_ref();
        slot.and_then(|it| it.confirmed_flush_lsn).unwrap()
    }

    fn on_status_update(&mut self, flushed: Lsn) {
        let position = self.confirmed().max(flushed);
        self.facts.stream.slot.as_mut().unwrap().confirmed_flush_lsn = Some(position);
    }

    /// Returns the messages for the transactions after `position`, and a keepalive.
    fn messages_after(&self, position: Lsn) -> Vec<u8> {
        let relation = self.facts.stream.tables[0].relation();
        let mut bytes = Vec::new();
        for (end, values) in self.transactions.iter().filter(|it| it.0 > position) {
            for message in encode_transaction(&relation, *end, values) {
                bytes.extend(copy_data(&[b"w", &[0; 24], &message]));
            }
        }
        let wal_end = self.wal_end.offset().to_be_bytes();
        bytes.extend(copy_data(&[b"k", &wal_end, &[0; 9]]));
        bytes
    }
}

fn copy_data(fields: &[&[u8]]) -> Vec<u8> {
    let body = fields.concat();
    let length = u32::try_from(body.len() + 4).unwrap();
    [&b"d"[..], &length.to_be_bytes(), &body].concat()
}

/// Returns pgoutput's BEGIN, RELATION, INSERT and COMMIT.
fn encode_transaction(relation: &Relation, end: Lsn, values: &[String]) -> [Vec<u8>; 4] {
    let commit = end.previous().offset().to_be_bytes();
    let xid = u32::try_from(end.offset()).unwrap().to_be_bytes();
    let (id, time) = (relation.id.0.to_be_bytes(), [0; 8]);
    let count = u16::try_from(values.len()).unwrap().to_be_bytes();
    let name = format!("{}\0{}\0d", relation.table.schema, relation.table.name);
    let mut description = [&b"R"[..], &id, name.as_bytes(), &count].concat();
    let mut insert = [&b"I"[..], &id, b"N", &count].concat();
    for (column, value) in relation.columns.iter().zip(values) {
        description.extend(format!("\0{}\0", column.name).bytes());
        description.extend(column.type_oid.0.to_be_bytes());
        description.extend(column.type_modifier.to_be_bytes());
        let length = u32::try_from(value.len()).unwrap().to_be_bytes();
        insert.extend([&b"t"[..], &length, value.as_bytes()].concat());
    }
    [
        [&b"B"[..], &commit, &time, &xid].concat(),
        description,
        insert,
        [&b"C\0"[..], &commit, &end.offset().to_be_bytes(), &time].concat(),
    ]
}

/// A handle to the server. It also serves as a session, because those have no state.
#[derive(Clone)]
pub(super) struct ScriptedServer {
    pub(super) state: watch::Sender<ServerState>,
    address: Server,
}

impl ScriptedServer {
    pub(super) fn new(facts: Facts) -> Self {
        let slot = facts.stream.slot.as_ref();
        let state = ServerState {
            wal_end: slot.and_then(|it| it.confirmed_flush_lsn).unwrap(),
            facts,
            transactions: Vec::new(),
            streams_started: 0,
            stream: None,
        };
        Self {
            state: watch::Sender::new(state),
            address: Server {
                name: "simulated".to_owned(),
                address: ([0, 0, 0, 0], 0).into(),
            },
        }
    }

    /// Serves one stream, until either side ends it.
    async fn send_wal(self, mut io: DuplexStream, stream: u32) -> std::io::Result<()> {
        let mut state = self.state.subscribe();
        let mut sent = state.borrow().confirmed();
        loop {
            let (is_ended, messages) = {
                let state = state.borrow_and_update();
                let after = std::mem::replace(&mut sent, state.wal_end);
                (state.stream != Some(stream), state.messages_after(after))
            };
            if is_ended {
                return Ok(());
            }
            io.write_all(&messages).await?;
            let kind = tokio::select! {
                biased;
                kind = io.read_u8() => kind?,
                _ = state.changed() => continue,
            };
            let mut body = vec![0; io.read_u32().await? as usize - 4];
            io.read_exact(&mut body).await?;
            match (kind, body.get(9..17)) {
                (b'd', Some(flushed)) => {
                    let flushed = Lsn::new(u64::from_be_bytes(flushed.try_into().unwrap()));
                    self.state.send_modify(|it| it.on_status_update(flushed));
                }
                (b'c', _) => io.write_all(b"c\0\0\0\x04").await?,
                _ => {
                    self.state.send_modify(|it| it.stream = None);
                    return Ok(());
                }
            }
        }
    }

    fn comment(&self) -> Option<String> {
        let state = self.state.borrow();
        state.facts.stream.publication.as_ref()?.comment.clone()
    }
}

fn unsupported<T>(operation: &str) -> Result<T> {
    let message = format!("the scripted server cannot {operation}");
    Err(SourceError::Unusable(message))
}

#[async_trait]
impl SlotServer for ScriptedServer {
    async fn connect(&self, _: &SourceOptions, _: Option<&Server>) -> Result<Box<dyn SlotSession>> {
        Ok(Box::new(self.clone()))
    }

    async fn check_accepts_connections(&self, _: &SourceOptions, _: &Server) -> Result<()> {
        Ok(())
    }

    async fn timeline_history(&self, _: &SourceOptions, _: &Server) -> Result<Vec<TimelineSwitch>> {
        Ok(Vec::new())
    }

    async fn start_stream(
        &self,
        _: &ConnectorIdentity,
        options: &SourceOptions,
        _: &Server,
        _: Option<Duration>,
    ) -> Result<(ReplicationStream, Inbound, SystemIdentity)> {
        self.state.send_modify(|state| {
            state.streams_started += 1;
            state.stream = Some(state.streams_started);
        });
        let state = self.state.borrow();
        let (client, server) = tokio::io::duplex(1 << 20);
        tokio::spawn(self.clone().send_wal(server, state.streams_started));
        let system = SystemIdentity {
            system_id: SYSTEM_ID.to_owned(),
            timeline: 1,
            wal_end: state.wal_end,
        };
        let stream = ReplicationStream::over(client, options, WALSENDER_PID);
        Ok((stream, Inbound::default(), system))
    }
}

#[async_trait]
impl SlotSession for ScriptedServer {
    fn server(&self) -> &Server {
        &self.address
    }

    fn into_database(self: Box<Self>) -> Result<Database> {
        unsupported("create a slot")
    }

    async fn ended(&mut self) -> bool {
        std::future::pending().await
    }

    async fn inspect(&self, options: &SourceOptions, _: &WaitReporter<'_>) -> Result<Facts> {
        self.facts(options).await
    }

    async fn remember_external_slot(&self, _: &SourceOptions, _: &StreamFacts) -> Result<()> {
        Ok(())
    }

    async fn facts(&self, _: &SourceOptions) -> Result<Facts> {
        Ok(self.state.borrow().facts.clone())
    }

    async fn claim_slot(&self, _: &SlotName) -> Result<()> {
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

    async fn stand_by(&self, _: &SourceOptions) -> Result<()> {
        unsupported("have a second reader")
    }

    async fn drop_slot(&self, _: &SlotName) -> Result<()> {
        unsupported("drop a slot")
    }

    async fn limit_statements(&self, _: Duration) -> Result<()> {
        Ok(())
    }

    async fn slot_facts(&self, _: &SlotName) -> Result<Option<SlotFacts>> {
        Ok(self.state.borrow().facts.stream.slot.clone())
    }

    async fn stream_facts_with_slot(
        &self,
        options: &SourceOptions,
        slot: Option<SlotFacts>,
    ) -> Result<StreamFacts> {
        let stream = self.facts(options).await?.stream;
        Ok(StreamFacts { slot, ..stream })
    }

    async fn standbys(&self, _: &SlotName) -> Result<Standbys> {
        Ok(Standbys::default())
    }

    async fn request_standby_feedback(&self) -> Result<()> {
        Ok(())
    }

    async fn observe(&self, _: &SourceOptions, _: &[RelationId]) -> Result<Observation> {
        let state = self.state.borrow();
        let next_xid = Xid(u32::try_from(state.wal_end.offset()).unwrap() + 1);
        let publication = state.facts.stream.publication.as_ref();
        Ok(Observation {
            oldest_running: next_xid,
            next_xid,
            log_end: state.wal_end,
            time: 0,
            recovery_end: None,
            slot: Some(ObservedSlot {
                confirmed: state.confirmed(),
                catalog_xmin: None,
                is_synced: false,
                holder: state.stream.map(|_| WALSENDER_PID),
                is_held_by_relay: true,
            }),
            reads: SlotReads {
                transactions: state.transactions.len() as u64,
                system: SYSTEM_ID.to_owned(),
                since: 0,
            },
            publication: publication.map(|publication| ObservedPublication {
                comment: publication.comment.clone(),
                may_alter: publication.may_alter,
                fingerprint: Fingerprint {
                    publication: (1, 1),
                    owner: 1,
                    entries: 0,
                },
                changed_by: 1,
                entries: Vec::new(),
                published_at_creation: Vec::new(),
            }),
            activity: TableActivity::default(),
        })
    }

    async fn horizon(&self, options: &SourceOptions) -> Result<Horizon> {
        let now = self.observe(options, &[]).await?;
        Ok(Horizon {
            oldest_running: now.oldest_running,
            log_end: now.log_end,
            publication: None,
            changed_since_mark: false,
            changed_since_slot: false,
        })
    }

    async fn read_comment(&self, _: &SourceOptions) -> Result<Option<String>> {
        Ok(self.comment())
    }

    async fn replace_comment(
        &self,
        _: &SourceOptions,
        old: Option<&str>,
        new: &str,
    ) -> Result<bool> {
        Ok(self.state.send_if_modified(|state| {
            let publication = state.facts.stream.publication.as_mut();
            let unchanged = publication.filter(|it| it.comment.as_deref() == old);
            unchanged
                .map(|it| it.comment = Some(new.to_owned()))
                .is_some()
        }))
    }

    async fn wait_for_catalog(&self, _: Option<Xid>) -> Result<()> {
        Ok(())
    }

    async fn invisible_schema_changes(&self) -> Result<Vec<Xid>> {
        Ok(Vec::new())
    }

    async fn table_facts(&self, id: RelationId) -> Result<TableFacts> {
        Ok(self
            .tables_facts(&[id])
            .await?
            .remove(&id)
            .unwrap_or_default())
    }

    async fn tables_facts(&self, _: &[RelationId]) -> Result<HashMap<RelationId, TableFacts>> {
        let state = self.state.borrow();
        let tables = state.facts.stream.tables.iter();
        Ok(tables.map(|it| (it.table.id, it.facts.clone())).collect())
    }

    async fn add_former_types(
        &self,
        facts: TableFacts,
        _: &Relation,
        _: &TypeNames,
    ) -> Result<TableFacts> {
        Ok(facts)
    }

    async fn histories(
        &self,
        _: &[RelationId],
        _: &SlotName,
        _: Option<Xid>,
    ) -> Result<TableHistories> {
        unsupported("rename a table")
    }
}
