//! The release archive is self-contained, and following its README delivers an event.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::runbook::create_bin_dir;
use crate::support::services::{Services, dev_script_path, scratch_dir};

/// Runs a command, asserts that it succeeds, and returns its stdout.
#[track_caller]
fn run(command: &mut Command) -> String {
    let output = command.output().expect("the command starts");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {stdout}{stderr}");
    stdout
}

/// Builds the contents of a release archive around the binary under test and returns the directory.
fn build_release_directory() -> PathBuf {
    let directory = scratch_dir("release").join("outboxd");
    let mut package = Command::new(dev_script_path("release/package"));
    run(package
        .args(["folder", env!("CARGO_BIN_EXE_outboxd")])
        .arg(&directory));
    // Use a placeholder SBOM, because `dev/release/build` takes a minute to generate the real one.
    std::fs::write(directory.join("outboxd.cdx.json"), "{}").expect("the SBOM is written");
    directory
}

fn collect_markdown_files(directory: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).expect("a readable directory") {
        let path = entry.expect("a directory entry").path();
        if path.is_dir() {
            collect_markdown_files(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            files.push(path);
        }
    }
}

#[test]
fn links_resolve_and_debian_package_has_same_files() {
    let directory = build_release_directory();
    let mut files = Vec::new();
    collect_markdown_files(&directory, &mut files);
    assert!(files.len() > 30, "{files:?}");
    for page in files {
        let text = std::fs::read_to_string(&page).expect("a readable page");
        let links = text.split("](").skip(1);
        for link in links.filter_map(|rest| rest.split(')').next()) {
            let file = link.split('#').next().unwrap_or_default();
            let is_relative = !link.contains("://") && !file.is_empty();
            let target = page.parent().expect("a parent directory").join(file);
            assert!(
                !is_relative || target.exists(),
                "{}: {link}",
                page.display()
            );
        }
    }
    let file = directory.with_extension("deb");
    let mut package = Command::new(dev_script_path("release/package"));
    package.arg("deb").arg(&directory).arg("x86_64").arg(&file);
    run(package.arg("-Znone"));
    let listing = run(Command::new("dpkg-deb").arg("--contents").arg(&file));
    for part in [
        "./usr/bin/outboxd",
        "./usr/lib/systemd/system/outboxd.service",
        "./etc/default/outboxd",
        "./usr/share/doc/outboxd/docs/runbooks/slot-lost.md",
        "./usr/share/doc/outboxd/docs/sources/postgresql.md",
        "./usr/share/doc/outboxd/sql/outbox.sql",
        "./usr/share/doc/outboxd/docker/prometheus/alerts.yml",
        "./usr/share/doc/outboxd/docker/helm/outboxd/files/alerts.yml",
        "./usr/share/man/man1/outboxd.1.gz",
        "./usr/share/man/man1/outboxd-run.1.gz",
        "./usr/share/bash-completion/completions/outboxd",
        "./usr/share/zsh/vendor-completions/_outboxd",
        "./usr/share/fish/vendor_completions.d/outboxd.fish",
    ] {
        assert!(listing.contains(&format!(" {part}\n")), "{part}: {listing}");
    }
}

#[test]
fn cross_compiled_archive_gets_man_pages_from_native_binary() {
    let directory = scratch_dir("release");
    // Like a binary for another architecture, this file cannot run here.
    let foreign = directory.join("foreign");
    std::fs::write(&foreign, "arm64").expect("the file is written");
    let mut package = Command::new(dev_script_path("release/package"));
    package.arg("folder").arg(&foreign).arg(&directory);
    run(package.arg(env!("CARGO_BIN_EXE_outboxd")));
    let read = |file| std::fs::read_to_string(directory.join(file)).expect(file);
    assert_eq!(read("outboxd"), "arm64");
    assert!(read("share/man/man1/outboxd.1").contains(".TH OUTBOXD 1"));
    assert!(read("share/zsh/site-functions/_outboxd").starts_with("#compdef outboxd"));
}

#[tokio::test(flavor = "multi_thread")]
async fn following_archive_readme_delivers_an_event() {
    let database = TestDatabase::empty(Services::shared()).await;
    let directory = build_release_directory();
    let readme = std::fs::read_to_string(directory.join("README.md")).expect("the README");
    let (port, name) = (database.services.pg_port, &database.name);
    // Only the addresses are changed.
    let readme = readme
        .replace(
            "localhost:5432/postgres",
            &format!("localhost:{port}/{name}"),
        )
        .replace("localhost:9092", &database.services.kafka)
        .replace("postgres.claim.events", &format!("{name}.claim.events"));
    let blocks = readme.split("```sh\n").skip(1);
    let blocks: Vec<&str> = blocks.filter_map(|rest| rest.split("```").next()).collect();
    let [init, set_up, start, write, read] = blocks.as_slice() else {
        panic!("{blocks:?}");
    };
    let start = start.trim();
    let script = format!("{init}{set_up}{start} &\ntrap 'kill $!; wait' EXIT\n{write}{read}");
    let path = std::env::var("PATH").expect("PATH");
    let path = format!(
        "{}:{path}",
        create_bin_dir(&scratch_dir("programs")).display()
    );
    let mut shell = Command::new("bash");
    shell.args(["-euo", "pipefail", "-c", &script]);
    shell.current_dir(&directory).env("PATH", path);
    let stdout = run(shell.env("OUTBOXD_HTTP_PORT", "0"));
    for part in [
        "eventType:ClaimSubmitted",
        "CLM-1",
        r#"{"amount": 1250.50}"#,
    ] {
        assert!(stdout.contains(part), "{part}: {stdout}");
    }
}
