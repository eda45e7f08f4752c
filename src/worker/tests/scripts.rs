//! Cases that the random seeds leave out. The oracle judges these too, unless a test says why not.

use std::time::Duration;

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::peers::{Cluster, Fault, LATENCY, Peers};
use super::replica::Replica;
use super::view::{FILE, config};
use crate::model::TargetState;
use crate::ops::{ChangeOutcome, ConnectorChange, ConnectorInfo, Refusal, Server};
use crate::worker::plan::MAX_CONNECTORS;
use crate::worker::records::Update;

const ABANDONED_WAL: &str = "outboxd_abandoned_slot_retained_wal_bytes";
/// Longer than the worker's intervals between retries and between queries of a slot.
const INTERVAL: Duration = Duration::from_secs(35);

/// Starts a replica, and registers connectors that are named after their slots.
pub(super) async fn start_with(names: &[&str]) -> Replica {
    let replica = Replica::start(Peers::new("replica", &Cluster::new()));
    for name in names {
        assert_eq!(replica.put(name, name).await, Ok(ChangeOutcome::Created));
    }
    replica
}

impl Replica {
    pub(super) async fn request(
        &self,
        name: &str,
        change: ConnectorChange,
    ) -> Result<ChangeOutcome, Refusal> {
        let answer = self.send(name, change).await.unwrap();
        sleep(LATENCY).await;
        answer
    }

    pub(super) async fn put(&self, name: &str, slot: &str) -> Result<ChangeOutcome, Refusal> {
        let change = ConnectorChange::Replace(config(name, slot));
        self.request(name, change).await
    }

    /// Stores an update as Kafka Connect or another replica would.
    fn write(&self, name: &str, update: &Update) {
        self.peers.cluster.lock().append(&[update.encode(name)]);
    }

    pub(super) fn store(&self, name: &str) {
        self.write(name, &Update::Config(Some(config(name, name))));
    }

    async fn wait_with(&self, fault: Option<Fault>) {
        self.set_fault(fault);
        sleep(INTERVAL).await;
    }

    fn count_starts(&self, name: &str) -> usize {
        let starts = self.peers.starts.lock();
        starts.iter().filter(|started| *started == name).count()
    }

    /// Returns a metric of connector `a`.
    fn metric(&self, metric: &str) -> Option<String> {
        let text = self.peers.monitor.metrics();
        let prefix = format!("{metric}{{connector=\"a\"");
        let line = text.lines().find(|line| line.starts_with(&prefix))?;
        line.rsplit(' ').next().map(str::to_owned)
    }

    pub(super) async fn finish(mut self) {
        self.stop().await;
        self.peers.cluster.lock().assert_no_violation("the script");
    }
}

#[tokio::test(start_paused = true)]
async fn fifth_connector_changes_the_shares_without_a_restart() {
    let replica = start_with(&["a", "b", "c"]).await;
    let share = || replica.peers.oracle.lock().runs["a"].memory() >> 20;
    assert_eq!(share(), 18);

    replica.put("d", "d").await.unwrap();
    assert_eq!(share(), 9);
    let limit = replica.metric("outboxd_in_flight_bytes_limit");
    assert_eq!(limit, Some((8 << 20).to_string()));

    replica.request("b", ConnectorChange::Delete).await.unwrap();
    replica.wait_with(None).await;
    assert_eq!(share(), 18);

    for name in ["a", "d", FILE] {
        assert_eq!(replica.count_starts(name), 1);
    }
    replica.finish().await;
}

