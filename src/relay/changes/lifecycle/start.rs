//! Takes the connector's claim, and finds the position at which an attempt starts.
//!
//! The claim is a lock in the database. The replica that holds it delivers, and the others stand by.

use std::time::Duration;

use tokio::time::sleep;

use super::ChangeRelay;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, Problem};
use crate::relay::changes::obstacle::record_skip;
use crate::relay::changes::predecessor;
use crate::relay::changes::preflight::{ChangePreflight, ensure_readable};
use crate::relay::delivery::standby_check;
use crate::relay::error::Failure;
use crate::relay::supervisor::RunContext;
use crate::source::changes::{ChangeSession, EarlierRows, SourcePosition};

/// The interval at which a standby tries to take over. It exceeds the time for which an instance
/// that has lost its claim waits for records in flight.
const CLAIM_INTERVAL: Duration = Duration::from_millis(500);

impl<'c> ChangeRelay<'c> {
    /// Claims and checks the log, and returns the stored position.
    pub(super) async fn open(
        &mut self,
    ) -> Result<(Box<dyn ChangeSession>, ChangePreflight<'c>, SourcePosition), Failure> {
        let settings = self.context.config;
        let mut session = self.source.connect().await?;
        self.claim(&mut *session).await?;

        let inspection =
            ChangePreflight::inspect(settings, &*self.source, &mut *session, &self.run_id);
        let mut preflight = inspection.await?;
        if !preflight.is_disabled || preflight.bypass.is_some() {
            let position = Box::pin(self.locate(&mut *session, &mut preflight)).await;
            // The findings so far come first, because they can be the cause.
            if position.is_err() {
                ensure_readable(&preflight.findings)?;
            }
            position?;
        }
        preflight.check_start(&*self.source).await?;
        ensure_readable(&preflight.findings)?;

        let Some(start) = preflight.start.take() else {
            let location = self.source.location();
            let message = format!("{location} has no log position to start from yet");
            return Err(Failure::NotYet(message));
        };
        if preflight.stored.is_none() && self.source.earlier_rows() != EarlierRows::LeftOut {
            tracing::info!(
                "No position is stored, so this is a first start. If the connector has run with other \
                 brokers or settings, let it catch up with those."
            );
        } else if preflight.stored.is_none() {
            tracing::warn!(
                "No position is stored, so only events after {start} are sent. If the connector has run \
                 with other brokers or settings, let it catch up with those."
            );
        }

        Box::pin(self.check_expiry(&mut *session, preflight.stored.is_some())).await?;
        if let (None, Some(gap)) = (&preflight.stored, &preflight.gap) {
            // The first position is already past a part of the log that was asked for.
            self.writer
                .ledger
                .change(|record| record.on_obstacle(&gap.obstacle));
            self.writer.start_storing_gaps(&mut *session).await?.await?;
        }
        Box::pin(self.writer.positions.initialise(&mut *session, &start)).await?;
        self.watch.set_stored(Some(&start));

        self.check_coverage(&preflight, &start);
        self.writer.start_storing_gaps(&mut *session).await?.await?;
        Box::pin(self.record_name(&mut *session)).await?;
        Ok((session, preflight, start))
    }

    /// Reports a store that loses its records. If it has no position, a gap precedes the first one.
    async fn check_expiry(
        &mut self,
        session: &mut dyn ChangeSession,
        has_position: bool,
    ) -> Result<(), Failure> {
        let expiry = self.writer.positions.prepare_topic(session).await?;
        if expiry.is_some() && !has_position {
            self.writer
                .ledger
                .change(|record| record.on_expired_store());
            self.writer.start_storing_gaps(session).await?.await?;
        }

        let status = self.context.status;
        status.set_standing_problems(Cause::StateExpired, Vec::from_iter(expiry));
        Ok(())
    }

    /// Stores the connector's name for a later rename. A refusal does not stop delivery.
    async fn record_name(&self, session: &mut dyn ChangeSession) -> Result<(), Failure> {
        if self.has_started {
            return Ok(());
        }

        let RunContext { config, status, .. } = self.context;
        let refusal = match predecessor::record_name(config, &*self.source, session).await {
            Ok(()) => None,
            Err(error) if error.class().is_transient() => return Err(error),
            Err(error) => Some(format!(
                "The connector's name cannot be stored beside its position: {error}. Delivery continues, but \
                 under another name the connector would not find its position."
            )),
        };
        status.set_standing_problems(Cause::StateNotStored, Vec::from_iter(refusal));
        Ok(())
    }

