//! Validates the REST API's requests, and stores them in the config topic.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;

use super::host::CallError;
use super::plan::{self, MAX_CONNECTORS};
use super::records::Update;
use super::store::StoredConnector;
use super::{Shared, State};
use crate::config::{
    ConfigErrors, Connector, OPTIONS, Section, Status, find_new_address, is_registrable,
    is_secret_override, mask_secrets,
};
use crate::model::finding::Severity;
use crate::model::{HIDDEN_VALUE, Problem, SubmittedConfig, TargetState, scale_interval};
use crate::ops::{
    ChangeOutcome, ConnectorChange, OptionDefinition, OptionError, Refusal, Registrar,
};

/// The number of reads that must reach a record that has just been written.
const READ_BACK_ATTEMPTS: usize = 20;
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The time after the start during which validation waits for an unavailable database. Scripts rely on
/// Kafka Connect starting more slowly than the database beside it.
const STARTUP_GRACE: Duration = Duration::from_secs(20);

pub(super) struct Requests(pub(super) Arc<Shared>);

#[async_trait]
impl Registrar for Requests {
    async fn catch_up(&self) {
        let read = self.0.freshness.wait_for_read();
        self.0.shutdown.run_until_cancelled(read).await;
    }

    async fn apply(&self, name: &str, change: ConnectorChange) -> Result<ChangeOutcome, Refusal> {
        let (shared, name) = (Arc::clone(&self.0), name.to_owned());
        // A client that disconnects must not interrupt the change.
        let task = tokio::spawn(async move {
            // After a shutdown request, the change would replace the connectors that are still stopping.
            tokio::select! {
                biased;
                () = shared.shutdown.cancelled() => shutting_down(),
                result = shared.apply(&name, change) => result,
            }
        });
        task.await.unwrap_or_else(|_| shutting_down())
    }

    async fn validate(&self, name: &str, config: SubmittedConfig) -> Result<(), Refusal> {
        let shared = &self.0;
        let validation = async {
            let stored = shared
                .state
                .lock()
                .await
                .store
                .connectors()
                .get(name)
                .cloned();
            let connector = shared
                .validate(name, &unmask(config, stored.as_ref())?)
                .await?;
            shared.state.lock().await.check_conflicts(&connector)
        };
        let result = shared.shutdown.run_until_cancelled(validation).await;
        result.unwrap_or_else(shutting_down)
    }

    fn mask(&self, config: &SubmittedConfig) -> SubmittedConfig {
        mask_secrets(config)
    }

    fn options(&self) -> Vec<OptionDefinition> {
        let options = OPTIONS.iter().filter(|it| {
            matches!(
                it.section,
                Section::Connector | Section::SqlServer | Section::Own
            ) && it.status == Status::Honoured
                && is_registrable(it.key)
                && !it.key.ends_with('*')
        });
        let options = options.map(|option| OptionDefinition {
            name: option.key,
            default: option.default,
            meaning: option.meaning,
            is_secret: is_secret_override(option.key, ""),
        });
        options.collect()
    }
}

impl Shared {
    async fn apply(&self, name: &str, change: ConnectorChange) -> Result<ChangeOutcome, Refusal> {
        let mut state = self.state.lock().await;
        let stored = state.read_for_write(name).await?;
        let (config, initial_state) = match (change, &stored) {
            (ConnectorChange::Create(..), Some(_)) => return Err(Refusal::Exists),
            (ConnectorChange::Create(config, initial_state), None) => (config, initial_state),
            (ConnectorChange::Replace(config), _) => (config, None),
            (_, None) => return Err(Refusal::NotFound),
            (ConnectorChange::Patch(patch), Some(stored)) => {
                // The secrets that a patch keeps are subject to the same check as those that it names.
                let mut config = mask_secrets(&stored.config);
                config.retain(|key, _| !patch.contains_key(key));
                config.extend(
                    patch
                        .into_iter()
                        .filter_map(|(key, text)| Some((key, text?))),
                );
                (config, None)
            }
            (ConnectorChange::Delete, Some(_)) => {
                return state
                    .write(name, &[Update::Config(None), Update::Target(None)])
                    .await;
            }
            (ConnectorChange::SetTarget(target), Some(stored)) => {
                return state.set_target(name, stored.target, target).await;
            }
            (ConnectorChange::Restart { only_failed }, Some(_)) => {
                return state.write(name, &[Update::Restart { only_failed }]).await;
            }
        };
        // Validation waits for the database, and must not delay other requests or replicas' changes.
        drop(state);
        let mut config = unmask(config, stored.as_ref())?;
        config.insert("name".to_owned(), name.to_owned());
        let connector = self.validate(name, &config).await?;
        let mut state = self.state.lock().await;
        let latest = state.read_for_write(name).await?;
        match (stored, latest) {
            (None, None) => state.create(&connector, config, initial_state).await,
            (Some(stored), Some(latest)) if stored.version == latest.version => {
                state.replace(&connector, config, &latest).await
            }
            _ => Err(Refusal::Overtaken),
        }
    }

