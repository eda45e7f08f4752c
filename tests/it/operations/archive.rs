//! What a release's archive has is enough, and its own README leads to an event.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::runbook::programs;
use crate::support::services::{Services, dev_path, scratch};

/// Runs a program to its end, which has to be a good one; what it prints.
#[track_caller]
fn run(command: &mut Command) -> String {
    let output = command.output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {said}{errors}");
    said
}

/// What an archive is made of, with this build as its program.
fn unpacked() -> PathBuf {
    let folder = scratch("release").join("outboxd");
    let mut package = Command::new(dev_path("package"));
    run(package
        .args(["folder", env!("CARGO_BIN_EXE_outboxd")])
        .arg(&folder));
    // `dev/release` makes it, in a minute.
    std::fs::write(folder.join("outboxd.cdx.json"), "{}").expect("write it");
    folder
}

fn pages(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            pages(&path, found);
        } else if path.extension().is_some_and(|it| it == "md") {
            found.push(path);
        }
    }
}

#[test]
fn every_link_leads_somewhere_and_a_debian_package_has_the_same() {
    let folder = unpacked();
    let mut found = Vec::new();
    pages(&folder, &mut found);
    assert!(found.len() > 30, "{found:?}");
    for page in found {
        let text = std::fs::read_to_string(&page).expect("a page");
        let links = text.split("](").skip(1);
        for link in links.filter_map(|rest| rest.split(')').next()) {
            let file = link.split('#').next().unwrap_or_default();
            let is_here = !link.contains("://") && !file.is_empty();
            let there = page.parent().expect("a folder").join(file);
            assert!(!is_here || there.exists(), "{}: {link}", page.display());
        }
    }
    let file = folder.with_extension("deb");
    let mut package = Command::new(dev_path("package"));
    package.arg("deb").arg(&folder).arg("x86_64").arg(&file);
    run(package.arg("-Znone"));
    let listed = run(Command::new("dpkg-deb").arg("--contents").arg(&file));
    for part in [
        "./usr/bin/outboxd",
        "./usr/lib/systemd/system/outboxd.service",
        "./etc/default/outboxd",
        "./usr/share/doc/outboxd/docs/runbooks/slot-lost.md",
        "./usr/share/doc/outboxd/sql/outbox.sql",
        "./usr/share/doc/outboxd/docker/prometheus/alerts.yml",
    ] {
        assert!(listed.contains(&format!(" {part}\n")), "{part}: {listed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn its_readme_leads_from_a_database_to_an_event() {
    let database = TestDatabase::empty(Services::shared()).await;
    let folder = unpacked();
    let readme = std::fs::read_to_string(folder.join("README.md")).expect("the README");
    let (port, name) = (database.services.pg_port, &database.name);
    // Nothing but the addresses is another.
    let readme = readme
        .replace(
            "localhost:5432/postgres",
            &format!("localhost:{port}/{name}"),
        )
        .replace("localhost:9092", &database.services.kafka)
        .replace("postgres.claim.events", &format!("{name}.claim.events"));
    let blocks = readme.split("```sh\n").skip(1);
    let blocks: Vec<&str> = blocks.filter_map(|rest| rest.split("```").next()).collect();
    let [begin, set_up, start, write, read] = blocks.as_slice() else {
        panic!("{blocks:?}");
    };
    let start = start.trim();
    let script = format!("{begin}{set_up}{start} &\ntrap 'kill $!; wait' EXIT\n{write}{read}");
    let path = std::env::var("PATH").expect("PATH");
    let path = format!("{}:{path}", programs(&scratch("programs")).display());
    let mut shell = Command::new("bash");
    shell.args(["-euo", "pipefail", "-c", &script]);
    shell.current_dir(&folder).env("PATH", path);
    let said = run(shell.env("OUTBOXD_HTTP_PORT", "0"));
    for part in [
        "eventType:ClaimSubmitted",
        "CLM-1",
        r#"{"amount": 1250.50}"#,
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
}