/// The relay continues from the old slot's position, and the worker reports that slot's WAL.
#[tokio::test(start_paused = true)]
async fn former_slot_of_an_updated_connector_is_reported() {
    let replica = start_with(&["a"]).await;
    assert_eq!(replica.put("a", "new").await, Ok(ChangeOutcome::Changed));

    assert_eq!(replica.count_starts("a"), 2);
    assert_eq!(replica.metric(ABANDONED_WAL).unwrap(), "500");
    assert!(replica.peers.monitor.ready().ok);
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn deleted_connectors_slot_is_reported_until_used_or_dropped() {
    let replica = start_with(&["a", "b"]).await;
    replica.request("a", ConnectorChange::Delete).await.unwrap();
    replica.request("b", ConnectorChange::Delete).await.unwrap();
    replica.wait_with(Some(Fault::DatabaseStarting)).await;
    assert_eq!(replica.metric(ABANDONED_WAL).unwrap(), "NaN");
    replica.wait_with(None).await;
    assert_eq!(replica.metric(ABANDONED_WAL).unwrap(), "500");

    replica.put("a", "a").await.unwrap();
    assert_eq!(replica.metric(ABANDONED_WAL), None);

    replica.request("a", ConnectorChange::Delete).await.unwrap();
    replica.wait_with(Some(Fault::DroppedSlot)).await;
    assert_eq!(replica.metric(ABANDONED_WAL), None);
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn abandoned_slot_is_forgotten_only_if_its_reader_stays() {
    let replica = start_with(&["a"]).await;
    replica.set_fault(Some(Fault::ActiveSlot));
    replica.request("a", ConnectorChange::Delete).await.unwrap();
    assert!(replica.metric(ABANDONED_WAL).is_some());

    sleep(INTERVAL).await;
    assert_eq!(replica.metric(ABANDONED_WAL), None);
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn update_and_stop_withdraw_connects_tasks() {
    let replica = start_with(&["a"]).await;
    replica.put("a", "new").await.unwrap();
    let stop = ConnectorChange::SetTarget(TargetState::Stopped);
    replica.request("a", stop).await.unwrap();

    let records = replica.peers.cluster.lock().topic.read(1).records;
    let keys = Vec::from_iter(records.into_iter().map(|(_, record)| record.key));
    assert_eq!(
        keys,
        ["commit-a", "connector-a", "commit-a", "target-state-a"]
    );
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn connectors_are_not_listed_before_the_topic_is_read() {
    let replica = start_with(&[]).await;
    let server = Server::listen("127.0.0.1", 0, false).await.unwrap();
    let address = server.address().unwrap();
    tokio::spawn(server.serve(replica.peers.monitor.clone()));

    for (fault, code) in [(Some(Fault::Unreadable), "503"), (None, "200")] {
        replica.wait_with(fault).await;
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET /connectors HTTP/1.0\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();

        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert_eq!(response.split(' ').nth(1), Some(code));
    }
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn stopped_connectors_slot_is_watched() {
    let replica = start_with(&["a"]).await;
    let stop = ConnectorChange::SetTarget(TargetState::Stopped);
    replica.request("a", stop).await.unwrap();
    assert_eq!(replica.metric("outboxd_slot_missing").unwrap(), "0");
    assert_eq!(replica.metric("outboxd_paused").unwrap(), "1");

    replica.wait_with(Some(Fault::DroppedSlot)).await;
    assert_eq!(replica.metric("outboxd_slot_missing").unwrap(), "1");
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn held_connectors_slot_is_watched_unless_connect_is_active() {
    let replica = start_with(&[]).await;
    let retained = || replica.metric("outboxd_slot_retained_wal_bytes");
    replica.wait_with(Some(Fault::ConnectWorker)).await;
    replica.store("a");
    sleep(INTERVAL).await;
    assert_ne!(retained().as_deref(), Some("500"));

    replica.wait_with(Some(Fault::UnknownGroup)).await;
    assert_eq!(retained().as_deref(), Some("500"));
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn repeated_registration_restarts_only_a_failed_connector() {
    let replica = start_with(&["a"]).await;
    replica.put("a", "a").await.unwrap();
    assert_eq!(replica.count_starts("a"), 1);

    replica.fail("a");
    replica.put("a", "a").await.unwrap();
    assert_eq!(replica.count_starts("a"), 2);
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn patch_never_overwrites_a_change_that_it_has_seen() {
    let replica = start_with(&["a"]).await;
    for calls in 0..8 {
        let patch = [("topic.prefix".to_owned(), Some(format!("p{calls}")))];
        let answer = replica.send("a", ConnectorChange::Patch(patch.into()));
        sleep(LATENCY * calls + LATENCY / 2).await;

        let other = config("a", &format!("s{calls}"));
        replica.write("a", &Update::Config(Some(other)));
        assert!(matches!(
            answer.await.unwrap(),
            Ok(_) | Err(Refusal::Overtaken)
        ));
        sleep(Duration::from_secs(3)).await;
    }
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn creation_is_overtaken_during_its_validation() {
    let replica = start_with(&[]).await;
    replica.set_fault(Some(Fault::SlowLogin));
    let answer = replica.send("a", ConnectorChange::Create(config("a", "new"), None));
    sleep(Duration::from_secs(1)).await;

    replica.store("a");
    assert_eq!(answer.await.unwrap(), Err(Refusal::Overtaken));
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn change_succeeds_only_once_it_is_read_back() {
    let replica = start_with(&["a"]).await;
    replica.set_fault(Some(Fault::StaleRead));
    let answer = replica.request("a", ConnectorChange::Delete).await;
    assert!(matches!(answer, Err(Refusal::Unavailable(_))));
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn new_connector_does_not_inherit_a_leftover_target_state() {
    let replica = start_with(&[]).await;
    replica.write("a", &Update::Target(Some(TargetState::Stopped)));
    replica.put("a", "a").await.unwrap();
    assert_eq!(replica.count_starts("a"), 1);
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn stopped_connector_gives_up_its_slot() {
    let replica = start_with(&["a"]).await;
    let set_target = |target| replica.request("a", ConnectorChange::SetTarget(target));
    set_target(TargetState::Stopped).await.unwrap();
    replica.put("b", "a").await.unwrap();

    for target in [TargetState::Started, TargetState::Paused] {
        assert!(matches!(set_target(target).await, Err(Refusal::Invalid(_))));

        let create = ConnectorChange::Create(config("c", "a"), Some(target));
        let answer = replica.request("c", create).await;
        assert!(matches!(answer, Err(Refusal::Invalid(_))));
    }

    // The older connector has precedence, even while it cannot start.
    replica.write("a", &Update::Target(Some(TargetState::Started)));
    replica.wait_with(Some(Fault::ConnectWorker)).await;
    assert!(!replica.peers.oracle.lock().runs.contains_key("b"));
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn nothing_starts_or_resumes_beside_a_connect_worker() {
    let replica = start_with(&[]).await;
    let create = ConnectorChange::Create(config("a", "a"), Some(TargetState::Paused));
    replica.request("a", create).await.unwrap();

    replica.write("a", &Update::Target(Some(TargetState::Started)));
    replica.store("b");
    replica.wait_with(Some(Fault::ConnectWorker)).await;
    let health = json!(replica.peers.monitor.ready());
    assert_eq!(health["connectors"][2]["cause"], "standby");

    replica.wait_with(None).await;
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn obstacle_is_reported_while_it_lasts() {
    let replica = start_with(&["a"]).await;
    for (fault, cause) in [
        (Some(Fault::ConnectWorker), Some("source_in_use")),
        (Some(Fault::UnknownGroup), Some("broker_unavailable")),
        (
            Some(Fault::ReportedMissing),
            Some("destination_unavailable"),
        ),
        (Some(Fault::Unreadable), Some("broker_unavailable")),
        (None, None),
    ] {
        replica.wait_with(fault).await;
        let overview = json!(replica.peers.monitor.overview());
        assert_eq!(overview["worker"]["cause"].as_str(), cause, "{fault:?}");
    }
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn validation_finds_a_conflict_and_stores_nothing() {
    let replica = start_with(&["a", "b"]).await;
    let validate = |slot| replica.registrar.validate("c", config("c", slot));
    assert!(matches!(validate("b").await, Err(Refusal::Invalid(_))));
    assert_eq!(validate("c").await, Ok(()));
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn shutdown_during_a_request_waits_for_every_connector() {
    for calls in 0..10 {
        let replica = start_with(&["a"]).await;
        let answer = replica.send("b", ConnectorChange::Replace(config("b", "b")));
        sleep(LATENCY * calls).await;

        replica.finish().await;
        assert!(answer.is_finished());
    }
}

// The oracle does not allow for the remaining cases, so it does not judge them.

#[tokio::test(start_paused = true)]
async fn registration_waits_for_the_database_only_after_the_start() {
    let replica = start_with(&[]).await;
    replica.set_fault(Some(Fault::DatabaseStarting));
    let answer = replica.send("a", ConnectorChange::Replace(config("a", "a")));
    sleep(Duration::from_secs(15)).await;
    replica.set_fault(None);
    assert_eq!(answer.await.unwrap(), Ok(ChangeOutcome::Created));

    replica.wait_with(Some(Fault::DatabaseStarting)).await;
    let answer = tokio::time::timeout(INTERVAL, replica.put("b", "b")).await;
    assert!(matches!(answer, Ok(Err(Refusal::Invalid(_)))));
}

#[tokio::test(start_paused = true)]
async fn connector_that_cannot_be_loaded_fails_and_is_tried_again() {
    let replica = start_with(&[]).await;
    replica.store("a");
    replica.wait_with(Some(Fault::FailedLoad)).await;
    let health = json!(replica.peers.monitor.ready());
    assert_eq!(health["connectors"][1]["state"], "failed");

    replica.wait_with(None).await;
    assert_eq!(replica.count_starts("a"), 1);
}

#[tokio::test(start_paused = true)]
async fn invalid_file_keeps_its_name_from_a_stored_connector() {
    let peers = Peers::new("replica", &Cluster::new());
    peers.monitor.connector(ConnectorInfo::named("a"));
    let replica = Replica::start(peers);

    replica.store("a");
    sleep(INTERVAL).await;
    assert_eq!(replica.count_starts("a"), 0);
}

#[tokio::test(start_paused = true)]
async fn fatal_error_stops_the_others_and_ends_the_worker() {
    let replica = start_with(&["a"]).await;
    replica.store("b");
    replica.wait_with(Some(Fault::FatalError)).await;

    assert!(replica.task.is_finished());
    assert!(replica.task.await.unwrap().is_err());
    assert!(replica.peers.oracle.lock().runs.is_empty());
}

#[tokio::test(start_paused = true)]
async fn connectors_past_the_limit_are_refused_and_do_not_run() {
    let replica = start_with(&[]).await;
    for number in 1..=MAX_CONNECTORS {
        replica.store(&format!("c{number}"));
    }

    let create = ConnectorChange::Create(config("a", "a"), Some(TargetState::Stopped));
    let answer = replica.request("a", create).await;
    assert!(matches!(answer, Err(Refusal::Invalid(_))));
    assert_eq!(replica.peers.oracle.lock().runs.len(), MAX_CONNECTORS);
}
