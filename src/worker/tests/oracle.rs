//! Judges one worker process by what its topic, its connectors and its clients see.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::peers::load_connector;
use super::view::{Entry, FILE, View, has_same_slot, slot};
use crate::config::{Connector, DeliveryOptions};
use crate::model::{Lsn, SubmittedConfig, TargetState};
use crate::ops::{ChangeOutcome, ConnectorChange, ConnectorStatus, Refusal};
use crate::relay::ack::{AckWindow, Limits};
use crate::sink::{ConfigRecord, ConfigTail};

/// The default memory budget.
const BUDGET: usize = 72 << 20;
/// The longest time from a check of the group to a write. Connectors can be stopping in between.
const MAX_CHECK_AGE: Duration = Duration::from_secs(2);
/// The same for offsets, which rely on the periodic check.
const MAX_PERIODIC_CHECK_AGE: Duration = Duration::from_secs(45);

/// A connector that is running.
pub(super) struct Run {
    pub(super) status: ConnectorStatus,
    config: SubmittedConfig,
    version: i64,
    /// The limits with which the run started.
    limits: DeliveryOptions,
    /// The end of the view when the run started.
    started_at: i64,
    /// The end of the view when the run failed.
    pub(super) failed_at: Option<i64>,
    was_paused: bool,
}

impl Run {
    /// Returns the memory that the connector may use now.
    pub(super) fn memory(&self) -> usize {
        let mut limits = self.limits;
        if let Some((_, bytes)) = self.status.assigned_limits() {
            limits.max_queue_bytes = bytes;
        }
        limits.max_queue_bytes + limits.max_read_bytes()
    }
}

/// A request that has not been answered.
struct Request {
    change: ConnectorChange,
    sent_at: Instant,
    /// The refusals that the views since then have justified.
    refusals: Vec<Refusal>,
    /// The offset of the request's last record, once the broker has acknowledged it.
    acknowledged: Option<i64>,
    /// What the request has tried to write, and the outcome that it then has.
    written: Option<(Option<Entry>, ChangeOutcome)>,
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) view: View,
    pub(super) runs: BTreeMap<String, Run>,
    /// The requests by connector. A process has at most one for each.
    requests: BTreeMap<String, Request>,
    /// The time of the last check of the group, if it showed that there is no Connect worker.
    cleared_at: Option<Instant>,
    /// Whether such a check has followed the last new record and the last failed read.
    pub(super) may_start: bool,
    pub(super) is_file_paused: bool,
    last_position: u64,
    /// The position that each offset should have, and the keys for which it is not stored yet.
    offsets: BTreeMap<String, u64>,
    unstored_offsets: BTreeSet<String>,
    /// The connectors that have failed or been held. Another reader may have taken over, so an offset
    /// that has had to wait is given up.
    pub(super) interrupted_connectors: BTreeSet<String>,
    /// The number of offsets that have been stored.
    pub(super) offset_writes: usize,
}

impl Oracle {
    pub(super) fn new() -> Self {
        Self {
            view: View::new(),
            ..Self::default()
        }
    }

    // === The topic and the group ===

    pub(super) fn record_read(&mut self, tail: Option<&ConfigTail>) {
        let Some(tail) = tail.filter(|tail| tail.end >= self.view.end) else {
            self.may_start = false;
            return;
        };

        self.may_start &= !self.view.extend(tail);
        for (name, request) in &mut self.requests {
            let refusal = self.view.refusal(name, &request.change);
            request.refusals.extend(refusal);
        }
    }

    pub(super) fn record_group(&mut self, is_clear: bool) {
        self.may_start = is_clear;
        self.cleared_at = is_clear.then(Instant::now);
    }

    /// Rule R7. Returns the time of the check that permits a write.
    fn check_group(&self, max_age: Duration) -> Result<Instant> {
        let cleared_at = self.cleared_at.filter(|time| time.elapsed() <= max_age);
        cleared_at.context("a write although a Connect worker may be in the group")
    }

    pub(super) fn check_append(&mut self, records: &[ConfigRecord]) -> Result<()> {
        let cleared_at = self.check_group(MAX_CHECK_AGE)?;
        let name = connector_name(records);
        let request = self.requests.get_mut(name).context("an unasked write")?;
        ensure!(self.may_start && cleared_at > request.sent_at);

        let refusal = self.view.refusal(name, &request.change);
        ensure!(refusal.is_none(), "{name} is written despite {refusal:?}");

        // Another replica can read, and the write can fail, after any of the records.
        let old = self.view.entry(name);
        let new = self.view.requested(name, &request.change).unwrap();
        let mut view = self.view.clone();
        for record in records {
            view.apply(view.end, record);
            ensure!([&old, &new].contains(&&view.entry(name)), "{records:?}");
        }
        ensure!(view.entry(name) == new, "{records:?} do not give {new:?}");
        if let ConnectorChange::Restart { only_failed } = request.change {
            ensure!(view.has_restart(name, only_failed, view.end));
        }

        let outcome = old.map_or(ChangeOutcome::Created, |_| ChangeOutcome::Changed);
        request.written = Some((new, outcome));
        Ok(())
    }

