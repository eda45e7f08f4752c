//! Every file that the binary is built from reaches the builds that do not use a full checkout.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::read_sources;

/// The directory whose pages `build.rs` embeds.
const RUNBOOKS: &str = "docs/runbooks";

fn project_root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).canonicalize();
    root.expect("resolve the project's directory")
}

/// Returns the source files and the files that they embed, relative to the project's root.
fn build_inputs() -> BTreeSet<PathBuf> {
    let root = project_root();
    let mut files = vec![root.join("build.rs"), root.join("Cargo.lock")];
    let runbooks = std::fs::read_dir(root.join(RUNBOOKS)).expect("list the runbooks");
    files.extend(runbooks.map(|entry| entry.expect("read a directory entry").path()));
    for (file, text) in read_sources() {
        let file = root.join("src").join(file);
        for call in ["include_str!(", "include_bytes!(", "include!("] {
            let arguments = text.split(call).skip(1);
            let literals = arguments.filter_map(|rest| rest.trim_start().strip_prefix('"'));
            let paths = literals.filter_map(|rest| rest.split('"').next());
            files.extend(paths.map(|path| file.with_file_name(path)));
        }
        files.push(file);
    }
    let relative = |file: &PathBuf| {
        let file = file.canonicalize().expect("an embedded file should exist");
        let file = file.strip_prefix(&root).expect("a file of the project");
        file.to_owned()
    };
    let files: BTreeSet<PathBuf> = files.iter().map(relative).collect();
    assert!(files.contains(Path::new("sql/outbox.sql")), "{files:?}");
    files
}

#[test]
fn crate_archive_includes_all_embedded_files() {
    let output = Command::new(env!("CARGO"))
        .args(["package", "--list", "--allow-dirty", "--offline"])
        .current_dir(project_root())
        .output()
        .expect("run cargo");
    assert!(output.status.success(), "{output:?}");
    let listing = String::from_utf8_lossy(&output.stdout);
    let packaged: BTreeSet<PathBuf> = listing.lines().map(PathBuf::from).collect();
    let inputs = build_inputs();
    let missing: Vec<_> = inputs.difference(&packaged).collect();
    assert!(missing.is_empty(), "Cargo.toml excludes {missing:?}");
}

#[test]
fn docker_build_includes_all_embedded_files() {
    let read = |file: &str| std::fs::read_to_string(project_root().join(file)).expect(file);
    let (dockerfile, dockerignore) = (read("docker/Dockerfile"), read(".dockerignore"));
    let copies = dockerfile.lines().filter_map(|l| l.strip_prefix("COPY "));
    let sources = copies.filter_map(|arguments| Some(arguments.rsplit_once(' ')?.0));
    let copied: Vec<&str> = sources.flat_map(|paths| paths.split(' ')).collect();
    let exceptions = dockerignore.lines().filter_map(|l| l.strip_prefix('!'));
    let in_context: Vec<&str> = exceptions.collect();
    for file in build_inputs() {
        let is_in = |paths: &[&str]| paths.iter().any(|path| file.starts_with(path));
        assert!(is_in(&copied), "the Dockerfile does not copy {file:?}");
        assert!(is_in(&in_context), ".dockerignore excludes {file:?}");
    }
}
