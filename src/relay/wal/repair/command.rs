//! The repair that `setup --resume` makes, because a person has decided on it.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::{Repair, RepairSink};
use crate::config::OnFatal;
use crate::relay::delivery::{DeliveryHealth, Producer};
use crate::relay::error::Failure;
use crate::relay::event::translation;
use crate::relay::gaps::wal::Gaps;
use crate::relay::run_id::new_run_id;
use crate::relay::stop::Stop;
use crate::relay::wal::findings::exclusions;
use crate::relay::wal::plan::Move;
use crate::relay::wal::recovery_slot::apply_move;
use crate::relay::wal::situation::Slot;
use crate::relay::wal::stored_rows::SpaceLimit;
use crate::relay::wal::survey::Survey;
use crate::source::postgres::{SlotServer, SlotSession, SourceOptions};

/// The rows that are due before a lost slot is replaced.
pub(crate) struct SlotResumption<'r> {
    database: &'r dyn SlotSession,
    survey: &'r Survey,
    gaps: Gaps,
}

impl<'r> SlotResumption<'r> {
    /// Returns `None` unless the slot is known to have been in this very database. The rows of a dump or
    /// of an upgraded server are not its period's.
    pub(crate) async fn find(
        database: &'r dyn SlotSession,
        servers: Arc<dyn SlotServer>,
        survey: &'r Survey,
    ) -> Result<Option<Self>, Failure> {
        let stream = &survey.facts.stream;
        let stored = &survey.stored;
        let gaps = Gaps::detached_on(&survey.store, servers);
        gaps.set_facts(stream, stored, exclusions(stream, stored, survey.config()));
        gaps.recall(database).await?;

        let slots = survey.situation.slots;
        let has_trace = slots.recovery.exists() || slots.configured == Slot::Lost;
        let is_on_record =
            !survey.situation.record.is_from_dump && gaps.has_read_system(database).await?;
        Ok((has_trace || is_on_record).then_some(Self {
            database,
            survey,
            gaps,
        }))
    }

    /// Holds a position, unless one is held, and stores its gap. The session must have claimed the slot, and
    /// `login` must be its own.
    pub(crate) async fn hold(&self, login: &SourceOptions) -> Result<(), Failure> {
        let slot = login.slot.recovery();
        if !self.survey.situation.slots.recovery.has_position() {
            self.database.drop_slot(&slot).await?;
            apply_move(self.database, login, Move::Hold).await?;
        }
        Ok(self.gaps.on_position_held(self.database, &slot).await?)
    }

    /// Returns the number of rows, and whether they are all that the outboxes have. It stores nothing.
    pub(crate) async fn count(&self) -> Result<(u64, bool), Failure> {
        self.gaps.rehearse_loss(self.database).await?;
        let Some(repair) = self.begin().await? else {
            return Ok((0, false));
        };
        let count = repair.period().count().await?;
        Ok((count, repair.gap.since.xid.is_none()))
    }

    /// Sends the rows, and waits until they are acknowledged. A position must be [held](Self::hold).
    pub(crate) async fn send(&self) -> Result<(), Failure> {
        let Some(repair) = self.begin().await? else {
            return Ok(());
        };
        // No instance could be asked to skip a row at which this process waits.
        let mut config = self.survey.config().clone();
        config.on_fatal = OnFatal::Exit;
        let status = self.gaps.status();

        let mut translator = translation::translator(&config, &new_run_id().to_string())?;
        let mut producer = Producer::new(&config.sink);
        let sink = RepairSink {
            config: &config,
            delivery: producer.open(&config.delivery, status).await?,
            translator: &mut translator,
            health: DeliveryHealth::new(status, None),
            space_limit: &SpaceLimit::default(),
            stop: &Stop::new(CancellationToken::new(), Duration::ZERO),
        };
        let outcome = Box::pin(repair.send(sink)).await;
        producer.close().await;
        outcome.map(drop)
    }

    /// Reads with the connector's role, which sees what the stream would have sent.
    async fn begin(&self) -> Result<Option<Repair<'_>>, Failure> {
        if let Some(unavailable) = self.survey.state.wait() {
            return Err(unavailable.into());
        }
        let source = &self.survey.config().source;
        let server = self.database.server();
        let session = self.gaps.servers().connect(source, Some(server)).await?;
        Repair::begin(&self.gaps, session).await
    }
}
