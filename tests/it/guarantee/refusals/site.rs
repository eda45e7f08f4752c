//! A deployment of any source, whose database can refuse statements.

use std::any::Any;

use crate::guarantee::deployment::{self as log, OUTBOX, Rows};
use crate::guarantee::polled::deployment::{self as polled, Columns};
use crate::guarantee::polled::source::Source as PolledSource;
use crate::guarantee::relay::Relay;
use crate::guarantee::source::Source as LogSource;
use crate::support::eventually;
use crate::support::statement_filter::{REFUSAL, StatementFilter};

pub struct Site {
    deployment: AnyDeployment,
    pub filter: StatementFilter,
    /// Whether an event has been delivered, so that the connector has a position.
    has_delivered: bool,
    _proxy: Box<dyn Any>,
}

enum AnyDeployment {
    Log(log::Deployment),
    Polled(polled::Deployment),
}

impl Site {
    pub async fn of_log(source: impl LogSource + 'static) -> Self {
        let mut deployment = log::Deployment::new(Box::new(source)).await;
        deployment.allow_duplicates();
        deployment.create_outbox(OUTBOX).await;

        let filter = StatementFilter::default();
        let setup = &mut deployment.relay.setup;
        Self {
            _proxy: deployment
                .source
                .filter_statements(setup, filter.clone())
                .await,
            deployment: AnyDeployment::Log(deployment),
            filter,
            has_delivered: false,
        }
    }

    pub async fn of_tables(
        source: impl PolledSource + 'static,
        columns: Columns,
        options: &[(&str, &str)],
    ) -> Self {
        let mut deployment = polled::Deployment::new(Box::new(source), columns).await;
        deployment.allow_duplicates();
        for (option, value) in options {
            deployment.set(option, value);
        }

        let filter = StatementFilter::default();
        let setup = &mut deployment.relay.setup;
        deployment.source.grant(setup).await;
        Self {
            _proxy: deployment
                .source
                .filter_statements(setup, filter.clone())
                .await,
            deployment: AnyDeployment::Polled(deployment),
            filter,
            has_delivered: false,
        }
    }

    pub fn relay(&mut self) -> &mut Relay {
        match &mut self.deployment {
            AnyDeployment::Log(deployment) => &mut deployment.relay,
            AnyDeployment::Polled(deployment) => &mut deployment.relay,
        }
    }

    pub async fn execute(&self, sql: &str) {
        match &self.deployment {
            AnyDeployment::Log(deployment) => deployment.source.execute(sql).await,
            AnyDeployment::Polled(deployment) => deployment.source.execute(sql).await,
        }
    }

    /// Commits an event. Where possible, only the log has it, so that no snapshot can hide its loss.
    pub async fn write(&mut self) {
        let rows = if self.has_delivered {
            Rows::Deleted
        } else {
            Rows::Kept
        };
        match &mut self.deployment {
            AnyDeployment::Log(deployment) => {
                deployment.write(OUTBOX, 1, rows).await;
            }
            AnyDeployment::Polled(deployment) => {
                deployment.write("key").await;
            }
        }
    }

    /// Starts the connector with an event waiting, and has it deliver another, unless it stops.
    pub async fn start(&mut self) {
        self.write().await;
        self.relay().spawn();
        self.wait_until("the waiting events are delivered", Self::has_every_event)
            .await;
        self.deliver().await;
    }

    /// Commits an event, and waits until it has arrived or delivery has stopped.
    pub async fn deliver(&mut self) {
        self.write().await;
        self.wait_until("the new event is delivered", Self::has_every_event)
            .await;
    }

    /// Waits until a condition holds, or delivery has stopped.
    pub async fn wait_until(&mut self, description: &str, is_met: impl Fn(&mut Self) -> bool) {
        eventually(description, async || {
            (is_met(self) || self.has_stopped()).then_some(())
        })
        .await;
    }

    /// Returns whether the process has exited, or a refusal has ended one of its attempts. The verdict
    /// would show that only until the next attempt.
    pub fn has_stopped(&mut self) -> bool {
        let ends_attempt = |line: &str| {
            line.contains(REFUSAL)
                && (line.contains("Interrupted;") || line.contains("Connector failed."))
        };
        let process = self.relay().process();
        let log = process.log();
        let blames_transaction = log.contains("PostgreSQL cannot send the transaction");
        assert!(!blames_transaction, "a refusal is no reason to skip events");
        process.exit_status().is_some() || log.lines().any(ends_attempt)
    }

    pub async fn stop(&mut self) {
        match &mut self.deployment {
            AnyDeployment::Log(deployment) => deployment.stop().await,
            AnyDeployment::Polled(deployment) => deployment.relay.stop().await,
        }
    }

    /// Checks that every event arrives, in order.
    pub async fn assert_arrived(&mut self) {
        match &mut self.deployment {
            AnyDeployment::Log(deployment) => deployment.assert_arrived().await,
            AnyDeployment::Polled(deployment) => deployment.assert_arrived().await,
        }
    }

    fn has_every_event(&mut self) -> bool {
        let missing = match &mut self.deployment {
            AnyDeployment::Log(deployment) => deployment.read_missing(),
            AnyDeployment::Polled(deployment) => deployment.read_missing(),
        };
        self.has_delivered |= missing.is_empty();
        missing.is_empty()
    }
}
