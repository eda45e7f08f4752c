//! A connector's history: the steps that happen to its server, and its runs between them.

use std::collections::BTreeSet;

use futures_executor::block_on;
use serde_json::{Value, json};

use super::connector::{self, Resumption};
use super::oracle::{Oracle, is_covered};
use super::server::{Commit, Server, Write, gtids_of};
use crate::source::changes::LogOrder;
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::resume::route::Route;
use crate::source::mysql::binlog::resume::{Remark, ServerLog, decode_offset};
use crate::source::mysql::binlog::source::BinlogStart;

pub(super) const ALL: usize = usize::MAX;
/// The time at which the first server was set up.
const SET_UP: u32 = 1_700_000_000;
/// The time that a step takes, in seconds.
const STEP_TIME: u32 = 100;
/// How far a replica's clock was behind while it replicated, in seconds.
const CLOCK_ERROR: u32 = 1800;

#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    Commit(Write),
    /// Three hours pass.
    Wait,
    Rotate,
    /// The server removes all but this many files.
    Purge(usize),
    /// The binlog and the GTIDs are reset, and the first file has this number.
    Reset(u64),
    BackUp,
    Restore,
    Crash,
    SwitchGtids,
    FailOver(Replica),
    /// Debezium delivers everything before this point, and stores its offset.
    Debezium(Stop),
    /// The connector starts, passes any gap, and is killed once it has stored this many positions.
    Run(usize),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Replica {
    /// The number of transactions that it has not applied.
    pub(super) lag: usize,
    /// How many of the last applied ones are in its binlog. It has the others from a backup, or
    /// did not log its updates.
    pub(super) logged: usize,
    pub(super) role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Role {
    /// It applies the rest later.
    CatchingUp,
    /// It never receives the rest.
    Promoted,
    /// Likewise, and it has the first server's UUID, so it can use that server's GTIDs again.
    RebuiltPrimary,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Stop {
    AtEnd,
    InTransaction,
    InSnapshot,
}

/// The result of a run, had it not been killed.
pub(super) struct Outcome {
    pub(super) resumption: Resumption,
    /// The events that the binlog supplies.
    pub(super) events: Vec<u32>,
    /// The events that neither the binlog nor a snapshot supplies.
    pub(super) missed: Vec<u32>,
    /// Those that no gap or suspicion covers, or that should have been read.
    pub(super) losses: Vec<Commit>,
    /// The cause of the first suspicion, if that is routine.
    pub(super) routine: Option<String>,
}

pub(super) struct World {
    mode: BinlogStart,
    pub(super) server: Server,
    backup: Server,
    pub(super) offset: Option<Value>,
    oracle: Oracle,
    steps: u32,
    commits: u32,
    has_had_incident: bool,
    /// The transactions of the binlog that the position is from.
    seen: Vec<Commit>,
    /// The transactions that a server had lost, until a backup was restored.
    restored: BTreeSet<u32>,
}

impl World {
    /// Creates a server whose transaction 0 has created the outbox, and has been purged.
    pub(super) fn new(mode: BinlogStart, has_gtids: bool) -> Self {
        let mut server = Server {
            id: 1,
            now: SET_UP,
            started: SET_UP,
            has_gtids,
            ..Server::default()
        };
        server.open_file(1);
        server.commit(0, Write::Other);
        server.rotate();
        server.files.remove(0);

        Self {
            mode,
            backup: server.clone(),
            server,
            offset: None,
            oracle: Oracle::default(),
            steps: 0,
            commits: 0,
            has_had_incident: false,
            seen: Vec::new(),
            restored: BTreeSet::new(),
        }
    }

    /// Takes a step, and returns the outcome if it is a run.
    pub(super) fn take(&mut self, step: Step) -> Option<Outcome> {
        self.steps += 1;
        self.server.now += STEP_TIME;

        let server = &mut self.server;
        match step {
            Step::Commit(write) => {
                self.commits += 1;
                server.commit(self.commits, write);
            }
            Step::Wait => server.now += 3 * 3600,
            Step::Rotate => server.rotate(),
            Step::Purge(kept) => drop(
                server
                    .files
                    .drain(..server.files.len().saturating_sub(kept)),
            ),
            Step::Reset(first_file) => server.reset(first_file),
            Step::BackUp => self.backup = server.clone(),
            Step::Restore => {
                let ids = self.backup.history.iter().map(|commit| commit.id);
                let is_absent = |id: &u32| server.history.iter().all(|commit| commit.id != *id);
                self.restored.extend(ids.filter(is_absent));

                *server = Server {
                    now: server.now,
                    ..self.backup.clone()
                };
                server.restart();
            }
            Step::Crash => server.crash(),
            Step::SwitchGtids => {
                server.has_gtids = !server.has_gtids;
                server.rotate();
            }
            Step::FailOver(replica) => self.fail_over(replica),
            Step::Debezium(stop) => self.run_debezium(stop),
            Step::Run(stores) => return Some(block_on(self.run(stores))),
        }

        if self.is_incident(step) {
            self.has_had_incident = true;
            self.oracle.disturb();
        }
        None
    }

    /// Returns whether the step that was just taken can justify a gap or a duplicate.
    fn is_incident(&self, step: Step) -> bool {
        match step {
            Step::Commit(_) | Step::Wait | Step::Rotate | Step::BackUp => false,
            Step::Purge(_) => self.offset.as_ref().is_some_and(|offset| {
                let mut files = self.server.files.iter();
                offset["outboxd_server_uuid"] != self.server.uuid().to_string()
                    || files.all(|file| offset["file"] != file.name.name())
            }),
            Step::FailOver(Replica {
                lag: 0,
                logged: ALL,
                role: Role::Promoted,
            }) => self.has_had_incident || !self.server.has_gtids,
            _ => true,
        }
    }

    fn fail_over(&mut self, Replica { lag, logged, role }: Replica) {
        self.server.catch_up();
        let former = std::mem::take(&mut self.server);
        let (applied, rest) = former
            .history
            .split_at(former.history.len().saturating_sub(lag));
        let (copied, replicated) = applied.split_at(applied.len().saturating_sub(logged));

        // The step's number keeps the times of these files apart from those of all others.
        let clock = |time| time - CLOCK_ERROR + self.steps;
        let server = &mut self.server;
        server.history = copied.to_vec();
        server.now = clock(copied.last().map_or(SET_UP, |commit| commit.time));
        server.open_file(1);
        for commit in replicated {
            server.now = clock(commit.time);
            server.apply(*commit);
            if (commit.id + self.steps).is_multiple_of(3) {
                server.rotate();
            }
        }

        server.now = former.now;
        server.started = former.now;
        server.has_gtids = former.has_gtids;
        server.id = if role == Role::RebuiltPrimary {
            1
        } else {
            1 + self.steps
        };
        if role == Role::CatchingUp {
            server.backlog = rest.to_vec();
        }
    }

    fn run_debezium(&mut self, stop: Stop) {
        let file = self.server.newest();
        let mut delivered = self.server.history.clone();
        let mut offset =
            json!({"file": file.name.name(), "pos": file.size(), "ts_sec": self.server.now});

        let last = file
            .commits
            .last()
            .filter(|commit| commit.write != Write::Other);
        if let (Stop::InTransaction, Some(commit)) = (stop, last) {
            delivered.pop();
            offset["pos"] = file.last_begin().into();
            offset["ts_sec"] = commit.time.into();
            offset["server_id"] = commit.server_id.into();
            offset["row"] = 1.into();
        }
        if self.server.has_gtids {
            offset["gtids"] = gtids_of(&delivered).to_string().into();
        }
        if stop == Stop::InSnapshot {
            offset["snapshot"] = "INITIAL".into();
            delivered.retain(|commit| commit.write != Write::Event || !self.mode.takes_snapshot());
        }

        self.oracle.settle(delivered.iter().map(|commit| commit.id));
        self.offset = Some(offset);
        self.seen = self.server.history.clone();
    }

    /// Stores the first position, and tells the oracle which events the mode leaves out.
    async fn start_first(&mut self) {
        let log = ServerLog::read(&self.server).await.unwrap();
        let position = log.first_position(self.mode).await.unwrap();
        self.store(&position, false);

        let mut earlier = self.server.history.clone();
        if self.mode == BinlogStart::Oldest {
            let logged = self.server.logged();
            earlier.retain(|commit| logged.iter().all(|other| other.id != commit.id));
        }
        self.oracle.pass(earlier.iter().map(|commit| commit.id));

        if matches!(
            self.mode,
            BinlogStart::Snapshot | BinlogStart::SnapshotWhenNeeded
        ) {
            earlier.retain(|commit| commit.write != Write::Event);
        }
        self.oracle.settle(earlier.iter().map(|commit| commit.id));
    }

    pub(super) fn position(&self) -> BinlogPosition {
        decode_offset(self.offset.as_ref().unwrap(), self.mode).unwrap()
    }

    /// Stores a position in the current server's binlog.
    fn store(&mut self, position: &BinlogPosition, is_same_binlog: bool) {
        self.offset = Some(position.to_offset());
        self.oracle.on_position_found();

        if !is_same_binlog {
            self.seen.clear();
        }
        self.seen.extend(&self.server.history);
    }

    async fn run(&mut self, mut stores: usize) -> Outcome {
        if self.offset.is_none() {
            self.start_first().await;
        }
        let stored = self.position();
        let resumption = connector::check(&self.server, &stored, self.mode).await;
        let gap = resumption.gap.as_ref();
        let start = gap.map_or(&stored, |_| &resumption.position);

        let mut snapshot = Vec::new();
        let after_snapshot = start.after_snapshot();
        if after_snapshot.is_some() {
            let rows = self
                .server
                .history
                .iter()
                .filter(|commit| commit.write == Write::Event);
            snapshot.extend(rows.map(|commit| commit.id));
            // This is the worst time for a replica to catch up.
            self.server.catch_up();
        }

        let after = after_snapshot.as_ref().unwrap_or(start);
        let group = 1 + self.steps as usize % 8;
        let deliveries = connector::follow(&self.server, after, group).await;
        let events = Vec::from_iter(
            deliveries
                .iter()
                .flat_map(|delivery| delivery.events.clone()),
        );
        let missed = self.oracle.judge(&self.server, gap, &snapshot, &events);
        let suspicion = (deliveries.iter()).find_map(|delivery| delivery.suspicion.as_ref());
        let routine = suspicion.filter(|suspicion| suspicion.is_routine);
        let routine = routine.map(|suspicion| suspicion.cause.clone());
        let mut losses = missed.clone();
        losses.retain(|commit| {
            // A restore can bring back events from before a suspicion's period. The manual
            // therefore asks for an audit of all rows after one.
            let is_left_to_operator = suspicion.is_some() && self.restored.contains(&commit.id);
            !(is_left_to_operator || is_covered(commit, gap, suspicion))
                || self.is_recognisable(commit, &resumption)
        });

        if gap.is_some() {
            self.store(start, false);
        }
        if let Some(end) = after_snapshot.filter(|_| stores > 0) {
            self.offset = Some(end.to_offset());
            self.oracle.settle(snapshot);
            stores -= 1;
        }
        for delivery in deliveries.into_iter().take(stores) {
            self.store(&delivery.end, resumption.route == Ok(Route::File));
            self.oracle.pass(delivery.events.clone());
            self.oracle.settle(delivery.events);
        }

        Outcome {
            resumption,
            events,
            missed: missed.iter().map(|commit| commit.id).collect(),
            losses,
            routine,
        }
    }

    /// Returns whether an event is in the binlog, and can be told from those that were read. An
    /// audit is then no excuse, because it cannot find a deleted row.
    fn is_recognisable(&self, commit: &Commit, resumption: &Resumption) -> bool {
        let is_reused = |commit: &Commit| {
            let has_same_gtid = |other: &Commit| other.gtid == commit.gtid && other.id != commit.id;
            commit.gtid.is_some() && self.seen.iter().any(has_same_gtid)
        };
        // If a reset has removed the event's GTID, any reuse can have hidden it.
        let seems_read = match commit.gtid {
            Some(_) => is_reused(commit),
            None => self.server.history.iter().any(is_reused),
        };
        let precedes_position = resumption.remarks.contains(&Remark::Unverified)
            || resumption.gap.is_some() && self.restored.contains(&commit.id);

        let is_logged = (self.server.logged().iter()).any(|logged| logged.id == commit.id);
        is_logged && !seems_read && !precedes_position
    }
}
