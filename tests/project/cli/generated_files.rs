//! Tests of the commands that print or write a file.

use super::{outboxd, run};
use crate::project_dir;

#[test]
fn checked_in_files_match_command_output() {
    for (command, file) in [
        ("alerts", "docker/prometheus/alerts.yml"),
        ("dashboard", "docker/grafana/outboxd.json"),
    ] {
        let checked_in = std::fs::read_to_string(project_dir().join(file)).expect(file);
        let output = run(outboxd().arg(command));
        assert!(
            output.code == 0 && output.stdout == checked_in,
            "{file} differs from the output of `outboxd {command}`"
        );
    }
}

#[test]
fn unusable_directory_for_man_pages_is_reported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let output = run(outboxd().args(["man", "--dir", path]));
    assert!(
        output.code == 1 && output.stderr.contains(path),
        "{output:?}"
    );
}
