//! Build script that embeds the commit hash and the runbooks, and adapts the build to its target.

#![allow(
    clippy::print_stdout,
    reason = "Cargo reads build instructions from stdout"
)]

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

fn main() {
    let root = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("set by Cargo"));
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("set by Cargo"));
    println!("cargo::rerun-if-changed=build.rs");
    embed_runbooks(&root, &out);
    detect_openssl_providers();
    link_test_builds_at_a_fixed_address();
    println!("cargo::rerun-if-env-changed=OUTBOXD_COMMIT");
    println!("cargo::rustc-env=OUTBOXD_COMMIT={}", commit_hash(&root));
}

/// Generates a list of the pages in docs/runbooks, sorted by name.
fn embed_runbooks(root: &Path, out: &Path) {
    let dir = root.join("docs/runbooks");
    println!("cargo::rerun-if-changed={}", dir.display());
    let pages = fs::read_dir(&dir).expect("docs/runbooks is required for the build");
    let pages = pages.map(|page| page.expect("an entry").path());
    let mut pages: Vec<PathBuf> = pages
        .filter(|page| page.extension().is_some_and(|extension| extension == "md"))
        .collect();
    pages.sort();
    let mut list = "&[\n".to_owned();
    for page in pages {
        let name = page.file_stem().expect("a name").to_string_lossy();
        writeln!(list, "    ({name:?}, include_str!({page:?})),").expect("text");
    }
    list.push_str("]\n");
    fs::write(out.join("runbooks.rs"), list).expect("OUT_DIR is writable");
}

/// Sets `cfg(openssl_providers)` for OpenSSL 3 and later.
fn detect_openssl_providers() {
    println!("cargo::rustc-check-cfg=cfg(openssl_providers)");
    let version = env::var("DEP_OPENSSL_VERSION_NUMBER").unwrap_or_default();
    if u64::from_str_radix(&version, 16).is_ok_and(|version| version >= 0x3000_0000) {
        println!("cargo::rustc-cfg=openssl_providers");
    }
}

/// An unoptimised binary has 300,000 relocations, which take half of a short command's time. The tests
/// start it thousands of times.
fn link_test_builds_at_a_fixed_address() {
    let is_set = |name: &str, value: &str| env::var(name).as_deref() == Ok(value);
    let is_glibc = is_set("CARGO_CFG_TARGET_OS", "linux") && is_set("CARGO_CFG_TARGET_ENV", "gnu");
    if is_glibc && is_set("CARGO_FEATURE_FAILPOINTS", "1") {
        println!("cargo::rustc-link-arg=-no-pie");
    }
}

/// Returns the commit from OUTBOXD_COMMIT, the source archive or git, in that order.
fn commit_hash(root: &Path) -> String {
    if let Some(hash) = env::var("OUTBOXD_COMMIT")
        .ok()
        .filter(|value| !value.is_empty())
    {
        return hash;
    }
    // `git archive` substitutes the hash into the first file, and `cargo package` adds the second.
    for file in ["src/commit", ".cargo_vcs_info.json"] {
        let text = fs::read_to_string(root.join(file)).unwrap_or_default();
        let mut words = text.split(|c: char| !c.is_ascii_hexdigit());
        if let Some(hash) = words.find(|word| word.len() >= 12) {
            return hash.chars().take(12).collect();
        }
    }
    // Avoid rebuilding development builds after every commit.
    if env::var("PROFILE").as_deref() != Ok("release") {
        return "unknown".to_owned();
    }
    let git = |arguments: &[&str]| {
        let mut command = Command::new("git");
        let output = command.arg("-C").arg(root).args(arguments).output();
        let output = output.ok().filter(|value| value.status.success())?;
        Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
    };
    // Ignore an enclosing repository that merely contains the sources.
    let is_repository_root =
        git(&["rev-parse", "--show-prefix"]).is_some_and(|value| value.is_empty());
    let head = git(&["rev-parse", "--short=12", "HEAD"]).filter(|_| is_repository_root);
    if let Some(log) = git(&[
        "rev-parse",
        "--path-format=absolute",
        "--git-path",
        "logs/HEAD",
    ]) {
        println!("cargo::rerun-if-changed={log}");
    }
    head.unwrap_or_else(|| "unknown".to_owned())
}
