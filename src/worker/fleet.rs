//! Starts and stops the connectors of a worker, so that they match the config topic.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::idle_slots::AbandonedSlots;
use super::member::{Launcher, Member, Task};
use super::offsets::Offsets;
use super::plan::{self, Candidate, Mode};
use super::reporter::Reporter;
use super::sharing::ConnectorSharing;
use super::store::{Restarts, StoredConnector};
use crate::config::Connector;
use crate::driver;
use crate::model::{Problem, TargetState};
use crate::ops::Involvement;
use crate::sink::ConfigTopic;

pub(super) struct Fleet {
    launcher: Launcher,
    members: BTreeMap<String, Member>,
    /// The names that files have taken, including invalid files.
    reserved: BTreeSet<String>,
    /// The reserved names that are also in the topic, and have been logged.
    shadowed: BTreeSet<String>,
    abandoned: AbandonedSlots,
    sharing: Option<ConnectorSharing>,
    reporter: Option<Reporter>,
    pub(super) offsets: Offsets,
}

impl Fleet {
    pub(super) fn new(launcher: Launcher, files: Vec<Connector>) -> Self {
        let to_member = |config: Connector| {
            let name = config.name.clone();
            let member = Member {
                version: None,
                target: TargetState::Started,
                restarts: Restarts::default(),
                submitted: config.written.clone(),
                loaded: Ok(config),
                task: None,
            };
            (name, member)
        };
        let members: BTreeMap<_, _> = files.into_iter().map(to_member).collect();
        let invalid_files = launcher.monitor.connector_names();
        let statuses = launcher.config.settings.statuses.clone();
        let start_reporter = |(topic, address)| Reporter::start(topic, address, &launcher.monitor);
        Self {
            reserved: invalid_files
                .into_iter()
                .chain(members.keys().cloned())
                .collect(),
            members,
            shadowed: BTreeSet::new(),
            abandoned: AbandonedSlots::new(&launcher.host, &launcher.monitor),
            sharing: launcher
                .config
                .settings
                .replicas
                .clone()
                .map(ConnectorSharing::new),
            reporter: statuses.map(start_reporter),
            offsets: Offsets::default(),
            launcher,
        }
    }

    /// Returns the configuration of a connector that could be loaded.
    pub(super) fn config(&self, name: &str) -> Option<&Connector> {
        self.members.get(name)?.loaded.as_ref().ok()
    }

    /// Returns whether a restart of the connector could not help.
    pub(super) fn is_healthy(&self, name: &str) -> bool {
        let task = self.members.get(name).and_then(|it| it.task.as_ref());
        task.is_some_and(|task| !task.status.has_failed())
    }

    /// Returns why a connector could not run beside those with other names.
    pub(super) fn find_conflict(&self, config: &Connector) -> Option<String> {
        let others = self.members.iter().filter(|(name, member)| {
            **name != config.name && member.target != TargetState::Stopped
        });
        let others = others.filter_map(|(_, member)| member.loaded.as_ref().ok());
        plan::find_conflict(config, &Vec::from_iter(others))
    }

    /// Applies the stored connectors. While there is an obstacle, nothing starts or resumes.
    pub(super) async fn reconcile(
        &mut self,
        stored: &BTreeMap<String, StoredConnector>,
        obstacle: Option<&Problem>,
        is_retry_due: bool,
    ) {
        if let Some(reporter) = &self.reporter {
            reporter.allow_writes(obstacle.is_none());
        }
        for (name, stored) in stored {
            if !self.reserved.contains(name) {
                self.update(name, stored, obstacle.is_none(), is_retry_due)
                    .await;
            } else if self.shadowed.insert(name.clone()) {
                tracing::warn!(
                    connector = name,
                    "The config topic also has a connector with this name; the file applies."
                );
            }
        }
        let mut modes = self.plan(stored, obstacle.is_none());
        if let Some(sharing) = &mut self.sharing {
            sharing.divide(&self.members, &mut modes, obstacle);
        }

        let mut ending = Vec::new();
        for (name, member) in &mut self.members {
            // A replica without brokers could write the offset only after another has taken over.
            let is_cut_off = member.is_running() && modes.get(name) == Some(&Mode::Held);
            if let Some(task) = member.task.as_mut().filter(|_| is_cut_off) {
                task.offset = None;
                self.offsets.retain(|connector| connector != name);
            }
            if let Some(task) = &mut member.task
                && !task.fits(modes.get(name), obstacle)
            {
                task.stop.cancel();
                ending.push(task);
            }
        }
        // The memory and the slots must be free before anything starts.
        let stopped_at = Instant::now();
        for task in ending {
            task.wait_for_end(stopped_at).await;
        }
        self.collect_offsets();
        let members = std::mem::take(&mut self.members).into_iter();
        let deleted;
        (self.members, deleted) =
            members.partition(|(name, member)| modes.contains_key(name) || member.is_stopping());
        for (name, member) in deleted {
            tracing::info!(connector = name, "The connector has been deleted.");
            self.abandoned.add(member.slot_access().cloned());
            self.launcher.remove(member.task);
        }
        for member in self.members.values_mut() {
            if let Ok(config) = &mut member.loaded {
                self.abandoned.hand_over(config);
            }
        }
        let in_use = self
            .members
            .values()
            .filter_map(|it| it.loaded.as_ref().ok());
        self.abandoned.watch_unused(&Vec::from_iter(in_use));

        // The running connectors get their new shares before another one starts.
        let running = modes.values().filter(|mode| **mode == Mode::Run).count();
        let shares = plan::count_shares(running);
        for member in self.members.values() {
            self.launcher.resize(member, shares);
        }
        for (name, mode) in modes {
            if let Some(member) = self.members.get_mut(&name).filter(|it| !it.is_stopping()) {
                self.launcher.apply(&name, member, (mode, shares), obstacle);
            }
        }
    }