    /// Loads a configuration and, like Debezium, tests its login.
    async fn validate(&self, name: &str, config: &SubmittedConfig) -> Result<Connector, Refusal> {
        let _permit = self.validations.acquire().await;
        let connector = self.host.load(name, config).await?.config;

        let deadline = self.started_at + scale_interval(STARTUP_GRACE);
        loop {
            let finding = match self.host.log_in(&connector).await {
                Ok(_) => return Ok(connector),
                Err(CallError::Returned(finding)) => finding,
                Err(CallError::Thread(reason)) => return Err(Refusal::Unavailable(reason)),
            };
            if finding.severity != Severity::Wait || Instant::now() >= deadline {
                return Err(Refusal::invalid("database.hostname", finding));
            }

            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

fn shutting_down<T>() -> Result<T, Refusal> {
    Err(Refusal::Unavailable("outboxd is shutting down".to_owned()))
}

/// Replaces each masked value with the stored one, so that a response can be sent back.
///
/// # Errors
/// Fails if no value is stored, or if one would go to a new address.
fn unmask(
    mut config: SubmittedConfig,
    stored: Option<&StoredConnector>,
) -> Result<SubmittedConfig, Refusal> {
    let mut kept = Vec::new();
    for (key, text) in config.iter_mut().filter(|(_, text)| *text == HIDDEN_VALUE) {
        let secret = stored.and_then(|stored| stored.config.get(key));
        let message = "the value is the mask of a secret, and none is stored for this connector; \
                       specify the actual value";
        text.clone_from(secret.ok_or_else(|| Refusal::invalid(key, message))?);
        kept.push(key.clone());
    }

    for key in &kept {
        let address = stored.and_then(|stored| find_new_address(&stored.config, &config, key));
        if let Some(address) = address {
            let message = format!(
                "the stored value cannot be kept, because {address} changes; specify the actual value in \
                 the same request"
            );
            return Err(Refusal::invalid(key, message));
        }
    }
    Ok(config)
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        Self::Unavailable(problem.detail)
    }
}

impl From<CallError<ConfigErrors>> for Refusal {
    fn from(error: CallError<ConfigErrors>) -> Self {
        match error {
            CallError::Returned(errors) => {
                let errors = errors.problems().iter().map(|problem| OptionError {
                    key: problem.key.clone(),
                    message: format!("{}; {}", problem.what, problem.remedy),
                });
                Self::Invalid(errors.collect())
            }
            CallError::Thread(reason) => Self::Unavailable(reason),
        }
    }
}

impl State {
    /// Returns the connector's latest records, if it is safe to write.
    async fn read_for_write(&mut self, name: &str) -> Result<Option<StoredConnector>, Refusal> {
        self.refresh(true).await;
        match &self.obstacle {
            Some(obstacle) => Err(obstacle.clone().into()),
            None => Ok(self.store.connectors().get(name).cloned()),
        }
    }

    fn check_conflicts(&self, connector: &Connector) -> Result<(), Refusal> {
        let conflict = self.fleet.find_conflict(connector);
        conflict.map_or(Ok(()), |reason| Err(Refusal::invalid("", reason)))
    }

    async fn create(
        &mut self,
        connector: &Connector,
        config: SubmittedConfig,
        initial_state: Option<TargetState>,
    ) -> Result<ChangeOutcome, Refusal> {
        if self.store.connectors().len() >= MAX_CONNECTORS {
            return Err(Refusal::invalid("", plan::describe_limit()));
        }
        let target = initial_state.unwrap_or_default();
        if target != TargetState::Stopped {
            self.check_conflicts(connector)?;
        }
        // The state comes first, so that no replica starts a connector that is to be stopped.
        let has_state =
            initial_state.is_some() || self.store.early_target(&connector.name) != target;
        let state = has_state.then_some(Update::Target(Some(target)));
        self.write_config(&connector.name, state, config).await?;
        Ok(ChangeOutcome::Created)
    }

    async fn replace(
        &mut self,
        connector: &Connector,
        config: SubmittedConfig,
        stored: &StoredConnector,
    ) -> Result<ChangeOutcome, Refusal> {
        // Deployment scripts repeat their registration, which must not restart a snapshot.
        if config == stored.config && self.fleet.is_healthy(&connector.name) {
            return Ok(ChangeOutcome::Changed);
        }
        if stored.target != TargetState::Stopped {
            self.check_conflicts(connector)?;
        }
        self.write_config(&connector.name, Some(Update::NoTasks), config)
            .await
    }

    async fn set_target(
        &mut self,
        name: &str,
        old: TargetState,
        new: TargetState,
    ) -> Result<ChangeOutcome, Refusal> {
        if new == TargetState::Stopped {
            return self
                .write(name, &[Update::NoTasks, Update::Target(Some(new))])
                .await;
        }
        if let Some(connector) = self
            .fleet
            .config(name)
            .filter(|_| old == TargetState::Stopped)
        {
            self.check_conflicts(connector)?;
        }
        self.write(name, &[Update::Target(Some(new))]).await
    }

    /// Writes a configuration. Fails if another replica's has replaced it by the time it is read.
    async fn write_config(
        &mut self,
        name: &str,
        first: Option<Update>,
        config: SubmittedConfig,
    ) -> Result<ChangeOutcome, Refusal> {
        let updates = first
            .into_iter()
            .chain([Update::Config(Some(config.clone()))]);
        let outcome = self.write(name, &Vec::from_iter(updates)).await?;
        match self.store.connectors().get(name) {
            Some(stored) if stored.config == config => Ok(outcome),
            _ => Err(Refusal::Overtaken),
        }
    }

    /// Writes updates, and applies them by reading them back.
    async fn write(&mut self, name: &str, updates: &[Update]) -> Result<ChangeOutcome, Refusal> {
        let offset = self.store.append(name, updates).await?;
        for _ in 0..READ_BACK_ATTEMPTS {
            self.refresh(false).await;
            if self.store.has_read(offset) {
                return Ok(ChangeOutcome::Changed);
            }
            if self.obstacle.is_some() {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let message =
            "the change is stored, but cannot be read back yet; it applies once it has been";
        Err(Refusal::Unavailable(message.to_owned()))
    }
}
