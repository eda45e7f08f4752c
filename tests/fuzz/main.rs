//! Runs each fuzz target on its corpus and on a fixed, reproducible set of mutations.
//!
//! `make fuzz` searches for new inputs with libFuzzer.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod mutate;
mod targets;

use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use mutate::Mutator;

/// The number of mutations per target, chosen to take a few seconds.
const MUTATIONS: usize = 20_000;
/// Most inputs take microseconds. A pattern that reaches the backtrack limit takes a second or two.
const HANG_TIMEOUT: Duration = Duration::from_secs(20);

fn corpus(target: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus");
    let mut files: Vec<PathBuf> = std::fs::read_dir(dir.join(target))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    // Directory order differs between machines.
    files.sort();
    let read = |file: PathBuf| {
        let input = std::fs::read(&file).unwrap();
        (file, input)
    };
    files.into_iter().map(read).collect()
}

/// Runs the target, and prints any input on which it panics or hangs.
fn run(name: &str, mutations: usize) {
    let (_, target) = *targets::TARGETS
        .iter()
        .find(|(known, _)| *known == name)
        .unwrap();
    let corpus = corpus(name);
    assert!(!corpus.is_empty(), "{name} has no inputs");
    let mut mutator = Mutator::new(corpus.iter().map(|(_, input)| input.clone()).collect());
    let saved = corpus
        .into_iter()
        .map(|(file, input)| (file.display().to_string(), input));
    let mutated = (1..=mutations).map(|number| {
        let origin = format!("mutation {number} (add it to tests/fuzz/corpus/{name})");
        (origin, mutator.next_input())
    });
    let inputs = saved.chain(mutated);

    // Run the target on another thread, so that this one can detect a hang.
    let (input_tx, input_rx) = sync_channel::<Vec<u8>>(0);
    let (done_tx, done_rx) = sync_channel::<()>(0);
    let runner = std::thread::spawn(move || {
        for input in input_rx {
            target(&input);
            if done_tx.send(()).is_err() {
                return;
            }
        }
    });
    for (origin, input) in inputs {
        input_tx.send(input.clone()).unwrap();
        let failure = match done_rx.recv_timeout(HANG_TIMEOUT) {
            Ok(()) => continue,
            Err(RecvTimeoutError::Timeout) => "hangs on",
            Err(RecvTimeoutError::Disconnected) => "panics on",
        };
        panic!("{name} {failure} {origin}: b\"{}\"", input.escape_ascii());
    }
    drop(input_tx);
    runner.join().unwrap();
}

#[test]
fn binlog() {
    run("binlog", MUTATIONS / 2);
}

#[test]
fn binlog_position() {
    run("binlog_position", MUTATIONS);
}

#[test]
fn binlog_rows() {
    run("binlog_rows", MUTATIONS);
}

#[test]
fn binlog_statement() {
    run("binlog_statement", MUTATIONS);
}

#[test]
fn document() {
    run("document", MUTATIONS);
}

#[test]
fn pgoutput() {
    run("pgoutput", MUTATIONS);
}

#[test]
fn placement() {
    run("placement", MUTATIONS);
}

#[test]
fn properties() {
    run("properties", MUTATIONS);
}

#[test]
fn replication() {
    run("replication", MUTATIONS);
}

/// Uses fewer mutations, because each input compiles several patterns.
#[test]
fn topic() {
    run("topic", MUTATIONS / 10);
}

#[test]
fn mutations_are_reproducible_and_varied() {
    let inputs = |seeds: &[&[u8]]| {
        let mut mutator = Mutator::new(seeds.iter().map(|seed| seed.to_vec()).collect());
        Vec::from_iter((0..100).map(|_| mutator.next_input()))
    };
    let first = inputs(&[b"one", b"another"]);
    assert_eq!(first, inputs(&[b"one", b"another"]));
    let distinct: std::collections::BTreeSet<_> = first.iter().collect();
    assert!(distinct.len() > 80, "{}", distinct.len());
    assert_eq!(inputs(&[b""]).len(), 100, "an empty input can be mutated");
}
