//! The start of a stream that is delivered exactly once.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::disconnect::DisconnectSignal;
use super::gaps::{Gaps, Stored};
use super::prepare::PreparedStream;
use super::upstream::Upstream;
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::{ConfirmedLsn, ErrorChain, scale_interval};
use crate::relay::delivery::exactly_once::{Divergence, WalJournal, WalOrigin};
use crate::relay::delivery::{Delivery, Producer};
use crate::relay::error::Failure;
use crate::relay::supervisor::RunContext;
use crate::source::postgres::{Server, SlotServer, SourceOptions};

/// The time for which the first event waits until the publication's comment records the guarantee.
const NOTE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between attempts to write that note.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);

/// What earlier streams have found out about the stored position.
#[derive(Default)]
pub(super) struct Resumption {
    divergence: Option<Divergence>,
}

impl Resumption {
    /// Reads the timeline history if the next stream needs it. The stream must not have started,
    /// because the server may have no second replication connection.
    pub(super) async fn prepare(
        &mut self,
        servers: &dyn SlotServer,
        source: &SourceOptions,
        server: &Server,
    ) -> Result<(), Failure> {
        let Some(divergence) = &mut self.divergence else {
            return Ok(());
        };
        divergence.history = match servers.timeline_history(source, server).await {
            Ok(history) => history,
            Err(error) if error.class().is_transient() => return Err(error.into()),
            Err(error) => {
                let error = ErrorChain(&error);
                tracing::warn!(
                    "The timeline history is unavailable, so no event is skipped: {error}."
                );
                Vec::new()
            }
        };
        Ok(())
    }

    /// Makes a transactional delivery resume from its stored position.
    pub(super) fn resume(
        &mut self,
        delivery: &mut Delivery,
        origin: WalOrigin,
    ) -> Result<(), Failure> {
        delivery.start_journal(|stored| WalJournal::resume(origin, stored, &mut self.divergence))
    }

    /// Remembers it if the stream that has ended did not find the stored position.
    pub(super) fn on_stream_end(&mut self, delivery: &mut Delivery) {
        if let Some(divergence) = delivery
            .journal::<WalJournal>()
            .and_then(|it| it.divergence())
        {
            self.divergence = Some(divergence);
        }
    }
}

/// Fences earlier producers while `upstream` holds the slot, which a standby therefore never does.
/// Returns the task that has yet to note the guarantee in the database, if there is one.
pub(super) async fn fence(
    producer: &mut Producer,
    gaps: &Gaps,
    RunContext { status, stop, .. }: RunContext<'_>,
    (config, prepared): (&PostgresSettings, &PreparedStream),
    (upstream, disconnect): (&mut Upstream, &DisconnectSignal),
) -> Result<JoinSet<()>, Failure> {
    let mut note = JoinSet::new();
    let fence = Box::pin(async {
        let was_provided = recall_guarantee(producer, config, prepared);
        producer.fence(&config.delivery, status).await?;
        let may_alter = prepared.publication.as_ref().is_none_or(|it| it.may_alter);
        if producer.is_exactly_once() && may_alter && !was_provided {
            let (source, server) = (
                SourceOptions::clone(&config.source),
                prepared.server.clone(),
            );
            note.spawn(note_guarantee(gaps.clone(), source, server));
            let _ = timeout(NOTE_TIMEOUT, note.join_next()).await;
        }
        Ok::<_, Failure>(())
    });
    let fence = status.alive_during(upstream.report_while(ConfirmedLsn::NONE, fence));
    tokio::select! {
        biased;
        outcome = fence => outcome?,
        error = disconnect.wait(Some(clock::now())) => return Err(error),
        () = stop.requested() => return Err(Failure::Overdue),
    }
    upstream.reset_idle_timer();
    Ok(note)
}

/// Records exactly-once delivery in the publication's comment, which an uncommitted migration can
/// lock for any time. Delivery does not depend on the note, which only rules out a later fallback.
async fn note_guarantee(gaps: Gaps, source: SourceOptions, server: Server) {
    loop {
        let write = async {
            let database = gaps.servers().connect(&source, Some(&server)).await?;
            let remember = |stored: &mut Stored| stored.gaps.exactly_once = true;
            Stored::update(&*database, &source, remember).await
        };
        match write.await {
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(error = %ErrorChain(&error), "Could not note exactly-once delivery.");
            }
        }
        sleep(scale_interval(NOTE_INTERVAL)).await;
    }
}

/// Decides whether the guarantee is provided. A snapshot has no position and uses no transactions,
/// but must not precede a refusal.
pub(super) async fn before_snapshot(
    producer: &mut Producer,
    RunContext { status, stop, .. }: RunContext<'_>,
    (config, prepared): (&PostgresSettings, &PreparedStream),
) -> Result<(), Failure> {
    if !producer.is_exactly_once() {
        return Ok(());
    }
    recall_guarantee(producer, config, prepared);
    tokio::select! {
        biased;
        outcome = status.alive_during(Box::pin(producer.test_guarantee(status))) => outcome?,
        () = stop.requested() => return Err(Failure::Overdue),
    }
    if producer.is_exactly_once() {
        tracing::info!(
            "Exactly-once delivery begins after the snapshot. If the snapshot is interrupted, its rows \
             will be duplicated."
        );
    }
    Ok(())
}

/// Returns whether the publication's comment records exactly-once delivery, and tells the producer.
fn recall_guarantee(
    producer: &mut Producer,
    config: &PostgresSettings,
    prepared: &PreparedStream,
) -> bool {
    let publication = prepared.publication.as_ref();
    let comment = publication.and_then(|it| it.comment.as_deref());
    let stored = Stored::parse(comment, &config.source.slot);
    if stored.gaps.exactly_once {
        producer.expect_position();
    }
    stored.gaps.exactly_once
}