    pub(super) fn record_acknowledgement(&mut self, records: &[ConfigRecord], offset: i64) {
        if let Some(request) = self.requests.get_mut(connector_name(records)) {
            request.acknowledged = Some(offset);
        }
    }

    // === Requests ===

    pub(super) fn has_request(&self, name: &str) -> bool {
        self.requests.contains_key(name)
    }

    pub(super) fn record_request(&mut self, name: &str, change: ConnectorChange) {
        let request = Request {
            change,
            sent_at: Instant::now(),
            refusals: Vec::new(),
            acknowledged: None,
            written: None,
        };
        self.requests.insert(name.to_owned(), request);
    }

    pub(super) fn check_answer(
        &mut self,
        name: &str,
        answer: &Result<ChangeOutcome, Refusal>,
    ) -> Result<()> {
        let request = self.requests.remove(name).unwrap();
        let stored = self.view.entry(name);
        let is_stored = |entry: &Option<Entry>| {
            entry.as_ref().map(|entry| &entry.0) == stored.as_ref().map(|entry| &entry.0)
        };
        let has_config = matches!(
            request.change,
            ConnectorChange::Create(..) | ConnectorChange::Replace(_) | ConnectorChange::Patch(_)
        );

        let is_right = match (answer, request.written) {
            (Ok(outcome), Some((entry, expected))) => {
                let is_read = request
                    .acknowledged
                    .is_some_and(|last| last < self.view.end);
                is_read && *outcome == expected && (!has_config || is_stored(&entry))
            }
            (Ok(_), None) => has_config && self.view.requested(name, &request.change) == Ok(stored),
            (Err(Refusal::Overtaken), Some((entry, _))) => !is_stored(&entry),
            (Err(Refusal::Overtaken), None) => has_config,
            // The result is unknown, and the client must repeat the request.
            (Err(Refusal::Unavailable(_)), _) => true,
            (Err(_), Some(_)) => false,
            (Err(refusal), None) => {
                let mut kinds = request.refusals.iter().map(discriminant);
                kinds.any(|kind| kind == discriminant(refusal))
            }
        };
        ensure!(is_right, "{answer:?} is the wrong answer for {name}");
        Ok(())
    }

    // === Connectors ===

    fn should_pause(&self, name: &str) -> bool {
        self.view.target(name) == TargetState::Paused || name == FILE && self.is_file_paused
    }

    pub(super) fn is_restart_due(&self, name: &str, run: &Run) -> bool {
        let has_restart = |only_failed, from| self.view.has_restart(name, only_failed, from);
        has_restart(false, run.started_at) || run.failed_at.is_some_and(|at| has_restart(true, at))
    }

    pub(super) fn check_start(
        &mut self,
        loaded: &Connector,
        status: &ConnectorStatus,
    ) -> Result<()> {
        let name = &loaded.name;
        ensure!(self.may_start || name == FILE, "{name} starts unchecked");
        ensure!(self.view.expected_runs().contains_key(name), "{name} runs");
        ensure!(!self.runs.contains_key(name), "{name} runs twice");

        let (version, config) = self.view.configs[name].clone();
        let is_paused = status.desired_state().paused;
        let expected = load_connector(name, &config)?.config;
        ensure!(loaded.settings == expected.settings, "{name} is outdated");
        ensure!(is_paused == self.should_pause(name));
        ensure!(loaded.wal().is_none_or(|wal| !wal.source.drop_on_stop));

        let mut others = self.runs.values();
        let is_taken = others.any(|other| has_same_slot(&config, &other.config));
        ensure!(!is_taken, "{name} starts on a slot that is in use");

        let run = Run {
            status: status.clone(),
            config,
            version,
            limits: loaded.delivery,
            started_at: self.view.end,
            failed_at: None,
            was_paused: is_paused,
        };
        self.runs.insert(name.clone(), run);
        self.check_memory()
    }

    /// Rule R5.
    fn check_memory(&self) -> Result<()> {
        ensure!(self.runs.values().map(Run::memory).sum::<usize>() <= BUDGET);
        Ok(())
    }