    /// Opens the gaps of the outboxes that the position does not cover.
    fn check_coverage(&self, preflight: &ChangePreflight<'_>, start: &SourcePosition) {
        let outboxes = preflight.outbox_names();
        let listing = preflight.list(&outboxes, &*self.source, start);

        self.writer.ledger.change(|record| match preflight.stored {
            Some(_) => record.on_start(&listing),
            None => record.on_first_start(&listing),
        });
    }

    /// Loads the position, brings it up to date, and checks that the log continues from it.
    async fn locate(
        &mut self,
        session: &mut dyn ChangeSession,
        preflight: &mut ChangePreflight<'_>,
    ) -> Result<(), Failure> {
        let mut store_findings = Vec::new();
        let positions = &mut self.writer.positions;
        let mut stored = positions.load(session, &mut store_findings).await?;
        store_findings.extend(positions.check_writable(session).await?);

        let is_writable = ensure_readable(&store_findings).is_ok();
        if !self.has_started {
            log_warnings(&store_findings);
        }
        preflight.findings.extend(store_findings);

        let mut is_inherited = false;
        if is_writable {
            let inherited = Box::pin(self.load_gaps(session, stored.is_some())).await?;
            is_inherited = stored.is_none() && inherited.is_some();
            stored = self.catch_up(session, stored.or(inherited)).await?;

            let has_run = self.has_started || self.writer.positions.has_own_position;
            if !has_run && !is_inherited {
                preflight
                    .findings
                    .extend(self.context.config.refuse_guesses());
            }
        }
        if let Some(stored) = stored.as_ref().filter(|_| is_writable) {
            let bypass = preflight.bypass.as_deref();
            self.record_bypass(session, bypass, stored).await?;
        }
        if preflight.is_disabled {
            return Ok(());
        }

        let checked = preflight.findings.len();
        match stored {
            Some(position) if is_inherited => {
                preflight
                    .check_inherited_position(position, session)
                    .await?
            }
            stored => preflight.check_position(stored, session).await?,
        }

        if let Some(resume) = self.pass_gap(session, preflight).await? {
            preflight.findings.truncate(checked);
            preflight.check_position(Some(resume), session).await?;
        }
        Ok(())
    }

    /// Records whether a setting of the server keeps events out of the log. If one does, the gap is
    /// stored at once, because the attempt is about to fail and the process may exit.
    async fn record_bypass(
        &mut self,
        session: &mut dyn ChangeSession,
        bypass: Option<&str>,
        stored: &SourcePosition,
    ) -> Result<(), Failure> {
        let ledger = &self.writer.ledger;
        ledger.change(|record| record.set_bypass(bypass, stored.time()));

        if bypass.is_some() {
            self.writer.positions.initialise(session, stored).await?;
            self.writer.start_storing_gaps(session).await?.await?;
        }
        Ok(())
    }

    /// Loads the ledger. If the connector lacks that or its position, it takes over its predecessor's
    /// ledger, and returns the predecessor's position.
    async fn load_gaps(
        &mut self,
        session: &mut dyn ChangeSession,
        has_position: bool,
    ) -> Result<Option<SourcePosition>, Failure> {
        let is_in_table = self.writer.positions.is_in_table;
        let mut loaded = self.writer.ledger_store.load(session, is_in_table).await?;
        let status = self.context.status;
        status.apply_stored_pause(loaded.closures.pause);

        let mut inherited = None;
        if self.progress.is_none() && !(has_position && loaded.has_ledger()) {
            let mut findings = Vec::new();
            let search =
                predecessor::find(self.context.config, &*self.source, session, &mut findings);
            if let Some(former) = Box::pin(search).await? {
                tracing::info!("{}", former.description);
                loaded = former.ledger.with_gaps_of(loaded);
                inherited = Some(former.position);
            }
            if !has_position {
                ensure_readable(&findings)?;
            }
            for finding in findings {
                tracing::warn!("{finding}.");
            }
        }

        if !self.writer.ledger.on_loaded(loaded) {
            self.forget_progress().await;
        }

        // Once a table has the position, the gaps in a former store are not looked for.
        if session.position_store().is_some() {
            self.writer.start_storing_gaps(session).await?.await?;
        }
        Ok(inherited)
    }

