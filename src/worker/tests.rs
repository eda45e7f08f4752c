//! Tests of the records and the store, and a model in which the whole worker runs without servers.
//!
//! `replica` runs the real worker against `peers`, which report to `oracle`. `seeds`, `scripts`,
//! `offsets` and `reads` supply the requests and the faults. `sharing` has several replicas compete
//! for the connectors.

mod offsets;
mod oracle;
mod peers;
mod reads;
mod replica;
mod scripts;
mod seeds;
mod sharing;
mod topic;
mod view;

use super::plan::{MAX_CONNECTORS, count_shares};
use super::records::Update;
use super::store::ConfigStore;
use crate::model::{Cause, SubmittedConfig, TargetState};
use peers::load_worker;
use topic::{Topic, record};

fn topic_with(records: &[(&str, &str)]) -> Topic {
    let mut topic = Topic::default();
    topic.append(records.iter().map(|(key, value)| record(key, value)));
    topic
}

fn read(records: &[(&str, &str)]) -> ConfigStore {
    let mut store = ConfigStore::new(load_worker().settings.topic);
    store.accept(&topic_with(records).read(0)).unwrap();
    store
}

const CONFIG: &str = r#"{"properties":{"a":"1"}}"#;
const STOPPED: &str = r#"{"state":"PAUSED","state.v2":"STOPPED"}"#;

#[test]
fn updates_are_written_in_connects_format() {
    let config = SubmittedConfig::from([("a".to_owned(), "1".to_owned())]);
    for (update, key, value) in [
        (Update::Config(Some(config)), "connector-x", CONFIG),
        (Update::Config(None), "connector-x", ""),
        (
            Update::Target(Some(TargetState::Stopped)),
            "target-state-x",
            STOPPED,
        ),
        (Update::Target(None), "target-state-x", ""),
        (
            Update::Restart { only_failed: true },
            "restart-connector-x",
            r#"{"include-tasks":true,"only-failed":true}"#,
        ),
    ] {
        let expected = record(key, value);
        assert_eq!(update.encode("x"), expected);
        assert_eq!(Update::decode(&expected), Ok(Some(("x", update))));
    }
}

#[test]
fn target_state_applies_in_either_order() {
    let (config, state) = (("connector-x", CONFIG), ("target-state-x", STOPPED));
    let (deletion, no_state) = (("connector-x", ""), ("target-state-x", ""));
    let cases: [(&[(&str, &str)], _); 6] = [
        (&[state, config], TargetState::Stopped),
        (&[config, state, config], TargetState::Stopped),
        (
            &[config, ("target-state-x", r#"{"state":"PAUSED"}"#)],
            TargetState::Paused,
        ),
        (&[config, state, no_state], TargetState::Started),
        (
            &[state, config, deletion, no_state, config],
            TargetState::Started,
        ),
        // A replica that reads the compacted topic must come to the same result.
        (&[state, config, deletion, config], TargetState::Stopped),
    ];
    for (records, expected) in cases {
        let store = read(records);
        assert_eq!(store.connectors()["x"].target, expected, "{records:?}");
    }
}

#[test]
fn foreign_and_malformed_records_change_nothing() {
    let store = read(&[
        ("session-key", r#"{"key":"AA=="}"#),
        (
            "connector-x",
            r#"{"schema":null,"payload":{"properties":{"a":"1","b":null}}}"#,
        ),
        ("task-x-0", r#"{"properties":{"a":"2"}}"#),
        ("commit-x", r#"{"tasks":1}"#),
        ("connector-x", "{"),
        ("connector-y", r#"{"properties":[]}"#),
        ("target-state-x", r#"{"state":"GONE"}"#),
    ]);
    assert_eq!(Vec::from_iter(store.connectors().keys()), ["x"]);
    let stored = &store.connectors()["x"];
    assert_eq!(stored.config, [("a".to_owned(), "1".to_owned())].into());
    assert_eq!((stored.version, stored.target), (1, TargetState::Started));
}

#[test]
fn recreated_topic_stays_a_problem_when_it_has_grown() {
    let mut store = read(&[("connector-x", CONFIG)]);
    let others = [("connector-y", CONFIG), ("connector-z", CONFIG)];

    for length in 0..=others.len() {
        let tail = topic_with(&others[..length]).read(store.next_read());
        let cause = store.accept(&tail).map_err(|problem| problem.cause);
        assert_eq!(cause, Err(Cause::DestinationUnavailable), "{length}");
        assert_eq!(Vec::from_iter(store.connectors().keys()), ["x"]);
    }
}

#[test]
fn shares_stay_within_the_budget() {
    for count in 1..=MAX_CONNECTORS {
        assert!(count_shares(count) >= count);
    }
}