    /// Takes over a connector's latest records, and loads its configuration if necessary.
    async fn update(
        &mut self,
        name: &str,
        stored: &StoredConnector,
        may_start: bool,
        is_retry_due: bool,
    ) {
        let old = self.members.get_mut(name);
        let is_outdated = old.as_ref().is_none_or(|old| {
            old.version != Some(stored.version)
                || may_start && old.is_restart_requested(stored.restarts)
        });
        if let Some(old) = old.filter(|_| !is_outdated) {
            old.target = stored.target;
            old.restarts = if may_start {
                stored.restarts
            } else {
                old.restarts
            };
            if old.loaded.is_err() && is_retry_due {
                old.loaded = self.launcher.load(name, &stored.config).await;
            }
            return;
        }
        let loaded = self.launcher.load(name, &stored.config).await;
        let (old_config, task) = self
            .members
            .remove(name)
            .map(|it| (it.loaded, it.task))
            .unzip();
        // A connector that only changes its server's address keeps its slot.
        let slot = |it: &Connector| driver::select(it).slot().cloned();
        let new_slot = loaded.as_ref().ok().and_then(slot);
        let old_config = old_config.and_then(Result::ok);
        self.abandoned
            .add(old_config.filter(|it| slot(it) != new_slot));
        let member = Member {
            version: Some(stored.version),
            target: stored.target,
            restarts: stored.restarts,
            submitted: stored.config.clone(),
            loaded,
            task: task.flatten().map(|task| Task {
                is_outdated: true,
                ..task
            }),
        };
        self.members.insert(name.to_owned(), member);
    }

    /// Returns the mode of each member that has not been deleted. Every replica gives precedence to
    /// the same connectors: those from files, and then those that were stored first.
    fn plan(
        &self,
        stored: &BTreeMap<String, StoredConnector>,
        may_start: bool,
    ) -> BTreeMap<String, Mode> {
        let members = self.members.iter();
        let members =
            members.filter(|(name, it)| it.version.is_none() || stored.contains_key(*name));
        let mut members = Vec::from_iter(members);
        members.sort_by_key(|(_, member)| member.version);
        let candidates = members.iter().map(|(_, member)| Candidate {
            config: member
                .loaded
                .as_ref()
                .map_err(|failure| failure.reason.as_str()),
            is_stopped: member.target == TargetState::Stopped,
            may_run: may_start || member.version.is_none() || member.is_running(),
        });
        let modes = plan::plan(&Vec::from_iter(candidates));
        members
            .into_iter()
            .map(|(name, _)| name.clone())
            .zip(modes)
            .collect()
    }

    /// Waits until all connectors have stopped, after a shutdown has been requested.
    pub(super) async fn join(&mut self) {
        // The other replicas get ready while the connectors are stopping.
        if let Some(sharing) = &self.sharing {
            sharing.leave().await;
        }
        for task in self.members.values().filter_map(|it| it.task.as_ref()) {
            task.finished.cancelled().await;
        }
        self.collect_offsets();
        if let Some(reporter) = &self.reporter {
            reporter.finish().await;
        }
    }

    /// Writes the offsets that are due. That is the last attempt for a deleted connector, because a
    /// later one could follow its teardown, and for one that another replica may take over meanwhile.
    pub(super) async fn store_offsets(
        &mut self,
        topic: &dyn ConfigTopic,
        obstacle: Option<&Problem>,
    ) {
        if obstacle.is_none() {
            self.offsets.write_if_due(topic).await;
        }

        let is_delayed = obstacle.is_some() || self.offsets.has_failed();
        self.offsets.retain(|name| {
            let member = self.members.get(name);
            member.is_some_and(|member| !is_delayed || !member.is_interrupted())
        });
    }

    /// Passes the tasks' new positions on. The first cannot wait, because it shows that the slot has
    /// existed. Neither can the last, because another reader may follow at any time.
    fn collect_offsets(&mut self) {
        for task in self.members.values_mut().filter_map(|it| it.task.as_mut()) {
            let Some((key, last)) = &mut task.offset else {
                continue;
            };
            let is_first = last.is_none();
            if let Some(confirmed) = task.status.confirmed()
                && last.replace(confirmed) != Some(confirmed)
            {
                self.offsets.add(key, confirmed);
            }

            match task.status.involvement() {
                // The offset would replace a later one from the replica that has taken over.
                Involvement::Absent => self.offsets.retain(|name| name != task.status.name()),
                Involvement::Reading if !is_first && !task.finished.is_cancelled() => {}
                _ => self.offsets.expedite(key),
            }
        }
    }
}