    /// Stores what earlier attempts have delivered, unless somebody else has changed the position.
    /// Returns the stored position.
    async fn catch_up(
        &mut self,
        session: &mut dyn ChangeSession,
        loaded: Option<SourcePosition>,
    ) -> Result<Option<SourcePosition>, Failure> {
        let Some(progress) = &mut self.progress else {
            return Ok(loaded);
        };
        match &loaded {
            Some(loaded) if progress.reconcile(loaded) => {}
            // The topic has lost the position. A first start could skip events.
            None if session.position_store().is_none() => {}
            _ => {
                self.forget_progress().await;
                return Ok(loaded);
            }
        }

        let is_held = self.writer.ledger.holds_position();
        if let Some(delivered) = progress.position_to_store().filter(|_| !is_held) {
            self.writer
                .positions
                .initialise(session, progress.stored())
                .await?;
            let previous = progress.stored();
            self.writer
                .store(session, previous, &delivered.position)
                .await?;
            progress.on_stored(delivered);
        }
        Ok(Some(progress.stored().clone()))
    }

    /// Stores the gap and the position after it, if an operator or the settings accept it, and
    /// returns that position.
    async fn pass_gap(
        &mut self,
        session: &mut dyn ChangeSession,
        preflight: &ChangePreflight<'_>,
    ) -> Result<Option<SourcePosition>, Failure> {
        let (Some(gap), Some(stored)) = (&preflight.gap, &preflight.stored) else {
            return Ok(None);
        };
        let skip = self.skip.as_mut().filter(|skip| skip.names(&gap.obstacle));
        if skip.is_none() && !gap.is_accepted {
            return Ok(None);
        }

        ensure_readable(&preflight.findings)?;
        self.writer.positions.initialise(session, stored).await?;

        let ledger = &self.writer.ledger;
        let status = self.context.status;
        if !skip.is_some_and(|skip| skip.pass(&gap.obstacle, ledger, status)) {
            ledger.change(|record| record.on_obstacle(&gap.obstacle));
            record_skip(
                status,
                &gap.obstacle,
                "snapshot.mode or a new name accepts the gap",
            );
        }

        self.writer.store(session, stored, &gap.resume).await?;
        self.forget_progress().await;
        Ok(Some(gap.resume.clone()))
    }

    /// Stands by until the session has the connector's claim.
    async fn claim(&self, session: &mut dyn ChangeSession) -> Result<(), Failure> {
        let RunContext { config, status, .. } = self.context;
        status.set_standstill(None);

        let mut try_claim = async || {
            let is_claimed = session.claim().await?;
            status.set_replica_difference(session.describe_rival().filter(|_| !is_claimed));
            status.set_active_replica(session.reader_address());
            Ok::<_, Failure>(is_claimed)
        };
        if try_claim().await? {
            return Ok(());
        }

        let reason = format!(
            "connector {} is running on another instance; this instance will take over when that one stops",
            config.name
        );
        // The other instance reports these.
        self.watch.set_stored(None);
        status.set_gaps(Vec::new(), true);
        status.set_awaited_table(None);

        let _broker_check = standby_check::start(&config.sink, status);
        status.report_standby(Problem::new(Cause::Standby, &reason));
        tracing::info!(cause = %Cause::Standby, "Standing by: {reason}.");

        loop {
            sleep(CLAIM_INTERVAL).await;
            if try_claim().await? {
                status.wait_for_latest_changes().await;
                status.set_starting();
                return Ok(());
            }
        }
    }
}

/// Logs the findings that do not end the attempt.
fn log_warnings(findings: &[Finding]) {
    for finding in findings {
        if matches!(finding.severity, Severity::Ok | Severity::Warning) {
            tracing::warn!("{finding}.");
        }
    }
}
