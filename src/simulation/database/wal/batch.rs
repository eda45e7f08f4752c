//! A batch of changes, which SQL decodes from a temporary copy of the slot.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::BytesMut;

use super::state::RECORD_BYTES;
use super::{Postgres, Result, pgoutput};
use crate::model::{Lsn, SlotName};
use crate::simulation::fault::Fault;
use crate::simulation::link::Link;
use crate::simulation::milestone::Milestone;
use crate::source::postgres::{Batch, BatchOwner, BatchRefusal, CopyFacts, OpenedBatch};

pub(super) struct SimulatedBatch {
    server: Arc<Postgres>,
    link: Arc<Link>,
    facts: CopyFacts,
    unsent: VecDeque<Vec<u8>>,
}

impl SimulatedBatch {
    pub(super) async fn open(
        server: &Arc<Postgres>,
        link: Arc<Link>,
        owner: &BatchOwner,
        original: &SlotName,
    ) -> Result<OpenedBatch> {
        let copy = || {
            let state = server.state.lock();
            if state.holder.as_ref().map(|holder| holder.pid) != Some(owner.backend_pid) {
                return Err(BatchRefusal::NotOwner);
            }
            if state.reads == 0 {
                return Err(BatchRefusal::Unread);
            }

            let previous = state.batch_copies.get(original.as_str());
            let confirmed = previous.copied().unwrap_or(state.confirmed);
            assert!(previous.is_some() || original.as_str() == state.slot_name);
            Ok(CopyFacts {
                name: SlotName::for_batch(),
                restart: Lsn::new(confirmed),
                confirmed: Lsn::new(confirmed),
                wal_end: Lsn::new(state.wal_end),
                standbys: None,
            })
        };
        let facts = link.request(copy).await?;
        let facts = match facts.inspect_err(|_| link.close()) {
            Ok(facts) => facts,
            Err(refusal) => return Ok(Err(refusal)),
        };

        if original.as_str() != server.state.lock().slot_name {
            server.world.on_reached("database", Milestone::SecondBatch);
        }
        Ok(Ok(Box::new(Self {
            server: Arc::clone(server),
            link,
            facts,
            unsent: VecDeque::new(),
        })))
    }

    fn decode(&self, start: u64, end: u64) -> VecDeque<Vec<u8>> {
        let state = &mut *self.server.state.lock();
        let mut messages = VecDeque::new();
        let mut described = BTreeSet::new();
        let mut position = start;
        while let Some(next) = state
            .next_streamed(position)
            .filter(|next| next.commit < end)
        {
            messages.extend(pgoutput::transaction(&next, &mut described));
            position = next.commit + RECORD_BYTES;
        }
        state.decoded = state.decoded.max(position);

        // The server finishes the record that contains the end.
        let end = end.next_multiple_of(RECORD_BYTES);
        messages.push_back(pgoutput::keepalive(end, false));
        state.batch_copies.insert(self.facts.name.to_string(), end);

        let batch = format_args!("decodes a batch from {start:X} to {end:X}");
        self.server.world.record(&self.link.process, batch);
        messages
    }
}

#[async_trait]
impl Batch for SimulatedBatch {
    fn facts(&self) -> &CopyFacts {
        &self.facts
    }

    async fn request(&mut self, start: Lsn, end: Lsn) -> Result<()> {
        assert!(self.facts.confirmed <= start && start < end && end <= self.facts.wal_end);
        let decode = || self.decode(start.offset(), end.offset());
        self.unsent = self.link.request(decode).await?;
        Ok(())
    }

    async fn receive(&mut self) -> Result<Option<BytesMut>> {
        if self.unsent.is_empty() {
            return Ok(None);
        }

        self.link.carry(Fault::LostResult).await?;
        self.link.process.on_message();
        let count = fastrand::usize(1..=self.unsent.len().min(12));
        Ok(Some(self.unsent.drain(..count).flatten().collect()))
    }
}

impl Drop for SimulatedBatch {
    fn drop(&mut self) {
        self.link.close();
        let mut state = self.server.state.lock();
        state.batch_copies.remove(self.facts.name.as_str());
    }
}