    /// Requires a reason for a stop other than a shutdown.
    pub(super) fn check_stop(&self, name: &str) -> Result<()> {
        let run = self.runs.get(name).context("an unknown run")?;
        let expected = self.view.expected_runs();
        let is_outdated = expected.get(name) != Some(&run.version);

        // A run can fail while a restart is waiting for the group to be checked.
        let has_restart = self.is_restart_due(name, run)
            || run.failed_at.is_some() && self.view.has_restart(name, true, run.started_at);

        let has_reason = is_outdated || has_restart && self.may_start;
        ensure!(has_reason, "{name} is stopped without a reason");
        Ok(())
    }

    /// Requires that the worker has applied everything that it has read, as far as it may.
    pub(super) fn check_settled(&mut self, shown: Vec<String>) -> Result<()> {
        let expected = self.view.expected_runs();
        for (name, run) in &self.runs {
            let is_held = run.was_paused && !self.may_start && name != FILE;
            let is_paused = run.status.desired_state().paused;
            ensure!(expected.get(name) == Some(&run.version), "{name} runs on");
            ensure!(is_paused == (is_held || self.should_pause(name)));
            ensure!(!self.may_start || !self.is_restart_due(name, run));
        }

        let is_complete = self.runs.len() == expected.len();
        ensure!(
            is_complete || !self.may_start,
            "not all of {expected:?} run"
        );
        ensure!(self.runs.contains_key(FILE));
        ensure!(shown.len() == self.view.configs.len(), "{shown:?}");

        for run in self.runs.values_mut() {
            run.was_paused = run.status.desired_state().paused;
        }
        let held = expected
            .into_keys()
            .filter(|it| !self.runs.contains_key(it));
        self.interrupted_connectors.extend(held);
        self.forget_deleted_offsets();
        self.check_memory()
    }

    // === Debezium's offsets ===

    /// Has a running connector confirm a new position.
    pub(super) fn confirm(&mut self, name: &str) {
        let Some(Run { status, config, .. }) = self.runs.get(name) else {
            return;
        };

        self.last_position += 1;
        let mut window = AckWindow::new(Limits {
            events: 1,
            bytes: 1,
        });
        window.idle_position(Lsn::new(self.last_position));
        status.record_progress(SystemTime::UNIX_EPOCH, false, window.confirmed());

        let own_positions = ["exactly.once.support", "offsets.storage.topic"];
        let has_own_position = own_positions.iter().any(|key| config.contains_key(*key));
        if name != FILE && slot(config).is_some() && !has_own_position {
            let key = json!([name, {"server": config["topic.prefix"]}]).to_string();
            self.offsets.insert(key.clone(), self.last_position);
            self.unstored_offsets.insert(key);
        }
    }

    /// Forbids any further write of a deleted connector's offset, which could follow a teardown.
    pub(super) fn forget_deleted_offsets(&mut self) {
        let exists = |key: &String| self.view.configs.contains_key(&name_in_offset(key));
        self.offsets.retain(|key, _| exists(key));
        self.unstored_offsets.retain(exists);
    }

    pub(super) fn check_all_offsets_stored(&self) -> Result<()> {
        for key in &self.unstored_offsets {
            let may_be_outdated = self.interrupted_connectors.contains(&name_in_offset(key));
            ensure!(may_be_outdated, "the offset of {key} is not stored");
        }
        Ok(())
    }

    /// Requires that each offset is the last position that its connector has confirmed.
    pub(super) fn check_offsets(
        &mut self,
        records: &[ConfigRecord],
        is_stored: bool,
    ) -> Result<()> {
        self.check_group(MAX_PERIODIC_CHECK_AGE)?;

        for ConfigRecord { key, value } in records {
            let offset: Value = serde_json::from_slice(value.as_ref().context("a tombstone")?)?;
            let confirmed = self.offsets.get(key).context("a foreign offset")?;
            ensure!(offset["lsn"] == *confirmed, "{key} is {offset}");

            // A repeated write could replace the newer offset of another replica.
            ensure!(self.unstored_offsets.contains(key), "{key} is repeated");

            if is_stored {
                self.unstored_offsets.remove(key);
                self.offset_writes += 1;
            }
        }
        Ok(())
    }
}

fn name_in_offset(key: &str) -> String {
    serde_json::from_str::<(String, Value)>(key).unwrap().0
}

fn connector_name(records: &[ConfigRecord]) -> &str {
    records[0].key.rsplit('-').next().unwrap()
}
