//! Checks that the tests referenced in `tests/COVERAGE.md` exist.

use std::collections::BTreeSet;
use std::path::Path;

const COVERAGE: &str = include_str!("../COVERAGE.md");
const FAULTS: &str = include_str!("../../src/simulation/fault.rs");

fn assert_tests_exist(row: &str, tests: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for name in tests.split('`').filter(|part| part.contains(".rs")) {
        let (file, test) = name.split_once("::").expect("expected file::function");
        let content = std::fs::read_to_string(root.join(file))
            .unwrap_or_else(|error| panic!("{row} references {file}: {error}"));
        let exists = content.contains(&format!("fn {test}("));
        assert!(exists, "{row} references {name}, which does not exist");
    }
}

#[test]
fn every_simulated_fault_has_a_test_on_real_servers() {
    let (_, table) = COVERAGE.split_once("## Simulated faults").unwrap();
    let (_, faults) = FAULTS.split_once("\nfaults! {").unwrap();
    let entries = faults.lines().filter(|line| !line.contains("//"));
    for (fault, _) in entries.filter_map(|line| line.trim().split_once(": ")) {
        let row = table.lines().find(|it| it.contains(&format!("`{fault}`")));
        let row = row.unwrap_or_else(|| panic!("COVERAGE.md has no row for {fault}"));
        assert!(row.contains("`tests/it/"), "{fault} has no test");
        assert_tests_exist(fault, row);
    }
}

#[test]
fn every_coverage_row_has_existing_test_or_reason() {
    let mut numbers = BTreeSet::new();
    for line in COVERAGE.lines().filter(|line| line.starts_with("| BR-")) {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        let [number, _, _, tests] = cells[..] else {
            panic!("expected four cells: {line}")
        };
        assert!(numbers.insert(number), "{number} is listed twice");
        assert!(
            !tests.is_empty(),
            "{number} has neither a test nor a reason"
        );
        assert_tests_exist(number, tests);
    }
    assert!(!numbers.is_empty(), "no BR rows found in COVERAGE.md");
}
