//! The person who resolves what a connector cannot: poison events, and events that are gone.

use tokio::time::{sleep, timeout};

use super::database::Launch;
use super::fault::Fault;
use super::milestone::Milestone;
use super::options::{SESSION_TIMEOUT, Sink};
use super::oracle::{EventNumber, INVALID_ROUTE};
use super::process::Life;
use super::replica::{Instance, Replica};
use super::scenario::Scenario;
use super::world::millis;
use crate::config::OnFatal;

impl Scenario {
    /// Watches the connector for as long as the run lasts.
    pub(super) async fn operate(&self) {
        let mut last_poisons = Vec::new();
        loop {
            sleep(millis(500..=4000)).await;
            self.accept_reported_gap().await;
            self.replace_reported_slot().await;
            // An impatient operator also gives up an event that only waits for its destination.
            if fastrand::u8(..4) == 0 {
                self.skip_live(|_| true).await;
            }
            // Only a running instance knows which stored row it has stopped at.
            if self.world.options.has_snapshot {
                let oracle = || self.world.oracle();
                let is_poison = |id: &str| {
                    let event = oracle().find(id);
                    event.is_some_and(|event| oracle().is_poison(event))
                };
                self.skip_live(is_poison).await;
            }
            // An open gap would keep cleanup from ever running again.
            if self.world.options.has_cleanup() && self.database.is_drained() {
                self.close_gaps().await;
            }

            let mut poisons = self.database.pending();
            poisons.retain(|event| self.world.oracle().is_poison(*event));
            // A log stops at the first. In a table, a dead row also blocks earlier rows with its key.
            if !self.world.options.is_polled() {
                // One that is no longer rejected can stay pending behind a later one.
                let is_fixed = |event| {
                    self.broker.lock().has_raised_limit
                        && self.world.oracle().row(event).route != INVALID_ROUTE
                };
                poisons.retain(|event| !is_fixed(*event));
                poisons.truncate(1);
            }
            last_poisons.retain(|event| poisons.contains(event));
            if let Some(event) = fastrand::choice(last_poisons)
                && !self.world.options.has_dead_letters
            {
                self.resolve(event).await;
            }
            last_poisons = poisons;
            for instance in self.replicas.iter().filter_map(|it| it.instance()) {
                if instance.status.has_failed() && fastrand::bool() {
                    instance.status.request_restart();
                }
            }
        }
    }

    /// Closes the gaps that have ended, as their audits or `outboxd gaps close` would.
    pub(super) async fn close_gaps(&self) {
        if !self.database.ended_gaps().is_empty() {
            self.run_skip(async |launch| self.database.close_gaps(launch).await)
                .await;
        }
    }

    async fn resolve(&self, event: EventNumber) {
        // The queued producer reads the limit only when it attaches.
        let is_fixable = self.world.oracle().row(event).route != INVALID_ROUTE
            && self.world.options.sink != Sink::Queued;
        if is_fixable && (self.broker.lock().has_raised_limit || fastrand::bool()) {
            if !std::mem::replace(&mut self.broker.lock().has_raised_limit, true) {
                self.world.on_effect("operator", Fault::RaisedLimit);
            }
            return self.database.retry(event);
        }

        let is_event = |id: &str| id == self.world.oracle().row(event).id;
        let is_skipped = fastrand::bool() && self.skip_live(is_event).await;
        if !is_skipped {
            self.skip(event).await;
        }
    }

    /// Has a running instance skip such a blocker, and returns whether one has.
    async fn skip_live(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let statuses = self
            .replicas
            .iter()
            .filter_map(|replica| Some(replica.instance()?.status.clone()));
        for status in Vec::from_iter(statuses) {
            // The list is ordered by the wall clock, which differs between runs of a seed.
            let Some(blocker) = status
                .blockers()
                .into_iter()
                .filter(|blocker| is_wanted(&blocker.id))
                .min_by_key(|blocker| blocker.id.clone())
            else {
                continue;
            };
            let Some(event) = self.world.oracle().find(&blocker.id) else {
                continue;
            };

            self.world
                .record("operator", format_args!("asks an instance to skip {event}"));
            self.world.oracle().on_skipped(event);
            let skip = status.skip_blocker(&blocker.id, &blocker.table, "simulated");
            if timeout(millis(3000..=12_000), skip).await == Ok(Ok(())) {
                self.world.on_reached("operator", Milestone::LiveSkip);
                return true;
            }
        }
        false
    }

    /// Runs `outboxd skip` or its equivalent.
    pub(super) async fn skip(&self, event: EventNumber) {
        self.world.record("operator", format_args!("skips {event}"));
        self.world.oracle().on_skipped(event);
        if self
            .run_skip(async |launch| self.database.skip(launch, event).await)
            .await
        {
            self.world.on_effect("operator", Fault::Skip);
        }
    }

    /// Runs the command that a failed connector has printed for a stretch of its log that is gone.
    async fn accept_reported_gap(&self) {
        let place = self.replicas.iter().find_map(|replica| {
            let message = replica.failure()?;
            let (_, arguments) = message.split_once(" --transaction --position ")?;
            arguments.split(' ').next().map(str::to_owned)
        });
        let Some(place) = place else {
            return;
        };

        self.world
            .record("operator", format_args!("accepts the gap at {place}"));
        if self
            .run_skip(async |launch| self.database.skip_gap(launch, place).await)
            .await
        {
            self.world.on_reached("operator", Milestone::AcceptedGap);
        }
    }

    async fn replace_reported_slot(&self) {
        let mut failures = self.replicas.iter().filter_map(Replica::failure);
        if self.database.is_slot_lost() && failures.any(|message| message.contains("--resume")) {
            let is_by_hand = fastrand::bool();
            self.run_skip(async |launch| self.database.replace_slot(launch, is_by_hand).await)
                .await;
        }
    }

    /// Runs `outboxd setup --apply --resume` until it succeeds.
    pub(super) async fn resume_slot(&self) {
        let resume = async |launch: Launch<'_>| self.database.replace_slot(launch, false).await;
        while !self.run_skip(resume).await {
            sleep(millis(100..=200)).await;
        }
    }

    /// Runs a command in a process of its own, and returns whether it has succeeded in time.
    async fn run_skip(&self, command: impl AsyncFnOnce(Launch<'_>) -> bool) -> bool {
        let mut instance = Instance::new(self, "skip");
        instance.config.on_fatal = OnFatal::Exit;

        self.is_skipping.set(true);
        let result = timeout(2 * SESSION_TIMEOUT, instance.run(command)).await;
        instance.process.set_life(Life::Exited, 0);
        self.is_skipping.set(false);
        result == Ok(Some(true))
    }
}
