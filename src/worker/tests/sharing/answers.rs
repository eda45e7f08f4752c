//! The answers of replicas that have a status topic.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::deployment::Deployment;
use super::world::Fault;
use crate::model::TargetState;
use crate::ops::{ConnectorReport, Involvement};
use crate::worker::records::Update;

impl Deployment {
    /// Returns the answer about `c0`, which must be the same in every replica.
    fn answer(&self) -> ConnectorReport {
        let mut answers = Vec::from_iter(self.replicas.iter().map(|replica| replica.answer("c0")));
        answers.dedup();
        assert_eq!(answers.len(), 1, "{answers:#?}");
        answers.remove(0)
    }

    /// Returns the index of the replica that has the slot of `c0`.
    fn holder(&self) -> usize {
        let holder = self.world.lock().slots["c0"].holder;
        let mut ids = self.replicas.iter().map(|replica| replica.link.id);
        ids.position(|id| Some(id) == holder).unwrap()
    }

    fn assert_holder_runs(&self) {
        let answer = self.answer();
        assert_eq!(answer.worker_id, self.replicas[self.holder()].worker_id());
        assert_eq!(answer.task.unwrap().state, "RUNNING");
    }

    fn latest_status(&self, key: &str) -> Value {
        let records = self.world.lock().statuses.read(0).records;
        let (_, record) = records.iter().rfind(|(_, it)| it.key == key).unwrap();
        serde_json::from_slice(record.value.as_deref().unwrap_or(b"null")).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_name_the_holder_and_keep_its_topics_after_a_kill() {
    for fault in [None, Some(Fault::DeniedGroup)] {
        let mut deployment = Deployment::start(3, 0).await;
        for _ in 0..3 {
            deployment.add(fault).await;
        }
        deployment.settle().await;
        deployment.assert_holder_runs();
        let topics = deployment.answer().topics;

        let holder = deployment.holder();
        deployment.replicas.remove(holder).kill();
        sleep(Duration::from_secs(16)).await;
        deployment.assert_holder_runs();

        let later = deployment.answer().topics;
        assert!(!topics.is_empty() && topics.iter().all(|topic| later.contains(topic)));
    }
}

#[tokio::test(start_paused = true)]
async fn failure_is_shown_only_while_no_replica_delivers() {
    let mut deployment = Deployment::start(1, 1).await;
    deployment.add(Some(Fault::NoDatabase)).await;
    let written = deployment.world.lock().statuses.end;
    for _ in 0..60 {
        deployment.assert_holder_runs();
        sleep(Duration::from_secs(1)).await;
    }
    assert!(deployment.world.lock().statuses.end - written <= 4);

    deployment.replicas[1].set_fault(Some(Fault::FailsOnTakeover));
    deployment.replicas.remove(0).kill();
    deployment.add(Some(Fault::FailsOnTakeover)).await;
    deployment.settle().await;
    assert_eq!(deployment.answer().task.unwrap().state, "FAILED");
}

#[tokio::test(start_paused = true)]
async fn own_failure_wins_over_the_report_of_a_dead_predecessor() {
    let mut deployment = Deployment::start(1, 1).await;
    deployment.replicas.remove(0).kill();
    deployment.add(Some(Fault::FailsOnTakeover)).await;
    assert_eq!(deployment.answer().task.unwrap().state, "FAILED");
}

#[tokio::test(start_paused = true)]
async fn replicas_with_one_address_keep_each_others_reports() {
    let mut deployment = Deployment::start(1, 0).await;
    deployment.common_host = Some("connect".to_owned());
    for _ in 0..3 {
        deployment.add(None).await;
    }
    deployment.settle().await;

    let written = deployment.world.lock().statuses.end;
    for _ in 0..60 {
        assert_eq!(deployment.answer().involvement, Involvement::Reading);
        sleep(Duration::from_secs(1)).await;
    }
    assert!(deployment.world.lock().statuses.end - written <= 4);
}

#[tokio::test(start_paused = true)]
async fn restarted_replica_ignores_the_reports_of_its_former_process() {
    let mut deployment = Deployment::start(1, 0).await;
    deployment.common_host = Some("connect".to_owned());
    deployment.add(None).await;
    deployment.replicas.remove(0).kill();

    deployment.write("c0", &Update::Target(Some(TargetState::Stopped)));
    deployment.add(None).await;
    assert_eq!(deployment.answer().connector.state, "STOPPED");
}

#[tokio::test(start_paused = true)]
async fn report_ages_from_its_write() {
    let mut deployment = Deployment::start(1, 1).await;
    deployment.replicas.remove(0).kill();
    deployment.settle().await;
    deployment.add(Some(Fault::NoDatabase)).await;
    let worker_id = deployment.replicas[0].worker_id();
    assert_eq!(deployment.answer().worker_id, worker_id);
}

#[tokio::test(start_paused = true)]
async fn idle_replica_does_not_speak_for_a_paused_connector() {
    let deployment = Deployment::start(1, 2).await;
    deployment.settle().await;
    deployment.write("c0", &Update::Target(Some(TargetState::Paused)));
    deployment.settle().await;

    let idle = &deployment.replicas[1 - deployment.holder()];
    let reports = idle.monitor.own_reports();
    assert_eq!(reports["c0"].connector.state, "PAUSED");
    assert_eq!(reports["c0"].involvement, Involvement::Absent);
}

#[tokio::test(start_paused = true)]
async fn statuses_are_written_in_connects_format() {
    let mut deployment = Deployment::start(2, 1).await;
    let worker_id = deployment.replicas[0].worker_id();
    let status =
        |state| json!({"state": state, "trace": null, "worker_id": worker_id, "generation": 0});

    let mut connector = deployment.latest_status("status-connector-c0");
    connector.as_object_mut().unwrap().remove("outboxd");
    assert_eq!(connector, status("RUNNING"));
    assert_eq!(deployment.latest_status("status-task-c0-0"), connector);

    deployment.write("c1", &Update::Config(None));
    deployment.settle().await;
    deployment.replicas.remove(0).stop().await;
    for (key, expected) in [
        ("status-task-c0-0", status("UNASSIGNED")),
        ("status-connector-c1", Value::Null),
        ("status-task-c1-0", Value::Null),
    ] {
        assert_eq!(deployment.latest_status(key), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn denied_status_topic_is_no_problem_and_is_rarely_tried() {
    let mut deployment = Deployment::start(4, 0).await;
    for _ in 0..2 {
        deployment.add(Some(Fault::DeniedStatusTopic)).await;
    }
    deployment.settle().await;

    deployment.assert_balanced();
    assert_eq!(deployment.world.lock().denials, 2);
    for replica in &deployment.replicas {
        assert_eq!(replica.answer("c0").worker_id, replica.worker_id());
    }
}
