//! Tests which commands use `./connector.properties` when nothing else is configured.

use std::path::Path;

use super::{Output, outboxd, run};

const NOTICE: &str = "using ./connector.properties";

/// Creates a directory with an invalid file, so that no command connects to anything.
fn create_project() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("connector.properties"), "name=local\n").unwrap();
    dir
}

fn run_in(dir: &Path, arguments: &str) -> Output {
    let mut command = outboxd();
    command.current_dir(dir).env_clear();
    run(command.args(arguments.split(' ')))
}

#[test]
fn commands_that_only_read_use_the_file_and_say_so() {
    let project = create_project();
    for arguments in [
        "adopt",
        "audit --all",
        "check",
        "dead list",
        "explain",
        "find 1",
        "gaps list",
        "peek",
        "replay --all",
        "report",
        "runbook behind",
        "setup",
        "status",
    ] {
        let output = run_in(project.path(), arguments);
        let notices = output.stderr.matches(NOTICE).count();
        assert_eq!(notices, 1, "{arguments}: {output:?}");
        assert!(!output.stdout.contains(NOTICE), "{arguments}: {output:?}");
    }
}

#[test]
fn commands_that_change_something_only_name_the_file() {
    let project = create_project();
    for arguments in [
        "run",
        "audit --all --send",
        "audit --all --apply",
        "dead discard --all --reason test",
        "dead retry --all",
        "gaps close --gap 1 --reason test",
        "replay --all --apply",
        "setup --apply",
        "skip --id 1 --reason test",
    ] {
        let output = run_in(project.path(), arguments);
        let is_named = output.stderr.contains("pass connector.properties as FILE");
        assert!(output.code == 2 && is_named, "{arguments}: {output:?}");
    }
}

#[test]
fn any_other_configuration_takes_precedence() {
    let project = create_project();
    std::fs::write(project.path().join("other.properties"), "name=other\n").unwrap();
    std::fs::write(
        project.path().join("variables"),
        "OUTBOXD_CONFIG=other.properties\n",
    )
    .unwrap();

    for arguments in [
        "explain other.properties",
        "explain --env-file variables",
        "explain --worker other.properties",
    ] {
        let output = run_in(project.path(), arguments);
        assert!(!output.stderr.contains(NOTICE), "{arguments}: {output:?}");
    }
}
