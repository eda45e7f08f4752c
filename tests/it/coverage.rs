//! Checks that the tests referenced in `tests/COVERAGE.md` exist.

use std::collections::BTreeSet;
use std::path::Path;

const COVERAGE: &str = include_str!("../COVERAGE.md");

#[test]
fn every_coverage_row_has_existing_test_or_reason() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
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
        for name in tests.split('`').filter(|part| part.contains(".rs")) {
            let (file, test) = name.split_once("::").expect("expected file::function");
            let content = std::fs::read_to_string(root.join(file))
                .unwrap_or_else(|error| panic!("{number} references {file}: {error}"));
            let exists = content.contains(&format!("fn {test}("));
            assert!(exists, "{number} references {name}, which does not exist");
        }
    }
    assert!(!numbers.is_empty(), "no BR rows found in COVERAGE.md");
}
